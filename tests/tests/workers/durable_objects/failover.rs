//! What objects keep and what they reveal when nodes are killed or paused.

use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::durable_objects::{CallError, Object, deploy};
use orama_tests::{PATIENCE, Tenant, Upstream, eventually};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

pub(super) const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};
/// The ways in which a counter's method `reveal` lets its count out.
const WAYS: [&str; 5] = ["read", "reply", "error", "fetch", "queue"];
const WRITE_RETRIES: &str = "orama_durable_object_write_retries_total";

/// Three members with the project of counters and ledgers, whose functions may reach the test's servers.
pub(super) async fn start_cluster() -> (Cluster, Tenant) {
    let options = Options {
        env: vec![("ORAMA_EGRESS_ALLOW".into(), "127.0.0.1/32".into())],
        ..Options::default()
    };
    let cluster = Cluster::start(3, options).await;
    cluster.converged(THREE_NODES).await;
    let shop = cluster.node(0).tenant("shop").await;
    deploy(&shop, 1).await;
    (cluster, shop)
}

/// A server that remembers the paths that objects have requested, without the slash.
struct Reports {
    server: Upstream,
    paths: Vec<String>,
}

impl Reports {
    async fn start() -> Self {
        Self {
            server: Upstream::start(|_| (200, String::new())).await,
            paths: Vec::new(),
        }
    }

    fn url(&self, path: &str) -> String {
        format!("{}/{path}", self.server.url)
    }

    fn paths(&mut self) -> &[String] {
        for request in self.server.take() {
            self.paths.push(request.line.replace("GET /", ""));
        }
        &self.paths
    }

    /// Waits for a path that meets the condition.
    async fn await_path(&mut self, condition: impl Fn(&String) -> bool) {
        eventually(async || {
            let paths = self.paths();
            let complaint = format!("the requested paths are {paths:?}");
            paths.iter().any(&condition).then_some(()).ok_or(complaint)
        })
        .await;
    }

    /// Waits until the queue has delivered a new message, which follows all earlier ones.
    async fn flush_queue(&mut self, counter: &Object) {
        let args = json!([self.url("flushed")]);
        counter.call("enqueue", args).await.unwrap();
        self.await_path(|path| path == "flushed").await;
    }
}

/// A running call of `reveal`, through the owner of its counter.
struct HeldCall {
    way: &'static str,
    counter: Object,
    result: JoinHandle<Result<Value, CallError>>,
}

/// Starts a call for each of [`WAYS`], on a separate counter of `owner` whose count is 1. The calls continue when the
/// returned connections are dropped.
async fn hold_calls(
    cluster: &Cluster,
    shop: &Tenant,
    owner: usize,
    reports: &Reports,
) -> (Vec<HeldCall>, Vec<TcpStream>) {
    let mut counters = Vec::new();
    for way in WAYS {
        let prefix = format!("{way}-on-{owner}");
        let counter = Object::counter_owned_by(cluster.node(owner), shop, &prefix).await;
        assert_eq!(counter.ok("increment").await, 1);
        counters.push(counter);
    }
    let gate = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let gate_url = format!("http://{}/", gate.local_addr().unwrap());
    let mut calls = Vec::new();
    let mut connections = Vec::new();
    for (way, counter) in WAYS.into_iter().zip(counters) {
        let args = json!([way, gate_url, reports.url(way)]);
        let caller = counter.clone();
        let result = tokio::spawn(async move { caller.call("reveal", args).await });
        let accepted = tokio::time::timeout(PATIENCE, gate.accept()).await;
        connections.push(accepted.expect("the object's request").unwrap().0);
        calls.push(HeldCall {
            way,
            counter,
            result,
        });
    }
    (calls, connections)
}

