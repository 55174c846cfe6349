//! Golden tests for control messages, probes and relay headers.

use orama_proto::{ClusterId, NodeId, Timestamp};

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
