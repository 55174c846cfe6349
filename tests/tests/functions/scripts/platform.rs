//! The platform's APIs, called from scripts.

use std::time::{Duration, Instant};

use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, Orama, PATIENCE, Reply, Socket, Tenant, Upstream, guests};
use reqwest::Method;
use serde_json::{Value, json};

async fn call(tenant: &Tenant, case: &str, input: Value) -> Reply {
    let path = format!("/v1/invoke/shop/uses/{case}");
    tenant.json(Method::POST, &path, &input).await.expect(201)
}

pub async fn scripts_can_use_every_platform_service(node: &Node, tenant: &Tenant) {
    let module = guests::script(include_str!("../../../guests/scripts/platform.ts"));
    tenant.set_secret("KEY", "open").await;
    tenant
        .deploy(Deploy::new("uses", &module).env("PLACE", "here"))
        .await;
    assert_eq!(
        call(tenant, "database", json!({})).await.json(),
        json!({
            "first": [1, 1], "read": [{"n": 2}],
            "people": [{"name": "Ada", "more": "AQI="}, {"name": "Bob'); --", "more": "{\"a\":[1]}"}],
            "values": {"time": "2001-09-09 01:46:40", "big": "4611686018427387905", "yes": 1},
            "moment": [[{"a": 1}], [{"b": 2}]],
            "taken": ["CONSTRAINT_VIOLATION", 1], "left": 2, "missing": ["INVALID_ARGUMENT", null],
        })
    );
    assert_eq!(
        call(tenant, "shared", json!({})).await.json(),
        json!({"set": [true, false], "read": [{"a": 1}, "é"], "counted": [1, 5], "file": [7, "te"], "gone": [null, null]})
    );

    let people = call(tenant, "people", json!({})).await.json();
    assert_eq!(
        (&people["checked"], &people["pushed"]),
        (&json!([true, false]), &json!("NOT_CONFIGURED"))
    );
    let ada = node
        .client_for(tenant)
        .with_credential(people["token"].as_str().unwrap());
    let reply = call(&ada, "context?q=a%20b", json!({})).await;
    assert_eq!(
        reply.json(),
        json!({
            "wallet": "ada", "subject": "ada", "role": "cook", "id": reply.request_id(),
            "settings": ["here", "open", null], "request": ["POST", "/context", "a b"],
        })
    );
    let cookies: Vec<_> = reply.headers.get_all("set-cookie").iter().collect();
    assert_eq!(cookies, ["a=here", "b=open"]);

    let upstream =
        Upstream::start(|request| (404, format!("{} {}", request.header("x-own"), request.body)))
            .await;
    let fetched = call(tenant, "outside", json!({"url": upstream.url})).await;
    assert_eq!(fetched.json(), json!([404, "1 a=%C3%A9", "TypeError"]));

    let add = ["function", "triggers", "add", "uses", "--topic", "*"];
    Orama::for_tenant(tenant).ok(&add).await;
    let response = call(tenant, "messages", json!({})).await.json();
    assert_eq!(response["doubled"], 42);
    assert_eq!(response["missing"][0], "NOT_FOUND");
    let select_messages = "SELECT group_concat(topic || data, ' ' ORDER BY topic) FROM heard";
    let expected = format!(
        r#"four{{"seq":{}}} later1 one{{"id":7}} three{{"0":255}} two"text""#,
        response["seq"]
    );
    let deadline = Instant::now() + PATIENCE;
    loop {
        let received = Database::for_tenant(tenant)
            .value(select_messages, Vec::new())
            .await;
        if received == expected.as_str() {
            break;
        }
        assert!(Instant::now() < deadline, "{received}, not {expected}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Orama::for_tenant(tenant)
        .ok(&["function", "delete", "uses", "--force"])
        .await;
}

pub async fn each_websocket_client_gets_its_own_instance(tenant: &Tenant) {
    let module = guests::script(include_str!("../../../guests/scripts/socket.js"));
    let persistent = |module| Deploy::new("socket", module).metadata("ws_persistent", json!(true));
    let plain = guests::script("export default () => 1");
    let rejected = tenant.try_deploy(persistent(&plain)).await.expect(400);
    assert!(
        rejected.text().contains("a handler `frame`"),
        "{rejected:?}"
    );
    tenant.deploy(persistent(&module)).await;
    for _ in 0..2 {
        let mut socket = Socket::open(tenant, "socket").await;
        assert_eq!(socket.json().await, json!({"isOwn": true}));
        assert_eq!(socket.exchange("é").await, "1: é");
        socket.send("fail").await;
        assert_eq!(socket.exchange("room").await, r#"[["typingyes"],[]]"#);
        assert_eq!(socket.exchange("on").await, "4: on");
        let response = socket.exchange_binary(b"\xff\x01").await;
        assert!(response.is_binary() && *response.into_data() == *b"\x01\xff");
        socket.send("bye").await;
        socket.next().await.unwrap_err();
    }
    // The `close` handler stores its reason.
    let reader =
        r#"import { cache } from "orama"; export default async () => [await cache.get("closed")]"#;
    tenant
        .deploy(Deploy::new("reason", &guests::script(reader)))
        .await;
    let reason = async || tenant.invoke("reason", "null").await.json()[0].take();
    let deadline = Instant::now() + PATIENCE;
    while reason().await.is_null() && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(reason().await, "handler_closed");
}

pub async fn script_responses_can_stream(tenant: &Tenant) {
    let source = "import { cache } from 'orama';
        async function* lines() {
          yield 'first';
          while (!(await cache.get('was read'))) await new Promise((resolve) => setTimeout(resolve, 20));
          yield 'last';
        }
        export default {
          async fetch(request) {
            if (request.method === 'POST') return Response.json(await cache.add('was read'));
            return new Response(ReadableStream.from(lines()).pipeThrough(new TextEncoderStream()));
          },
        };";
    tenant
        .deploy(Deploy::new("lines", &guests::script(source)))
        .await;
    let request = tenant.request(Method::GET, "/v1/invoke/shop/lines/");
    let mut response = request.send().await.unwrap();
    assert_eq!(response.chunk().await.unwrap().unwrap(), "first");
    tenant.invoke("lines", "1").await.expect(200);
    assert_eq!(response.text().await.unwrap(), "last");
}
