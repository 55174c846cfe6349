//! Workflow runs and keyed invocations keep their guarantees while the database's leader is killed again and again.

use std::time::{Duration, Instant};

use futures::future::join_all;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::sql::{Database, first_column};
use orama_tests::{Deploy, PATIENCE, Tenant, eventually, guests, size};
use reqwest::Method;
use serde_json::{Value, json};

const KEYS: u64 = 5;
/// Invocations of each key for each kill.
const PER_KEY: u64 = 6;
const TRANSACTIONS: [&str; 3] = ["reserve", "record", "ship"];

/// A client that tries one node after the other.
struct Client(Vec<Tenant>);

impl Client {
    /// Retries an idempotent request until a node accepts it.
    async fn submit(&self, first: u64, path: &str, headers: &[(&str, &str)], input: Value) {
        let began = Instant::now();
        for tenant in self.0.iter().cycle().skip(first as usize % self.0.len()) {
            let mut request = tenant.request(Method::POST, path).json(&input);
            for (name, value) in headers {
                request = request.header(*name, *value);
            }
            let problem = match request.send().await {
                Ok(reply) if reply.status().is_success() => return,
                Ok(reply) => {
                    let status = reply.status().as_u16();
                    let body = reply.text().await;
                    assert!(matches!(status, 503 | 504), "{path}: {status} {body:?}");
                    format!("{body:?}")
                }
                Err(error) => error.to_string(),
            };
            assert!(began.elapsed() < PATIENCE, "{path}: {problem}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    async fn start_run(&self, run: u64) {
        let path = format!("/v1/functions/order/runs?id=run-{run}");
        self.submit(run, &path, &[], json!({ "run": run })).await;
    }

    /// Each invocation is sent after the one before it was accepted.
    async fn invoke_in_order(&self, key: u64, round: u64) {
        for n in round * PER_KEY..(round + 1) * PER_KEY {
            let name = format!("key-{key}");
            let id = format!("{key}-{n}");
            let headers = [("Orama-Key", &*name), ("Orama-Invocation-Id", &*id)];
            let path = "/v1/functions/order/invoke?async=1";
            let input = json!([key, n]);
            self.submit(n, path, &headers, input).await;
        }
    }

    /// Waits until a query returns at least this number, and returns it.
    async fn await_count(&self, sql: &str, min_count: u64) -> u64 {
        let began = Instant::now();
        let mut turn = 0;
        loop {
            turn += 1;
            let database = Database::for_tenant(&self.0[turn % self.0.len()]);
            let rows = database.query(sql, Vec::new()).await.ok();
            match rows.and_then(|rows| first_column(&rows).as_u64()) {
                Some(count) if count >= min_count => return count,
                count => assert!(
                    began.elapsed() < PATIENCE,
                    "{sql}: {count:?} of {min_count}"
                ),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

async fn await_finished(tenant: &Tenant, run: u64) -> Value {
    let began = Instant::now();
    loop {
        let reply = tenant.get(&format!("/v1/runs/run-{run}")).await;
        if reply.status != 503 {
            let details = reply.expect(200).json();
            if details["run"]["ended_at"].is_string() {
                return details;
            }
            assert!(began.elapsed() < PATIENCE, "unfinished: {details}");
        }
        assert!(began.elapsed() < PATIENCE, "run {run} cannot be read");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Waits until `is_done` accepts the number of steps that these nodes have recorded. Thousands of steps take many
/// minutes on a busy machine, so only a standstill fails.
async fn await_steps(cluster: &Cluster, nodes: &[usize], is_done: impl AsyncFn(f64) -> bool) {
    let mut previous = 0.0;
    let mut advanced_at = Instant::now();
    loop {
        let mut steps = 0.0;
        for &i in nodes {
            steps += cluster.node(i).metric("orama_workflow_steps_total").await;
        }
        if is_done(steps).await {
            return;
        }
        if steps > previous {
            previous = steps;
            advanced_at = Instant::now();
        }
        assert!(advanced_at.elapsed() < PATIENCE, "stuck at {steps} steps");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn survives_kills(runs: u64, kills: u64) {
    let mut cluster = Cluster::start(3, Options::default()).await;
    let shop = cluster.node(0).tenant("shop").await;
    let database = Database::for_tenant(&shop);
    // The tables have no unique constraints, because those would hide a repeated step.
    for table in ["effects (run, step, value)", "seen (key, n)"] {
        let sql = format!("CREATE TABLE {table}");
        database.exec(&sql, Vec::new()).await.done();
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/guests/scripts/failover.js");
    let module = guests::script(&std::fs::read_to_string(path).unwrap());
    let deploy = Deploy::new("order", &module)
        .metadata("reuse", json!(true))
        .field("retry_count", 5);
    shop.deploy(deploy.field("retry_delay_seconds", 1)).await;
    let group = cluster.group_of(0, "shop").await;
    let client = Client((0..3).map(|i| cluster.node(i).client_for(&shop)).collect());

    let batch = runs / kills;
    let mut interrupted = 0;
    for round in 0..kills {
        let first = round * batch;
        let starts = join_all((first..first + batch).map(|run| client.start_run(run)));
        let invocations = join_all((0..KEYS).map(|key| client.invoke_in_order(key, round)));
        let failover = async {
            let began = Instant::now();
            let count_effects = format!("SELECT count(*) FROM effects WHERE run >= {first}");
            let effects = client.await_count(&count_effects, batch / 2).await;
            interrupted += u64::from(effects < batch * TRANSACTIONS.len() as u64);
            let leader = loop {
                if let Some(leader) = cluster.leader(0, group).await {
                    break leader;
                }
                assert!(began.elapsed() < PATIENCE, "the group has no leader");
                tokio::time::sleep(Duration::from_millis(50)).await;
            };
            cluster.kill(leader);
            // This query succeeds only once there is a new leader.
            client.await_count(&count_effects, effects).await;
            cluster.start_node(leader).await;
        };
        tokio::join!(starts, invocations, failover);
    }
    assert!(interrupted > 0, "no leader was killed during a run");

    let mut expected = Vec::new();
    for run in 0..runs {
        let details = await_finished(&shop, run).await;
        assert_eq!(details["run"]["status"], "completed", "{details}");
        assert_eq!(details["steps"].as_array().unwrap().len(), 5, "{details}");
        // The output is the random result of `step.do`, which every replay must have seen.
        let values = [&Value::Null, &details["output"], &details["output"]];
        for (step, value) in TRANSACTIONS.into_iter().zip(values) {
            expected.push(json!({ "run": run, "step": step, "value": value }));
        }
    }
    let sql = "SELECT run, step, value FROM effects ORDER BY run, rowid";
    let effects = database.query(sql, Vec::new()).await.done();
    for (effect, expected) in effects.iter().zip(&expected) {
        assert_eq!(effect, expected);
    }
    assert_eq!(effects.len(), expected.len());

    let sql = "SELECT count(*) FROM (SELECT DISTINCT key, n FROM seen)";
    client.await_count(sql, KEYS * PER_KEY * kills).await;
    for key in 0..KEYS {
        let sql = "SELECT n FROM seen WHERE key = ? ORDER BY rowid";
        let rows = database.query(sql, vec![json!(key)]).await.done();
        let sequence: Vec<_> = rows.iter().map(|row| row["n"].as_u64().unwrap()).collect();
        // An invocation may be repeated, but never after its successor.
        assert!(sequence.is_sorted(), "key {key}: {sequence:?}");
        assert!(
            sequence.len() as u64 > PER_KEY * kills,
            "no retry: {sequence:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn workflow_runs_and_per_key_ordering_survive_failovers() {
    survives_kills(size(40, 100), size(2, 4)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes; `./check --full` runs it"]
async fn a_thousand_runs_and_per_key_ordering_survive_failovers() {
    survives_kills(1_000, 10).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_runs_complete_despite_a_failover() {
    let count = size(150, 5_000);
    let mut cluster = Cluster::start(3, Options::default()).await;
    let shop = cluster.node(0).tenant("shop").await;
    let database = Database::for_tenant(&shop);
    database
        .exec("CREATE TABLE totals (n)", Vec::new())
        .await
        .done();
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/guests/scripts/billing.js");
    let module = guests::script(&std::fs::read_to_string(path).unwrap());
    shop.deploy(Deploy::new("billing", &module)).await;
    let group = cluster.group_of(0, "shop").await;
    let client = Client((0..3).map(|i| cluster.node(i).client_for(&shop)).collect());
    for run in [0, 1] {
        let path = format!("/v1/functions/billing/runs?id=run-{run}");
        let input = json!({"count": count, "parallel": run == 1});
        client.submit(0, &path, &[], input).await;
    }
    await_steps(&cluster, &[0, 1, 2], async |steps| steps >= count as f64).await;
    let find_leader = async || cluster.leader(0, group).await.ok_or("no leader".to_owned());
    let leader = eventually(find_leader).await;
    cluster.kill(leader);
    let survivors = [(leader + 1) % 3, (leader + 2) % 3];
    let database = Database::for_tenant(&client.0[survivors[0]]);
    await_steps(&cluster, &survivors, async |_| {
        let rows = database.query("SELECT count(*) FROM totals", Vec::new());
        let totals = rows.await.ok();
        totals.and_then(|rows| first_column(&rows).as_u64()) >= Some(2)
    })
    .await;
    for run in [0, 1] {
        let details = await_finished(&client.0[(leader + 1) % 3], run).await;
        assert_eq!(details["output"], count, "{}", details["run"]);
        assert_eq!(details["steps"].as_array().unwrap().len(), 2 * count + 2);
    }
}
