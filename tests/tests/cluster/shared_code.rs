//! A cluster compiles each module once, and a node compiles only what no member can supply.

use std::os::unix::fs::FileExt;
use std::path::Path;

use orama_proto::function::FunctionInfo;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::{
    Deploy, HeldCompiler, LAST_RELEASE, Node, Tenant, eventually, guests, older_release,
    orama_binary,
};
use serde_json::json;

const COMPILED: &str = "orama_runtime_compilations_total";
const FETCHED: &str = "orama_runtime_code_fetched_total";

/// A function that runs on the node that receives its request.
fn streaming(name: &str, module: &[u8]) -> Deploy {
    Deploy::new(name, module).metadata("stream", json!(true))
}

async fn start_worker(cluster: &mut Cluster, variable: (String, String)) -> usize {
    let worker = cluster.add_worker_later();
    cluster
        .node_mut(worker)
        .reconfigure(|builder| builder.env(&variable.0, variable.1));
    cluster.start_node(worker).await;
    worker
}

async fn not_fetched(node: &Node, reason: &str) -> f64 {
    node.metric(&format!(
        "orama_runtime_code_not_fetched_total{{reason=\"{reason}\"}}"
    ))
    .await
}

async fn starts_from_a_snapshot(tenant: &Tenant) -> bool {
    let info: FunctionInfo = tenant.get("/v1/functions/slow").await.expect(200).parse();
    info.start.unwrap().snapshot
}

