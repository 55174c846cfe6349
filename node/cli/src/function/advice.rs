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

/// Suggests an upgrade, if a deploy is invalid for a gateway that is older than this CLI. `needed` is the release that
/// the deploy's settings need.
pub(super) async fn on_invalid_deploy<T>(
    client: &Client,
    needed: Release,
    mut result: Result<T>,
) -> Result<T> {
    let own = env!("CARGO_PKG_VERSION");
    if let Err(CliError::Api(failure)) = &mut result
        && failure.status == 400
        && let Some(gateway) = gateway_version(client).await
        && Release::from_version(&gateway) < Release::from_version(own)
    {
        let remedy = remedy(Release::from_version(&gateway), needed);
        failure.advice = Some(format!(
            "the cluster ({}) is older than this CLI ({own}); {remedy}",
            printable(&gateway)
        ));
    }
    result
}

/// Names the keys that Wrangler projects get by default, since their authors may not know them.
fn remedy(gateway: Release, needed: Release) -> String {
    let mut keys = Vec::new();
    if gateway < needed && needed == Release::STREAMING_REQUESTS {
        keys.push("`stream_request: false` and `long_requests: false`");
    }
    if gateway < Release::PRIVATE_VERSIONS
        && [Release::PRIVATE_VERSIONS, Release::STREAMING_REQUESTS].contains(&needed)
    {
        keys.push("`private_versions: false`");
    }
    if keys.is_empty() {
        return "if the function uses a newer feature, upgrade it".into();
    }
    format!(
        "upgrade it, or set {} in function.yaml (a Wrangler project also needs `wrangler: true` there)",
        keys.join(" and ")
    )
}

async fn with_canary<'a>(client: &Client, functions: &[&'a str]) -> Option<&'a str> {
    let response = client.get(&["functions"], &[]).await.ok()?;
    let mut deployed = response.parse::<FunctionList>().ok()?.functions;
    deployed.retain(|function| function.canary_version.is_some());
    let has_canary = |name: &&str| deployed.iter().any(|function| function.name == *name);
    functions.iter().copied().find(has_canary)
}

pub(super) async fn gateway_version(client: &Client) -> Option<String> {
    let response = client.get(&["version"], &[]).await.ok()?;
    Some(response.parse::<Version>().ok()?.version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remedy_names_each_default_that_the_gateway_lacks() {
        for (gateway, needed, expected) in [
            (Release(0, 2, 18), Release::STREAMING_REQUESTS, [true, true]),
            (Release(0, 2, 18), Release::PRIVATE_VERSIONS, [false, true]),
            (
                Release(0, 2, 19),
                Release::STREAMING_REQUESTS,
                [true, false],
            ),
            (Release(0, 2, 18), Release::DURABLE_OBJECTS, [false, false]),
        ] {
            let text = remedy(gateway, needed);
            let named = ["stream_request", "private_versions"].map(|key| text.contains(key));
            assert_eq!(named, expected, "{gateway}: {text}");
        }
    }
}
