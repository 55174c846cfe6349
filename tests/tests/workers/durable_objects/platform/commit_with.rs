//! `commitWith` commits an object's turn, statements in the database and queue messages together, or none of them.

use orama_proto::Timestamp;
use orama_tests::{Node, eventually};
use serde_json::{Value, json};

use super::{App, Outcome};

const FAILURES: &str = "orama_durable_object_commit_failures_total{reason=\"commit_with\"}";

impl App {
    /// Writes the key `seat`, the mark `row SEAT` and a message that leaves the mark `message SEAT`. The options are
    /// those of the guest's `book`.
    async fn book(&self, seat: &str, options: Value) -> Outcome {
        self.try_call("a", "book", json!([seat, options])).await
    }

    /// Asserts that these are the only seats with a key, a row or a message.
    async fn assert_booked(&self, seats: &[&str]) {
        let mut expected = Vec::new();
        for seat in seats {
            self.await_mark(&format!("message {seat}")).await;
            expected.extend([format!("message {seat}"), format!("row {seat}")]);
        }
        let mut marks = self.marks().await;
        marks.sort();
        expected.sort();
        assert_eq!(marks, expected);
        assert_eq!(self.ask("a", "keys").await, json!(seats));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_turn_commits_with_its_rows_and_messages() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    // The result is the number of rows that a query sees right after the turn.
    assert_eq!(app.book("1", json!({})).await.value(), 1);
    assert_eq!(
        app.book("2", json!({"padding": 2_000_000})).await.value(),
        1
    );
    let bookings = (3..=8).map(|seat| app.spawn_call("a", "book", json!([seat.to_string(), {}])));
    for booking in Vec::from_iter(bookings) {
        assert!(booking.await.unwrap());
    }
    app.assert_booked(&["1", "2", "3", "4", "5", "6", "7", "8"])
        .await;

    // An object needs no storage for it, and `deleteAll` leaves it alone.
    app.ask("empty", "commitInEveryForm").await;
    let marks = app.marks().await;
    assert_eq!(
        marks[16..],
        ["text", "template", "sql", "prepared", "split", "split"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_statement_resets_the_object_to_its_last_commit() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    app.exec("CREATE UNIQUE INDEX once ON marks (text)").await;
    app.book("1", json!({})).await.value();
    let instance = app.ask("a", "instance").await;

    let duplicate = "INSERT INTO marks VALUES ('row 1')";
    let cause = "commitWith failed: UNIQUE constraint failed: marks.text";
    for padding in [0, 2_000_000] {
        let outcome = app
            .book("lost", json!({"extra": duplicate, "padding": padding}))
            .await;
        assert_eq!(outcome.error(&[cause, "discarded"])["retryable"], false);
    }
    let forbidden = json!({"extra": "DELETE FROM _orama_actor_shards"});
    app.book("lost", forbidden)
        .await
        .error(&["a statement of commitWith failed"]);
    assert_eq!(node.metric(FAILURES).await, 3.0);
    assert_ne!(app.ask("a", "instance").await, instance);
    eventually(async || {
        let records = app.tenant.logs("app").await.invocations;
        let is_logged = records.iter().any(|it| it.error_message.contains(cause));
        is_logged
            .then_some(())
            .ok_or("the cause is not logged".to_owned())
    })
    .await;

    app.book("2", json!({})).await.value();
    app.assert_booked(&["1", "2"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_or_a_reset_discards_all_three() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    for scope in ["transactionSync", "transaction"] {
        let outcome = app
            .book("lost", json!({"scope": scope, "fault": "throw"}))
            .await;
        outcome.error(&["planned failure"]);
    }
    for fault in ["abort", "trap"] {
        assert!(!app.book("lost", json!({"fault": fault})).await.is_ok());
    }
    app.book("1", json!({"scope": "transaction"})).await.value();
    app.assert_booked(&["1"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_call_throws_and_the_object_continues() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    let outside = app.task("commitWith", json!(["DELETE FROM marks"])).await;
    outside.error(&["only be called in a Durable Object"]);

    let instance = app.ask("a", "instance").await;
    let too_many = vec!["SELECT 1"; 1001];
    for (argument, words) in [
        (json!("PRAGMA foreign_keys = OFF"), "PRAGMA is not allowed"),
        (json!(too_many), "at most 1000 statements"),
        (json!(7), "TypeError"),
    ] {
        app.try_call("a", "commitWith", json!([argument]))
            .await
            .error(&[words]);
    }
    assert_eq!(app.ask("a", "instance").await, instance);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alarm_whose_statement_fails_is_retried_as_a_failed_run() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    app.call("a", "schedule", json!([0, ["commitWith"]])).await;
    app.await_mark("alarm of a, retry 1").await;
    app.await_no_alarm("a").await;
    assert_eq!(app.marks().await.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_point_in_time_restore_undoes_only_the_rows() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    app.book("1", json!({})).await.value();
    app.await_mark("message 1").await;
    let before = Timestamp::now().to_string();
    // The message stays queued while the namespace is paused.
    let operator = super::operator(&node);
    operator.ok(&["namespace", "pause", "shop"]).await;
    app.book("2", json!({})).await.value();

    // This replays the commit of the first booking.
    app.cli()
        .ok(&["db", "restore", "--at", &before, "--yes"])
        .await;
    operator.ok(&["namespace", "resume", "shop"]).await;
    app.await_mark("message 2").await;
    assert_eq!(app.marks().await, ["row 1", "message 1", "message 2"]);
    assert_eq!(app.ask("a", "keys").await, json!(["1", "2"]));
}
