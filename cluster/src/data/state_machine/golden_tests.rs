//! The encoding of a group's floor must not change.

use super::*;
use crate::golden::Golden;
use orama_raft::testing::{AT, membership};
use orama_sql::Floor;

#[test]
fn golden_floors() {
    let mut golden = Golden::open("floors");
    for (sample, at) in [("floor", Some(AT)), ("floor-of-nothing", None)] {
        let progress = ResumePoint {
            at,
            membership: membership(),
        };
        golden.holds(sample, &floor_at(&progress).unwrap().opaque, |bytes| {
            let floor = Floor {
                index: 0,
                opaque: bytes.to_vec(),
            };
            floor_at(&resumed(&floor).unwrap()).unwrap().opaque
        });
    }
}
