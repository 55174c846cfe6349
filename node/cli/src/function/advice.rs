//! Adds advice to a rejected change of functions. Rejections share their error codes, so the advice follows from the
//! state of the cluster. If that cannot be read, the error stays as it is.

use orama_proto::api::FunctionList;

use crate::client::Client;
use crate::error::{CliError, Result};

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

async fn with_canary<'a>(client: &Client, functions: &[&'a str]) -> Option<&'a str> {
    let response = client.get(&["functions"], &[]).await.ok()?;
    let mut deployed = response.parse::<FunctionList>().ok()?.functions;
    deployed.retain(|function| function.canary_version.is_some());
    let has_canary = |name: &&str| deployed.iter().any(|function| function.name == *name);
    functions.iter().copied().find(has_canary)
}
