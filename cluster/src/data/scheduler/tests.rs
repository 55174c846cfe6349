//! The rules on a clock of our own, and the handle with its passes.

use super::*;
use orama_proto::{Namespace, Timestamp};

const CHEAP: Duration = Duration::from_micros(100);
const DEAR: Duration = Duration::from_secs(1);
const QUICK: Shape = Shape(1);
const SLOW: Shape = Shape(2);

fn id(name: &str) -> DatabaseId {
    DatabaseId {
        namespace: Namespace::parse(name).unwrap(),
        born: Timestamp(1),
    }
}

/// A state, its time, and who waits.
struct Bench {
    state: State,
    now: Instant,
    waiting: Vec<(String, oneshot::Receiver<AdmissionPermit>)>,
    under_way: Vec<Ticket>,
    room: Arc<QueueBudget>,
}

fn metrics() -> Metrics {
    Metrics::register(&prometheus::Registry::new()).unwrap()
}

impl Bench {
    fn new() -> Self {
        Self {
            state: State::default(),
            now: Instant::now(),
            waiting: Vec::new(),
            under_way: Vec::new(),
            room: QueueBudget::new(WAITING_NODE_BYTES_MAX, &metrics()),
        }
    }

    fn pass(&mut self, time: Duration) {
        self.now += time;
    }

    /// Whether it is in at once; `None` when it is refused.
    fn ask(&mut self, name: &str, shape: Shape) -> Option<bool> {
        match self.state.ask(&id(name), shape, 100, self.now, &self.room) {
            Decision::In(ticket) => self.under_way.push(ticket),
            Decision::Wait(pass, _) => {
                self.waiting.push((name.into(), pass));
                return Some(false);
            }
            Decision::Refused(_) => return None,
            Decision::Unknown | Decision::Crowded => panic!("there is room"),
        }
        Some(true)
    }

    fn granted(&mut self, (granted, _): (Vec<Granted>, u64)) -> Vec<String> {
        let tickets: Vec<Ticket> = granted.into_iter().map(|g| g.ticket).collect();
        let names = tickets.iter().map(|t| t.id.namespace.to_string());
        let names = names.collect();
        self.under_way.extend(tickets);
        names
    }

    /// Applies all that is under way of a database, each in so long; who is let in then.
    fn apply(&mut self, name: &str, shape: Shape, took: Duration) -> Vec<String> {
        let all = std::mem::take(&mut self.under_way);
        let (done, rest): (Vec<_>, Vec<_>) = all.into_iter().partition(|t| t.id == id(name));
        self.under_way = rest;
        self.pass(took * u32::try_from(done.len()).unwrap());
        let costs = vec![(shape, took); done.len()];
        self.state.applied(&id(name), &costs);
        let mut names = Vec::new();
        for ticket in done {
            let granted = self.state.ended(&ticket, self.now);
            names.extend(self.granted(granted));
        }
        names
    }

    fn count(&self, name: &str) -> usize {
        let of = |t: &&Ticket| t.id == id(name);
        self.under_way.iter().filter(of).count()
    }
}

#[test]
fn a_new_database_begins_small_and_cheap_writes_open_its_whole_window() {
    let mut bench = Bench::new();
    let first = (0..WINDOW_MAX + 88).filter(|_| bench.ask("busy", QUICK) == Some(true));
    assert_eq!(first.count(), 4, "the window of what nobody knows");
    let mut applied = 0;
    while bench.count("busy") < WINDOW_MAX {
        applied += bench.count("busy");
        assert!(applied < WINDOW_MAX, "{applied} writes did not open it");
        bench.apply("busy", QUICK, CHEAP);
        // As many clients come again.
        while bench.state.accounts[&id("busy")].waiting.len() < WINDOW_MAX {
            assert_eq!(bench.ask("busy", QUICK), Some(false));
        }
    }
    // Alone, for as long as it likes: never less, never refused.
    for _ in 0..1000 {
        bench.apply("busy", QUICK, CHEAP);
        while bench.ask("busy", QUICK) == Some(true) {}
        assert_eq!(bench.count("busy"), WINDOW_MAX);
        bench.waiting.clear();
    }
}

