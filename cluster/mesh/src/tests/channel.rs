//! Tests of the channel between real meshes.

use orama_proto::Timestamp;
use orama_proto::topology::{Member, NodeState, Topology};

use super::partitions::proxied_pair;
use super::*;
use crate::channel::{Channel, MESSAGE_MAX_BYTES, Stream, StreamError};

/// A node's channel, and the streams that its peer has opened.
struct Endpoint {
    channel: Channel,
    accepted: mpsc::UnboundedReceiver<Stream>,
}

impl Endpoint {
    fn start(node: &Node, member: NodeId) -> Self {
        let mut topology = Topology::default();
        let entry = Member {
            id: member,
            name: "peer".into(),
            addresses: Vec::new(),
            version: "1".into(),
            state: NodeState::Active,
            joined_at: Timestamp(0),
        };
        topology.nodes.insert(member, entry);
        let topology = Arc::new(topology);
        let (sender, accepted) = mpsc::unbounded_channel();
        let channel = Channel::start(
            &node.mesh,
            move || Arc::clone(&topology),
            move |stream| drop(sender.send(stream)),
            &prometheus::Registry::new(),
        );
        Self {
            channel: channel.unwrap(),
            accepted,
        }
    }

    /// Opens a stream with one message, once the peer is responsive.
    async fn open(&self, from: &Node, to: &Node, message: impl Into<Bytes>) -> Stream {
        from.until("responsive", |mesh| mesh.is_responsive(to.id))
            .await;
        self.channel.open(to.id, vec![message.into()]).unwrap()
    }

    async fn accept(&mut self) -> Stream {
        let accepted = timeout(TEST_TIMEOUT, self.accepted.recv());
        accepted.await.unwrap().unwrap()
    }
}

async fn receive(stream: &mut Stream) -> Result<Bytes, StreamError> {
    let received = timeout(TEST_TIMEOUT, stream.receiver.receive());
    received.await.unwrap()
}

fn broken(maybe_delivered: u64) -> Result<Bytes, StreamError> {
    Err(StreamError::Broken { maybe_delivered })
}

