//! Rotation of the signing keys, and revocation of the tokens and URLs that a namespace or an API key has issued.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_proto::ErrorCode;
use orama_proto::api::signing::{SigningKeyList, SigningRotation};
use orama_proto::api::{CreateKeyResponse, TokenResponse};
use orama_proto::credentials::Signed;
use orama_tests::{Deploy, Node, Orama, Socket, Tenant, eventually, guests};
use reqwest::Method;
use serde_json::{Value, json};

const REVOKED: Result<String, Option<u16>> = Err(Some(4403));
/// The statuses for a token and a URL.
const ACCEPTED: [u16; 2] = [200, 200];
const REJECTED: [u16; 2] = [401, 403];

/// Only the namespaces of tests accept host calls.
const NAMESPACE: &str = "unit-test-shop";

struct Shop {
    node: Node,
    owner: Tenant,
    cid: String,
}

/// An end user's token and a signed URL.
struct Issued {
    token: String,
    url: String,
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

impl Shop {
    async fn start() -> Self {
        let node = Node::start().await;
        let owner = node.tenant(NAMESPACE).await;
        owner.deploy(Deploy::new("echo", &guests::echo())).await;
        let file = json!({"name": "invoice.txt", "data": STANDARD.encode("invoice")});
        let uploaded = owner.json(Method::POST, "/v1/storage/upload", &file).await;
        let cid = text(&uploaded.expect(200).json()["cid"]);
        Self { node, owner, cid }
    }

    fn operator(&self) -> Orama {
        Orama::new()
            .env("ORAMA_API_URL", self.node.url())
            .env("ORAMA_ADMIN_TOKEN", self.node.admin_token())
    }

    async fn new_key(&self, scopes: &[&str]) -> CreateKeyResponse {
        let path = &format!("/v1/admin/namespaces/{NAMESPACE}/keys");
        let created = self
            .node
            .admin(Method::POST, path, Some(json!({"scopes": scopes})));
        created.await.expect(201).parse()
    }

    async fn issue(&self, issuer: &Tenant) -> Issued {
        let user = json!({"subject": "ada"});
        let token = issuer.json(Method::POST, "/v1/auth/tokens", &user).await;
        let file = json!({"cid": self.cid});
        let url = issuer.json(Method::POST, "/v1/storage/url", &file).await;
        Issued {
            token: text(&token.expect(201).json()["access_token"]),
            url: text(&url.expect(200).json()["path"]),
        }
    }

