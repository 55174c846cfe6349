//! The leader's admission window for the writes of each database.
//!
//! An appended entry cannot be withdrawn, and every replica must keep it in memory until it is applied. The leader
//! therefore admits a database's writes only as fast as they are applied: the expected duration of its in-flight
//! writes is limited to 200 ms divided by the number of databases with writes in flight. One write is always
//! allowed. Further writes wait on the leader, where they can still be rejected.
//!
//! A write's cost is estimated from recent writes of the same shape (`costs`).
//!
//! This state is local to the leader and to one term. It is not replicated and never affects what an entry does.
//! Entries that this node did not admit (as a follower, or during replay) are not counted.

mod account;
mod costs;
mod queue_budget;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::GroupId;
use orama_proto::sql::DatabaseId;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::metrics::Metrics;
use super::shape::Shape;
use account::{Account, Waiter};
use orama_raft::{Admission, AdmissionPermit};
pub(super) use queue_budget::QueueBudget;

/// How long the in-flight writes of a group may be expected to take together.
const BACKLOG: Duration = Duration::from_millis(200);
/// Writes of one database under way at its leader, and their bytes. They are a fraction of what a group's apply
/// queues hold, so the writes behind one long entry cannot fill those.
const WINDOW_MAX: usize = 512;
const WINDOW_BYTES_MAX: usize = 8 << 20;
/// Writes of one database that wait for their turn, and their bytes; further ones are refused.
const WAITING_MAX: usize = 1024;
const WAITING_BYTES_MAX: usize = 8 << 20;
/// Bytes of the writes that wait on a node, of all its groups' databases; further ones are refused.
pub(super) const WAITING_NODE_BYTES_MAX: usize = 128 << 20;
/// When a write is told to try again that was refused because too many wait on the node.
const CROWDED_RETRY_DELAY: Duration = Duration::from_secs(2);
/// Databases of a group that are remembered.
const ACCOUNTS_MAX: usize = 4096;
/// An account is forgotten when its database did nothing for this long.
const FORGET_DELAY: Duration = Duration::from_secs(60);
/// The shortest and the longest time after which a refused write is told to try again.
const RETRY_DELAY: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(60)];
/// How often the log mentions at most that a database is limited.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The write scheduler of one group.
pub(super) struct WriteScheduler {
    group: GroupId,
    state: Mutex<State>,
    /// The room for waiting writes, which all groups of the node share.
    room: Arc<QueueBudget>,
    metrics: Metrics,
}

/// What is known of the group's databases. A database with waiting writes always has one under way, whose end admits
/// them.
#[derive(Default)]
struct State {
    term: u64,
    accounts: HashMap<DatabaseId, Account>,
    /// Databases with anything under way.
    active: u32,
    /// Databases with waiting writes.
    limited: i64,
    /// When idle accounts were looked for.
    swept: Option<Instant>,
    /// Databases that the metric counts here.
    shown: i64,
}

/// A write that is let in.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Ticket {
    id: DatabaseId,
    term: u64,
    expected: Duration,
    bytes: usize,
}

/// A waiting write whose turn has come.
struct Granted {
    to: oneshot::Sender<AdmissionPermit>,
    ticket: Ticket,
}

/// The answer to a write that asks to be let in.
enum Decision {
    In(Ticket),
    Wait(oneshot::Receiver<AdmissionPermit>, Duration),
    Refused(Duration),
    /// The node has no room for more that wait.
    Crowded,
    /// There are more databases than are remembered.
    Unknown,
}

/// Gives a write's place back.
struct Held {
    shares: Arc<WriteScheduler>,
    ticket: Ticket,
}

impl Drop for Held {
    fn drop(&mut self) {
        self.shares.ended(&self.ticket);
    }
}

impl WriteScheduler {
    pub(super) fn new(group: GroupId, metrics: Metrics, room: Arc<QueueBudget>) -> Arc<Self> {
        Arc::new(Self {
            group,
            state: Mutex::default(),
            room,
            metrics,
        })
    }

    /// Asks for a write of this many bytes, on the leader of this term.
    pub(super) fn admit(
        self: &Arc<Self>,
        id: DatabaseId,
        shape: Shape,
        bytes: usize,
        term: u64,
    ) -> Admission {
        let now = Instant::now();
        let (said, left) = {
            let mut state = self.state.lock();
            let left = state.of_term(term);
            let said = state.ask(&id, shape, bytes, now, &self.room);
            self.show(&mut state);
            (said, left)
        };
        // Their receivers ask again.
        drop(left);
        let waits = &self.metrics.share_waits;
        match said {
            Decision::In(ticket) => {
                let shares = Arc::clone(self);
                Admission::Now(Some(Box::new(Held { shares, ticket })))
            }
            Decision::Unknown => Admission::Now(None),
            Decision::Wait(pass, again) => {
                waits.with_label_values(&["waited"]).inc();
                Admission::Later { pass, again }
            }
            Decision::Refused(again) => {
                waits.with_label_values(&["refused"]).inc();
                self.log_rejection(&id, now);
                Admission::Busy(again)
            }
            Decision::Crowded => {
                waits.with_label_values(&["crowded"]).inc();
                Admission::Busy(CROWDED_RETRY_DELAY)
            }
        }
    }

