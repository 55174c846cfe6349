//! Which data group holds a namespace's database.
//!
//! Initially, a hash of the namespace's name selects the group. Once groups have been added to the cluster, each new
//! namespace is assigned to the open group with the fewest namespaces, and the metadata records that. Older namespaces
//! still hash over the original groups, so they never move.

use orama_proto::sql::DatabaseId;
use orama_proto::{GroupId, Namespace};
use xxhash_rust::xxh3::xxh3_64;

use super::MetaStore;
use super::apply::{Applier, ApplyError, put};
use super::catalog::{Catalog, NamespaceContents};
use super::keys;

impl Catalog {
    fn hashed_group(&self, namespace: &Namespace) -> GroupId {
        let groups = self.topology.hashed_groups().max(1);
        let at = xxh3_64(namespace.as_str().as_bytes()) % u64::from(groups);
        GroupId(1 + u32::try_from(at).unwrap_or(0))
    }

    pub(super) fn group_of(&self, contents: &NamespaceContents) -> GroupId {
        let hashed = || self.hashed_group(&contents.entry.name);
        contents.group.unwrap_or_else(hashed)
    }

    pub(super) fn group_of_database(&self, database: &DatabaseId) -> Option<GroupId> {
        if self.topology.added_groups.is_none() || database.is_platform() {
            return Some(self.hashed_group(&database.namespace));
        }
        let contents = self.namespaces.get(&database.namespace)?;
        (contents.entry.created_at == database.created_at).then(|| self.group_of(contents))
    }
}

impl Applier<'_> {
    /// Records the group of a namespace that was just created.
    pub(super) fn assign_group(&mut self, namespace: &Namespace) -> Result<(), ApplyError> {
        let Some(added) = self.catalog.topology.added_groups else {
            return Ok(());
        };
        let mut counts = vec![0_usize; added.open as usize + 1];
        for (name, contents) in &self.catalog.namespaces {
            if let Some(count) = counts.get_mut(self.catalog.group_of(contents).0 as usize) {
                *count += usize::from(name != namespace);
            }
        }
        // A tie goes to the newest group, because the original groups also hold the caches.
        let emptiest = (1..=added.open).rev().min_by_key(|id| counts[*id as usize]);
        let group = GroupId(emptiest.unwrap_or(1));
        self.catalog.namespace_mut(namespace)?.group = Some(group);
        put(self.changes, keys::group(namespace), &group)
    }
}

