//! The CLI commands and the access rules of workflow runs and of the options of asynchronous invocations.

use std::time::Duration;

use orama_proto::ErrorCode::{Conflict, Forbidden, RateLimited, ValidationFailed};
use orama_tests::{Deploy, Node, Orama, Tenant, guests};
use reqwest::Method;
use serde_json::{Value, json};

const ORDER: &str = r#"export default {
  async workflow({ price = 0, broken }, step) {
    const paid = await step.do("charge", () => price * 2);
    if (broken && VERSION === 1) throw new Error("no \x1b[2J stock");
    return { paid, parcel: await step.waitFor("shipped", { timeout: "3d" }) };
  },
};"#;

async fn deploy_order(shop: &Tenant, version: u32) {
    let module = guests::script(&ORDER.replace("VERSION", &version.to_string()));
    shop.deploy(Deploy::new("order", &module).public()).await;
}

fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

/// Asserts that one line has all the parts.
#[track_caller]
fn assert_line(text: &str, parts: &[&str]) {
    let matches = |line: &str| parts.iter().all(|part| line.contains(part));
    assert!(text.lines().any(matches), "{parts:?} in:\n{text}");
}

#[tokio::test]
async fn cli_manages_workflow_runs_within_the_scopes_of_its_key() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    deploy_order(&shop, 1).await;
    let orama = Orama::for_tenant(&shop);
    let ok = async |command: &str| orama.ok(&words(command)).await;
    let fails =
        async |command: &str, code| orama.run(&words(command)).await.expect_code(code).all();

    let start = r#"workflow start order --id a --data {"price":21}"#;
    assert_line(&ok(start).await, &["Started run a on version 1"]);
    assert_line(&ok(start).await, &["already exists"]);
    assert_line(
        &fails(&start.replace("21", "22"), 1).await,
        &["another input"],
    );
    while shop.get("/v1/runs/a").await.expect(200).json()["run"]["status"] == "running" {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let details = ok("workflow show a").await;
    assert_line(&details, &["charge", "done", " 42"]);
    assert_line(&details, &["shipped", "waiting", "until 20"]);
    let trace = details
        .lines()
        .find_map(|line| line.split_once("orama trace "));
    let trace = format!("trace {}", trace.unwrap().1);
    while !ok(&trace).await.contains("  workflow  ") {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_line(&fails("workflow delete a", 1).await, &["cancel it first"]);
    ok(r#"workflow signal a shipped --data "p1""#).await;
    let output: Value =
        serde_json::from_str(&ok("workflow start order --id a --wait").await).unwrap();
    assert_eq!(output, json!({"paid": 42, "parcel": "p1"}));

    // A failed run continues on a fixed version.
    let failed = fails(
        r#"workflow start order --id b --data {"price":1,"broken":true} --wait"#,
        1,
    )
    .await;
    let listed = ok("workflow list --function order --status failed").await;
    for text in [&failed, &listed, &ok("workflow show b").await] {
        assert!(text.contains("stock") && !text.contains('\x1b'), "{text}");
    }
    assert_eq!(listed.lines().count(), 2, "{listed}");
    deploy_order(&shop, 2).await;
    assert_line(&ok("workflow retry b --version 2").await, &["order@2"]);
    ok("workflow cancel b").await;
    assert_line(
        &fails("workflow start order --id b --wait", 1).await,
        &["was cancelled"],
    );
    let next = shop.get("/v1/runs?limit=1").await.json()["next"].clone();
    let page = orama
        .json(&words(&format!("workflow list --after {next}")))
        .await;
    assert_eq!(page["runs"][0]["id"], "a");
    ok("workflow delete b").await;
    fails("workflow show b", 4).await;
    let audit = ok("audit --action run").await;
    for action in ["run.retry", "run.cancel", "run.delete"] {
        assert_line(&audit, &[action, " b "]);
    }
    for (method, path, body, word) in [
        (Method::POST, "/v1/functions/order/runs", "{", "JSON"),
        (Method::GET, "/v1/runs?status=done", "", "status"),
    ] {
        let reply = shop.call(method, path, body).await;
        reply.expect_error(ValidationFailed, &[word]);
    }
    let retried = shop.call(Method::POST, "/v1/runs/a/retry", "").await;
    retried.expect_error(Conflict, &["completed"]);

    // The options of an asynchronous invocation.
    let failing = guests::script("export default () => { throw new Error('no') }");
    shop.deploy(Deploy::new("remind", &failing)).await;
    let delayed = "function invoke remind --async --delay 3d --id r1";
    let accepted = orama.json(&words(delayed)).await;
    let id = accepted["invocation_id"].as_str().unwrap();
    assert_line(&ok(delayed).await, &["Duplicate"]);
    let state = orama.run(&["function", "result", id]).await.all();
    assert_line(&state, &["scheduled for 20"]);
    ok(&format!("function cancel {id}")).await;
    assert_line(
        &fails(&format!("function result {id} --wait"), 1).await,
        &["was cancelled"],
    );
    let keyed = "function invoke remind --async --at 2020-01-01T00:00:00Z --key zoë";
    let keyed = orama.json(&words(keyed)).await;
    let id = keyed["invocation_id"].as_str().unwrap();
    fails(&format!("function result {id} --wait"), 1).await;
    assert_line(&ok("function dead-letters list remind").await, &[id, "zoë"]);
    fails("function invoke remind --delay 3d", 2).await;
    for (query, header, word) in [
        ("", "Orama-Key", "async=1"),
        ("?async=1", "Orama-At", "Orama-At"),
    ] {
        let request = shop.request(Method::POST, &format!("/v1/functions/remind/invoke{query}"));
        let response = request.header(header, "tomorrow").send().await.unwrap();
        assert_eq!(response.status(), 400);
        assert_line(&response.text().await.unwrap(), &[word]);
    }

    // Runs require an API key, even if the function is public.
    let key = async |scope: &str| {
        let scopes = Some(json!({"scopes": [scope]}));
        let created = node.admin(Method::POST, "/v1/admin/namespaces/shop/keys", scopes);
        shop.with_credential(
            created.await.expect(201).json()["api_key"]
                .as_str()
                .unwrap(),
        )
    };
    let invoker = key("invoke").await;
    let reader = key("read").await;
    let user = node.user(&shop, "ada", json!({})).await;
    for (request, allowed, status) in [
        ("POST /v1/functions/order/runs?id=c", &invoker, 202),
        ("POST /v1/functions/order@1/runs?id=c", &invoker, 200),
        ("POST /v1/runs/c/signals/other", &invoker, 200),
        ("GET /v1/runs", &reader, 200),
        ("GET /v1/runs/c", &reader, 200),
        ("POST /v1/runs/c/cancel", &shop, 200),
        ("POST /v1/runs/c/retry", &shop, 409),
        ("DELETE /v1/runs/c", &shop, 200),
        ("POST /v1/invocations/unknown/cancel", &shop, 404),
    ] {
        let (method, path) = request.split_once(' ').unwrap();
        let method: Method = method.parse().unwrap();
        node.anonymous(method.clone(), path, "").await.expect(401);
        for other in [&user, &invoker, &reader] {
            if other.credential != allowed.credential {
                other.call(method.clone(), path, "").await.expect(403);
            }
        }
        allowed.call(method, path, "{}").await.expect(status);
    }

    // Starting a run counts against the function's rate limit.
    let once_a_day = json!({"per_caller": {"requests": 1, "window_seconds": 86_400}});
    let limited = Deploy::new("limited", &failing).metadata("rate_limit", once_a_day);
    shop.deploy(limited).await;
    let start = async || {
        shop.call(Method::POST, "/v1/functions/limited/runs", "")
            .await
    };
    start().await.expect(202);
    start().await.expect_error(RateLimited, &[]);
    let suspend = node.admin(Method::POST, "/v1/admin/namespaces/shop/suspend", None);
    suspend.await.expect(200);
    start().await.expect_error(Forbidden, &["suspended"]);
}
