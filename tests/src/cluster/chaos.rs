//! Injects faults one at a time, in an order that the seed determines.

use std::time::Duration;

use super::{Cluster, Net, Options, SmallDisk};
use crate::{Rng, setting, size};

/// The size of the file system that gets filled. The Raft log reserves 32 MiB of it, and a longer run stores more.
/// A run finishes its last round of faults, so it can take twice as long as it was asked to.
fn disk_mib() -> u64 {
    let seconds: u64 = setting("ORAMA_CHAOS_SECS", 0);
    // At its full size, even a run of zero seconds has one round.
    let round = size(0, 80);
    (256 + 8 * seconds.max(round)).min(2048)
}

/// Messages that nodes are expected to log at level ERROR.
const ALLOWED_ERRORS: &[&str] = &[
    // A full disk is one of the injected faults.
    "No space left on device",
    "disk is full",
    "the disk that holds the Raft log is full",
];

/// A fault to inject.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// SIGKILL, followed by a restart.
    KillAndRestart,
    /// SIGSTOP for longer than an election, so a leader resumes without knowing that it was replaced.
    Pause,
    /// Every data group's leader hands over to another node, twice.
    TransferLeaders,
    /// No packet passes between two nodes.
    Cut,
    /// Packets pass one way.
    CutOneWay,
    /// A leader is partitioned from all other nodes.
    IsolateLeader,
    /// Every node loses packets.
    Loss,
    /// A node sends slowly.
    Slow,
    /// All nodes are killed, and restart at new addresses.
    RestartAllAtNewAddresses,
    /// A disk is full for a while.
    DiskFull,
}

/// Injects the faults that this machine supports. The last node has a small disk.
#[derive(Debug, Clone)]
pub struct Chaos {
    net: Net,
    nodes: usize,
    can_fill_disks: bool,
}

impl Chaos {
    /// Detects which faults this machine supports.
    pub fn new(net: Net, nodes: usize) -> Self {
        Self {
            net,
            nodes,
            can_fill_disks: SmallDisk::is_permitted(),
        }
    }
    /// The options for the cluster under test.
    pub fn options(&self) -> Options {
        let small_disk = self.can_fill_disks.then_some((self.nodes - 1, disk_mib()));
        Options {
            net: self.net,
            allowed: ALLOWED_ERRORS
                .iter()
                .map(|text| (*text).to_owned())
                .collect(),
            small_disks: small_disk.into_iter().collect(),
            ..Options::default()
        }
        .several_data_groups()
    }

    /// Returns each supported fault once, in random order.
    pub fn shuffled_faults(&self, rng: &mut Rng) -> Vec<Fault> {
        use Fault::*;
        let mut kinds = vec![
            KillAndRestart,
            Pause,
            TransferLeaders,
            RestartAllAtNewAddresses,
        ];
        if self.net == Net::Namespaces {
            kinds.extend([Cut, CutOneWay, IsolateLeader, Loss, Slow]);
        }
        if self.can_fill_disks {
            kinds.push(DiskFull);
        }
        for i in (1..kinds.len()).rev() {
            kinds.swap(i, rng.below(i as u64 + 1) as usize);
        }
        kinds
    }

    /// Injects a fault, heals it, and gives the cluster a moment to recover.
    pub async fn inject(&self, cluster: &mut Cluster, fault: Fault, rng: &mut Rng) {
        let i = rng.below(self.nodes as u64) as usize;
        let j = (i + 1 + rng.below(self.nodes as u64 - 1) as usize) % self.nodes;
        println!("{fault:?} (n{}, n{})", i + 1, j + 1);
        match fault {
            Fault::KillAndRestart => {
                cluster.kill(i);
                sleep_between(rng, 0.0, 3.0).await;
                cluster.start_node(i).await;
            }
            Fault::Pause => {
                cluster.node(i).pause();
                sleep_between(rng, 3.0, 4.0).await;
                cluster.node(i).resume();
            }
            Fault::TransferLeaders => {
                for group in cluster.data_groups(i).await.repeat(2) {
                    let leader = cluster.leader(i, group).await.unwrap_or(j);
                    let successor = (leader + 1) % self.nodes;
                    cluster.make_leader(i, group, successor).await;
                }
            }
            Fault::Cut => {
                cluster.cut(i, j);
                sleep_between(rng, 3.0, 6.0).await;
            }
            Fault::CutOneWay => {
                cluster.cut_one_way(i, j);
                sleep_between(rng, 3.0, 6.0).await;
            }
            Fault::IsolateLeader => {
                let group = rng.below(5) as u32;
                let leader = cluster.leader(i, group).await.unwrap_or(i);
                cluster.isolate(leader);
                sleep_between(rng, 3.0, 6.0).await;
            }
            Fault::Loss => {
                cluster.loss(20);
                sleep_between(rng, 4.0, 6.0).await;
            }
            Fault::Slow => {
                cluster.slow(i, 256);
                sleep_between(rng, 3.0, 5.0).await;
            }
            Fault::RestartAllAtNewAddresses => cluster.restart_all_at_new_addresses().await,
            Fault::DiskFull => {
                let small_disk_node = self.nodes - 1;
                cluster.disk(small_disk_node).fill(rng.below(3));
                sleep_between(rng, 3.0, 5.0).await;
                cluster.disk(small_disk_node).free();
                // After a full disk, the Raft log rejects writes until the node restarts.
                cluster.kill(small_disk_node);
                cluster.start_node(small_disk_node).await;
            }
        }
        cluster.heal();
        sleep_between(rng, 0.5, 2.0).await;
    }
}

async fn sleep_between(rng: &mut Rng, low: f64, high: f64) {
    let fraction = rng.below(1_000) as f64 / 1_000.0;
    tokio::time::sleep(Duration::from_secs_f64(low + (high - low) * fraction)).await;
}
