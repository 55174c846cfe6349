//! Pins keep a deploy from pruning versions that workflow runs use. The metadata cannot see the runs, so each pin is a
//! setting of the namespace.

use orama_proto::command::PIN_PREFIX;
use orama_proto::{FunctionName, Namespace, SecretName};

use super::MetaStore;

/// The name of the setting that pins a version.
pub fn pin_setting(function: &FunctionName, version: u64) -> Option<SecretName> {
    SecretName::parse(&format!("{PIN_PREFIX}{function}.{version}")).ok()
}

pub(super) fn pinned(setting: &SecretName) -> Option<(FunctionName, u64)> {
    let (function, version) = setting.as_str().strip_prefix(PIN_PREFIX)?.split_once('.')?;
    Some((FunctionName::parse(function).ok()?, version.parse().ok()?))
}

impl MetaStore {
    pub fn pinned_versions(&self, namespace: &Namespace) -> Vec<(FunctionName, u64)> {
        self.read_namespace(namespace, |contents| {
            contents.settings.keys().filter_map(pinned).collect()
        })
    }
}
