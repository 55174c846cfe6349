//! Limits the bytes of the metadata, which every node keeps in memory.
//!
//! The node that proposes a change checks it, because a check in `apply` would change the replay of stored logs. So
//! concurrent changes can pass a limit by their own sizes.

use orama_proto::command::{MetaCommand, MetaRejection};
use orama_proto::credentials::{CredentialCommand, SealedSlot};
use orama_proto::function::{FunctionSpec, FunctionVersion};
use orama_proto::limits::KIB;
use orama_proto::sealed::SealedValue;
use orama_proto::trigger::TriggerSource;
use orama_proto::{FunctionName, Namespace, SecretName};

use super::catalog::{Catalog, NamespaceContents};
use super::functions::pruned_by_next_version;
use super::{MetaStore, ProposeError, RESTORING};

/// About what a record takes besides its variable parts, and what a variable of `env` does.
const RECORD_BYTES: usize = 256;
const VARIABLE_BYTES: usize = 16;
/// What a namespace may have however much the others do.
const SHARE_MIN_BYTES: usize = 64 * KIB;

#[derive(Debug, Clone, Copy)]
pub struct SizeLimits {
    pub namespace_bytes: usize,
    pub total_bytes: usize,
}

fn spec_bytes(spec: &FunctionSpec, options: &str) -> usize {
    let variables = spec
        .env_vars
        .iter()
        .map(|(name, value)| VARIABLE_BYTES + name.len() + value.len());
    RECORD_BYTES + variables.sum::<usize>() + options.len()
}

fn version_bytes(version: &FunctionVersion) -> usize {
    spec_bytes(&version.spec, version.spec.options.text())
}

fn value_bytes(value: &SealedValue) -> usize {
    RECORD_BYTES + value.ciphertext.len()
}

fn trigger_bytes(source: &TriggerSource) -> usize {
    RECORD_BYTES + source.as_str().len()
}

fn is_rollback(command: &MetaCommand) -> bool {
    match command {
        MetaCommand::PublishTogether { versions, .. } => versions.iter().all(is_rollback),
        _ => command.rolled_back().is_some(),
    }
}

impl NamespaceContents {
    fn bytes(&self) -> usize {
        let versions = self.functions.values().flat_map(|it| it.versions.values());
        let values = self.secrets.values().chain(self.settings.values());
        let triggers = self
            .triggers
            .values()
            .map(|it| trigger_bytes(&it.record.source));
        let sizes = versions
            .map(|it| version_bytes(it))
            .chain(values.map(|it| value_bytes(it)));
        sizes.chain(triggers).sum()
    }

    fn growth_by_version(&self, name: &FunctionName, bytes: usize) -> usize {
        bytes.saturating_sub(pruned_by_next_version(self, name).map_or(0, version_bytes))
    }

    fn growth_by_secret(&self, name: &SecretName, value: &SealedValue) -> usize {
        value_bytes(value).saturating_sub(self.secrets.get(name).map_or(0, |old| value_bytes(old)))
    }
}

impl Catalog {
    fn bytes(&self) -> usize {
        self.namespaces.values().map(NamespaceContents::bytes).sum()
    }

    /// The namespace that a command enlarges, and by how much. Settings are few, and stopping a tenant needs them.
    fn growth<'a>(
        &self,
        command: &'a MetaCommand,
        options: &str,
    ) -> Option<(&'a Namespace, usize)> {
        match command {
            MetaCommand::DeployFunctionWith {
                deploy, options, ..
            } => self.growth(deploy, options),
            MetaCommand::PublishTogether {
                namespace,
                versions,
                ..
            } => {
                let growths = versions.iter().filter_map(|it| self.growth(it, ""));
                Some((namespace, growths.map(|(_, bytes)| bytes).sum()))
            }
            MetaCommand::DeployFunction {
                namespace,
                name,
                spec,
                ..
            } => {
                let contents = self.contents(namespace)?;
                Some((
                    namespace,
                    contents.growth_by_version(name, spec_bytes(spec, options)),
                ))
            }
            MetaCommand::RollbackFunction {
                namespace,
                name,
                to,
                ..
            } => {
                let contents = self.contents(namespace)?;
                let function = contents.functions.get(name)?;
                // A function's first rollback is not counted.
                let mut versions = function.versions.values();
                versions.find_map(|it| it.rolled_back_from)?;
                let bytes = version_bytes(function.versions.get(to)?);
                Some((namespace, contents.growth_by_version(name, bytes)))
            }
            MetaCommand::PutSecret {
                namespace,
                name,
                value,
            }
            | MetaCommand::Credentials(CredentialCommand::PutSealed {
                namespace,
                slot: SealedSlot::Secret,
                name,
                value,
                ..
            }) => Some((
                namespace,
                self.contents(namespace)?.growth_by_secret(name, value),
            )),
            MetaCommand::AddTrigger { trigger } => {
                Some((&trigger.namespace, trigger_bytes(&trigger.source)))
            }
            _ => None,
        }
    }

    fn check_size(&self, command: &MetaCommand, limits: SizeLimits) -> Result<(), MetaRejection> {
        let Some((namespace, growth @ 1..)) = self.growth(command, "") else {
            return Ok(());
        };
        let contents = self.contents(namespace);
        let Some(contents) = contents.filter(|it| !it.settings.contains_key(RESTORING)) else {
            return Ok(());
        };
        let own = contents.bytes();
        // An upgrade or a restore can bring a namespace that is above any limit. Its excess costs the others nothing.
        let largest = limits.namespace_bytes.min(limits.total_bytes / 2);
        let sizes = self.namespaces.values().map(|it| it.bytes().min(largest));
        let others = sizes.sum::<usize>() - own.min(largest);
        // Half of what the others leave, so that the largest namespace is refused first.
        let share = (limits.total_bytes.saturating_sub(others) / 2).max(SHARE_MIN_BYTES);
        let limit = share.min(limits.namespace_bytes);
        // A rollback may be an emergency.
        let allowed = if is_rollback(command) {
            limit.saturating_mul(2)
        } else {
            limit
        };
        if own + growth <= allowed {
            return Ok(());
        }
        let remedy = if limit == share {
            "give the nodes more memory"
        } else {
            "raise --metadata-max-bytes"
        };
        Err(MetaRejection::LimitReached {
            what: format!(
                "bytes of the namespace's versions, secrets and triggers, which have {own} and would grow by {growth} (delete old versions or secrets, or {remedy})"
            ),
            limit: limit as u64,
        })
    }
}

impl MetaStore {
    /// Makes this node check the changes that it proposes. Only the first call has an effect.
    pub fn limit_size(&self, limits: SizeLimits) {
        self.size_limits.get_or_init(|| limits);
    }

    /// Checks whether a change fits the limits, without proposing it.
    pub fn check_size(&self, command: &MetaCommand) -> Result<(), ProposeError> {
        if let Some(limits) = self.size_limits.get() {
            self.read(|catalog| catalog.check_size(command, *limits))?;
        }
        Ok(())
    }

    /// The size of the versions, secrets, settings and triggers of all namespaces.
    pub fn bytes(&self) -> usize {
        self.read(Catalog::bytes)
    }
}
