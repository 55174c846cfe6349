//! The platform's main job, on the quick start's binary. `./check` runs this suite, so it needs no other tool.

use orama_proto::ErrorCode;
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::Database;
use orama_tests::{
    Deploy, Node, Subscriber, SubscriberEvent, Tenant, eventually, gate, guests, quickstart_binary,
};
use reqwest::Method;
use serde_json::json;

/// Stores a note and announces it. Repeating a call stores nothing more.
const NOTES: &str = r#"
    import { db, publish, secret } from "orama";

    export default async ({ text }) => {
      await db.exec`INSERT OR IGNORE INTO notes(text) VALUES(${text})`;
      await publish("notes", text);
      const rows = await db.query`SELECT text FROM notes ORDER BY id`;
      return { notes: rows.map((row) => row.text), signature: secret("SIGNATURE") };
    };
"#;

async fn deploy_notes(node: &Node) -> Tenant {
    let shop = node.tenant("shop").await;
    let table = "CREATE TABLE notes(id INTEGER PRIMARY KEY, text UNIQUE)";
    Database::for_tenant(&shop).exec(table, vec![]).await.done();
    shop.set_secret("SIGNATURE", "the shop").await;
    let module = guests::script(NOTES);
    shop.deploy(Deploy::new("notes", &module)).await;
    shop
}

/// Adds the last of these notes, and expects all of them back. It retries, since a call may fail during an election.
async fn add_note(shop: &Tenant, notes: &[&str]) {
    let input = json!({ "text": notes.last() }).to_string();
    let reply = eventually(async || match shop.invoke("notes", input.clone()).await {
        reply if reply.status >= 500 => Err(format!("{reply:?}")),
        reply => Ok(reply),
    });
    let expected = json!({"notes": notes, "signature": "the shop"});
    assert_eq!(reply.await.expect(200).json(), expected);
}

async fn three_nodes(args: &[&str]) -> Cluster {
    let options = Options {
        program: Some(quickstart_binary()),
        args: args.iter().map(ToString::to_string).collect(),
        ..Options::default()
    };
    let cluster = Cluster::start(3, options).await;
    let all = Convergence {
        members: 3,
        voters: 3,
    };
    cluster.converged(all).await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_function_uses_sql_a_secret_and_pubsub_and_shows_in_the_metrics() {
    let node = Node::builder().binary(quickstart_binary()).start().await;
    let shop = deploy_notes(&node).await;
    let mut subscriber = Subscriber::open(&shop, "notes").await;

    let reply = shop.invoke("notes", r#"{"text": "bread"}"#).await;
    let expected = json!({"notes": ["bread"], "signature": "the shop"});
    assert_eq!(reply.expect(200).json(), expected);
    let message = SubscriberEvent::Message("bread".into());
    assert_eq!(subscriber.next().await, message);
    node.await_metric("orama_invocations_total", 1.0).await;

    let anonymous = node.anonymous(Method::POST, "/v1/invoke/shop/notes", "{}");
    anonymous.await.expect_error(ErrorCode::Unauthorized, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_keeps_its_data_and_serves_after_its_leader_is_killed() {
    let mut cluster = three_nodes(&[]).await;
    let shop = deploy_notes(cluster.node(0)).await;
    let survivors = [1, 2].map(|i| cluster.node(i).client_for(&shop));
    let mut subscriber = Subscriber::open(&survivors[0], "notes").await;
    add_note(&shop, &["bread"]).await;
    let message = SubscriberEvent::Message("bread".into());
    assert_eq!(subscriber.next().await, message);

    for group in cluster.status(0).await.groups {
        cluster.make_leader(0, group.id, 0).await;
    }
    cluster.kill(0);
    add_note(&survivors[0], &["bread", "milk"]).await;
    add_note(&survivors[1], &["bread", "milk", "tea"]).await;

    cluster.start_node(0).await;
    add_note(&shop, &["bread", "milk", "tea", "salt"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_free_slot_routes_an_invocation_to_a_peer() {
    let cluster = three_nodes(&["--max-running", "1"]).await;
    let shop = cluster.node(0).tenant("shop").await;
    shop.deploy(Deploy::new("echo", &guests::echo())).await;
    // A streaming function is never forwarded, so it takes the slot of the node that is called.
    let held = gate::function("held", "").metadata("stream", true.into());
    shop.deploy(held).await;

    let forwarded = async {
        gate::await_guests(&shop, 1).await;
        // The node sheds the call until it has a load report from a peer.
        let reply = eventually(async || match shop.invoke("echo", "7").await {
            reply if reply.status == 429 => Err(format!("{reply:?}")),
            reply => Ok(reply),
        })
        .await;
        gate::release(&shop).await;
        reply
    };
    let (held, forwarded) = tokio::join!(shop.invoke("held", ""), forwarded);
    assert_eq!(forwarded.output(), b"7");
    let ran_on = "x-orama-node";
    assert_ne!(forwarded.header(ran_on), held.expect(200).header(ran_on));
    assert!(cluster.node(0).metric("orama_forwarded_out_total").await >= 1.0);
}
