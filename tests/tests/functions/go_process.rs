//! The start, the limits and the end of a Go program, which is `tests/guests/go/process/`.

use std::fs;
use std::process::Stdio;

use orama_proto::invocation::{InvocationRecord, InvocationStatus};
use orama_tests::cluster::Cluster;
use orama_tests::{Deploy, Node, Orama, Reply, Tenant, await_record, eventually, guests, raw};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpListener;

async fn module() -> Vec<u8> {
    guests::prepare_go_for_http();
    let orama = Orama::new();
    let dir = orama.home().join("f");
    guests::go_project("process", &dir, &[("shared", "./shared")]);
    orama.ok_in(&dir, &["function", "build"]).await;
    fs::read(dir.join("function.wasm")).unwrap()
}

async fn sql(shop: &Tenant, route: &str, sql: &str) -> Value {
    let path = format!("/v1/rqlite/{route}");
    let reply = shop.json(Method::POST, &path, &json!({ "sql": sql })).await;
    reply.expect(200).json()
}

async fn shop(node: &Node) -> Tenant {
    let shop = node.tenant("shop").await;
    sql(&shop, "exec", "CREATE TABLE done (text)").await;
    shop
}

async fn has_done(shop: &Tenant, text: &str) -> bool {
    let query = format!("SELECT 1 FROM done WHERE text = '{text}'");
    sql(shop, "query", &query).await["count"] != 0
}

async fn await_done(shop: &Tenant, text: &str) {
    let missing = || format!("{text} is not done");
    eventually(async || has_done(shop, text).await.then_some(()).ok_or_else(missing)).await;
}

async fn get(shop: &Tenant, route: &str) -> Reply {
    shop.get(&format!("/v1/invoke/shop/f/{route}")).await
}

async fn record_of(shop: &Tenant, reply: &Reply) -> InvocationRecord {
    await_record(shop, "f", &reply.request_id()).await
}

fn log(record: &InvocationRecord) -> String {
    Vec::from_iter(record.wasm_logs.iter().map(|line| &*line.message)).join("\n")
}

/// Returns the port of a server that echoes.
async fn echo_server() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut reader, mut writer) = stream.into_split();
            tokio::spawn(async move { tokio::io::copy(&mut reader, &mut writer).await });
        }
    });
    port
}

