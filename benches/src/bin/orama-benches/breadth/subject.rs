//! The node with its functions and tables.

use std::fs;

use orama_benches::compiled;
use orama_tests::{Deploy, Node, Orama, Tenant, guests};
use reqwest::Method;
use serde_json::{Value, json};

use super::inputs::{ITEMS_TABLE, Inputs};
use super::upstream;
use crate::sql;

pub(super) const GO_WITH_SDK: &str = include_str!("../../../../breadth/sdk/function.go");
const STANDARD_GO: &str = include_str!("../../../../breadth/standard/function.go");
const JAVASCRIPT: &str = include_str!("../../../../breadth/app.js");
const RUST: &str = include_str!("../../../../breadth/main.rs");

pub(super) const ITEMS: usize = 10_000;
pub(super) const FETCHED_MAX_BYTES: usize = 8_000_000;

pub(super) struct Subject {
    pub(super) node: Node,
    pub(super) tenant: Tenant,
    pub(super) upstream_port: u16,
}

impl Subject {
    pub(super) async fn start(inputs: &mut Inputs) -> anyhow::Result<Self> {
        let upstream_port = upstream::start(inputs.bytes(FETCHED_MAX_BYTES)).await?;
        let node = Node::builder()
            .env("ORAMA_LOG", "warn")
            .arg("--egress-allow=127.0.0.1/32")
            .arg(format!("--egress-tcp-ports={upstream_port}"));
        let node = node.start().await;
        let tenant = node.tenant("bench").await;
        Ok(Self {
            node,
            tenant,
            upstream_port,
        })
    }

    pub(super) async fn create_tables(&self, inputs: &mut Inputs) -> anyhow::Result<()> {
        for statement in [
            ITEMS_TABLE,
            "CREATE TABLE documents (size INTEGER, data BLOB, text TEXT)",
            "CREATE INDEX documents_size ON documents (size)",
            "CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT)",
        ] {
            sql::run(&self.tenant, statement).await?;
        }
        for ids in Vec::from_iter(0..ITEMS).chunks(1000) {
            let insert = |id: &usize| {
                let args = inputs.item().values(*id);
                json!({"kind": "exec", "sql": "INSERT INTO items VALUES (?, ?, ?, ?, ?, ?)", "args": args})
            };
            let ops = json!({ "ops": Vec::from_iter(ids.iter().map(insert)) });
            self.post("/v1/rqlite/transaction", &ops).await;
        }
        Ok(())
    }

    pub(super) async fn post(&self, path: &str, body: &Value) {
        self.tenant.json(Method::POST, path, body).await.expect(200);
    }

    pub(super) async fn deploy_functions(&self) -> anyhow::Result<()> {
        let go = compiled::go(GO_WITH_SDK, "go")?;
        for (name, module, reuse) in [
            ("go", go.clone(), true),
            ("fresh", go, false),
            ("standard", compiled::go(STANDARD_GO, "go")?, true),
            ("js", guests::script(JAVASCRIPT), true),
            ("rust", rust_module().await?, true),
        ] {
            let deploy = Deploy::new(name, &module)
                .metadata("raw_http_response", true.into())
                .metadata("stream", true.into())
                .metadata("reuse", reuse.into());
            self.tenant.deploy(deploy).await;
            let path = format!("/v1/invoke/bench/{name}/request/0/-");
            let invoke = async || self.tenant.call(Method::POST, &path, "").await;
            compiled::wait_for_snapshot(&self.tenant, name, invoke).await?;
        }
        let echo = Deploy::new("echo", &guests::c("echo"));
        self.tenant.deploy(echo).await;
        Ok(())
    }
}

async fn rust_module() -> anyhow::Result<Vec<u8>> {
    let orama = Orama::new().with_rust();
    let init = ["function", "init", "f", "--language", "rust"];
    orama.ok(&init).await;
    let dir = orama.home().join("f");
    fs::write(dir.join("src/main.rs"), RUST)?;
    orama.ok_in(&dir, &["function", "build"]).await;
    Ok(fs::read(dir.join("function.wasm"))?)
}
