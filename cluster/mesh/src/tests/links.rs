//! Tests of admission, reconnection and duplicate links.

use super::*;
use orama_proto::ClusterId;

const OLD: &str = "the secret of yesterday";
const NEW: &str = "the secret of tomorrow";

async fn find(from: &Node, to: &Node) -> Result<Peer, String> {
    let peer = from.mesh.dial(to.socket(), test_deadline()).await;
    peer.map_err(|error| error.to_string())
}

#[test]
fn close_reasons_convert_to_dial_errors() {
    assert_eq!(
        DialError::from(CloseReason::other_cluster()),
        DialError::OtherCluster
    );
    let error = DialError::from(CloseReason::broken("reset".into()));
    assert_eq!(error, DialError::Failed("reset".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_share_any_secret_connect() {
    let both = [format!("{OLD},{NEW}"), format!("{NEW},{OLD}")];
    let old = [OLD, &both[0], &both[1]];
    let new = [NEW, &both[0], &both[1]];
    for secrets in [old, new] {
        for (i, left) in secrets.iter().enumerate() {
            for right in &secrets[i..] {
                let a = start_with(left).await;
                let b = start_with(right).await;
                let found = find(&a, &b).await.unwrap();
                assert_eq!(found.id, b.id);
                b.linked(&a).await;
                for node in [a, b] {
                    node.mesh.shutdown().await;
                }
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_secret_fails_admission_on_both_sides() {
    let a = start_with(OLD).await;
    let b = start_with(NEW).await;
    let error = find(&a, &b).await.unwrap_err();
    assert!(error.contains("secret"), "{error}");
    assert!(!error.contains(OLD) && !error.contains(NEW), "{error}");
    a.until_metrics("the rejection", |metrics| {
        metrics.admissions("refused") == 1
    })
    .await;
    b.until_metrics("the wrong secret", |metrics| {
        metrics.admissions("wrong_secret") == 1
    })
    .await;
    assert!(a.mesh.peers().is_empty() && b.mesh.peers().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn node_does_not_connect_to_its_own_identity() {
    let a = start().await;
    let error = a.mesh.dial(a.socket(), test_deadline()).await.unwrap_err();
    assert_eq!(error, DialError::OwnAddress);
    // Another process with the same key is rejected too.
    let copy = start_as(a.key.clone(), SECRET, "/ip4/127.0.0.1/tcp/0").await;
    let error = find(&a, &copy).await.unwrap_err();
    assert!(error.contains("this node itself"), "{error}");
    assert!(a.mesh.peers().is_empty());
}

async fn assert_port_is_in_use(listen: String) {
    let options = MeshOptions {
        key: NodeKey::generate().unwrap(),
        name: "test".into(),
        version: "1".into(),
        listen: vec![listen.clone()],
        advertise: Vec::new(),
        secrets: ClusterSecrets::parse(SECRET).unwrap(),
    };
    let started = Mesh::start(options, &prometheus::Registry::new()).await;
    let error = started.err().expect("the port is taken").to_string();
    for part in [listen.as_str(), "in use", "--mesh-listen"] {
        assert!(error.contains(part), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_does_not_share_the_port_of_another() {
    let a = start().await;
    let port = a.socket().port();
    for ip in ["127.0.0.1", "0.0.0.0"] {
        assert_port_is_in_use(format!("/ip4/{ip}/tcp/{port}")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_does_not_share_the_port_of_another_that_is_starting() {
    // A socket that does not listen keeps other tests off its port, but not a node.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let port = socket.local_addr().unwrap().port();
    let listen = format!("/ip4/127.0.0.1/tcp/{port}");
    let claim = crate::addresses::claim(&listen.parse().unwrap()).unwrap();
    assert_port_is_in_use(listen.clone()).await;
    drop(claim);
    start_as(NodeKey::generate().unwrap(), SECRET, &listen).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dial_reports_closed_ports_and_timeouts() {
    let a = start().await;
    let b = start().await;
    let socket = b.socket();
    b.mesh.shutdown().await;
    let error = a.mesh.dial(socket, test_deadline()).await.unwrap_err();
    assert!(error.to_string().contains("refused"), "{error}");
    // A listener that accepts connections but never responds.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let deadline = Instant::now() + Duration::from_millis(300);
    let error = a
        .mesh
        .dial(silent.local_addr().unwrap(), deadline)
        .await
        .unwrap_err();
    assert!(error.to_string().contains("in time"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn different_clusters_disconnect_despite_a_shared_secret() {
    let (a, b) = pair().await;
    a.mesh.set_cluster_id(ClusterId(1));
    b.until("the cluster id arrives", |mesh| {
        mesh.peers()
            .iter()
            .any(|peer| peer.cluster == Some(ClusterId(1)))
    })
    .await;
    // A node without a cluster stays connected, because it is about to join.
    assert!(a.mesh.linked(b.id));
    b.mesh.set_cluster_id(ClusterId(2));
    a.unlinked(&b).await;
    b.unlinked(&a).await;
    let error = find(&b, &a).await.unwrap_err();
    assert!(error.contains("another cluster"), "{error}");
    b.until_metrics("the other cluster", |metrics| {
        metrics.closed_links("foreign") + metrics.closed_links("refused") > 0
    })
    .await;
    let c = start().await;
    c.mesh.set_cluster_id(ClusterId(1));
    find(&c, &a).await.unwrap();
    a.linked(&c).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_reconnects_after_restarting_at_a_new_address() {
    let a = start().await;
    let b = start().await;
    a.keep(&b);
    b.keep(&a);
    a.linked(&b).await;
    b.linked(&a).await;
    let old = b.socket();
    b.mesh.shutdown().await;
    a.unlinked(&b).await;
    let b = start_as(b.key, SECRET, "/ip4/127.0.0.1/tcp/0").await;
    assert_ne!(b.socket(), old);
    b.mesh.serve(Service::Invoke, echo());
    // The restarted node dials its peer, which learns the new address from the hello.
    b.keep(&a);
    a.linked(&b).await;
    assert_eq!(a.mesh.peers()[0].addresses, b.mesh.addresses());
    a.call(&b, Lane::Calls, "x").await.unwrap();
    // After another restart, the peer redials the learned address.
    let listen = b.mesh.addresses()[0].clone();
    b.mesh.shutdown().await;
    a.unlinked(&b).await;
    let b = start_as(b.key, SECRET, &listen).await;
    a.linked(&b).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forgotten_node_is_not_dialled() {
    let (a, b) = pair().await;
    a.mesh.forget(b.id);
    a.unlinked(&b).await;
    b.unlinked(&a).await;
    // A forgotten node may still dial in.
    b.keep(&a);
    a.linked(&b).await;
    assert!(a.mesh.shared.rediallers.lock().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn node_can_be_dialled_by_host_name() {
    let a = start().await;
    let b = start().await;
    let named = format!("/dns4/localhost/tcp/{}", b.socket().port());
    a.mesh.keep_connected(b.id, &[named]);
    a.linked(&b).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn duplicate_links_are_closed_without_losing_calls() {
    let a = start().await;
    let b = start().await;
    let gate = Gate::serve(&b.mesh);
    a.keep(&b);
    a.linked(&b).await;
    b.linked(&a).await;
    let first = a.mesh.shared.links.best(b.id).unwrap();
    let call = a.call(&b, Lane::Calls, "x");
    let add_duplicates = async {
        assert_eq!(gate.next().await, "began");
        // Create duplicate links, as when both sides dial at once.
        for (from, to) in [(&b, &a), (&a, &b)] {
            let address = addresses::from_socket_addr(to.socket());
            let dialled = redial::dial(&from.mesh.shared, address, Some(to.id)).await;
            match dialled.unwrap() {
                transport::Dialled::Link(link) => link.established().await.unwrap(),
                _ => panic!("a new link"),
            }
        }
        timeout(TEST_TIMEOUT, async {
            let links = &a.mesh.shared.links;
            while links
                .best(b.id)
                .is_none_or(|best| best.order <= first.order)
            {
                tokio::task::yield_now().await;
            }
        })
        .await
        .unwrap();
        // Idle duplicates are closed, but a link stays open while it has a call.
        let has_at_most_two_links =
            |node: &Node| node.mesh.shared.links.connections(None).len() <= 2;
        timeout(TEST_TIMEOUT, async {
            while !has_at_most_two_links(&a) || !has_at_most_two_links(&b) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        })
        .await
        .unwrap();
        assert!(!first.has_ended());
        gate.go.notify_one();
        let has_one_link = |node: &Node| node.mesh.shared.links.connections(None).len() == 1;
        timeout(TEST_TIMEOUT, async {
            while !has_one_link(&a) || !has_one_link(&b) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        })
        .await
        .unwrap();
    };
    let (response, ()) = tokio::join!(call, add_duplicates);
    assert_eq!(response.unwrap(), "x");
    assert!(a.mesh.linked(b.id) && b.mesh.linked(a.id));
    assert!(first.has_ended());
}
