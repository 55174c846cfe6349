//! A whole object is exported while it writes, repaired with standard tools, and imported through any node.

use std::fs;
use std::process::Command;

use orama_tests::cluster::{Cluster, Options};
use orama_tests::eventually;
use reqwest::Method;
use serde_json::json;

use super::{App, CLASS, limit_database};
use crate::durable_objects::failover::THREE_NODES;

fn words(command: &str) -> Vec<&str> {
    ["durable-object"]
        .into_iter()
        .chain(command.split(' '))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_replaces_an_object_with_one_exported_state_or_changes_nothing() {
    let cluster = Cluster::start(3, Options::default()).await;
    cluster.converged(THREE_NODES).await;
    let app = App::create(cluster.node(0), "shop").await;
    let orama = app.cli();
    let shell = |script: &str| {
        let status = Command::new("sh")
            .args(["-ec", script])
            .current_dir(orama.home())
            .status();
        assert!(status.unwrap().success(), "{script}");
    };
    app.call("a", "write", json!([0])).await;
    app.call("a", "insertBlobs", json!([2, 1_000_000])).await;
    app.call("a", "putLarge", json!([1, "word"])).await;
    app.call("a", "schedule", json!([3_600_000])).await;
    let writing = async {
        for generation in 1.. {
            app.call("a", "write", json!([generation])).await;
        }
    };
    let export = words("export app Probe a.tar --name a --whole");
    tokio::select! {
        () = writing => {}
        _ = orama.ok(&export) => {}
    }

    // At least one of the two nodes does not own the object.
    let archive = fs::read(orama.home().join("a.tar")).unwrap();
    let import = async |node: usize, name: &str, bytes: &[u8]| {
        let tenant = cluster.node(node).client_for(&app.tenant);
        tenant
            .call(
                Method::PUT,
                &format!("{CLASS}/object/archive?name={name}"),
                bytes.to_vec(),
            )
            .await
    };
    for node in [1, 2] {
        app.call("b", "put", json!(["stale", true])).await;
        assert_eq!(
            import(node, "b", &archive).await.expect(200).json()["replaced"],
            true
        );
        app.ask("b", "verify").await;
        assert_eq!(app.ask("b", "keys").await, json!(["generation", "large 0"]));
        assert_eq!(app.call("b", "countLarge", json!(["word"])).await, 1);
        assert_eq!(
            app.listed("objects", "b").await["alarm"],
            app.listed("objects", "a").await["alarm"]
        );
    }

    let instance = app.ask("b", "instance").await;
    import(0, "b", &archive[..archive.len() / 1024 * 512])
        .await
        .expect(400);
    shell("mkdir a; tar xf a.tar -C a");
    let database = rusqlite::Connection::open(orama.home().join("a/database.sqlite")).unwrap();
    database.execute_batch("DROP TABLE blobs; VACUUM").unwrap();
    let add_key = r#"echo '{"key":"added","value":[1]}' >>a/keys.jsonl"#;
    shell(&format!(
        "{add_key}; tar cf repaired.tar a; {add_key}; tar cf twice.tar a"
    ));
    let twice = orama
        .run(&words("import app Probe twice.tar --name b --force"))
        .await;
    assert!(twice.all().contains("same key twice"), "{}", twice.all());
    assert_eq!(app.ask("b", "instance").await, instance);

    orama
        .ok(&words("import app Probe repaired.tar --name b --force"))
        .await;
    app.ask("b", "verify").await;
    assert_eq!(app.call("b", "get", json!(["added"])).await, json!([1]));
    app.try_call("b", "sql", json!(["SELECT 1 FROM blobs"]))
        .await
        .error(&["no such table"]);

    limit_database(cluster.node(0), "12MiB").await;
    import(0, "c", &archive).await.expect(507);
    assert!(app.listed("objects", "c").await.is_null());
    eventually(async || {
        let log = app
            .tenant
            .get("/v1/audit?action=durable_object.import")
            .await;
        log.text()
            .contains("app/Probe")
            .then_some(())
            .ok_or("no audit record".into())
    })
    .await;
}
