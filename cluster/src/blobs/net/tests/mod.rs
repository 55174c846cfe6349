//! Tests of blob replication, with real stores and a fake network in one process.

// The fake network gets the mesh's types from the imports below.
#[path = "../../../../mesh/src/fake_network.rs"]
mod fake_network;
mod fetching;
mod replication;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::blob::{BLOB_VERSION, BlobRequest, BlobResponse};
use orama_proto::{ContentId, NodeId, record};
use parking_lot::Mutex;
use prometheus::Registry;

use self::fake_network::{CallOutcome, FakeNetwork, Packet};
use super::peers::Peers;
use super::*;
use orama_mesh::{BoxFuture, CallError, Declined, Handler, Incoming, Lane, Service};

/// The nodes, their links and the voters.
#[derive(Default)]
pub(super) struct TestCluster {
    network: Arc<FakeNetwork>,
    voters: Mutex<Vec<NodeId>>,
    unlinked: Mutex<BTreeSet<NodeId>>,
    /// The sender, receiver and request of every call so far.
    pub(super) calls: Mutex<Vec<(NodeId, NodeId, BlobRequest)>>,
}

impl TestCluster {
    /// Sets the rule that decides the outcome of each further call.
    pub(super) fn rule(
        &self,
        mut rule: impl FnMut(NodeId, &BlobRequest) -> CallOutcome + Send + 'static,
    ) {
        let read = |packet: &Packet| record::decode(BLOB_VERSION, &packet.body).unwrap();
        self.network
            .rule(move |packet| rule(packet.to, &read(packet)));
    }
    pub(super) fn set_voters(&self, voters: &[u64]) {
        *self.voters.lock() = voters.iter().map(|n| NodeId(*n)).collect();
    }
    pub(super) fn cut(&self, node: u64) {
        self.unlinked.lock().insert(NodeId(node));
    }
    pub(super) fn reconnect(&self, node: u64) {
        self.unlinked.lock().remove(&NodeId(node));
    }
    pub(super) fn reads(&self) -> Vec<(u64, u64)> {
        let calls = self.calls.lock();
        let reads = calls.iter().filter_map(|(_, to, request)| match request {
            BlobRequest::Read { offset, .. } => Some((to.0, *offset)),
            _ => None,
        });
        reads.collect()
    }
    pub(super) fn count(&self, wanted: impl Fn(&BlobRequest) -> bool) -> usize {
        self.calls
            .lock()
            .iter()
            .filter(|(_, _, r)| wanted(r))
            .count()
    }
}

/// The test cluster as one node sees it.
struct View {
    me: NodeId,
    cluster: Arc<TestCluster>,
}

impl Peers for View {
    fn me(&self) -> NodeId {
        self.me
    }
    fn linked(&self) -> Vec<NodeId> {
        let cut = self.cluster.unlinked.lock();
        let mut others = self.cluster.network.others(self.me);
        others.retain(|n| !cut.contains(n));
        others
    }
    fn voters(&self) -> Vec<NodeId> {
        self.cluster.voters.lock().clone()
    }
    fn call(
        &self,
        to: NodeId,
        lane: Lane,
        body: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        let request: BlobRequest = record::decode(BLOB_VERSION, &body).unwrap();
        let bulk = matches!(request, BlobRequest::Read { .. });
        assert_eq!(lane == Lane::Bulk, bulk);
        self.cluster.calls.lock().push((self.me, to, request));
        if !self.linked().contains(&to) {
            return Box::pin(std::future::ready(Err(CallError::NotSent(to))));
        }
        let network = Arc::clone(&self.cluster.network);
        Box::pin(network.call((self.me, to), lane, Service::Blobs, body, deadline))
    }
}

/// A node of the test cluster.
pub(super) struct Node {
    pub(super) dir: tempfile::TempDir,
    pub(super) net: BlobNet,
    registry: Registry,
}

impl Node {
    pub(super) fn new(cluster: &Arc<TestCluster>, id: u64) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let registry = Registry::new();
        let store = BlobStore::open(dir.path(), &registry).unwrap();
        let peers = View {
            me: NodeId(id),
            cluster: Arc::clone(cluster),
        };
        let net = BlobNet::with_peers(store, Arc::new(peers), &registry).unwrap();
        let handler = super::serve::handler(&net.inner);
        cluster.network.serve(NodeId(id), Service::Blobs, handler);
        Self { dir, net, registry }
    }
    pub(super) async fn put(&self, bytes: &[u8]) -> ContentId {
        let bytes = Bytes::copy_from_slice(bytes);
        self.net.store().put(bytes).await.unwrap()
    }
    pub(super) async fn holds(&self, cid: ContentId) -> bool {
        self.net.store().get(cid).await.is_ok()
    }
    pub(super) fn file(&self, cid: ContentId) -> std::path::PathBuf {
        let name = cid.to_string();
        self.dir.path().join(&name[name.len() - 2..]).join(&name)
    }
    pub(super) fn counter(&self, name: &str) -> f64 {
        let families = self.registry.gather();
        let family = families.iter().filter(|f| f.name() == name);
        family
            .flat_map(|f| f.get_metric())
            .map(|m| m.get_counter().get_value())
            .sum()
    }
}

/// A peer whose responses the test defines.
pub(super) struct ScriptedPeer<F>(pub(super) F);

impl<F: Fn(BlobRequest) -> BlobResponse + Send + Sync + 'static> Handler for ScriptedPeer<F> {
    fn call(&self, incoming: Incoming) -> BoxFuture<'static, Result<Bytes, Declined>> {
        let reply = (self.0)(record::decode(BLOB_VERSION, &incoming.body).unwrap());
        let bytes = record::encode(BLOB_VERSION, &reply).unwrap();
        Box::pin(std::future::ready(Ok(bytes.into())))
    }
}

pub(super) fn add_scripted_peer(
    cluster: &Arc<TestCluster>,
    id: u64,
    respond: impl Fn(BlobRequest) -> BlobResponse + Send + Sync + 'static,
) {
    let handler = Arc::new(ScriptedPeer(respond));
    cluster.network.serve(NodeId(id), Service::Blobs, handler);
}

/// Test data in which all chunks differ.
pub(super) fn content(len: usize) -> Vec<u8> {
    (0..len as u32)
        .map(|i| (i.wrapping_mul(2_654_435_761) >> 24) as u8)
        .collect()
}

pub(super) fn soon() -> Instant {
    Instant::now() + Duration::from_secs(20)
}
