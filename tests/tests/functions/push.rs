//! Push notifications: settings, devices, and the requests to the providers.

use orama_proto::api::push::{DeviceList, PushConfig};
use orama_proto::error::ErrorCode;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Deploy, Node, RecordedRequest, Tenant, Upstream, expect_success, guests};
use reqwest::Method;
use serde_json::{Value, json};

const CONFIG: &str = "/v1/push/config";
const DEVICES: &str = "/v1/push/devices";
const SEND: &str = "/v1/push/send";

/// Mocks ntfy and Expo. The topic `broken` fails, and the token `dead` is reported as unregistered.
async fn services() -> Upstream {
    Upstream::start(|received: &RecordedRequest| match &*received.line {
        "POST /broken" => (403, r#"{"code":40301,"error":"forbidden"}"#.into()),
        "POST /expo" if received.body.contains("dead") => {
            let unregistered =
                json!({"data": {"status": "error", "details": {"error": "DeviceNotRegistered"}}});
            (200, unregistered.to_string())
        }
        "POST /expo" => (
            200,
            json!({"data": {"status": "ok", "id": "1"}}).to_string(),
        ),
        _ => (200, "{}".into()),
    })
    .await
}

async fn node(services: &Upstream) -> Node {
    let builder = Node::builder().args(vec!["--egress-allow".into(), "127.0.0.1".into()]);
    builder
        .env("ORAMA_PUSH_EXPO_URL", format!("{}/expo", services.url))
        .start()
        .await
}

async fn register(user: &Tenant, device: &str, provider: &str, token: &str) -> String {
    let body = json!({"device_id": device, "provider": provider, "token": token});
    let reply = user.json(Method::POST, DEVICES, &body).await.expect(200);
    assert_eq!(reply.json()["device_id"], device);
    reply.json()["id"].as_str().unwrap().to_owned()
}

async fn devices(user: &Tenant) -> Vec<String> {
    let list: DeviceList = user.get(DEVICES).await.expect(200).parse();
    list.devices
        .into_iter()
        .map(|device| device.device_id)
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_change_field_by_field_and_show_no_credential() {
    let services = services().await;
    let node = node(&services).await;
    let shop = node.tenant("shop").await;
    let set = async |body: Value| shop.json(Method::PUT, CONFIG, &body).await;

    let unset: PushConfig = shop.get(CONFIG).await.expect(200).parse();
    assert!(unset.ntfy_base_url.is_none() && !unset.has_ntfy_auth_token);
    let send = json!({"user_id": "ada", "title": "t"});
    // Expo needs no credential.
    let expo = json!({"user_id": "", "title": "t", "push_token": "ExponentPushToken[a]"});
    shop.json(Method::POST, SEND, &expo).await.expect(200);
    let received = services.take().remove(0);
    assert_eq!(
        (&*received.line, received.header("authorization")),
        ("POST /expo", "")
    );
    let unconfigured = shop.json(Method::POST, SEND, &send).await;
    let fields = ["/v1/push/config", "ntfy_base_url", "expo_access_token"];
    unconfigured.expect_error(ErrorCode::ServiceUnavailable, &fields);

    let reply = set(json!({"ntfy_base_url": services.url, "ntfy_auth_token": "tk_secret"})).await;
    assert!(!reply.text().contains("tk_secret"), "{reply:?}");
    let config: PushConfig = reply.expect(200).parse();
    assert_eq!(config.ntfy_base_url.as_ref(), Some(&services.url));
    assert!(config.has_ntfy_auth_token && !config.has_expo_access_token);
    assert_eq!(config.updated_by.as_deref(), Some("shop"));
    // An absent or null field keeps its value. An empty string clears it.
    let config: PushConfig = set(json!({"ntfy_base_url": null, "expo_access_token": "x"}))
        .await
        .parse();
    assert!(
        config.ntfy_base_url.is_some()
            && config.has_ntfy_auth_token
            && config.has_expo_access_token
    );
    let config: PushConfig = set(json!({"ntfy_auth_token": ""})).await.parse();
    assert!(
        config.ntfy_base_url.is_some()
            && !config.has_ntfy_auth_token
            && config.has_expo_access_token
    );

    let ntfy = json!({"user_id": "", "push_token": "a", "body": "b", "data": {"room": 1}});
    let sent = shop.json(Method::POST, SEND, &ntfy).await.expect(200);
    assert!(sent.text().contains("cannot send data"), "{sent:?}");
    for (url, reason) in [
        ("http://10.0.0.1", "private address"),
        ("http://metadata.google.internal/", "metadata"),
        ("ntfy.sh", "url"),
        ("https://me:secret@ntfy.sh", "credentials"),
        ("https://ntfy.sh/?a", "path"),
    ] {
        let rejected = set(json!({"ntfy_base_url": url})).await;
        rejected.expect_error(
            ErrorCode::ValidationFailed,
            &["ntfy_base_url rejected", reason],
        );
    }
    let cleared = shop.call(Method::DELETE, CONFIG, "").await.expect(200);
    assert_eq!(cleared.json(), json!({"status": "cleared"}));
    let unset: PushConfig = shop.get(CONFIG).await.parse();
    assert!(unset.ntfy_base_url.is_none() && !unset.has_expo_access_token);
}

#[tokio::test(flavor = "multi_thread")]
async fn notifications_reach_a_users_registered_devices() {
    let services = services().await;
    let node = node(&services).await;
    let shop = node.tenant("shop").await;
    let config = json!({"ntfy_base_url": services.url, "expo_access_token": "tk_expo"});
    shop.json(Method::POST, CONFIG, &config).await.expect(200);
    let ada = node.user(&shop, "ada", json!({})).await;
    let bob = node.user(&shop, "bob", json!({})).await;
    let with_api_key = shop.json(Method::POST, DEVICES, &json!({})).await;
    with_api_key.expect_error(ErrorCode::Unauthorized, &["token"]);
    let path = json!({"device_id": "d", "provider": "ntfy", "token": "../v1/account"});
    let path = ada.json(Method::POST, DEVICES, &path).await;
    path.expect_error(ErrorCode::ValidationFailed, &["topic"]);

    let phone = register(&ada, "phone", "ntfy", "old").await;
    assert_eq!(register(&ada, "phone", "ntfy", "ada-phone").await, phone);
    register(&ada, "tablet", "expo", "ExponentPushToken[dead]").await;
    register(&ada, "watch", "expo", "ExponentPushToken[watch]").await;
    assert_eq!(devices(&ada).await, ["phone", "tablet", "watch"]);
    assert!(devices(&bob).await.is_empty());

    let send = json!({"user_id": "ada", "title": "Grüße", "body": "nö"});
    let sent = shop.json(Method::POST, SEND, &send).await.expect(200);
    assert_eq!(sent.json(), json!({"status": "ok", "devices": 2}));
    let mut received = services.take();
    received.sort_by_key(|received| (received.line.clone(), received.body.clone()));
    let lines: Vec<_> = received
        .iter()
        .map(|received| received.line.as_str())
        .collect();
    assert_eq!(lines, ["POST /ada-phone", "POST /expo", "POST /expo"]);
    let notification = (received[0].header("title"), received[0].body.as_str());
    assert_eq!(notification, ("=?UTF-8?B?R3LDvMOfZQ==?=", "nö"));
    assert_eq!(received[1].header("authorization"), "Bearer tk_expo");
    // The unregistered device was removed.
    assert_eq!(devices(&ada).await, ["phone", "watch"]);

    register(&ada, "watch", "ntfy", "broken").await;
    let failed = shop.json(Method::POST, SEND, &send).await;
    let words = ["1 of 2 devices", "watch", "ntfy: forbidden"];
    failed.expect_error(ErrorCode::UpstreamFailed, &words);

    let by_other_user = bob
        .call(Method::DELETE, &format!("{DEVICES}/{phone}"), "")
        .await;
    by_other_user.expect_error(ErrorCode::NotFound, &[]);
    ada.call(Method::DELETE, &format!("{DEVICES}/{phone}"), "")
        .await
        .expect(200);
    assert_eq!(devices(&ada).await, ["watch"]);
    // Sending to a user without devices succeeds.
    let without_devices = json!({"user_id": "bob", "title": "t"});
    shop.json(Method::POST, SEND, &without_devices)
        .await
        .expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn call_push_example_from_the_specification_sends_a_notification() {
    let services = services().await;
    let node = node(&services).await;
    let shop = node.tenant("shop").await;
    let wasm = guests::go("call_push");
    shop.deploy(Deploy::new("call-push-handler", &wasm)).await;
    shop.set_secret("PUSH_KEY", "k1").await;
    let config = json!({"ntfy_base_url": services.url});
    shop.json(Method::PUT, CONFIG, &config).await.expect(200);
    for sql in [
        "CREATE TABLE devices(user_id TEXT, push_token TEXT, device_type TEXT)",
        "INSERT INTO devices VALUES ('ada', 'ada-phone', 'android')",
    ] {
        let exec = json!({"sql": sql});
        shop.json(Method::POST, "/v1/rqlite/exec", &exec)
            .await
            .expect(200);
    }
    let event =
        json!({"topic": "calls:invite", "data": {"calleeId": "ada", "callerName": "Žofie"}});
    let (reply, record) = expect_success(&shop, "call-push-handler", event.to_string()).await;
    assert_eq!(
        reply.json(),
        json!({"status": "sent", "callee": "ada", "devices": 1})
    );
    let lines: Vec<_> = record
        .wasm_logs
        .iter()
        .map(|line| line.message.as_str())
        .collect();
    assert_eq!(lines, ["Push sent to ada"]);
    let received = services.take().remove(0);
    assert_eq!(
        (received.line.as_str(), received.body.as_str()),
        ("POST /ada-phone", "key k1")
    );
    assert_eq!(received.header("priority"), "high");
}

#[tokio::test(flavor = "multi_thread")]
async fn config_change_applies_immediately_on_all_nodes() {
    let first = services().await;
    let second = services().await;
    let options = Options {
        args: vec!["--egress-allow".into(), "127.0.0.1".into()],
        ..Options::default()
    };
    let cluster = Cluster::start(3, options).await;
    let shop = cluster.node(0).tenant("shop").await;
    let send = json!({"user_id": "", "title": "t", "push_token": "topic"});
    for round in 0..6 {
        let (current, previous) = if round % 2 == 0 {
            (&first, &second)
        } else {
            (&second, &first)
        };
        let via = |node: usize| cluster.node(node % 3).client_for(&shop);
        let config = json!({"ntfy_base_url": current.url});
        via(round)
            .json(Method::PUT, CONFIG, &config)
            .await
            .expect(200);
        for node in 0..3 {
            via(node).json(Method::POST, SEND, &send).await.expect(200);
        }
        assert_eq!((current.take().len(), previous.take().len()), (3, 0));
    }
}
