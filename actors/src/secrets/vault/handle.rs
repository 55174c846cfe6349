//! One handle for this node's vaults. It starts them on demand, and evicts the least recently used.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use actix::{Addr, Arbiter, ArbiterHandle, Handler, MailboxError, Message, Supervisor};
use orama_cluster::NamespaceEntry;
use orama_proto::api::ActorInfo;
use orama_proto::metrics::Counters;
use orama_proto::sealed::SealedValue;
use orama_proto::{Namespace, SecretName};
use parking_lot::Mutex;
use prometheus::{IntGauge, Registry};
use zeroize::Zeroizing;

use super::VaultError;
use super::actor::{Decrypt, DropKey, Encrypt, Stats, Vault};
use super::master::MasterKeys;

#[derive(Debug, Clone)]
pub(crate) struct VaultOptions {
    /// A data key is zeroized when it was not used for this long.
    pub(crate) idle: Duration,
    /// The maximum number of running vaults. The least recently used vault is evicted.
    pub(crate) max_live: usize,
    /// The timeout for a vault's response.
    pub(crate) response_timeout: Duration,
}

impl Default for VaultOptions {
    fn default() -> Self {
        Self {
            idle: Duration::from_secs(60),
            max_live: 1_024,
            response_timeout: Duration::from_secs(5),
        }
    }
}

orama_proto::metrics! {
    struct Metrics {
        /// Vault actors alive on this node.
        live: IntGauge("orama_vaults_live"),
        /// Secret decryptions and encryptions, by result.
        operations: Counters(
            "orama_vault_operations_total",
            &[("operation", &["open", "seal"]), ("result", &["ok", "error"])],
        ),
    }
}

struct RunningVault {
    addr: Addr<Vault>,
    stats: Arc<Stats>,
    /// The tick of the last use, for LRU eviction.
    last_used: u64,
}

struct Shared {
    masters: MasterKeys,
    options: VaultOptions,
    metrics: Metrics,
    arbiter: ArbiterHandle,
    /// Kept to end the thread on [`Vaults::stop`].
    thread: Mutex<Option<Arbiter>>,
    live: Mutex<HashMap<Namespace, RunningVault>>,
    tick: AtomicU64,
}

impl Drop for Shared {
    fn drop(&mut self) {
        if let Some(thread) = self.thread.get_mut().take() {
            thread.stop();
        }
    }
}

/// The vaults of this node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Vaults(Arc<Shared>);

impl Vaults {
    /// The vaults run on `thread`, which ends with them.
    pub(crate) fn start(
        masters: MasterKeys,
        options: VaultOptions,
        thread: Arbiter,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let metrics = Metrics::register(registry)?;
        Ok(Self(Arc::new(Shared {
            masters,
            options,
            metrics,
            arbiter: thread.handle(),
            thread: Mutex::new(Some(thread)),
            live: Mutex::new(HashMap::new()),
            tick: AtomicU64::new(0),
        })))
    }

    pub(crate) fn masters(&self) -> &MasterKeys {
        &self.0.masters
    }

    /// Decrypts a secret of the namespace.
    pub(crate) async fn open(
        &self,
        entry: &Arc<NamespaceEntry>,
        name: &SecretName,
        sealed: &Arc<SealedValue>,
    ) -> Result<Zeroizing<Vec<u8>>, VaultError> {
        let message = || Decrypt {
            entry: Arc::clone(entry),
            name: name.clone(),
            sealed: Arc::clone(sealed),
        };
        self.counted("open", self.call(entry, message).await)
    }

    /// Encrypts a value for the namespace.
    pub(crate) async fn seal(
        &self,
        entry: &Arc<NamespaceEntry>,
        name: &SecretName,
        value: &Zeroizing<Vec<u8>>,
    ) -> Result<SealedValue, VaultError> {
        let message = || Encrypt {
            entry: Arc::clone(entry),
            name: name.clone(),
            value: value.clone(),
        };
        self.counted("seal", self.call(entry, message).await)
    }

