//! Compares the reference model with the real catalog.

use orama_proto::Timestamp;
use orama_proto::command::ApiKeyRecord;
use orama_proto::function::FunctionVersion;
use orama_proto::sealed::SealedValue;

use super::Model;
use super::topology::TopologyModel;
use crate::meta::catalog::Catalog;

impl Model {
    fn sorted(mut self) -> Self {
        self.namespaces.sort_by(|a, b| a.0.cmp(&b.0));
        let key = |v: &FunctionVersion| (v.namespace.clone(), v.name.clone(), v.version);
        self.versions.sort_by_key(key);
        self.used.sort_by(|a, b| (&a.0, &a.1).cmp(&(&b.0, &b.1)));
        self.keys
            .sort_by(|a, b| (&a.namespace, &a.id).cmp(&(&b.namespace, &b.id)));
        self.origins.sort_by(|a, b| (&a.0, &a.1).cmp(&(&b.0, &b.1)));
        self.revocations.sort_by(|a, b| a.0.cmp(&b.0));
        self.operators.sort_by(|a, b| a.name.cmp(&b.name));
        self.topology = self.topology.sorted();
        self.settings
            .sort_by(|a, b| (&a.0, &a.1).cmp(&(&b.0, &b.1)));
        self.triggers
            .sort_by(|a, b| (&a.namespace, &a.id).cmp(&(&b.namespace, &b.id)));
        self.secrets.sort_by(|a, b| (&a.0, &a.1).cmp(&(&b.0, &b.1)));
        self
    }

    pub(in crate::meta) fn assert_equals(&self, catalog: &Catalog) {
        let mut actual = Model {
            platform: catalog.platform.as_deref().cloned(),
            default_limits: catalog.default_limits.clone(),
            topology: TopologyModel::from(&*catalog.topology),
            ..Model::default()
        };
        for (position, record) in &catalog.outbox.records {
            actual
                .outbox
                .push((*position, record.id.clone(), record.namespace_created_at));
        }
        actual.audited = catalog.outbox.drained + actual.outbox.len() as u64;
        for (ns, contents) in &catalog.namespaces {
            let entry = &contents.entry;
            actual
                .namespaces
                .push((ns.clone(), entry.data_key.clone(), entry.created_at));
            for (name, f) in &contents.functions {
                let record = &f.record;
                let id = record.function_id.clone();
                actual
                    .used
                    .push((ns.clone(), name.clone(), record.next_version - 1, id));
                actual
                    .versions
                    .extend(f.versions.values().map(|v| FunctionVersion::clone(v)));
            }
            actual
                .keys
                .extend(contents.keys.values().map(|k| ApiKeyRecord::clone(k)));
            for (id, origin) in &contents.origins {
                actual
                    .origins
                    .push((ns.clone(), id.clone(), (**origin).clone()));
            }
            if let Some(revocations) = contents.revocations.as_deref() {
                actual.revocations.push((ns.clone(), revocations.clone()));
            }
            for (name, value) in &contents.secrets {
                actual
                    .secrets
                    .push((ns.clone(), name.clone(), SealedValue::clone(value)));
            }
            for (name, value) in &contents.settings {
                actual
                    .settings
                    .push((ns.clone(), name.clone(), SealedValue::clone(value)));
            }
            actual
                .triggers
                .extend(contents.triggers.values().map(|t| t.record.clone()));
        }
        for key in &actual.keys {
            assert_eq!(
                catalog.keys_by_hash.get(&key.hash).map(|k| &k.id),
                Some(&key.id)
            );
        }
        assert_eq!(catalog.keys_by_hash.len(), actual.keys.len());
        for operator in catalog.operators.values() {
            assert_eq!(catalog.operators_by_hash[&operator.hash], *operator);
            actual.operators.push((**operator).clone());
        }
        assert_eq!(catalog.operators_by_hash.len(), actual.operators.len());
        let newest = self.deleted.iter().max().copied().unwrap_or(0);
        assert_eq!(catalog.newest_deleted, Timestamp(newest));
        actual.deleted.clone_from(&self.deleted);
        assert_eq!(actual.sorted(), self.clone().sorted());
    }
}
