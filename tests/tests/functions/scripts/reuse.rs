//! Functions with `reuse: true`: what an instance keeps, and when it is discarded or evicted.

use std::time::{Duration, Instant};

use futures::future::join_all;
use orama_proto::ErrorCode;
use orama_proto::invocation::InvocationStatus;
use orama_tests::{Deploy, Node, Reply, Tenant, Upstream, await_record, guests, setting};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

const SOURCE: &str = include_str!("../../../guests/scripts/reuse.js");
const IDLE: &str = "orama_runtime_idle_instances";
const REUSED: &str = "orama_runtime_instances_reused_total";
const MIB: f64 = 1024.0 * 1024.0;

/// Another default export for `SOURCE`. It selects the extended engine, so only one test has it.
const ENTRYPOINT: &str = r#"
    import { WorkerEntrypoint } from "cloudflare:workers";
    export default class extends WorkerEntrypoint {
      fetch(request) { return serve(this, request); }
    }"#;

/// Has 8 MiB of memory, and does nothing.
const LARGE: &str = r#"(module
    (import "env" "next_invocation" (func $next (param i32) (result i32)))
    (memory (export "memory") 128)
    (func (export "_start") (loop $serve (br_if $serve (call $next (i32.const 0))))))"#;

fn reusing(name: &str, module: &[u8]) -> Deploy {
    Deploy::new(name, module).metadata("reuse", json!(true))
}

fn app(name: &str) -> Deploy {
    reusing(name, &guests::script(SOURCE))
}

async fn get(tenant: &Tenant, route: &str) -> Reply {
    let path = format!("/v1/invoke/{}/{route}", tenant.namespace);
    tenant.get(&path).await
}

/// Sends a request, and returns how many invocations its instance has served, including this request.
async fn served(tenant: &Tenant, route: &str) -> u64 {
    let reply = get(tenant, route).await.expect(200);
    reply.json()["served"].as_u64().unwrap()
}

async fn discarded(node: &Node, reason: &str) -> f64 {
    let name = format!("orama_runtime_instances_discarded_total{{reason=\"{reason}\"}}");
    node.metric(&name).await
}

