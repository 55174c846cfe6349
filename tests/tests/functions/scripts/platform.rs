//! What scripts ask of the platform.

use std::time::{Duration, Instant};

use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, Orama, PATIENCE, Reply, Socket, Tenant, Upstream, guests};
use reqwest::Method;
use serde_json::{Value, json};

async fn uses(tenant: &Tenant, what: &str, input: Value) -> Reply {
    let path = format!("/v1/invoke/shop/uses/{what}");
    tenant.json(Method::POST, &path, &input).await.expect(201)
}

pub async fn all_of_it_is_reached(node: &Node, tenant: &Tenant) {
    let module = guests::script(include_str!("../../../guests/scripts/platform.ts"));
    tenant.set_secret("KEY", "open").await;
    tenant
        .deploy(Deploy::new("uses", &module).env("PLACE", "here"))
        .await;
    assert_eq!(
        uses(tenant, "database", json!({})).await.json(),
        json!({
            "first": [1, 1], "read": [{"n": 2}],
            "people": [{"name": "Ada", "more": "AQI="}, {"name": "Bob'); --", "more": "{\"a\":[1]}"}],
            "values": {"time": "2001-09-09 01:46:40", "big": "4611686018427387905", "yes": 1},
            "moment": [[{"a": 1}], [{"b": 2}]],
            "taken": ["CONSTRAINT_VIOLATION", 1], "left": 2, "missing": ["INVALID_ARGUMENT", null],
        })
    );
    assert_eq!(
        uses(tenant, "shared", json!({})).await.json(),
        json!({"set": [true, false], "read": [{"a": 1}, "é"], "counted": [1, 5], "file": [7, "te"], "gone": [null, null]})
    );

    let people = uses(tenant, "people", json!({})).await.json();
    assert_eq!(
        (&people["checked"], &people["pushed"]),
        (&json!([true, false]), &json!([]))
    );
    let ada = node
        .tenant_of(tenant)
        .with_credential(people["token"].as_str().unwrap());
    let reply = uses(&ada, "context?q=a%20b", json!({})).await;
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
        Upstream::start(|asked| (404, format!("{} {}", asked.header("x-own"), asked.body))).await;
    let fetched = uses(tenant, "outside", json!({"url": upstream.url})).await;
    assert_eq!(fetched.json(), json!([404, "1 a=%C3%A9", "TypeError"]));

    let add = ["function", "triggers", "add", "uses", "--topic", "*"];
    Orama::of(tenant).ok(&add).await;
    let answer = uses(tenant, "messages", json!({})).await.json();
    assert_eq!(answer["doubled"], 42);
    assert_eq!(answer["missing"][0], "NOT_FOUND");
    let all = "SELECT group_concat(topic || data, ' ' ORDER BY topic) FROM heard";
    let wanted = format!(
        r#"four{{"seq":{}}} later1 one{{"id":7}} three{{"0":255}} two"text""#,
        answer["seq"]
    );
    let deadline = Instant::now() + PATIENCE;
    loop {
        let heard = Database::of(tenant).value(all, Vec::new()).await;
        if heard == wanted.as_str() {
            break;
        }
        assert!(Instant::now() < deadline, "{heard}, not {wanted}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Orama::of(tenant)
        .ok(&["function", "delete", "uses", "--force"])
        .await;
}

pub async fn clients_have_an_instance_each(tenant: &Tenant) {
    let module = guests::script(include_str!("../../../guests/scripts/socket.js"));
    let persistent = |module| Deploy::new("socket", module).metadata("ws_persistent", json!(true));
    let plain = guests::script("export default () => 1");
    let refused = tenant.try_deploy(persistent(&plain)).await.expect(400);
    assert!(refused.text().contains("a handler `frame`"), "{refused:?}");
    tenant.deploy(persistent(&module)).await;
    for _ in 0..2 {
        let mut socket = Socket::open(tenant, "socket").await;
        assert_eq!(socket.json().await, json!({"isOwn": true}));
        assert_eq!(socket.ask("é").await, "1: é");
        socket.send("fail").await;
        assert_eq!(socket.ask("room").await, r#"[["typingyes"],[]]"#);
        assert_eq!(socket.ask("on").await, "4: on");
        let answer = socket.ask_binary(b"\xff\x01").await;
        assert!(answer.is_binary() && *answer.into_data() == *b"\x01\xff");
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

pub async fn an_answer_begins_before_it_ends(tenant: &Tenant) {
    let source = "import { cache } from 'orama';
        async function* lines() {
          yield 'first';
          while (!(await cache.get('was read'))) await new Promise((resolve) => setTimeout(resolve, 20));
          yield 'last';
        }
        export default {
          async fetch(request) {
            if (request.body) return Response.json(await cache.add('was read'));
            return new Response(ReadableStream.from(lines()).pipeThrough(new TextEncoderStream()));
          },
        };";
    let deploy = Deploy::new("lines", &guests::script(source));
    tenant.deploy(deploy.metadata("stream", json!(true))).await;
    let request = tenant.request(Method::GET, "/v1/invoke/shop/lines/");
    let mut response = request.send().await.unwrap();
    assert_eq!(response.chunk().await.unwrap().unwrap(), "first");
    tenant.invoke("lines", "1").await.expect(200);
    assert_eq!(response.text().await.unwrap(), "last");
}
