//! Starts a group: configures openraft, and connects it to the log, the state machine and the network.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use openraft::storage::RaftLogStorageExt;
use openraft::{Config, EntryPayload, Membership, Raft, SnapshotPolicy};
use orama_proto::{GroupId, NodeId};
use tokio::sync::watch;

use super::acknowledgements::AckTracker;
use super::divergence::History;
use super::fault::{HaltReason, OpenFault, StorageFault};
use super::freshness::LeaderContact;
use super::group::{Group, GroupOptions, Inner, Shared};
use super::groups::StartMode;
use super::log::GroupLog;
use super::machine::{GroupMachine, Published};
use super::network::Network;
use super::quorum_contact::QuorumContact;
use super::read::Readers;
use super::receive::Incoming;
use super::recover::{Recovered, Storage};
use super::timing::Timing;
use super::types::{Position, RaftEntry};
use super::watch::Observer;

/// The capacity of openraft's proposal queue. Further proposals wait.
const PROPOSAL_QUEUE_LEN: u64 = 4096;

/// Initializes the log of a new group with the entry that makes this node its only member.
///
/// `Raft::initialize` writes the same entry, but starts an election before it is durable, which usually logs a spurious
/// warning. A crash between this entry and the election is safe, because every startup campaigns.
pub(super) async fn initialize_log(mut log: GroupLog, node: NodeId) -> io::Result<()> {
    let members = BTreeSet::from([node.0]);
    let first = Position {
        term: 0,
        leader: node.0,
        index: 0,
    };
    let entry = RaftEntry {
        log_id: first.into(),
        payload: EntryPayload::Membership(Membership::new_with_defaults(
            vec![members.clone()],
            members,
        )),
    };
    log.blocking_append([entry]).await.map_err(io::Error::other)
}

fn config(
    id: GroupId,
    options: &GroupOptions,
    has_disk_machine: bool,
) -> Result<Arc<Config>, StorageFault> {
    // A disk machine decides when a snapshot is due.
    let snapshot_policy = if has_disk_machine {
        SnapshotPolicy::Never
    } else {
        SnapshotPolicy::LogsSinceLast(options.snapshot_every.max(1))
    };
    let timing = Timing::new(options.heartbeat);
    let millis = |time: Duration| time.as_millis() as u64;
    let [election_timeout_min, election_timeout_max] = timing.election().map(millis);
    Config {
        cluster_name: id.to_string(),
        heartbeat_interval: millis(timing.heartbeat),
        election_timeout_min,
        election_timeout_max,
        // `Group::campaign` enables elections, once this node may vote.
        enable_elect: false,
        enable_pre_vote: Some(true),
        // A restarted leader must be elected again, so that its first entry commits its whole log. openraft's
        // own campaign at startup would skip the pre-vote and our permission to vote.
        enable_leader_restore: Some(false),
        // A leader without responses from a quorum pauses its heartbeats, so that the followers that still receive them
        // elect a new leader.
        quorum_loss_probe_interval: Some(millis(timing.silence())),
        // Without this, the leader panics when a replica has lost synced entries, instead of replicating them again.
        allow_log_reversion: Some(true),
        snapshot_policy,
        // The observer purges the log instead, up to the older of two snapshots. A replica that was briefly offline
        // then catches up from the log and needs no snapshot.
        max_in_snapshot_log_to_keep: u64::MAX,
        max_payload_entries: 1024,
        api_channel_size: Some(PROPOSAL_QUEUE_LEN),
        ..Config::default()
    }
    .validate()
    .map(Arc::new)
    .map_err(|e| StorageFault::start(id, e))
}

