//! Tells a route that a gateway from before release 0.3.1 lacks from a resource that does not exist. Both return 404.

use orama_proto::api::node::Version;
use orama_proto::topology::Release;

use super::client::{Client, Response};
use super::error::{CliError, Result};

/// Whether the request failed because the gateway is too old to have its route.
pub async fn is_cause(client: &Client, error: &CliError) -> bool {
    if !matches!(error, CliError::Api(failure) if matches!(failure.status, 404 | 405)) {
        return false;
    }
    let response = client.get(&["version"], &[]).await;
    let version = response.and_then(|response| response.parse::<Version>());
    version.is_ok_and(|it| Release::from_version(&it.version) < Release::KEY_ROTATION)
}

/// Adds a hint to the error if the gateway lacks the route.
pub async fn explain(client: &Client, mut result: Result<Response>) -> Result<Response> {
    if let Err(error) = &mut result
        && is_cause(client, error).await
        && let CliError::Api(failure) = error
    {
        failure.advice = Some(format!(
            "nothing was changed: the gateway runs an older release, and this needs {} or later",
            Release::KEY_ROTATION
        ));
    }
    result
}

#[cfg(test)]
pub mod tests {
    use serde_json::json;

    use crate::harness::run_mocked;

    /// The response to `GET /v1/version`.
    pub fn version(release: &str) -> String {
        let body = json!({
            "version": release,
            "commit": "abc",
            "build_time": "unknown",
            "started_at": "2026-01-31T09:00:00Z",
            "uptime": "1s",
        });
        body.to_string()
    }

    #[tokio::test]
    async fn only_an_older_gateway_gets_the_hint() {
        for command in [
            "key revoke key_1 --leaked --force",
            "key list --all",
            "key rotate-signing",
            "key signing-status",
            "auth revoke-tokens --force",
            "operator create ada --scope read",
            "operator list",
            "operator revoke ada --force",
        ] {
            let words: Vec<&str> = command.split(' ').collect();
            for (release, has_hint) in [("0.2.18", true), ("0.3.1", false)] {
                let body = version(release);
                let outcome = run_mocked(&words, vec![(404, "{}"), (200, body.as_str())]).await;
                let hint = outcome.result.unwrap_err().hint();
                assert_eq!(hint.is_some(), has_hint, "{command}: {hint:?}");
            }
        }
    }
}
