//! What the engine with objects lacks, and what the engine without them leaves out.

use std::fs;

use orama_tests::{Node, Orama};
use serde_json::json;

use super::App;
use crate::projects::write;

#[tokio::test(flavor = "multi_thread")]
async fn unsupported_features_say_so() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    let instance = app.ask("a", "instance").await;
    for (feature, name) in [
        ("stub", "Stubs"),
        ("function", "Functions"),
        ("result", "Functions"),
        ("stream", "Streams"),
        ("jurisdiction", "Jurisdictions"),
        ("jurisdiction of an id", "Jurisdictions"),
        ("facets", "Facets"),
        ("container", "Containers"),
        ("bookmark", "point-in-time recovery"),
    ] {
        let outcome = app.task("unsupported", json!([feature])).await;
        outcome.error(&[name, "not supported on Orama"]);
    }
    assert_eq!(app.ask("a", "instance").await, instance);
}

/// Deploys a Worker, and returns the part of its module before the engine's release and the scripts.
async fn deployed_engine(orama: &Orama, name: &str, keys: &str) -> Vec<u8> {
    let dir = orama.home().join(name);
    let config = format!("name = '{name}'\nmain = 'a.js'\n{keys}");
    let source = "export class Counter {}\nexport default { fetch: () => new Response() };";
    write(&dir, &[("wrangler.toml", &config), ("a.js", source)]);
    write(&dir, &[("function.yaml", "wrangler: true\nsite: false")]);
    orama.ok_in(&dir, &["function", "deploy"]).await;
    let mut module = fs::read(dir.join(".wrangler/orama/function.wasm")).unwrap();
    module.truncate(position(&module, "orama.engine").unwrap());
    module
}

fn position(bytes: &[u8], text: &str) -> Option<usize> {
    let mut windows = bytes.windows(text.len());
    windows.position(|window| window == text.as_bytes())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_worker_with_objects_gets_the_engine_with_sqlite() {
    let node = Node::start().await;
    let orama = Orama::for_tenant(&node.tenant("shop").await);
    let plain = deployed_engine(&orama, "plain", "").await;
    let keys = "durable_objects.bindings = [{ name = 'COUNTER', class_name = 'Counter' }]\n\
                migrations = [{ tag = 'v1', new_sqlite_classes = ['Counter'] }]";
    let with_objects = deployed_engine(&orama, "objects", keys).await;
    for text in ["durable_get", "durable_call_start", "SQLite format 3"] {
        assert!(position(&with_objects, text).is_some(), "{text}");
        assert!(position(&plain, text).is_none(), "{text}");
    }
    assert!(plain.len() + 500_000 < with_objects.len());
}
