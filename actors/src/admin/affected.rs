//! Lists what the changed defaults of this release may affect. Each name has a row under "When you upgrade".

use orama_proto::ApiError;
use orama_proto::api::affected::{Affected, AffectedList};
use orama_proto::function::FunctionVersion;

use super::Admin;
use crate::auth::CLAIMS_PROVIDER;

impl Admin {
    pub async fn affected(&self) -> Result<AffectedList, ApiError> {
        self.meta.catch_up().await?;
        let mut affected = Vec::new();
        for entry in self.meta.namespace_entries() {
            let namespace = &entry.name;
            let mut add = |function: Option<&FunctionVersion>, change: &str| {
                affected.push(Affected {
                    namespace: namespace.to_string(),
                    function: function.map(|it| it.name.to_string()),
                    change: change.to_owned(),
                });
            };
            let wallets = self.auth.wallet_settings(namespace);
            if wallets.enabled && wallets.domains.is_empty() {
                add(None, "wallets on any site");
            }
            for function in self.meta.functions(namespace) {
                for change in self.changes_of(&function) {
                    add(Some(&function), change);
                }
            }
        }
        Ok(AffectedList { affected })
    }

    fn changes_of(&self, function: &FunctionVersion) -> impl Iterator<Item = &'static str> {
        let namespace = &function.namespace;
        let name = &function.name;
        let options = &function.spec.options;
        let admits_clients =
            |it: &FunctionVersion| !it.spec.is_internal && it.spec.options.invocable_by.is_empty();
        let versions = self.meta.versions(namespace, name).unwrap_or_default();
        let had_open_versions = !options.private_versions
            && options.invocable_by.is_empty()
            && versions
                .iter()
                .any(|it| it.version < function.version && admits_clients(it));
        let mut bindings = options.origin.iter().flat_map(|it| &it.bindings).flatten();
        let is_site = self.meta.site(namespace).as_ref() == Some(name);
        let changes = [
            (had_open_versions, "older versions"),
            (
                admits_clients(function) && self.meta.trigger_kinds(namespace, name).any(),
                "forged events",
            ),
            (options.has_socket_handlers(), "socket cookies"),
            (is_site, "uploaded pages"),
            (options.site && !is_site, "second site"),
            (name.as_str() == CLAIMS_PROVIDER, "claims provider"),
            (bindings.any(|(_, kind)| kind == "hyperdrive"), "Hyperdrive"),
        ];
        changes
            .into_iter()
            .filter_map(|(applies, change)| applies.then_some(change))
    }
}
