//! The vault of one namespace: an actor that briefly caches its unwrapped data key.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use actix::{Actor, AsyncContext, Context, Handler, Message, Supervised};
use orama_cluster::NamespaceEntry;
use orama_proto::SecretName;
use orama_proto::sealed::{SealedValue, WrappedKey};
use zeroize::Zeroizing;

use super::VaultError;
use super::data_keys::DataKeys;
use super::master::MasterKeys;

/// The maximum number of messages in the queue of one vault. Further senders wait.
pub(super) const MAILBOX: usize = 256;

/// The state of a vault that the handle can read without sending a message.
#[derive(Debug, Default)]
pub(super) struct Stats {
    pub(super) waiting: AtomicU64,
    pub(super) handled: AtomicU64,
    pub(super) restarts: AtomicU64,
    pub(super) unlocked: AtomicBool,
}

/// The data key, while it is in use.
#[derive(Default)]
struct KeySlot(Option<CachedKey>);

struct CachedKey {
    /// The wrapped key that it was made from. This changes with a rotation, and when the namespace is deleted
    /// and created again.
    wrapped: WrappedKey,
    key: DataKeys,
    last_used: Instant,
}

impl KeySlot {
    fn key(
        &mut self,
        masters: &MasterKeys,
        entry: &NamespaceEntry,
        now: Instant,
    ) -> Result<&DataKeys, VaultError> {
        let cached = match self.0.take() {
            Some(cached) if cached.wrapped == entry.data_key => CachedKey {
                last_used: now,
                ..cached
            },
            _ => CachedKey {
                wrapped: entry.data_key.clone(),
                key: DataKeys::unwrap(masters, &entry.name, &entry.data_key)?,
                last_used: now,
            },
        };
        Ok(&self.0.insert(cached).key)
    }

    /// Drops and zeroizes the key if it has been unused for `idle`. Otherwise returns the time until it expires.
    fn expire(&mut self, idle: Duration, now: Instant) -> Option<Duration> {
        let unused = now.duration_since(self.0.as_ref()?.last_used);
        let remaining = idle
            .checked_sub(unused)
            .filter(|remaining| !remaining.is_zero());
        if remaining.is_none() {
            self.0 = None;
        }
        remaining
    }
}

/// The actor. Other modules use it through [`super::Vaults`] only.
pub(super) struct Vault {
    masters: MasterKeys,
    slot: KeySlot,
    idle: Duration,
    has_expiry_timer: bool,
    stats: Arc<Stats>,
}

impl Vault {
    pub(super) fn new(masters: MasterKeys, idle: Duration, stats: Arc<Stats>) -> Self {
        Self {
            masters,
            slot: KeySlot::default(),
            idle,
            has_expiry_timer: false,
            stats,
        }
    }

    fn key(
        &mut self,
        entry: &NamespaceEntry,
        ctx: &mut Context<Self>,
    ) -> Result<&DataKeys, VaultError> {
        self.stats.handled.fetch_add(1, Ordering::Relaxed);
        if !self.has_expiry_timer {
            self.has_expiry_timer = true;
            ctx.run_later(self.idle, Self::check_expiry);
        }
        self.stats.unlocked.store(true, Ordering::Relaxed);
        self.slot.key(&self.masters, entry, Instant::now())
    }

    fn check_expiry(&mut self, ctx: &mut Context<Self>) {
        match self.slot.expire(self.idle, Instant::now()) {
            Some(remaining) => {
                ctx.run_later(remaining, Self::check_expiry);
            }
            None => self.lock(),
        }
    }

    fn lock(&mut self) {
        self.slot = KeySlot::default();
        self.has_expiry_timer = false;
        self.stats.unlocked.store(false, Ordering::Relaxed);
    }
}

impl Actor for Vault {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.set_mailbox_capacity(MAILBOX);
    }
}

impl Supervised for Vault {
    fn restarting(&mut self, _: &mut Self::Context) {
        self.lock();
        self.stats.restarts.fetch_add(1, Ordering::Relaxed);
    }
}

