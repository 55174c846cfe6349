//! The node's readiness: starting, ready, draining, removed or failed. The gateway and the metrics server share it.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use orama_cluster::membership::NodeProgress;
use orama_cluster::{Cluster, MetaStore};
use orama_proto::Timestamp;
use parking_lot::RwLock;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// Holds the reason why the node is not ready yet.
    Starting(&'static str),
    Ready,
    Draining,
    Removed,
    Failed,
}

/// The readiness of a node, and the time of its start. Cheap to clone.
#[derive(Clone)]
pub struct Health(Arc<Inner>);

struct Inner {
    meta: OnceLock<MetaStore>,
    progress: OnceLock<Arc<NodeProgress>>,
    state: RwLock<State>,
    started_at: Timestamp,
    since: Instant,
}

impl Health {
    pub fn starting() -> Self {
        Self(Arc::new(Inner {
            meta: OnceLock::new(),
            progress: OnceLock::new(),
            state: RwLock::new(State::Starting("it is opening its storage")),
            started_at: Timestamp::now(),
            since: Instant::now(),
        }))
    }
    /// Sets the reason why the node is still starting.
    pub fn set_waiting(&self, reason: &'static str) {
        let mut state = self.0.state.write();
        if matches!(*state, State::Starting(_)) {
            *state = State::Starting(reason);
        }
    }
    pub fn set_ready(&self) {
        self.set(State::Ready);
    }
    /// The node is about to stop. This cannot be undone.
    pub fn set_draining(&self) {
        self.set(State::Draining);
    }
    /// The node was removed from its cluster and is about to stop. This cannot be undone.
    pub fn set_removed(&self) {
        self.set(State::Removed);
    }
    /// The node's log or metadata has failed, so it must serve nothing. This is final.
    pub fn set_failed(&self) {
        self.set(State::Failed);
    }
    pub fn has_failed(&self) -> bool {
        self.state() == State::Failed
    }
    fn set(&self, new: State) {
        let mut state = self.0.state.write();
        if *state != State::Failed {
            *state = new;
        }
    }
    fn state(&self) -> State {
        *self.0.state.read()
    }
    /// Whether requests should be sent here.
    pub fn is_ready(&self) -> bool {
        self.state() == State::Ready && self.impairment().is_none()
    }
    fn impairment(&self) -> Option<&'static str> {
        self.0.progress.get()?.unready_reason()
    }
    pub fn watch_cluster(&self, cluster: &Cluster) {
        self.0.meta.get_or_init(|| cluster.meta().clone());
        self.0
            .progress
            .get_or_init(|| Arc::clone(cluster.progress()));
    }
    /// `None` until the node has joined its cluster.
    pub fn meta(&self) -> Option<&MetaStore> {
        self.0.meta.get()
    }
    /// Whether the node has been without a quorum for longer than an election takes.
    pub fn is_cut_off(&self) -> bool {
        self.meta().is_some_and(MetaStore::is_cut_off)
    }
    /// Whether the node is about to stop.
    pub fn is_draining(&self) -> bool {
        matches!(
            self.state(),
            State::Draining | State::Removed | State::Failed
        )
    }
    /// Whether keep-alive clients should reconnect, so that the load balancer can choose a ready node.
    pub fn releases_clients(&self) -> bool {
        self.is_draining() || self.0.progress.get().is_some_and(|it| it.is_impaired())
    }
    /// The state as a word.
    pub fn label(&self) -> &'static str {
        match self.state() {
            State::Starting(_) => "starting",
            State::Ready if self.impairment().is_some() => "impaired",
            State::Ready => "ok",
            State::Draining => "draining",
            State::Removed => "removed",
            State::Failed => "failed",
        }
    }
    /// The state as a sentence, for probes that get a 503.
    pub fn description(&self) -> String {
        if let (State::Ready, Some(cause)) = (self.state(), self.impairment()) {
            return format!("the node is impaired: {cause}");
        }
        match self.state() {
            State::Starting(reason) => format!("the node is starting: {reason}"),
            State::Removed => "the node was removed from its cluster and is shutting down".into(),
            State::Failed => "the node's storage has failed, and it is shutting down".into(),
            State::Ready | State::Draining => format!("the node is {}", self.label()),
        }
    }
    pub fn started_at(&self) -> Timestamp {
        self.0.started_at
    }
    /// The time since the start, such as `1h2m3s`.
    pub fn uptime(&self) -> String {
        let seconds = self.0.since.elapsed().as_secs();
        let hours = seconds / 3600;
        let minutes = seconds / 60 % 60;
        let rest = seconds % 60;
        match (hours, minutes) {
            (0, 0) => format!("{rest}s"),
            (0, _) => format!("{minutes}m{rest}s"),
            _ => format!("{hours}h{minutes}m{rest}s"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_reason_is_reported_only_while_starting() {
        let health = Health::starting();
        health.set_waiting("it looks for its cluster");
        assert_eq!(
            health.description(),
            "the node is starting: it looks for its cluster"
        );
        health.set_ready();
        health.set_waiting("late");
        assert!(health.is_ready());
        health.set_removed();
        assert!(!health.is_ready() && health.is_draining());
        assert_eq!(health.label(), "removed");
    }

    #[test]
    fn a_failure_is_final() {
        let health = Health::starting();
        health.set_failed();
        health.set_ready();
        health.set_draining();
        health.set_removed();
        assert!(health.has_failed() && health.is_draining() && !health.is_ready());
    }
}
