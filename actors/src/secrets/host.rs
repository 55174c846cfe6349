//! The host functions that read a secret of the namespace, and that find the names of variables and secrets.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use orama_proto::credentials::SealedSlot;
use orama_proto::host_error::{HostError, HostErrorCode};
use orama_proto::journal::UsedResource;
use orama_proto::log_limiter::LogLimiter;
use orama_proto::topology::Release;
use orama_proto::{Namespace, SecretName};
use wasmtime::Caller;
use zeroize::Zeroizing;

use super::Secrets;
use super::environment::find_variable;
use super::hyperdrive;
use super::vault::VaultError;
use crate::hostfn::bytes::{name, return_bytes};
use crate::hostfn::last_error::{fail, or_fail};
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::slices;

#[async_trait]
pub trait SecretStore: Send + Sync + 'static {
    /// A secret's plaintext, or `None` if it does not exist.
    async fn secret(
        &self,
        namespace: &Namespace,
        name: &SecretName,
    ) -> Result<Option<Zeroizing<Vec<u8>>>, HostError>;

    /// The names of a namespace's secrets.
    fn names(&self, _: &Namespace) -> Vec<SecretName> {
        Vec::new()
    }

    fn has(&self, namespace: &Namespace, name: &SecretName) -> bool {
        self.names(namespace).contains(name)
    }
}

pub(crate) const FAMILY: &[Import<Arc<dyn SecretStore>>] = &[
    // The plaintext of a [secret](../guides/secrets.md) of the namespace.
    import!([no_effect, last_error: go rust js] bytes get_secret(name: Slice) = secret(secrets)),
    // A JSON object that maps each name that is set to `"variable"` or `"secret"`, or 0 if none is. `names` are
    // separated by zero bytes, and an empty list means all names.
    import!([no_effect, last_error: js] bytes find_env(names: Slice) = find(secrets)),
    // Looks up a variable, or else a secret, for `getenv`. Returns its length plus one, or 0 if it is not set, and writes it
    // to `buffer` if it fits. An empty name gives the names of the secrets, separated by zero bytes.
    import!([no_effect, stops] async find_variable(name: Slice, buffer: Slice) -> u32 = find_variable(secrets)).since(Release::V0_4),
];

/// Returns a JSON object that maps each of the names that is set to "variable" or "secret", or nothing if none is
/// set. The names are separated by zero bytes. An empty list stands for all names.
async fn find(
    mut caller: Caller<'_, Guest>,
    secrets: Arc<dyn SecretStore>,
    names: Slice,
) -> HostResult {
    let Some(wanted) = name(&mut caller, "find_env", names) else {
        return Ok(0);
    };
    let function = &caller.data().function;
    let namespace = &function.namespace;
    let variables = &function.spec.env_vars;
    let all_secrets = if wanted.is_empty() {
        secrets.names(namespace)
    } else {
        Vec::new()
    };
    let names: Vec<&str> = if wanted.is_empty() {
        (all_secrets.iter().map(SecretName::as_str))
            .chain(variables.keys().map(String::as_str))
            .collect()
    } else {
        wanted.split('\0').collect()
    };
    let is_secret =
        |name: &str| SecretName::parse(name).is_ok_and(|name| secrets.has(namespace, &name));
    let kind = |name| {
        if variables.contains_key::<str>(name) {
            Some((name, "variable"))
        } else {
            is_secret(name).then_some((name, "secret"))
        }
    };
    let found: BTreeMap<&str, &str> = names.into_iter().filter_map(kind).collect();
    if found.is_empty() {
        return Ok(0);
    }
    let found = serde_json::to_vec(&found)?;
    return_bytes(&mut caller, &found).await
}

async fn secret(
    mut caller: Caller<'_, Guest>,
    secrets: Arc<dyn SecretStore>,
    key: Slice,
) -> HostResult {
    let Some(key) = name(&mut caller, "get_secret", key) else {
        return Ok(0);
    };
    let key = SecretName::parse(&key);
    let Some(key) = or_fail(&mut caller, "get_secret", key) else {
        return Ok(0);
    };
    let function = caller.data().function.clone();
    let found = secrets.secret(&function.namespace, &key);
    // Scripts look up a secret for every binding in `env`, which must not cost their SQL reads a round trip.
    match slices::wait_in_session(&mut caller, found).await {
        Ok(Some(url)) if hyperdrive::is_binding(&function, &key) => {
            return_bytes(&mut caller, &hyperdrive::with_tls(url)).await
        }
        Ok(Some(value)) => return_bytes(&mut caller, &value).await,
        Ok(None) => Ok(0),
        Err(error) => {
            fail(&mut caller, &format!("get_secret {key}"), error);
            Ok(0)
        }
    }
}

#[async_trait]
impl SecretStore for Secrets {
    fn names(&self, namespace: &Namespace) -> Vec<SecretName> {
        self.meta.secrets(namespace)
    }

    fn has(&self, namespace: &Namespace, name: &SecretName) -> bool {
        self.meta.secret(namespace, name).is_some()
    }

    async fn secret(
        &self,
        namespace: &Namespace,
        name: &SecretName,
    ) -> Result<Option<Zeroizing<Vec<u8>>>, HostError> {
        let Some((entry, sealed)) = self.meta.sealed_value(namespace, SealedSlot::Secret, name)
        else {
            return Ok(None);
        };
        // Rate-limit the log, because a guest may call this in a loop.
        static LIMITER: LogLimiter = LogLimiter::new();
        match self.vaults.open(&entry, name, &sealed).await {
            Ok(value) => {
                self.uses
                    .record(namespace, UsedResource::Secret(name.clone()));
                Ok(Some(value))
            }
            Err(VaultError::Unavailable(cause)) => {
                if LIMITER.due() {
                    tracing::warn!(%namespace, secret = %name, cause, "a secret cannot be opened now");
                }
                Err(HostError::unavailable(format!(
                    "secret {name:?} is not available now"
                )))
            }
            Err(error) => {
                if LIMITER.due() {
                    tracing::error!(%namespace, secret = %name, %error, "a secret cannot be opened");
                }
                let detail = match error {
                    VaultError::MasterKey { .. } => " on this node, which lacks a master key",
                    _ => "; set it again",
                };
                let message = format!("secret {name:?} cannot be opened{detail}");
                Err(HostError::new(HostErrorCode::Internal, message))
            }
        }
    }
}
