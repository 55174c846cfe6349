//! Rejects a CLI whose release does not work with this node. No other client is checked.

use actix_web::HttpRequest;
use actix_web::http::header::USER_AGENT;
use orama_proto::ApiError;
use orama_proto::cli_version::CliVersion;

use crate::gateway::routes::{Policy, Route, RouteKind};

pub(super) fn check(request: &HttpRequest, route: &Route) -> Result<(), ApiError> {
    // Every CLI may ask for the node's version and health. A function's own URLs belong to the function.
    if route.policy == Policy::Public || matches!(route.kind, RouteKind::Site | RouteKind::InvokeIn)
    {
        return Ok(());
    }
    let agent = request.headers().get(USER_AGENT);
    let Some(cli) = agent.and_then(|agent| CliVersion::from_user_agent(agent.to_str().ok()?))
    else {
        return Ok(());
    };
    cli.check(env!("CARGO_PKG_VERSION"))
        .map_err(|mismatch| ApiError::validation(mismatch.to_string()))
}
