//! Network faults. They affect only traffic between nodes, because clients use separate links.

use std::collections::BTreeSet;
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::Duration;

use super::{Cluster, network};

/// See [`Cluster::flap`].
pub struct Flapping(Option<(mpsc::Sender<()>, JoinHandle<()>)>);

impl Drop for Flapping {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

/// The faults of all links.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Faults {
    /// `(from, to)` pairs of nodes whose packets are dropped.
    pub cut: BTreeSet<(usize, usize)>,
    /// The percentage of incoming packets that every node drops.
    pub loss: u32,
    /// Packets from and to these nodes are dropped if they match an nftables expression.
    pub dropped: Vec<(usize, String)>,
    /// Nodes with a limit on outgoing bandwidth, in kbit/s.
    pub slow: Vec<(usize, u32)>,
}

impl Cluster {
    /// Drops all packets between two nodes.
    pub fn cut(&mut self, a: usize, b: usize) {
        self.faults.cut.extend([(a, b), (b, a)]);
        self.apply_faults();
    }
    /// Drops the packets that `from` sends to `to`. The other direction still works.
    pub fn cut_one_way(&mut self, from: usize, to: usize) {
        self.faults.cut.insert((from, to));
        self.apply_faults();
    }
    /// Partitions a node from all others.
    pub fn isolate(&mut self, i: usize) {
        for other in (0..self.len()).filter(|other| *other != i) {
            self.faults.cut.extend([(i, other), (other, i)]);
        }
        self.apply_faults();
    }
    /// Makes every node drop this percentage of incoming packets.
    pub fn loss(&mut self, percent: u32) {
        self.faults.loss = percent;
        self.apply_faults();
    }
    /// Drops this percentage of the packets from and to one node.
    pub fn lossy(&mut self, i: usize, percent: u32) {
        self.faults
            .dropped
            .push((i, format!("numgen random mod 100 < {percent}")));
        self.apply_faults();
    }
    /// Drops packets of over 1,000 bytes from and to one node, to simulate a misconfigured MTU.
    pub fn drop_large_packets(&mut self, i: usize) {
        self.faults.dropped.push((i, "meta length > 1000".into()));
        self.apply_faults();
    }
    /// Repeatedly disconnects and reconnects a node, until the returned guard is dropped.
    pub fn flap(&self, i: usize, down: Duration, up: Duration) -> Flapping {
        let (stop, stopped) = mpsc::channel::<()>();
        let thread = std::thread::spawn(move || {
            let sleep_unless_stopped =
                |time| stopped.recv_timeout(time) == Err(mpsc::RecvTimeoutError::Timeout);
            while sleep_unless_stopped(Duration::ZERO) {
                network::attach(i, false);
                sleep_unless_stopped(down);
                network::attach(i, true);
                sleep_unless_stopped(up);
            }
        });
        Flapping(Some((stop, thread)))
    }
    /// Limits a node's outgoing bandwidth.
    pub fn slow(&mut self, i: usize, kbit: u32) {
        self.faults.slow.push((i, kbit));
        self.apply_faults();
    }
    /// Removes all network faults.
    pub fn heal(&mut self) {
        self.faults = Faults::default();
        self.apply_faults();
    }

    pub(super) fn apply_faults(&self) {
        if self.can_cut() {
            self.links.apply(&self.faults);
        } else {
            assert_eq!(
                self.faults,
                Faults::default(),
                "links cannot be cut here: check can_cut first"
            );
        }
    }
}
