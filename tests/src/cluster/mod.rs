//! Clusters of real node processes, with fault injection: kill -9, pauses, restarts at new addresses, partitions,
//! packet loss, and full or wiped disks.
//!
//! Dropping a cluster kills its nodes, even if the test panics. If the test process is killed, the kernel kills them.

mod chaos;
mod departures;
mod disk;
mod faults;
mod latency;
mod lifecycle;
mod load;
mod network;
mod outage;
mod registers;
mod status;

pub use chaos::{Chaos, Fault};
pub use disk::SmallDisk;
pub use faults::Flapping;
pub use latency::Latency;
pub use load::{Invocations, Outcomes};
pub use network::{Net, free_port, in_private_network};
pub use outage::Outage;
pub use registers::{Registers, final_reads};
pub use status::Convergence;

use std::path::PathBuf;
use std::time::Duration;

use tempfile::TempDir;

use crate::node::{Node, master_key};
use network::Links;

/// The secret of every test cluster. Tests search for it to detect leaks.
pub const SECRET: &str = "cluster-secret-of-the-tests-41d7";

/// Settings of a cluster.
#[derive(Debug, Clone)]
pub struct Options {
    /// The kind of network between the nodes.
    pub net: Net,
    /// Arguments of every node.
    pub args: Vec<String>,
    /// Environment of every node.
    pub env: Vec<(String, String)>,
    /// Lines of level ERROR that contain one of these are expected.
    pub allowed: Vec<String>,
    /// The longest time from start to ready.
    pub ready_within: Duration,
    /// Whether every node has [`crate::NodeBuilder::eager_readiness`].
    pub eager_readiness: bool,
    /// The binary to run, or `None` for the binary under test.
    pub program: Option<PathBuf>,
    /// Nodes whose data directory is on a separate file system, with its size in MiB.
    pub small_disks: Vec<(usize, u64)>,
    /// Wrapper commands that start the nodes, by node index.
    pub wrappers: Vec<Vec<String>>,
    /// Nodes reach each other through proxies with this delay.
    pub latency: Option<Latency>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            net: Net::Loopback,
            args: Vec::new(),
            env: Vec::new(),
            allowed: Vec::new(),
            ready_within: crate::PATIENCE,
            eager_readiness: false,
            program: None,
            small_disks: Vec::new(),
            wrappers: Vec::new(),
            latency: None,
        }
    }
}

impl Options {
    /// Uses the production default of four data groups. Quick test runs otherwise use one.
    pub fn several_data_groups(mut self) -> Self {
        self.env.push(("ORAMA_DATA_GROUPS".into(), "4".into()));
        self
    }
}

/// How a node enters its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum JoinMode {
    /// Forms a new cluster of this many nodes.
    Bootstrap(usize),
    /// Joins an existing cluster.
    Join,
    /// Joins an existing cluster as a worker, which holds no data.
    Worker,
}

/// One node of a cluster.
struct Slot {
    node: Node,
    join_mode: JoinMode,
    disk: Option<SmallDisk>,
    /// The multiaddress of its proxy.
    proxy: Option<String>,
}

/// A running cluster. Nodes are indexed from 0, and named `n1`, `n2` and so on.
pub struct Cluster {
    // Declared before `links`, so that the nodes are dropped before their network.
    slots: Vec<Slot>,
    links: Links,
    options: Options,
    home: TempDir,
    master_key: String,
    faults: faults::Faults,
}

impl Cluster {
    /// Starts `count` nodes with `--bootstrap-expect count`, and waits until all are ready.
    pub async fn start(count: usize, options: Options) -> Self {
        let mut cluster = Self::prepared(count, options);
        cluster.start_all().await;
        cluster
    }
    /// Starts three nodes with one concurrency slot each, so that a node forwards a second concurrent invocation.
    pub async fn with_one_slot_each() -> Self {
        let options = Options {
            args: vec!["--max-running".into(), "1".into()],
            ..Options::default()
        };
        let cluster = Self::start(3, options).await;
        let expected = Convergence {
            members: 3,
            voters: 3,
        };
        cluster.converged(expected).await;
        cluster
    }
    /// Like [`Self::start`], without waiting for the nodes.
    pub fn spawn_all(count: usize, options: Options) -> Self {
        let mut cluster = Self::prepared(count, options);
        for i in 0..count {
            cluster.spawn(i);
        }
        cluster
    }
    /// Like [`Self::start`], without starting the nodes.
    pub fn prepared(count: usize, options: Options) -> Self {
        let mut cluster = Self::empty(options);
        for _ in 0..count {
            cluster.prepare(JoinMode::Bootstrap(count));
        }
        cluster
    }

    /// A cluster without nodes.
    fn empty(options: Options) -> Self {
        let home = tempfile::Builder::new()
            .prefix("orama-cluster-")
            .tempdir()
            .expect("a temporary directory");
        Self {
            slots: Vec::new(),
            links: Links::new(options.net),
            options,
            home,
            master_key: master_key("k1"),
            faults: faults::Faults::default(),
        }
    }

    /// How many nodes there are, running or not.
    pub fn len(&self) -> usize {
        self.slots.len()
    }
    /// Whether the cluster has no nodes.
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }
    /// A node.
    pub fn node(&self, i: usize) -> &Node {
        &self.slots[i].node
    }
    /// Mutable access to a node.
    pub fn node_mut(&mut self, i: usize) -> &mut Node {
        &mut self.slots[i].node
    }
    /// The name of a node.
    pub fn name(&self, i: usize) -> String {
        format!("n{}", i + 1)
    }
    /// The index of the node with this name.
    pub fn index(&self, name: &str) -> usize {
        (0..self.len())
            .find(|i| self.name(*i) == name)
            .unwrap_or_else(|| panic!("no node is named {name:?}"))
    }
    /// The indexes of the running nodes.
    pub fn running(&self) -> Vec<usize> {
        (0..self.len())
            .filter(|i| self.slots[*i].node.is_running())
            .collect()
    }
    /// The mesh address at which peers reach a node.
    pub fn mesh_multiaddr(&self, i: usize) -> String {
        self.links.multiaddr(i)
    }
    /// The mesh address of a node, for a plain TCP connection from the test.
    pub fn mesh_socket(&self, i: usize) -> std::net::SocketAddr {
        self.links.socket(i)
    }
    /// Whether links can be cut, slowed and made to lose packets here.
    pub fn can_cut(&self) -> bool {
        self.links.can_cut()
    }
    /// The small file system of a node.
    pub fn disk(&self, i: usize) -> &SmallDisk {
        let disk = self.slots[i].disk.as_ref();
        disk.expect("a node with a small disk")
    }
    /// Allows ERROR log lines that contain this text, on every node.
    pub fn allow_error(&mut self, text: &str) {
        self.options.allowed.push(text.into());
        for slot in &self.slots {
            slot.node.allow_error(text);
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Kill all nodes before checking any log, so that no node logs an error about a lost peer.
        for slot in &mut self.slots {
            if slot.node.is_running() && !std::thread::panicking() {
                slot.node.kill();
            }
        }
    }
}
