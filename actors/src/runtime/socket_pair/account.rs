//! Counts the memory of each namespace's socket pairs, so that a crowded node is strict only with those that fill it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use orama_proto::limits::MIB;
use parking_lot::Mutex;

use super::metrics;

/// A node is crowded while all its sockets have more.
pub(super) const NODE_BYTES: usize = 256 * MIB;
/// A namespace that has no more keeps the usual rules on a crowded node.
pub(super) const NAMESPACE_BYTES: usize = 32 * MIB;

/// An entry lasts as long as a pair or a message of its namespace.
static ACCOUNTS: Mutex<BTreeMap<String, Weak<Account>>> = Mutex::new(BTreeMap::new());

pub(super) struct Account {
    namespace: String,
    bytes: AtomicUsize,
}

impl Account {
    pub(super) fn of(namespace: &str) -> Arc<Self> {
        let mut accounts = ACCOUNTS.lock();
        if let Some(account) = accounts.get(namespace).and_then(Weak::upgrade) {
            return account;
        }
        let account = Arc::new(Self {
            namespace: namespace.to_owned(),
            bytes: AtomicUsize::new(0),
        });
        accounts.insert(namespace.to_owned(), Arc::downgrade(&account));
        account
    }

    /// Whether the stricter rules apply to this namespace. `node_bytes` is the memory of all namespaces.
    pub(super) fn is_crowding(&self, node_bytes: usize) -> bool {
        node_bytes > NODE_BYTES && self.bytes.load(Ordering::Relaxed) > NAMESPACE_BYTES
    }

    pub(super) fn count(self: &Arc<Self>, bytes: usize) -> Buffered {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        Buffered {
            account: Arc::clone(self),
            bytes,
            reported: metrics::add_buffered(bytes),
        }
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let mut accounts = ACCOUNTS.lock();
        // A new account may already have replaced this one.
        let entry = accounts.get(&self.namespace);
        if entry.is_some_and(|account| account.strong_count() == 0) {
            accounts.remove(&self.namespace);
        }
    }
}

/// Counts bytes toward the limits for slow readers, until it is dropped.
pub(crate) struct Buffered {
    account: Arc<Account>,
    bytes: usize,
    reported: i64,
}

impl Drop for Buffered {
    fn drop(&mut self) {
        self.account.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        metrics::remove_buffered(self.reported);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_namespace_above_its_share_crowds_a_node() {
        let large = Account::of("large");
        let small = Account::of("small");
        let _share = small.count(NAMESPACE_BYTES);
        let excess = Account::of("large").count(NAMESPACE_BYTES + 1);
        assert!(large.is_crowding(NODE_BYTES + 1));
        assert!(!large.is_crowding(NODE_BYTES));
        assert!(!small.is_crowding(NODE_BYTES + 1));

        drop(excess);
        assert!(!large.is_crowding(NODE_BYTES + 1));
        drop(large);
        assert!(!ACCOUNTS.lock().contains_key("large"));
    }
}
