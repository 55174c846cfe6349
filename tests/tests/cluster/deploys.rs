//! Deploys cause no cold starts, because every node prepares a version before it becomes active.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use orama_proto::api::DeployResponse;
use orama_proto::function::FunctionInfo;
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::{Deploy, HeldCompiler, PATIENCE, Reply, Tenant, guests};
use reqwest::Method;
use serde_json::json;

const NODES: usize = 3;
/// The header that names the node that ran a function.
const RAN_ON: &str = "x-orama-node";

async fn start_three_nodes(compiler: &HeldCompiler) -> (Cluster, Vec<Tenant>) {
    let options = Options {
        // Each node compiles, as it does beside members with other CPUs.
        env: vec![
            compiler.variable(),
            ("ORAMA_SHARE_COMPILED_CODE".into(), "false".into()),
        ],
        ..Options::default()
    };
    let cluster = Cluster::start(NODES, options).await;
    let expected = Convergence {
        members: NODES,
        voters: NODES,
    };
    cluster.converged(expected).await;
    let tenant = cluster.node(0).tenant("deploys").await;
    let tenants = (0..NODES)
        .map(|i| cluster.node(i).client_for(&tenant))
        .collect();
    (cluster, tenants)
}

/// One call, as its caller saw it.
struct Call {
    began: Instant,
    took: Duration,
    response: Reply,
}

/// Starts about 20 calls a second until `stop` is set, without waiting for earlier calls.
async fn call_steadily(
    tenant: Tenant,
    stop: Arc<AtomicBool>,
    completed: Arc<AtomicUsize>,
) -> Vec<Call> {
    let mut calls = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let tenant = tenant.clone();
        let completed = Arc::clone(&completed);
        calls.push(tokio::spawn(async move {
            let began = Instant::now();
            let response = tenant.invoke("greeting", "").await;
            let took = began.elapsed();
            completed.fetch_add(1, Ordering::Relaxed);
            Call {
                began,
                took,
                response,
            }
        }));
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let finished_calls = futures::future::join_all(calls).await;
    finished_calls
        .into_iter()
        .map(|call| call.unwrap())
        .collect()
}