impl MetaStore {
    /// The group of a database. Once groups have been added, this is `None` for a namespace that this node does not
    /// know, because hashing its name could give the wrong group.
    pub fn group_of(&self, database: &DatabaseId) -> Option<GroupId> {
        self.read(|catalog| catalog.group_of_database(database))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use orama_proto::command::{MetaCommand, MetaEnvelope, MetaResponse};
    use orama_proto::topology::{ClusterId, Member, NodeState, Placement};
    use orama_proto::{NodeId, RequestId, Timestamp};
    use proptest::prelude::*;

    use super::super::random_commands::wrapped;
    use super::*;

    /// The metadata of a cluster with four data groups, and its stored pairs.
    #[derive(Default)]
    struct State(Catalog, BTreeMap<Vec<u8>, Vec<u8>>);

    fn member(id: u64, version: &str) -> Member {
        Member {
            id: NodeId(id),
            name: id.to_string(),
            addresses: Vec::new(),
            version: version.into(),
            state: NodeState::Active,
            joined_at: Timestamp(1),
        }
    }

    impl State {
        fn new() -> Self {
            let mut state = Self::default();
            state.apply(MetaCommand::InitCluster {
                cluster: ClusterId(1),
                data_groups: 4,
                first_voters: 1,
            });
            state.join(1, "0.2.17");
            state
        }

        /// Whether the command was accepted.
        fn apply(&mut self, command: MetaCommand) -> bool {
            let envelope = MetaEnvelope {
                request_id: RequestId::random(),
                at: Timestamp(1),
                command,
            };
            let mut changes = Vec::new();
            let response = super::super::apply::apply(&mut self.0, envelope, &mut changes);
            for change in changes {
                match change.value {
                    Some(value) => self.1.insert(change.key, value),
                    None => self.1.remove(&change.key),
                };
            }
            !matches!(response.unwrap(), MetaResponse::Rejected(_))
        }

        fn join(&mut self, id: u64, version: &str) -> bool {
            self.apply(MetaCommand::PutMember {
                member: member(id, version),
                replaces: None,
            })
        }

        fn grow(&mut self, total: u32, open: u32) -> bool {
            self.apply(MetaCommand::GrowDataGroups { total, open })
        }

        fn form_and_open(&mut self) {
            let total = self.0.topology.data_groups;
            for group in (1..=total).map(GroupId) {
                let placement = Placement {
                    replicas: vec![NodeId(1)],
                    founder: NodeId(1),
                    formed: true,
                };
                let epoch = self.0.topology.epoch;
                assert!(self.apply(MetaCommand::PlaceGroup {
                    group,
                    placement,
                    epoch
                }));
            }
            assert!(self.grow(total, total));
        }

        fn groups(catalog: &Catalog) -> BTreeMap<DatabaseId, GroupId> {
            let databases = catalog
                .namespaces
                .values()
                .map(|contents| DatabaseId {
                    namespace: contents.entry.name.clone(),
                    created_at: contents.entry.created_at,
                })
                .chain([DatabaseId::platform()]);
            databases
                .map(|id| (id.clone(), catalog.group_of_database(&id).unwrap()))
                .collect()
        }
    }

    proptest! {
        #[test]
        fn databases_never_move_and_new_databases_get_the_emptiest_group(
            steps in prop::collection::vec((0..10, 0_u32..12), 0..80),
        ) {
            let mut state = State::new();
            for (kind, n) in steps {
                let before = State::groups(&state.0);
                let namespace = Namespace::parse(&format!("space-{n}")).unwrap();
                match kind {
                    0 => drop(state.grow(n, 0)),
                    1 => state.form_and_open(),
                    2 | 3 => drop(state.apply(MetaCommand::DeleteNamespace { namespace })),
                    _ => drop(state.apply(MetaCommand::CreateNamespace { namespace, data_key: wrapped(1) })),
                }
                let after = State::groups(&state.0);
                let added = state.0.topology.added_groups;
                let count = |group| before.iter().filter(|it| !it.0.is_platform() && it.1.0 == group).count();
                for (id, group) in &after {
                    match (before.get(id), added) {
                        (Some(old), _) => prop_assert_eq!(old, group),
                        (None, None) => prop_assert_eq!(state.0.hashed_group(&id.namespace), *group),
                        (None, Some(added)) => {
                            prop_assert!(group.0 <= added.open);
                            prop_assert_eq!(Some(count(group.0)), (1..=added.open).map(count).min());
                        }
                    }
                }
                for deleted in before.keys().filter(|id| !after.contains_key(id)) {
                    prop_assert_eq!(state.0.group_of_database(deleted).is_none(), added.is_some());
                }
                let loaded = Catalog::load(&mut state.1.iter().map(|(k, v)| (&k[..], &v[..]))).unwrap();
                prop_assert_eq!(&loaded.topology, &state.0.topology);
                prop_assert_eq!(State::groups(&loaded), after);
            }
        }
    }

    #[test]
    fn a_cluster_has_added_groups_or_older_nodes_but_never_both() {
        let worker = || MetaCommand::PutWorker {
            worker: member(9, "0.2.16"),
        };
        let mut state = State::new();
        assert!(state.apply(worker()) && !state.grow(5, 0));
        assert!(state.apply(MetaCommand::RemoveWorker { node: NodeId(9) }));
        assert!(state.join(2, "0.2.16") && !state.grow(5, 0));
        assert!(state.join(2, "0.2.17") && state.grow(5, 0));
        assert!(!state.join(3, "0.2.16") && !state.apply(worker()));
        assert!(!state.grow(5, 5), "the group is not formed");
        assert!(!state.grow(257, 0));
    }
}
