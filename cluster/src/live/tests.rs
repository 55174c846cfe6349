//! Simulates elections, crashes, restarts and partitions, and checks the responses: a counter never decreases, never
//! counts twice, and loses no acknowledged change. Many small clusters run concurrently, because they mostly wait. A
//! cluster's seed determines its faults, but not their exact timing.

mod transfers;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use orama_proto::{NodeId, Timestamp};
use parking_lot::Mutex;
use prometheus::Registry;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

use super::change::{Change, ChangeResult};
use super::contents::MemoryBudget;
use super::key::LiveKey;
use super::leader::{self, Failure, LeaderEnv, LeadershipLost, Members};
use super::local::Local;
use super::metrics::Metrics;
use super::notice::Notice;
use super::record::Record;
use super::replica::Leadership;
use super::requests::{decide, read_local};
use super::value::LiveValue;
use super::wire::{ReplicaCommand, Response};

const NODES: usize = 4;
const KEYS: usize = 3;
const CALLERS: usize = 8;
const STEPS: usize = 40;
/// The maximum time between two steps.
const STEP_MILLIS: u64 = 600;
/// The default number of clusters. `ORAMA_LIVE_SEEDS` overrides it.
const SEEDS: u64 = 32;
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// Each counter must get more than this many acknowledged changes.
const MIN_ACKNOWLEDGED: i64 = 10;
/// Once the faults stop, a cluster must respond within this time.
const HEAL_TIMEOUT: Duration = Duration::from_secs(240);

struct Node {
    local: Arc<Local>,
    /// `None` while the node is down.
    task: Option<AbortHandle>,
    /// The latest leadership that this node knows.
    known_leader: Leadership,
}

struct World {
    rng_state: AtomicU64,
    nodes: Mutex<Vec<Node>>,
    leader: Mutex<Leadership>,
    /// Whether a leadership transfer is in progress.
    transferring: Mutex<bool>,
    record: Mutex<Option<String>>,
    cut: Mutex<BTreeSet<(usize, usize)>>,
    metrics: Metrics,
}

fn id(node: usize) -> NodeId {
    NodeId(node as u64)
}

impl World {
    fn new(seed: u64) -> Arc<Self> {
        let node = |_| Node {
            local: Self::fresh(),
            task: None,
            known_leader: Leadership::default(),
        };
        Arc::new(Self {
            rng_state: AtomicU64::new(seed),
            nodes: Mutex::new((0..NODES).map(node).collect()),
            leader: Mutex::default(),
            transferring: Mutex::default(),
            record: Mutex::default(),
            cut: Mutex::default(),
            metrics: Metrics::register(&Registry::new()).unwrap(),
        })
    }

    fn fresh() -> Arc<Local> {
        Arc::new(Local::new(MemoryBudget {
            total: u64::MAX,
            per_namespace: u64::MAX,
        }))
    }

    /// splitmix64.
    fn random_below(&self, end: u64) -> u64 {
        let mut z = self
            .rng_state
            .fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % end
    }

    async fn pause(&self, max_millis: u64) {
        sleep(Duration::from_micros(self.random_below(max_millis * 1_000))).await;
    }

    fn reaches(&self, a: usize, b: usize) -> bool {
        let alive = self.nodes.lock()[b].task.is_some();
        a == b || (alive && !self.cut.lock().contains(&(a.min(b), a.max(b))))
    }

    fn start(self: &Arc<Self>, node: usize) {
        let world = Arc::clone(self);
        let local = self.nodes.lock()[node].local.clone();
        let task = tokio::spawn(async move {
            let mut work = local.receiver.lock().take().unwrap();
            loop {
                let by = world.nodes.lock()[node].known_leader;
                if by.node == id(node) && by.term > 0 {
                    let env = SimulatedEnv {
                        world: Arc::clone(&world),
                        node,
                    };
                    leader::lead(&env, &local, &world.metrics, by, &mut work).await;
                }
                while let Ok(work) = work.try_recv() {
                    let _ = work.done.send(Err(Failure::NotLeader));
                }
                world.pause(2).await;
            }
        });
        self.nodes.lock()[node].task = Some(task.abort_handle());
    }

