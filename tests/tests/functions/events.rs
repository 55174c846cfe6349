//! Triggers, asynchronous invocations and dead letters. Acknowledged messages are delivered despite node failures.

use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_proto::ErrorCode;
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::Database;
use orama_tests::{Deploy, NodeBuilder, Orama, PATIENCE, Rng, Tenant, guests, seed, setting, size};
use reqwest::Method;
use serde_json::{Value, json};

const BATCH: u64 = 50;

fn message(topic: &str, data: &[u8]) -> Value {
    json!({"topic": topic, "data_base64": STANDARD.encode(data)})
}

async fn trigger(tenant: &Tenant, function: &str, source: Value) -> Value {
    let path = format!("/v1/functions/{function}/triggers");
    tenant
        .json(Method::POST, &path, &source)
        .await
        .expect(201)
        .json()
}

#[tokio::test]
async fn an_event_is_delivered_after_a_brief_pause() {
    let node = orama_tests::Node::start().await;
    let shop = node.tenant("shop").await;
    shop.deploy(Deploy::new("echo", &guests::echo())).await;
    trigger(&shop, "echo", json!({"topic": "orders"})).await;
    for round in 1..=5 {
        let pause = node.admin(Method::POST, "/v1/admin/namespaces/shop/pause", None);
        pause.await.expect(200);
        shop.json(Method::POST, "/v1/pubsub/publish", &message("orders", b"1"))
            .await
            .expect(200);
        let resume = node.admin(Method::POST, "/v1/admin/namespaces/shop/resume", None);
        resume.await.expect(200);
        orama_tests::eventually(async || {
            let count = shop.logs("echo").await.count;
            (count == round)
                .then_some(())
                .ok_or(format!("{count} of {round} events"))
        })
        .await;
    }
}

