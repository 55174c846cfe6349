//! Tests with unauthenticated clients, and with members that violate the protocol.

use std::sync::atomic::{AtomicUsize, Ordering};

use futures::{AsyncReadExt as _, AsyncWriteExt as _, StreamExt};
use libp2p::Stream;
use libp2p::swarm::SwarmEvent;
use libp2p::swarm::dial_opts::DialOpts;
use orama_proto::frame::{Head, Outcome, encode_head};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::hello::{ControlMessage, Hello};
use super::transport::{Direction, Opened};
use super::*;
use crate::frame::FrameReader;

/// A peer that knows the secret and can write arbitrary bytes.
struct Member {
    lanes: Vec<(Lane, Stream)>,
    /// The streams on which the victim sends its requests.
    inbound_lanes: Vec<(Lane, Stream)>,
    /// Done when the connection has ended.
    ended: tokio::task::JoinHandle<()>,
}

async fn join(victim: &Node) -> Member {
    let key = NodeKey::generate().unwrap();
    let secrets = ClusterSecrets::parse(SECRET).unwrap();
    let metrics = Metrics::register(&prometheus::Registry::new()).unwrap();
    let mut swarm = transport::build(&key.pair(), &secrets, &metrics).unwrap();
    let address = addresses::from_socket_addr(victim.socket());
    let dial = DialOpts::unknown_peer_id().address(address).build();
    swarm.dial(dial).unwrap();
    let mut streams = loop {
        if let SwarmEvent::ConnectionEstablished { connection_id, .. } =
            swarm.select_next_some().await
        {
            break swarm.behaviour_mut().lanes.streams(connection_id).unwrap();
        }
    };
    let ended = tokio::spawn(async move {
        while !matches!(
            swarm.select_next_some().await,
            SwarmEvent::ConnectionClosed { .. }
        ) {}
    });
    let mut lanes = Vec::new();
    let mut inbound_lanes = Vec::new();
    while lanes.len() + inbound_lanes.len() < 8 {
        match streams.recv().await.unwrap() {
            Opened::Stream(lane, Direction::Outbound, stream) => lanes.push((lane, stream)),
            Opened::Stream(lane, Direction::Inbound, stream) => inbound_lanes.push((lane, stream)),
            Opened::Rejected(lane) => panic!("{lane:?}"),
        }
    }
    Member {
        lanes,
        inbound_lanes,
        ended,
    }
}

impl Member {
    fn lane(&mut self, lane: Lane) -> &mut Stream {
        &mut self.lanes.iter_mut().find(|(l, _)| *l == lane).unwrap().1
    }

    async fn write(&mut self, lane: Lane, bytes: &[u8]) {
        let stream = self.lane(lane);
        stream.write_all(bytes).await.unwrap();
        stream.flush().await.unwrap();
    }

    async fn handshake(&mut self) {
        let hello = ControlMessage::Hello(Hello {
            name: "member".into(),
            version: "1".into(),
            addresses: Vec::new(),
            cluster: None,
        });
        let frame = request(0, Service::Hello, &hello.encode().unwrap());
        self.write(Lane::Heartbeat, &frame).await;
        // A response that succeeds, with the id of the victim's process.
        let mut response = [0; 44];
        self.lane(Lane::Heartbeat)
            .read_exact(&mut response)
            .await
            .unwrap();
        assert_eq!(response[..8], [40, 0, 0, 0, 1, 1, 0, 0]);
        self.acknowledge_hello().await;
    }

    /// Reads the victim's hello first, because the victim drops a response to a call that it has not made yet.
    async fn acknowledge_hello(&mut self) {
        let inbound_lanes = self.inbound_lanes.iter_mut();
        let (_, heartbeat) = inbound_lanes
            .into_iter()
            .find(|(lane, _)| *lane == Lane::Heartbeat)
            .unwrap();
        let mut reader = FrameReader::new(&mut *heartbeat, Lane::Heartbeat.frame_max());
        let hello = loop {
            if let Some(frame) = reader.ready().unwrap() {
                break frame.head;
            }
            timeout(TEST_TIMEOUT, reader.fill()).await.unwrap().unwrap();
        };
        let Head::Request { id, service, .. } = hello else {
            panic!("{hello:?}");
        };
        assert_eq!(service, Service::Hello as u8);
        let outcome = Outcome::Done;
        let mut response = Vec::new();
        encode_head(Head::Response { id, outcome }, 0, &mut response).unwrap();
        heartbeat.write_all(&response).await.unwrap();
        heartbeat.flush().await.unwrap();
    }

    async fn until_disconnected(self) {
        timeout(TEST_TIMEOUT, self.ended).await.unwrap().unwrap();
    }
}

fn request(id: u64, service: Service, body: &[u8]) -> Vec<u8> {
    let mut frame = Vec::new();
    let head = Head::Request {
        id,
        service: service as u8,
        timeout_ms: 60_000,
    };
    encode_head(head, body.len(), &mut frame).unwrap();
    frame.extend_from_slice(body);
    frame
}

