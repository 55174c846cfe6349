//! The named operators of the cluster.

use std::sync::Arc;

use orama_proto::command::MetaResponse;
use orama_proto::credentials::OperatorRecord;
use orama_proto::limits;

use super::MetaStore;
use super::apply::{Applier, Outcome, check_limit, exists, missing, put, remove};
use super::catalog::Catalog;
use super::keys;

impl Catalog {
    pub(super) fn insert_operator(&mut self, operator: OperatorRecord) {
        let operator = Arc::new(operator);
        self.operators_by_hash
            .insert(operator.hash, Arc::clone(&operator));
        self.operators.insert(operator.name.clone(), operator);
    }
}

impl Applier<'_> {
    pub(super) fn create_operator(&mut self, operator: OperatorRecord) -> Outcome {
        let is_hash_taken = self.catalog.operators_by_hash.contains_key(&operator.hash);
        if is_hash_taken || self.catalog.operators.contains_key(&operator.name) {
            return Err(exists("operator", &operator.name));
        }
        let count = self.catalog.operators.len();
        check_limit("operators", count, limits::OPERATORS_MAX)?;
        put(self.changes, keys::operator(&operator.name), &operator)?;
        self.catalog.insert_operator(operator);
        Ok(MetaResponse::Done)
    }

    pub(super) fn revoke_operator(&mut self, name: &str) -> Outcome {
        let operator = self
            .catalog
            .operators
            .remove(name)
            .ok_or_else(|| missing("operator", name))?;
        self.catalog.operators_by_hash.remove(&operator.hash);
        remove(self.changes, keys::operator(name));
        Ok(MetaResponse::Done)
    }
}

impl MetaStore {
    /// The operator whose token has this hash, even if it has expired.
    pub fn operator_by_hash(&self, hash: &[u8; 32]) -> Option<Arc<OperatorRecord>> {
        self.read(|catalog| catalog.operators_by_hash.get(hash).cloned())
    }

    pub fn operator(&self, name: &str) -> Option<Arc<OperatorRecord>> {
        self.read(|catalog| catalog.operators.get(name).cloned())
    }

    /// All operators, by name.
    pub fn operators(&self) -> Vec<Arc<OperatorRecord>> {
        self.read(|catalog| catalog.operators.values().cloned().collect())
    }
}