/// Decrypts a value.
#[derive(Message)]
#[rtype(result = "Result<Zeroizing<Vec<u8>>, VaultError>")]
pub(super) struct Decrypt {
    pub(super) entry: Arc<NamespaceEntry>,
    pub(super) name: SecretName,
    pub(super) sealed: Arc<SealedValue>,
}

impl Handler<Decrypt> for Vault {
    type Result = Result<Zeroizing<Vec<u8>>, VaultError>;
    fn handle(&mut self, message: Decrypt, ctx: &mut Self::Context) -> Self::Result {
        let key = self.key(&message.entry, ctx)?;
        key.open(&message.entry.name, &message.name, &message.sealed)
    }
}

/// Encrypts a value.
#[derive(Message)]
#[rtype(result = "Result<SealedValue, VaultError>")]
pub(super) struct Encrypt {
    pub(super) entry: Arc<NamespaceEntry>,
    pub(super) name: SecretName,
    pub(super) value: Zeroizing<Vec<u8>>,
}

impl Handler<Encrypt> for Vault {
    type Result = Result<SealedValue, VaultError>;
    fn handle(&mut self, message: Encrypt, ctx: &mut Self::Context) -> Self::Result {
        let key = self.key(&message.entry, ctx)?;
        key.seal(&message.entry.name, &message.name, &message.value)
    }
}

/// Drops the data key at once.
#[derive(Message)]
#[rtype(result = "()")]
pub(super) struct DropKey;

impl Handler<DropKey> for Vault {
    type Result = ();
    fn handle(&mut self, _: DropKey, _: &mut Self::Context) {
        // The expiry timer needs no cancelling: it stops when it finds no key.
        self.slot = KeySlot::default();
        self.stats.unlocked.store(false, Ordering::Relaxed);
    }
}

/// Makes a vault panic.
#[cfg(test)]
#[derive(Message)]
#[rtype(result = "()")]
pub(super) struct Crash;

#[cfg(test)]
impl Handler<Crash> for Vault {
    type Result = ();
    fn handle(&mut self, _: Crash, _: &mut Self::Context) {
        panic!("a test brings this vault down");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use orama_proto::{Namespace, Timestamp};

    fn entry(masters: &MasterKeys) -> NamespaceEntry {
        let name = Namespace::parse("default").unwrap();
        NamespaceEntry {
            data_key: DataKeys::generate().wrap(masters, &name).unwrap(),
            name,
            created_at: Timestamp::now(),
        }
    }

    #[test]
    fn data_key_expires_only_when_idle() {
        let masters = MasterKeys::parse(&MasterKeys::generate()).unwrap();
        let entry = entry(&masters);
        let idle = Duration::from_secs(60);
        let start = Instant::now();
        let at = |secs| start + Duration::from_secs(secs);
        let mut slot = KeySlot::default();
        assert_eq!(slot.expire(idle, start), None);
        slot.key(&masters, &entry, at(0)).unwrap();
        assert_eq!(slot.expire(idle, at(20)), Some(Duration::from_secs(40)));
        slot.key(&masters, &entry, at(50)).unwrap();
        assert_eq!(slot.expire(idle, at(60)), Some(Duration::from_secs(50)));
        assert_eq!(slot.expire(idle, at(110)), None);
        assert!(slot.0.is_none());
    }

    #[test]
    fn changed_wrapped_key_is_unwrapped_again() {
        let masters = MasterKeys::parse(&MasterKeys::generate()).unwrap();
        let first = entry(&masters);
        let second = entry(&masters);
        let mut slot = KeySlot::default();
        let first_keys = DataKeys::unwrap(&masters, &first.name, &first.data_key).unwrap();
        let keys = slot.key(&masters, &first, Instant::now()).unwrap();
        assert!(keys.includes_key_of(&first_keys));
        let keys = slot.key(&masters, &second, Instant::now()).unwrap();
        assert!(!keys.includes_key_of(&first_keys));
        let mut bad = first.clone();
        bad.data_key.ciphertext[0] ^= 1;
        assert!(slot.key(&masters, &bad, Instant::now()).is_err());
        assert!(slot.0.is_none());
    }
}
