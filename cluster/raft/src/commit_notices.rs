//! Tells followers what is committed with fewer messages.
//!
//! After each commit, openraft sends every follower an append without entries: a *commit notice*. For a single client,
//! notices and their responses are half of all messages, and the next append waits for them. So the leader delays a
//! notice, and drops it if an append follows. A follower that waits for a commit learns it from the leader's response.

use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use orama_proto::{GroupId, NodeId};
use tokio::time::{Instant, timeout, timeout_at};

use super::group::Group;
use super::types::{Position, Types, VoteRecord};
use super::wire::Append;

/// Longer than a client on the same network takes to send its next write.
const DELAY: Duration = Duration::from_millis(3);

/// Metadata is written rarely and read without asking the leader, so its notices are never delayed.
pub(super) fn are_delayed(group: GroupId) -> bool {
    group != GroupId::META
}

/// Replaces a notice with the request that follows it within [`DELAY`], if `may_delay` is set. openraft lets a
/// transport merge requests. The first request is never delayed, because it may be a heartbeat or a probe.
pub(super) fn merge(
    requests: impl Stream<Item = AppendEntriesRequest<Types>> + Unpin,
    may_delay: bool,
) -> impl Stream<Item = AppendEntriesRequest<Types>> {
    stream::unfold(
        requests.enumerate().fuse(),
        move |mut requests| async move {
            let (number, mut request) = requests.next().await?;
            if number > 0 && may_delay {
                let deadline = Instant::now() + DELAY;
                while request.entries.is_empty()
                    && let Ok(Some((_, next))) = timeout_at(deadline, requests.next()).await
                {
                    request = next;
                }
            }
            Some((request, requests))
        },
    )
}

impl Group {
    /// Handles a commit position from a response of `leader` like a heartbeat that claims no matching entry. openraft
    /// then applies only the entries that appends of this leader have shown to match its log.
    pub(super) async fn learn_commit(&self, leader: NodeId, commit: Position) {
        let vote = self.inner.raft.metrics().borrow_watched().vote;
        let is_from_own_leader = vote.committed
            && vote.leader_id.node_id == leader.0
            && (commit.term, commit.leader) == (vote.leader_id.term, leader.0);
        if !is_from_own_leader || !self.inner.leader_contact.advance(commit.index) {
            return;
        }
        let notice = Append {
            vote: VoteRecord::from(&vote),
            prev: None,
            entries: Vec::new(),
            commit: Some(commit),
        };
        // A failure is harmless, because the leader's own notice follows.
        let _ = timeout(DELAY, Box::pin(self.serve_append(notice))).await;
    }
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::*;
    use crate::types::RaftEntry;

    /// The numbers of the first three requests that are sent, of a stream that stays open.
    async fn sent(have_entries: &[bool], may_delay: bool) -> Vec<u64> {
        let requests = (0..).zip(have_entries).map(|(index, has_entry)| {
            let log_id = Position {
                term: 1,
                leader: 1,
                index,
            }
            .into();
            let payload = EntryPayload::Blank;
            AppendEntriesRequest {
                vote: VoteRecord::new(1, 1, true).into(),
                prev_log_id: None,
                entries: Vec::from_iter(has_entry.then_some(RaftEntry { log_id, payload })),
                leader_commit: Some(log_id),
            }
        });
        let merged = merge(stream::iter(requests).chain(stream::pending()), may_delay);
        merged
            .map(|it| it.leader_commit.unwrap().index)
            .take(3)
            .collect()
            .await
    }

    #[tokio::test]
    async fn a_later_request_replaces_a_notice_if_it_may_be_delayed() {
        let have_entries = [false, false, true, false, false];
        assert_eq!(sent(&have_entries, true).await, [0, 2, 4]);
        assert_eq!(sent(&have_entries, false).await, [0, 1, 2]);
    }
}
