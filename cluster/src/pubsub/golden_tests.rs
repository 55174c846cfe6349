//! Golden tests of the pub/sub RPCs between nodes.

use orama_proto::{Namespace, Topic};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;

use super::origin::Position;
use super::wire::{Request, Response, VERSION};
use crate::golden::{Golden, has_every_variant};

fn reencode<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Vec<u8> {
    orama_proto::record::encode(
        VERSION,
        &orama_proto::record::decode::<T>(VERSION, bytes).unwrap(),
    )
    .unwrap()
}

#[test]
fn golden_pubsub_messages() {
    let mut golden = Golden::open("messages");
    let requests = [
        ("positions", Request::Positions(vec![(3, 250)])),
        (
            "frames",
            Request::Frames {
                bucket: 3,
                from: 7,
                until: 9,
            },
        ),
        (
            "ends",
            Request::Ends {
                epoch: 5,
                ends: vec![(3, 9)],
            },
        ),
        ("topics", Request::Topics(Namespace::parse("shop").unwrap())),
        (
            "stopping",
            Request::Stopping {
                epoch: 5,
                ends: vec![(3, 9)],
            },
        ),
    ];
    has_every_variant(requests.iter().map(|(_, it)| it));
    for (sample, request) in requests {
        golden.holds(
            sample,
            &orama_proto::record::encode(VERSION, &request).unwrap(),
            reencode::<Request>,
        );
    }
    let position = Position {
        bucket: 3,
        then: 7,
        now: 9,
    };
    let responses = [
        (
            "answer-positions",
            Response::Positions {
                epoch: 5,
                positions: vec![position],
            },
        ),
        (
            "answer-frames",
            Response::Frames {
                epoch: 5,
                frames: vec![ByteBuf::from([1, 2])],
            },
        ),
        ("answer-done", Response::Done),
        (
            "answer-topics",
            Response::Topics(vec![Topic::parse("t").unwrap()]),
        ),
    ];
    has_every_variant(responses.iter().map(|(_, it)| it));
    for (sample, response) in responses {
        golden.holds(
            sample,
            &orama_proto::record::encode(VERSION, &response).unwrap(),
            reencode::<Response>,
        );
    }
}
