//! The scheduler's decisions on a simulated clock, and its permits.

mod lock;

use super::*;
use orama_proto::{Namespace, Timestamp};

const CHEAP: Duration = Duration::from_micros(100);
const EXPENSIVE: Duration = Duration::from_secs(1);
const QUICK: Shape = Shape(1);
const SLOW: Shape = Shape(2);

fn id(name: &str) -> DatabaseId {
    DatabaseId {
        namespace: Namespace::parse(name).unwrap(),
        created_at: Timestamp(1),
    }
}

fn write(shape: Shape, bytes: usize) -> Write {
    Write {
        shape,
        access: Access::Tenant,
        bytes,
    }
}

/// A scheduler state with a simulated clock and its callers.
struct Fixture {
    state: State,
    now: Instant,
    waiting: Vec<(String, oneshot::Receiver<AdmissionPermit>)>,
    in_flight: Vec<Ticket>,
    budget: Arc<QueueBudget>,
}

fn metrics() -> Metrics {
    Metrics::register(&prometheus::Registry::new()).unwrap()
}

impl Fixture {
    fn new() -> Self {
        Self {
            state: State::default(),
            now: Instant::now(),
            waiting: Vec::new(),
            in_flight: Vec::new(),
            budget: QueueBudget::new(WAITING_NODE_BYTES_MAX, &metrics()),
        }
    }

    fn advance(&mut self, time: Duration) {
        self.now += time;
    }

    /// Whether a write is admitted immediately; `None` if it is rejected.
    fn decide(&mut self, name: &str, shape: Shape) -> Option<bool> {
        match self
            .state
            .decide(&id(name), write(shape, 100), self.now, &self.budget)
        {
            Decision::Admitted(ticket) => self.in_flight.push(ticket),
            Decision::Wait(permit, _) => {
                self.waiting.push((name.into(), permit));
                return Some(false);
            }
            Decision::Rejected(_) => return None,
            Decision::Unknown | Decision::QueueFull => panic!("the scheduler should have capacity"),
        }
        Some(true)
    }

    fn granted(&mut self, (granted, _): (Vec<Granted>, u64)) -> Vec<String> {
        let tickets: Vec<Ticket> = granted.into_iter().map(|g| g.ticket).collect();
        let names = tickets.iter().map(|t| t.id.namespace.to_string()).collect();
        self.in_flight.extend(tickets);
        names
    }

    /// Completes a database's in-flight writes, each in `took`. Returns the databases of the writes admitted next.
    fn apply(&mut self, name: &str, shape: Shape, took: Duration) -> Vec<String> {
        let all = std::mem::take(&mut self.in_flight);
        let (finished, rest): (Vec<_>, Vec<_>) = all.into_iter().partition(|t| t.id == id(name));
        self.in_flight = rest;
        self.advance(took * u32::try_from(finished.len()).unwrap());
        let costs = vec![(shape, took); finished.len()];
        self.state.applied(&id(name), &costs);
        let mut names = Vec::new();
        for ticket in finished {
            let granted = self.state.finish_write(&ticket, self.now);
            names.extend(self.granted(granted));
        }
        names
    }

    fn count(&self, name: &str) -> usize {
        let is_of_database = |t: &&Ticket| t.id == id(name);
        self.in_flight.iter().filter(is_of_database).count()
    }
}

#[test]
fn admission_window_starts_small_and_grows_with_cheap_writes() {
    let mut fixture = Fixture::new();
    let first = (0..WINDOW_MAX + 88).filter(|_| fixture.decide("busy", QUICK) == Some(true));
    assert_eq!(first.count(), 4, "the initial window");
    let mut applied = 0;
    while fixture.count("busy") < WINDOW_MAX {
        applied += fixture.count("busy");
        assert!(
            applied < WINDOW_MAX,
            "{applied} writes did not open the window"
        );
        fixture.apply("busy", QUICK, CHEAP);
        // Refill the queue.
        while fixture.state.accounts[&id("busy")].waiting.len() < WINDOW_MAX {
            assert_eq!(fixture.decide("busy", QUICK), Some(false));
        }
    }
    // A database that is alone keeps its full window.
    for _ in 0..1000 {
        fixture.apply("busy", QUICK, CHEAP);
        while fixture.decide("busy", QUICK) == Some(true) {}
        assert_eq!(fixture.count("busy"), WINDOW_MAX);
        fixture.waiting.clear();
    }
}