#[tokio::test(flavor = "multi_thread")]
async fn unauthenticated_connections_are_closed_without_data() {
    let (a, b) = pair().await;
    b.mesh.serve(Service::Invoke, echo());
    let mut clients = Vec::new();
    for bytes in [
        &b"GET / HTTP/1.1\r\nHost: a\r\n\r\n"[..],
        &[0xff; 4096],
        // Half a handshake, then silence.
        b"\x13/multistream/1.0.0\n\x0f/orama/noise/1\n",
        b"",
    ] {
        let mut stream = TcpStream::connect(b.socket()).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        clients.push(stream);
    }
    // Exceed the limit of pending connections. The excess connections are closed immediately.
    for _ in 0..200 {
        clients.push(TcpStream::connect(b.socket()).await.unwrap());
    }
    a.call(&b, Lane::Calls, "x").await.unwrap();
    for mut stream in clients {
        let mut response = Vec::new();
        let read = timeout(TEST_TIMEOUT, stream.read_to_end(&mut response)).await;
        // The connection is closed or reset, and nothing is sent beyond protocol negotiation.
        let _ = read.expect("the connection is cut");
        assert!(response.len() < 200, "{} bytes", response.len());
    }
    // New connections work again.
    let c = start().await;
    b.keep(&c);
    c.linked(&b).await;
    a.call(&b, Lane::Calls, "x").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn protocol_violation_closes_the_link() {
    let (a, b) = pair().await;
    b.mesh.serve(Service::Invoke, echo());
    let duplicate_requests = [
        request(7, Service::Invoke, b"x"),
        request(7, Service::Invoke, b"x"),
    ]
    .concat();
    let mut message = request(0, Service::Hello, &[1, 9, 9]);
    let attacks: [(&str, Lane, &[u8]); 8] = [
        ("frame_too_long", Lane::Calls, &[0xff; 4]),
        ("frame_too_long", Lane::Heartbeat, &[0, 0, 0xff, 0]),
        ("frame_malformed", Lane::Bulk, &[3, 0, 0, 0, 1, 9, 0]),
        ("frame_malformed", Lane::Consensus, &[3, 0, 0, 0, 2, 2, 0]),
        ("frame_malformed", Lane::Calls, &[0, 0, 0, 0]),
        ("frame_unexpected", Lane::Calls, &[4, 0, 0, 0, 1, 1, 0, 0]),
        ("frame_unexpected", Lane::Calls, &duplicate_requests),
        ("greeting_malformed", Lane::Heartbeat, &mut message),
    ];
    // Block the calls, so that the first request is still running when its duplicate arrives.
    let _gate = Gate::serve(&b.mesh);
    for (reason, lane, bytes) in attacks {
        let before = b.mesh.shared.metrics.closed_links(reason);
        let mut member = join(&b).await;
        if reason != "greeting_malformed" {
            member.handshake().await;
        }
        member.write(lane, bytes).await;
        member.until_disconnected().await;
        b.until_metrics(reason, |metrics| metrics.closed_links(reason) == before + 1)
            .await;
    }
    b.mesh.serve(Service::Invoke, echo());
    a.call(&b, Lane::Calls, "x").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_before_the_hello_are_rejected() {
    let b = start().await;
    b.mesh.serve(Service::Invoke, echo());
    let mut member = join(&b).await;
    member
        .write(Lane::Calls, &request(1, Service::Invoke, b"x"))
        .await;
    let mut response = [0; 8];
    let read = member.lane(Lane::Calls).read_exact(&mut response);
    timeout(TEST_TIMEOUT, read).await.unwrap().unwrap();
    assert_eq!(response, [4, 0, 0, 0, 1, 1, 1, 2]);
    // The link is closed when the handshake times out.
    member.until_disconnected().await;
    b.until_metrics("the handshake timeout", |metrics| {
        metrics.closed_links("not_introduced") == 1
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn peer_that_stops_reading_is_throttled_and_disconnected() {
    let (a, b) = pair().await;
    let running = Arc::new(AtomicUsize::new(0));
    let peak_running = Arc::new(AtomicUsize::new(0));
    let in_flight = Arc::clone(&running);
    let peak = Arc::clone(&peak_running);
    b.mesh.serve(
        Service::Invoke,
        Arc::new(Serve(move |_| {
            let in_flight = Arc::clone(&in_flight);
            let peak = Arc::clone(&peak);
            async move {
                peak.fetch_max(
                    in_flight.fetch_add(1, Ordering::Relaxed) + 1,
                    Ordering::Relaxed,
                );
                tokio::task::yield_now().await;
                in_flight.fetch_sub(1, Ordering::Relaxed);
                Ok(vec![7; 60 << 10].into())
            }
        })),
    );
    let mut member = join(&b).await;
    member.handshake().await;
    let links = b.mesh.shared.links.connections(None);
    let link = links.iter().find(|link| link.node != a.id).unwrap();
    let write = async {
        for id in 0..10_000 {
            let frame = request(id, Service::Invoke, &[1; 100]);
            // The write blocks once the victim stops reading, and fails when the link is closed.
            if member
                .lane(Lane::Heartbeat)
                .write_all(&frame)
                .await
                .is_err()
            {
                return;
            }
        }
        let _ = member.lane(Lane::Heartbeat).flush().await;
        std::future::pending::<()>().await;
    };
    let end = tokio::select! {
        end = timeout(TEST_TIMEOUT, link.ended()) => end.unwrap(),
        () = write => timeout(TEST_TIMEOUT, link.ended()).await.unwrap(),
    };
    assert!(["stalled", "silent"].contains(&end.reason), "{end:?}");
    let slots = Lane::Heartbeat.in_flight_max() * 2;
    assert!(
        peak_running.load(Ordering::Relaxed) <= slots,
        "{peak_running:?}"
    );
    a.call(&b, Lane::Heartbeat, "x").await.unwrap();
    assert!(a.mesh.linked(b.id));
}
