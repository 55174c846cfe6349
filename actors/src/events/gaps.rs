//! Tells subscribers that they may have missed messages that are stored.
//!
//! A write with an unknown outcome may commit after they have caught up. So they get a second notice, once a later
//! write has committed.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_cluster::pubsub::{Message, MessageKind, PubSub};
use orama_proto::{Namespace, RequestId, Topic};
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

#[derive(Clone)]
pub(super) struct Gaps {
    pubsub: PubSub,
    sql: Sql,
    /// A namespace has an entry while its task runs.
    unsettled: Arc<Mutex<HashMap<Namespace, BTreeSet<Topic>>>>,
}

impl Gaps {
    pub(super) fn new(pubsub: PubSub, sql: Sql) -> Self {
        Self {
            pubsub,
            sql,
            unsettled: Arc::default(),
        }
    }

    pub(super) async fn report(&self, namespace: &Namespace, topics: BTreeSet<Topic>) {
        self.notify(namespace, &topics).await;
        let mut unsettled = self.unsettled.lock();
        let waiting = unsettled.entry(namespace.clone()).or_insert_with(|| {
            tokio::spawn(self.clone().repeat_notices(namespace.clone()));
            BTreeSet::new()
        });
        let room = TOPICS_MAX - waiting.len();
        waiting.extend(topics.into_iter().take(room));
    }

    async fn repeat_notices(self, namespace: Namespace) {
        while let Some(topics) = self.take_unsettled(&namespace) {
            let deadline = Instant::now() + SETTLE_TIMEOUT;
            while !self.write_barrier(&namespace).await && Instant::now() < deadline {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            self.notify(&namespace, &topics).await;
        }
    }

    fn take_unsettled(&self, namespace: &Namespace) -> Option<BTreeSet<Topic>> {
        let mut unsettled = self.unsettled.lock();
        let topics = std::mem::take(unsettled.get_mut(namespace)?);
        if topics.is_empty() {
            unsettled.remove(namespace);
            return None;
        }
        Some(topics)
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
