//! Tests push notifications against fake services.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use orama_proto::api::push::{Notification, Provider, SetPushConfigRequest};
use orama_proto::{Namespace, Timestamp};
use prometheus::Registry;
use serde_json::json;
use zeroize::Zeroizing;

use super::*;
use crate::outbound::tests::{Reply, Upstream, client, respond};

fn sender() -> Sender {
    let mut sender = Sender::new(
        Arc::new(client()),
        Some(Duration::from_millis(20)),
        &Registry::new(),
    )
    .unwrap();
    sender.pauses = [Duration::from_millis(1); 2];
    sender
}

fn device(provider: Provider, token: &str) -> Device {
    Device {
        id: format!("row-{token}"),
        device_id: format!("phone-{token}"),
        provider,
        token: token.into(),
        updated_at: 0,
        is_android: false,
    }
}

fn services(upstream: &Upstream) -> Services {
    let mut settings = Settings::default();
    let request = SetPushConfigRequest {
        ntfy_base_url: Some(upstream.url("/")),
        ntfy_auth_token: Some("tk_ntfy".into()),
        expo_access_token: Some("tk_expo".into()),
    };
    settings.change(request, Timestamp(0), "me");
    let node = PushDefaults {
        expo_url: Some(upstream.url("/expo")),
        ..PushDefaults::default()
    };
    Services::resolve(&settings, &node)
}

async fn push(
    upstream: &Upstream,
    devices: Vec<Device>,
    notification: serde_json::Value,
) -> Vec<Delivery> {
    let notification: Notification = serde_json::from_value(notification).unwrap();
    let namespace = Namespace::parse("tenant").unwrap();
    sender()
        .send(&namespace, &services(upstream), devices, &notification)
        .await
}

