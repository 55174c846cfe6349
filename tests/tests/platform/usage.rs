//! Usage reports: access control, formats, and backup and restore.

use std::time::{Duration, Instant};

use orama_proto::Timestamp;
use orama_proto::api::usage::{Month, UsageReport};
use orama_proto::error::ErrorCode;
use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, Orama, PATIENCE, Tenant, guests};
use reqwest::Method;

/// The storage name of the platform's internal database. It is also a valid namespace name.
const NAMESAKE: &str = "orama-platform-database";
const REPORT: [&str; 4] = ["namespace", "usage", "--by", "month"];

fn operator(node: &Node) -> Orama {
    Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", node.admin_token())
        .env(
            "ORAMA_BACKUP_KEY",
            "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=",
        )
}

/// Creates a namespace with a function, and invokes the function `invocations` times.
async fn tenant(node: &Node, name: &str, invocations: usize) -> Tenant {
    let tenant = node.tenant(name).await;
    tenant
        .deploy(Deploy::new("one", &guests::constant("1")))
        .await;
    for _ in 0..invocations {
        tenant.invoke("one", "").await.expect(200);
    }
    tenant
}

/// The rows of this month that have invocations, as `NAMESPACE=INVOCATIONS`.
async fn invocations(orama: &Orama, args: &[&str]) -> Vec<String> {
    let report = orama.json(&[&REPORT[..], args].concat()).await;
    let report: UsageReport = serde_json::from_value(report).unwrap();
    let rows = report.rows.iter().filter(|row| row.counts.invocations > 0);
    rows.map(|row| format!("{}={}", row.namespace, row.counts.invocations))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_operator_sees_all_usage_and_a_tenant_its_own() {
    let node = Node::start().await;
    let orama = operator(&node);
    tenant(&node, "shop", 3).await;
    orama.ok(&["namespace", "delete", "shop", "--force"]).await;
    let shop = tenant(&node, "shop", 1).await;
    let namesake = tenant(&node, NAMESAKE, 2).await;
    let all_rows = [&format!("{NAMESAKE}=2"), "shop=3", "shop=1"];
    assert_eq!(invocations(&orama, &[]).await, all_rows);
    assert_eq!(invocations(&orama, &["-n", "shop"]).await, all_rows[1..]);
    assert_eq!(
        invocations(&Orama::for_tenant(&shop), &[]).await,
        all_rows[2..]
    );
    assert_eq!(invocations(&orama, &["shop"]).await, all_rows[1..]);
    assert_eq!(
        invocations(&Orama::for_tenant(&shop), &["shop"]).await,
        all_rows[2..]
    );
    let disk = orama.json(&["namespace", "usage", "shop"]).await;
    assert!(disk["count"] == 1 && disk["namespaces"][0]["name"] == "shop");
    for (words, code, expected) in [
        (&["--csv", "-n", "shpo"][..], 4, "not found: \"shpo\""),
        (&["shpo"], 4, "not found: \"shpo\""),
        (&["shop", "-n", "blog"], 2, "two namespaces"),
    ] {
        let output = orama
            .run(&[&REPORT[..2], words].concat())
            .await
            .expect_code(code);
        assert!(output.stderr.contains(expected), "{output:?}");
    }

    // A namespace with the platform database's name can neither read that database nor delete it.
    let tables = "SELECT count(*) AS n FROM sqlite_master WHERE name LIKE 'usage%'";
    let database = Database::for_tenant(&namesake);
    assert_eq!(database.value(tables, vec![]).await, 0);
    database.exec("CREATE TABLE t(a)", vec![]).await.done();
    orama
        .ok(&["namespace", "delete", NAMESAKE, "--force"])
        .await;
    let began = Instant::now();
    while node.metric("orama_sql_dropped_total").await < 1.0 {
        assert!(began.elapsed() < PATIENCE, "the database was not dropped");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(invocations(&orama, &[]).await, all_rows);
    assert_eq!(invocations(&orama, &[NAMESAKE]).await, all_rows[..1]);
    // A month without usage gives an empty report rather than "not found", even for a deleted namespace.
    let idle = invocations(&orama, &[NAMESAKE, "--month", "2020-01"]).await;
    assert!(idle.is_empty());

    // The CSV has the same fields as the JSON, once the storage has been sampled.
    let month = Month::containing(Timestamp::now()).to_string();
    let tenant_cli = Orama::for_tenant(&shop);
    let report = ["namespace", "usage", "--month", &month];
    while tenant_cli.json(&report).await["rows"][0]["module_bytes"] == 0 {
        assert!(began.elapsed() < PATIENCE, "the storage was not sampled");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    assert!(node.metric("orama_namespace_storage_bytes").await > 0.0);
    let report = [&report[..], &["-n", "shop"]].concat();
    let csv = orama.ok(&[&report[..], &["--csv"]].concat()).await;
    let row = orama.json(&report).await["rows"][1].clone();
    let lines: Vec<Vec<&str>> = csv.lines().map(|line| line.split(',').collect()).collect();
    assert_eq!(lines[0].len(), row.as_object().unwrap().len(), "{csv}");
    for (name, cell) in lines[0].iter().zip(&lines[2]) {
        assert_eq!(row[*name].to_string().trim_matches('"'), *cell, "{name}");
    }
    assert!(orama.ok(&report).await.contains(&month));

    let empty = orama
        .ok(&["namespace", "usage", "--month", "2020-01"])
        .await;
    assert_eq!(empty.trim(), "No usage in 2020-01.");
    let bad = orama
        .run(&["namespace", "usage", "--month", "2026-13"])
        .await;
    assert!(bad.expect_code(2).stderr.contains("such as 2026-12"));
    for (path, word) in [
        ("december", "such as 2026-12"),
        ("2026-12?by=week", "month, day or hour"),
        ("2026-12?namespace=blog", "no parameter"),
    ] {
        let reply = shop.get(&format!("/v1/usage/{path}")).await;
        reply.expect_error(ErrorCode::ValidationFailed, &[word]);
    }
    let path = format!("/v1/admin/usage/{month}?after=%27");
    node.admin(Method::GET, &path, None).await.expect(400);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_merges_usage() {
    let home = tempfile::tempdir().unwrap();
    let dirs = ["whole", "single"].map(|name| home.path().join(name));
    let [full_backup, shop_backup] = dirs.each_ref().map(|dir| dir.to_str().unwrap());
    let node = Node::start().await;
    let orama = operator(&node);
    tenant(&node, "gone", 1).await;
    orama.ok(&["namespace", "delete", "gone", "--force"]).await;
    tenant(&node, "shop", 3).await;
    orama.ok(&["backup", full_backup]).await;
    orama.ok(&["backup", shop_backup, "-n", "shop"]).await;
    drop(node);

    let node = Node::start().await;
    let orama = operator(&node);
    tenant(&node, "blog", 2).await;
    let backups = orama.json(&["backup", "list", shop_backup]).await;
    let name = backups["backups"][0]["backup"].as_str().unwrap();
    orama.ok(&["restore", shop_backup, "--from", name]).await;
    assert_eq!(invocations(&orama, &[]).await, ["blog=2"]);
    orama.ok(&["namespace", "delete", "shop", "--force"]).await;

    let restored = orama.json(&["restore", full_backup]).await;
    let key = restored["api_keys"]["shop"].as_str().unwrap();
    let shop = node.tenant("other").await.with_credential(key);
    shop.invoke("one", "").await.expect(200);
    // A second restore adds nothing.
    orama.ok(&["restore", full_backup]).await;
    assert_eq!(
        invocations(&orama, &[]).await,
        ["blog=2", "gone=1", "shop=4"]
    );
    assert_eq!(
        invocations(&Orama::for_tenant(&shop), &[]).await,
        ["shop=4"]
    );
}
