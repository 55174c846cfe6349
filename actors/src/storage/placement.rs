//! Chooses the members that hold a file: in as many zones as possible, and otherwise by rendezvous hashing. This
//! spreads files evenly, and moves few files when a member joins.

use std::collections::BTreeSet;

use orama_cluster::membership::{Locations, crowding};
use orama_proto::NodeId;
use orama_proto::file::FileId;
use xxhash_rust::xxh3::xxh3_64;

/// Yields the candidates that are not in `current_holders`, always choosing the node furthest from the holders so far.
/// Among equally distant nodes, `is_avoided` nodes come last.
pub(super) fn by_preference<'a>(
    id: FileId,
    candidates: impl IntoIterator<Item = NodeId>,
    current_holders: &[NodeId],
    locations: &'a Locations,
    is_avoided: impl Fn(NodeId) -> bool + 'a,
) -> impl Iterator<Item = NodeId> + 'a {
    let name = id.to_string();
    let remaining = candidates
        .into_iter()
        .filter(|node| !current_holders.contains(node));
    let mut remaining = Vec::from_iter(remaining);
    remaining.sort_by_cached_key(|node| xxh3_64(format!("{name}{node}").as_bytes()));
    let mut chosen = current_holders.to_vec();
    std::iter::from_fn(move || {
        let rank = |node: NodeId| {
            let is_unknown = !locations.contains_key(&node);
            (
                is_unknown,
                crowding(locations, node, &chosen),
                is_avoided(node),
            )
        };
        let best = (0..remaining.len()).min_by_key(|at| rank(remaining[*at]))?;
        chosen.push(remaining.remove(best));
        chosen.last().copied()
    })
}

/// The number of zones that these nodes are known to be in.
pub(super) fn zones(nodes: &[NodeId], locations: &Locations) -> usize {
    let known = nodes.iter().filter_map(|node| locations.get(node));
    BTreeSet::from_iter(known.map(|location| &location.zone)).len()
}

#[cfg(test)]
mod tests {
    use orama_proto::topology::Location;
    use proptest::prelude::*;

    use super::*;

    fn in_zones(zones: &[u8]) -> Locations {
        let location = |zone: &u8| Location {
            zone: Some(zone.to_string()),
            machine: None,
        };
        (0..).map(NodeId).zip(zones.iter().map(location)).collect()
    }

    fn holders(file: u64, locations: &Locations) -> Vec<NodeId> {
        let members = locations.keys().copied();
        let id = FileId::from_chunks(&[orama_proto::file::sha256(&file.to_le_bytes())], 8);
        by_preference(id, members, &[], locations, |_| false)
            .take(3)
            .collect()
    }

    proptest! {
        #[test]
        fn a_file_is_in_as_many_zones_as_possible(
            members in prop::collection::vec(0u8..5, 1..12),
            file: u64,
        ) {
            let locations = in_zones(&members);
            let zone_count = zones(&Vec::from_iter(locations.keys().copied()), &locations);
            let holders = holders(file, &locations);
            prop_assert_eq!(BTreeSet::from_iter(&holders).len(), members.len().min(3));
            prop_assert_eq!(zones(&holders, &locations), zone_count.min(3));
            prop_assert_eq!(zones(&holders[..holders.len().min(2)], &locations), zone_count.min(2));
        }
    }

    #[test]
    fn a_new_member_takes_its_share_and_no_other_copy_moves() {
        let before = in_zones(&[0, 1, 2, 0, 1, 2, 0, 1]);
        let after = in_zones(&[0, 1, 2, 0, 1, 2, 0, 1, 2]);
        let mut counts = [0; 9];
        for file in 0..900 {
            let old = holders(file, &before);
            for node in holders(file, &after) {
                assert!(old.contains(&node) || node == NodeId(8));
                counts[node.0 as usize] += 1;
            }
        }
        assert!(
            counts.iter().all(|count| (250..350).contains(count)),
            "{counts:?}"
        );
    }
}