#[test]
fn each_database_has_one_long_write_in_flight_whatever_the_others_do() {
    let mut bench = Bench::new();
    for name in ["first", "second"] {
        assert_eq!(bench.ask(name, SLOW), Some(true));
        bench.apply(name, SLOW, DEAR);
    }
    for name in ["first", "second"] {
        assert_eq!(bench.ask(name, SLOW), Some(true));
        assert_eq!(bench.ask(name, SLOW), Some(false));
        assert_eq!(bench.ask(name, SLOW), Some(false));
    }
    assert_eq!(bench.ask("quick", QUICK), Some(true));
    for name in ["first", "first", "second", "second"] {
        assert_eq!(bench.apply(name, SLOW, DEAR), [name]);
    }
    assert_eq!(bench.state.limited, 0);
}

#[test]
fn the_window_is_bounded_in_bytes() {
    let mut bench = Bench::new();
    for _ in 0..40 {
        bench.ask("busy", QUICK);
        bench.apply("busy", QUICK, CHEAP);
    }
    let admitted = (0..WINDOW_MAX).take_while(|_| {
        let asked = bench
            .state
            .ask(&id("busy"), QUICK, 1 << 20, bench.now, &bench.room);
        matches!(asked, Decision::In(_))
    });
    assert_eq!(admitted.count(), WINDOW_BYTES_MAX >> 20);
}

#[test]
fn databases_divide_the_backlog() {
    let mut bench = Bench::new();
    let took = Duration::from_millis(10);
    let names: Vec<String> = (0..4).map(|n| format!("db{n}")).collect();
    for name in &names {
        for _ in 0..60 {
            bench.ask(name, QUICK);
            bench.apply(name, QUICK, took);
        }
    }
    for _ in 0..30 {
        for name in &names {
            bench.ask(name, QUICK);
        }
    }
    let all: Duration = bench.under_way.iter().map(|t| t.expected).sum();
    assert!(all <= BACKLOG + took, "{all:?}");
    for name in &names {
        assert!(bench.count(name) >= 4, "{name}: {}", bench.count(name));
    }
}

#[test]
fn entries_that_this_node_did_not_let_in_count_for_nothing() {
    let mut bench = Bench::new();
    bench.state.applied(&id("other"), &[(SLOW, DEAR)]);
    assert!(bench.state.accounts.is_empty());
    bench.ask("mine", QUICK);
    bench.apply("mine", QUICK, CHEAP);
    bench.state.applied(&id("mine"), &[(QUICK, DEAR)]);
    assert!(bench.state.accounts[&id("mine")].costs.of(QUICK) < Duration::from_millis(50));
}

#[test]
fn accounts_are_forgotten_and_never_too_many() {
    let mut bench = Bench::new();
    for n in 0..ACCOUNTS_MAX {
        assert_eq!(bench.ask(&format!("db{n}"), QUICK), Some(true));
    }
    let ask = |bench: &mut Bench| {
        let room = Arc::clone(&bench.room);
        bench.state.ask(&id("more"), QUICK, 1, bench.now, &room)
    };
    assert!(matches!(ask(&mut bench), Decision::Unknown), "let through");
    assert_eq!(bench.state.accounts.len(), ACCOUNTS_MAX);
    for ticket in std::mem::take(&mut bench.under_way) {
        bench.state.ended(&ticket, bench.now);
    }
    assert_eq!(bench.state.active, 0);
    bench.pass(FORGET_DELAY);
    assert!(matches!(ask(&mut bench), Decision::In(_)));
    assert_eq!(bench.state.accounts.len(), 1);
}

#[test]
fn so_many_wait_and_no_more() {
    let mut bench = Bench::new();
    while bench.ask("busy", QUICK) == Some(true) {}
    for _ in 1..WAITING_MAX {
        assert_eq!(bench.ask("busy", QUICK), Some(false));
    }
    assert_eq!(bench.ask("busy", QUICK), None);
    // Who gave up makes room.
    bench.waiting.truncate(10);
    assert_eq!(bench.ask("busy", QUICK), Some(false));
    let large = |bench: &mut Bench| {
        let bytes = WAITING_BYTES_MAX / 2 + 1;
        let room = Arc::clone(&bench.room);
        match bench.state.ask(&id("busy"), QUICK, bytes, bench.now, &room) {
            Decision::Wait(pass, _) => bench.waiting.push(("busy".into(), pass)),
            _ => return false,
        }
        true
    };
    assert!(large(&mut bench));
    assert!(!large(&mut bench), "nor so many bytes");
}

