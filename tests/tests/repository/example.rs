//! Black-box tests of the examples: the guest book and the call push handler.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use orama_tests::{Node, NodeBuilder, Orama};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

/// A mock push service that accepts every request, and sends its head and body to the test.
async fn push_service() -> (String, mpsc::UnboundedReceiver<(String, Value)>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (requests, received) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut request = Vec::new();
            let (head, body) = loop {
                assert!(client.read_buf(&mut request).await.unwrap() > 0);
                let text = String::from_utf8(request.clone()).unwrap();
                if let Some((head, body)) = text.split_once("\r\n\r\n")
                    && let Ok(body) = serde_json::from_str(body)
                {
                    break (head.to_owned(), body);
                }
            };
            let response = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}";
            client.write_all(response.as_bytes()).await.unwrap();
            requests.send((head, body)).unwrap();
        }
    });
    (url, received)
}

#[tokio::test(flavor = "multi_thread")]
async fn guestbook_example_stores_and_lists_entries() {
    let node = Node::start().await;
    let tenant = node.tenant("guests").await;
    let orama = Orama::for_tenant(&tenant).with_rust();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    // This directory persists, so the dependencies are compiled only once.
    let project = Path::new(env!("CARGO_TARGET_TMPDIR")).join("guestbook");
    std::fs::create_dir_all(project.join("src")).unwrap();
    for file in ["Cargo.toml", "function.yaml", "src/main.rs"] {
        let text = std::fs::read_to_string(root.join("examples/guestbook").join(file));
        let text = text.unwrap().replace("../..", root.to_str().unwrap());
        std::fs::write(project.join(file), text).unwrap();
    }
    orama.ok_in(&project, &["function", "deploy"]).await;
    let call = async |input: &str| tenant.invoke("guestbook", input).await.expect(200).json();
    assert_eq!(call("").await, json!([]));
    let ada = json!({"name": "Ada", "text": "Ä fine \"engine\".", "member": true});
    assert_eq!(call(&ada.to_string()).await, json!([ada]));
    let bob = json!({"name": "Bob", "text": "", "member": false});
    call(r#"{"name": "Bob"}"#).await;
    assert_eq!(call("{}").await, json!([bob, ada]));
}

#[tokio::test(flavor = "multi_thread")]
async fn call_push_example_notifies_all_devices() {
    let (service, mut requests) = push_service().await;
    let node = NodeBuilder::default()
        .arg("--egress-allow")
        .arg("127.0.0.1")
        .start()
        .await;
    let tenant = node.tenant("calls").await;
    let orama = Orama::for_tenant(&tenant);

    // Copy the example, replacing only its URLs and paths.
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let project = orama.home().join("call-push-handler");
    std::fs::create_dir(&project).unwrap();
    for file in ["function.go", "apple.go", "function.yaml", "go.mod"] {
        let text = std::fs::read_to_string(root.join("examples/call-push-handler").join(file));
        let text = text
            .unwrap()
            .replace("https://fcm.googleapis.com", &service)
            .replace("https://api.push.apple.com", &service)
            .replace("../..", root.to_str().unwrap());
        std::fs::write(project.join(file), text).unwrap();
    }
    let keygen = Command::new("openssl")
        .args(["genpkey", "-algorithm", "EC", "-out", "AuthKey.p8"])
        .args(["-pkeyopt", "ec_paramgen_curve:P-256"])
        .current_dir(&project)
        .output()
        .unwrap();
    assert!(keygen.status.success(), "{keygen:?}");

    let devices = "INSERT INTO devices VALUES ('ada', 'a-1', 'android'), ('ada', 'i-1', 'ios'), ('bob', 'b', 'ios')";
    for words in [
        &[
            "db",
            "exec",
            "CREATE TABLE devices (user_id, push_token, device_type)",
        ][..],
        &["db", "exec", devices],
        &["function", "deploy"],
        &["function", "secrets", "set", "FCM_SERVER_KEY", "fcm-key"],
        &[
            "function",
            "secrets",
            "set",
            "APNS_KEY_PEM",
            "--from-file",
            "./AuthKey.p8",
        ],
        &["function", "secrets", "set", "APNS_KEY_ID", "ABC123"],
        &["function", "secrets", "set", "APNS_TEAM_ID", "TEAM456"],
        &[
            "function",
            "triggers",
            "add",
            "call-push-handler",
            "--topic",
            "calls:invite",
        ],
    ] {
        orama.ok_in(&project, words).await;
    }
    let invite = br#"{"calleeId":"ada","callerName":"Charles","callType":"video"}"#;
    let message = json!({"topic": "calls:invite", "data_base64": STANDARD.encode(invite)});
    let published = tenant.json(Method::POST, "/v1/pubsub/publish", &message);
    published.await.expect(200);

    let mut next = async || {
        let request = tokio::time::timeout(Duration::from_secs(20), requests.recv());
        request.await.expect("a request within 20 s").unwrap()
    };
    let (android, body) = next().await;
    assert!(android.starts_with("POST /v1/projects/my-project/messages:send "));
    assert!(
        android.contains("\r\nauthorization: Bearer fcm-key"),
        "{android}"
    );
    let caller = json!({"caller": "Charles", "type": "video"});
    let expected =
        json!({"message": {"token": "a-1", "data": caller, "android": {"priority": "HIGH"}}});
    assert_eq!(body, expected);

    let (ios, body) = next().await;
    assert!(ios.starts_with("POST /3/device/i-1 "), "{ios}");
    assert!(ios.contains("\r\napns-push-type: voip"), "{ios}");
    let token = ios.split("authorization: bearer ").nth(1).unwrap();
    let token = token.lines().next().unwrap().split('.');
    let parts: Vec<Vec<u8>> = token
        .map(|part| URL_SAFE_NO_PAD.decode(part).unwrap())
        .collect();
    let json = |part: &[u8]| serde_json::from_slice::<Value>(part).unwrap();
    assert_eq!(json(&parts[0]), json!({"alg": "ES256", "kid": "ABC123"}));
    assert_eq!(json(&parts[1])["iss"], "TEAM456");
    assert_eq!(parts[2].len(), 64);
    assert_eq!(body, caller);
}
