//! Point-in-time recovery and scrubs treat a transaction's rows like any others.

use orama_tests::{Node, Orama};

use super::{counter, create_tables, deploy_script, expect_failure, finish, open, run};

#[tokio::test(flavor = "multi_thread")]
async fn history_replays_transactions_and_a_restore_fails_an_open_one() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let database = create_tables(&tenant).await;
    deploy_script(&tenant).await;
    let orama = Orama::for_tenant(&tenant);
    let note = run(&tenant, "random").await;
    let at = orama_proto::Timestamp::now().to_string();
    assert_eq!(run(&tenant, "increment").await, 1);

    let running = open(&tenant, "idle").await;
    orama.ok(&["db", "restore", "--at", &at, "--yes"]).await;
    let result = finish(&tenant, running).await;
    expect_failure(result.as_str().unwrap(), "UNAVAILABLE", "conflicts");
    assert_eq!(counter(&database).await, 0);
    let notes = "SELECT text FROM notes";
    assert_eq!(database.value(notes, Vec::new()).await, note);

    // A scrub replaces the file too, but changes no result.
    let running = open(&tenant, "idle").await;
    orama.ok(&["db", "scrub", "--yes"]).await;
    assert_eq!(finish(&tenant, running).await, 1);
    assert_eq!(run(&tenant, "increment").await, 2);
}
