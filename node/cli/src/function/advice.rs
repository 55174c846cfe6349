//! Adds advice to a rejected change of functions. Rejections share their error codes, so the advice follows from the
//! state of the cluster. If that cannot be read, the error stays as it is.

use orama_proto::api::FunctionList;
use orama_proto::api::node::Version;
use orama_proto::topology::Release;

use crate::client::Client;
use crate::error::{CliError, Result};
use crate::output::printable;

/// Says how to end the canary, if a change conflicts and one of its functions has a running canary.
pub(super) async fn on_conflict<T>(
    client: &Client,
    functions: &[&str],
    mut result: Result<T>,
) -> Result<T> {
    if let Err(CliError::Api(failure)) = &mut result
        && failure.status == 409
        && let Some(name) = with_canary(client, functions).await
    {
        failure.advice = Some(format!(
            "run `orama function promote {name}` or `orama function abort {name}`"
        ));
    }
    result
}

/// Suggests an upgrade, if a deploy is invalid for a gateway that is older than this CLI.
pub(super) async fn on_invalid_deploy<T>(client: &Client, mut result: Result<T>) -> Result<T> {
    let own = env!("CARGO_PKG_VERSION");
    if let Err(CliError::Api(failure)) = &mut result
        && failure.status == 400
        && let Some(gateway) = gateway_version(client).await
        && Release::from_version(&gateway) < Release::from_version(own)
    {
        failure.advice = Some(format!(
            "the cluster ({}) is older than this CLI ({own}); if it lacks a host function or a setting, upgrade it, \
             or deploy with the CLI and SDK of its release",
            printable(&gateway)
        ));
    }
    result
}

async fn with_canary<'a>(client: &Client, functions: &[&'a str]) -> Option<&'a str> {
    let response = client.get(&["functions"], &[]).await.ok()?;
    let mut deployed = response.parse::<FunctionList>().ok()?.functions;
    deployed.retain(|function| function.canary_version.is_some());
    let has_canary = |name: &&str| deployed.iter().any(|function| function.name == *name);
    functions.iter().copied().find(has_canary)
}

async fn gateway_version(client: &Client) -> Option<String> {
    let response = client.get(&["version"], &[]).await.ok()?;
    Some(response.parse::<Version>().ok()?.version)
}
