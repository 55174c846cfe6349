//! The leader's admission window for the writes of each database.
//!
//! An appended entry cannot be withdrawn, and every replica must keep it in memory until it is applied. The leader
//! therefore admits a database's writes only as fast as they are applied: the expected duration of its in-flight
//! writes is limited to 200 ms divided by the number of databases with writes in flight. One write is always
//! allowed. Further writes wait on the leader, where they can still be rejected.
//!
//! A write's cost is estimated from recent writes of the same shape (`costs`).
//!
//! An interactive transaction takes the database's lock here. It gets it when no write to the tenant's tables is in
//! flight, and such writes wait until it lets go. The lock only avoids conflicts, so losing it is safe.
//!
//! This state is local to the leader and to one term. It is not replicated and never affects what an entry does.
//! Entries that this node did not admit (as a follower, or during replay) are not counted.

mod account;
mod costs;
mod queue;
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
use super::shape::{Access, Shape, Write};
use super::wire::TransactionId;
use account::Account;
use orama_raft::{Admission, AdmissionPermit};
use queue::{Queue, Waiter};
pub(super) use queue_budget::QueueBudget;

/// The limit on the total expected duration of a group's in-flight writes.
const BACKLOG: Duration = Duration::from_millis(200);
/// The limits of one database's in-flight writes. They are a fraction of the capacity of a group's apply queues, so the
/// writes behind one long entry cannot fill the queues.
const WINDOW_MAX: usize = 512;
const WINDOW_BYTES_MAX: usize = 8 << 20;
/// The limits of one database's queued writes. Further writes are rejected.
const WAITING_MAX: usize = 1024;
const WAITING_BYTES_MAX: usize = 8 << 20;
/// The limit of all queued writes on a node. Further writes are rejected.
pub(super) const WAITING_NODE_BYTES_MAX: usize = 128 << 20;
/// The retry delay when the node's queue is full.
const QUEUE_FULL_RETRY_DELAY: Duration = Duration::from_secs(2);
/// How many databases of a group are tracked.
const ACCOUNTS_MAX: usize = 4096;
/// An account is forgotten when its database did nothing for this long.
const FORGET_DELAY: Duration = Duration::from_secs(60);
/// The minimum and maximum retry delay of a rejected write.
const RETRY_DELAY: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(60)];
/// The throttling of a database is logged at most this often.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The write scheduler of one group.
pub(super) struct WriteScheduler {
    group: GroupId,
    state: Mutex<State>,
    /// The memory budget for queued writes, which all groups of the node share.
    budget: Arc<QueueBudget>,
    metrics: Metrics,
}

/// The accounts of a group's databases. A database with queued writes or transactions always has a write in flight or
/// a holder of its lock, whose end admits them.
#[derive(Default)]
struct State {
    term: u64,
    accounts: HashMap<DatabaseId, Account>,
    /// Databases with writes in flight.
    active: u32,
    /// Databases with waiting writes.
    limited: i64,
    /// When idle accounts were last removed.
    swept_at: Option<Instant>,
    /// This group's current contribution to the gauge.
    reported: i64,
}

/// An admitted write, or a granted lock.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Ticket {
    id: DatabaseId,
    term: u64,
    holding: Holding,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Holding {
    Window { write: Write, expected: Duration },
    Lock,
}

/// A waiting write whose turn has come.
struct Granted {
    to: oneshot::Sender<AdmissionPermit>,
    ticket: Ticket,
}

/// The admission decision for a write.
enum Decision {
    Admitted(Ticket),
    Wait(oneshot::Receiver<AdmissionPermit>, Duration),
    Rejected(Duration),
    /// The node's queue is full.
    QueueFull,
    /// There are too many databases to track this one.
    Unknown,
}

/// Releases a write's slot or the lock on drop.
struct WritePermit {
    scheduler: Arc<WriteScheduler>,
    ticket: Ticket,
}

impl Drop for WritePermit {
    fn drop(&mut self) {
        self.scheduler.finish_write(&self.ticket);
    }
}

impl WriteScheduler {
    pub(super) fn new(group: GroupId, metrics: Metrics, budget: Arc<QueueBudget>) -> Arc<Self> {
        Arc::new(Self {
            group,
            state: Mutex::default(),
            budget,
            metrics,
        })
    }

    /// Requests admission for a write, on the leader of this term.
    pub(super) fn admit(self: &Arc<Self>, id: DatabaseId, write: Write, term: u64) -> Admission {
        self.request(&id, term, |state, now| {
            state.decide(&id, write, now, &self.budget)
        })
    }

