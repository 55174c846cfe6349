//! One tenant's size and a node's pause hurt nobody else.

use std::time::Duration;

use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, Orama, eventually, guests};
use reqwest::Method;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_with_large_versions_is_refused_first_and_can_roll_back() {
    let node = Node::builder().arg("--memory-limit=256MiB").start().await;
    let hoarder = node.tenant("hoarder").await;
    let shop = node.tenant("shop").await;
    let wasm = guests::constant("1");
    let large = |name: &str, number: usize| {
        Deploy::new(name, &wasm).env("DATA", &format!("{number:60000}"))
    };
    let mut versions = 0;
    let refusal = loop {
        let reply = hoarder.try_deploy(large("f", versions)).await;
        if reply.status != 201 {
            break reply.expect(409);
        }
        versions += 1;
        assert!(versions < 100);
    };
    assert!(
        refusal.text().contains("delete old versions"),
        "{refusal:?}"
    );
    let secret = hoarder
        .set_secret_if_alive("KEY", &"s".repeat(65_000))
        .await;
    secret.unwrap().expect(409);
    shop.deploy(large("f", 0)).await;
    assert!(
        node.metric("orama_metadata_bytes").await < node.metric("orama_metadata_limit_bytes").await
    );

    // The refusal comes before a deploy's migrations.
    let orama = Orama::for_tenant(&hoarder);
    let manifest = format!("name: app\nenv:\n  DATA: {}\n", "d".repeat(64_000));
    for (name, text) in [
        ("app/function.yaml", manifest.as_str()),
        ("app/function.js", "export default () => 1;"),
        ("migrations/1.sql", "CREATE TABLE t(n);"),
    ] {
        let path = orama.home().join("project").join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    let one = orama.run(&["function", "deploy", "project/app"]).await;
    one.expect_code(7);
    let refused = orama.run(&["deploy", "project"]).await;
    assert!(
        refused.stderr.contains("delete old versions"),
        "{refused:?}"
    );
    let tables = "SELECT count(*) FROM sqlite_master WHERE name = 't'";
    assert_eq!(
        Database::for_tenant(&hoarder).value(tables, vec![]).await,
        0
    );

    let to_first = json!({"version": 1});
    let roll_back = async || {
        hoarder
            .json(Method::POST, "/v1/functions/f/rollback", &to_first)
            .await
    };
    // Rollbacks have as much room again.
    let mut rollbacks = 0;
    while roll_back().await.status == 200 {
        rollbacks += 1;
        assert!(rollbacks <= versions + 1);
    }
    assert!(rollbacks > versions / 2, "{rollbacks} of {versions}");
    roll_back().await.expect(409);
    // Its excess leaves the others their room.
    shop.deploy(large("g", 0)).await;
    eventually(async || {
        let reserved = node
            .metric(r#"orama_memory_reserved_bytes{of="metadata"}"#)
            .await;
        (reserved > 60_000.0 * versions as f64)
            .then_some(())
            .ok_or(reserved.to_string())
    })
    .await;
    hoarder
        .call(Method::DELETE, "/v1/functions/f", "")
        .await
        .expect(200);
    hoarder.deploy(large("f", 0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deploy_does_not_wait_for_the_memory_of_its_own_upload() {
    let builder = Node::builder().own_compiler().arg("--memory-limit=256MiB");
    let node = builder.start().await;
    let shop = node.tenant("shop").await;
    let data = "d".repeat(8 << 20);
    let wasm = guests::wat(&format!(
        r#"(module (memory (export "memory") 129) (data (i32.const 0) "{data}") (func (export "_start")))"#
    ));
    let reply = shop.try_deploy(Deploy::new("large", &wasm)).await;
    let is_refused = reply.status == 400 && reply.text().contains("--memory-limit");
    assert!(reply.status == 201 || is_refused, "{reply:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_that_a_pause_has_timed_out_runs_again() {
    const SOURCE: &str = r#"import { db } from "orama";
        export default async () => {
            const { lastInsertId } = await db.exec("INSERT INTO runs DEFAULT VALUES");
            if (lastInsertId === 1) await new Promise((resolve) => setTimeout(resolve, 1e6));
        };"#;
    const TIMEOUT_SECS: u32 = 5;
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let database = Database::for_tenant(&shop);
    database.exec("CREATE TABLE runs(n)", vec![]).await.done();
    let job = Deploy::new("job", &guests::script(SOURCE));
    shop.deploy(job.timeout(TIMEOUT_SECS)).await;
    let await_runs = async |count: u64| {
        eventually(
            async || match database.value("SELECT count(*) FROM runs", vec![]).await {
                runs if runs == count => Ok(()),
                runs => Err(format!("{runs} runs")),
            },
        )
        .await;
    };
    let path = "/v1/functions/job/invoke?async=1";
    shop.call(Method::POST, path, "{}").await.expect(202);
    await_runs(1).await;
    node.pause();
    tokio::time::sleep(Duration::from_secs(TIMEOUT_SECS.into())).await;
    node.resume();
    await_runs(2).await;
    let dead_letters = shop.get("/v1/functions/job/dead-letters").await;
    assert_eq!(dead_letters.json()["count"], 0);
}
