//! Refuses a node that is older than this CLI, before a client's first request. Nodes of release 0.3 do not check a
//! CLI's version themselves.

use orama_proto::ErrorCode;
use orama_proto::api::node::Version;
use orama_proto::cli_version::VersionMismatch;
use reqwest::Method;

use super::Client;
use crate::error::{ApiFailure, CliError, Result};

impl Client {
    /// Also accepts the nodes of the previous minor release, for a command that is needed during a rolling upgrade.
    pub fn for_maintenance(mut self) -> Self {
        self.version.is_maintenance = true;
        self
    }

    /// The gateway's version. It is requested until it has passed the check.
    pub async fn node_version(&self) -> Result<&str> {
        if let Some(version) = self.node_version.get() {
            return Ok(version);
        }
        // Requests do not wait for each other's check, whose caller may not poll it. The box keeps their futures small.
        let version = Box::pin(self.check_version()).await?;
        Ok(self.node_version.get_or_init(|| version))
    }

    async fn check_version(&self) -> Result<String> {
        let request = self.build_request(Method::GET, &["version"], &[])?;
        let node: Version = self.send_unchecked(request).await?.parse()?;
        match self.version.check(&node.version) {
            // The same error as from a node that checks, so that commands know that nothing has changed.
            Err(mismatch @ VersionMismatch::NodeTooOld { .. }) => Err(CliError::Api(ApiFailure {
                status: ErrorCode::ValidationFailed.status(),
                code: ErrorCode::ValidationFailed.as_str().to_owned(),
                message: mismatch.to_string(),
                ..ApiFailure::default()
            })),
            // A newer node knows best which CLIs it serves.
            Err(VersionMismatch::CliTooOld { .. }) | Ok(()) => Ok(node.version),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::harness::run;
    use crate::scripted::ScriptedGateway;

    const OWN: &str = env!("CARGO_PKG_VERSION");

    #[tokio::test]
    async fn an_older_node_gets_no_request_of_a_command() {
        let dir = tempfile::tempdir().unwrap();
        let script = dir.path().join("a.sql");
        std::fs::write(&script, "DROP TABLE t;").unwrap();
        let export = dir.path().join("a.db");
        for (node, words) in [
            ("0.3.23", &["db", "import", script.to_str().unwrap()][..]),
            ("0.3.23", &["db", "export", export.to_str().unwrap()]),
            ("0.3.23", &["pubsub", "subscribe", "news"]),
            ("0.3.22", &["cluster", "drain", "n1"]),
        ] {
            let gateway = ScriptedGateway::of_version(node, vec![(200, "{}".into())]).await;
            let error = run(&gateway.url, words)
                .await
                .result
                .unwrap_err()
                .to_string();
            let expected = format!(
                "the node ({node}) is older than this CLI ({OWN}): upgrade all nodes first"
            );
            assert!(
                error.contains(&expected) && !error.contains("unknown"),
                "{error}"
            );
            assert_eq!(gateway.requests(), [""; 0], "{words:?}");
        }
    }

    #[tokio::test]
    async fn maintenance_works_with_the_previous_release() {
        for words in [
            &["cluster", "status"][..],
            &["cluster", "status", "--wait"],
            &["cluster", "status", "--without", "n1"],
            &["cluster", "check"],
            &["cluster", "drain", "n1"],
        ] {
            let gateway = ScriptedGateway::of_version("0.3.23", vec![(403, "{}".into())]).await;
            let outcome = run(&gateway.url, words).await.result;
            let agent = format!("user-agent: orama-cli/{OWN} (maintenance)\r\n");
            assert!(
                gateway.requests().concat().contains(&agent),
                "{words:?}: {outcome:?}"
            );
        }
    }

    #[tokio::test]
    async fn the_version_is_requested_once() {
        let gateway = ScriptedGateway::of_version("9.0.0", vec![(200, "{}".into()); 2]).await;
        let client = super::Client::new(gateway.url.parse().unwrap(), None).unwrap();
        client.post(&["a"], &1).await.unwrap();
        client.post(&["b"], &1).await.unwrap();
        assert_eq!(gateway.version_checks(), 1);
    }
}
