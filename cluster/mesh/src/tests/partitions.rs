//! Tests of network partitions, in which the peer neither responds nor closes the connection.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// A TCP proxy that can drop traffic. A connection that has lost data never recovers, as if a firewall had dropped its
/// state.
pub(super) struct Proxy {
    address: String,
    drop_traffic: Arc<[AtomicBool; 2]>,
}

impl Proxy {
    async fn start(listen_on: TcpListener, target: SocketAddr) -> Self {
        let socket = listen_on.local_addr().unwrap();
        let drop_traffic: Arc<[AtomicBool; 2]> = Arc::default();
        let switches = Arc::clone(&drop_traffic);
        tokio::spawn(async move {
            while let Ok((near, _)) = listen_on.accept().await {
                let switches = Arc::clone(&switches);
                tokio::spawn(async move {
                    let Ok(far) = TcpStream::connect(target).await else {
                        return;
                    };
                    let (near_read, near_write) = near.into_split();
                    let (far_read, far_write) = far.into_split();
                    tokio::join!(
                        forward(near_read, far_write, &switches[0]),
                        forward(far_read, near_write, &switches[1]),
                    );
                });
            }
        });
        Self {
            address: addresses::from_socket_addr(socket).to_string(),
            drop_traffic,
        }
    }

    pub(super) fn drop_traffic(&self, to_target: bool, from_target: bool) {
        self.drop_traffic[0].store(to_target, Ordering::SeqCst);
        self.drop_traffic[1].store(from_target, Ordering::SeqCst);
    }
}

async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    drop_traffic: &AtomicBool,
) {
    let mut buffer = vec![0; 64 << 10];
    let mut lost = false;
    loop {
        let read = from.read(&mut buffer).await;
        lost |= drop_traffic.load(Ordering::SeqCst);
        match read {
            // The end of the stream is dropped too.
            _ if lost && !matches!(read, Ok(1..)) => std::future::pending().await,
            _ if lost => {}
            Ok(n @ 1..) if to.write_all(&buffer[..n]).await.is_ok() => {}
            _ => {
                let _ = to.shutdown().await;
                return;
            }
        }
    }
}