    async fn issue_by_host_calls(&self, issuer: &Tenant) -> Issued {
        let call = async |body: Value| {
            let reply = issuer.json(Method::POST, "/v1/host-calls", &body).await;
            let bytes = STANDARD.decode(text(&reply.expect(200).json()["bytes"]));
            String::from_utf8(bytes.unwrap()).unwrap()
        };
        let user = STANDARD.encode(r#"{"subject":"ada"}"#);
        let token = call(json!({"function": "issue_token", "bytes": [user]})).await;
        let token: TokenResponse = serde_json::from_str(&token).unwrap();
        let file = [STANDARD.encode(&self.cid), String::new()];
        Issued {
            token: token.access_token,
            url: call(json!({"function": "storage_url", "bytes": file, "numbers": [0]})).await,
        }
    }

    async fn statuses(&self, issued: &Issued) -> [u16; 2] {
        let user = self.owner.with_credential(&issued.token);
        let identity = user.get("/v1/auth/whoami").await;
        let download = self.node.anonymous(Method::GET, &issued.url, "").await;
        assert_eq!(download.text() == "invoice", download.status == 200);
        [identity.status, download.status]
    }

    async fn socket(&self, issued: &Issued) -> Socket {
        Socket::open(&self.owner.with_credential(&issued.token), "echo").await
    }

    async fn published_keys(&self) -> Vec<String> {
        let jwks = self
            .node
            .anonymous(Method::GET, "/v1/auth/jwks", "")
            .await
            .expect(200)
            .json();
        let keys = jwks["keys"].as_array().unwrap();
        keys.iter().map(|key| text(&key["kid"])).collect()
    }
}

async fn token_of(key: &Tenant) -> Tenant {
    let token = key.call(Method::POST, "/v1/auth/token", "").await;
    key.with_credential(&text(&token.expect(200).json()["access_token"]))
}

#[tokio::test(flavor = "multi_thread")]
async fn earlier_keys_verify_until_they_retire_and_then_their_sockets_close() {
    let mut shop = Shop::start().await;
    let first = shop.issue(&shop.owner).await;
    let original = shop.published_keys().await;
    let rotation = shop.operator().json(&["key", "rotate-signing"]).await;
    let rotation: SigningRotation = serde_json::from_value(rotation).unwrap();
    let [tokens, old_tokens, urls, old_urls] = rotation.keys.as_slice() else {
        panic!("{rotation:?}");
    };
    assert_eq!([tokens.kind, urls.kind], [Signed::Tokens, Signed::Urls]);
    for old in [old_tokens, old_urls] {
        let overlap = old.retires_at.unwrap().secs() - tokens.created_at.unwrap().secs();
        assert_eq!(overlap, 30 * 86_400);
    }
    assert_eq!(shop.published_keys().await, [&*tokens.id, &*original[0]]);
    let second = shop.issue(&shop.owner).await;

    shop.node.crash_and_restart().await;
    shop.owner = shop.node.client_for(&shop.owner);
    assert_eq!(shop.statuses(&first).await, ACCEPTED);
    assert_eq!(shop.statuses(&second).await, ACCEPTED);

    // A shorter time applies only to the key that was signing, and only to the kind that rotates.
    let orama = shop.operator();
    let mut socket = shop.socket(&second).await;
    orama
        .ok(&["key", "rotate-signing", "tokens", "--retire-after", "2s"])
        .await;
    assert_eq!(socket.next().await, REVOKED);
    assert_eq!(shop.statuses(&first).await, ACCEPTED);
    assert_eq!(shop.statuses(&second).await, [401, 200]);
    assert_eq!(shop.published_keys().await.len(), 2);
    let third = shop.issue(&shop.owner).await;
    orama
        .ok(&["key", "rotate-signing", "urls", "--retire-after", "1s"])
        .await;
    eventually(async || match shop.statuses(&third).await {
        [200, 403] => Ok(()),
        statuses => Err(format!("{statuses:?}")),
    })
    .await;
    assert_eq!(shop.statuses(&first).await, ACCEPTED);

    let fourth = shop.issue(&shop.owner).await;
    let mut socket = shop.socket(&fourth).await;
    orama.ok(&["key", "rotate-signing", "--retire-now"]).await;
    assert_eq!(shop.statuses(&first).await, REJECTED);
    assert_eq!(shop.statuses(&fourth).await, REJECTED);
    assert_eq!(socket.next().await, REVOKED);
    assert_eq!(
        shop.statuses(&shop.issue(&shop.owner).await).await,
        ACCEPTED
    );
    let status = orama.ok(&["key", "signing-status"]).await;
    assert_eq!(status.matches("active").count(), 2, "{status}");
    assert!(!status.contains("verifies until"), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rotation_rejects_bad_requests_and_too_many_keys() {
    let node = Node::start().await;
    let rotate = async |body: Value| {
        let path = "/v1/admin/signing-keys/rotate";
        node.admin(Method::POST, path, Some(body)).await
    };
    for body in [
        json!({"kind": "cookies"}),
        json!({"retire_after": u64::MAX}),
        json!({"retire_now": true}),
    ] {
        rotate(body).await.expect(400);
    }
    for _ in 1..8 {
        rotate(json!({"kind": "urls"})).await.expect(200);
    }
    let rejected = rotate(json!({})).await;
    rejected.expect_error(ErrorCode::Conflict, &["8 keys for urls"]);
    let list: SigningKeyList = node
        .admin(Method::GET, "/v1/admin/signing-keys", None)
        .await
        .expect(200)
        .parse();
    assert_eq!(
        list.keys.len(),
        1 + 8,
        "the rejected rotation adds no token key"
    );
    let rotation: SigningRotation = rotate(json!({"retire_after": 0})).await.expect(200).parse();
    assert_eq!(rotation.keys.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn leaked_key_takes_what_it_issued_by_any_route_and_a_plain_revocation_does_not() {
    let shop = Shop::start().await;
    let by_owner = shop.issue(&shop.owner).await;
    let key = shop.new_key(&["admin", "keys"]).await;
    let parent = shop.owner.with_credential(&key.api_key);
    let child = parent.json(Method::POST, "/v1/auth/keys", &json!({})).await;
    let child = parent.with_credential(&text(&child.expect(201).json()["api_key"]));
    let all_issued = [
        shop.issue(&parent).await,
        shop.issue(&token_of(&parent).await).await,
        shop.issue_by_host_calls(&parent).await,
        shop.issue(&child).await,
    ];
    let orama = shop.operator();
    let revoke = [
        "key",
        "revoke",
        key.id.as_str(),
        "--namespace",
        NAMESPACE,
        "--force",
    ];
    orama.ok(&revoke).await;
    for issued in &all_issued {
        assert_eq!(shop.statuses(issued).await, ACCEPTED);
    }
    let mut socket = shop.socket(&all_issued[3]).await;
    orama.ok(&[&revoke[..], &["--leaked"]].concat()).await;
    for issued in &all_issued {
        assert_eq!(shop.statuses(issued).await, REJECTED);
    }
    assert_eq!(socket.next().await, REVOKED);
    assert_eq!(shop.statuses(&by_owner).await, ACCEPTED);
}

#[tokio::test(flavor = "multi_thread")]
async fn tenant_revokes_all_its_tokens_or_urls() {
    let shop = Shop::start().await;
    let before = shop.issue(&shop.owner).await;
    let key_token = token_of(&shop.owner).await;
    let other = shop.node.tenant("other").await;
    let other_user = shop.node.user(&other, "bob", json!({})).await;
    let reader = shop.new_key(&["read"]).await;
    for credential in [&reader.api_key, &before.token] {
        let caller = shop.owner.with_credential(credential);
        for path in ["/v1/auth/revoke-tokens", "/v1/auth/revoke-urls"] {
            caller.call(Method::POST, path, "").await.expect(403);
        }
    }

    let orama = Orama::for_tenant(&shop.owner);
    let mut socket = shop.socket(&before).await;
    let output = orama.ok(&["auth", "revoke-tokens", "--force"]).await;
    let expected = format!("of namespace \"{}\"", shop.owner.namespace);
    assert!(output.contains(&expected), "{output}");
    assert_eq!(shop.statuses(&before).await, [401, 200]);
    key_token.get("/v1/functions").await.expect(401);
    assert_eq!(socket.next().await, REVOKED);

    let between = shop.issue(&shop.owner).await;
    orama.ok(&["storage", "revoke-urls", "--force"]).await;
    assert_eq!(shop.statuses(&between).await, [200, 403]);
    assert_eq!(
        shop.statuses(&shop.issue(&shop.owner).await).await,
        ACCEPTED
    );
    other_user.get("/v1/auth/whoami").await.expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn token_key_is_published_before_it_signs() {
    let shop = Shop::start().await;
    let operator = shop.operator();
    let header = async || {
        shop.issue(&shop.owner)
            .await
            .token
            .split('.')
            .next()
            .map(str::to_owned)
    };
    let rotate = async |delay| {
        let args = [
            "key",
            "rotate-signing",
            "tokens",
            "--sign-after",
            delay,
            "--retire-after",
            "1h",
        ];
        serde_json::from_value::<SigningRotation>(operator.json(&args).await)
            .unwrap()
            .keys
    };
    let issued = shop.issue(&shop.owner).await;
    let first = header().await;

    let keys = rotate("2h").await;
    assert!(shop.published_keys().await.contains(&keys[0].id));
    assert_eq!(header().await, first);
    assert_eq!(
        keys[1].retires_at.unwrap().secs(),
        keys[0].created_at.unwrap().secs() + 3600
    );
    assert!(
        operator
            .ok(&["key", "signing-status"])
            .await
            .contains("signs from")
    );

    // A second rotation overtakes the first.
    let keys = rotate("1s").await;
    assert_eq!(
        keys[2].retires_at.unwrap().secs(),
        keys[0].created_at.unwrap().secs() + 3600
    );
    eventually(async || {
        (header().await != first)
            .then_some(())
            .ok_or("the old key signs".to_owned())
    })
    .await;
    assert_eq!(shop.statuses(&issued).await, ACCEPTED);
    assert_eq!(
        shop.statuses(&shop.issue(&shop.owner).await).await,
        ACCEPTED
    );

    for invalid in [
        json!({"sign_after": 60, "retire_after": 0}),
        json!({"sign_after": 60, "kind": "urls"}),
    ] {
        let reply = shop
            .node
            .admin(Method::POST, "/v1/admin/signing-keys/rotate", Some(invalid));
        reply
            .await
            .expect_error(ErrorCode::ValidationFailed, &["sign_after"]);
    }
}
