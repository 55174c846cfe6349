//! Health by progress: finds a node that is connected, but whose disk or metadata does not keep up.
//!
//! Each node judges itself from memory, and its peers ask for the result. Nothing goes through Raft, which the sick
//! node could not apply.

mod disk_probe;
mod second_cluster;
mod verdict;
mod wrong_clock;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use orama_mesh::Lane;
use orama_proto::NodeId;
use orama_proto::api::NodeFault;
use orama_proto::topology::Topology;
use tokio::sync::{Notify, watch};
use tokio::time::{MissedTickBehavior, interval};

use super::Cluster;
use super::core::Core;
use super::wire::{RPC, Request, Response};
use disk_probe::DiskProbe;
pub(super) use verdict::{Cause, ProgressReport};
use verdict::{DELAY_LIMIT, Delay, Judge};

const JUDGE_INTERVAL: Duration = Duration::from_millis(200);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A member whose last report is older than this is silent.
const REPORT_TTL: Duration = Duration::from_secs(2);
/// The most indexes that are remembered as missing. The oldest decides the delay.
const MISSING_MAX: usize = 64;

#[derive(Clone, Copy, Default)]
struct Verdict {
    report: ProgressReport,
    /// When the report was made, if there were enough other members to take over.
    judged_at: Option<Instant>,
}

/// This node's own verdict. It does not keep the cluster alive.
#[derive(Default)]
pub struct NodeProgress {
    /// Set when the monitor starts, like `probe`.
    verdict: OnceLock<watch::Receiver<Verdict>>,
    probe: OnceLock<Weak<DiskProbe>>,
    /// As in the report. Every request reads it.
    is_impaired: AtomicBool,
    is_metadata_behind: AtomicBool,
    metadata_fell_behind: Notify,
    anonymous_rejected: Notify,
    is_quorum_faulty: AtomicBool,
}

impl NodeProgress {
    fn verdict(&self) -> Verdict {
        self.verdict
            .get()
            .map(|it| *it.borrow())
            .unwrap_or_default()
    }

    /// Why load balancers should avoid this node.
    pub fn unready_reason(&self) -> Option<&'static str> {
        let report = self.verdict().report;
        let impairment = report.cause.filter(|_| report.is_impaired);
        impairment.or_else(|| self.blockage()).map(Cause::describe)
    }

    /// A disk that hangs can also block the async threads, through a log file on it for example. Then no report is made.
    fn blockage(&self) -> Option<Cause> {
        self.verdict()
            .judged_at
            .filter(|at| at.elapsed() > DELAY_LIMIT)?;
        let delay = self.probe.get()?.upgrade()?.delay()?;
        (delay.time > DELAY_LIMIT).then_some(delay.cause)
    }

    /// Whether this node has founded a cluster by mistake, while its former cluster still runs.
    pub fn is_second_cluster(&self) -> bool {
        self.verdict().report.cause == Some(Cause::SecondCluster)
    }

    /// Whether a connected member has had a change of the metadata, perhaps a revocation, for three seconds, which this
    /// node still lacks.
    pub fn is_metadata_behind(&self) -> bool {
        self.is_metadata_behind.load(Ordering::Relaxed)
    }

    /// Whether this node has a fault that most members do not share.
    pub fn is_impaired(&self) -> bool {
        self.is_impaired.load(Ordering::Relaxed)
    }

    /// Whether this node must leave anonymous callers to the others, because a function may no longer be public.
    pub fn rejects_anonymous(&self) -> bool {
        // A full node stops being impaired when others fill up too.
        self.is_metadata_behind()
            && (self.is_impaired() || self.verdict().report.cause == Some(Cause::DiskFull))
    }

    /// Waits until [`Self::rejects_anonymous`].
    pub async fn wait_until_anonymous_is_rejected(&self) {
        let notified = self.anonymous_rejected.notified();
        if !self.rejects_anonymous() {
            notified.await;
        }
    }

    /// Whether faults, such as full disks, leave too few working members for a quorum.
    pub fn is_quorum_faulty(&self) -> bool {
        self.is_quorum_faulty.load(Ordering::Relaxed)
    }

    pub(super) async fn wait_until_metadata_is_behind(&self) {
        let notified = self.metadata_fell_behind.notified();
        if !self.is_metadata_behind() {
            notified.await;
        }
    }
}

impl Cluster {
    pub fn progress(&self) -> &Arc<NodeProgress> {
        &self.core.progress
    }

    /// Whether a member, or this node, has fallen behind the other members, which therefore avoid it.
    pub fn is_impaired(&self, node: NodeId) -> bool {
        self.core.is_impaired(node)
    }
}