#[tokio::test(flavor = "multi_thread")]
async fn small_message_passes_the_largest_and_a_drop_is_seen() {
    let (a, b) = pair().await;
    let near = Endpoint::start(&a, b.id);
    let mut far = Endpoint::start(&b, a.id);
    let large = Bytes::from(vec![7; MESSAGE_MAX_BYTES]);
    let mut slow = near.open(&a, &b, large.clone()).await;
    let mut fast = near.open(&a, &b, "ping").await;
    let mut far_slow = far.accept().await;
    let mut far_fast = far.accept().await;

    assert_eq!(receive(&mut far_fast).await.unwrap(), "ping");
    far_fast.sender.send("pong".into()).await.unwrap();
    drop(far_fast);
    assert_eq!(receive(&mut fast).await.unwrap(), "pong");
    assert_eq!(receive(&mut fast).await, Err(StreamError::Closed));

    assert_eq!(far_slow.receiver.next_size().await, Ok(MESSAGE_MAX_BYTES));
    assert!(receive(&mut far_slow).await.unwrap() == large);
    let too_large = slow.sender.send(vec![0; MESSAGE_MAX_BYTES + 1].into());
    assert_eq!(too_large.await, Err(StreamError::TooLarge));
    drop(slow);
    assert_eq!(receive(&mut far_slow).await, Err(StreamError::Closed));
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_keep_their_order_while_links_break() {
    const MESSAGES: u32 = 3_000;
    let (a, b) = pair().await;
    let near = Endpoint::start(&a, b.id);
    let mut far = Endpoint::start(&b, a.id);
    let message = |number: u32| Bytes::from(number.to_le_bytes().repeat(50));
    let mut stream = near.open(&a, &b, message(0)).await;
    let mut far_stream = far.accept().await;
    let send = async {
        for number in 1..MESSAGES {
            stream.sender.send(message(number)).await.unwrap();
            if number % 1_000 == 0 {
                for link in a.mesh.shared.links.connections(Some(b.id)) {
                    link.end(CloseReason::forgotten());
                }
            }
        }
    };
    let read = async {
        for number in 0..MESSAGES {
            assert_eq!(receive(&mut far_stream).await, Ok(message(number)));
        }
    };
    tokio::join!(send, read);
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_peer_breaks_the_streams_of_sides_that_only_wait() {
    let (a, b, proxy) = proxied_pair().await;
    let near = Endpoint::start(&a, b.id);
    let mut far = Endpoint::start(&b, a.id);
    let mut stream = near.open(&a, &b, "x").await;
    let mut far_stream = far.accept().await;
    proxy.drop_traffic(true, true);
    assert_eq!(receive(&mut stream).await, broken(1));
    assert_eq!(receive(&mut far_stream).await.unwrap(), "x");
    assert_eq!(receive(&mut far_stream).await, broken(0));
    a.unlinked(&b).await;
    let opened = near.channel.open(b.id, Vec::new());
    assert_eq!(opened.err(), broken(0).err());
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_peer_gets_nothing_of_the_old_session() {
    let (a, b) = pair().await;
    let near = Endpoint::start(&a, b.id);
    let mut old = Endpoint::start(&b, a.id);
    let mut stream = near.open(&a, &b, "first").await;
    let _far_stream = old.accept().await;
    let mut new = Endpoint::start(&b, a.id);
    // The session may have ended already.
    let _ = stream.sender.send("second".into()).await;
    assert_eq!(receive(&mut stream).await, broken(1));

    let _stream = near.open(&a, &b, "third").await;
    assert_eq!(receive(&mut new.accept().await).await.unwrap(), "third");
}

#[tokio::test(flavor = "multi_thread")]
async fn last_message_of_a_node_that_stops_arrives_after_a_flush() {
    let (a, b) = pair().await;
    let near = Endpoint::start(&a, b.id);
    let mut far = Endpoint::start(&b, a.id);
    let mut stream = near.open(&a, &b, "first").await;
    let mut far_stream = far.accept().await;
    stream.sender.cancel_on_drop();
    stream.sender.send_on_drop();
    stream.sender.send("last".into()).await.unwrap();
    drop(stream);
    timeout(TEST_TIMEOUT, near.channel.flush()).await.unwrap();
    a.mesh.shutdown().await;
    assert_eq!(receive(&mut far_stream).await.unwrap(), "first");
    assert_eq!(receive(&mut far_stream).await.unwrap(), "last");
    assert_eq!(receive(&mut far_stream).await, Err(StreamError::Closed));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_members_may_open_streams() {
    let (a, b) = pair().await;
    let near = Endpoint::start(&a, b.id);
    let mut far = Endpoint::start(&b, NodeId(7));
    let mut stream = near.open(&a, &b, "x").await;
    assert_eq!(receive(&mut stream).await, broken(0));
    assert!(far.accepted.try_recv().is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_continue_through_a_third_node_when_their_link_is_cut() {
    let (a, b, proxy) = proxied_pair().await;
    let relay = start().await;
    // Bypass the proxy, whose address `b` advertises.
    b.keep(&relay);
    relay.linked(&b).await;
    for (node, other) in [(&relay, &a), (&a, &relay)] {
        node.keep(other);
    }
    relay.mesh.keep_connected(b.id, &[]);
    // `b` needs a route to `a` too, but no address with which it could dial past the proxy.
    b.mesh.keep_connected(a.id, &[]);
    b.mesh.shared.rediallers.lock()[&a.id].learn(&[]);
    let near = Endpoint::start(&a, b.id);
    let mut far = Endpoint::start(&b, a.id);
    let mut idle = near.open(&a, &b, "before").await;
    let mut far_idle = far.accept().await;
    assert_eq!(receive(&mut far_idle).await.unwrap(), "before");

    proxy.drop_traffic(true, true);
    let is_relayed =
        |mesh: &Mesh| mesh.peers().iter().all(|peer| peer.id != b.id) && mesh.is_healthy(b.id);
    a.until("relayed", is_relayed).await;

    idle.sender.send("after".into()).await.unwrap();
    assert_eq!(receive(&mut far_idle).await.unwrap(), "after");
    far_idle.sender.send("back".into()).await.unwrap();
    assert_eq!(receive(&mut idle).await.unwrap(), "back");
    let _stream = near.open(&a, &b, "x").await;
    assert_eq!(receive(&mut far.accept().await).await.unwrap(), "x");
}
