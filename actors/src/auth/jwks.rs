//! Fetches the JWKS of OIDC providers, and caches them in memory.
//!
//! Anyone can send a token with an unknown key id. A provider's keys are therefore fetched by one task at a time, with
//! a minimum interval, however many requests need them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use orama_proto::Namespace;
use orama_proto::api::auth::Issuer;
use orama_proto::limits::JSON_BODY_MAX_BYTES;
use orama_proto::log_limiter::LogLimiter;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::watch;

use super::identity::IssuerKey;
use crate::outbound::{Failure, Outbound, Request};

/// Keys are fetched again after this time, so that a withdrawn key stops being accepted.
const FRESH_FOR: Duration = Duration::from_secs(10 * 60);
/// While the provider is unreachable, its keys are used until they are this old.
const USABLE_FOR: Duration = Duration::from_secs(24 * 60 * 60);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// The minimum time between the starts of two fetches.
const FETCH_INTERVAL: Duration = FETCH_TIMEOUT;

pub(super) type Keys = Arc<[IssuerKey]>;
/// A namespace and a JWKS URL.
type Source = (Namespace, String);

/// Why a provider's keys were not fetched. Each case has the URL.
#[derive(Debug, thiserror::Error)]
pub(super) enum FetchError {
    #[error("{0} did not respond in time")]
    Timeout(String),
    #[error("{0}: {1}")]
    Request(String, Failure),
    #[error("{0} returned {1}")]
    Status(String, u16),
    #[error("{0} did not return JSON of at most {JSON_BODY_MAX_BYTES} bytes")]
    NotJson(String),
    #[error("{0} names another issuer, or no jwks_uri")]
    InvalidDiscovery(String),
    #[error("{0} has no key for RSA, ES256, ES384 or EdDSA")]
    NoKey(String),
}

/// The keys by namespace and URL. Namespaces share no entries, so that each pays for its own requests.
#[derive(Clone)]
pub(super) struct IssuerKeys {
    outbound: Arc<Outbound>,
    entries: Arc<Mutex<HashMap<Source, Entry>>>,
    withdrawals: watch::Sender<()>,
}

struct Entry {
    /// The keys, and when they were fetched.
    cached: Option<(Keys, Instant)>,
    /// The latest fetch, which may have finished, and its start time.
    fetch: Shared<BoxFuture<'static, ()>>,
    started_at: Instant,
}

impl IssuerKeys {
    pub(super) fn new(outbound: Arc<Outbound>) -> Self {
        Self {
            outbound,
            entries: Arc::default(),
            withdrawals: watch::Sender::new(()),
        }
    }

    /// Changes when a fetch shows that a provider has withdrawn a key.
    pub(super) fn withdrawals(&self) -> watch::Receiver<()> {
        self.withdrawals.subscribe()
    }

    /// The cached keys, and whether they are due for a refresh.
    pub(super) fn cached(&self, namespace: &Namespace, address: &str) -> Option<(Keys, bool)> {
        let entries = self.entries.lock();
        let entry = entries.get(&(namespace.clone(), address.to_owned()))?;
        let (keys, at) = entry
            .cached
            .as_ref()
            .filter(|(_, at)| at.elapsed() < USABLE_FOR)?;
        // While an issuer is unreachable, only a few requests wait for it, and the rest use the cached keys.
        let is_due = at.elapsed() > FRESH_FOR && entry.started_at.elapsed() > FRESH_FOR / 10;
        Some((Arc::clone(keys), is_due))
    }

    /// Fetches the keys, or joins a recent fetch. `issuers` are all issuers of the namespace.
    pub(super) async fn refresh(&self, namespace: &Namespace, address: &str, issuers: &[Issuer]) {
        let id = (namespace.clone(), address.to_owned());
        let fetch = {
            let mut entries = self.entries.lock();
            match entries.get(&id) {
                Some(entry) if entry.started_at.elapsed() < FETCH_INTERVAL => entry.fetch.clone(),
                _ => {
                    let cached = entries.remove(&id).and_then(|entry| entry.cached);
                    let is_configured = |address: &String| {
                        issuers
                            .iter()
                            .any(|issuer| issuer.jwks_uri.as_ref() == Some(address))
                    };
                    entries.retain(|(owner, address), entry| {
                        entry.started_at.elapsed() < USABLE_FOR
                            && (owner != namespace || is_configured(address))
                    });
                    // A separate task completes the fetch even if the client disconnects.
                    let task = tokio::spawn(self.clone().store(id.clone()));
                    let fetch = task.map(drop).boxed().shared();
                    let entry = Entry {
                        cached,
                        fetch: fetch.clone(),
                        started_at: Instant::now(),
                    };
                    entries.insert(id, entry);
                    fetch
                }
            }
        };
        fetch.await;
    }

    async fn store(self, id: Source) {
        static FAILURES: LogLimiter = LogLimiter::new();
        let (namespace, address) = &id;
        match self.fetch(namespace, address).await {
            Ok(keys) => {
                let fetched = (Arc::clone(&keys), Instant::now());
                let mut entries = self.entries.lock();
                let old_keys = entries
                    .get_mut(&id)
                    .and_then(|entry| entry.cached.replace(fetched));
                let is_still_published =
                    |old: &IssuerKey| keys.iter().any(|new| new.fingerprint == old.fingerprint);
                if old_keys.is_some_and(|(old_keys, _)| !old_keys.iter().all(is_still_published)) {
                    self.withdrawals.send_replace(());
                }
            }
            Err(error) if FAILURES.due() => {
                tracing::warn!(%namespace, %error, "failed to fetch the JWKS of an OIDC provider");
            }
            Err(_) => {}
        }
    }

    /// Fetches the keys at a URL, bypassing the cache.
    pub(super) async fn fetch(
        &self,
        namespace: &Namespace,
        address: &str,
    ) -> Result<Keys, FetchError> {
        let keys = IssuerKey::read_set(&self.get(namespace, address).await?);
        if keys.is_empty() {
            Err(FetchError::NoKey(address.to_owned()))
        } else {
            Ok(keys.into())
        }
    }

    /// Finds an issuer's JWKS URL by OpenID Connect Discovery.
    pub(super) async fn discover(
        &self,
        namespace: &Namespace,
        issuer: &str,
    ) -> Result<String, FetchError> {
        let issuer = issuer.trim_end_matches('/');
        let address = format!("{issuer}/.well-known/openid-configuration");
        let document = self.get(namespace, &address).await?;
        match (document["issuer"].as_str(), document["jwks_uri"].as_str()) {
            (Some(claimed_issuer), Some(keys))
                if claimed_issuer.trim_end_matches('/') == issuer =>
            {
                Ok(keys.to_owned())
            }
            _ => Err(FetchError::InvalidDiscovery(address)),
        }
    }

    async fn get(&self, namespace: &Namespace, address: &str) -> Result<Value, FetchError> {
        let request = Request {
            url: address.to_owned(),
            ..Request::default()
        };
        let response = tokio::time::timeout(FETCH_TIMEOUT, self.outbound.send(namespace, request))
            .await
            .map_err(|_| FetchError::Timeout(address.to_owned()))?
            .map_err(|failure| FetchError::Request(address.to_owned(), failure))?;
        if response.status != 200 {
            return Err(FetchError::Status(address.to_owned(), response.status));
        }
        let body = Some(response.body).filter(|body| body.len() <= JSON_BODY_MAX_BYTES);
        let json = body.and_then(|body| serde_json::from_slice(&body).ok());
        json.ok_or_else(|| FetchError::NotJson(address.to_owned()))
    }
}
