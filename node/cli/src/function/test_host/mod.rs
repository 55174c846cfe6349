//! `orama function test-host`: the host functions of unit tests in Go and Rust. A test process starts it, writes each
//! call as a line of JSON, and reads a line back. It ends with its input.
//!
//! Data services run on a temporary node, in a namespace for each test. The invocation and its outside effects are
//! simulated. The CLI's environments and credentials are never used.

mod invocation;
mod node;
mod steps;

use std::collections::HashMap;

use anyhow::{Context, Result};
use data_encoding::BASE64;
use orama_proto::api::host_call::{HostAnswer, HostCall};
use orama_proto::manifest::FILE_NAME;
use serde::Deserialize;
use serde_json::json;

use self::invocation::Invocation;
use self::node::TestNode;
use super::deploy_all::MIGRATIONS;
use super::discovery::nearest_with;
use super::project::Project;
use crate::App;
use crate::db::migrate::{MigrateOptions, Migrations, migrate};
use crate::error::CliError;
use crate::output::Output;

#[derive(Deserialize)]
struct Request {
    /// The result of `test_begin`.
    test: i64,
    call: HostCall,
}

struct Host {
    node: TestNode,
    tests: HashMap<i64, Invocation>,
    last_test: i64,
}

pub async fn run(app: &mut App) -> crate::error::Result<()> {
    // Migrations would print between the responses.
    let silent = Output::to(false, std::io::sink(), std::io::sink());
    let mut out = std::mem::replace(&mut app.out, silent);
    let mut host = TestNode::start().await.map(|node| Host {
        node,
        tests: HashMap::new(),
        last_test: 0,
    });
    while let Ok(Some(line)) = tokio::task::spawn_blocking(|| std::io::stdin().lines().next()).await
    {
        let line = line.map_err(CliError::file("cannot read", "stdin"))?;
        let result = match &mut host {
            Ok(host) => host.handle(app, &line).await,
            Err(error) => Err(anyhow::anyhow!("{error:#}")),
        };
        let response = match result {
            Ok(response) => json!(response),
            Err(error) => json!({ "error": format!("{error:#}") }),
        };
        out.raw(format!("{response}\n").as_bytes())?;
    }
    if let Ok(host) = host {
        host.node.stop().await;
    }
    Ok(())
}

impl Host {
    async fn handle(&mut self, app: &mut App, line: &str) -> Result<HostAnswer> {
        let Request { test, call } = serde_json::from_str(line)?;
        match call.function.as_str() {
            "test_begin" => self.begin(app).await,
            "test_end" => {
                self.tests.remove(&test);
                self.node.delete_namespace(test).await?;
                Ok(number(1))
            }
            _ => {
                self.tests
                    .get_mut(&test)
                    .context("the test has ended")?
                    .call(&call)
                    .await
            }
        }
    }

    /// Returns the test's number, and the paths that it depends on.
    async fn begin(&mut self, app: &mut App) -> Result<HostAnswer> {
        self.last_test += 1;
        let client = self.node.create_namespace(self.last_test).await?;
        let here = std::env::current_dir()?;
        let mut inputs = Vec::new();
        if let Some(root) = nearest_with(&here, MIGRATIONS) {
            let dir = root.join(MIGRATIONS);
            let files = ignore::WalkBuilder::new(&dir)
                .standard_filters(false)
                .hidden(true)
                .build();
            inputs.extend(files.flatten().map(ignore::DirEntry::into_path));
            if inputs
                .iter()
                .any(|it| it.extension().is_some_and(|it| it == "sql"))
            {
                let options = MigrateOptions {
                    dry_run: false,
                    is_dev: false,
                    allow_data_loss: true,
                    allow_trigger_loss: true,
                };
                migrate(app, &client, Migrations { dir, d1: None }, options).await?;
            }
        }
        let mut invocation = Invocation::new(client);
        if let Some(dir) = nearest_with(&here, FILE_NAME) {
            invocation
                .variables
                .extend(Project::open_for_tests(dir)?.manifest.spec.env_vars);
            inputs.push(dir.join(FILE_NAME));
        }
        self.tests.insert(self.last_test, invocation);
        Ok(HostAnswer {
            number: self.last_test,
            ..bytes(serde_json::to_vec(&inputs)?)
        })
    }
}

fn number(number: i64) -> HostAnswer {
    HostAnswer {
        number,
        ..HostAnswer::default()
    }
}

fn bytes(bytes: impl AsRef<[u8]>) -> HostAnswer {
    HostAnswer {
        bytes: BASE64.encode(bytes.as_ref()),
        ..HostAnswer::default()
    }
}
