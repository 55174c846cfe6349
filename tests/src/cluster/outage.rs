//! Takes one node away until the test brings it back.

use super::Cluster;

/// A way to lose a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outage {
    /// SIGKILL.
    Kill,
    /// SIGSTOP.
    Pause,
    /// No packet passes between the node and its peers. Clients still reach it.
    Partition,
}

impl Cluster {
    /// The outages that this cluster's network supports.
    pub fn outages(&self) -> Vec<Outage> {
        let mut outages = vec![Outage::Kill, Outage::Pause];
        outages.extend(self.can_cut().then_some(Outage::Partition));
        outages
    }

    /// Takes node `i` away.
    pub fn begin_outage(&mut self, i: usize, outage: Outage) {
        match outage {
            Outage::Kill => self.kill(i),
            Outage::Pause => self.node(i).pause(),
            Outage::Partition => self.isolate(i),
        }
    }

    /// Brings node `i` back.
    pub async fn end_outage(&mut self, i: usize, outage: Outage) {
        match outage {
            Outage::Kill => _ = self.start_node(i).await,
            Outage::Pause => self.node(i).resume(),
            Outage::Partition => self.heal(),
        }
    }
}
