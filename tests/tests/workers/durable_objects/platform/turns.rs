//! Calls to the platform leave a turn whole, and connections work while other events are kept out.

use orama_tests::Node;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::App;

#[tokio::test(flavor = "multi_thread")]
async fn calls_to_the_platform_do_not_split_a_turn() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    let outcome = app.try_call("a", "callPlatformAndAbort", json!([]));
    outcome.await.error(&["planned abort"]);
    assert_eq!(app.call("a", "get", json!(["before"])).await, Value::Null);
    let cached = app.task("cached", json!(["leak"])).await;
    assert_eq!(cached.value(), Value::Null);

    for scope in ["transactionSync", "transaction", "blockConcurrencyWhile"] {
        let results = app.call("a", "callPlatformIn", json!([scope])).await;
        assert_eq!(results, json!(["first", "second"]), "{scope}");
        app.await_mark(scope).await;
    }
    assert!(!app.marks().await.iter().any(|mark| mark == "leak"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_earlier_socket_works_while_other_events_are_kept_out() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let (mut reader, mut writer) = socket.into_split();
            tokio::spawn(async move { tokio::io::copy(&mut reader, &mut writer).await });
        }
    });
    let builder = Node::builder()
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1/32")
        .env("ORAMA_EGRESS_TCP_PORTS", address.port().to_string());
    let node = builder.start().await;
    let app = App::create(&node, "shop").await;
    for scope in ["transaction", "blockConcurrencyWhile"] {
        for is_open in [true, false] {
            let log = app.call("a", "echoIn", json!([scope, address, is_open]));
            assert_eq!(log.await, json!(["inside", "end", "outside"]), "{scope}");
        }
    }
}