#[tokio::test]
async fn ntfy_and_expo_get_their_request_formats() {
    let upstream = Upstream::start(|request| {
        if request.starts_with("POST /expo ") {
            respond(200, "", br#"{"data":{"status":"ok","id":"1"}}"#)
        } else {
            respond(200, "", b"{}")
        }
    })
    .await;
    let devices = vec![
        device(Provider::Ntfy, "topic"),
        device(Provider::Expo, "ExponentPushToken[x]"),
    ];
    let notification = json!({"title": "Grüße", "body": "nö", "priority": "high", "channel": "calls", "data": {"a": 1}, "badge": 2});
    let results = push(&upstream, devices, notification).await;
    assert!(
        results
            .iter()
            .all(|delivery| delivery.result.success && delivery.to_delete.is_none())
    );
    let mut requests = upstream.requests();
    requests.sort();
    let [expo, ntfy] = &requests[..] else {
        panic!("{requests:?}");
    };
    for part in [
        "POST /topic HTTP",
        "authorization: Bearer tk_ntfy\r\n",
        "title: =?UTF-8?B?R3LDvMOfZQ==?=\r\n",
        "priority: high\r\n",
        "tags: calls\r\n",
        "\r\n\r\nnö",
    ] {
        assert!(ntfy.contains(part), "{part}: {ntfy}");
    }
    assert!(expo.contains("authorization: Bearer tk_expo\r\n"), "{expo}");
    let body: serde_json::Value =
        serde_json::from_str(expo.split_once("\r\n\r\n").unwrap().1).unwrap();
    let expected = json!({"to": "ExponentPushToken[x]", "title": "Grüße", "body": "nö", "priority": "high", "channelId": "calls", "data": {"a": 1}, "badge": 2});
    assert_eq!(body, expected);
}

#[tokio::test]
async fn data_alone_is_a_background_notification_with_a_ttl() {
    let upstream = Upstream::start(|_| respond(200, "", br#"{"data":{"status":"ok"}}"#)).await;
    for ttl in [30, 3600] {
        let sent = async |provider| {
            let notification =
                json!({"data": {"a": 1}, "channel": "calls", "ttl": ttl, "click": "app://call/7"});
            push(&upstream, vec![device(provider, "x")], notification).await;
            upstream.requests().pop().unwrap()
        };
        let ntfy = sent(Provider::Ntfy).await;
        assert!(ntfy.contains("click: app://call/7\r\n"), "{ntfy}");
        assert!(!ntfy.contains("cache: no"), "an iPhone reads the cache");
        let android = Device {
            is_android: true,
            ..device(Provider::Ntfy, "x")
        };
        push(&upstream, vec![android], json!({"body": "b", "ttl": ttl})).await;
        let ntfy = upstream.requests().pop().unwrap();
        assert_eq!(ntfy.contains("cache: no\r\n"), ttl == 30);
        let expo = sent(Provider::Expo).await;
        let body: serde_json::Value = expo.split_once("\r\n\r\n").unwrap().1.parse().unwrap();
        assert_eq!(
            body,
            json!({"to": "x", "data": {"a": 1}, "_contentAvailable": true, "ttl": ttl, "priority": "default"})
        );
    }
}

#[tokio::test]
async fn expo_gets_the_normal_priority_and_no_message_that_it_would_lose() {
    let upstream = Upstream::start(|_| respond(200, "", br#"{"data":{"status":"ok"}}"#)).await;
    for body in ["short".to_owned(), "x".repeat(4_096)] {
        let notification = json!({"body": body, "priority": "normal"});
        push(&upstream, vec![device(Provider::Expo, "x")], notification).await;
    }
    let [request] = &upstream.requests()[..] else {
        panic!("only the short message is sent");
    };
    assert!(request.contains(r#""priority":"normal""#), "{request}");
}

#[tokio::test]
async fn transient_delivery_errors_are_retried() {
    let attempts = AtomicU16::new(0);
    let upstream = Upstream::start(move |_| match attempts.fetch_add(1, Ordering::Relaxed) {
        0 => respond(500, "", b""),
        1 => respond(429, "", b""),
        _ => respond(200, "", b""),
    })
    .await;
    let results = push(
        &upstream,
        vec![device(Provider::Ntfy, "a")],
        json!({"title": "t"}),
    )
    .await;
    assert!(results[0].result.success);
    assert_eq!(upstream.requests().len(), 3);
}

#[tokio::test]
async fn rejections_report_the_reason_and_unregistered_devices() {
    let upstream = Upstream::start(|request| {
        let error = |word: &str| {
            format!(
                r#"{{"data":{{"status":"error","message":"no","details":{{"error":"{word}"}}}}}}"#
            )
        };
        match request {
            _ if request.contains("dead") => {
                respond(200, "", error("DeviceNotRegistered").as_bytes())
            }
            _ if request.contains("large") => respond(200, "", error("MessageTooBig").as_bytes()),
            _ if request.contains("closed") => {
                respond(403, "", br#"{"code":40301,"error":"forbidden"}"#)
            }
            _ => respond(503, "", b"later"),
        }
    })
    .await;
    let devices = vec![
        device(Provider::Expo, "dead"),
        device(Provider::Expo, "large"),
        device(Provider::Ntfy, "closed"),
        device(Provider::Ntfy, "broken"),
    ];
    let results = push(&upstream, devices, json!({"body": "b"})).await;
    let reported: Vec<_> = results
        .iter()
        .map(|Delivery { to_delete, result }| {
            assert!(!result.success && to_delete.is_some() == result.unregistered);
            (
                result.reason.as_deref().unwrap(),
                result.http_status,
                result.unregistered,
            )
        })
        .collect();
    assert_eq!(
        reported,
        [
            ("DeviceNotRegistered", Some(200), true),
            ("MessageTooBig", Some(200), false),
            ("refused", Some(403), false),
            ("refused", Some(503), false),
        ]
    );
    assert_eq!(
        results[2].result.message.as_deref(),
        Some("ntfy: forbidden")
    );
    assert_eq!(
        upstream.requests().len(),
        6,
        "only the last one is tried again"
    );
}

#[tokio::test]
async fn ntfy_limits_are_reported_to_the_sender() {
    let upstream = Upstream::start(|_| respond(200, "", b"{}")).await;
    let send = async |notification: serde_json::Value| {
        let devices = vec![device(Provider::Ntfy, "a")];
        let [Delivery { result, .. }] = &push(&upstream, devices, notification).await[..] else {
            panic!("one device has one result");
        };
        (result.success, result.message.clone().unwrap_or_default())
    };
    // ntfy would show "triggered" for an empty text.
    assert_eq!(
        send(json!({"title": "Ada calls"})).await,
        (true, String::new())
    );
    let (is_delivered, message) = send(json!({"title": "t", "body": "b", "data": {"a": 1}})).await;
    assert!(
        is_delivered && message.contains("cannot send data"),
        "{message}"
    );
    let longest = "x".repeat(4_095);
    let too_long = "x".repeat(4_096);
    assert!(send(json!({"body": longest})).await.0);
    let (success, message) = send(json!({"body": too_long})).await;
    assert!(
        !success && message.contains("this one has 4096"),
        "{message}"
    );
    let requests = upstream.requests();
    assert_eq!(requests.len(), 3, "{requests:?}");
    assert!(requests[0].ends_with("\r\n\r\nAda calls") && !requests[0].contains("title:"));
}

#[tokio::test]
async fn receipts_report_unregistered_devices() {
    let attempts = AtomicU16::new(0);
    let upstream = Upstream::start(move |request| {
        if request.starts_with("POST /expo ") {
            let dead = request.contains("dead");
            let ticket = format!(r#"{{"data":{{"status":"ok","id":"{dead}"}}}}"#);
            return respond(200, "", ticket.as_bytes());
        }
        match attempts.fetch_add(1, Ordering::Relaxed) {
            // The first request for receipts fails, and is retried.
            0 => respond(502, "", b"later"),
            _ => respond(
                200,
                "",
                br#"{"data":{"false":{"status":"ok"},"true":{"status":"error","message":"no","details":{"error":"DeviceNotRegistered"}}}}"#,
            ),
        }
    })
    .await;
    let sender = sender();
    let namespace = Namespace::parse("tenant").unwrap();
    let devices = ["dead", "live"].map(|token| device(Provider::Expo, token));
    let notification = Notification::default();
    let services = services(&upstream);
    let sent = sender.send(&namespace, &services, devices.into(), &notification);
    assert!(sent.await.iter().all(|delivery| delivery.result.success));
    let mut to_delete = Vec::new();
    while to_delete.is_empty() {
        to_delete = sender.read_receipts().await;
    }
    let to_delete: Vec<_> = to_delete
        .iter()
        .map(|(owner, device)| (owner, &*device.token))
        .collect();
    assert_eq!(to_delete, [(&namespace, "dead")]);
    let last = upstream.requests().pop().unwrap();
    assert!(last.starts_with("POST /getReceipts "), "{last}");
    assert!(last.contains("authorization: Bearer tk_expo\r\n"), "{last}");
}

#[tokio::test]
async fn unresponsive_service_times_out_after_three_attempts() {
    let namespace = Namespace::parse("tenant").unwrap();
    // Retry with longer timeouts, because a busy machine may time out before it sends the request.
    for timeout in [50, 500, 5_000].map(Duration::from_millis) {
        let upstream = Upstream::start(|_| Reply::Stall(Vec::new())).await;
        let mut sender = sender();
        sender.response_timeout = timeout;
        let devices = vec![device(Provider::Ntfy, "a")];
        let services = services(&upstream);
        let results = sender
            .send(&namespace, &services, devices, &Notification::default())
            .await;
        assert_eq!(results[0].result.reason.as_deref(), Some("unreachable"));
        if upstream.requests().len() == 3 {
            return;
        }
    }
    panic!("the service did not get three requests");
}

#[test]
fn namespace_settings_override_node_defaults_per_field() {
    let credential = |text: &str| Credential::new(Zeroizing::new(text.to_owned()));
    let node = PushDefaults {
        ntfy_url: Some("https://ntfy.node".into()),
        ntfy_token: credential("node"),
        ..PushDefaults::default()
    };
    let mut settings = Settings::default();
    let mut ntfy = |url: Option<&str>, token: Option<&str>| {
        let request = SetPushConfigRequest {
            ntfy_base_url: url.map(str::to_owned),
            ntfy_auth_token: token.map(str::to_owned),
            expo_access_token: None,
        };
        settings.change(request, Timestamp(0), "me");
        let ntfy = Services::resolve(&settings, &node).ntfy.unwrap();
        (ntfy.url, ntfy.token)
    };
    assert_eq!(
        ntfy(None, None),
        ("https://ntfy.node".into(), credential("node"))
    );
    assert_eq!(
        ntfy(None, Some("own")),
        ("https://ntfy.node".into(), credential("own"))
    );
    assert_eq!(
        ntfy(Some("https://own"), None),
        ("https://own".into(), credential("own"))
    );
    // The node's token must not be sent to the namespace's own server.
    assert_eq!(ntfy(None, Some("")), ("https://own".into(), credential("")));
    assert_eq!(
        Services::resolve(&settings, &node).expo.token,
        credential("")
    );
    assert!(!Services::resolve(&Settings::default(), &PushDefaults::default()).any());
}
