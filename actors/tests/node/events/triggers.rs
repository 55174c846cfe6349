//! Topic triggers and cron schedules, with retries and dead letters.

use std::time::Duration;

use bytes::Bytes;
use orama_actors::events::DeadLetterPage;
use orama_proto::api::events::{DeadLetter, DeadLetterChoice};
use orama_proto::function::{FunctionSpec, KnownOptions};
use orama_proto::invocation::{InvocationStatus, Principal, Trigger};
use orama_proto::trigger::TriggerSource;
use orama_proto::{RequestId, Topic};

use super::start_node;
use crate::support::{ECHO, EXIT, Node, Settings, function, ns, run_in_actix_system};

/// Publishes a message on the topic `round`, whatever its input is.
const PUBLISHER: &str = r#"(module
  (import "env" "pubsub_publish" (func $publish (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (data (i32.const 16) "round") (data (i32.const 32) "{\"again\":true}")
  (func (export "_start")
    (if (i32.ne (call $publish (i32.const 16) (i32.const 5) (i32.const 32) (i32.const 14)) (i32.const 1))
      (then unreachable))))"#;

/// Adds a row and publishes its number on the topic `rows` in one transaction, and writes the result. The
/// statement is its input.
const EXEC_AND_PUBLISH: &str = r#"(module
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "env" "exec_and_publish" (func $both (param i32 i32 i32 i32 i32 i32) (result i64)))
  (memory (export "memory") 4)
  (data (i32.const 512) "rows") (data (i32.const 528) "{\"number\":{{seq}}}")
  (func (export "malloc") (param i32) (result i32) (i32.const 65536))
  (func (export "_start") (local $result i64)
    (i32.store (i32.const 0) (i32.const 1024))
    (i32.store (i32.const 4) (i32.const 4096))
    (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))
    (local.set $result (call $both (i32.const 1024) (i32.load (i32.const 8))
      (i32.const 512) (i32.const 4) (i32.const 528) (i32.const 18)))
    (i32.store (i32.const 0) (i32.wrap_i64 (i64.shr_u (local.get $result) (i64.const 32))))
    (i32.store (i32.const 4) (i32.wrap_i64 (local.get $result)))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#;

async fn add_topic_trigger(node: &Node, name: &str, topic: &str) -> String {
    let source = TriggerSource::Topic(topic.into());
    let request = RequestId::random();
    let namespace = ns("tenant");
    let name = function(name);
    let added = node
        .platform
        .events()
        .triggers()
        .add(&request, &namespace, &name, source);
    added.await.unwrap().0
}

async fn publish(node: &Node, topic: &str, data: &'static [u8]) {
    let message = (Topic::parse(topic).unwrap(), Bytes::from_static(data));
    let request = RequestId::random();
    let namespace = ns("tenant");
    let published = node.platform.events().topics().publish_request(
        &request,
        &Principal::Admin,
        &namespace,
        vec![message],
    );
    published.await.unwrap();
}

async fn letters(node: &Node, name: &str) -> Vec<DeadLetter> {
    let page = DeadLetterPage {
        limit: 100,
        ..DeadLetterPage::default()
    };
    let namespace = ns("tenant");
    let name = function(name);
    let all = DeadLetterChoice::default();
    let found = node
        .platform
        .events()
        .queue()
        .dead_letters(&namespace, &name, &all, &page);
    found.await.unwrap().dead_letters
}

/// Waits until a function has this many records. Returns them, newest first.
async fn wait_for_records(
    node: &Node,
    name: &str,
    count: usize,
) -> Vec<orama_proto::invocation::InvocationRecord> {
    let waiting = async {
        loop {
            let logs = node.logs("tenant", name).await;
            if logs.len() >= count {
                return logs;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let waited = tokio::time::timeout(Duration::from_secs(240), waiting).await;
    waited.unwrap()
}

#[test]
fn message_starts_each_matching_function_once() {
    run_in_actix_system(async {
        let (_dir, node) = start_node(&Settings::default()).await;
        node.deploy("tenant", "echo", ECHO, FunctionSpec::default())
            .await;
        node.deploy("tenant", "other", ECHO, FunctionSpec::default())
            .await;
        let id = add_topic_trigger(&node, "echo", "calls:*").await;
        assert_eq!(
            add_topic_trigger(&node, "echo", "calls:*").await,
            id,
            "one trigger for one topic"
        );
        // Two matching triggers start their function only once.
        add_topic_trigger(&node, "echo", "calls:invite").await;
        add_topic_trigger(&node, "other", "calls").await;
        publish(&node, "calls:invite", b"{\"who\":1}").await;
        publish(&node, "calls:end", b"{}").await;
        let logs = wait_for_records(&node, "echo", 2).await;
        assert!(logs.iter().all(|r| r.trigger_type == Trigger::Pubsub));
        assert!(logs.iter().all(|r| r.status == InvocationStatus::Success));
        assert_ne!(logs[0].request_id, logs[1].request_id);
        let triggers = async || {
            let namespace = ns("tenant");
            let name = function("echo");
            node.platform
                .events()
                .triggers()
                .list(&namespace, &name)
                .await
                .unwrap()
        };
        while triggers().await[0].last_status.is_none() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        assert_eq!(triggers().await[0].last_status.as_deref(), Some("success"));
        assert_eq!(node.logs("tenant", "echo").await.len(), 2);
        assert_eq!(node.logs("tenant", "other").await.len(), 0);
        node.stop().await;
    });
}

#[test]
fn trigger_loop_stops_at_the_depth_limit() {
    run_in_actix_system(async {
        let (_dir, node) = start_node(&Settings::default()).await;
        node.deploy("tenant", "round", PUBLISHER, FunctionSpec::default())
            .await;
        node.deploy("tenant", "echo", ECHO, FunctionSpec::default())
            .await;
        add_topic_trigger(&node, "round", "round").await;
        add_topic_trigger(&node, "echo", "last").await;
        publish(&node, "round", b"").await;
        wait_for_records(&node, "round", 5).await;
        // An event from the fifth invocation would be delivered before this one.
        publish(&node, "last", b"").await;
        wait_for_records(&node, "echo", 1).await;
        assert_eq!(node.logs("tenant", "round").await.len(), 5);
        node.stop().await;
    });
}

#[test]
fn failed_event_is_retried_and_then_becomes_a_dead_letter() {
    run_in_actix_system(async {
        let (_dir, node) = start_node(&Settings::default()).await;
        let options = KnownOptions {
            dlq_topic: Some("failed".into()),
            ..KnownOptions::default()
        };
        let spec = FunctionSpec {
            retry_count: 1,
            retry_delay_seconds: 1,
            options: options.into(),
            ..FunctionSpec::default()
        };
        let deployed = node.deploy("tenant", "fails", EXIT, spec).await;
        assert_eq!(deployed.spec.options.dlq_topic.as_deref(), Some("failed"));
        node.deploy("tenant", "echo", ECHO, FunctionSpec::default())
            .await;
        add_topic_trigger(&node, "fails", "job").await;
        add_topic_trigger(&node, "echo", "failed").await;
        publish(&node, "job", b"{\"n\":1}").await;
        // The dead letter is published on its topic last.
        wait_for_records(&node, "echo", 1).await;
        let attempts = node.logs("tenant", "fails").await;
        let numbers: Vec<_> = attempts.iter().map(|r| r.attempt).collect();
        assert_eq!(numbers, [2, 1]);
        assert_eq!(attempts[0].request_id, attempts[1].request_id);

        let namespace = ns("tenant");
        let name = function("fails");
        let letters = letters(&node, "fails").await;
        assert_eq!((letters.len(), letters[0].attempts), (1, 2));
        assert!(letters[0].error.contains("code 3"), "{}", letters[0].error);
        let event = letters[0].event_id.clone();
        assert_eq!(event, attempts[0].request_id.as_str());
        let letter = node
            .platform
            .events()
            .queue()
            .dead_letter(&namespace, &name, &event)
            .await
            .unwrap();
        let input = letter.input.unwrap();
        assert!(
            input.contains(r#""data":{"n":1},"#) && input.contains(&event),
            "{input}"
        );

        let again = node
            .platform
            .events()
            .queue()
            .retry_dead_letters(&namespace, &name, &DeadLetterChoice::one(&event))
            .await;
        assert_eq!(again.unwrap(), 1);
        wait_for_records(&node, "echo", 2).await;
        assert_eq!(node.logs("tenant", "fails").await.len(), 4);
        let discarded = node
            .platform
            .events()
            .queue()
            .discard_dead_letters(&namespace, &name, &DeadLetterChoice::default())
            .await;
        assert_eq!(discarded.unwrap(), 1);
        let missing = node
            .platform
            .events()
            .queue()
            .discard_dead_letters(&namespace, &name, &DeadLetterChoice::one(&event))
            .await;
        assert_eq!(missing.unwrap_err().code.status(), 404);
        node.stop().await;
    });
}

#[test]
fn exec_and_publish_is_atomic() {
    run_in_actix_system(async {
        let (_dir, node) = start_node(&Settings::default()).await;
        let private = FunctionSpec::default;
        node.deploy("tenant", "both", EXEC_AND_PUBLISH, private())
            .await;
        node.deploy("tenant", "fails", EXIT, private()).await;
        add_topic_trigger(&node, "fails", "rows").await;
        let exec_and_publish = async |sql: &str| {
            let ops = format!(r#"{{"ops":[{{"kind":"exec","sql":"{sql}"}}]}}"#);
            let call = node.call("tenant", "both", Principal::Admin, ops.as_bytes());
            let output = call.await.unwrap().output;
            serde_json::from_slice::<serde_json::Value>(&output).unwrap()
        };
        for (number, sql) in [
            (1, "CREATE TABLE t (a UNIQUE)"),
            (2, "INSERT INTO t VALUES (1)"),
        ] {
            let done = exec_and_publish(sql).await;
            assert_eq!(
                (&done["committed"], &done["published"]),
                (&true.into(), &true.into())
            );
            assert_eq!(done["seq"], number, "{done}");
            assert_eq!(done["results"].as_array().unwrap().len(), 1);
        }
        let rolled_back = exec_and_publish("INSERT INTO t VALUES (1)").await;
        assert_eq!(rolled_back["code"], "CONSTRAINT_VIOLATION", "{rolled_back}");
        assert_eq!(
            (&rolled_back["committed"], &rolled_back["published"]),
            (&false.into(), &false.into())
        );
        assert!(rolled_back.get("seq").is_none());
        assert_eq!(exec_and_publish("INSERT INTO t VALUES (2)").await["seq"], 3);
        wait_for_records(&node, "fails", 3).await;
        let namespace = ns("tenant");
        let name = function("fails");
        let letters = loop {
            let letters = letters(&node, "fails").await;
            if letters.len() == 3 {
                break letters;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        };
        let mut numbers = Vec::new();
        for letter in &letters {
            let one =
                node.platform
                    .events()
                    .queue()
                    .dead_letter(&namespace, &name, &letter.event_id);
            let input = one.await.unwrap().input.unwrap();
            let event: serde_json::Value = serde_json::from_str(&input).unwrap();
            numbers.push(event["data"]["number"].as_u64().unwrap());
        }
        numbers.sort_unstable();
        assert_eq!(numbers, [1, 2, 3]);
        node.stop().await;
    });
}

#[test]
fn schedule_runs_once_per_tick() {
    run_in_actix_system(async {
        let (_dir, node) = start_node(&Settings::default()).await;
        node.deploy("tenant", "echo", ECHO, FunctionSpec::default())
            .await;
        let request = RequestId::random();
        let namespace = ns("tenant");
        let name = function("echo");
        let add = |cron: &str| {
            let source = TriggerSource::Schedule(cron.into());
            node.platform
                .events()
                .triggers()
                .add(&request, &namespace, &name, source)
        };
        assert_eq!(add("* * *").await.unwrap_err().code.status(), 400);
        add("* * * * * *").await.unwrap();
        let logs = wait_for_records(&node, "echo", 2).await;
        assert!(logs.iter().all(|r| r.trigger_type == Trigger::Cron));
        assert_ne!(logs[0].started_at.secs(), logs[1].started_at.secs());
        let listed = node
            .platform
            .events()
            .triggers()
            .list(&namespace, &name)
            .await
            .unwrap();
        assert!(listed[0].next_run_at.is_some() && listed[0].missed == Some(0));
        node.stop().await;
    });
}
