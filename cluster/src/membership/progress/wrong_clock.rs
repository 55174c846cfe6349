//! Notices that this node's clock is far from those of a quorum of the members.

use orama_proto::clock;
use orama_proto::limits::CLOCK_SKEW_MAX_MS;
use orama_proto::topology::Topology;

use super::super::core::Core;

/// Whether the clock is wrong. The process then uses the members' time, so that it expires nothing early or late.
pub(super) fn detect(core: &Core, topology: &Topology) -> bool {
    let Some(mesh) = &core.mesh else {
        return false;
    };
    let mut clocks = mesh.clocks_ahead_ms();
    clocks.insert(core.node, 0);
    clocks.retain(|node, _| topology.nodes.contains_key(node));
    let clocks = clocks.into_values().collect();
    clock::compare_with_members(quorum_clock(clocks, topology.nodes.len()))
}

/// The middle one of the clocks that agree, if those are more than half of all `members`.
fn quorum_clock(mut ahead_ms: Vec<i64>, members: usize) -> Option<i64> {
    ahead_ms.sort_unstable();
    let quorum = members / 2 + 1;
    let agree = |clocks: &&[i64]| clocks[0].abs_diff(clocks[quorum - 1]) <= CLOCK_SKEW_MAX_MS;
    let agreeing = ahead_ms.windows(quorum).find(agree)?;
    Some(agreeing[quorum / 2])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_quorum_of_all_members_sets_the_time() {
        const HOUR: i64 = 3_600_000;
        assert_eq!(quorum_clock(vec![0, HOUR, HOUR + 9], 3), Some(HOUR + 9));
        assert_eq!(quorum_clock(vec![0, -HOUR, 7], 3), Some(7));
        assert_eq!(quorum_clock(vec![HOUR], 1), Some(HOUR));
        assert_eq!(quorum_clock(vec![0, HOUR], 2), None);
        assert_eq!(quorum_clock(vec![0, HOUR, 2 * HOUR], 3), None);
        assert_eq!(quorum_clock(vec![0, HOUR, HOUR], 5), None);
        assert_eq!(quorum_clock(Vec::new(), 0), None);
    }
}
