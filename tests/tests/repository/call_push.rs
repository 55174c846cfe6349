//! `examples/call-push-handler`, against a mock that enforces the documented rules of APNs and FCM.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use futures::future::join_all;
use orama_proto::Timestamp;
use orama_tests::{Node, Orama, RecordedRequest, Upstream, eventually};
use parking_lot::Mutex;
use reqwest::Method;
use ring::signature::{ECDSA_P256_SHA256_FIXED, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey};
use serde_json::{Value, json};

const ACCESS_TOKEN: &str = "granted-for-an-hour";

struct Services {
    apple_key: UnparsedPublicKey<Vec<u8>>,
    google_key: UnparsedPublicKey<Vec<u8>>,
    apple_token: Option<String>,
    has_been_down: bool,
    /// How often each device has rung.
    rings: BTreeMap<String, usize>,
}

/// The header and the claims of a valid and recent JWT.
fn verify(token: &str, key: &UnparsedPublicKey<Vec<u8>>) -> [Value; 2] {
    let decode = |part| URL_SAFE_NO_PAD.decode(part).unwrap();
    let (signed, signature) = token.rsplit_once('.').unwrap();
    key.verify(signed.as_bytes(), &decode(signature)).unwrap();
    let (header, claims) = signed.split_once('.').unwrap();
    let parts: [Value; 2] =
        [header, claims].map(|part| serde_json::from_slice(&decode(part)).unwrap());
    assert!(
        Timestamp::now()
            .secs()
            .abs_diff(parts[1]["iat"].as_u64().unwrap())
            < 3600
    );
    parts
}

impl Services {
    fn respond(&mut self, request: &RecordedRequest) -> (u16, Value) {
        match request.line.strip_prefix("POST /3/device/") {
            Some(device) => self.apple(device, request),
            None if request.line == "POST /token" => self.grant(&request.body),
            None => self.google(request),
        }
    }

    fn apple(&mut self, device: &str, request: &RecordedRequest) -> (u16, Value) {
        let token = request
            .header("authorization")
            .strip_prefix("bearer ")
            .unwrap();
        let [header, claims] = verify(token, &self.apple_key);
        assert_eq!(header, json!({"alg": "ES256", "kid": "ABC123"}));
        assert_eq!(claims["iss"], "TEAM456");
        assert_eq!(request.header("apns-push-type"), "voip");
        assert_eq!(request.header("apns-topic"), "com.example.calls.voip");
        assert!(
            request.header("apns-expiration").parse::<u64>().unwrap()
                <= Timestamp::now().secs() + 60
        );
        if self.apple_token.get_or_insert_with(|| token.into()) != token {
            return (429, json!({"reason": "TooManyProviderTokenUpdates"}));
        }
        match device {
            "removed-iphone" => (410, json!({"reason": "Unregistered"})),
            "ipad" if !std::mem::replace(&mut self.has_been_down, true) => {
                (503, json!({"reason": "Shutdown"}))
            }
            _ => self.ring(device, &request.body.parse().unwrap()),
        }
    }

    fn grant(&self, form: &str) -> (u16, Value) {
        let (assertion, grant_type) = form.split_once("&grant_type=").unwrap();
        assert_eq!(
            grant_type.replace("%3A", ":"),
            "urn:ietf:params:oauth:grant-type:jwt-bearer"
        );
        let [header, claims] = verify(
            assertion.strip_prefix("assertion=").unwrap(),
            &self.google_key,
        );
        assert_eq!(header["alg"], "RS256");
        assert_eq!(
            claims["scope"],
            "https://www.googleapis.com/auth/firebase.messaging"
        );
        (
            200,
            json!({"access_token": ACCESS_TOKEN, "expires_in": 3599}),
        )
    }

    fn google(&mut self, request: &RecordedRequest) -> (u16, Value) {
        assert_eq!(request.line, "POST /v1/projects/my-project/messages:send");
        assert_eq!(
            request.header("authorization"),
            format!("Bearer {ACCESS_TOKEN}")
        );
        let message = &request.body.parse::<Value>().unwrap()["message"];
        assert_eq!(
            message["android"],
            json!({"priority": "HIGH", "ttl": "60s"})
        );
        match message["token"].as_str().unwrap() {
            "removed-pixel" => (
                404,
                json!({"error": {"details": [{"errorCode": "UNREGISTERED"}]}}),
            ),
            device => self.ring(device, &message["data"]),
        }
    }