#[tokio::test]
async fn acknowledged_messages_reach_their_function_while_nodes_are_killed() {
    let messages = setting("ORAMA_EVENTS", size(800, 2_000));
    let mut rng = Rng::new(seed());
    let mut cluster = Cluster::start(3, Options::default().several_data_groups()).await;
    let tenant = cluster.node(0).tenant("events").await;
    let tenants: Vec<Tenant> = (0..3)
        .map(|i| cluster.node(i).client_for(&tenant))
        .collect();
    let table = "CREATE TABLE seen (n INTEGER, event TEXT, depth INTEGER)";
    Database::for_tenant(&tenant)
        .exec(table, Vec::new())
        .await
        .done();
    tenant
        .deploy(Deploy::new("note", &guests::c("event")))
        .await;
    trigger(&tenant, "note", json!({"topic": "job:*"})).await;

    let mut acknowledged = Vec::new();
    let mut next = 0;
    let kills = size(4, 8);
    let mut down: Option<usize> = None;
    while next < messages {
        // One random node is down most of the time.
        if next % (messages / kills) < BATCH {
            if let Some(i) = down.take() {
                cluster.start_node(i).await;
            }
            let i = rng.below(3) as usize;
            cluster.kill(i);
            down = Some(i);
        }
        let batch: Vec<u64> = (next..next + BATCH).collect();
        next += BATCH;
        // Like a real client, use only nodes that accept connections.
        let alive: Vec<usize> = (0..3).filter(|i| Some(*i) != down).collect();
        let via = &tenants[alive[rng.below(2) as usize]];
        let to_message = |n: &u64| message("job:note", format!("{{\"n\":{n}}}").as_bytes());
        let body = json!({"messages": batch.iter().map(to_message).collect::<Vec<_>>()});
        let request = via.request(Method::POST, "/v1/pubsub/publish-batch");
        let sent = request.timeout(Duration::from_secs(15)).json(&body).send();
        if sent.await.is_ok_and(|reply| reply.status() == 200) {
            acknowledged.extend(batch);
        }
    }
    if let Some(i) = down {
        cluster.start_node(i).await;
    }
    let three = Convergence {
        members: 3,
        voters: 3,
    };
    cluster.converged(three).await;

    let database = Database::for_tenant(&tenants[0]);
    let expected = json!(acknowledged).to_string();
    let missing = "SELECT count(*) FROM json_each(?) WHERE value NOT IN (SELECT n FROM seen)";
    let deadline = Instant::now() + PATIENCE;
    loop {
        match database.value(missing, vec![json!(expected)]).await {
            undelivered if undelivered == 0 => break,
            undelivered if Instant::now() > deadline => {
                panic!("{undelivered} events were never delivered")
            }
            _ => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
    let with_several_ids =
        "SELECT count(*) FROM (SELECT 1 FROM seen GROUP BY n HAVING count(DISTINCT event) > 1)";
    assert_eq!(
        database.value(with_several_ids, Vec::new()).await,
        0,
        "a redelivered message must keep its event id"
    );
    let repeats = database.value("SELECT count(*) - count(DISTINCT n) FROM seen", Vec::new());
    println!(
        "{} acknowledged, {} repeats",
        acknowledged.len(),
        repeats.await
    );
    assert!(acknowledged.len() as u64 > messages * 3 / 4);
}

#[tokio::test]
async fn http_api_manages_triggers_messages_and_async_invocations() {
    let node = NodeBuilder::default().start().await;
    let tenant = node.tenant("shop").await;
    tenant.deploy(Deploy::new("echo", &guests::echo())).await;
    let path = "/v1/functions/echo/triggers";

    // The CLI sends this body. Adding the trigger twice is idempotent.
    let body = json!({"topic": "calls:invite", "cron_expression": ""});
    let added = trigger(&tenant, "echo", body.clone()).await;
    assert_eq!(added["topic"], "calls:invite");
    let again = tenant
        .json(Method::POST, path, &body)
        .await
        .expect(200)
        .json();
    assert_eq!(again["trigger_id"], added["trigger_id"]);
    for (body, words) in [
        (json!({}), "exactly one of"),
        (
            json!({"topic": "a", "cron_expression": "* * * * *"}),
            "exactly one of",
        ),
        (json!({"topic": "a["}), "is not valid"),
        (json!({"topic": "x".repeat(10_000)}), "1024"),
        (
            json!({"cron_expression": "every day"}),
            "schedule \"every day\" is not valid",
        ),
        (json!({"topik": "a"}), "topik"),
    ] {
        let reply = tenant.json(Method::POST, path, &body).await;
        reply.expect_error(ErrorCode::ValidationFailed, &[words]);
    }
    let unknown_function = "/v1/functions/none/triggers";
    let reply = tenant.json(Method::POST, unknown_function, &body).await;
    reply.expect_error(ErrorCode::NotFound, &["none"]);
    tenant
        .get(unknown_function)
        .await
        .expect_error(ErrorCode::NotFound, &["none"]);

    let publish = async |body: Value| tenant.json(Method::POST, "/v1/pubsub/publish", &body).await;
    let published = publish(message("calls:invite", b"{\"a\": 1.0}"))
        .await
        .expect(200);
    assert_eq!(published.json(), json!({"status": "ok"}));
    let wrong = publish(json!({"topic": "a", "data_base64": "?"})).await;
    wrong.expect_error(ErrorCode::ValidationFailed, &["data_base64"]);
    let reserved = publish(message("_orama/x", b"")).await;
    reserved.expect_error(ErrorCode::Forbidden, &["_orama/"]);
    let long = publish(message("a", &vec![b'x'; 900 * 1024 + 1])).await;
    long.expect_error(ErrorCode::PayloadTooLarge, &["921600"]);
    publish(message("calls:invite", &vec![b'x'; 900 * 1024]))
        .await
        .expect(200);
    let batch = json!({"best_effort": true, "messages": [
        message("calls:invite", b""), message("_orama/x", b""), message("calls:invite", b"\xff"),
    ]});
    let sent = tenant
        .json(Method::POST, "/v1/pubsub/publish-batch", &batch)
        .await
        .expect(200)
        .json();
    assert_eq!(
        (&sent["status"], &sent["published"]),
        (&json!("partial"), &json!(2))
    );
    assert_eq!(sent["failed"][0]["index"], 1);

    let deadline = Instant::now() + Duration::from_secs(20);
    while tenant.logs("echo").await.invocations.len() < 4 {
        assert!(Instant::now() < deadline, "the functions were not started");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let trigger_path = format!("{path}/{}", added["trigger_id"].as_str().unwrap());
    let deleted = tenant
        .call(Method::DELETE, &trigger_path, "")
        .await
        .expect(200);
    assert_eq!(deleted.json(), json!({"message": "Trigger removed"}));
    let twice = tenant.call(Method::DELETE, &trigger_path, "").await;
    twice.expect_error(ErrorCode::NotFound, &["rigger"]);
    assert_eq!(tenant.get(path).await.expect(200).json()["count"], 0);

    let async_path = "/v1/functions/echo/invoke?async=1";
    let accepted = tenant
        .call(Method::POST, async_path, "\"later\"")
        .await
        .expect(202)
        .json();
    let id = accepted["invocation_id"].as_str().unwrap();
    let state = loop {
        let state = tenant
            .get(&format!("/v1/invocations/{id}"))
            .await
            .expect(200)
            .json();
        if state["status"] != "pending" {
            break state;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    };
    assert_eq!(
        (&state["status"], &state["output"]),
        (&json!("success"), &json!("\"later\""))
    );
    let other = node.tenant("other").await;
    let foreign = other.get(&format!("/v1/invocations/{id}")).await;
    foreign.expect_error(ErrorCode::NotFound, &[id]);
}

#[tokio::test]
async fn cli_manages_triggers_and_dead_letters() {
    let node = NodeBuilder::default().start().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let dir = orama.home().join("job");
    std::fs::create_dir(&dir).unwrap();
    // The function fails, because its table does not exist yet.
    std::fs::write(dir.join("function.wasm"), guests::c("event")).unwrap();
    let deploy = async |triggers: &str| {
        let yaml = format!("name: job\nretry: {{count: 1, delay: 1}}\n{triggers}");
        std::fs::write(dir.join("function.yaml"), yaml).unwrap();
        orama
            .ok_in(&dir, &["function", "deploy", "--no-build"])
            .await;
        let listed = orama.json(&["function", "triggers", "list", "job"]).await;
        let text = |trigger: &Value| {
            let source = trigger.get("topic").or(trigger.get("cron_expression"));
            source.unwrap().as_str().unwrap().to_owned()
        };
        let triggers = listed["triggers"].as_array().unwrap();
        triggers.iter().map(text).collect::<Vec<_>>()
    };
    let both = "triggers:\n  - topic: job:*\n  - cron: 0 3 * * *\n";
    assert_eq!(deploy(both).await, ["job:*", "0 3 * * *"]);
    assert_eq!(
        deploy("").await,
        ["job:*", "0 3 * * *"],
        "omitting `triggers` keeps them"
    );
    assert_eq!(deploy("triggers: []\n").await, Vec::<String>::new());

    let berlin = "triggers:\n  - cron: 0 3 * * *\n    timezone: Europe/Berlin\n";
    assert_eq!(deploy(berlin).await, ["CRON_TZ=Europe/Berlin 0 3 * * *"]);
    deploy("triggers: []\n").await;

    let triggers = ["function", "triggers"];
    let run_triggers = async |args: &[&str]| orama.ok(&[&triggers[..], args].concat()).await;
    assert!(
        run_triggers(&["list", "job"])
            .await
            .contains("No triggers for function \"job\".")
    );
    let added = run_triggers(&["add", "job", "--topic", "job:one"]).await;
    assert!(
        added.starts_with("Trigger added: job:one → job (id: "),
        "{added}"
    );
    run_triggers(&["add", "job", "--schedule", "*/5 * * * *"]).await;
    let fridays = ["--schedule", "0 0 13 * FRI", "--timezone", "Asia/Tokyo"];
    let add = [&["function", "triggers", "add", "job"], &fridays[..]].concat();
    let refused = orama.run(&add).await;
    let advice = r#"add two triggers: "0 0 13 * *" and "0 0 * * FRI""#;
    assert!(refused.stderr.contains(advice), "{refused:?}");
    run_triggers(&[
        "add",
        "job",
        "--schedule",
        "0 0 13 * *",
        "--timezone",
        "Asia/Tokyo",
    ])
    .await;
    let next = orama.json(&["function", "triggers", "list", "job"]).await;
    let next = &next["triggers"][2];
    // The thirteenth begins in Tokyo at 15:00 UTC of the day before.
    let at = next["next_run_at"].as_str().unwrap();
    assert!(at.contains("-12T15:00:00"), "{next}");
    run_triggers(&["delete", "job", next["id"].as_str().unwrap()]).await;
    let wrong = [
        "function",
        "triggers",
        "add",
        "job",
        "--schedule",
        "*/90 * * * *",
    ];
    let wrong = orama.run(&wrong).await.expect_code(1);
    assert!(
        wrong.stderr.contains("minutes wrap around after 59"),
        "{wrong:?}"
    );

    let ambiguous = orama
        .run(&["function", "triggers", "delete", "job"])
        .await
        .expect_code(2);
    assert!(
        ambiguous.stdout.contains("cron(*/5 * * * *)"),
        "{ambiguous:?}"
    );
    let cron = orama.json(&["function", "triggers", "list", "job"]).await;
    let cron = cron["triggers"][1]["id"].as_str().unwrap().to_owned();
    run_triggers(&["delete", "job", &cron]).await;

    let sent = message("job:one", b"{\"n\":7}");
    tenant
        .json(Method::POST, "/v1/pubsub/publish", &sent)
        .await
        .expect(200);
    let dead_letters = loop {
        let listed = orama
            .json(&["function", "dead-letters", "list", "job"])
            .await;
        if listed["count"] == 1 {
            break listed;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    assert_eq!(dead_letters["dead_letters"][0]["attempts"], 2);
    let event = dead_letters["dead_letters"][0]["event_id"]
        .as_str()
        .unwrap();
    let shown = orama
        .ok(&["function", "dead-letters", "show", "job", event])
        .await;
    assert!(
        shown.contains("code 1") && shown.contains(r#""data":{"n":7}"#),
        "{shown}"
    );

    let database = Database::for_tenant(&tenant);
    let table = "CREATE TABLE seen (n INTEGER, event TEXT, depth INTEGER)";
    database.exec(table, Vec::new()).await.done();
    let again = orama
        .ok(&["function", "dead-letters", "retry", "job", event])
        .await;
    assert_eq!(again.trim(), "1 dead letter(s) sent again");
    while database
        .value("SELECT count(*) FROM seen", Vec::new())
        .await
        == 0
    {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let delivered_event = database.value(
        "SELECT event FROM seen WHERE n = 7 AND depth = 1",
        Vec::new(),
    );
    assert_eq!(delivered_event.await, event);
    // A function's only trigger can be deleted without its id.
    assert!(
        run_triggers(&["delete", "job"])
            .await
            .contains("Trigger removed")
    );

    let accepted = orama.json(&["function", "invoke", "job", "--async"]).await;
    let id = accepted["invocation_id"].as_str().unwrap();
    let result = loop {
        let result = orama.run(&["function", "result", id]).await;
        if !result.stderr.contains("pending") {
            break result;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    let result = result.expect_code(1);
    assert!(result.stderr.contains("code 1"), "{result:?}");
}

#[tokio::test]
async fn async_invocations_and_schedules_work_when_the_database_is_full() {
    let builder = NodeBuilder::default().env("ORAMA_DATABASE_MAX_BYTES", "1500000");
    let node = builder.start().await;
    let tenant = node.tenant("shop").await;
    tenant.deploy(Deploy::new("echo", &guests::c("echo"))).await;
    let run_async = async |input: String| {
        let async_path = "/v1/functions/echo/invoke?async=1";
        let accepted = tenant
            .call(Method::POST, async_path, input)
            .await
            .expect(202)
            .json();
        let id = accepted["invocation_id"].as_str().unwrap();
        loop {
            let state = tenant
                .get(&format!("/v1/invocations/{id}"))
                .await
                .expect(200)
                .json();
            if state["status"] != "pending" {
                break state;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    // The database has space for the input, but not for the output as well.
    let state = run_async("x".repeat(900_000)).await;
    assert_eq!(state["status"], "success");
    let error = state["error"].as_str().unwrap_or_default();
    assert!(
        error.contains("is full"),
        "{error} {}",
        state.to_string().len()
    );

    let database = Database::for_tenant(&tenant);
    let table = "CREATE TABLE filled (bytes BLOB)";
    database.exec(table, Vec::new()).await.done();
    for bytes in [100_000, 1_000] {
        let fill = format!("INSERT INTO filled VALUES (zeroblob({bytes}))");
        while database.exec(&fill, Vec::new()).await.is_done() {}
    }
    trigger(&tenant, "echo", json!({"cron_expression": "* * * * * *"})).await;
    let before = tenant.logs("echo").await.invocations.len();
    while tenant.logs("echo").await.invocations.len() < before + 2 {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
