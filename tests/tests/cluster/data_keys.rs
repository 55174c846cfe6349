//! Data keys rotate while secrets are read and written.

use std::sync::atomic::{AtomicUsize, Ordering};

use orama_proto::api::data_keys::DataKeyRotation;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Deploy, Node, Tenant, eventually, guests, size};
use reqwest::Method;
use serde_json::json;

/// More than a rotation encrypts in one batch.
const SECRETS: u64 = 20;

async fn rotate(node: &Node) -> DataKeyRotation {
    let path = "/v1/admin/namespaces/shop/data-key/rotate";
    node.admin(Method::POST, path, None)
        .await
        .expect(200)
        .parse()
}

async fn expect_secret(tenant: &Tenant, name: &str, value: &str) {
    let reply = tenant.invoke("reader", name).await.expect(200);
    assert_eq!(reply.json()["output"], format!("m{value}"), "{name}");
}

#[tokio::test(flavor = "multi_thread")]
async fn data_keys_rotate_under_load_and_a_stopped_node_catches_up() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    let tenant = cluster.node(2).tenant("shop").await;
    let reader = guests::secret_reader(&["malloc"]);
    tenant.deploy(Deploy::new("reader", &reader)).await;
    tenant.set_secret("LIVE", "first").await;
    for n in 0..SECRETS {
        tenant
            .set_secret(&format!("KEY_{n}"), &format!("value-{n}"))
            .await;
    }
    let push = json!({ "expo_access_token": "expo-token" });
    tenant
        .json(Method::PUT, "/v1/push/config", &push)
        .await
        .expect(200);
    expect_secret(&tenant, "LIVE", "first").await;
    let before = cluster.node(2).master_keys().await;

    // Two nodes rotate at once, and the third one serves the tenant.
    let rotating = AtomicUsize::new(2);
    let rotate_through = async |via: usize| {
        for _ in 0..size(3, 20) {
            let rotation = rotate(cluster.node(via)).await;
            assert_eq!(rotation.values, SECRETS + 2);
            assert!(rotation.damaged.is_empty(), "{rotation:?}");
        }
        rotating.fetch_sub(1, Ordering::Relaxed);
    };
    let write_and_read = async {
        let mut round = 0;
        loop {
            round += 1;
            let value = format!("round-{round}");
            tenant.set_secret("LIVE", &value).await;
            expect_secret(&tenant, "LIVE", &value).await;
            let n = round % SECRETS;
            expect_secret(&tenant, &format!("KEY_{n}"), &format!("value-{n}")).await;
            if rotating.load(Ordering::Relaxed) == 0 {
                return value;
            }
        }
    };
    let (_, _, last_value) = tokio::join!(rotate_through(0), rotate_through(1), write_and_read);

    cluster.stop(2).await;
    let operator = cluster.operator(0);
    // The stopped node may have been the leader.
    let created = eventually(async || {
        let body = json!({ "name": "empty" });
        let node = cluster.node(0);
        let reply = node
            .admin(Method::POST, "/v1/admin/namespaces", Some(body))
            .await;
        match reply.status {
            503 => Err(format!("{reply:?}")),
            status => Ok(status),
        }
    });
    assert!([201, 409].contains(&created.await));
    let all = operator.json(&["key", "rotate-data"]).await;
    let expected = json!([
        { "namespace": "empty", "values": 0, "damaged": [] },
        { "namespace": "shop", "values": SECRETS + 2, "damaged": [] },
    ]);
    assert_eq!(all["rotations"], expected);
    let one = operator
        .ok(&["key", "rotate-data", "--namespace", "empty"])
        .await;
    assert!(
        one.contains("of 1 namespace(s), and encrypted 0 value(s)"),
        "{one}"
    );
    let missing = operator
        .run(&["key", "rotate-data", "--namespace", "nobody"])
        .await;
    missing.expect_code(4);

    cluster.start_node(2).await;
    let tenant = cluster.node(2).client_for(&tenant);
    tenant.set_secret("LATER", "after the restart").await;
    expect_secret(&tenant, "LATER", "after the restart").await;
    expect_secret(&tenant, "LIVE", &last_value).await;
    for n in 0..SECRETS {
        expect_secret(&tenant, &format!("KEY_{n}"), &format!("value-{n}")).await;
    }
    let push = tenant.get("/v1/push/config").await.expect(200);
    assert_eq!(push.json()["has_expo_access_token"], true);
    let after = cluster.node(2).master_keys().await;
    assert!(after.unfinished_rotations.is_empty(), "{after:?}");
    assert!(after.oldest_data_key_at.unwrap() > before.oldest_data_key_at.unwrap());
}