/// Whether the result has words of the object, as opposed to an error of the platform.
fn is_from_object(result: &Result<Value, CallError>) -> bool {
    matches!(result, Ok(_) | Err(CallError::Thrown(_)))
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_and_alarms_outlive_their_owner_and_the_whole_cluster() {
    let (mut cluster, shop) = start_cluster().await;
    let mut reports = Reports::start().await;
    let counter = Object::counter_owned_by(cluster.node(0), &shop, "counter").await;
    let alarmed = Object::counter_owned_by(cluster.node(0), &shop, "alarmed").await;
    let args = json!([reports.server.url]);
    alarmed.call("startAlarms", args).await.unwrap();
    reports.await_path(|_| true).await;

    // As the leader, the owner is the replica that is furthest ahead.
    let group = cluster.group_of(0, "shop").await;
    cluster.make_leader(1, group, 0).await;
    for count in 1..=5 {
        assert_eq!(counter.ok("increment").await, count);
    }
    cluster.kill(0);

    // Each alarm reports its instance. No request reaches the cluster until a new instance has reported.
    let earlier = reports.paths().to_vec();
    reports
        .await_path(|instance| !earlier.contains(instance))
        .await;
    let counter = counter.via(cluster.node(1));
    assert_eq!(counter.retry("read").await, 5);
    assert_eq!(counter.ok("increment").await, 6);

    cluster.kill_all();
    let earlier = reports.paths().to_vec();
    cluster.start_all().await;
    reports
        .await_path(|instance| !earlier.contains(instance))
        .await;
    for node in 0..3 {
        assert_eq!(counter.via(cluster.node(node)).retry("read").await, 6);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_leaves_an_object_whose_owner_is_replaced_or_has_no_quorum() {
    let (mut cluster, shop) = start_cluster().await;
    replaced_owner_neither_replies_nor_commits(&cluster, &shop).await;
    cluster.converged(THREE_NODES).await;
    outputs_wait_for_a_quorum(&mut cluster, &shop).await;
}

async fn replaced_owner_neither_replies_nor_commits(cluster: &Cluster, shop: &Tenant) {
    let mut reports = Reports::start().await;
    let (calls, gate) = hold_calls(cluster, shop, 0, &reports).await;
    // A former leader is the most likely to trust its own copy.
    let group = cluster.group_of(0, "shop").await;
    cluster.make_leader(1, group, 0).await;
    cluster.node(0).pause();

    let mut counts = Vec::new();
    for call in &calls {
        let counter = call.counter.via(cluster.node(1));
        counter.retry("increment").await;
        // Now the count differs from any that the old instance could write.
        counts.push(counter.ok("increment").await);
    }
    // The old owner finds these requests in its sockets when it resumes.
    let late_reads = Vec::from_iter(calls.iter().map(|call| {
        let counter = call.counter.clone();
        tokio::spawn(async move { counter.call("read", json!([])).await })
    }));
    drop(gate);
    cluster.node(0).resume();

    for ((call, late_read), count) in calls.into_iter().zip(late_reads).zip(counts) {
        let way = call.way;
        let result = call.result.await.unwrap();
        assert!(
            matches!(result, Err(CallError::Unknown(_))),
            "{way}: {result:?}"
        );
        if let Ok(late_count) = late_read.await.unwrap() {
            assert_eq!(late_count, count, "{way}");
        }
        // A new instance reads what is stored.
        let counter = call.counter.via(cluster.node(1));
        counter.call("abort", json!([])).await.unwrap_err();
        assert_eq!(call.counter.retry("read").await, count, "{way}");
    }
    let sender = Object::counter(&cluster.node(1).client_for(shop), "sender");
    reports.flush_queue(&sender).await;
    assert!(
        reports.paths().iter().all(|path| path == "flushed"),
        "{:?}",
        reports.paths
    );
}

async fn outputs_wait_for_a_quorum(cluster: &mut Cluster, shop: &Tenant) {
    let owner = 1;
    let others = [0, 2];
    let mut reports = Reports::start().await;
    let (calls, gate) = hold_calls(cluster, shop, owner, &reports).await;
    for node in others {
        cluster.kill(node);
    }
    let before = cluster.node(owner).metric(WRITE_RETRIES).await;
    drop(gate);

    // After so many attempts to commit, an output that does not wait would have left.
    eventually(async || {
        let retries = cluster.node(owner).metric(WRITE_RETRIES).await - before;
        let have_ended = calls.iter().all(|call| call.result.is_finished());
        let complaint = format!("{retries} retries of commits");
        (retries >= 20.0 || have_ended)
            .then_some(())
            .ok_or(complaint)
    })
    .await;
    assert_eq!(reports.paths(), [""; 0]);
    let ended_early = Vec::from_iter(calls.iter().map(|call| call.result.is_finished()));

    for node in others {
        cluster.spawn(node);
    }
    for node in others {
        cluster.await_ready(node).await;
    }
    for (call, has_ended_early) in calls.into_iter().zip(ended_early) {
        let way = call.way;
        let result = call.result.await.unwrap();
        if !is_from_object(&result) {
            continue;
        }
        assert!(!has_ended_early, "{way} left without a quorum: {result:?}");
        let expected = if way == "read" { 1 } else { 2 };
        call.counter.call("abort", json!([])).await.unwrap_err();
        assert_eq!(call.counter.retry("read").await, expected, "{way}");
        if result.is_ok() && matches!(way, "fetch" | "queue") {
            reports.await_path(|path| path == way).await;
        }
    }
}
