//! Stores the entries of one URL, which has one for each function, version and caller that must not share.
//!
//! The script's own key holds a random *generation*, and an entry is valid only if it starts with that generation.
//! Removing the generation therefore deletes all entries of the URL at once.

use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_cluster::live::{Change, ChangeResult, LiveKey, LiveMap, LiveValue, MapKind};
use orama_proto::Namespace;
use uuid::Uuid;

use crate::cache::{CALL_TIMEOUT, Cache, CacheError, as_bytes};

/// Nodes of 0.3.23 accept only a generation that begins like this.
const GENERATION_START: &str = r#"{"vary":"orama-generation","id":""#;
/// The longest TTL of a response.
const GENERATION_TTL: Duration = Duration::from_secs(365 * 86_400);

/// The entries of one URL.
pub(super) struct Entries<'a> {
    cache: &'a Cache,
    generation_key: LiveKey,
    map: LiveMap,
    deadline: Instant,
}

impl<'a> Entries<'a> {
    pub(super) async fn open(
        cache: &'a Cache,
        namespace: &Namespace,
        script_key: &str,
    ) -> Result<Self, CacheError> {
        let deadline = Instant::now() + CALL_TIMEOUT;
        let database = cache
            .0
            .sql
            .database(namespace, deadline)
            .await
            .map_err(CacheError::Namespace)?;
        Ok(Self {
            cache,
            generation_key: LiveMap::new(&database, MapKind::Responses, "").key(script_key),
            map: LiveMap::new(&database, MapKind::Responses, "scoped"),
            deadline,
        })
    }

    /// The most recently stored of the entries with these keys.
    pub(super) async fn read(&self, keys: &[String]) -> Result<Option<Bytes>, CacheError> {
        let mut all_keys = vec![self.generation_key.clone()];
        all_keys.extend(keys.iter().map(|key| self.map.key(key)));
        let mut values = self
            .cache
            .0
            .live
            .get(all_keys, self.deadline)
            .await?
            .into_iter()
            .map(|value| value.map(as_bytes));
        let generation = values.next().flatten();
        let newest = values
            .flatten()
            .filter_map(|entry| decode(generation.as_deref()?, &entry))
            .max_by_key(|(stored_at, _)| *stored_at)
            .map(|(_, value)| value);
        let counted = newest.clone().map(LiveValue::bytes);
        self.cache.0.metrics.read(&[counted]);
        Ok(newest)
    }

    pub(super) async fn store(
        &self,
        key: &str,
        value: &[u8],
        ttl: Duration,
    ) -> Result<(), CacheError> {
        let Some(generation) = self.generation().await? else {
            return Ok(());
        };
        let stored_at = jiff::Timestamp::now().as_microsecond().to_be_bytes();
        let put = Change::Put {
            key: self.map.key(key),
            value: LiveValue::bytes([&generation[..], &stored_at[..], value].concat()),
            ttl: Some(ttl),
        };
        self.cache.change(put, self.deadline).await.map(drop)
    }

    /// Returns whether anything was stored since the last deletion.
    pub(super) async fn delete_all(&self) -> Result<bool, CacheError> {
        let remove = Change::Remove(self.generation_key.clone());
        let result = self.cache.change(remove, self.deadline).await?;
        Ok(result == ChangeResult::Removed(true))
    }

    /// The current generation, which is created if needed. `None` if it was deleted meanwhile.
    async fn generation(&self) -> Result<Option<Bytes>, CacheError> {
        let found = self.read_generation_key().await?;
        if found.is_some() {
            return Ok(found);
        }
        let created = Bytes::from(format!("{GENERATION_START}{}\"}}\n", Uuid::new_v4()));
        let change = Change::PutIfAbsent {
            key: self.generation_key.clone(),
            value: LiveValue::bytes(created.clone()),
            ttl: Some(GENERATION_TTL),
        };
        if self.cache.change(change, self.deadline).await? == ChangeResult::Exists {
            return self.read_generation_key().await;
        }
        Ok(Some(created))
    }

    async fn read_generation_key(&self) -> Result<Option<Bytes>, CacheError> {
        let keys = vec![self.generation_key.clone()];
        let mut values = self.cache.0.live.get(keys, self.deadline).await?;
        Ok(values.pop().flatten().map(as_bytes))
    }
}

/// The time and the value of an entry, if it belongs to this generation.
fn decode(generation: &[u8], entry: &Bytes) -> Option<(i64, Bytes)> {
    let (stored_at, value) = entry.strip_prefix(generation)?.split_first_chunk()?;
    Some((i64::from_be_bytes(*stored_at), entry.slice_ref(value)))
}
