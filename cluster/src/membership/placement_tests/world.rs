//! A simulated cluster that carries out the planner's actions and checks that they are safe.

use std::collections::{BTreeMap, BTreeSet};

use orama_proto::topology::{ClusterId, Location, Member, NodeState, Placement, Topology};
use orama_proto::{GroupId, NodeId, Timestamp};
use orama_raft::GroupView;

use crate::membership::histories::GroupHistories;
use crate::membership::locations::Locations;
use crate::membership::placement::{Action, ClusterView, plan};

pub(super) struct World {
    pub(super) topology: Topology,
    pub(super) meta: GroupView,
    pub(super) groups: BTreeMap<GroupId, GroupView>,
    pub(super) linked: BTreeSet<NodeId>,
    pub(super) gone: BTreeSet<NodeId>,
    pub(super) unusable: BTreeSet<(GroupId, NodeId)>,
    pub(super) failed: BTreeSet<(GroupId, NodeId)>,
    pub(super) locations: Locations,
    pub(super) histories: BTreeMap<GroupId, GroupHistories>,
    pub(super) unfit: BTreeSet<NodeId>,
    pub(super) recently_moved: BTreeSet<GroupId>,
    pub(super) complete: bool,
}

impl World {
    pub(super) fn new(nodes: u64, groups: u32) -> Self {
        let mut world = Self {
            topology: Topology {
                cluster: Some(ClusterId(1)),
                data_groups: groups,
                ..Topology::default()
            },
            meta: GroupView::default(),
            groups: BTreeMap::new(),
            linked: BTreeSet::new(),
            gone: BTreeSet::new(),
            unusable: BTreeSet::new(),
            failed: BTreeSet::new(),
            locations: Locations::new(),
            histories: BTreeMap::new(),
            unfit: BTreeSet::new(),
            recently_moved: BTreeSet::new(),
            complete: true,
        };
        for n in 1..=nodes {
            world.join(n);
        }
        world
    }

    pub(super) fn join(&mut self, n: u64) {
        let id = NodeId(n);
        let member = Member {
            id,
            name: format!("n{n}"),
            addresses: Vec::new(),
            version: "1".into(),
            state: NodeState::Active,
            joined_at: Timestamp(0),
        };
        self.topology.nodes.insert(id, member);
        self.linked.insert(id);
        self.locations.insert(id, Location::default());
    }

    /// Gives the nodes their zones and machines, in order.
    pub(super) fn locate(&mut self, locations: &[(u8, u8)]) {
        for (n, (zone, machine)) in (1..).zip(locations) {
            let location = Location {
                zone: Some(format!("z{zone}")),
                machine: Some(format!("z{zone}-m{machine}")),
            };
            self.locations.insert(NodeId(n), location);
        }
    }

    /// The fewest zones, and the fewest machines, that any group is in.
    pub(super) fn spread(&self) -> (usize, usize) {
        let fewest = |part: fn(&Location) -> &Option<String>| {
            let of_group = |placement: &Placement| {
                let locations = placement.replicas.iter().map(|n| part(&self.locations[n]));
                locations.collect::<BTreeSet<_>>().len()
            };
            self.topology.groups.values().map(of_group).min().unwrap()
        };
        (fewest(|at| &at.zone), fewest(|at| &at.machine))
    }

    pub(super) fn state(&mut self, n: u64, state: NodeState) {
        self.topology.nodes.get_mut(&NodeId(n)).unwrap().state = state;
    }

    pub(super) fn kill(&mut self, n: u64) {
        self.linked.remove(&NodeId(n));
        self.gone.insert(NodeId(n));
    }

    pub(super) fn plan(&self) -> Vec<Action> {
        plan(&ClusterView {
            topology: &self.topology,
            meta: &self.meta,
            groups: &self.groups,
            linked: &self.linked,
            gone: &self.gone,
            unusable: &self.unusable,
            stopped: &self.failed,
            failed: &self.failed,
            histories: &self.histories,
            unfit: &self.unfit,
            locations: &self.locations,
            recently_moved: &self.recently_moved,
            replicas: 3,
            complete: self.complete,
        })
    }

