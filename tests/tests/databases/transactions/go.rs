//! `database/sql` in each way to run Go.

use std::fs;

use orama_tests::{Node, Orama, Socket, Tenant, eventually, gate, raw};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{counter, create_tables, expect_failure};

/// Each function is named after its way to run.
const WAYS: [(&str, &str); 5] = [
    ("plain", "reuse: true\ntimeout: 60"),
    ("socket", "ws_persistent: true"),
    ("workflow", ""),
    ("upload", "stream_request: true"),
    ("object", "durable_objects: [Object]"),
];

async fn run(tenant: &Tenant, way: &str, case: &str) -> String {
    let response = tenant.invoke(way, case).await.expect(200);
    // An output that is not JSON comes in an envelope.
    match response.json()["output"].as_str() {
        Some(text) => text.to_owned(),
        None => response.text().to_owned(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_work_in_every_way_to_run_go() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let database = create_tables(&tenant).await;
    let orama = Orama::for_tenant(&tenant);
    orama.ok(&["function", "init", "app"]).await;
    let project = orama.home().join("app");
    let source = include_str!("../../../guests/packages/transactions.go");
    fs::write(project.join("function.go"), source).unwrap();
    for (way, settings) in WAYS {
        let yaml = format!("name: {way}\nenv: {{WAY: {way}}}\n{settings}\n");
        fs::write(project.join("function.yaml"), yaml).unwrap();
        orama.ok_in(&project, &["function", "deploy"]).await;
    }

    assert_eq!(run(&tenant, "plain", "goroutines").await, "0");
    assert_eq!(counter(&database).await, 20);
    let overlap = run(&tenant, "plain", "overlap").await;
    expect_failure(&overlap, "INVALID_ARGUMENT", "only one at a time");
    let conflict = run(&tenant, "plain", "write outside").await;
    expect_failure(&conflict, "UNAVAILABLE", "conflicts with another write");
    assert_eq!(counter(&database).await, 121);

    tenant.invoke("plain", "panic").await.expect(500);
    for case in ["leave open", "leave BEGIN open"] {
        assert_eq!(run(&tenant, "plain", case).await, "0");
    }
    assert_eq!(run(&tenant, "plain", "increment").await, "122");

    // A transaction does not span events.
    let mut socket = Socket::open(&tenant, "socket").await;
    assert_eq!(socket.exchange("leave open").await, "0");
    expect_failure(&socket.exchange("continue").await, "INVALID", "left open");
    assert_eq!(socket.exchange("leave BEGIN open").await, "0");
    assert_eq!(socket.exchange("increment").await, "123");
    assert_eq!(run(&tenant, "object", "leave open").await, "0");
    let late = run(&tenant, "object", "continue").await;
    expect_failure(&late, "INVALID", "left open");
    assert_eq!(run(&tenant, "object", "with storage").await, "124");

    orama
        .ok(&["workflow", "start", "workflow", "--data", "0"])
        .await;
    eventually(async || match counter(&database).await {
        n if n == 125 => Ok(()),
        n => Err(format!("the counter is {n}")),
    })
    .await;

    // A client that holds its body back has no lock.
    let mut client = TcpStream::connect(node.addr()).await.unwrap();
    let path = "/v1/functions/upload/invoke";
    let head = raw::head("POST", path, &tenant.credential, "text/plain", 2 << 20);
    client.write_all(&head).await.unwrap();
    client.write_all(&vec![b'x'; 1 << 20]).await.unwrap();
    gate::await_guests(&tenant, 1).await;
    let note = "INSERT INTO notes VALUES ('meanwhile')";
    database.exec(note, Vec::new()).await.done();
    client.write_all(&vec![b'x'; 1 << 20]).await.unwrap();
    let mut response = String::new();
    client.read_to_string(&mut response).await.unwrap();
    assert!(response.contains("126"), "{response}");

    // Nothing above has waited for a time limit.
    for limit in ["idle", "hold"] {
        let metric = format!("orama_sql_interactive_limits_total{{limit=\"{limit}\"}}");
        assert_eq!(node.metric(&metric).await, 0.0, "{limit}");
    }
    node.await_metric("orama_sql_interactive_open", 0.0).await;
}
