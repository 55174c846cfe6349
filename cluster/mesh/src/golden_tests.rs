//! Golden tests for control messages, probes, relay headers and the channel.

use orama_proto::{ClusterId, NodeId, Timestamp, record};

use super::channel::wire::{self, Batch, Chunk, Item, Request, Response};
use super::hello::{ControlMessage, Hello};
use super::link_health::Report;
use super::relay::{Hop, decode, encode};
use super::{LinkState, Service};
use crate::golden::{Golden, has_every_variant};

#[test]
fn golden_greetings() {
    let mut golden = Golden::open("greetings");
    let hello = Hello {
        name: "n1".into(),
        version: "0.1.0".into(),
        addresses: vec!["/ip4/127.0.0.1/tcp/1".into()],
        cluster: Some(ClusterId(0x1234)),
    };
    let messages = [
        ("hello", ControlMessage::Hello(hello)),
        ("ping", ControlMessage::Ping),
        ("retire", ControlMessage::Retire),
        ("expected-member", ControlMessage::ExpectedMember),
        ("already-running", ControlMessage::AlreadyRunning),
    ];
    has_every_variant(messages.iter().map(|(_, it)| it));
    for (sample, message) in messages {
        golden.holds(sample, &message.encode().unwrap(), |bytes| {
            ControlMessage::decode(bytes).unwrap().encode().unwrap()
        });
    }
}

#[test]
fn golden_probes() {
    let mut golden = Golden::open("probes");
    let state = LinkState {
        is_up: true,
        is_degraded: false,
        accepts_relays: true,
    };
    let report = Report {
        links: [(NodeId(7), state)].into(),
        clock: Timestamp(1_800_000_000_000_000),
        has_lagged: true,
        padding: vec![0; 2],
    };
    golden.holds("report", &report.encode().unwrap(), |bytes| {
        Report::decode(bytes).unwrap().encode().unwrap()
    });
    for (sample, hop) in [("to-relay", Hop::ToRelay), ("to-target", Hop::ToTarget)] {
        let envelope = encode(hop, Service::Raft, NodeId(7), b"body");
        golden.holds(sample, &envelope, |bytes| {
            let (hop, service, node, body) = decode(&bytes.to_vec().into()).unwrap();
            encode(hop, service, node, &body).to_vec()
        });
    }
}

#[test]
fn golden_channel() {
    fn holds<T: serde::Serialize + serde::de::DeserializeOwned>(
        golden: &mut Golden,
        samples: &[(&str, T)],
    ) {
        has_every_variant(samples.iter().map(|(_, it)| it));
        let encode = |message: &T| record::encode(wire::VERSION, message).unwrap();
        for (sample, message) in samples {
            golden.holds(sample, &encode(message), |bytes| {
                encode(&record::decode(wire::VERSION, bytes).unwrap())
            });
        }
    }

    let mut golden = Golden::open("channel");
    let stream = 3;
    let chunk = Chunk {
        remaining: 300,
        bytes: b"part".to_vec(),
    };
    let items = vec![
        Item::Open { stream },
        Item::Data { stream, chunk },
        Item::Credit { stream, bytes: 9 },
        Item::Close { stream },
        Item::Reject { stream },
    ];
    has_every_variant(&items);
    let batch = Batch {
        session: 7,
        sequence: 2,
        items,
    };
    let requests = [
        ("connect", Request::Connect),
        ("batch", Request::Batch(batch)),
    ];
    holds(&mut golden, &requests);
    let responses = [
        ("connected", Response::Connected { session: 7 }),
        ("accepted", Response::Accepted),
        ("unknown-session", Response::UnknownSession),
        ("invalid", Response::Invalid),
    ];
    holds(&mut golden, &responses);
}