    /// Crashes a node, which loses its memory.
    fn kill(&self, node: usize) {
        let mut nodes = self.nodes.lock();
        nodes[node].local = Self::fresh();
        if let Some(task) = nodes[node].task.take() {
            task.abort();
        }
    }

    /// Whether every acknowledged change would survive the loss of this node.
    fn can_spare(&self, node: usize) -> bool {
        let record = self.record.lock().clone();
        let Some(record) = record.and_then(|text| Record::parse(&text)) else {
            return false;
        };
        let nodes = self.nodes.lock();
        let is_holder = |other: &usize| {
            let replica = nodes[*other].local.replica.read();
            record.holders.contains(&id(*other)) && replica.position().is_some()
        };
        let alive = (0..NODES).filter(|n| nodes[*n].task.is_some());
        alive.filter(|n| *n != node).any(|n| is_holder(&n))
    }

    /// Elects a random node. The other nodes learn of it after a random delay.
    async fn elect(self: &Arc<Self>, by_request: bool) {
        let alive: Vec<usize> = {
            let nodes = self.nodes.lock();
            (0..NODES).filter(|n| nodes[*n].task.is_some()).collect()
        };
        let next = alive[self.random_below(alive.len() as u64) as usize];
        if by_request {
            *self.transferring.lock() = true;
            self.pause(3).await;
        }
        let leader = {
            let mut leader = self.leader.lock();
            leader.term += 1;
            leader.node = id(next);
            *leader
        };
        *self.transferring.lock() = false;
        for node in 0..NODES {
            let world = Arc::clone(self);
            tokio::spawn(async move {
                world.pause(if node == next { 2 } else { 400 }).await;
                let mut nodes = world.nodes.lock();
                nodes[node].known_leader = nodes[node].known_leader.max(leader);
            });
        }
    }
}

struct SimulatedEnv {
    world: Arc<World>,
    node: usize,
}

impl LeaderEnv for SimulatedEnv {
    fn me(&self) -> NodeId {
        id(self.node)
    }
    fn reaches(&self, node: NodeId) -> bool {
        self.world.reaches(self.node, node.0 as usize)
    }
    fn is_slow(&self, node: NodeId) -> bool {
        // An arbitrary rule, chosen so that slowness varies with the injected faults and between leaders.
        !self.world.reaches((self.node + 1) % NODES, node.0 as usize)
    }
    fn publish(&self, _: Vec<Notice>) {}
    fn now(&self) -> Timestamp {
        Timestamp(1)
    }
    fn members(&self) -> Members {
        let reachable = (0..NODES).filter(|n| self.world.reaches(self.node, *n));
        Members {
            voters: NODES,
            reachable: reachable.map(id).collect(),
        }
    }
    fn leads(&self, by: Leadership) -> bool {
        self.world.nodes.lock()[self.node].known_leader == by
    }
    async fn record(&self) -> Result<Option<Record>, LeadershipLost> {
        self.world.pause(2).await;
        if self.world.leader.lock().node != id(self.node) {
            return Err(LeadershipLost);
        }
        let text = self.world.record.lock().clone();
        Ok(text.and_then(|text| Record::parse(&text)))
    }
    // A deposed leader can still write to the log through the current leader.
    async fn replace(
        &self,
        before: Option<&Record>,
        record: &Record,
    ) -> Result<bool, LeadershipLost> {
        self.world.pause(5).await;
        let written = {
            let mut current = self.world.record.lock();
            let expected = *current == before.map(ToString::to_string);
            if expected {
                *current = Some(record.to_string());
            }
            expected
        };
        self.world.pause(5).await;
        match self.world.random_below(20) {
            0 => Err(LeadershipLost),
            _ => Ok(written),
        }
    }
    async fn send_command(
        &self,
        node: NodeId,
        by: Leadership,
        command: &ReplicaCommand,
    ) -> Option<Response> {
        let to = node.0 as usize;
        self.world.pause(2).await;
        let mut response = None;
        if self.world.reaches(self.node, to) && self.world.random_below(3_000) > 0 {
            let local = self.world.nodes.lock()[to].local.clone();
            response = Some(local.execute(by, command.clone()));
        }
        self.world.pause(2).await;
        if response.is_none()
            || !self.world.reaches(self.node, to)
            || self.world.random_below(3_000) == 0
        {
            sleep(Duration::from_secs(1)).await;
            return None;
        }
        response
    }
    async fn deleted_namespaces(&self, _: Vec<String>) -> Vec<String> {
        Vec::new()
    }
}

