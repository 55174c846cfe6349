//! Several nodes in one process, over the real mesh and groups.

mod grow;
mod older_members;
mod restarts;
mod workers;

use std::net::TcpListener;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr as UnixAddr, UnixDatagram};
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::{GroupId, NodeId, RequestId};
use parking_lot::Mutex;
use tempfile::TempDir;

use super::start::{NodeFiles, start_in};
use super::stored::{Copies, Inspection, NodeData, NodeStore};
use super::{Cluster, ClusterError, ClusterOptions, LinkOptions, OperationError};
use crate::data::Expect;
use orama_mesh::{BoxFuture, ClusterSecrets, NodeKey};
use orama_raft::Paths;

/// The directory, identity and port of a test node, which persist across its restarts.
pub(crate) struct TestNode {
    pub(crate) dir: TempDir,
    key: NodeKey,
    name: String,
    port: u16,
}

/// These nodes have no modules and no files.
struct EmptyStore;

impl NodeStore for EmptyStore {
    fn hand_over(&self, _: NodeId) -> BoxFuture<'static, Vec<String>> {
        Box::pin(async { Vec::new() })
    }
    fn copies(&self, _: NodeId, _: Inspection) -> BoxFuture<'static, Copies> {
        Box::pin(async { Copies::default() })
    }
}

/// A port below the ephemeral range, reserved until the process exits by the same abstract socket as in the black-box
/// tests. Each test is a process, and another must not take the port while its node is starting or stopped.
fn free_port() -> u16 {
    static RESERVATIONS: Mutex<Vec<UnixDatagram>> = Mutex::new(Vec::new());
    for port in 10_000..32_000 {
        let name = UnixAddr::from_abstract_name(format!("orama-test-port-{port}")).unwrap();
        if let Ok(reservation) = UnixDatagram::bind_addr(&name)
            && TcpListener::bind(("127.0.0.1", port)).is_ok()
        {
            RESERVATIONS.lock().push(reservation);
            return port;
        }
    }
    panic!("no free port");
}

pub(crate) fn rid() -> RequestId {
    RequestId::from("test")
}

pub(crate) fn soon(secs: u64) -> Instant {
    Instant::now() + Duration::from_secs(secs)
}

impl TestNode {
    pub(crate) fn new(name: &str) -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
            key: NodeKey::generate().unwrap(),
            name: name.into(),
            port: free_port(),
        }
    }
    pub(crate) fn id(&self) -> NodeId {
        self.key.node_id()
    }
    fn address(&self) -> String {
        format!("/ip4/127.0.0.1/tcp/{}", self.port)
    }
    pub(crate) fn options(&self, join: &[&TestNode], expect: u32) -> ClusterOptions {
        let join = join.iter().map(|s| s.address().parse().unwrap());
        ClusterOptions {
            name: self.name.clone(),
            links: Some(LinkOptions {
                listen: vec![self.address()],
                advertise: Vec::new(),
                secrets: ClusterSecrets::parse("sixteen bytes and some more").unwrap(),
                join: join.collect(),
                bootstrap_expect: expect,
            }),
            replace_after: Duration::from_secs(3),
            ..ClusterOptions::default()
        }
    }
    pub(crate) async fn start(&self, options: ClusterOptions) -> Result<Cluster, ClusterError> {
        let at = self.dir.path();
        let files = NodeFiles {
            dir: at.to_owned(),
            paths: Paths {
                log: at.join("raft").join("log"),
                state: at.join("state"),
                snapshots: at.join("snapshots"),
                databases: at.join("databases"),
            },
            node: self.id(),
            key: Some(self.key.clone()),
        };
        for dir in ["raft", "snapshots"] {
            std::fs::create_dir_all(at.join(dir)).unwrap();
        }
        let registry = prometheus::Registry::new();
        let start = start_in(files, options, &registry);
        let cluster = tokio::time::timeout(Duration::from_secs(240), start)
            .await
            .unwrap_or_else(|_| panic!("{} does not start", self.name))?;
        for kind in NodeData::ALL {
            cluster.register_store(kind, Arc::new(EmptyStore));
        }
        Ok(cluster)
    }
    pub(crate) async fn join(&self, seeds: &[&TestNode]) -> Cluster {
        self.start(self.options(seeds, 0)).await.unwrap()
    }
}

/// Three nodes that form a cluster.
pub(crate) async fn start_three_nodes() -> (Vec<TestNode>, Vec<Cluster>) {
    let sites: Vec<TestNode> = ["a", "b", "c"].map(TestNode::new).into();
    let starts = sites.iter().map(|s| {
        let others: Vec<&TestNode> = sites.iter().filter(|o| o.name != s.name).collect();
        s.start(s.options(&others, 3))
    });
    let nodes = futures::future::join_all(starts)
        .await
        .into_iter()
        .map(Result::unwrap)
        .collect();
    (sites, nodes)
}

/// Simulates a crash: the links close without any leadership transfer.
pub(crate) async fn kill(node: Cluster) {
    node.core.tasks.cancel();
    node.mesh().unwrap().shutdown().await;
    node.core.tasks.stop().await;
    node.core.groups.shutdown().await;
}

pub(crate) async fn until(label: &str, mut done: impl FnMut() -> bool) {
    let deadline = soon(240);
    while !done() {
        assert!(Instant::now() < deadline, "{label}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn voters_are(node: &Cluster, wanted: usize) -> bool {
    node.voters().len() == wanted
}

/// Waits until every data group has this many replicas, all of them voters.
pub(crate) async fn settled(node: &Cluster, replicas: usize) {
    let deadline = soon(240);
    loop {
        let status = node.status(soon(2)).await;
        let data = status.groups.iter().filter(|g| g.id != 0);
        let mut counts = data.map(|g| (g.leader.is_some(), g.voters.len(), g.learners.len()));
        if counts.all(|c| c == (true, replicas, 0)) {
            return;
        }
        assert!(Instant::now() < deadline, "{status:#?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Writes through one node and reads through all, for every group.
async fn registers_agree(nodes: &[&Cluster], value: &str) {
    for group in (1..=4).map(GroupId) {
        for (n, writer) in nodes.iter().enumerate() {
            let value = format!("{value}-{n}");
            let deadline = soon(20);
            loop {
                let data = writer.data();
                let set = data.set_register(group, "k", &value, Expect::Anything, soon(5));
                match set.await {
                    Ok(()) => break,
                    Err(error) if Instant::now() < deadline => {
                        tracing::info!(%error, "again");
                        tokio::time::sleep(Duration::from_millis(50)).await;
                    }
                    Err(error) => panic!("{group} through {}: {error}", writer.name()),
                }
            }
            for reader in nodes {
                let deadline = soon(20);
                let found = loop {
                    match reader.data().register(group, "k", soon(5)).await {
                        Ok(found) => break found,
                        Err(_) if Instant::now() < deadline => {
                            tokio::time::sleep(Duration::from_millis(50)).await;
                        }
                        Err(error) => panic!("{group} through {}: {error}", reader.name()),
                    }
                };
                assert_eq!(found.as_deref(), Some(&value[..]), "{}", reader.name());
            }
        }
    }
}

pub(crate) async fn stop(nodes: Vec<Cluster>) {
    futures::future::join_all(nodes.iter().map(Cluster::shutdown)).await;
}