pub(super) fn start(core: &Arc<Core>) -> std::io::Result<()> {
    let probe = Arc::new(DiskProbe::start(core.dir.clone())?);
    let verdict = watch::Sender::default();
    core.progress.probe.get_or_init(|| Arc::downgrade(&probe));
    core.progress.verdict.get_or_init(|| verdict.subscribe());
    let mut monitor = Monitor {
        core: Arc::clone(core),
        probe,
        verdict,
        judge: Judge::default(),
        reports: BTreeMap::new(),
        missing: BTreeMap::new(),
    };
    // The first verdict comes before anything is served, because the clock may be wrong.
    monitor.update();
    core.tasks.spawn(monitor.run());
    Ok(())
}

/// The response to [`Request::Progress`].
pub(super) fn own(core: &Core) -> ProgressReport {
    ProgressReport {
        applied: core.meta_group.applied_index(),
        ..core.progress.verdict().report
    }
}

async fn ask(core: &Core, node: NodeId, within: Duration) -> Option<ProgressReport> {
    if node == core.node {
        return Some(own(core));
    }
    let mesh = core.mesh.as_ref().filter(|mesh| mesh.linked(node))?;
    let deadline = Instant::now() + within;
    let response = RPC.call_on(Lane::Heartbeat, mesh, node, &Request::Progress, deadline);
    match response.await.ok()? {
        Response::Progress(report) => Some(report),
        _ => None,
    }
}

/// The faults of all members and workers that respond.
pub(super) async fn gather(
    core: &Core,
    topology: &Topology,
    within: Duration,
) -> BTreeMap<NodeId, NodeFault> {
    let faults = topology.all_nodes().map(|node| async move {
        let report = ask(core, node.id, within).await?;
        let cause = report.cause?;
        let fault = NodeFault {
            cause: cause.label().to_owned(),
            description: cause.describe().to_owned(),
            impaired: report.is_impaired,
        };
        Some((node.id, fault))
    });
    join_all(faults).await.into_iter().flatten().collect()
}

struct Monitor {
    core: Arc<Core>,
    probe: Arc<DiskProbe>,
    judge: Judge,
    verdict: watch::Sender<Verdict>,
    /// The last report of each other member, and when it arrived.
    reports: BTreeMap<NodeId, (Instant, ProgressReport)>,
    /// Indexes of the metadata that a member has applied and this node has not, and since when that is known.
    missing: BTreeMap<u64, Instant>,
}

impl Monitor {
    async fn run(mut self) {
        let shared = Arc::clone(&self.core);
        let core = &*shared;
        let mut judgements = interval(JUDGE_INTERVAL);
        judgements.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut polls = interval(POLL_INTERVAL);
        polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // The calls of several rounds overlap, so that a silent member does not delay the next round.
        let mut calls = FuturesUnordered::new();
        loop {
            tokio::select! {
                _ = judgements.tick() => self.update(),
                _ = polls.tick(), if core.mesh.is_some() => {
                    for node in core.linked_others(&core.meta.topology()) {
                        calls.push(async move { (node, ask(core, node, REPORT_TTL).await) });
                    }
                }
                Some((node, response)) = calls.next() => {
                    if let Some(report) = response {
                        self.reports.insert(node, (Instant::now(), report));
                    }
                }
            }
        }
    }