async fn until(description: &str, condition: impl AsyncFn() -> bool) {
    let began = Instant::now();
    while !condition().await {
        assert!(began.elapsed() < Duration::from_secs(30), "{description}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Sends requests of 20 users at once, and checks each response and each log.
async fn identities_never_carry_over(node: &Node, tenant: &Tenant, function: &str, requests: u64) {
    const USERS: u64 = 20;
    let names: Vec<_> = (0..USERS).map(|user| format!("user{user}")).collect();
    let users = join_all(names.iter().map(|name| node.user(tenant, name, json!({})))).await;
    let path = format!("/v1/invoke/shop/{function}/identity");
    let before = node.metric(REUSED).await;
    let send = async |user: &Tenant, name: &str, number: u64| {
        let body = format!("{name}-{number}");
        let request = user.request(Method::POST, &path).header("x-user", name);
        let response = request.body(body.clone()).send().await.unwrap();
        let id = response.headers()["x-request-id"]
            .to_str()
            .unwrap()
            .to_owned();
        let status = response.status();
        let text = response.text().await.unwrap();
        if body.ends_with('7') {
            assert!(
                status == 404 && text.contains(&format!("\"{name} {body}\"")),
                "{text}"
            );
        } else {
            let output: Value = serde_json::from_str(&text).unwrap();
            assert_eq!(
                output["value"],
                json!([null, name, name, name, body, id]),
                "{text}"
            );
        }
        (
            id.clone(),
            [format!("{name} {body}"), format!("{name} {id}")],
        )
    };
    // Send in rounds that are small enough for one page of logs.
    for round in 0..requests / (USERS * 20) {
        let send_round = async |(user, name): (&Tenant, &String)| {
            let mut sent = Vec::new();
            for number in 0..20 {
                sent.push(send(user, name, round * 20 + number).await);
            }
            sent
        };
        let sent = join_all(users.iter().zip(&names).map(|user| send_round(user)))
            .await
            .concat();
        until("every request of the round is recorded", async || {
            let records = tenant.logs(function).await.invocations;
            sent.iter().all(|(id, lines)| {
                let Some(record) = records.iter().find(|r| r.request_id.as_str() == id) else {
                    return false;
                };
                // The message of a failure is logged too.
                let mut logged: Vec<_> = record.wasm_logs.iter().map(|l| &l.message).collect();
                logged.sort();
                logged.dedup();
                assert!(
                    logged.len() == 2 && logged.iter().all(|l| lines.contains(l)),
                    "{record:?}"
                );
                true
            })
        })
        .await;
    }
    let reused = node.metric(REUSED).await - before;
    assert!(reused >= requests as f64 / 2.0, "{reused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn reused_instances_never_mix_up_their_callers() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    tenant.deploy(app("workers")).await;
    identities_never_carry_over(&node, &tenant, "workers", 400).await;
    let source = SOURCE.replace("export default", "const replaced =") + ENTRYPOINT;
    let class = reusing("class", &guests::script(&source));
    tenant.deploy(class).await;
    identities_never_carry_over(&node, &tenant, "class", 400).await;

    tenant
        .deploy(Deploy::new("isolated", &guests::script(SOURCE)))
        .await;
    assert_eq!(
        [
            served(&tenant, "isolated").await,
            served(&tenant, "isolated").await
        ],
        [1, 1]
    );
    let other = node.tenant("other").await;
    other.deploy(app("workers")).await;
    assert_eq!(
        served(&other, "workers").await,
        1,
        "namespaces must not share an instance"
    );

    let rejected = tenant.try_deploy(reusing("old", &guests::echo())).await;
    rejected.expect_error(
        ErrorCode::ValidationFailed,
        &["`reuse: true`", "next_invocation"],
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes a minute; `./check --full` runs it"]
async fn ten_thousand_requests_never_mix_up_their_callers() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    tenant.deploy(app("app")).await;
    identities_never_carry_over(&node, &tenant, "app", 10_000).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_instance_is_reused_until_a_rule_discards_it() {
    let node = Node::builder()
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1/32")
        .start()
        .await;
    let tenant = node.tenant("shop").await;
    let upstream = Upstream::start(|_| (200, "ok".into())).await;
    let gate = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let gate_url = format!("http://{}", gate.local_addr().unwrap());
    let function = |name| {
        app(name)
            .env("UPSTREAM", &upstream.url)
            .env("GATE", &gate_url)
    };
    tenant.deploy(function("app")).await;
    tenant.deploy(Deploy::new("echo", &guests::echo())).await;
    let await_idle_count = async |count: f64| {
        until("the expected number of instances is idle", async || {
            node.metric(IDLE).await == count
        })
        .await;
    };

    assert_eq!(served(&tenant, "app/io").await, 1);
    assert_eq!(served(&tenant, "app/io").await, 2);
    get(&tenant, "app/missing").await.expect(404);
    assert_eq!(get(&tenant, "app/stream").await.text(), "ab");
    await_idle_count(1.0).await;
    assert_eq!(served(&tenant, "app/background").await, 5);
    let (mut held, _) = gate.accept().await.unwrap();
    assert_ne!(held.read(&mut [0; 1024]).await.unwrap(), 0);
    assert_eq!(node.metric(IDLE).await, 0.0, "`waitUntil` has not ended");
    held.write_all(b"HTTP/1.1 204 OK\r\nconnection: close\r\n\r\n")
        .await
        .unwrap();
    await_idle_count(1.0).await;
    assert_eq!(served(&tenant, "app/remember").await, 6);
    let stuck = get(&tenant, "app/recall").await.expect(500);
    assert!(
        stuck.text().contains("nothing is left to settle"),
        "{stuck:?}"
    );
    assert_eq!(served(&tenant, "app").await, 1);

    let path = "/v1/invoke/shop/app/waits";
    tokio::select! {
        reply = tenant.get(path) => panic!("{reply:?}"),
        accepted = gate.accept() => held = accepted.unwrap().0,
    }
    node.await_metric("orama_http_requests_abandoned_total", 1.0)
        .await;
    assert_eq!(discarded(&node, "cancelled").await, 0.0);
    // The handler continues, until its request fails.
    drop(held);
    node.await_metric("orama_invocations_running", 0.0).await;

    for (route, status, reason) in [
        ("throws", 500, "failure"),
        ("uncaught", 200, "exit"),
        ("unfinished", 200, "cancelled"),
    ] {
        let before = discarded(&node, reason).await;
        get(&tenant, &format!("app/{route}")).await.expect(status);
        assert_eq!(discarded(&node, reason).await, before + 1.0, "{route}");
        assert_eq!(served(&tenant, "app").await, 1, "{route}");
    }

    get(&tenant, "app/timer").await.expect(200);
    assert!(served(&tenant, "app").await > 1, "a timer is only dropped");

    for key in ["first", "second"] {
        tenant.set_secret("KEY", key).await;
        for served in [1, 2] {
            let output = get(&tenant, "app/key").await.json();
            assert_eq!(output, json!({"served": served, "value": key}));
        }
    }
    assert_eq!(discarded(&node, "secret").await, 2.0);

    tenant.deploy(function("app")).await;
    assert_eq!(
        served(&tenant, "app").await,
        1,
        "a new version must get a new instance"
    );
    assert_eq!(served(&tenant, "app@1").await, 3);
    let deleted = tenant.call(Method::DELETE, "/v1/functions/app", "").await;
    deleted.expect(200);
    await_idle_count(0.0).await;
    assert_eq!(discarded(&node, "undeployed").await, 2.0);

    tenant.deploy(function("brief").timeout(1)).await;
    for route in ["brief/waits", "brief/computes"] {
        get(&tenant, "brief").await;
        let id = get(&tenant, route).await.request_id();
        let record = await_record(&tenant, "brief", &id).await;
        assert_eq!(record.status, InvocationStatus::Timeout, "{record:?}");
        assert_eq!(node.metric(IDLE).await, 0.0);
    }
    assert!(discarded(&node, "timeout").await >= 2.0);

    tenant.deploy(function("leaks").memory(24)).await;
    let mut max_served = 0;
    for _ in 0..60 {
        max_served = max_served.max(served(&tenant, "leaks/leak").await);
    }
    assert!(
        max_served > 1 && discarded(&node, "growth").await >= 5.0,
        "{max_served}"
    );

    served(&tenant, "leaks").await;
    let deleted = node.admin(Method::DELETE, "/v1/admin/namespaces/shop", None);
    assert!(deleted.await.status < 300);
    await_idle_count(0.0).await;
    assert_eq!(node.metric("orama_runtime_idle_memory_bytes").await, 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_instances_are_evicted_when_memory_or_slots_are_needed() {
    let small = LARGE.replace("128", "1");
    for (setting, module, count, reason) in [
        (("ORAMA_MEMORY_LIMIT", "256MiB"), LARGE, 36, "memory"),
        (("ORAMA_MAX_RUNNING", "1"), &small, 100, "slots"),
    ] {
        let node = Node::builder().env(setting.0, setting.1).start().await;
        let tenant = node.tenant("shop").await;
        let module = guests::wat(module);
        // The node cannot keep an idle instance of each of these functions.
        let names: Vec<_> = (0..count).map(|number| format!("f{number}")).collect();
        for name in &names {
            // Disable snapshots, because compiling one could evict the idle instances at any moment.
            let deploy = reusing(name, &module).metadata("snapshot", json!(false));
            tenant.deploy(deploy).await;
        }
        until(reason, async || {
            let before = discarded(&node, reason).await;
            for name in &names {
                tenant.invoke(name, "").await.expect(200);
            }
            node.metric(IDLE).await > 1.0 && discarded(&node, reason).await > before
        })
        .await;

        // Idle instances must also make room for a compilation, a request body and an instance without `reuse`.
        tenant.deploy(Deploy::new("echo", &guests::echo())).await;
        tenant.invoke("echo", vec![b' '; 1 << 20]).await.expect(200);
        assert_eq!(node.metric("orama_memory_refused_total").await, 0.0);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes; `./check --full` runs it"]
#[allow(clippy::print_stdout, reason = "reports a measurement")]
async fn a_thousand_functions_that_reuse_instances_fit_into_2_gib() {
    let node = Node::builder()
        .env("ORAMA_MEMORY_LIMIT", "2GiB")
        .start()
        .await;
    let functions = setting("ORAMA_TEST_FUNCTIONS", 1_000);
    let tenants: Vec<_> = (0..10).map(|number| format!("shop{number}")).collect();
    let tenants = join_all(tenants.iter().map(|name| node.tenant(name))).await;
    let function_at = |number: u64| (&tenants[number as usize % 10], format!("f{number}"));
    for number in 0..functions {
        let (tenant, name) = function_at(number);
        let module = guests::script(&format!("{SOURCE}globalThis.number = {number};"));
        tenant.deploy(reusing(&name, &module)).await;
    }
    let mut resident = 0;
    for number in (0..functions).chain(0..functions) {
        let (tenant, name) = function_at(number);
        // Each instance really uses a few MiB.
        for _ in 0..3 {
            served(tenant, &format!("{name}/leak")).await;
        }
        resident = resident.max(node.resident_bytes());
    }
    let resident = resident as f64 / MIB;
    let idle = node.metric(IDLE).await;
    println!("{functions} functions: at most {resident:.0} MiB resident, {idle} idle instances");
    assert!(resident < 2048.0 && node.metric(REUSED).await >= functions as f64 * 3.0);
}