#[test]
fn each_database_has_one_long_write_in_flight_whatever_the_others_do() {
    let mut fixture = Fixture::new();
    for name in ["first", "second"] {
        assert_eq!(fixture.decide(name, SLOW), Some(true));
        fixture.apply(name, SLOW, EXPENSIVE);
    }
    for name in ["first", "second"] {
        assert_eq!(fixture.decide(name, SLOW), Some(true));
        assert_eq!(fixture.decide(name, SLOW), Some(false));
        assert_eq!(fixture.decide(name, SLOW), Some(false));
    }
    assert_eq!(fixture.decide("quick", QUICK), Some(true));
    for name in ["first", "first", "second", "second"] {
        assert_eq!(fixture.apply(name, SLOW, EXPENSIVE), [name]);
    }
    assert_eq!(fixture.state.limited, 0);
}

#[test]
fn the_window_is_bounded_in_bytes() {
    let mut fixture = Fixture::new();
    for _ in 0..40 {
        fixture.decide("busy", QUICK);
        fixture.apply("busy", QUICK, CHEAP);
    }
    let admitted = (0..WINDOW_MAX).take_while(|_| {
        let decision = fixture.state.decide(
            &id("busy"),
            write(QUICK, 1 << 20),
            fixture.now,
            &fixture.budget,
        );
        matches!(decision, Decision::Admitted(_))
    });
    assert_eq!(admitted.count(), WINDOW_BYTES_MAX >> 20);
}

#[test]
fn databases_divide_the_backlog() {
    let mut fixture = Fixture::new();
    let took = Duration::from_millis(10);
    let names: Vec<String> = (0..4).map(|n| format!("db{n}")).collect();
    for name in &names {
        for _ in 0..60 {
            fixture.decide(name, QUICK);
            fixture.apply(name, QUICK, took);
        }
    }
    for _ in 0..30 {
        for name in &names {
            fixture.decide(name, QUICK);
        }
    }
    let expected = |ticket: &Ticket| match ticket.holding {
        Holding::Window { expected, .. } => expected,
        Holding::Lock => Duration::ZERO,
    };
    let backlog: Duration = fixture.in_flight.iter().map(expected).sum();
    assert!(backlog <= BACKLOG + took, "{backlog:?}");
    for name in &names {
        assert!(fixture.count(name) >= 4, "{name}: {}", fixture.count(name));
    }
}

#[test]
fn entries_admitted_elsewhere_do_not_affect_estimates() {
    let mut fixture = Fixture::new();
    fixture.state.applied(&id("other"), &[(SLOW, EXPENSIVE)]);
    assert!(fixture.state.accounts.is_empty());
    fixture.decide("mine", QUICK);
    fixture.apply("mine", QUICK, CHEAP);
    fixture.state.applied(&id("mine"), &[(QUICK, EXPENSIVE)]);
    assert!(fixture.state.accounts[&id("mine")].costs.estimate(QUICK) < Duration::from_millis(50));
}

#[test]
fn accounts_are_bounded_and_expire() {
    let mut fixture = Fixture::new();
    for n in 0..ACCOUNTS_MAX {
        assert_eq!(fixture.decide(&format!("db{n}"), QUICK), Some(true));
    }
    let decide = |fixture: &mut Fixture| {
        let budget = Arc::clone(&fixture.budget);
        fixture
            .state
            .decide(&id("more"), write(QUICK, 1), fixture.now, &budget)
    };
    assert!(
        matches!(decide(&mut fixture), Decision::Unknown),
        "an untracked database is not throttled"
    );
    assert_eq!(fixture.state.accounts.len(), ACCOUNTS_MAX);
    for ticket in std::mem::take(&mut fixture.in_flight) {
        fixture.state.finish_write(&ticket, fixture.now);
    }
    assert_eq!(fixture.state.active, 0);
    fixture.advance(FORGET_DELAY);
    assert!(matches!(decide(&mut fixture), Decision::Admitted(_)));
    assert_eq!(fixture.state.accounts.len(), 1);
}

#[test]
fn queue_is_bounded_in_count_and_bytes() {
    let mut fixture = Fixture::new();
    while fixture.decide("busy", QUICK) == Some(true) {}
    for _ in 1..WAITING_MAX {
        assert_eq!(fixture.decide("busy", QUICK), Some(false));
    }
    assert_eq!(fixture.decide("busy", QUICK), None);
    // Abandoned writes free their slots.
    fixture.waiting.truncate(10);
    assert_eq!(fixture.decide("busy", QUICK), Some(false));
    let queue_large_write = |fixture: &mut Fixture| {
        let bytes = WAITING_BYTES_MAX / 2 + 1;
        let budget = Arc::clone(&fixture.budget);
        match fixture
            .state
            .decide(&id("busy"), write(QUICK, bytes), fixture.now, &budget)
        {
            Decision::Wait(permit, _) => fixture.waiting.push(("busy".into(), permit)),
            _ => return false,
        }
        true
    };
    assert!(queue_large_write(&mut fixture));
    assert!(!queue_large_write(&mut fixture), "the byte limit applies");
}