/// Retries a request while it returns 503, because a busy machine may cause an election.
async fn retry_on_503<F: Future<Output = Reply>>(request: impl Fn() -> F) -> Reply {
    let began = Instant::now();
    loop {
        let reply = request().await;
        if reply.status != 503 || began.elapsed() > PATIENCE {
            return reply;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Waits until this many more calls have ended.
async fn await_calls(completed: &AtomicUsize, count: usize) {
    let began = Instant::now();
    let expected = completed.load(Ordering::Relaxed) + count;
    while completed.load(Ordering::Relaxed) < expected {
        assert!(began.elapsed() < PATIENCE, "the callers get no responses");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[track_caller]
fn assert_ready_everywhere(reply: &Reply, replaces: Option<u64>) {
    let deployed: DeployResponse = reply.parse();
    assert_eq!(deployed.ready_nodes, ["n1", "n2", "n3"]);
    assert_eq!(
        (deployed.late_nodes, deployed.replaces),
        (Vec::new(), replaces)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn new_versions_are_served_on_all_nodes_without_cold_starts() {
    let compiler = HeldCompiler::default();
    let (cluster, tenants) = start_three_nodes(&compiler).await;
    let version = |number: u64| {
        let module = guests::constant(&number.to_string());
        // Disable snapshots: on a busy machine, the module could seem slow enough to get one.
        Deploy::new("greeting", &module).metadata("snapshot", json!(false))
    };
    assert_ready_everywhere(&tenants[0].try_deploy(version(1)).await.expect(201), None);
    // When each version became active, and its output.
    let mut activations = vec![(Instant::now(), "1".to_owned())];
    let stop = Arc::new(AtomicBool::new(false));
    let completed = Arc::new(AtomicUsize::new(0));
    let callers: Vec<_> = tenants
        .iter()
        .map(|tenant| {
            let callers = call_steadily(tenant.clone(), Arc::clone(&stop), Arc::clone(&completed));
            tokio::spawn(callers)
        })
        .collect();

    let deploys: u64 = match std::env::var("ORAMA_DEPLOYS") {
        Ok(count) => count.parse().unwrap(),
        Err(_) => 2,
    };
    compiler.hold();
    for number in 2..2 + deploys {
        let via = usize::try_from(number).unwrap() % NODES;
        // Calls must be served while each node compiles.
        let compile = async {
            loop {
                let compilation = compiler.next().await;
                await_calls(&completed, 2 * NODES).await;
                compilation.release();
            }
        };
        let reply = tokio::select! {
            reply = retry_on_503(|| tenants[via].try_deploy(version(number))) => reply,
            never = compile => never,
        };
        assert_ready_everywhere(&reply.expect(201), Some(number - 1));
        activations.push((Instant::now(), number.to_string()));
    }
    let path = "/v1/functions/greeting/rollback";
    let body = json!({"version": 1});
    let rollback = retry_on_503(|| tenants[1].json(Method::POST, path, &body)).await;
    assert_ready_everywhere(&rollback.expect(200), Some(1 + deploys));
    activations.push((Instant::now(), "1".to_owned()));
    await_calls(&completed, 6 * NODES).await;
    stop.store(true, Ordering::Relaxed);

    let mut calls = 0;
    let mut longest = Duration::ZERO;
    for (node, caller) in callers.into_iter().enumerate() {
        let finished_calls = caller.await.unwrap();
        // Only CPU load may cause forwarding. Any other forwarded call would mean that the module was not ready.
        let name = cluster.name(node);
        let forwarded = finished_calls
            .iter()
            .filter(|s| s.response.header(RAN_ON) != name);
        let cpu_forwards = r#"orama_forwarded_total{reason="cpu"}"#;
        let cpu_forwards = cluster.node(node).metric(cpu_forwards).await;
        assert_eq!(forwarded.count() as f64, cpu_forwards);
        for Call {
            began,
            took,
            response,
        } in finished_calls
        {
            let output = String::from_utf8(response.expect(200).body).unwrap();
            let active_index = activations
                .iter()
                .rposition(|(at, _)| *at <= began)
                .unwrap();
            // The next version may be active already, because its deploy returns a little later.
            let mut allowed = activations[active_index..].iter().take(2);
            assert!(
                allowed.any(|(_, text)| *text == output),
                "{output:?} after {:?}",
                activations[active_index].1
            );
            longest = longest.max(took);
            calls += 1;
        }
    }
    println!("{calls} calls, the longest took {longest:?}");
    assert!(calls > 20);
    for node in 0..NODES {
        let compilations = cluster
            .node(node)
            .metric("orama_runtime_compilations_total");
        assert!(compilations.await > 1.0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_without_the_module_forwards_calls() {
    let compiler = HeldCompiler::default();
    let (mut cluster, tenants) = start_three_nodes(&compiler).await;
    let old = guests::constant("1");
    tenants[0].deploy(Deploy::new("f", &old)).await;
    // A starting node loads only the newest version of a function.
    let new = guests::constant("2");
    tenants[0].deploy(Deploy::new("f", &new)).await;
    cluster.stop(2).await;
    std::fs::remove_dir_all(cluster.node(2).data_dir().join("compiled")).unwrap();
    cluster.start_node(2).await;
    compiler.hold();
    let runs_on = async || {
        let reply = tenants[2].invoke("f@1", "").await.expect(200);
        assert_eq!(reply.text(), "1");
        reply.header(RAN_ON).to_owned()
    };
    assert_ne!(runs_on().await, "n3", "the call runs where the module is");
    let compile = async {
        loop {
            compiler.next().await.release();
        }
    };
    let loaded = async {
        while runs_on().await != "n3" {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        loaded = tokio::time::timeout(PATIENCE, loaded) => loaded.expect("n3 did not load the module"),
        never = compile => never,
    }
}

async fn starts_from_a_snapshot(tenant: &Tenant) -> bool {
    let info: FunctionInfo = tenant.get("/v1/functions/f").await.expect(200).parse();
    info.start.unwrap().snapshot
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_has_the_snapshot_before_the_first_call() {
    let compiler = HeldCompiler::default();
    let (mut cluster, tenants) = start_three_nodes(&compiler).await;
    for digit in [1, 2] {
        let deploy = || Deploy::new("f", &guests::slow_to_start(digit));
        retry_on_503(|| tenants[0].try_deploy(deploy()))
            .await
            .expect(201);
        for tenant in &tenants {
            assert!(starts_from_a_snapshot(tenant).await, "version {digit}");
        }
    }
    // A node recreates a missing snapshot without being called, as it must after an engine upgrade.
    cluster.stop(2).await;
    std::fs::remove_dir_all(cluster.node(2).data_dir().join("compiled")).unwrap();
    cluster.start_node(2).await;
    let began = Instant::now();
    while !starts_from_a_snapshot(&tenants[2]).await {
        assert!(began.elapsed() < PATIENCE, "the snapshot was not recreated");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // That node has neither module nor snapshot of the first version.
    let path = "/v1/functions/f/rollback";
    let body = json!({"version": 1});
    let rollback = retry_on_503(|| tenants[2].json(Method::POST, path, &body)).await;
    rollback.expect(200);
    assert!(starts_from_a_snapshot(&tenants[2]).await);
    assert_eq!(tenants[2].invoke("f", "").await.expect(200).text(), "1");
}