    fn ring(&mut self, device: &str, data: &Value) -> (u16, Value) {
        assert_eq!(*data, json!({"caller": "Charles", "type": "video"}));
        *self.rings.entry(device.into()).or_default() += 1;
        (200, json!({}))
    }
}

fn openssl(dir: &Path, arguments: &str) -> Vec<u8> {
    let output = Command::new("openssl")
        .args(arguments.split(' '))
        .current_dir(dir)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    output.stdout
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn call_push_example_rings_every_device_once_for_each_call() {
    let node = Node::builder()
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1")
        .start()
        .await;
    let tenant = node.tenant("calls").await;
    let orama = Orama::for_tenant(&tenant);
    let project = orama.home().join("call-push-handler");
    fs::create_dir(&project).unwrap();
    openssl(
        &project,
        "genpkey -algorithm EC -out AuthKey.p8 -pkeyopt ec_paramgen_curve:P-256",
    );
    openssl(&project, "genpkey -algorithm RSA -out google.pem");
    let apple_key = openssl(&project, "pkey -in AuthKey.p8 -pubout -outform DER");
    let google_key = openssl(
        &project,
        "rsa -in google.pem -RSAPublicKey_out -outform DER",
    );
    let services = Arc::new(Mutex::new(Services {
        // The key's encoding ends with its point.
        apple_key: UnparsedPublicKey::new(
            &ECDSA_P256_SHA256_FIXED,
            apple_key[apple_key.len() - 65..].into(),
        ),
        google_key: UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, google_key),
        apple_token: None,
        has_been_down: false,
        rings: BTreeMap::new(),
    }));
    let shared = Arc::clone(&services);
    let mock = Upstream::start(move |request| {
        let (status, body) = shared.lock().respond(request);
        (status, body.to_string())
    })
    .await;

    // Copy the example, replacing only its URLs and paths.
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    for file in [
        "function.go",
        "apple.go",
        "google.go",
        "tokens.go",
        "function.yaml",
        "go.mod",
    ] {
        let text = fs::read_to_string(root.join("examples/call-push-handler").join(file))
            .unwrap()
            .replace("https://fcm.googleapis.com", &mock.url)
            .replace("https://api.push.apple.com", &mock.url)
            .replace("../..", root.to_str().unwrap());
        fs::write(project.join(file), text).unwrap();
    }
    for sql in [
        "CREATE TABLE devices (user_id, push_token, device_type)",
        "INSERT INTO devices VALUES ('ada', 'removed-iphone', 'ios'), ('ada', 'iphone', 'ios'), ('ada', 'ipad', 'ios'), \
         ('bob', 'removed-pixel', 'android'), ('bob', 'pixel', 'android')",
    ] {
        orama.ok(&["db", "exec", sql]).await;
    }
    for command in [
        "function deploy",
        "function secrets set APNS_KEY_PEM --from-file ./AuthKey.p8",
        "function secrets set APNS_KEY_ID ABC123",
        "function secrets set APNS_TEAM_ID TEAM456",
        "function triggers add call-push-handler --topic calls:invite",
    ] {
        orama
            .ok_in(&project, &Vec::from_iter(command.split(' ')))
            .await;
    }
    let call = async |callee: &str| {
        let invite = json!({"calleeId": callee, "callerName": "Charles", "callType": "video"});
        let message =
            json!({"topic": "calls:invite", "data_base64": STANDARD.encode(invite.to_string())});
        tenant
            .json(Method::POST, "/v1/pubsub/publish", &message)
            .await
            .expect(200);
    };
    let await_rings = async |expected: Value| {
        eventually(async || {
            let rings = json!(services.lock().rings);
            (rings == expected).then_some(()).ok_or(rings.to_string())
        })
        .await;
    };
    join_all(["ada"; 4].map(&call)).await;
    await_rings(json!({"iphone": 4, "ipad": 4})).await;

    let account = json!({
        "client_email": "calls@my-project.example",
        "private_key": fs::read_to_string(project.join("google.pem")).unwrap(),
        "token_uri": format!("{}/token", mock.url),
    });
    tenant
        .set_secret("FCM_SERVER_KEY", &account.to_string())
        .await;
    for calls in 1..=2 {
        call("bob").await;
        await_rings(json!({"iphone": 4, "ipad": 4, "pixel": calls})).await;
    }
    assert_eq!(
        mock.take()
            .iter()
            .filter(|it| it.line == "POST /token")
            .count(),
        1
    );
    let devices = orama
        .ok(&["db", "query", "SELECT push_token FROM devices"])
        .await;
    assert!(
        devices.contains("ipad") && !devices.contains("removed"),
        "{devices}"
    );
}
