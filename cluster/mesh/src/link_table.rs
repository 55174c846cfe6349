//! All links of this node, and which link to use for calls to each peer.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use libp2p::swarm::ConnectionId;
use orama_proto::NodeId;
use parking_lot::RwLock;
use tokio::sync::watch;

use super::Peer;
use super::link::Link;
use super::metrics::Metrics;

pub(super) struct LinkTable {
    table: RwLock<Table>,
    changes: watch::Sender<u64>,
    metrics: Metrics,
    order: AtomicU64,
}

#[derive(Default)]
struct Table {
    /// Every connection, including connections that are still in the handshake.
    all: HashMap<ConnectionId, Arc<Link>>,
    /// The established links of each node, newest last.
    linked: HashMap<NodeId, Vec<Arc<Link>>>,
}

impl LinkTable {
    pub(super) fn new(metrics: Metrics) -> Self {
        Self {
            table: RwLock::default(),
            changes: watch::Sender::new(0),
            metrics,
            order: AtomicU64::new(0),
        }
    }

    /// Allocates the sequence number of a new connection.
    pub(super) fn next_order(&self) -> u64 {
        self.order.fetch_add(1, Ordering::Relaxed)
    }

    /// Adds a connection. Returns the node's oldest connections beyond `limit`, which the caller must close.
    pub(super) fn insert(&self, link: Arc<Link>, limit: usize) -> Vec<Arc<Link>> {
        let mut table = self.table.write();
        let node = link.node;
        table.all.insert(link.connection, link);
        let mut node_links: Vec<Arc<Link>> = table
            .all
            .values()
            .filter(|other| other.node == node)
            .cloned()
            .collect();
        node_links.sort_by_key(|link| link.order);
        node_links.truncate(node_links.len().saturating_sub(limit));
        node_links
    }

    /// Makes a connection available for calls after its handshake.
    pub(super) fn mark_established(&self, link: Arc<Link>) {
        {
            let mut table = self.table.write();
            if !table.all.contains_key(&link.connection) {
                return;
            }
            let node_links = table.linked.entry(link.node).or_default();
            node_links.push(link);
            self.metrics.links(table.linked.len());
        }
        self.changed();
    }

    /// Removes a closed connection. Returns whether it was the node's last established link.
    pub(super) fn remove(&self, link: &Link) -> bool {
        let was_last_link = {
            let mut table = self.table.write();
            table.all.remove(&link.connection);
            let Some(node_links) = table.linked.get_mut(&link.node) else {
                return false;
            };
            let old_len = node_links.len();
            node_links.retain(|other| other.connection != link.connection);
            if node_links.len() == old_len {
                return false;
            }
            let was_last_link = node_links.is_empty();
            if was_last_link {
                table.linked.remove(&link.node);
                self.metrics.links(table.linked.len());
            }
            was_last_link
        };
        self.changed();
        was_last_link
    }

    /// Announces that the list of peers has changed.
    pub(super) fn changed(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    pub(super) fn by_connection(&self, connection: ConnectionId) -> Option<Arc<Link>> {
        self.table.read().all.get(&connection).cloned()
    }

    /// The link for a new call: the newest open link, preferring links that are not retired.
    pub(super) fn best(&self, node: NodeId) -> Option<Arc<Link>> {
        let table = self.table.read();
        let node_links = table.linked.get(&node)?;
        let usable = || node_links.iter().rev().filter(|link| !link.has_ended());
        usable()
            .find(|link| !link.is_retired())
            .or_else(|| usable().next())
            .cloned()
    }

    pub(super) fn is_linked(&self, node: NodeId) -> bool {
        self.best(node).is_some()
    }

    /// The connections to one node, or to all nodes.
    pub(super) fn connections(&self, node: Option<NodeId>) -> Vec<Arc<Link>> {
        let table = self.table.read();
        let all = table.all.values();
        all.filter(|link| node.is_none_or(|node| link.node == node))
            .cloned()
            .collect()
    }

    pub(super) fn peer(&self, node: NodeId) -> Option<Peer> {
        self.best(node)?.peer()
    }

    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.table.read().linked.keys().copied().collect()
    }

    pub(super) fn peers(&self) -> Vec<Peer> {
        let mut nodes = self.nodes();
        nodes.sort();
        nodes.into_iter().filter_map(|id| self.peer(id)).collect()
    }
}
