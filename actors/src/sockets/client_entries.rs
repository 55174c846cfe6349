//! The ephemeral state that a client has set. Its node tracks the entries, because only that node sees the disconnect.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

use orama_cluster::live::{Change, ChangeResult, LiveMap, LiveValue, MapKind};
use orama_proto::host_error::{HostError, HostErrorCode};
use orama_proto::limits::{
    EPHEMERAL_KEY_MAX_BYTES, EPHEMERAL_KEYS_MAX, EPHEMERAL_PAYLOAD_MAX_BYTES,
    EPHEMERAL_TTL_MAX_SECS, EPHEMERAL_TTL_SECS,
};
use orama_proto::{GroupId, Namespace, Topic};

use super::{Client, Inner, LIVE_STATE_TIMEOUT};
use crate::errors;

/// An expired entry counts against the key limit for this long, to allow for clock skew and replication delay.
const CLOCK_DIFFERENCE_MAX: Duration = Duration::from_secs(5);

/// The entries of a client, and the live state groups that have held any of them.
#[derive(Default)]
pub(super) struct ClientEntries {
    /// The entries with the times at which they expire.
    entries: HashMap<(Topic, String), Instant>,
    groups: BTreeSet<GroupId>,
    /// The client's presence on a topic, which is renewed regularly.
    pub(super) presence: Option<Change>,
    closed: bool,
}

impl ClientEntries {
    /// Records a group before an entry is set in it. Fails after a disconnect, because the entry would never be
    /// removed.
    pub(super) fn record_group(&mut self, group: GroupId) -> Result<(), HostError> {
        if self.closed {
            return Err(HostError::new(
                HostErrorCode::NotFound,
                "the client is gone",
            ));
        }
        self.groups.insert(group);
        Ok(())
    }

    /// Allows no further entries. Returns the groups that may still have some.
    pub(super) fn close(&mut self) -> BTreeSet<GroupId> {
        self.closed = true;
        self.presence = None;
        self.entries.clear();
        std::mem::take(&mut self.groups)
    }

    /// Checks the limit on a client's keys. Replacing an existing entry is always allowed.
    fn check_key_limit(&mut self, entry: &(Topic, String)) -> Result<(), HostError> {
        if self.entries.len() >= EPHEMERAL_KEYS_MAX && !self.entries.contains_key(entry) {
            let now = Instant::now();
            self.entries
                .retain(|_, expires_at| *expires_at + CLOCK_DIFFERENCE_MAX > now);
            if self.entries.len() >= EPHEMERAL_KEYS_MAX {
                let message = format!("a client may have {EPHEMERAL_KEYS_MAX} keys");
                return Err(HostError::new(HostErrorCode::RateLimited, message));
            }
        }
        Ok(())
    }
}

pub(super) const RESERVED: &str = "topics that begin with _orama/ are reserved for the platform";

/// Checks that a topic can be the name of a map.
pub(super) fn check_map_name(topic: &Topic) -> Result<(), HostError> {
    if topic.is_reserved() {
        return Err(HostError::invalid(RESERVED));
    }
    if topic.as_str().contains('\0') {
        return Err(HostError::invalid("the topic has a NUL"));
    }
    Ok(())
}

impl Inner {
    pub(super) async fn map(
        &self,
        namespace: &Namespace,
        kind: MapKind,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<LiveMap, HostError> {
        check_map_name(topic)?;
        let database = self
            .sql
            .database(namespace, deadline)
            .await
            .map_err(|error| HostError::from(&error))?;
        Ok(LiveMap::new(&database, kind, topic.as_str()))
    }

    /// Sets an entry and makes the client its owner.
    pub(super) async fn set(
        &self,
        client: &Client,
        topic: Topic,
        key: String,
        payload: Vec<u8>,
        ttl_ms: i64,
    ) -> Result<(), HostError> {
        if key.is_empty() || key.len() > EPHEMERAL_KEY_MAX_BYTES {
            let bytes = key.len();
            return Err(HostError::invalid(format!(
                "a key has 1 to {EPHEMERAL_KEY_MAX_BYTES} bytes, not {bytes}"
            )));
        }
        if payload.len() > EPHEMERAL_PAYLOAD_MAX_BYTES {
            let bytes = payload.len();
            return Err(HostError::too_large(format!(
                "the payload has {bytes} bytes, the limit is {EPHEMERAL_PAYLOAD_MAX_BYTES}"
            )));
        }
        let ttl = match u64::try_from(ttl_ms) {
            Ok(0) | Err(_) => Duration::from_secs(EPHEMERAL_TTL_SECS),
            Ok(ms) => Duration::from_millis(ms).min(Duration::from_secs(EPHEMERAL_TTL_MAX_SECS)),
        };
        let deadline = Instant::now() + LIVE_STATE_TIMEOUT;
        let map = self
            .map(&client.namespace, MapKind::Ephemeral, &topic, deadline)
            .await?;
        // Hold the lock until the entry is set, so that a concurrent disconnect waits and then removes the entry.
        let mut owned = client.owned.lock().await;
        let entry = (topic, key);
        owned.check_key_limit(&entry)?;
        owned.record_group(self.cluster.live().group_with(&map))?;
        let change = Change::Own {
            key: map.key(&entry.1),
            value: LiveValue::bytes(payload),
            ttl: Some(ttl),
            client: client.id,
        };
        let result = self.cluster.live().change(change, deadline).await;
        owned.entries.insert(entry, Instant::now() + ttl);
        match result.map_err(|error| errors::live(&error))? {
            ChangeResult::OutOfMemory => Err(HostError::new(
                HostErrorCode::StorageQuotaExceeded,
                "the namespace's memory for client state is full",
            )),
            _ => Ok(()),
        }
    }

    /// Removes an entry if it belongs to the client.
    pub(super) async fn clear(
        &self,
        client: &Client,
        topic: Topic,
        key: String,
    ) -> Result<(), HostError> {
        let deadline = Instant::now() + LIVE_STATE_TIMEOUT;
        let map = self
            .map(&client.namespace, MapKind::Ephemeral, &topic, deadline)
            .await?;
        let mut owned = client.owned.lock().await;
        let disown = Change::Disown {
            key: map.key(&key),
            client: client.id,
        };
        let cleared = self.cluster.live().change(disown, deadline).await;
        cleared.map_err(|error| errors::live(&error))?;
        owned.entries.remove(&(topic, key));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_limit_counts_only_unexpired_entries() {
        let topic = Topic::parse("room").unwrap();
        let entry = |n: usize| (topic.clone(), n.to_string());
        let mut owned = ClientEntries::default();
        let later = Instant::now() + Duration::from_secs(60);
        for n in 0..EPHEMERAL_KEYS_MAX {
            owned.check_key_limit(&entry(n)).unwrap();
            owned.entries.insert(entry(n), later);
        }
        assert!(owned.check_key_limit(&entry(0)).is_ok());
        let rejected = owned.check_key_limit(&entry(EPHEMERAL_KEYS_MAX));
        assert_eq!(rejected.unwrap_err().message, "a client may have 256 keys");
        let long_ago = Instant::now() - CLOCK_DIFFERENCE_MAX;
        owned.entries.insert(entry(7), long_ago);
        assert!(owned.check_key_limit(&entry(EPHEMERAL_KEYS_MAX)).is_ok());
        owned.close();
        assert!(owned.entries.is_empty() && owned.closed);
    }
}
