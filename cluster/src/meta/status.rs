//! Applies the commands that enable, disable or pause a function.

use std::sync::Arc;

use orama_proto::command::MetaResponse;
use orama_proto::function::{FunctionStatus, FunctionVersion};
use orama_proto::{FunctionName, Namespace};

use super::apply::{Applier, Outcome, deployed_function, put};
use super::keys;

impl Applier<'_> {
    /// Gives every version of a function this status.
    pub(super) fn set_status(
        &mut self,
        namespace: &Namespace,
        name: &FunctionName,
        wanted: FunctionStatus,
    ) -> Outcome {
        let at = self.at;
        let mut changed = Vec::new();
        let function = deployed_function(self.namespace_mut(namespace)?, name)?;
        for version in function.versions.values_mut() {
            if version.status != wanted {
                let next = FunctionVersion {
                    status: wanted,
                    updated_at: at,
                    ..FunctionVersion::clone(version)
                };
                let key = keys::version(namespace, name, next.version);
                put(&mut changed, key, &next)?;
                *version = Arc::new(next);
            }
        }
        let reply = match changed.is_empty() {
            true => MetaResponse::Unchanged,
            false => MetaResponse::Done,
        };
        self.changes.append(&mut changed);
        Ok(reply)
    }
}

#[cfg(test)]
mod model {
    use orama_proto::Timestamp;

    use super::super::model::{Kind, Model};
    use super::*;

    impl Model {
        /// The same operation in the reference model.
        pub(in super::super) fn set_status(
            &mut self,
            namespace: &Namespace,
            name: &FunctionName,
            wanted: FunctionStatus,
            at: Timestamp,
        ) -> Kind {
            if self.versions_of(namespace, name).is_empty() {
                return Kind::Missing;
            }
            let mut kind = Kind::Unchanged;
            for v in &mut self.versions {
                if v.namespace == *namespace && v.name == *name && v.status != wanted {
                    v.status = wanted;
                    v.updated_at = at;
                    kind = Kind::Done;
                }
            }
            kind
        }
    }
}
