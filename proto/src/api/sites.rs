//! Bodies of the calls for pages and domains.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The answer of `POST /v1/pages`, and how a publication names its pages.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PagesStored {
    /// The content id of the archive.
    pub cid: String,
    /// Shows that the namespace has the archive; not needed for one that a function of the namespace has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proof: Option<String>,
}

/// A domain that leads to the site of a namespace.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DomainInfo {
    /// The name of the host, such as `shop.example`.
    pub domain: String,
    /// The namespace.
    pub namespace: String,
}

/// The answer of `GET /v1/admin/domains`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DomainList {
    /// The domains, by name.
    pub domains: Vec<DomainInfo>,
    /// The number of domains.
    pub count: usize,
}
