//! Ordered events: invocations with a key, and workflow runs. SQL triggers keep their order. This file makes sure that
//! only one node starts them, and that it has seen all that earlier leaders did.

use std::sync::atomic::Ordering;

use orama_proto::RequestId;
use orama_proto::sql::{DatabaseId, ReadLevel, SqlError};
use serde::Deserialize;

use super::Inner;
use super::due::{DueEvents, Wanted};
use super::event::Event;
use super::queue::integer;
use super::serve::DatabaseServer;
use crate::database::platform_op;

/// The `source` of an ordered event. Its `topic` is the key, or the run's id.
pub(super) const ORDERED: &str = "ordered";

pub(super) const DISPATCH: &str = "SELECT owner, epoch, timers, (SELECT min(due) FROM _orama_timers) AS next_timer \
    FROM _orama_dispatch";

/// The row of [`DISPATCH`]. A database has it once it has used delays, keys or workflows.
#[derive(Default, Deserialize)]
pub(super) struct Dispatch {
    /// The process that has started ordered events last.
    owner: u64,
    /// Increases with every change of the owner.
    epoch: u64,
    pub(super) timers: u64,
    pub(super) next_timer: Option<u64>,
}

impl Inner {
    /// Reads the due events, and gives the ordered ones their epoch.
    pub(super) async fn due_in_order(
        &self,
        database: &DatabaseId,
        server: &DatabaseServer,
        wanted: &Wanted<'_>,
    ) -> Result<DueEvents, SqlError> {
        let mut has_claimed = false;
        loop {
            let is_current = server.has_ordered.load(Ordering::Relaxed);
            let level = match is_current {
                true => ReadLevel::Linearizable,
                false => ReadLevel::None,
            };
            let mut due = self.queue.due(&database.namespace, wanted, level).await?;
            if !due.events.iter().any(Event::is_ordered) {
                return Ok(due);
            }
            if !is_current {
                // A new leader may not have applied all results yet.
                server.has_ordered.store(true, Ordering::Relaxed);
            } else if due.dispatch.owner == self.owner {
                let ordered = due.events.iter_mut().filter(|event| event.is_ordered());
                ordered.for_each(|event| event.epoch = Some(due.dispatch.epoch));
                return Ok(due);
            } else {
                let group = self.meta.group_of(database);
                let leads = group.is_some_and(|group| self.data.led().contains(&group));
                if std::mem::replace(&mut has_claimed, true) || !leads {
                    return Err(SqlError::invalid("another node has taken over the queue"));
                }
                self.claim(database).await?;
            }
        }
    }

    /// Supersedes the attempts that other nodes have started.
    async fn claim(&self, database: &DatabaseId) -> Result<(), SqlError> {
        let sql = "UPDATE _orama_dispatch SET owner = ?1, epoch = epoch + 1 WHERE owner <> ?1";
        let ops = vec![platform_op(sql, vec![integer(self.owner)])];
        self.queue
            .commit_in(database, &RequestId::random(), ops)
            .await
    }
}