impl Group {
    /// Starts a group over its recovered storage. See [`super::Groups::start`].
    pub(super) async fn start(
        storage: &Storage,
        shared: Shared,
        id: GroupId,
        recovered: Recovered,
        options: &GroupOptions,
        mode: StartMode,
    ) -> Result<Self, OpenFault> {
        let start = Instant::now();
        let node = shared.node;
        shared.metrics.begin(&id.to_string());
        if recovered.rebuilt {
            let labels = [id.to_string()];
            shared.metrics.rebuilds.with_label_values(&labels).inc();
        }
        let pristine = recovered.log.is_pristine();
        if pristine && mode == StartMode::Bootstrap {
            initialize_log(recovered.log.clone(), node)
                .await
                .map_err(|e| StorageFault::start(id, e))?;
        }
        let (_, last) = recovered.log.ends();
        let history = History::new(recovered.log.clone(), storage.paths.snapshots.clone());
        let acks = Arc::<AckTracker>::default();
        let published = Arc::new(Published {
            pool: shared.pool.clone(),
            is_starting: AtomicBool::new(true),
            ..Published::default()
        });
        let halt = HaltReason::default();
        let snapshot_dir = storage.paths.snapshots.clone();
        let driver = recovered.store.driver();
        let backend = recovered.store.backend();
        let incoming = Incoming::new(&snapshot_dir, id);
        let machine = GroupMachine {
            group: id,
            store: recovered.store,
            snapshots: Arc::clone(&recovered.snapshots),
            snapshot_dir,
            log: recovered.log.clone(),
            published: Arc::clone(&published),
            acks: Arc::clone(&acks),
            halt: halt.clone(),
            metrics: shared.metrics.clone(),
        };
        machine.publish();
        let network = Network {
            group: id,
            node,
            links: shared.links.clone(),
            is_suspended: Arc::clone(&shared.is_suspended),
            metrics: shared.metrics.clone(),
            driver: driver.clone(),
            acks: Arc::clone(&acks),
            published: Arc::clone(&published),
        };
        let config = config(id, options, driver.is_some())?;
        let log = recovered.log.clone();
        let raft = Raft::new(node.0, config, network, recovered.log, machine)
            .await
            .map_err(|e| StorageFault::start(id, e))?;
        published.is_starting.store(false, Ordering::Release);
        let disk = storage.paths.log.parent();
        let metrics = &shared.metrics;
        let label = id.to_string();
        let reads_confirmed = metrics.reads.with_label_values(&[label.as_str(), "ok"]);
        let read_rounds = metrics.read_rounds.with_label_values(&[label]);
        let inner = Inner {
            id,
            shared,
            raft,
            halt,
            log_halt: storage.log.halt().clone(),
            published,
            history,
            acks,
            disk: disk.map_or_else(PathBuf::new, PathBuf::from),
            backend,
            driver,
            readers: Readers::default(),
            weak: Readers::default(),
            has_grown: AtomicBool::new(false),
            reads_confirmed,
            read_rounds,
            leader_contact: LeaderContact::default(),
            quorum: QuorumContact::new(),
            timing: Timing::new(options.heartbeat),
            incoming,
            snapshots: recovered.snapshots,
            views: watch::Sender::new(0),
            rejecting_entries: AtomicBool::new(false),
            transfer_term: AtomicU64::new(0),
            stopping: Arc::default(),
        };
        let group = Self {
            inner: Arc::new(inner),
        };
        Observer::spawn(&group, log);
        group.stop_when_a_queue_fails();
        if let Err(error) = group
            .campaign(last.map(|l| l.index), options.ready_within)
            .await
        {
            group.shutdown().await;
            return Err(error);
        }
        tracing::info!(
            group = %id,
            index = group.applied_index(),
            millis = start.elapsed().as_millis() as u64,
            "the Raft group started"
        );
        Ok(group)
    }

    /// Shuts openraft down when an apply queue fails. openraft cannot notice the failure itself, because its `apply`
    /// call has already returned.
    fn stop_when_a_queue_fails(&self) {
        let mut failure = self.inner.published.queues.failure.subscribe();
        let inner = Arc::downgrade(&self.inner);
        tokio::spawn(async move {
            let has_failed = failure.wait_for(Option::is_some).await.is_ok();
            if let Some(inner) = inner.upgrade().filter(|_| has_failed) {
                // The queue has logged the cause.
                let _ = inner.raft.shutdown().await;
            }
        });
    }
}