/// The callers' observations of a counter.
#[derive(Default)]
struct Counter {
    /// The highest value in any response.
    acknowledged: AtomicI64,
    /// The numbers of possible and of certain increments.
    attempted: AtomicI64,
    certain: AtomicI64,
}

async fn call(world: &World, counters: &[Counter], seed: u64) {
    let at = world.random_below(KEYS as u64) as usize;
    let key = LiveKey::from_text(&format!("n\0c\0{at}"));
    let counter = &counters[at];
    let node = world.random_below(NODES as u64) as usize;
    let (local, known_leader) = {
        let nodes = world.nodes.lock();
        (nodes[node].local.clone(), nodes[node].known_leader)
    };
    if known_leader.node != id(node) {
        return;
    }
    let deadline = (Instant::now() + CALL_TIMEOUT).into_std();
    let acked = counter.acknowledged.load(Ordering::SeqCst);
    if world.random_below(2) == 0 {
        let lease = || {
            let leads = *world.leader.lock() == known_leader && !*world.transferring.lock();
            leads.then_some(known_leader.term)
        };
        let read = |contents: &super::contents::Contents| {
            let entry = contents.get(&key, Timestamp(1));
            Response::Values(vec![entry.map(|entry| entry.value.clone())])
        };
        let response = read_local(&local, lease, deadline, read).await;
        if let Response::Values(values) = response {
            let read = match &values[0] {
                Some(LiveValue::Number(number)) => *number,
                _ => 0,
            };
            let attempted = counter.attempted.load(Ordering::SeqCst);
            assert!(
                acked <= read && read <= attempted,
                "seed {seed}: {read} was read, {acked} was acknowledged before, {attempted} were attempted"
            );
            counter.acknowledged.fetch_max(read, Ordering::SeqCst);
        }
        return;
    }
    counter.attempted.fetch_add(1, Ordering::SeqCst);
    let response = decide(&local, Some(Change::Add { key, by: 1 }.into()), deadline).await;
    match response {
        Response::ChangeResult(ChangeResult::Number(number)) => {
            assert!(
                acked < number,
                "seed {seed}: {number} came after {acked} was acknowledged"
            );
            counter.certain.fetch_add(1, Ordering::SeqCst);
            counter.acknowledged.fetch_max(number, Ordering::SeqCst);
        }
        Response::NotLeader(_) | Response::Busy => {
            counter.attempted.fetch_sub(1, Ordering::SeqCst);
        }
        _ => {}
    }
}

