//! The temporary node of a test run.

use anyhow::{Context, Result};
use data_encoding::BASE64;
use orama_proto::api::host_call::{HostAnswer, HostCall};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::child_node::ChildNode;
use crate::client::Client;

pub(super) struct TestNode {
    child: ChildNode,
    admin: Client,
    _dir: TempDir,
}

impl TestNode {
    pub(super) async fn start() -> Result<Self> {
        let dir = TempDir::with_prefix("orama-unit-tests-")?;
        let admin_token = uuid::Uuid::new_v4().to_string();
        let mut child = ChildNode::start(&dir.path().join("log"), |command| {
            command
                .current_dir(&dir)
                .env_clear()
                .env("ORAMA_ADMIN_TOKEN", &admin_token);
            command.args([
                "--http-addr=127.0.0.1:0",
                "--metrics-addr=127.0.0.1:0",
                "--console-addr=off",
            ]);
        })?;
        let admin = Client::new(child.ready().await?.url.parse()?, Some(admin_token.into()))?;
        Ok(Self {
            child,
            admin,
            _dir: dir,
        })
    }

    pub(super) async fn create_namespace(&self, test: i64) -> Result<Client> {
        let request = json!({ "name": format!("unit-test-{test}") });
        let created: Value = self
            .admin
            .post(&["admin", "namespaces"], &request)
            .await?
            .parse()?;
        let key = created["api_key"]
            .as_str()
            .context("the namespace has no key")?;
        Ok(Client::new(
            self.admin.url().parse()?,
            Some(key.to_owned().into()),
        )?)
    }

    pub(super) async fn delete_namespace(&self, test: i64) -> Result<()> {
        self.admin
            .delete(&["admin", "namespaces", &format!("unit-test-{test}")])
            .await?;
        Ok(())
    }

    /// Waits until the node writes no more, and then deletes its directory.
    pub(super) async fn stop(mut self) {
        // An error means that it has already exited.
        let _ = self.child.process.kill().await;
    }
}

pub(super) async fn forward(client: &Client, call: &HostCall) -> Result<HostAnswer> {
    Ok(client.post(&["host-calls"], call).await?.parse()?)
}

pub(super) fn json_of(response: &HostAnswer) -> Result<Value> {
    Ok(serde_json::from_slice(
        &BASE64.decode(response.bytes.as_bytes())?,
    )?)
}
