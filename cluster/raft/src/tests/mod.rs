//! The test harness: several nodes in one process, each with its own directory, on a network that injects faults.

// `fake_network` uses the mesh types that are imported below.
mod commit_notices;
mod disk_machines;
mod divergence;
#[path = "../../../mesh/src/fake_network.rs"]
mod fake_network;
mod faults;
mod file_machine;
mod leases;
mod mesh;
mod replicas;
mod single_node;
mod snapshots;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::{GroupId, NodeId};
use parking_lot::Mutex;
use tempfile::TempDir;

use self::fake_network::{CallOutcome, FakeNetwork};
use super::disk_machine::Backend;
use super::fault::ProposeFault;
use super::group::{Committed, Group, GroupOptions};
use super::groups::{Groups, StartMode};
use super::link::Link;
use super::machine::{Applied, Machine};
use super::metrics::Metrics;
use super::pairs_state::Change;
use super::recover::Paths;
use orama_mesh::{BoxFuture, CallError, Declined, Handler, Incoming, Lane, Service};

const GROUP: GroupId = GroupId(5);

/// A key-value store. A command replaces a value and returns the old value.
#[derive(Default)]
pub(super) struct Registers(Mutex<BTreeMap<Vec<u8>, Vec<u8>>>);

impl Registers {
    fn get(&self, key: &str) -> Option<Vec<u8>> {
        self.0.lock().get(key.as_bytes()).cloned()
    }
    fn len(&self) -> usize {
        self.0.lock().len()
    }
}

impl Machine for Registers {
    fn load(&self, pairs: &mut dyn Iterator<Item = (&[u8], &[u8])>) -> Result<(), String> {
        *self.0.lock() = pairs.map(|(k, v)| (k[1..].to_vec(), v.to_vec())).collect();
        Ok(())
    }
    fn apply(&self, command: &[u8]) -> Result<Applied, String> {
        let separator = command.iter().position(|b| *b == b'=').ok_or("no key")?;
        let key = command[..separator].to_vec();
        let value = command[separator + 1..].to_vec();
        let old = self.0.lock().insert(key.clone(), value.clone());
        Ok(Applied {
            reply: old.unwrap_or_default(),
            changes: vec![Change {
                key: [b"r", key.as_slice()].concat(),
                value: Some(value),
            }],
        })
    }
}

/// One node's connection to the fake network.
struct Port {
    net: Arc<FakeNetwork>,
    me: NodeId,
}

impl Link for Port {
    fn call(
        &self,
        to: NodeId,
        lane: Lane,
        service: Service,
        body: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        let net = Arc::clone(&self.net);
        Box::pin(net.call((self.me, to), lane, service, body, deadline))
    }
}

/// Lets the others reach a node's groups.
fn serve(net: &FakeNetwork, node: NodeId, groups: &Groups) {
    let (raft, group) = groups.handlers();
    net.serve(node, Service::Raft, raft);
    net.serve(node, Service::Group, group);
}

fn pairs(registers: &Arc<Registers>) -> Backend {
    Backend::Pairs(Arc::clone(registers) as Arc<dyn Machine>)
}

fn options(snapshot_every: u64) -> GroupOptions {
    GroupOptions {
        snapshot_every,
        ready_within: Duration::from_secs(TIMEOUT_SECS),
        heartbeat: crate::HEARTBEAT_DEFAULT,
    }
}

/// How long a test waits for a condition, such as an election. It only ends a test that would hang.
const TIMEOUT_SECS: u64 = 240;

fn deadline_in(seconds: u64) -> Instant {
    Instant::now() + Duration::from_secs(seconds)
}

fn set(key: &str, value: &str) -> Vec<u8> {
    format!("{key}={value}").into_bytes()
}

struct Node {
    id: NodeId,
    dir: TempDir,
    net: Arc<FakeNetwork>,
    groups: Groups,
    group: Group,
    registers: Arc<Registers>,
    registry: prometheus::Registry,
}