async fn simulate(seed: u64) {
    let world = World::new(seed);
    for node in 0..NODES {
        world.start(node);
    }
    world.elect(false).await;
    let counters: Arc<Vec<Counter>> = Arc::new((0..KEYS).map(|_| Counter::default()).collect());
    let callers: Vec<_> = (0..CALLERS)
        .map(|_| {
            let world = Arc::clone(&world);
            let counters = Arc::clone(&counters);
            tokio::spawn(async move {
                loop {
                    call(&world, &counters, seed).await;
                    world.pause(10).await;
                }
            })
        })
        .collect();
    for _ in 0..STEPS {
        world.pause(STEP_MILLIS).await;
        let a = world.random_below(NODES as u64);
        let b = world.random_below(NODES as u64);
        let a = a as usize;
        let b = b as usize;
        match world.random_below(4) {
            0 => world.elect(false).await,
            1 => world.elect(true).await,
            2 if a != b => {
                let link = (a.min(b), a.max(b));
                world.cut.lock().insert(link);
                let world = Arc::clone(&world);
                tokio::spawn(async move {
                    world.pause(2_000).await;
                    world.cut.lock().remove(&link);
                });
            }
            _ => {
                let dead = (0..NODES).filter(|n| world.nodes.lock()[*n].task.is_none());
                if dead.count() == 0 && world.can_spare(a) {
                    world.kill(a);
                    if world.leader.lock().node == id(a) {
                        world.elect(false).await;
                    }
                    let world = Arc::clone(&world);
                    tokio::spawn(async move {
                        world.pause(2_000).await;
                        world.start(a);
                    });
                }
            }
        }
        for caller in &callers {
            assert!(!caller.is_finished(), "seed {seed}: a caller panicked");
        }
    }
    // The cluster may have had a leader only briefly. Without faults, it must make progress.
    let until = Instant::now() + HEAL_TIMEOUT;
    let lacks_progress =
        |counter: &Counter| counter.certain.load(Ordering::SeqCst) <= MIN_ACKNOWLEDGED;
    while counters.iter().any(lacks_progress) && Instant::now() < until {
        sleep(Duration::from_millis(20)).await;
    }
    for caller in callers {
        caller.abort();
    }
    // Wait until the deadlines of all calls in flight have passed.
    sleep(CALL_TIMEOUT).await;
    for (at, counter) in counters.iter().enumerate() {
        let number = final_value(&world, at)
            .await
            .unwrap_or_else(|| panic!("seed {seed}: no leader responds at the end"));
        let certain = &counter.certain;
        let attempted = &counter.attempted;
        let certain = certain.load(Ordering::SeqCst);
        let attempted = attempted.load(Ordering::SeqCst);
        assert!(
            certain > MIN_ACKNOWLEDGED,
            "seed {seed}: only {certain} changes were acknowledged"
        );
        assert!(
            certain <= number && number <= attempted,
            "seed {seed}: {number} of {certain} that were acknowledged and {attempted} that were attempted"
        );
    }
    assert_eq!(
        world.metrics.lost.get(),
        0,
        "seed {seed}: the state was lost"
    );
}

/// Reads a counter once the cluster has recovered.
async fn final_value(world: &World, at: usize) -> Option<i64> {
    let key = LiveKey::from_text(&format!("n\0c\0{at}"));
    let until = Instant::now() + HEAL_TIMEOUT;
    while Instant::now() < until {
        let leader = world.leader.lock().node.0 as usize;
        let local = world.nodes.lock()[leader].local.clone();
        let deadline = (Instant::now() + CALL_TIMEOUT).into_std();
        let add = Change::Add {
            key: key.clone(),
            by: 0,
        };
        if let Response::ChangeResult(ChangeResult::Number(number)) =
            decide(&local, Some(add.into()), deadline).await
        {
            return Some(number);
        }
        sleep(Duration::from_millis(20)).await;
    }
    None
}

#[test]
fn acknowledged_changes_are_never_lost_or_applied_twice() {
    let seeds = std::env::var("ORAMA_LIVE_SEEDS")
        .ok()
        .map_or(SEEDS, |text| text.parse().unwrap());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .unwrap();
    runtime.block_on(async {
        let runs = (0..seeds).map(|seed| tokio::spawn(simulate(seed)));
        for runs in futures::future::join_all(runs).await {
            runs.unwrap();
        }
    });
}
