//! Stores the HTTP responses of a script's `caches`. They have maps of their own kind, which no other API can name.

mod entries;
mod scope;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use orama_proto::Namespace;
use orama_proto::invocation_kind::Recipient;
use orama_proto::limits::{CACHE_KEY_MAX_BYTES, CACHE_VALUE_MAX_BYTES};
use wasmtime::Caller;

use super::{Cache, CacheError};
use crate::hostfn::bytes::{bytes, text};
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::operations::{self, Failed};
use entries::Entries;
use scope::{Audience, Head, Scope};

const FOUND: u8 = 1;

pub(crate) const FAMILY: &[Import<Arc<Cache>>] = &[
    // An [operation](#operations) on a cached response: a `ttl` above 0 stores it for that many seconds, 0 reads it and -1 deletes it. The last two send a frame if it exists.
    import!([ticket, in_result: js] async response_cache_start(key: Slice, value: Slice, ttl: i64) -> u32 = start(cache)),
];

/// An operation, with the keys that the invocation may use for it.
enum Access {
    Read([String; 3]),
    Store {
        key: String,
        value: Bytes,
        ttl: Duration,
    },
    /// The response must not be stored.
    Skip,
    Delete,
}

async fn start(
    mut caller: Caller<'_, Guest>,
    cache: Arc<Cache>,
    key: Slice,
    value: Slice,
    ttl: i64,
) -> HostResult<u32> {
    let try_start = || {
        if !caller.data().in_call {
            return Err(Failed("the module is still initialising".into()));
        }
        let key = text(&mut caller, "the key", key, CACHE_KEY_MAX_BYTES)?;
        let value = bytes(&mut caller, value, CACHE_VALUE_MAX_BYTES)?;
        let memory = operations::hold(caller.data_mut(), key.len() + value.len())?;
        let namespace = caller.data().function.namespace.clone();
        let access = Access::new(&scope_of(&cache, caller.data())?, &key, value, ttl);
        Ok(operations::start(caller.data_mut(), |frames| async move {
            let slot = frames.slot().await;
            let found = access.run(&cache, &namespace, &key).await;
            drop((slot, memory));
            match found.map_err(|error| error.to_string())? {
                Some(value) => frames.send(FOUND, value).await,
                None => Ok(()),
            }
        }))
    };
    Ok(try_start().unwrap_or_else(|failed| operations::fail(caller.data_mut(), failed)))
}

fn scope_of<'a>(cache: &Cache, guest: &'a Guest) -> Result<Scope<'a>, Failed> {
    let function = &*guest.function;
    let meta = &cache.0.meta;
    let stable = meta.resolve(&function.namespace, &function.name, None);
    let http = guest.http_request.as_ref();
    let request = http
        .and_then(|http| http.request.as_deref())
        .map(serde_json::from_str)
        .transpose();
    Ok(Scope {
        function,
        is_stable: stable.is_some_and(|stable| stable.version == function.version),
        principal: &guest.principal,
        is_from_client: guest.kind.recipient() == Recipient::HttpClient,
        hides_caller: guest.lineage.hides_caller,
        request: request.map_err(|error| Failed(format!("unreadable request: {error}")))?,
    })
}

impl Access {
    fn new(scope: &Scope<'_>, script_key: &str, value: Bytes, ttl: i64) -> Self {
        let head = Head::parse(&value);
        let key_for = |audience| scope.key(script_key, &head, audience);
        match u64::try_from(ttl) {
            Ok(0) => Self::Read(Audience::ALL.map(key_for)),
            Ok(seconds) => match scope.audience(&head) {
                Some(audience) => Self::Store {
                    key: key_for(audience),
                    value,
                    ttl: Duration::from_secs(seconds),
                },
                None => Self::Skip,
            },
            Err(_) => Self::Delete,
        }
    }

    /// Returns the frame for the script, if there is one.
    async fn run(
        self,
        cache: &Cache,
        namespace: &Namespace,
        script_key: &str,
    ) -> Result<Option<Bytes>, CacheError> {
        let entries = Entries::open(cache, namespace, script_key).await?;
        match self {
            Self::Read(keys) => entries.read(&keys).await,
            Self::Store { key, value, ttl } => {
                entries.store(&key, &value, ttl).await?;
                Ok(None)
            }
            Self::Skip => Ok(None),
            Self::Delete => Ok(entries.delete_all().await?.then(Bytes::new)),
        }
    }
}