impl Node {
    fn paths(dir: &TempDir) -> Paths {
        Paths {
            log: dir.path().join("raft").join("log"),
            state: dir.path().join("state"),
            snapshots: dir.path().join("snapshots"),
            databases: dir.path().join("databases"),
        }
    }

    async fn start(net: &Arc<FakeNetwork>, id: u64, mode: StartMode, snapshot_every: u64) -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self::start_in(dir, net, NodeId(id), mode, snapshot_every).await
    }

    async fn start_in(
        dir: TempDir,
        net: &Arc<FakeNetwork>,
        id: NodeId,
        mode: StartMode,
        snapshot_every: u64,
    ) -> Self {
        let registry = prometheus::Registry::new();
        let metrics = Metrics::register(&registry).unwrap();
        let port = Port {
            net: Arc::clone(net),
            me: id,
        };
        let links = Some(Arc::new(port) as Arc<dyn Link>);
        let paths = Self::paths(&dir);
        let groups = Groups::with_links(&paths, id, links, metrics)
            .await
            .unwrap();
        serve(net, id, &groups);
        let registers = Arc::<Registers>::default();
        let group = groups
            .start(GROUP, pairs(&registers), &options(snapshot_every), mode)
            .await
            .unwrap();
        Self {
            id,
            dir,
            net: Arc::clone(net),
            groups,
            group,
            registers,
            registry,
        }
    }

    /// Stops the node and returns its directory. To its peers this looks like a crash.
    async fn stop(self) -> TempDir {
        self.net.stop(self.id);
        self.groups.shutdown().await;
        self.dir
    }

    async fn set(&self, key: &str, value: &str) -> Result<Committed, ProposeFault> {
        self.group.propose(set(key, value)).await
    }

    /// Reads a register, linearizably.
    async fn get(&self, key: &str) -> Option<Vec<u8>> {
        self.group.confirm(deadline_in(TIMEOUT_SECS)).await.unwrap();
        self.registers.get(key)
    }

    fn counter_value(&self, name: &str, label: &str) -> f64 {
        let families = self.registry.gather();
        let Some(family) = families.iter().find(|f| f.name() == name) else {
            return 0.0;
        };
        let is_labelled = |m: &&prometheus::proto::Metric| {
            label.is_empty() || m.get_label().iter().any(|l| l.value() == label)
        };
        let metrics = family.get_metric().iter().filter(is_labelled);
        metrics.map(|m| m.get_counter().get_value()).sum()
    }
}

/// Waits for a condition.
async fn until(description: &str, mut condition: impl FnMut() -> bool) {
    let deadline = deadline_in(TIMEOUT_SECS);
    while !condition() {
        assert!(Instant::now() < deadline, "{description}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Starts `count` voters, with the first as the leader.
async fn cluster(net: &Arc<FakeNetwork>, count: u64, snapshot_every: u64) -> Vec<Node> {
    let mut nodes = vec![Node::start(net, 1, StartMode::Bootstrap, snapshot_every).await];
    for id in 2..=count {
        nodes.push(Node::start(net, id, StartMode::Wait, snapshot_every).await);
        admit(&nodes[0], NodeId(id)).await;
    }
    let voters = (1..=count).map(NodeId).collect();
    nodes[0].group.set_voters(voters).await.unwrap();
    nodes
}

/// Adds a learner and waits until it has caught up.
async fn admit(leader: &Node, node: NodeId) {
    leader.group.add_learner(node).await.unwrap();
    until("the learner catches up", || {
        leader.group.view().caught_up(node, 0)
    })
    .await;
}

fn leader_of<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> Option<&'a Node> {
    nodes
        .into_iter()
        .find(|n| n.group.view().leader == Some(n.id))
}

async fn assert_same_state(nodes: &[Node]) {
    let index = nodes.iter().map(|n| n.group.applied_index()).max().unwrap();
    until("all replicas catch up", || {
        nodes.iter().all(|n| n.group.applied_index() >= index)
    })
    .await;
    let hashes: BTreeSet<u128> = nodes.iter().map(|n| n.group.state_hash()).collect();
    assert_eq!(hashes.len(), 1, "replicas differ");
}