    /// Lets each group converge on its placement, as far as its members are up.
    pub(super) fn follow(&mut self) {
        for (group, placement) in &mut self.topology.groups {
            if !placement.formed {
                if !self.linked.contains(&placement.founder) {
                    continue;
                }
                placement.formed = true;
                let view = self.groups.entry(*group).or_default();
                view.leader = Some(placement.founder);
                view.voters = BTreeSet::from([placement.founder]);
            }
            let view = self.groups.entry(*group).or_default();
            let live = |n: &&NodeId| self.linked.contains(n);
            if view.voters.iter().filter(live).count() * 2 <= view.voters.len() {
                view.leader = None;
                continue;
            }
            let named: BTreeSet<NodeId> = placement.replicas.iter().copied().collect();
            if named
                .iter()
                .all(|n| self.linked.contains(n) || view.voters.contains(n))
            {
                view.voters = named;
            }
            if !view
                .leader
                .is_some_and(|l| view.voters.contains(&l) && self.linked.contains(&l))
            {
                view.leader = view.voters.iter().find(live).copied();
            }
            view.last = 10;
            view.matched = view.voters.iter().filter(live).map(|n| (*n, 10)).collect();
        }
    }

    pub(super) fn act(&mut self, action: Action) {
        match action {
            Action::Remove(node) => {
                assert!(
                    self.topology
                        .groups
                        .values()
                        .all(|p| !p.replicas.contains(&node))
                );
                self.topology.nodes.remove(&node);
                self.linked.remove(&node);
                self.gone.remove(&node);
            }
            Action::Place(group, placement) => {
                let before = self.topology.groups.insert(group, placement.clone());
                self.check(group, before, &placement);
            }
            Action::Grow { total, open } => {
                let open = open.max(self.topology.open_groups());
                let original = self.topology.hashed_groups();
                assert!(
                    (original + 1..=open).all(|id| self.groups[&GroupId(id)].voters.len() == 3)
                );
                self.topology.added_groups =
                    Some(orama_proto::topology::AddedGroups { original, open });
                self.topology.data_groups = total;
            }
            Action::Lead { group, from, to } => {
                let view = self.groups.get_mut(&group).unwrap();
                assert_eq!(view.leader, Some(from));
                assert!(view.voters.contains(&to));
                view.leader = Some(to);
            }
        }
    }

    /// Asserts the safety rules of a placement change.
    fn check(&self, group: GroupId, before: Option<Placement>, after: &Placement) {
        assert!(!after.replicas.is_empty() && after.replicas.len() <= 3);
        let Some(before) = before else { return };
        assert!(!before.formed || (after.formed && after.founder == before.founder));
        let lost: Vec<_> = before
            .replicas
            .iter()
            .filter(|n| !after.replicas.contains(n))
            .collect();
        assert!(
            lost.len() <= 1 || !before.formed,
            "one at a time: {before:?} {after:?}"
        );
        if before.formed {
            let view = &self.groups[&group];
            assert!(view.leader.is_some(), "{group} has no leader");
            let is_up_to_date =
                |n: &NodeId| self.linked.contains(n) && view.matched.contains_key(n);
            assert!(
                lost.is_empty() || after.replicas.iter().any(is_up_to_date),
                "the last up-to-date replica was removed"
            );
        }
        for new in after
            .replicas
            .iter()
            .filter(|n| !before.replicas.contains(n))
        {
            assert_eq!(self.topology.nodes[new].state, NodeState::Active);
            assert!(self.linked.contains(new));
        }
    }

    pub(super) fn settle(&mut self) -> usize {
        for round in 0..400 {
            self.follow();
            let actions = self.plan();
            if actions.is_empty() {
                return round;
            }
            let action = actions.into_iter().next().unwrap();
            self.act(action);
        }
        panic!("the planner does not converge: {:?}", self.plan());
    }

    pub(super) fn counts(&self) -> Vec<usize> {
        let nodes = self.topology.nodes.values();
        nodes
            .filter(|m| m.state == NodeState::Active && self.linked.contains(&m.id))
            .map(|m| {
                let groups = self.topology.groups.values();
                groups.filter(|p| p.replicas.contains(&m.id)).count()
            })
            .collect()
    }

    pub(super) fn leads(&self) -> BTreeMap<NodeId, usize> {
        let mut leads = BTreeMap::new();
        for view in self.groups.values() {
            *leads.entry(view.leader.unwrap()).or_default() += 1;
        }
        leads
    }
}
