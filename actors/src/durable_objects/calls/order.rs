//! Keeps the calls of one caller instance to one object in order, also when they must be sent again.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use orama_proto::NodeId;
use orama_proto::durable_objects::ObjectId;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::durable_objects::instances::Generation;

/// The calls of an instance that may not have started yet. An object without such calls takes no memory.
#[derive(Default)]
pub(super) struct CallOrder {
    lines: Arc<Mutex<HashMap<ObjectId, Line>>>,
    next_number: u64,
}

/// The calls to one object, by their numbers.
#[derive(Default)]
struct Line {
    /// Only the first may be sent.
    waiting: BTreeMap<u64, Arc<Notify>>,
    /// The calls in a node's mailbox. They come back if the shard moves before they start.
    delivered: BTreeMap<u64, (NodeId, Generation)>,
}

impl Line {
    fn is_first(&self, number: u64) -> bool {
        self.waiting.keys().next() == Some(&number)
    }
}

impl CallOrder {
    /// Puts a call behind the earlier calls to its object.
    pub(super) fn enter(&mut self, object: ObjectId) -> Position {
        let position = Position {
            lines: Arc::clone(&self.lines),
            object,
            number: self.next_number,
            turn: Arc::default(),
        };
        self.next_number += 1;
        position.wait_again();
        position
    }
}

/// A call's position in its line, until it leaves or is dropped.
pub(super) struct Position {
    lines: Arc<Mutex<HashMap<ObjectId, Line>>>,
    object: ObjectId,
    number: u64,
    turn: Arc<Notify>,
}

impl Position {
    fn holds(&self, condition: impl FnOnce(&Line) -> bool) -> bool {
        self.lines.lock().get(&self.object).is_some_and(condition)
    }

    /// Moves the call within its line, and wakes the call whose turn it is.
    fn update(&self, insert: impl FnOnce(&mut Line)) {
        let mut lines = self.lines.lock();
        let line = lines.entry(self.object).or_default();
        line.waiting.remove(&self.number);
        line.delivered.remove(&self.number);
        insert(line);
        if let Some(first) = line.waiting.values().next() {
            first.notify_one();
        } else if line.delivered.is_empty() {
            lines.remove(&self.object);
        }
    }

    /// Waits until all earlier calls are in a mailbox, or have started or failed.
    pub(super) async fn wait_for_turn(&self) {
        while !self.holds(|line| line.is_first(self.number)) {
            self.turn.notified().await;
        }
    }

    /// Whether sending the call to this node keeps the order. An earlier call on another node may still come back.
    pub(super) fn may_send_to(&self, node: NodeId) -> bool {
        self.holds(|line| {
            let previous = line.delivered.range(..self.number).next_back();
            line.is_first(self.number) && previous.is_none_or(|(_, (holder, _))| *holder == node)
        })
    }

    /// The mailbox that the previous call entered. Its node must still have it, or that call may be coming back.
    pub(super) fn follows(&self) -> Option<Generation> {
        let lines = self.lines.lock();
        let delivered = &lines.get(&self.object)?.delivered;
        let (_, (_, generation)) = delivered.range(..self.number).next_back()?;
        Some(*generation)
    }

    pub(super) fn has_successor(&self) -> bool {
        self.holds(|line| line.waiting.range(self.number + 1..).next().is_some())
    }

    /// Whether the call is in no mailbox, and has not started.
    pub(super) fn is_waiting(&self) -> bool {
        self.holds(|line| line.waiting.contains_key(&self.number))
    }

    pub(super) fn delivered_to(&self, node: NodeId, generation: Generation) {
        if self.is_waiting() {
            self.update(|line| {
                line.delivered.insert(self.number, (node, generation));
            });
        }
    }

    /// The call has not started, and goes before all later calls again.
    pub(super) fn wait_again(&self) {
        self.update(|line| {
            line.waiting.insert(self.number, Arc::clone(&self.turn));
        });
    }

    /// The call has started, so no later call depends on it.
    pub(super) fn leave(&self) {
        self.update(|_| ());
    }
}

impl Drop for Position {
    fn drop(&mut self) {
        self.leave();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const OBJECT: ObjectId = ObjectId([1; 32]);
    const OLD: NodeId = NodeId(1);
    const NEW: NodeId = NodeId(2);
    const MAILBOX: Generation = Generation(1);

    #[test]
    fn call_waits_only_for_earlier_calls_to_its_object() {
        let mut order = CallOrder::default();
        let [first, cancelled, third] = [(); 3].map(|()| order.enter(OBJECT));
        let other = order.enter(ObjectId([2; 32]));
        assert!(other.may_send_to(OLD) && !other.has_successor());
        assert!(first.has_successor());
        {
            let mut turn = Box::pin(third.wait_for_turn());
            drop(cancelled);
            assert!(turn.as_mut().now_or_never().is_none());
            first.delivered_to(OLD, MAILBOX);
            assert!(turn.now_or_never().is_some());
        }
        drop((first, third, other));
        assert!(order.lines.lock().is_empty());
    }

    #[test]
    fn call_names_the_mailbox_of_its_predecessor_until_that_starts() {
        let mut order = CallOrder::default();
        let [first, second] = [(); 2].map(|()| order.enter(OBJECT));
        first.delivered_to(OLD, MAILBOX);
        assert_eq!(first.follows(), None);
        assert_eq!(second.follows(), Some(MAILBOX));
        first.wait_again();
        first.delivered_to(OLD, Generation(2));
        assert_eq!(second.follows(), Some(Generation(2)));
        first.leave();
        assert_eq!(second.follows(), None);
    }

    #[test]
    fn calls_that_come_back_in_any_order_are_sent_again_in_order() {
        let mut order = CallOrder::default();
        let [first, second, third] = [(); 3].map(|()| order.enter(OBJECT));
        first.delivered_to(OLD, MAILBOX);
        second.delivered_to(OLD, MAILBOX);
        assert!(third.may_send_to(OLD) && !third.may_send_to(NEW));
        second.wait_again();
        assert!(!second.may_send_to(NEW) && !third.may_send_to(OLD));
        first.wait_again();
        assert!(first.may_send_to(NEW) && !second.may_send_to(NEW));
        first.delivered_to(NEW, MAILBOX);
        assert!(second.may_send_to(NEW));
    }
}
