//! Holds the calls to a peer back for a moment, so that they are sent in one write.

use std::sync::Arc;
use std::time::Instant;

use orama_proto::NodeId;

use super::link::Link;
use super::{Lane, Mesh};

/// Sends the held calls when it is dropped.
pub struct Cork(Arc<Link>);

impl Mesh {
    /// Holds requests on [`Lane::Calls`] back, at most until `until`. A held call counts as not sent, and other lanes
    /// are not affected. `None` if there is no direct link.
    pub fn cork(&self, node: NodeId, until: Instant) -> Option<Cork> {
        let link = self.shared.links.best(node)?;
        link.client(Lane::Calls).outbox().cork(until);
        Some(Cork(link))
    }
}

impl Cork {
    pub fn node(&self) -> NodeId {
        self.0.node
    }
}

impl Drop for Cork {
    fn drop(&mut self) {
        self.0.client(Lane::Calls).outbox().uncork();
    }
}