fn scheduler() -> (Arc<WriteScheduler>, Metrics) {
    let metrics = metrics();
    let budget = QueueBudget::new(WAITING_NODE_BYTES_MAX, &metrics);
    (
        WriteScheduler::new(GroupId(1), metrics.clone(), budget),
        metrics,
    )
}

fn expect_admitted(admission: Admission) -> AdmissionPermit {
    match admission {
        Admission::Now(Some(permit)) => permit,
        _ => panic!("the write should be admitted"),
    }
}

fn expect_queued(admission: Admission) -> oneshot::Receiver<AdmissionPermit> {
    match admission {
        Admission::Later { permit, .. } => permit,
        _ => panic!("the write should be queued"),
    }
}

#[tokio::test]
async fn dropped_permit_admits_the_next_live_waiter() {
    let (scheduler, metrics) = scheduler();
    let decide = || scheduler.admit(id("acme"), write(QUICK, 10), 1);
    let mut permits: Vec<AdmissionPermit> = (0..4).map(|_| expect_admitted(decide())).collect();
    let abandoned = expect_queued(decide());
    let next = expect_queued(decide());
    let last = expect_queued(decide());
    assert_eq!(metrics.databases_limited.get(), 1);
    drop(abandoned);
    drop(permits.pop());
    let next = next.await.unwrap();
    drop((next, permits));
    drop(last.await.unwrap());
    assert_eq!(metrics.share_waits.with_label_values(&["waited"]).get(), 3);
    assert_eq!(metrics.share_waits.with_label_values(&["late"]).get(), 1);
    assert_eq!(metrics.databases_limited.get(), 0);
    assert_eq!(scheduler.state.lock().active, 0);
}

#[tokio::test]
async fn new_term_resets_accounts_and_wakes_waiters() {
    let (scheduler, metrics) = scheduler();
    let decide = |term| scheduler.admit(id("acme"), write(QUICK, 10), term);
    let before: Vec<AdmissionPermit> = (0..4).map(|_| expect_admitted(decide(1))).collect();
    let queued = expect_queued(decide(1));
    let after = expect_admitted(decide(2));
    assert!(queued.await.is_err());
    drop(before);
    drop(expect_admitted(decide(1)));
    assert_eq!(
        scheduler.state.lock().active,
        1,
        "the old term's writes are not counted"
    );
    drop(after);
    assert_eq!(scheduler.state.lock().active, 0);
    let permit = expect_admitted(decide(2));
    drop(scheduler);
    drop(permit);
    assert_eq!(metrics.databases_limited.get(), 0);
}

#[tokio::test]
async fn queue_budget_is_shared_by_all_groups() {
    const LARGE: usize = 1 << 20;
    let metrics = metrics();
    let budget = QueueBudget::new(4 * LARGE, &metrics);
    let group = |n| WriteScheduler::new(GroupId(n), metrics.clone(), Arc::clone(&budget));
    let groups = [group(1), group(2)];
    let decide = |n: usize, name| groups[n].admit(id(name), write(QUICK, LARGE), 1);
    let permits: Vec<AdmissionPermit> = [(0, "da"), (1, "db")]
        .iter()
        .flat_map(|(n, name)| (0..4).map(|_| expect_admitted(decide(*n, name))))
        .collect();
    let mut queued: Vec<_> = [(0, "da"), (1, "db"), (0, "da")]
        .iter()
        .map(|(n, name)| expect_queued(decide(*n, name)))
        .collect();
    assert!(metrics.waiting_bytes.get() >= 3 * LARGE as i64);
    // No database may queue another write, but a write that need not wait is admitted.
    let is_busy = |admission| matches!(admission, Admission::Busy(retry_after) if retry_after >= RETRY_DELAY[0]);
    assert!(is_busy(decide(0, "da")) && is_busy(decide(1, "db")));
    assert_eq!(metrics.share_waits.with_label_values(&["crowded"]).get(), 2);
    drop(expect_admitted(decide(0, "dc")));
    // Abandoned and admitted writes free the budget for every group.
    drop(queued.pop());
    drop(permits);
    for permit in queued {
        drop(permit.await.unwrap());
    }
    while metrics.waiting_bytes.get() > 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    drop(expect_admitted(decide(1, "db")));
    let permits: Vec<AdmissionPermit> = (0..4).map(|_| expect_admitted(decide(0, "dd"))).collect();
    // A new term frees the budget of the old term's queue.
    let old_waiter = expect_queued(decide(0, "dd"));
    drop(expect_admitted(groups[0].admit(
        id("dd"),
        write(QUICK, LARGE),
        2,
    )));
    assert!(old_waiter.await.is_err());
    assert_eq!(metrics.waiting_bytes.get(), 0);
    drop(permits);
}
