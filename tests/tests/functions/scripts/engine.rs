//! The engine: its stack, its collector, its async context, and a top level that reads the environment.

use std::fs;

use orama_proto::ErrorCode;
use orama_tests::{Deploy, Node, Orama, Socket, Tenant, Upstream, await_record, guests, size};
use serde_json::json;

pub async fn recursion_is_deep_and_ends_in_a_range_error(tenant: &Tenant) {
    let module = guests::script(include_str!("../../../guests/scripts/stack.js"));
    tenant.deploy(Deploy::new("deep", &module)).await;
    let recurse = async |way: &str, depth: u32| {
        let input = json!({"way": way, "depth": depth}).to_string();
        tenant.invoke("deep", input).await.expect(200).json()
    };
    for way in ["plain", "async", "generator", "asyncGenerator"] {
        assert_eq!(recurse(way, 2000).await, 2000, "{way}");
    }
    let overview = recurse("", 0).await;
    assert_eq!(overview["atTopLevel"], 2000);
    for way in overview["ways"].as_array().unwrap() {
        let way = way.as_str().unwrap();
        let expected = match way {
            "free" => json!(20_000),
            _ => json!("RangeError"),
        };
        assert_eq!(recurse(way, 20_000).await, expected, "{way}");
    }
    // With little memory for the stack, the RangeError occurs at a lower depth.
    let small = Deploy::new("deep", &module).memory(4);
    tenant.deploy(small).await;
    assert_eq!(recurse("plain", 5000).await, "RangeError");
}

pub async fn cycles_and_cached_shapes_do_not_fill_the_memory(tenant: &Tenant) {
    let source = "export default () => {
          for (let i = 0; i < 200; i++) Object.create({ data: new ArrayBuffer(1 << 20) }).own = i;
          return true;
        }";
    let module = guests::script(source);
    let small = Deploy::new("shapes", &module).memory(32);
    tenant.deploy(small).await;
    assert_eq!(tenant.invoke("shapes", "").await.expect(200).json(), true);

    // These cycles live long enough to be frozen, and leave little room for garbage.
    let source = "export default () => {
          const ring = [];
          for (let i = 0; i < 1500; i++) {
            const cycle = { data: new Uint8Array(1 << 16).fill(1) };
            ring[i % 45] = cycle.self = cycle;
          }
          return ring.length;
        };";
    let tight = Deploy::new("ring", &guests::script(source)).memory(8);
    tenant.deploy(tight).await;
    assert_eq!(tenant.invoke("ring", "").await.expect(200).json(), 45);

    // An instance that grows beyond 12 MiB is discarded, and `served` then starts again.
    let module = guests::script(include_str!("../../../guests/scripts/cycles.js"));
    let reusing = Deploy::new("cycles", &module).metadata("reuse", json!(true));
    tenant.deploy(reusing.memory(24)).await;
    for served in 1..=size(100, 5_000) {
        let output = tenant.invoke("cycles", "").await.expect(200).json();
        assert_eq!(output["served"], served);
        assert_eq!(output["isIntact"], true);
        assert!(served < 20 || output["isCollected"] == true, "{output}");
    }
}

pub async fn async_context_errors_and_logs_are_as_in_node(tenant: &Tenant) {
    let module = guests::script(include_str!("../../../guests/scripts/async-context.js"));
    tenant.deploy(Deploy::new("context", &module)).await;
    let contexts = tenant.invoke("context", "").await.json();
    assert_eq!(
        contexts,
        json!(["aaaaaaaa-a", "----------", "bbbbbbbb-b", "-"])
    );

    let source = "const seeded = Math.random();
        export default () => {
          let calls = 0;
          const captured = { name: 'Mine', message: 'b' };
          Error.captureStackTrace(captured);
          console.log({ get x() { return calls++; } });
          const heads = [new TypeError('a'), captured].map(({ stack }) => stack.split(' (')[0]);
          return { heads, calls, seeded, random: Math.random(), process: typeof process };
        }";
    let module = guests::script(source);
    tenant.deploy(Deploy::new("errors", &module)).await;
    let first = tenant.invoke("errors", "").await.json();
    let heads = ["TypeError: a\n    at default", "Mine: b\n    at default"];
    assert_eq!(first["heads"], json!(heads));
    assert_eq!(first["calls"], 0);
    assert_eq!(first["process"], "undefined");
    let second = tenant.invoke("errors", "").await.json();
    assert_eq!(first["seeded"], second["seeded"]);
    assert_ne!(first["random"], second["random"]);

    let module = guests::script("export default () => { throw new Error('only once') }");
    tenant.deploy(Deploy::new("throws", &module)).await;
    let id = tenant.invoke("throws", "").await.request_id();
    await_record(tenant, "throws", &id).await;
    let logs = Orama::for_tenant(tenant)
        .ok(&["function", "logs", "throws"])
        .await;
    assert_eq!(logs.matches("only once").count(), 1, "{logs}");
}

