//! The URLs at which clients reach a function.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::FunctionInfo;

/// The URLs of a function. Unless the function is public, they need an API key or a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FunctionUrls {
    /// Present if the function serves the namespace's site: the URLs of its custom domains, then of its subdomain.
    /// Empty if it has no host name yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<Vec<String>>,
    /// The URL on the API's host. Absent for an internal function.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invoke: Option<String>,
    /// Whether the scheme and port are those of the node's own listener, and so ignore any proxy. That is the case on
    /// the console's port if the node has no `--public-url`.
    #[serde(default)]
    pub is_direct: bool,
}

impl FunctionInfo {
    /// The function's URL below `gateway`, which has no trailing slash. `None` if clients may not invoke it.
    pub fn invoke_url(&self, gateway: &str) -> Option<String> {
        if self.is_internal || !self.options.invocable_by.is_empty() {
            return None;
        }
        let name = &self.name;
        let namespace = &self.namespace;
        // A request without a credential must name the namespace.
        let path = if self.options.has_socket_handlers() && self.is_public {
            format!("functions/{name}/ws?namespace={namespace}")
        } else if self.options.has_socket_handlers() {
            format!("functions/{name}/ws")
        } else if self.pages_cid.is_some() {
            // Relative links in static assets need the slash.
            format!("invoke/{namespace}/{name}/")
        } else if self.is_public {
            format!("invoke/{namespace}/{name}")
        } else {
            format!("functions/{name}/invoke")
        };
        Some(format!("{gateway}/v1/{path}"))
    }
}
