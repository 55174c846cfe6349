//! A function behaves the same with and without a startup snapshot.

use std::collections::HashSet;
use std::time::{Duration, Instant, SystemTime};

use orama_proto::function::{FunctionInfo, StartInfo};
use orama_tests::{Deploy, NodeBuilder, Tenant, guests, setting};
use serde_json::{Value, json};

async fn start(tenant: &Tenant, name: &str) -> StartInfo {
    let reply = tenant.get(&format!("/v1/functions/{name}")).await;
    let info: FunctionInfo = reply.expect(200).parse();
    info.start.expect("start information")
}

/// Returns a function's start information once no snapshot is in progress. This waits only if the machine is so busy
/// that the deploy did not wait for the snapshot.
pub async fn settled(tenant: &Tenant, name: &str) -> StartInfo {
    let began = Instant::now();
    while began.elapsed() < orama_tests::PATIENCE {
        let start = start(tenant, name).await;
        if start.reason.as_deref() != Some("a snapshot is being made") {
            return start;
        }
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
    panic!("the snapshot of {name} never finished");
}

#[tokio::test]
async fn function_behaves_the_same_with_a_snapshot() {
    let mut node = NodeBuilder::default().start().await;
    let tenant = node.tenant("fast").await;
    let module = guests::go("ops");
    tenant.deploy(Deploy::new("ops", &module)).await;
    let plain = Deploy::new("plain", &module).metadata("snapshot", json!(false));
    tenant.deploy(plain).await;

    let empty = r#"{"op":"empty"}"#;
    let start_info = settled(&tenant, "ops").await;
    assert!(
        start_info.snapshot && start_info.micros.is_some(),
        "{start_info:?}"
    );
    let start_info = settled(&tenant, "plain").await;
    assert!(!start_info.snapshot, "{start_info:?}");
    assert!(start_info.reason.unwrap().contains("snapshot: false"));
    // The module, its snapshot, and the compiled functions for the next snapshot.
    let compiled = std::fs::read_dir(node.data_dir().join("compiled")).unwrap();
    let files = compiled.flat_map(|engine| std::fs::read_dir(engine.unwrap().path()).unwrap());
    let code = files.filter(|file| file.as_ref().unwrap().path().extension().unwrap() == "cwasm");
    assert_eq!(code.count(), 3);

    let requests = [
        json!({"op": "json", "value": {"a": [1, 2.5, "ü"], "b": null}}),
        json!({"op": "text", "text": "grüße"}),
        json!({"op": "binary"}),
        json!({"op": "empty"}),
        json!({"op": "panic", "text": "x", "n": 5}),
        json!({"op": "recurse"}),
        json!({"op": "alloc", "n": 20}),
        json!({"op": "alloc", "n": 200}),
        json!({"op": "exit", "n": 3}),
        json!({"op": "output", "n": 100_000}),
        json!({"op": "goroutines", "n": 100}),
        json!({"op": "none"}),
        json!([]),
    ];
    for request in requests {
        let [fast, plain] = ["ops", "plain"].map(|name| tenant.invoke(name, request.to_string()));
        let fast = fast.await;
        let plain = plain.await;
        assert_eq!(fast.status, plain.status, "{request}");
        let normalize = |text: &str| {
            let mut reply: Value = serde_json::from_str(text).unwrap_or_else(|_| json!(text));
            let id = reply["error"]["request_id"]
                .as_str()
                .unwrap_or("none")
                .to_owned();
            if let Some(fields) = reply.as_object_mut() {
                fields.retain(|key, _| key != "request_id" && key != "duration_ms");
            }
            reply.to_string().replace("plain", "ops").replace(&id, "")
        };
        assert_eq!(normalize(fast.text()), normalize(plain.text()), "{request}");
    }

    // After a restart, the snapshot is loaded from disk before the first invocation.
    node.kill();
    node.start_again().await;
    let tenant = node.client_for(&tenant);
    let began = Instant::now();
    while !start(&tenant, "ops").await.snapshot {
        assert!(
            began.elapsed() < orama_tests::PATIENCE,
            "the snapshot was not loaded"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    tenant.invoke("ops", empty).await.expect(200);
    println!("the snapshot was loaded after {:?}", began.elapsed());
}

#[tokio::test]
async fn instances_of_a_snapshot_get_different_random_numbers() {
    let node = NodeBuilder::default().start().await;
    let tenant = node.tenant("chance").await;
    let module = guests::go("chance");
    tenant.deploy(Deploy::new("chance", &module)).await;
    assert!(settled(&tenant, "chance").await.snapshot);

    let calls = setting("ORAMA_STARTS", 500);
    let mut numbers = HashSet::new();
    let mut orders = HashSet::new();
    let mut choices = HashSet::new();
    for _ in 0..calls {
        let response = tenant.invoke("chance", "").await.expect(200).json();
        for number in response["numbers"].as_array().unwrap() {
            assert!(
                numbers.insert(number.as_u64().unwrap()),
                "the random number {number} was repeated"
            );
        }
        orders.insert(response["order"].to_string());
        choices.insert(response["chosen"].to_string());
        assert_eq!(response["sum"], 132);
        let now = SystemTime::now()
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap();
        let age = now.as_millis() as u64 - response["now"].as_u64().unwrap();
        assert!(age < 10_000, "the guest's clock is {age} ms behind");
        assert!(response["slept"].as_u64().unwrap() >= 1000);
    }
    println!(
        "{} orders, {} choices in {calls} calls",
        orders.len(),
        choices.len()
    );
    // Map iteration starts at a random slot of a random group, and `select` makes ten random choices.
    assert!(orders.len() > 5 && choices.len() > 100);
}
