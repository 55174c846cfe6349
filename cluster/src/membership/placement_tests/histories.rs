//! Balancing keeps the longest history of every database.

use orama_proto::Timestamp;
use orama_proto::sql::DatabaseId;

use super::super::histories::{GroupHistories, HistoryStarts};
use super::*;

fn starts(times: [u64; 2]) -> HistoryStarts {
    let database = |n| DatabaseId {
        created_at: Timestamp(n),
        ..DatabaseId::platform()
    };
    (0..).map(database).zip(times.map(Timestamp)).collect()
}

fn earliest(world: &World) -> Vec<Option<Timestamp>> {
    world
        .histories
        .values()
        .flat_map(|group| {
            starts([0, 0])
                .into_keys()
                .map(|id| group.0.values().map(|it| it[&id]).min())
        })
        .collect()
}

/// Three members with four groups of two databases. `times` says where each replica's histories start.
fn three_members(mut times: impl Iterator<Item = [u64; 2]>) -> World {
    let mut world = World::new(3, 4);
    world.settle();
    for (group, placement) in &world.topology.groups {
        let replicas = placement
            .replicas
            .iter()
            .copied()
            .zip(times.by_ref().map(starts));
        world
            .histories
            .insert(*group, GroupHistories(replicas.collect()));
    }
    world
}

/// Like [`World::settle`]. The histories of a new replica start now.
fn settle(world: &mut World, now: u64) {
    for _ in 0..1000 {
        world.follow();
        let Some(action) = world.plan().into_iter().next() else {
            return;
        };
        if let Action::Place(group, placement) = &action
            && let Some(histories) = world.histories.get_mut(group)
        {
            histories
                .0
                .retain(|node, _| placement.replicas.contains(node));
            for node in &placement.replicas {
                histories
                    .0
                    .entry(*node)
                    .or_insert_with(|| starts([now, now]));
            }
        }
        world.act(action);
    }
    panic!("the placement does not settle");
}

/// Grows to nine members, and settles at the sizes that the bits of `path` select.
fn grow(world: &mut World, path: u32, check: impl Fn(&World)) {
    let before = earliest(world);
    for size in 4..=9 {
        world.join(size);
        if size == 9 || path >> (size - 4) & 1 == 1 {
            settle(world, size);
            assert_eq!(earliest(world), before, "path {path:b}, {size} members");
            check(world);
        }
    }
}

#[test]
fn every_path_from_three_to_nine_members_keeps_histories_and_balance() {
    for path in 0..32 {
        grow(
            &mut three_members(std::iter::repeat([0, 0])),
            path,
            |world| {
                let counts = world.counts();
                assert!(
                    counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1,
                    "{counts:?}"
                );
            },
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn unequal_histories_are_kept_too(path in 0..32u32, times in prop::collection::vec([0..3u64, 0..3u64], 12)) {
        grow(&mut three_members(times.into_iter()), path, |_| {});
    }
}

#[test]
fn unknown_histories_hold_back_only_their_own_groups_balancing() {
    let mut world = three_members(std::iter::repeat([0, 0]));
    world
        .histories
        .insert(GroupId(1), GroupHistories::default());
    let has_new_member = |world: &World| {
        world.topology.groups[&GroupId(1)]
            .replicas
            .contains(&NodeId(4))
    };
    world.join(4);
    settle(&mut world, 4);
    assert_eq!(world.counts(), [3; 4]);
    assert!(!has_new_member(&world));
    world.kill(1);
    settle(&mut world, 5);
    assert!(has_new_member(&world));
}