    /// Requests the database's lock for a transaction whose first statements have this many bytes. The transaction's
    /// commit is admitted while it holds the permit.
    pub(super) fn lock(
        self: &Arc<Self>,
        id: &DatabaseId,
        transaction: TransactionId,
        bytes: usize,
        term: u64,
    ) -> Admission {
        let write = Write {
            shape: Shape(0),
            access: Access::Commit(transaction),
            bytes,
        };
        self.request(id, term, |state, now| {
            state.decide_lock(id, write, now, &self.budget)
        })
    }

    /// Whether a write or a transaction waits for the database's lock.
    pub(super) fn is_lock_wanted(&self, id: &DatabaseId) -> bool {
        self.state.lock().accounts.get(id).is_some_and(|account| {
            let mut waiters = account.transactions.iter().chain(account.blocked.iter());
            waiters.any(|waiter| !waiter.to.is_closed())
        })
    }

    fn request(
        self: &Arc<Self>,
        id: &DatabaseId,
        term: u64,
        decide: impl FnOnce(&mut State, Instant) -> Decision,
    ) -> Admission {
        let now = Instant::now();
        let (decision, old_accounts) = {
            let mut state = self.state.lock();
            let old_accounts = state.enter_term(term);
            let decision = decide(&mut state, now);
            self.update_gauge(&mut state);
            (decision, old_accounts)
        };
        // Dropping the old term's waiters makes their callers retry.
        drop(old_accounts);
        let waits = &self.metrics.share_waits;
        match decision {
            Decision::Admitted(ticket) => {
                let scheduler = Arc::clone(self);
                Admission::Now(Some(Box::new(WritePermit { scheduler, ticket })))
            }
            Decision::Unknown => Admission::Now(None),
            Decision::Wait(permit, retry_after) => {
                waits.with_label_values(&["waited"]).inc();
                Admission::Later {
                    permit,
                    retry_after,
                }
            }
            Decision::Rejected(retry_after) => {
                waits.with_label_values(&["refused"]).inc();
                self.log_rejection(id, now);
                Admission::Busy(retry_after)
            }
            Decision::QueueFull => {
                waits.with_label_values(&["crowded"]).inc();
                Admission::Busy(QUEUE_FULL_RETRY_DELAY)
            }
        }
    }

    /// Records how long a database's entries took to apply.
    pub(super) fn applied(&self, id: &DatabaseId, costs: &[(Shape, Duration)]) {
        self.state.lock().applied(id, costs);
    }

    fn finish_write(self: &Arc<Self>, ticket: &Ticket) {
        // Unlock before granting: a permit whose caller has given up is dropped, which locks the state.
        let (granted, abandoned) = {
            let mut state = self.state.lock();
            let granted = state.finish_write(ticket, Instant::now());
            self.update_gauge(&mut state);
            granted
        };
        if abandoned > 0 {
            let waits = &self.metrics.share_waits;
            waits.with_label_values(&["late"]).inc_by(abandoned);
        }
        for Granted { to, ticket } in granted {
            let scheduler = Arc::clone(self);
            // An undeliverable permit is dropped, which frees its slot.
            drop(to.send(Box::new(WritePermit { scheduler, ticket })));
        }
    }

    fn update_gauge(&self, state: &mut State) {
        let limited = &self.metrics.databases_limited;
        limited.add(state.limited - state.reported);
        state.reported = state.limited;
    }

    fn log_rejection(&self, id: &DatabaseId, now: Instant) {
        let mut state = self.state.lock();
        let Some(account) = state.accounts.get_mut(id) else {
            return;
        };
        if account.logged_at.is_none_or(|at| now >= at + LOG_INTERVAL) {
            account.logged_at = Some(now);
            drop(state);
            tracing::warn!(group = %self.group, database = %id, "a database has its writes rejected: they arrive faster than they are applied");
        }
    }
}

impl Drop for WriteScheduler {
    fn drop(&mut self) {
        let reported = self.state.get_mut().reported;
        self.metrics.databases_limited.sub(reported);
    }
}

impl State {
    /// Resets the state for a newer term, and returns the old accounts for the caller to drop after unlocking. An older
    /// term is ignored, because a caller may have read it just before an election.
    fn enter_term(&mut self, term: u64) -> Option<HashMap<DatabaseId, Account>> {
        if self.term >= term {
            return None;
        }
        let old_state = std::mem::take(self);
        self.term = term;
        self.reported = old_state.reported;
        Some(old_state.accounts)
    }

