//! Failover: a new leader finds the most recent replica of its group, and brings the others up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use orama_proto::NodeId;
use tokio::time::Instant;

use super::super::record::Record;
use super::super::replica::Position;
use super::super::wire::{ReplicaCommand, Response};
use super::{Leader, LeaderEnv, LeadershipLost, RETRY_DELAY};

/// How long a new leader waits for a node that has a replica from before the election.
const HOLDERS_TIMEOUT: Duration = Duration::from_secs(10);

impl<S: LeaderEnv> Leader<'_, S> {
    /// Finds the most recent replica from before this leadership, and records which nodes have its state.
    pub(super) async fn take_over(&mut self) -> Result<(), LeadershipLost> {
        let started = Instant::now();
        loop {
            self.still_leads()?;
            let old_record = self.env.record().await?;
            if matches!(&old_record, Some(record) if record.by > self.by) {
                return Err(LeadershipLost);
            }
            let listed = old_record
                .as_ref()
                .map(|record| record.holders.clone())
                .unwrap_or_default();
            // This fences the previous leader. The holders have every change that it acknowledged, and it cannot
            // acknowledge more without changing the record.
            let calls = listed
                .iter()
                .map(|node| self.send_command(*node, &ReplicaCommand::Follow));
            let responses = join_all(calls).await;
            let mut positions = BTreeMap::new();
            let mut unreachable = 0;
            for (node, response) in listed.iter().zip(responses) {
                match response? {
                    Some(Response::At(Some(at))) => {
                        positions.insert(*node, at);
                    }
                    Some(_) => {}
                    None => unreachable += 1,
                }
            }
            let furthest = positions
                .iter()
                .max_by_key(|(_, at)| **at)
                .map(|(node, at)| (*node, *at));
            let holders = match furthest {
                Some((node, at)) => {
                    let is_holder = positions.contains_key(&self.env.me());
                    if !self.catch_up(node, at, is_holder).await? {
                        tokio::time::sleep(RETRY_DELAY).await;
                        continue;
                    }
                    self.sync_holders(&positions, at).await?
                }
                None if unreachable > 0 && started.elapsed() < HOLDERS_TIMEOUT => {
                    tokio::time::sleep(RETRY_DELAY).await;
                    continue;
                }
                None => BTreeSet::from([self.env.me()]),
            };
            let record = Record {
                by: self.by,
                holders,
            };
            if !self.env.replace(old_record.as_ref(), &record).await? {
                continue;
            }
            if furthest.is_none() {
                // Start an empty replica only after the record is updated. Otherwise a later leader could prefer it to
                // the data that other nodes still have.
                let at = Position {
                    by: self.by,
                    frame: 0,
                };
                let reset = self.local.replica.write().reset(self.by, at, true);
                reset.map_err(|_| LeadershipLost)?;
                if listed.len() > 1 {
                    self.metrics.lost.inc();
                    tracing::warn!(holders = ?listed, "no copy of a group's cache is left: it restarts empty");
                }
            }
            self.holders = record.holders;
            return Ok(());
        }
    }

    /// Brings this node's replica up to the most recent position. If the record lists this replica (`is_holder`), it has
    /// every acknowledged change, and is never discarded for a full transfer.
    async fn catch_up(
        &self,
        node: NodeId,
        at: Position,
        is_holder: bool,
    ) -> Result<bool, LeadershipLost> {
        if self.local.replica.read().position() == Some(at) {
            return Ok(true);
        }
        // At most one frame was in flight when the previous leader failed.
        if let Some(Response::Last(Some(frame))) =
            self.send_command(node, &ReplicaCommand::Last).await?
            && self.local.replica.write().apply(self.by, frame).is_ok()
            && self.local.replica.read().position() == Some(at)
        {
            return Ok(true);
        }
        if is_holder {
            return Ok(false);
        }
        // The source cannot change during the transfer, because it follows only this leader.
        let reset = self.local.replica.write().reset(self.by, at, false);
        reset.map_err(|_| LeadershipLost)?;
        let mut after = None;
        loop {
            let command = ReplicaCommand::Chunk(after);
            let response = self.send_command(node, &command).await?;
            let Some(Response::Chunk { chunk, last }) = response else {
                return Ok(false);
            };
            let is_last = last.is_none();
            let filled = self.local.replica.write().fill(self.by, at, chunk, is_last);
            filled.map_err(|_| LeadershipLost)?;
            if is_last {
                return Ok(true);
            }
            after = last;
        }
    }

    /// Sends the last frame to replicas that lack it. Returns the nodes that are then in sync, including this node.
    async fn sync_holders(
        &self,
        positions: &BTreeMap<NodeId, Position>,
        at: Position,
    ) -> Result<BTreeSet<NodeId>, LeadershipLost> {
        let last = self.local.replica.read().last().cloned();
        let mut holders = BTreeSet::from([self.env.me()]);
        for (node, position) in positions {
            let is_in_sync = match &last {
                _ if *position == at => true,
                Some(frame) => {
                    let command = ReplicaCommand::Apply(frame.clone());
                    let response = self.send_command(*node, &command).await?;
                    matches!(response, Some(Response::At(Some(reached))) if reached == at)
                }
                None => false,
            };
            if is_in_sync {
                holders.insert(*node);
            }
        }
        Ok(holders)
    }
}
