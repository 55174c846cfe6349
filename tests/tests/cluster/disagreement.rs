//! Connected nodes that disagree: about revocations, the master key, or the cluster that they belong to.

use orama_tests::cluster::{Cluster, Convergence, Options, SmallDisk};
use orama_tests::{Node, Orama, Socket, eventually, master_key};
use reqwest::Method;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

const BACKUP_KEY: &str = "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=";
const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};

fn operator(node: &Node) -> Orama {
    Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", node.admin_token())
        .env("ORAMA_BACKUP_KEY", BACKUP_KEY)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_a_full_disk_accepts_no_revoked_credential() {
    if !SmallDisk::is_permitted() {
        return;
    }
    let options = Options {
        small_disks: vec![(2, 256)],
        allowed: vec!["disk is full".into()],
        ..Options::default()
    };
    let cluster = Cluster::start(3, options).await;
    cluster.converged(THREE_NODES).await;
    cluster.make_leader(0, 0, 0).await;
    let orama = operator(cluster.node(0));
    let full = cluster.node(2);
    cluster.node(0).tenant("shop").await;
    let key = orama.json(&["key", "create", "-n", "shop"]).await;
    let leaked = full.client("shop", key["api_key"].as_str().unwrap());
    let created = orama
        .json(&["operator", "create", "former", "--scope", "admin"])
        .await;
    let former = full.client("", created["token"].as_str().unwrap());
    former.get("/v1/admin/operators").await.expect(200);
    let path = format!("/v1/pubsub/ws?topic=news&api_key={}", leaked.credential);
    let mut socket = Socket::at(&full.url(), &path).await.unwrap();

    cluster.disk(2).fill(16);
    let revocation = cluster
        .node(0)
        .admin(Method::DELETE, "/v1/admin/operators/former", None);
    revocation.await.expect(200);
    let successor = json!({"name": "successor", "scopes": ["admin"]});
    former
        .json(Method::POST, "/v1/admin/operators", &successor)
        .await
        .expect(503);
    let id = key["id"].as_str().unwrap();
    orama
        .run(&["key", "revoke", id, "-n", "shop", "--leaked", "--force"])
        .await;
    leaked
        .call(Method::POST, "/v1/auth/token", "")
        .await
        .expect(503);
    let await_status = async |expected: u16| {
        for (client, path) in [(&leaked, "/v1/functions"), (&former, "/v1/admin/operators")] {
            eventually(async || {
                let reply = client.get(path).await;
                (reply.status == expected)
                    .then_some(())
                    .ok_or(format!("{reply:?}"))
            })
            .await;
        }
    };
    await_status(503).await;
    assert_eq!(socket.next().await, Err(Some(1013)));
    full.admin(Method::GET, "/v1/admin/cluster", None)
        .await
        .expect(200);

    cluster.disk(2).free();
    await_status(401).await;
    assert!(!orama.ok(&["operator", "list"]).await.contains("successor"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_is_revoked_during_the_fetch_adds_no_oidc_provider() {
    let node = Node::builder()
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1/32")
        .start()
        .await;
    let shop = node.tenant("shop").await;
    let orama = operator(&node);
    let key = orama.json(&["key", "create", "-n", "shop"]).await;
    let leaked = node.client("shop", key["api_key"].as_str().unwrap());
    let keys = shop.get("/.well-known/jwks.json").await.expect(200);
    let keys = keys.text();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let provider = json!({"name": "late", "issuer": url, "audience": "shop", "jwks_uri": url});
    let revoke_and_respond = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        assert_ne!(stream.read(&mut [0; 4096]).await.unwrap(), 0);
        let path = format!(
            "/v1/admin/namespaces/shop/keys/{}",
            key["id"].as_str().unwrap()
        );
        node.admin(Method::DELETE, &path, None).await.expect(200);
        let response = format!(
            "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{keys}",
            keys.len()
        );
        stream.write_all(response.as_bytes()).await.unwrap();
    };
    let add = async {
        leaked
            .json(Method::PUT, "/v1/auth/issuers", &provider)
            .await
            .expect(401)
    };
    tokio::join!(add, revoke_and_respond);
}

async fn restart_with_keys(cluster: &mut Cluster, i: usize, keys: &str) {
    cluster.stop(i).await;
    cluster
        .node_mut(i)
        .reconfigure(|builder| builder.env("ORAMA_MASTER_KEY", keys));
    cluster.start_node(i).await;
    cluster.converged(THREE_NODES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_master_key_is_not_rotated_while_a_node_lacks_it() {
    let old = master_key("old");
    let both = format!("{},{old}", master_key("new"));
    let options = Options {
        env: vec![("ORAMA_MASTER_KEY".into(), old.clone())],
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    restart_with_keys(&mut cluster, 1, &format!("{old},{}", master_key("new"))).await;
    restart_with_keys(&mut cluster, 0, &both).await;
    let rejected = operator(cluster.node(0))
        .run(&["key", "rotate-master"])
        .await
        .expect_code(1);
    assert!(
        rejected.stderr.contains("missing on n2, n3"),
        "{rejected:?}"
    );
    let status = cluster.node(0).master_keys().await;
    assert_eq!(Vec::from_iter(status.wrapped_by.keys()), ["old"]);
    assert_eq!(status.nodes_without_key, ["n2", "n3"]);
    let status = operator(cluster.node(0))
        .run(&["cluster", "status"])
        .await
        .all();
    assert!(
        status.contains("n3 lacks the active master key"),
        "{status}"
    );

    restart_with_keys(&mut cluster, 1, &both).await;
    cluster.stop(2).await;
    cluster.await_unreachable(0, 2).await;
    let rotated = operator(cluster.node(0))
        .run(&["key", "rotate-master"])
        .await
        .expect_code(0);
    assert!(rotated.stderr.contains("could not ask n3 "), "{rotated:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_founder_with_a_new_disk_turns_unready_until_it_joins() {
    let mut cluster = Cluster::founder(Options::default()).await;
    cluster.add().await;
    cluster.add().await;
    cluster.converged(THREE_NODES).await;
    let shop = cluster.node(1).tenant("shop").await;
    cluster.kill(0);
    cluster.wipe(0);
    // It keeps the arguments of its first start, which have no --join.
    cluster.node_mut(0).spawn();
    cluster.node_mut(0).await_listening().await.unwrap();
    let founder = cluster.node(0);
    eventually(async || {
        let output = operator(founder).run(&["cluster", "status"]).await.all();
        output
            .contains("founded a second cluster")
            .then_some(())
            .ok_or(output)
    })
    .await;
    assert!(!founder.is_ready().await);
    for args in [&["backup", "backup"][..], &["namespace", "create", "stray"]] {
        operator(founder).run(args).await.expect_code(5);
    }
    founder
        .client_for(&shop)
        .get("/v1/functions")
        .await
        .expect(503);
    assert!(cluster.node(1).is_ready().await && cluster.node(2).is_ready().await);

    cluster.kill(0);
    cluster.wipe(0);
    cluster.start_node(0).await;
    cluster.converged(THREE_NODES).await;
    cluster
        .node(0)
        .client_for(&shop)
        .set_secret("TOKEN", "value")
        .await;
}