    /// Admits, queues or rejects a write.
    fn decide(
        &mut self,
        id: &DatabaseId,
        write: Write,
        now: Instant,
        budget: &Arc<QueueBudget>,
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
        let expected = account.costs.estimate(write.shape);
        if account.blocks(write.access) {
            return enqueue(&mut account.blocked, write, expected, budget);
        }
        if account.waiting.is_empty() && account.fits(expected, write.bytes, self.active) {
            self.active += u32::from(account.in_flight == 0);
            return Decision::Admitted(account.begin(id, self.term, write));
        }
        let decision = enqueue(&mut account.waiting, write, expected, budget);
        if matches!(decision, Decision::Wait(..)) {
            self.limited += i64::from(!std::mem::replace(&mut account.is_limited, true));
        }
        decision
    }

    /// Grants the lock, or queues or rejects the transaction. It gets an account even beyond the limit, because open
    /// transactions have a limit of their own.
    fn decide_lock(
        &mut self,
        id: &DatabaseId,
        write: Write,
        now: Instant,
        budget: &Arc<QueueBudget>,
    ) -> Decision {
        if !self.accounts.contains_key(id) {
            self.sweep(now);
        }
        let account = self.accounts.entry(id.clone());
        let account = account.or_insert_with(|| Account::new(now));
        account.seen = now;
        if account.transactions.is_empty() && account.can_be_locked() {
            return Decision::Admitted(account.lock(id, self.term, write.access));
        }
        enqueue(&mut account.transactions, write, Duration::ZERO, budget)
    }

    /// Completes a write or frees the lock. Returns the waiters whose turn has come, and how many had given up.
    fn finish_write(&mut self, ticket: &Ticket, now: Instant) -> (Vec<Granted>, u64) {
        let id = &ticket.id;
        let account = self.accounts.get_mut(id);
        let Some(account) = account.filter(|_| ticket.term == self.term) else {
            return (Vec::new(), 0);
        };
        let others = self.active - u32::from(account.in_flight > 0);
        account.end(ticket, now);
        let mut abandoned = account.transactions.drop_abandoned();
        if !account.blocks(Access::Tenant) {
            account.waiting.append(&mut account.blocked);
        }
        let mut granted = Vec::new();
        loop {
            abandoned += account.waiting.drop_abandoned();
            let fits = account.waiting.iter().next().is_some_and(|next| {
                let expected = account.costs.estimate(next.write.shape);
                account.fits(expected, next.write.bytes, others + 1)
            });
            let Some(Waiter { to, write, .. }) = fits.then(|| account.waiting.pop()).flatten()
            else {
                break;
            };
            let ticket = account.begin(id, self.term, write);
            granted.push(Granted { to, ticket });
        }
        if !account.transactions.is_empty()
            && account.can_be_locked()
            && let Some(Waiter { to, write, .. }) = account.transactions.pop()
        {
            let ticket = account.lock(id, self.term, write.access);
            granted.push(Granted { to, ticket });
        }
        self.active = others + u32::from(account.in_flight > 0);
        let is_limited = !account.waiting.is_empty();
        let was_limited = std::mem::replace(&mut account.is_limited, is_limited);
        self.limited += i64::from(is_limited) - i64::from(was_limited);
        (granted, abandoned)
    }

    fn applied(&mut self, id: &DatabaseId, costs: &[(Shape, Duration)]) {
        // Ignore the timings if no write is in flight: such entries are replayed or from another leader.
        if let Some(account) = self.accounts.get_mut(id).filter(|a| a.in_flight > 0) {
            for (shape, took) in costs {
                account.costs.learn(*shape, *took);
            }
        }
    }

    /// Removes the accounts of idle databases.
    fn sweep(&mut self, now: Instant) {
        let due = self.swept_at.is_none_or(|at| now >= at + FORGET_DELAY);
        if due || self.accounts.len() >= ACCOUNTS_MAX {
            self.swept_at = Some(now);
            self.accounts.retain(|_, account| !account.is_idle(now));
        }
    }
}

/// Adds a write to a queue, in which each is expected to take this long.
fn enqueue(
    queue: &mut Queue,
    write: Write,
    expected: Duration,
    budget: &Arc<QueueBudget>,
) -> Decision {
    let ahead = u32::try_from(queue.len()).unwrap_or(u32::MAX);
    let [min_delay, max_delay] = RETRY_DELAY;
    let retry_after = expected.saturating_mul(ahead).clamp(min_delay, max_delay);
    if !queue.has_room(write.bytes) {
        return Decision::Rejected(retry_after);
    }
    let Some(_reservation) = budget.enter(write.bytes) else {
        return Decision::QueueFull;
    };
    let (to, permit) = oneshot::channel();
    queue.push(Waiter {
        to,
        write,
        _reservation,
    });
    Decision::Wait(permit, retry_after)
}