    /// Ends a namespace's vault, which zeroizes its data key.
    pub(crate) fn close(&self, namespace: &Namespace) {
        let mut live = self.0.live.lock();
        if let Some(vault) = live.remove(namespace) {
            // This may exceed the limit of the mailbox, because dropping a key must not wait.
            vault.addr.do_send(DropKey);
        }
        self.0.metrics.live.set(live.len() as i64);
    }

    /// Ends all vaults and their thread.
    pub(crate) fn stop(&self) {
        for (_, vault) in self.0.live.lock().drain() {
            vault.addr.do_send(DropKey);
        }
        self.0.metrics.live.set(0);
        if let Some(thread) = self.0.thread.lock().take() {
            thread.stop();
        }
    }

    /// The state of every running vault, by name.
    pub(crate) fn info(&self) -> Vec<ActorInfo> {
        let live = self.0.live.lock();
        let mut infos: Vec<_> = live
            .iter()
            .map(|(namespace, vault)| {
                let state = if !vault.addr.connected() {
                    "stopped"
                } else if vault.stats.unlocked.load(Ordering::Relaxed) {
                    "running"
                } else {
                    "idle"
                };
                ActorInfo {
                    name: format!("vault/{namespace}"),
                    state: state.to_owned(),
                    mailbox: vault.stats.waiting.load(Ordering::Relaxed),
                    handled: vault.stats.handled.load(Ordering::Relaxed),
                    restarts: vault.stats.restarts.load(Ordering::Relaxed),
                }
            })
            .collect();
        infos.sort_by(|a, b| a.name.cmp(&b.name));
        infos
    }

    fn counted<T>(&self, operation: &str, result: Result<T, VaultError>) -> Result<T, VaultError> {
        let labels = [operation, if result.is_ok() { "ok" } else { "error" }];
        self.0.metrics.operations.with_label_values(&labels).inc();
        result
    }

    async fn call<M, T>(
        &self,
        entry: &NamespaceEntry,
        message: impl Fn() -> M,
    ) -> Result<T, VaultError>
    where
        M: Message<Result = Result<T, VaultError>> + Send + 'static,
        T: Send + 'static,
        Vault: Handler<M>,
    {
        // Retry once with a new vault, in case this vault stops after the lookup.
        for _ in 0..2 {
            let (addr, stats) = self.vault(&entry.name);
            let waiting = WaitingCaller::new(stats);
            let response = addr
                .send(message())
                .timeout(self.0.options.response_timeout)
                .await;
            drop(waiting);
            match response {
                Ok(result) => return result,
                Err(MailboxError::Timeout) => break,
                Err(MailboxError::Closed) => {}
            }
        }
        Err(VaultError::Unavailable(format!(
            "the vault of namespace {:?} does not respond",
            entry.name
        )))
    }

    fn vault(&self, namespace: &Namespace) -> (Addr<Vault>, Arc<Stats>) {
        let shared = &*self.0;
        let last_used = shared.tick.fetch_add(1, Ordering::Relaxed);
        let mut live = shared.live.lock();
        let mut restarts = 0;
        if let Some(vault) = live.get_mut(namespace) {
            if vault.addr.connected() {
                vault.last_used = last_used;
                return (vault.addr.clone(), Arc::clone(&vault.stats));
            }
            restarts = vault.stats.restarts.load(Ordering::Relaxed) + 1;
        } else if live.len() >= shared.options.max_live {
            let oldest = live.iter().min_by_key(|(_, vault)| vault.last_used);
            if let Some(name) = oldest.map(|(name, _)| name.clone())
                && let Some(vault) = live.remove(&name)
            {
                vault.addr.do_send(DropKey);
            }
        }
        let stats = Arc::new(Stats::default());
        stats.restarts.store(restarts, Ordering::Relaxed);
        let masters = shared.masters.clone();
        let idle = shared.options.idle;
        let for_actor = Arc::clone(&stats);
        let addr = Supervisor::start_in_arbiter(&shared.arbiter, move |_| {
            Vault::new(masters, idle, for_actor)
        });
        let vault = RunningVault {
            addr: addr.clone(),
            stats: Arc::clone(&stats),
            last_used,
        };
        live.insert(namespace.clone(), vault);
        shared.metrics.live.set(live.len() as i64);
        (addr, stats)
    }
}

/// Counts a waiting caller until dropped.
struct WaitingCaller(Arc<Stats>);