    /// Entries of a database were applied: how long each took.
    pub(super) fn applied(&self, id: &DatabaseId, costs: &[(Shape, Duration)]) {
        self.state.lock().applied(id, costs);
    }

    fn ended(self: &Arc<Self>, ticket: &Ticket) {
        // The state must be unlocked below: a write whose caller is gone gives its place back, which locks it.
        let (granted, late) = {
            let mut state = self.state.lock();
            let granted = state.ended(ticket, Instant::now());
            self.show(&mut state);
            granted
        };
        if late > 0 {
            let waits = &self.metrics.share_waits;
            waits.with_label_values(&["late"]).inc_by(late);
        }
        for Granted { to, ticket } in granted {
            let shares = Arc::clone(self);
            // One that comes back is dropped, and with it its place is free.
            drop(to.send(Box::new(Held { shares, ticket })));
        }
    }

    fn show(&self, state: &mut State) {
        let limited = &self.metrics.databases_limited;
        limited.add(state.limited - state.shown);
        state.shown = state.limited;
    }

    fn log_rejection(&self, id: &DatabaseId, now: Instant) {
        let mut state = self.state.lock();
        let Some(account) = state.accounts.get_mut(id) else {
            return;
        };
        if account.said.is_none_or(|at| now >= at + LOG_INTERVAL) {
            account.said = Some(now);
            drop(state);
            tracing::warn!(group = %self.group, database = %id, "a database has its writes rejected: they arrive faster than they are applied");
        }
    }
}

impl Drop for WriteScheduler {
    fn drop(&mut self) {
        let shown = self.state.get_mut().shown;
        self.metrics.databases_limited.sub(shown);
    }
}

impl State {
    /// Forgets the accounts of an earlier term, and returns them: they must be dropped while the state is not locked.
    /// A caller may have read its term just before an election, so the term never goes back.
    fn of_term(&mut self, term: u64) -> Option<HashMap<DatabaseId, Account>> {
        if self.term >= term {
            return None;
        }
        let before = std::mem::take(self);
        (self.term, self.shown) = (term, before.shown);
        Some(before.accounts)
    }

    /// Decides about a write that asks to be let in.
    fn ask(
        &mut self,
        id: &DatabaseId,
        shape: Shape,
        bytes: usize,
        now: Instant,
        room: &Arc<QueueBudget>,
    ) -> Decision {
        if !self.accounts.contains_key(id) {
            self.sweep(now);
            if self.accounts.len() < ACCOUNTS_MAX {
                self.accounts.insert(id.clone(), Account::new(now));
            }
        }
        let Some(account) = self.accounts.get_mut(id) else {
            return Decision::Unknown;
        };
        account.seen = now;
        let expected = account.costs.of(shape);
        if account.waiting.is_empty() && account.fits(expected, bytes, self.active) {
            self.active += u32::from(account.under_way == 0);
            return Decision::In(account.begin(id, self.term, expected, bytes));
        }
        let ahead = u32::try_from(account.waiting.len()).unwrap_or(u32::MAX);
        let [least, most] = RETRY_DELAY;
        let wait = expected.saturating_mul(ahead).clamp(least, most);
        if !account.has_room(bytes) {
            return Decision::Refused(wait);
        }
        let Some(place) = room.enter(bytes) else {
            return Decision::Crowded;
        };
        let (to, pass) = oneshot::channel();
        account.enqueue(Waiter { to, shape, place });
        self.limited += i64::from(!std::mem::replace(&mut account.is_limited, true));
        Decision::Wait(pass, wait)
    }

    /// A write is not under way any more. Returns the waiting writes that now fit, and how many had given up.
    fn ended(&mut self, ticket: &Ticket, now: Instant) -> (Vec<Granted>, u64) {
        let account = self.accounts.get_mut(&ticket.id);
        let Some(account) = account.filter(|_| ticket.term == self.term) else {
            return (Vec::new(), 0);
        };
        account.end(ticket, now);
        let (mut granted, mut late) = (Vec::new(), account.drop_gone());
        while let Some(next) = account.waiting.front() {
            let (expected, bytes) = (account.costs.of(next.shape), next.place.bytes);
            if !account.fits(expected, bytes, self.active) {
                break;
            }
            if let Some(Waiter { to, .. }) = account.dequeue() {
                let ticket = account.begin(&ticket.id, self.term, expected, bytes);
                granted.push(Granted { to, ticket });
            }
            late += account.drop_gone();
        }
        self.active -= u32::from(account.under_way == 0);
        if account.waiting.is_empty() {
            self.limited -= i64::from(std::mem::take(&mut account.is_limited));
        }
        (granted, late)
    }

    fn applied(&mut self, id: &DatabaseId, costs: &[(Shape, Duration)]) {
        // With nothing under way, they are another leader's entries, or replayed.
        if let Some(account) = self.accounts.get_mut(id).filter(|a| a.under_way > 0) {
            for (shape, took) in costs {
                account.costs.learn(*shape, *took);
            }
        }
    }

    /// Removes the accounts of idle databases.
    fn sweep(&mut self, now: Instant) {
        let due = self.swept.is_none_or(|at| now >= at + FORGET_DELAY);
        if due || self.accounts.len() >= ACCOUNTS_MAX {
            self.swept = Some(now);
            self.accounts.retain(|_, account| !account.is_idle(now));
        }
    }
}
