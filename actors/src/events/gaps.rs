//! Tells subscribers that they may have missed messages that are stored.
//!
//! A write with an unknown outcome may commit after they have caught up. So they get a second notice, once a later
//! write has committed.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_cluster::MetaStore;
use orama_cluster::pubsub::{Message, MessageKind, PubSub};
use orama_proto::{Namespace, RequestId, Timestamp, Topic};
use parking_lot::Mutex;
use serde_json::json;

use super::queue::statements;
use crate::database::tables::Headroom;
use crate::database::{Sql, SqlCaller};

/// How many topics of a namespace wait for their second notice.
const TOPICS_MAX: usize = 10_000;
const SETTLE_TIMEOUT: Duration = Duration::from_secs(3_600);
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A namespace with its creation time, which its own equality ignores.
type Key = (Namespace, Option<Timestamp>);

fn key(namespace: &Namespace) -> Key {
    (namespace.clone(), namespace.binding())
}

/// The topics that wait for their second notice. A namespace has an entry while its task runs.
#[derive(Default)]
struct Unsettled(HashMap<Key, BTreeSet<Topic>>);

impl Unsettled {
    /// Returns whether the namespace needs a task.
    fn add(&mut self, namespace: &Namespace, topics: BTreeSet<Topic>) -> bool {
        let is_new = !self.0.contains_key(&key(namespace));
        let waiting = self.0.entry(key(namespace)).or_default();
        let room = TOPICS_MAX - waiting.len();
        waiting.extend(topics.into_iter().take(room));
        is_new
    }

    fn take(&mut self, namespace: &Namespace) -> Option<BTreeSet<Topic>> {
        let topics = std::mem::take(self.0.get_mut(&key(namespace))?);
        if topics.is_empty() {
            self.0.remove(&key(namespace));
            return None;
        }
        Some(topics)
    }
}

#[derive(Clone)]
pub(super) struct Gaps {
    pubsub: PubSub,
    sql: Sql,
    meta: MetaStore,
    unsettled: Arc<Mutex<Unsettled>>,
}

impl Gaps {
    pub(super) fn new(pubsub: PubSub, sql: Sql, meta: MetaStore) -> Self {
        Self {
            pubsub,
            sql,
            meta,
            unsettled: Arc::default(),
        }
    }

    pub(super) async fn report(&self, namespace: &Namespace, topics: BTreeSet<Topic>) {
        self.notify(namespace, &topics).await;
        if self.unsettled.lock().add(namespace, topics) {
            tokio::spawn(self.clone().repeat_notices(namespace.clone()));
        }
    }

    async fn repeat_notices(self, namespace: Namespace) {
        let take = || self.unsettled.lock().take(&namespace);
        while let Some(topics) = take() {
            let deadline = Instant::now() + SETTLE_TIMEOUT;
            while !self.write_barrier(&namespace).await
                && self.meta.namespace(&namespace).is_some()
                && Instant::now() < deadline
            {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            self.notify(&namespace, &topics).await;
        }
    }

    /// A read would not do, because it does not wait for entries that are still uncommitted.
    async fn write_barrier(&self, namespace: &Namespace) -> bool {
        let request_id = RequestId::random();
        let caller = SqlCaller::new(namespace, &request_id);
        let ops = vec![statements::next_sequence()];
        let deadline = Instant::now() + WRITE_TIMEOUT;
        self.sql
            .execute_internal(caller, ops, Headroom::None, deadline)
            .await
            .is_ok()
    }

    async fn notify(&self, namespace: &Namespace, topics: &BTreeSet<Topic>) {
        let notice = |topic: &Topic| Message {
            data: json!({"_orama": "pubsub.dropped", "topic": topic, "count": 0})
                .to_string()
                .into(),
            topic: topic.clone(),
            kind: MessageKind::Event,
        };
        let notices = topics.iter().map(notice).collect();
        // This fails only for a deleted namespace.
        let _ = self.pubsub.publish(namespace, notices).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_name_gets_its_own_task_and_topics() {
        let [old, new] = [1, 2].map(|at| Namespace::parse("shop").unwrap().bound_to(Timestamp(at)));
        let topics = |name| BTreeSet::from([Topic::parse(name).unwrap()]);
        let mut unsettled = Unsettled::default();
        assert!(unsettled.add(&old, topics("a")));
        assert!(unsettled.add(&new, topics("b")));
        assert!(!unsettled.add(&new, topics("b")));
        assert_eq!(unsettled.take(&old), Some(topics("a")));
        assert_eq!(unsettled.take(&old), None);
        assert_eq!(unsettled.take(&new), Some(topics("b")));
    }
}