#[tokio::test(flavor = "multi_thread")]
async fn one_member_compiles_and_a_worker_needs_no_compiler() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    let tenant = cluster.node(0).tenant("shop").await;
    let script = guests::script("export default { fetch: () => new Response('js') };");
    tenant.deploy(streaming("script", &script)).await;
    tenant
        .deploy(streaming("slow", &guests::slow_to_start(1)))
        .await;
    tenant
        .deploy(streaming("idle", &guests::constant("3")))
        .await;
    for name in ["script", "slow"] {
        tenant.invoke(name, "").await.expect(200);
    }

    let compiler = HeldCompiler::default();
    compiler.hold();
    let worker = start_worker(&mut cluster, compiler.variable()).await;
    let worker = cluster.node(worker);
    let via = worker.client_for(&tenant);
    assert_eq!(
        worker.metric(FETCHED).await,
        3.0,
        "the engine, and a module with its snapshot"
    );
    assert!(starts_from_a_snapshot(&via).await);

    tenant
        .deploy(streaming("slow", &guests::slow_to_start(2)))
        .await;
    worker.await_metric(FETCHED, 5.0).await;
    for (name, output) in [("script", "js"), ("slow", "2"), ("idle", "3")] {
        assert_eq!(via.invoke(name, "").await.expect(200).text(), output);
    }
    for member in [cluster.node(1), cluster.node(2)] {
        assert_eq!(member.metric(COMPILED).await, 0.0);
        assert_eq!(member.metric(FETCHED).await, 6.0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_compiles_a_deploy_that_lands_on_a_worker() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    let compiler = HeldCompiler::default();
    compiler.hold();
    let worker = start_worker(&mut cluster, compiler.variable()).await;
    let tenant = cluster.node(worker).tenant("shop").await;
    let throws = guests::script("throw new Error('oops'); export default { fetch() {} };");
    let rejected = tenant.try_deploy(Deploy::new("throws", &throws)).await;
    assert!(rejected.expect(400).text().contains("oops"));
    let script = guests::script("export default { fetch: () => new Response('js') };");
    for (name, module, output) in [
        ("script", script, "js"),
        ("slow", guests::slow_to_start(1), "1"),
    ] {
        tenant.deploy(streaming(name, &module)).await;
        assert_eq!(tenant.invoke(name, "").await.expect(200).text(), output);
    }
    assert!(starts_from_a_snapshot(&tenant).await);
    assert_eq!(cluster.node(worker).metric(COMPILED).await, 0.0);
    let mut compilations = 0.0;
    for member in 0..3 {
        compilations += cluster.node(member).metric(COMPILED).await;
    }
    assert_eq!(compilations, 2.0, "the engine and the module, once each");

    let via_member = cluster.node(0).client_for(&tenant);
    let truncated = &guests::constant("2")[..20];
    let blobs = || files_below(&cluster.node(0).data_dir().join("blobs"));
    let stored = blobs();
    let mut errors = Vec::new();
    for client in [&tenant, &via_member] {
        let reply = client.try_deploy(Deploy::new("broken", truncated)).await;
        errors.push(reply.expect(400).json()["error"]["message"].clone());
    }
    assert!(
        errors[0].is_string() && errors[0] == errors[1],
        "{errors:?}"
    );
    assert!(
        stored > 0 && blobs() == stored,
        "an invalid module was stored"
    );
}

fn files_below(path: &Path) -> usize {
    match path.read_dir() {
        Ok(entries) => entries.map(|it| files_below(&it.unwrap().path())).sum(),
        Err(_) => 1,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_reports_why_a_member_has_rejected_a_module() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    let worker = cluster.add_worker().await;
    let tenant = cluster.node(worker).tenant("shop").await;
    // It is valid, and exceeds a limit that only the engine checks.
    let globals = "(global i64 (i64.const 0))".repeat(300_000);
    let module =
        format!(r#"(module (memory (export "memory") 1) {globals} (func (export "_start")))"#);
    let rejected = tenant
        .try_deploy(Deploy::new("large", &guests::wat(&module)))
        .await;
    let rejected = rejected.expect(400);
    let rejected = rejected.text();
    let has_tried = |member: &usize| cluster.node(*member).log().contains("was not prepared");
    let tried = Vec::from_iter((0..3).filter(has_tried));
    assert_eq!(tried.len(), 1, "{rejected}");
    assert!(
        rejected.contains(&format!("on member {}", cluster.name(tried[0]))),
        "{rejected}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_takes_no_code_from_a_worker_with_another_cpu() {
    let mut cluster = Cluster::founder(Options::default()).await;
    let other_cpu = ("TEST_ORAMA_FINGERPRINT".into(), "other".into());
    let worker = start_worker(&mut cluster, other_cpu).await;
    let tenant = cluster.node(worker).tenant("shop").await;
    tenant
        .deploy(Deploy::new("f", &guests::constant("1")))
        .await;
    for node in [0, worker] {
        assert_eq!(cluster.node(node).metric(COMPILED).await, 1.0);
        assert_eq!(cluster.node(node).metric(FETCHED).await, 0.0);
    }
}

/// Deploys and uses two functions, of which only `forwarded` can run on another node.
async fn two_functions(cluster: &Cluster) -> Tenant {
    let tenant = cluster.node(0).tenant("shop").await;
    tenant
        .deploy(streaming("local", &guests::constant("1")))
        .await;
    tenant
        .deploy(Deploy::new("forwarded", &guests::constant("2")))
        .await;
    for name in ["local", "forwarded"] {
        tenant.invoke(name, "").await.expect(200);
    }
    tenant
}

async fn assert_compiled_before_ready(worker: &Node, tenant: &Tenant) {
    assert_eq!(worker.metric(COMPILED).await, 1.0);
    assert_eq!(worker.metric(FETCHED).await, 0.0);
    assert_eq!(
        worker
            .client_for(tenant)
            .invoke("local", "")
            .await
            .expect(200)
            .text(),
        "1"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_compiles_what_no_member_can_supply() {
    let mut cluster = Cluster::founder(Options::default()).await;
    let tenant = two_functions(&cluster).await;

    let other_cpu = start_worker(
        &mut cluster,
        ("TEST_ORAMA_FINGERPRINT".into(), "other".into()),
    )
    .await;
    assert_eq!(
        not_fetched(cluster.node(other_cpu), "incompatible").await,
        1.0
    );
    assert_compiled_before_ready(cluster.node(other_cpu), &tenant).await;

    let switched_off = cluster.add_worker().await;
    assert_eq!(cluster.node(switched_off).metric(FETCHED).await, 2.0);
    cluster.stop(switched_off).await;
    cluster
        .node_mut(switched_off)
        .reconfigure(|builder| builder.env("ORAMA_SHARE_COMPILED_CODE", "false"));
    cluster.start_node(switched_off).await;
    assert_compiled_before_ready(cluster.node(switched_off), &tenant).await;

    for directory in cluster
        .node(0)
        .data_dir()
        .join("compiled")
        .read_dir()
        .unwrap()
    {
        for file in directory.unwrap().path().read_dir().unwrap() {
            let path = file.unwrap().path();
            if path.extension().unwrap() == "cwasm" {
                // The padding of the ELF header, which only the checksum covers.
                std::fs::File::options()
                    .write(true)
                    .open(path)
                    .unwrap()
                    .write_all_at(&[0xff], 15)
                    .unwrap();
            }
        }
    }
    let after_damage = cluster.add_worker().await;
    assert_eq!(not_fetched(cluster.node(after_damage), "failed").await, 1.0);
    assert_compiled_before_ready(cluster.node(after_damage), &tenant).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release; `./check --full` runs it"]
async fn a_worker_takes_no_code_from_the_last_release() {
    let options = Options {
        program: Some(older_release(LAST_RELEASE)),
        ..Options::default()
    };
    let mut cluster = Cluster::founder(options).await;
    let tenant = two_functions(&cluster).await;
    let worker = cluster.add_worker_later();
    cluster
        .node_mut(worker)
        .reconfigure(|builder| builder.binary(orama_binary()));
    cluster.start_node(worker).await;
    assert_eq!(not_fetched(cluster.node(worker), "incompatible").await, 1.0);
    assert_compiled_before_ready(cluster.node(worker), &tenant).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release; `./check --full` runs it"]
async fn an_upgraded_member_is_ready_only_once_it_has_compiled() {
    let options = Options {
        program: Some(older_release(LAST_RELEASE)),
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    let tenant = cluster.node(0).tenant("shop").await;
    tenant.deploy(streaming("f", &guests::constant("1"))).await;
    let compiler = HeldCompiler::default();
    compiler.hold();
    cluster.stop(2).await;
    let (name, value) = compiler.variable();
    cluster
        .node_mut(2)
        .reconfigure(|builder| builder.binary(orama_binary()).env(&name, value));
    cluster.spawn(2);
    let compilation = compiler.next().await;
    eventually(async || {
        let log = cluster.node(2).log();
        let keeps_waiting = log.contains("still compiling modules");
        keeps_waiting.then_some(()).ok_or(log)
    })
    .await;
    tenant.invoke("f", "").await.expect(200);
    let log = cluster.node(2).log();
    let (_, since) = log.split_once("still compiling modules").unwrap();
    assert!(!since.contains(r#""message":"ready""#), "{since}");
    compilation.release();
    cluster.await_ready(2).await;
    assert_eq!(cluster.node(2).metric(COMPILED).await, 1.0);
}
