//! The encoding of a group's floor must not change.

use super::*;
use crate::golden::Golden;
use orama_raft::testing::{AT, membership};
use orama_sql::Floor;

#[test]
fn golden_floors() {
    let mut golden = Golden::open("floors");
    for (sample, at) in [("floor", Some(AT)), ("floor-of-nothing", None)] {
        let progress = Progress {
            at,
            membership: membership(),
        };
        golden.holds(sample, &progress.floor().unwrap().opaque, |bytes| {
            let floor = Floor {
                index: 0,
                opaque: bytes.to_vec(),
            };
            let read = Progress::from_resumed(&resumed(&floor).unwrap());
            read.floor().unwrap().opaque
        });
    }
}