/// Two nodes that are connected through a proxy.
pub(super) async fn proxied_pair() -> (Node, Node, Proxy) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let advertised = addresses::from_socket_addr(listener.local_addr().unwrap()).to_string();
    let key = NodeKey::generate().unwrap();
    let b = start_behind(key, SECRET, "/ip4/127.0.0.1/tcp/0", vec![advertised]).await;
    let listening = b.mesh.shared.listening_on();
    let target = socket_of(&listening[0]);
    let proxy = Proxy::start(listener, target).await;
    let a = start().await;
    a.mesh
        .keep_connected(b.id, std::slice::from_ref(&proxy.address));
    a.linked(&b).await;
    b.linked(&a).await;
    (a, b, proxy)
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_peer_is_disconnected_and_later_reconnected() {
    let (a, b, proxy) = proxied_pair().await;
    let gate = Gate::serve(&b.mesh);
    let start = Instant::now();
    let call = a.call(&b, Lane::Calls, "x");
    let cut = async {
        assert_eq!(gate.next().await, "began");
        proxy.drop_traffic(true, true);
    };
    let (lost, ()) = tokio::join!(call, cut);
    assert_eq!(lost, Err(CallError::Lost(b.id)));
    assert!(start.elapsed() < TEST_TIMEOUT / 2);
    a.unlinked(&b).await;
    b.unlinked(&a).await;
    assert_eq!(gate.next().await, "dropped");
    a.until_metrics("the close of the silent link", |metrics| {
        metrics.closed_links("silent") == 1
    })
    .await;
    // Redialling continues, so the link returns once packets pass.
    proxy.drop_traffic(false, false);
    a.linked(&b).await;
    b.linked(&a).await;
    b.mesh.serve(Service::Invoke, echo());
    a.call(&b, Lane::Calls, "x").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn one_way_partition_closes_the_link_on_both_sides() {
    for (to_target, from_target) in [(true, false), (false, true)] {
        let (a, b, proxy) = proxied_pair().await;
        proxy.drop_traffic(to_target, from_target);
        a.unlinked(&b).await;
        b.unlinked(&a).await;
        proxy.drop_traffic(false, false);
        a.linked(&b).await;
        b.linked(&a).await;
    }
}

/// A third node that can relay between a [`proxied_pair`].
async fn start_relay(a: &Node, b: &Node) -> Node {
    let relay = start().await;
    // Bypass the proxy, whose address `b` advertises.
    b.keep(&relay);
    relay.linked(b).await;
    for (node, other) in [(&relay, a), (a, &relay)] {
        node.keep(other);
    }
    relay.mesh.keep_connected(b.id, &[]);
    relay
}

/// Cuts a link under an idempotent and an ordinary call, and returns the result of the first.
async fn idempotent_call_on_a_cut_link() -> Result<Bytes, CallError> {
    let (a, b, proxy) = proxied_pair().await;
    let relay = start_relay(&a, &b).await;
    a.linked(&relay).await;
    b.mesh.serve(Service::Invoke, echo());
    let is_direct = |mesh: &Mesh| mesh.shared.health.route(b.id).is_none();
    a.until("a direct route", is_direct).await;
    proxy.drop_traffic(true, true);
    let deadline = test_deadline();
    let idempotent =
        a.mesh
            .call_idempotent(b.id, Lane::Calls, Service::Invoke, "x".into(), deadline);
    let (idempotent, ordinary) = tokio::join!(idempotent, a.call(&b, Lane::Calls, "y"));
    assert_eq!(ordinary, Err(CallError::Lost(b.id)));
    idempotent
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_idempotent_call_is_repeated_through_a_relay() {
    // On a busy machine, the silent link may close before a relay is found. Without a copy, that always happens.
    for _ in 0..10 {
        match idempotent_call_on_a_cut_link().await {
            Ok(response) => return assert_eq!(response, "x"),
            Err(error) => assert!(matches!(error, CallError::Lost(_)), "{error}"),
        }
    }
    panic!("no call was repeated");
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_go_through_a_third_node_while_a_link_is_cut() {
    let (a, b, proxy) = proxied_pair().await;
    let _relay = start_relay(&a, &b).await;
    proxy.drop_traffic(true, true);
    let is_relayed =
        |mesh: &Mesh| mesh.peers().iter().all(|peer| peer.id != b.id) && mesh.is_healthy(b.id);
    a.until("relayed", is_relayed).await;

    let whoami = |incoming: Incoming| async move {
        match &incoming.body[..] {
            b"decline" => Err(Declined("no".into())),
            _ => Ok(Bytes::from(incoming.from.to_string())),
        }
    };
    assert_eq!(
        a.call(&b, Lane::Calls, "").await,
        Err(CallError::Busy(b.id))
    );
    b.mesh.serve(Service::Invoke, Arc::new(Serve(whoami)));
    for lane in Lane::ALL {
        assert_eq!(a.call(&b, lane, "").await.unwrap(), a.id.to_string());
    }
    let node = b.id;
    let why = "no".to_owned();
    let declined = a.call(&b, Lane::Calls, "decline").await;
    assert_eq!(declined, Err(CallError::Declined { node, why }));

    // A cancellation reaches the target.
    let gate = Gate::serve(&b.mesh);
    tokio::select! {
        _ = a.call(&b, Lane::Calls, "") => panic!("the gate is closed"),
        began = gate.next() => assert_eq!(began, "began"),
    }
    assert_eq!(gate.next().await, "dropped");

    // A call that the target has seen is never reported as unsent.
    let stop = async {
        assert_eq!(gate.next().await, "began");
        b.mesh.shutdown().await;
    };
    let (lost, ()) = tokio::join!(a.call(&b, Lane::Calls, ""), stop);
    assert_eq!(lost, Err(CallError::Lost(b.id)));
    a.unlinked(&b).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn relayed_calls_from_non_members_are_rejected() {
    let (non_member, b) = pair().await;
    b.mesh.serve(Service::Invoke, echo());
    let forged = relay::encode(relay::Hop::ToTarget, Service::Invoke, NodeId(7), b"x");
    let call = || {
        non_member.mesh.call(
            b.id,
            Lane::Calls,
            Service::Relay,
            forged.clone(),
            test_deadline(),
        )
    };
    assert_eq!(call().await, Err(CallError::Busy(b.id)));
    b.keep(&non_member);
    assert_eq!(call().await.unwrap(), "x");
}