async fn node_that_reaches(host: &str, port: u16) -> Node {
    let builder = Node::builder().env("ORAMA_EGRESS_ALLOW", host);
    builder
        .env("ORAMA_EGRESS_TCP_PORTS", port.to_string())
        .start()
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn goroutines_finish_after_the_response_and_nothing_reaches_the_next_caller() {
    let port = echo_server().await;
    let node = node_that_reaches("localhost", port).await;
    let shop = shop(&node).await;
    let deploy = Deploy::new("f", &module().await).timeout(300);
    shop.deploy(deploy.metadata("reuse", json!(true))).await;
    let requests = async |route: &str| {
        let reply = get(&shop, route).await.expect(200);
        // The instance is idle, or gone, once it has a record.
        record_of(&shop, &reply).await;
        format!("{} {}", reply.header("requests"), reply.text())
    };
    assert_eq!(requests("query").await, "1 <nil>");
    assert_eq!(requests("files?remove").await, "2 1");
    assert_eq!(requests(&format!("dial?localhost:{port}")).await, "3 <nil>");
    assert_eq!(requests("files?keep").await, "4 1");
    assert_eq!(requests("files?change").await, "1 1");
    assert_eq!(requests("files").await, "1 1");
    assert_eq!(requests("timer").await, "2 set");
    for work in ["timer", "debounce", "queued", "deadline", "library"] {
        assert!(has_done(&shop, work).await, "{work}");
    }
    assert_eq!(requests("context").await, "3 set");
    assert_eq!(requests("fill").await, "1 31 true true");

    // The record comes long before the timeout, so nothing idle is awaited.
    let idle = get(&shop, &format!("idle?localhost:{port}")).await;
    assert_eq!(idle.text(), "<nil>");
    let warning = log(&record_of(&shop, &idle).await);
    assert!(warning.contains("their work is lost: main."), "{warning}");
    assert_eq!(requests("greeting").await, "1 default");

    for (route, cause) in [
        (format!("dial?127.0.0.1:{port}"), "--egress-allow"),
        (format!("dial?other.localhost:{port}"), "--egress-allow"),
        (
            format!("dial?localhost:{}", node.addr().port()),
            "--egress-tcp-ports",
        ),
        (format!("udp?127.0.0.1:{port}"), "cannot use UDP"),
    ] {
        let text = requests(&route).await;
        assert!(text.contains(cause), "{route}: {text}");
    }

    let reply = get(&shop, "later?order").await.expect(200);
    assert_eq!(reply.text(), "accepted");
    assert!(!has_done(&shop, "order").await);
    sql(&shop, "exec", "INSERT INTO done VALUES ('release')").await;
    await_done(&shop, "order").await;
    let record = record_of(&shop, &reply).await;
    assert_eq!(record.status, InvocationStatus::Success);
    for line in ["printed later", "failed after the response"] {
        assert!(log(&record).contains(line), "{record:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_goroutine_that_waits_for_a_body_does_not_get_the_next_callers() {
    const LENGTH: usize = 2 << 20;
    let node = Node::start().await;
    let shop = shop(&node).await;
    let deploy = Deploy::new("f", &module().await).metadata("reuse", json!(true));
    shop.deploy(deploy.metadata("stream_request", json!(true)))
        .await;
    let path = "/v1/invoke/shop/f/hand-over";
    let mut unfinished = raw::head("POST", path, &shop.credential, "text/plain", LENGTH);
    unfinished.extend(vec![1; LENGTH - 1]);
    let reply = raw::exchange(node.addr(), &unfinished).await.unwrap();
    record_of(&shop, &reply.expect(200)).await;

    let next = shop.call(Method::POST, "/v1/invoke/shop/f/count", vec![2; LENGTH]);
    assert_eq!(next.await.expect(200).text(), format!("{LENGTH} 0"));
}

#[tokio::test(flavor = "multi_thread")]
async fn late_workers_are_awaited_and_a_kept_writer_reaches_nobody() {
    let node = Node::start().await;
    let shop = shop(&node).await;
    let deploy = Deploy::new("f", &module().await).timeout(300);
    let deploy = deploy.metadata("stream", json!(true));
    shop.deploy(deploy.metadata("reuse", json!(true))).await;
    let finished = async |route: &str| {
        let reply = get(&shop, route).await.expect(200);
        let log = log(&record_of(&shop, &reply).await);
        (reply, log)
    };
    let pollers = ["poll-sleep", "poll-after", "poll-tick"];
    for route in [["buffered", "unbuffered", "forwarded"], pollers].concat() {
        assert_eq!(finished(route).await.1, "", "{route}");
        assert!(has_done(&shop, route).await, "{route}");
    }
    assert_eq!(finished("others").await.1, "");

    assert_eq!(finished("keep").await.0.text(), "first");
    let (second, _) = finished("keep").await;
    assert_eq!(second.text(), "true true");
    assert_eq!(second.header("set-cookie"), "");

    let (reply, log) = finished("unread").await;
    assert_eq!(reply.header("requests"), "8");
    assert!(log.contains("no goroutine has received"), "{log}");
    assert_eq!(finished("greeting").await.0.header("requests"), "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forwarded_invocation_responds_before_its_goroutines_finish() {
    let cluster = Cluster::with_one_slot_each().await;
    let shop = shop(cluster.node(0)).await;
    shop.deploy(Deploy::new("f", &module().await).timeout(300))
        .await;
    // The first keeps the slot of its node.
    let first = get(&shop, "later?first").await.expect(200);
    let second = get(&shop, "later?second").await.expect(200);
    assert_eq!(second.text(), "accepted");
    assert_ne!(first.header("x-orama-node"), second.header("x-orama-node"));
    sql(&shop, "exec", "INSERT INTO done VALUES ('release')").await;
    await_done(&shop, "first").await;
    await_done(&shop, "second").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_collector_keeps_up_and_a_timeout_names_the_function() {
    let node = Node::start().await;
    let shop = shop(&node).await;
    let module = module().await;
    shop.deploy(Deploy::new("f", &module).timeout(300)).await;
    let peak = async |route: &str| {
        let reply = get(&shop, route).await.expect(200);
        record_of(&shop, &reply).await.memory_used_mb
    };
    let at_rest = peak("greeting").await;
    for live in [5, 7, 17] {
        let peak = peak(&format!("garbage?{live}")).await;
        assert!(peak - at_rest <= 3 * live, "{peak} MB for {live} MB");
    }

    shop.deploy(Deploy::new("sleeper", &guests::sleeper(600_000)))
        .await;
    shop.deploy(Deploy::new("f", &module).timeout(2)).await;
    for (route, function) in [
        ("spin", "it timed out in main.spin"),
        ("sleep", "it timed out in time.Sleep, called by main.doze"),
        ("call", "main.callSleeper"),
    ] {
        // On a busy machine, the time may be up before the handler has got that far.
        eventually(async || {
            let log = log(&record_of(&shop, &get(&shop, route).await).await);
            log.contains(function).then_some(()).ok_or(log)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_that_ends_before_it_serves_is_not_published() {
    let node = Node::start().await;
    let shop = shop(&node).await;
    let module = module().await;
    let deploy = || {
        let deploy = Deploy::new("f", &module).public();
        deploy.metadata("snapshot", json!(false))
    };
    shop.deploy(deploy()).await;
    for (start, message) in [
        ("fail", "the setting is missing"),
        ("return", "main ended before web.Serve. connecting to"),
    ] {
        let rejected = shop.try_deploy(deploy().env("START", start)).await;
        assert!(rejected.expect(400).text().contains(message));
    }
    let unknown_flag = deploy().metadata("args", json!(["-other"]));
    let rejected = shop.try_deploy(unknown_flag).await.expect(400);
    assert!(rejected.text().contains("-greeting"), "{}", rejected.text());
    assert_eq!(shop.versions("f").await.len(), 1);

    // The check reads secrets too. A rollback is not checked.
    shop.deploy(deploy().env("OTHER", "1")).await;
    shop.set_secret("START", "return").await;
    shop.try_deploy(deploy()).await.expect(400);
    let orama = Orama::for_tenant(&shop);
    orama.ok(&["function", "rollback", "f"]).await;
    let reply = node.anonymous(Method::GET, "/v1/invoke/shop/f/a", "").await;
    let reply = reply.expect(500);
    assert!(!reply.text().contains("private"), "{}", reply.text());
    assert!(log(&record_of(&shop, &reply).await).contains("private-address"));

    shop.deploy(deploy().env("START", "job")).await;
    assert!(!has_done(&shop, "job").await);
    let reply = get(&shop, "a").await.expect(200);
    assert!(!reply.text().contains("private") && has_done(&shop, "job").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_start_is_checked_after_the_migrations() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop);
    let dir = orama.home().join("f");
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join("function.wasm"), module().await).unwrap();
    let settings = "name: f\nsnapshot: false\nenv: {START: migrated}\n";
    fs::write(dir.join("function.yaml"), settings).unwrap();
    let deploy = ["deploy", "--no-build"];
    let rejected = orama.run_in(&dir, &deploy).await.expect_code(7);
    assert!(rejected.stderr.contains("no such table"), "{rejected:?}");

    fs::create_dir(dir.join("migrations")).unwrap();
    fs::write(dir.join("migrations/1.sql"), "CREATE TABLE other(a);").unwrap();
    let rejected = orama.run_in(&dir, &deploy).await.expect_code(7);
    assert!(rejected.stderr.contains("stay applied"), "{rejected:?}");
    fs::write(dir.join("migrations/2.sql"), "CREATE TABLE settings(a);").unwrap();
    orama.ok_in(&dir, &deploy).await;
    assert_eq!(shop.versions("f").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn another_goroutine_does_not_commit_a_part_of_an_objects_writes() {
    let node = Node::start().await;
    let shop = shop(&node).await;
    let deploy = Deploy::new("f", &module().await).timeout(300);
    shop.deploy(deploy.metadata("durable_objects", json!(["Account"])))
        .await;
    assert_eq!(get(&shop, "object").await.text(), "true false");
}

#[tokio::test(flavor = "multi_thread")]
async fn arguments_reach_the_snapshot_and_only_a_tick_reaches_its_route() {
    let node = Node::start().await;
    let shop = shop(&node).await;
    let module = module().await;
    shop.deploy(Deploy::new("f", &module)).await;
    for path in ["_orama_cron", "%5Forama_cron", "a/../_ORAMA_CRON/"] {
        let path = format!("/v1/invoke/shop/f/{path}");
        shop.call(Method::POST, &path, "").await.expect(404);
    }
    assert!(!has_done(&shop, "tick").await);
    let deploy = Deploy::new("f", &module)
        .metadata("args", json!(["-greeting", "good day"]))
        .metadata("cron_expressions", json!(["* * * * * *"]));
    shop.deploy(deploy).await;
    assert!(crate::snapshots::settled(&shop, "f").await.snapshot);
    assert_eq!(get(&shop, "greeting").await.text(), "good day");
    await_done(&shop, "tick").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn built_natively_it_listens_and_has_a_database() {
    guests::prepare_go_for_http();
    let orama = Orama::new();
    let dir = orama.home().join("f");
    guests::go_project("process", &dir, &[("shared", "./shared")]);
    let mut go = tokio::process::Command::new(guests::go_toolchain());
    go.args(["build", "-o", "native"]).current_dir(&dir);
    let built = go.envs(guests::go_environment()).output().await.unwrap();
    assert!(built.status.success(), "{built:?}");
    let program = orama.binary(dir.join("native"));
    let mut native = program.command(&dir, &[]);
    native.env("ORAMA_BIN", orama_tests::orama_binary());
    native.env("TMPDIR", &dir);
    let native = native.env("PORT", "0").stderr(Stdio::piped()).spawn();
    let mut native = native.unwrap();
    let mut log = BufReader::new(native.stderr.take().unwrap()).lines();
    let listening = log.next_line().await.unwrap().unwrap();
    let (_, url) = listening.split_once("listening on ").unwrap();
    assert!(url.starts_with("http://127.0.0.1:"), "{url}");
    let response = orama_tests::http_client().get(format!("{url}/query"));
    let response = response.send().await.unwrap();
    assert_eq!(response.text().await.unwrap(), "<nil>");
}

#[tokio::test(flavor = "multi_thread")]
async fn rust_has_files_arguments_and_tcp() {
    let port = echo_server().await;
    let node = node_that_reaches("127.0.0.1/32", port).await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop).with_rust();
    let init = ["function", "init", "f", "--language", "rust"];
    orama.ok(&init).await;
    let dir = orama.home().join("f");
    let program = include_str!("../../guests/packages/files_and_tcp.rs");
    fs::write(dir.join("src/main.rs"), program).unwrap();
    fs::write(dir.join("function.yaml"), "name: f\nargs: [-v, a b]").unwrap();
    orama.ok_in(&dir, &["function", "deploy"]).await;
    let reply = shop.invoke("f", format!("127.0.0.1:{port}")).await;
    assert_eq!(reply.expect(200).json()["output"], "f -v a b, 1 left");
    let closed = shop.invoke("f", node.addr().to_string()).await.expect(500);
    assert!(closed.text().contains("--egress-tcp-ports"));
}