impl WaitingCaller {
    fn new(stats: Arc<Stats>) -> Self {
        stats.waiting.fetch_add(1, Ordering::Relaxed);
        Self(stats)
    }
}

impl Drop for WaitingCaller {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::super::DataKeys;
    use super::*;
    use orama_proto::Timestamp;

    fn setup(options: VaultOptions) -> Vaults {
        let masters = MasterKeys::parse(&MasterKeys::generate()).unwrap();
        Vaults::start(masters, options, Arbiter::new(), &Registry::new()).unwrap()
    }

    fn entry(vaults: &Vaults, name: &str) -> Arc<NamespaceEntry> {
        let name = Namespace::parse(name).unwrap();
        let data_key = DataKeys::generate().wrap(vaults.masters(), &name).unwrap();
        let created_at = Timestamp::now();
        Arc::new(NamespaceEntry {
            name,
            data_key,
            created_at,
        })
    }

    fn secret(text: &str) -> SecretName {
        SecretName::parse(text).unwrap()
    }

    #[actix::test]
    async fn secrets_decrypt_only_in_their_namespace() {
        let vaults = setup(VaultOptions::default());
        let a = entry(&vaults, "aa");
        let b = entry(&vaults, "bb");
        let value = Zeroizing::new(b"s3cret".to_vec());
        let sealed = Arc::new(vaults.seal(&a, &secret("K"), &value).await.unwrap());
        let opened = vaults.open(&a, &secret("K"), &sealed).await;
        assert_eq!(opened, Ok(value));
        let stolen = vaults.open(&b, &secret("K"), &sealed).await;
        assert!(matches!(stolen, Err(VaultError::Damaged(_))));
        let info = vaults.info();
        assert_eq!(info[0].name, "vault/aa");
        assert_eq!((info[0].handled, info[0].mailbox), (2, 0));
    }

    #[actix::test]
    async fn an_idle_vault_forgets_its_key_and_works_again() {
        let vaults = setup(VaultOptions {
            idle: Duration::from_millis(20),
            ..VaultOptions::default()
        });
        let a = entry(&vaults, "aa");
        let value = Zeroizing::new(b"v".to_vec());
        let sealed = Arc::new(vaults.seal(&a, &secret("K"), &value).await.unwrap());
        while vaults.info()[0].state != "idle" {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        assert_eq!(vaults.open(&a, &secret("K"), &sealed).await, Ok(value));
    }

    #[actix::test]
    async fn the_number_of_live_vaults_is_bounded() {
        let vaults = setup(VaultOptions {
            max_live: 2,
            ..VaultOptions::default()
        });
        let value = Zeroizing::new(b"v".to_vec());
        for name in ["aa", "bb", "aa", "cc"] {
            let entry = entry(&vaults, name);
            vaults.seal(&entry, &secret("K"), &value).await.unwrap();
        }
        let names: Vec<_> = vaults.info().into_iter().map(|i| i.name).collect();
        assert_eq!(names, ["vault/aa", "vault/cc"]);
        vaults.close(&Namespace::parse("aa").unwrap());
        assert_eq!(vaults.info().len(), 1);
    }

    #[actix::test]
    async fn a_vault_that_panicked_is_replaced() {
        let vaults = setup(VaultOptions::default());
        let a = entry(&vaults, "aa");
        let value = Zeroizing::new(b"v".to_vec());
        let sealed = Arc::new(vaults.seal(&a, &secret("K"), &value).await.unwrap());
        let (addr, _) = vaults.vault(&a.name);
        assert!(addr.send(super::super::actor::Crash).await.is_err());
        assert_eq!(vaults.open(&a, &secret("K"), &sealed).await, Ok(value));
        assert_eq!(vaults.info()[0].restarts, 1);
    }

    #[actix::test]
    async fn stopped_vaults_return_an_error() {
        let vaults = setup(VaultOptions::default());
        let a = entry(&vaults, "aa");
        vaults.stop();
        let value = Zeroizing::new(b"v".to_vec());
        let result = vaults.seal(&a, &secret("K"), &value).await;
        assert!(matches!(result, Err(VaultError::Unavailable(_))));
    }
}