pub async fn top_level_reads_secrets_without_storing_them_in_snapshots(node: &Node, shop: &Tenant) {
    let source = "import { env } from 'cloudflare:workers';
        globalThis.runs = (globalThis.runs ?? 0) + 1;
        const [key, place, isSnapshot] = [process.env.KEY, env.PLACE, Date.now() === 0];
        export default () => {
          console.log(process.env, process.env['not a name']);
          return [key, place, isSnapshot, runs, 'LATE' in process.env];
        }";
    let module = guests::script(source);
    let other = node.tenant("other").await;
    let read = async |tenant: &Tenant| tenant.invoke("reads", "").await.json();
    shop.deploy(Deploy::new("reads", &module)).await;
    shop.set_secret("LATE", "read in the handler").await;
    assert_eq!(read(shop).await, json!([null, null, true, 1, true]));

    let secret = "the-secret-of-the-shop";
    shop.set_secret("KEY", secret).await;
    other.deploy(Deploy::new("reads", &module)).await;
    assert_eq!(read(shop).await, json!([secret, null, false, 1, true]));
    assert_eq!(read(&other).await, json!([null, null, true, 1, false]));
    let with_variable = Deploy::new("reads", &module).env("PLACE", "here");
    let deployed = other.try_deploy(with_variable).await;
    assert!(
        deployed.text().contains("top level reads PLACE"),
        "{deployed:?}"
    );
    assert_eq!(read(&other).await, json!([null, "here", false, 1, false]));

    let id = shop.invoke("reads", "").await.request_id();
    let logs = await_record(shop, "reads", &id).await.wasm_logs;
    let logs: Vec<&str> = logs.iter().map(|line| line.message.as_str()).collect();
    assert_eq!(logs, ["{ KEY: [hidden], LATE: [hidden] } undefined"]);

    // Spreading `process.env` reads every variable. This top level throws unless the secret `KEY` is set.
    let source = "const { KEY } = { ...process.env };
        if (!KEY) throw new Error('no key');
        let frames = 0;
        export default { fetch: () => new Response(KEY), frame: () => `${KEY} ${++frames}` }";
    let module = guests::script(source);
    let without_secret = other.try_deploy(Deploy::new("needs", &module)).await;
    without_secret.expect_error(
        ErrorCode::ValidationFailed,
        &["no key", "before the deploy"],
    );
    shop.deploy(Deploy::new("needs", &module)).await;
    assert_eq!(shop.invoke("needs", "").await.text(), secret);
    let persistent = Deploy::new("needs", &module).metadata("ws_persistent", json!(true));
    shop.deploy(persistent).await;
    let mut socket = Socket::open(shop, "needs").await;
    socket.exchange("first").await;
    assert_eq!(socket.exchange("second").await, format!("{secret} 2"));

    // The first run of this top level fails, and the second leaves its handler an operation.
    let upstream = Upstream::start(|_| (200, "fetched".to_owned())).await;
    let source = "const early = fetch(process.env.URL).then((response) => response.text());
        export default () => early";
    let early = Deploy::new("early", &guests::script(source)).env("URL", &upstream.url);
    shop.deploy(early).await;
    assert_eq!(shop.invoke("early", "").await.json(), "fetched");

    let mut files = 0;
    for dir in fs::read_dir(node.data_dir().join("compiled")).unwrap() {
        for file in fs::read_dir(dir.unwrap().path()).unwrap() {
            let bytes = fs::read(file.unwrap().path()).unwrap();
            assert!(!String::from_utf8_lossy(&bytes).contains(secret));
            files += 1;
        }
    }
    assert!(files > 2);
}