fn shares() -> (Arc<WriteScheduler>, Metrics) {
    let metrics = metrics();
    let room = QueueBudget::new(WAITING_NODE_BYTES_MAX, &metrics);
    (
        WriteScheduler::new(GroupId(1), metrics.clone(), room),
        metrics,
    )
}

fn now(admission: Admission) -> AdmissionPermit {
    match admission {
        Admission::Now(Some(pass)) => pass,
        _ => panic!("its turn should be now"),
    }
}

fn later(admission: Admission) -> oneshot::Receiver<AdmissionPermit> {
    match admission {
        Admission::Later { pass, .. } => pass,
        _ => panic!("it should wait"),
    }
}

#[tokio::test]
async fn a_pass_that_is_dropped_lets_the_next_one_in_and_who_is_gone_is_passed_over() {
    let (shares, metrics) = shares();
    let ask = || shares.admit(id("acme"), QUICK, 10, 1);
    let mut passes: Vec<AdmissionPermit> = (0..4).map(|_| now(ask())).collect();
    let (gone, next, last) = (later(ask()), later(ask()), later(ask()));
    assert_eq!(metrics.databases_limited.get(), 1);
    drop(gone);
    drop(passes.pop());
    let next = next.await.unwrap();
    drop((next, passes));
    drop(last.await.unwrap());
    assert_eq!(metrics.share_waits.with_label_values(&["waited"]).get(), 3);
    assert_eq!(metrics.share_waits.with_label_values(&["late"]).get(), 1);
    assert_eq!(metrics.databases_limited.get(), 0);
    assert_eq!(shares.state.lock().active, 0);
}

#[tokio::test]
async fn a_new_term_begins_anew_and_those_who_wait_ask_again() {
    let (shares, metrics) = shares();
    let ask = |term| shares.admit(id("acme"), QUICK, 10, term);
    let before: Vec<AdmissionPermit> = (0..4).map(|_| now(ask(1))).collect();
    let waits = later(ask(1));
    let after = now(ask(2));
    assert!(waits.await.is_err());
    drop(before);
    drop(now(ask(1)));
    assert_eq!(
        shares.state.lock().active,
        1,
        "the old ones are not counted"
    );
    drop(after);
    assert_eq!(shares.state.lock().active, 0);
    let held = now(ask(2));
    drop(shares);
    drop(held);
    assert_eq!(metrics.databases_limited.get(), 0);
}

#[tokio::test]
async fn what_waits_on_a_node_is_bounded_over_all_groups() {
    const LARGE: usize = 1 << 20;
    let metrics = metrics();
    let room = QueueBudget::new(4 * LARGE, &metrics);
    let group = |n| WriteScheduler::new(GroupId(n), metrics.clone(), Arc::clone(&room));
    let groups = [group(1), group(2)];
    let ask = |n: usize, name| groups[n].admit(id(name), QUICK, LARGE, 1);
    let passes: Vec<AdmissionPermit> = [(0, "da"), (1, "db")]
        .iter()
        .flat_map(|(n, name)| (0..4).map(|_| now(ask(*n, name))))
        .collect();
    let mut waits: Vec<_> = [(0, "da"), (1, "db"), (0, "da")]
        .iter()
        .map(|(n, name)| later(ask(*n, name)))
        .collect();
    assert!(metrics.waiting_bytes.get() >= 3 * LARGE as i64);
    // Neither of one that waits already nor the first of another; but who need not wait goes in.
    let crowded =
        |admission| matches!(admission, Admission::Busy(again) if again >= RETRY_DELAY[0]);
    assert!(crowded(ask(0, "da")) && crowded(ask(1, "db")));
    assert_eq!(metrics.share_waits.with_label_values(&["crowded"]).get(), 2);
    drop(now(ask(0, "dc")));
    // Who gave up, and who is let in, makes room in every group.
    drop(waits.pop());
    drop(passes);
    for pass in waits {
        drop(pass.await.unwrap());
    }
    while metrics.waiting_bytes.get() > 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    drop(now(ask(1, "db")));
    let passes: Vec<AdmissionPermit> = (0..4).map(|_| now(ask(0, "dd"))).collect();
    // What is left waiting in another term gives its room back too.
    let left = later(ask(0, "dd"));
    drop(now(groups[0].admit(id("dd"), QUICK, LARGE, 2)));
    assert!(left.await.is_err());
    assert_eq!(metrics.waiting_bytes.get(), 0);
    drop(passes);
}
