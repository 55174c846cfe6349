//! Crosses the calls of the three SDKs with refusals, an outage, unknown options and edge values.
//!
//! One function per language, in `tests/guests/sdk_calls`, makes the call that its input names.

mod failures;
mod options;
mod parameters;
mod table;
mod values;

use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::{Deploy, Node, Orama, Tenant, guests};
use reqwest::Method;
use serde_json::{Value, json};

const LANGUAGES: [&str; 3] = ["go", "rust", "js"];
const TOPIC: &str = "values";

/// The deployed functions, and the results that were not the expected ones.
struct Functions {
    tenant: Tenant,
    faults: Vec<String>,
}

impl Functions {
    async fn deploy(tenant: Tenant) -> Self {
        let orama = Orama::for_tenant(&tenant).with_rust();
        let write = |path: &str, text: &str| std::fs::write(orama.home().join(path), text).unwrap();
        orama.ok(&["function", "init", "in-go"]).await;
        write(
            "in-go/function.go",
            include_str!("../../../guests/sdk_calls/function.go"),
        );
        orama
            .ok(&["function", "init", "in-rust", "--language", "rust"])
            .await;
        write(
            "in-rust/src/main.rs",
            include_str!("../../../guests/sdk_calls/function.rs"),
        );
        write("in-rust/Cargo.toml", RUST_MANIFEST);
        // This pins the versions that the workspace has downloaded.
        write("in-rust/Cargo.lock", include_str!("../../../../Cargo.lock"));
        // With `stream`, a busy node does not forward an invocation to the node that is paused.
        for language in ["go", "rust"] {
            let yaml = format!("name: {language}\nstream: true\nenv: {{LANGUAGE: {language}}}\n");
            write(&format!("in-{language}/function.yaml"), &yaml);
            let dir = orama.home().join(format!("in-{language}"));
            orama.ok_in(dir, &["function", "deploy"]).await;
        }
        let script = guests::script(include_str!("../../../guests/sdk_calls/function.js"));
        let deploy = Deploy::new("js", &script).env("LANGUAGE", "js");
        tenant.deploy(deploy.metadata("stream", json!(true))).await;
        for language in LANGUAGES {
            let path = format!("/v1/functions/{language}/triggers");
            let trigger = json!({"topic": TOPIC});
            tenant.json(Method::POST, &path, &trigger).await.expect(201);
        }
        Self {
            tenant,
            faults: Vec::new(),
        }
    }

    async fn call(&self, language: &str, input: &Value) -> Value {
        let reply = self.tenant.invoke(language, input.to_string()).await;
        match serde_json::from_slice(&reply.body) {
            Ok(output) if reply.status == 200 => output,
            _ => json!({"failed": reply.text()}),
        }
    }

    /// Notes a fault and continues, so that one run shows all of them.
    fn check(&mut self, holds: bool, language: &str, input: &Value, output: &Value) {
        if !holds {
            self.faults.push(format!(
                "{language}: {:.200} gave {:.400}",
                input.to_string(),
                output.to_string()
            ));
        }
    }
}

const RUST_MANIFEST: &str = r#"[package]
name = "in-rust"
version = "0.1.0"
edition = "2021"

[dependencies]
orama-fn = { path = "fn", package = "in-rust-fn", features = ["serde"] }
serde = { version = "1", features = ["derive"] }
serde_json = "1"

[workspace]
exclude = ["fn"]
"#;

#[tokio::test(flavor = "multi_thread")]
async fn no_failure_looks_like_a_result_and_no_value_changes() {
    let options = Options {
        env: vec![("ORAMA_EGRESS_ALLOW".into(), "127.0.0.1/32".into())],
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    cluster
        .converged(Convergence {
            members: 3,
            voters: 3,
        })
        .await;
    let mut functions = Functions::deploy(cluster.node(0).tenant("shop").await).await;

    failures::refusals(&mut functions).await;
    failures::push_without_a_provider(&mut functions).await;
    options::unknown_options(&mut functions).await;
    parameters::by_number(&mut functions).await;
    failures::negative_durations(&mut functions).await;
    values::absent_and_zero(&mut functions).await;
    let values = values::generated();
    values::through_stores(&mut functions, &values).await;
    values::through_invocations(&mut functions, &values).await;
    values::through_topics(&mut functions, &values).await;
    values::beyond_json(&mut functions).await;
    values::in_javascript(&functions).await;
    values::shared_files(&mut functions).await;
    values::passwords(&mut functions).await;
    failures::paused_leader(&mut functions, &mut cluster).await;
    failures::outage(&mut functions, &mut cluster).await;
    assert!(
        functions.faults.is_empty(),
        "{}",
        functions.faults.join("\n")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_function_of_a_newer_engine_throws_and_the_others_work() {
    const SOURCE: &str = "import { cache } from 'orama';
        export default async () => [await cache.add('n'), await cache.delete('n').catch((e) => [e.code, e.message])];";
    const IMPORT: &[u8] = b"\x05orama\x0ccache_delete";
    let mut module = guests::script(SOURCE);
    let at = module
        .windows(IMPORT.len())
        .position(|it| it == IMPORT)
        .unwrap();
    module[at..][..IMPORT.len()].copy_from_slice(b"\x05orama\x0ccache_future");

    let mut node = Node::start().await;
    let tenant = node.tenant("shop").await;
    tenant.deploy(Deploy::new("newer", &module)).await;
    let expected = json!([1, ["UNSUPPORTED", "cache_delete needs a newer node"]]);
    assert_eq!(
        tenant.invoke("newer", "").await.expect(200).json(),
        expected
    );
    // The compiled state is linked again from the disk.
    node.crash_and_restart().await;
    assert_eq!(
        tenant.invoke("newer", "").await.expect(200).json(),
        expected
    );
}