    fn update(&mut self) {
        let core = Arc::clone(&self.core);
        let topology = core.meta.topology();
        let linked = core.linked(&topology);
        self.reports.retain(|node, _| linked.contains(node));
        let disk = self.disk_delay();
        let metadata = self.metadata_delay(disk);
        let is_behind = metadata.is_some_and(|it| it.time > DELAY_LIMIT);
        // A bad disk also delays the metadata, so it is the cause to name.
        let is_disk_at_fault = |it: &Delay| !is_behind || it.time > DELAY_LIMIT / 2;
        let longest = disk.iter().chain(&metadata).map(|it| it.time).max();
        let cause = disk
            .filter(is_disk_at_fault)
            .or(metadata)
            .map(|it| it.cause);
        let delay = longest
            .zip(cause)
            .map(|(time, cause)| Delay { time, cause });

        let now = Instant::now();
        let syncs = self.probe.sync_times();
        // This node has no report here, so it counts itself among the slow members.
        let members = Vec::from_iter(topology.nodes.keys().map(|node| {
            let (at, report) = self.reports.get(node)?;
            (now < *at + REPORT_TTL).then_some(*report)
        }));
        let mut report = self.judge.judge(now, delay, syncs, &members);
        if wrong_clock::detect(&core, &topology) {
            report.cause = report.cause.or(Some(Cause::WrongClock));
            report.is_impaired = true;
        }
        if second_cluster::detect(&core, &topology, core.progress.is_second_cluster()) {
            report.cause = Some(Cause::SecondCluster);
            report.is_impaired = true;
        }
        let judged_at = (members.len() > 2).then_some(now);
        let previous = self.verdict.send_replace(Verdict { report, judged_at });

        let progress = &core.progress;
        progress
            .is_metadata_behind
            .store(is_behind, Ordering::Relaxed);
        if is_behind {
            progress.metadata_fell_behind.notify_waiters();
        }
        progress
            .is_impaired
            .store(report.is_impaired, Ordering::Relaxed);
        if progress.rejects_anonymous() {
            progress.anonymous_rejected.notify_waiters();
        }
        let own = topology.nodes.contains_key(&core.node).then_some(&report);
        let known = members.iter().flatten().chain(own);
        // A member with a wrong clock still votes and writes.
        let is_faulty = |it: &&ProgressReport| it.cause.is_some_and(|it| it != Cause::WrongClock);
        let faulty = known.clone().filter(is_faulty).count();
        let working = known.count() - faulty;
        progress.is_quorum_faulty.store(
            faulty > 0 && 2 * working <= members.len(),
            Ordering::Relaxed,
        );
        // Such a leader cannot hand over, so it falls silent and the others elect another.
        let cannot_write = disk.is_some_and(|it| match it.cause {
            Cause::DiskHung => it.time > DELAY_LIMIT,
            cause => cause == Cause::DirectoryMissing,
        });
        core.groups
            .set_suspended(report.is_impaired && cannot_write);
        // An impaired member keeps its cause for a while after it has space again.
        let full = self
            .reports
            .iter()
            .filter(|(_, (_, it))| it.cause == Some(Cause::DiskFull) && !it.is_impaired);
        core.groups
            .set_full_peers(full.map(|(node, _)| *node).collect());
        if let Some(mesh) = &core.mesh {
            let others = self.reports.iter().filter(|(_, (_, it))| it.is_impaired);
            let mut impaired = BTreeSet::from_iter(others.map(|(node, _)| *node));
            impaired.extend(report.is_impaired.then_some(core.node));
            mesh.set_impaired(impaired.into_iter().collect());
        }
        self.announce(previous.report, report);
    }

    fn disk_delay(&self) -> Option<Delay> {
        let cause = Cause::DiskHung;
        let commit = self
            .core
            .groups
            .log_commit_age()
            .map(|time| Delay { time, cause });
        let delays = commit.into_iter().chain(self.probe.delay());
        delays.max_by_key(|it| it.time)
    }

    fn metadata_delay(&mut self, disk: Option<Delay>) -> Option<Delay> {
        let mesh = self.core.mesh.as_ref()?;
        let applied = self.core.meta_group.applied_index();
        let mut can_catch_up = false;
        for (node, (at, report)) in self
            .reports
            .iter()
            .filter(|(_, (_, it))| it.applied > applied)
        {
            can_catch_up |= mesh.is_responsive(*node);
            if self.missing.len() < MISSING_MAX {
                self.missing.entry(report.applied).or_insert(*at);
            }
        }
        self.missing.retain(|index, _| *index > applied);
        // `--max-credential-staleness` decides about a node that is only cut off.
        let is_cut_off = !can_catch_up || self.core.meta_group.is_cut_off();
        if is_cut_off && disk.is_none_or(|it| it.time <= DELAY_LIMIT) {
            return None;
        }
        Some(Delay {
            time: self.missing.values().min()?.elapsed(),
            cause: Cause::MetadataBehind,
        })
    }

    fn announce(&self, previous: ProgressReport, report: ProgressReport) {
        let metrics = &self.core.metrics;
        metrics.impaired.set(report.is_impaired.into());
        for cause in Cause::ALL {
            let gauge = metrics.faults.with_label_values(&[cause.label()]);
            gauge.set((report.cause == Some(cause)).into());
        }
        if (previous.cause, previous.is_impaired) == (report.cause, report.is_impaired) {
            return;
        }
        // The log may be on the disk that hangs.
        tokio::task::spawn_blocking(move || match report.cause.map(Cause::describe) {
            Some(cause) if report.is_impaired => {
                tracing::warn!(cause, "this node is impaired, and fails readiness");
            }
            Some(cause) => tracing::warn!(cause, "this node makes no progress"),
            None => tracing::info!("this node makes progress again"),
        });
    }
}
