//! One node's part of a group's live state: its replica, and the queue of the leader's task.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicI64, Ordering};

use orama_proto::NodeId;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, mpsc};

use super::contents::MemoryBudget;
use super::leader::{CHUNK_BYTES, Work};
use super::replica::{Leadership, Rejection, Replica};
use super::wire::{ReplicaCommand, Response};

/// The capacity of the leader's queue. Callers wait while it is full.
const QUEUE_CAPACITY: usize = 4_096;

pub(super) struct Local {
    pub(super) replica: RwLock<Replica>,
    pub(super) work: mpsc::Sender<Work>,
    /// The receiving end of the queue, taken by the leader's task.
    pub(super) receiver: Mutex<Option<mpsc::Receiver<Work>>>,
    /// Wakes the leader's task, which stays idle until the group's live state is first used.
    pub(super) wanted: Notify,
    /// The leadership under which this node serves requests, or `None` while it must not serve any.
    open: Mutex<Option<Leadership>>,
    /// The nodes with a complete replica. Only set while this node leads.
    holders: Mutex<BTreeSet<NodeId>>,
    /// How many members still lack a replica. Only set while this node leads.
    missing: AtomicI64,
    budget: MemoryBudget,
}

impl Local {
    pub(super) fn new(budget: MemoryBudget) -> Self {
        let (work, receiver) = mpsc::channel(QUEUE_CAPACITY);
        Self {
            replica: RwLock::default(),
            work,
            receiver: Mutex::new(Some(receiver)),
            wanted: Notify::new(),
            open: Mutex::default(),
            holders: Mutex::default(),
            missing: AtomicI64::new(0),
            budget,
        }
    }

    pub(super) fn budget(&self) -> MemoryBudget {
        self.budget
    }

    pub(super) fn open(&self, by: Leadership) {
        *self.open.lock() = Some(by);
    }

    pub(super) fn close(&self) {
        *self.open.lock() = None;
    }

    /// The leadership under which this node currently serves requests.
    pub(super) fn opened(&self) -> Option<Leadership> {
        *self.open.lock()
    }

    pub(super) fn set_holders(&self, holders: &BTreeSet<NodeId>, missing: usize) {
        *self.holders.lock() = holders.clone();
        let missing = i64::try_from(missing).unwrap_or(i64::MAX);
        self.missing.store(missing, Ordering::Relaxed);
    }

    pub(super) fn holds(&self, node: NodeId) -> bool {
        self.holders.lock().contains(&node)
    }

    pub(super) fn missing(&self) -> i64 {
        self.missing.load(Ordering::Relaxed)
    }

    /// Executes a leader's command on this node's replica.
    pub(super) fn execute(&self, by: Leadership, command: ReplicaCommand) -> Response {
        let result = match command {
            ReplicaCommand::Follow => self.replica.write().follow(by).map(drop),
            ReplicaCommand::Apply(frame) => self.replica.write().apply(by, frame),
            ReplicaCommand::Reset(at) => self.replica.write().reset(by, at, false),
            ReplicaCommand::Fill { at, chunk, last } => {
                self.replica.write().fill(by, at, chunk, last)
            }
            ReplicaCommand::Last => {
                return self.read_for_leader(by, |replica| Response::Last(replica.last().cloned()));
            }
            ReplicaCommand::Chunk(after) => {
                return self.read_for_leader(by, |replica| {
                    let (chunk, last) = replica.contents.chunk(after.as_ref(), CHUNK_BYTES);
                    Response::Chunk { chunk, last }
                });
            }
        };
        match result {
            Ok(()) => Response::At(self.replica.read().position()),
            Err(rejection) => Response::Rejected(rejection),
        }
    }

    /// Reads from this node's replica for the leader, if the replica is complete.
    fn read_for_leader(&self, by: Leadership, read: impl FnOnce(&Replica) -> Response) -> Response {
        let mut replica = self.replica.write();
        match replica.follow(by) {
            Ok(Some(_)) => read(&replica),
            Ok(None) => Response::Rejected(Rejection::Gap),
            Err(rejection) => Response::Rejected(rejection),
        }
    }
}
