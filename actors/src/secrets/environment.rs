//! Secrets in the environment of a compiled function.
//!
//! Standard Go and the Rust SDK ask for one name at a time. Other programs get all secrets when their C library first
//! reads the environment.

use std::sync::Arc;

use orama_proto::SecretName;
use orama_proto::gather::Lookup;
use wasmtime::Caller;
use zeroize::Zeroizing;

use super::SecretStore;
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::slices;
use crate::runtime::wasi::{self, Variable};

pub(crate) const IN_WASI: &[Import<Arc<dyn SecretStore>>] = &[
    import!([no_effect, errno] async environ_sizes_get(count: u32, size: u32) -> u32 = environ_sizes(secrets)),
];

pub(super) async fn find_variable(
    mut caller: Caller<'_, Guest>,
    secrets: Arc<dyn SecretStore>,
    name: Slice,
    buffer: Slice,
) -> HostResult<u32> {
    let value = match wasi::variable(&mut caller, name)? {
        Variable::Value(value) => Some(Zeroizing::new(value.into_bytes())),
        Variable::Secret(Lookup::Secret(name)) => open(&mut caller, &*secrets, &name).await?,
        Variable::Secret(Lookup::AllSecrets) => {
            let names = names(caller.data(), &*secrets);
            let names = Vec::from_iter(names.iter().map(SecretName::as_str));
            (!names.is_empty()).then(|| Zeroizing::new(names.join("\0").into_bytes()))
        }
        Variable::Unset => None,
    };
    value.map_or(Ok(0), |value| wasi::put_value(&mut caller, buffer, &value))
}

async fn environ_sizes(
    mut caller: Caller<'_, Guest>,
    secrets: Arc<dyn SecretStore>,
    count: u32,
    size: u32,
) -> HostResult<u32> {
    if caller.data().wants_secrets {
        let mut entries = Zeroizing::new(Vec::new());
        for name in names(caller.data(), &*secrets) {
            let Some(value) = open(&mut caller, &*secrets, &name).await? else {
                continue;
            };
            match std::str::from_utf8(&value) {
                Ok(value) if !value.contains('\0') => {
                    entries.push([name.as_str(), "=", value].concat())
                }
                _ => {
                    let line = format!(
                        "the secret {name} is not text, so the environment lacks it: read it with the SDK"
                    );
                    caller.data_mut().log.warn(&line);
                }
            }
        }
        caller.data_mut().listed_secrets = entries;
    }
    wasi::environ_sizes(&mut caller, count, size)
}

/// The secrets that no variable hides.
fn names(guest: &Guest, secrets: &dyn SecretStore) -> Vec<SecretName> {
    let mut names = secrets.names(&guest.function.namespace);
    names.retain(|name| {
        let is_variable = guest.function.spec.env_vars.contains_key(name.as_str());
        !is_variable && wasi::variable_problem(name.as_str(), "").is_none()
    });
    names
}

/// Stops the guest if the secret cannot be decrypted, because `getenv` could only return an empty key.
async fn open(
    caller: &mut Caller<'_, Guest>,
    secrets: &dyn SecretStore,
    name: &SecretName,
) -> HostResult<Option<Zeroizing<Vec<u8>>>> {
    let function = Arc::clone(&caller.data().function);
    if !secrets.has(&function.namespace, name) {
        return Ok(None);
    }
    let value = slices::wait_in_session(caller, secrets.secret(&function.namespace, name)).await;
    value.map_err(|error| wasmtime::Error::msg(error.message))
}
