//! Tokens of OIDC providers, which the test simulates on loopback.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use orama_proto::Timestamp;
use orama_proto::error::ErrorCode::{ServiceUnavailable, Unauthorized, ValidationFailed};
use orama_tests::{Deploy, Node, Orama, PATIENCE, Reply, Socket, Tenant, Upstream, guests};
use reqwest::Method;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};

/// A mock provider with two keys, whose ids are their indexes.
struct Provider {
    server: Upstream,
    keys: [EcdsaKeyPair; 2],
    /// The index of the published key. Any other value makes the JWKS endpoint fail.
    published: Arc<AtomicUsize>,
}

fn base64(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

impl Provider {
    async fn start() -> Self {
        let keys = [(); 2].map(|()| {
            let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
            let random = SystemRandom::new();
            let document = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
            EcdsaKeyPair::from_pkcs8(algorithm, document.as_ref(), &random).unwrap()
        });
        let sets = [0, 1].map(|kid: usize| {
            let (x, y) = keys[kid].public_key().as_ref()[1..].split_at(32);
            json!({"keys": [{"kty": "EC", "crv": "P-256", "kid": kid.to_string(), "x": base64(x), "y": base64(y)}]})
        });
        let published = Arc::new(AtomicUsize::new(0));
        let published_index = Arc::clone(&published);
        let server = Upstream::start(move |request| {
            let url = format!("http://{}/", request.header("host"));
            match (
                request.line.as_str(),
                sets.get(published_index.load(Ordering::Relaxed)),
            ) {
                ("GET /.well-known/openid-configuration", _) => (
                    200,
                    json!({"issuer": url, "jwks_uri": format!("{url}keys")}).to_string(),
                ),
                ("GET /keys", Some(set)) => (200, set.to_string()),
                _ => (500, String::new()),
            }
        });
        Self {
            server: server.await,
            keys,
            published,
        }
    }

    /// A token of user 7, with some fields of header and claims replaced.
    fn token(&self, key: usize, header: &Value, claims: &Value) -> String {
        let part = |mut defaults: Value, overrides: &Value| {
            defaults.as_object_mut().unwrap().extend(
                overrides
                    .as_object()
                    .into_iter()
                    .flatten()
                    .map(|(k, v)| (k.clone(), v.clone())),
            );
            base64(defaults.to_string())
        };
        let defaults = json!({"iss": format!("{}/", self.server.url), "sub": "7", "aud": ["shop-api", "more"], "exp": Timestamp::now().secs() + 600});
        let signed = format!(
            "{}.{}",
            part(json!({"alg": "ES256", "kid": key.to_string()}), header),
            part(defaults, claims)
        );
        let signature = self.keys[key].sign(&SystemRandom::new(), signed.as_bytes());
        format!("{signed}.{}", base64(signature.unwrap()))
    }

    fn good_token(&self, key: usize) -> String {
        self.token(key, &Value::Null, &Value::Null)
    }
}

async fn call(shop: &Tenant, token: &str) -> Reply {
    let path = format!("/v1/invoke/{}/private", shop.namespace);
    shop.with_credential(token)
        .call(Method::POST, &path, "")
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn namespace_accepts_valid_tokens_of_its_oidc_providers() {
    let node = Node::builder()
        .arg("--egress-allow")
        .arg("127.0.0.1")
        .start()
        .await;
    let shop = node.tenant("shop").await;
    let other = node.tenant("other").await;
    for tenant in [&shop, &other] {
        tenant
            .deploy(Deploy::new("private", &guests::constant("1")))
            .await;
    }
    let staff = Provider::start().await;
    let guest = Provider::start().await;
    call(&shop, &staff.good_token(0))
        .await
        .expect_error(Unauthorized, &["issuer", &staff.server.url, "shop-api"]);
    let owner = Orama::for_tenant(&shop);
    for (name, service) in [("staff", &staff), ("guest", &guest)] {
        owner
            .ok(&[
                "auth",
                "issuers",
                "add",
                name,
                &service.server.url,
                "--audience",
                "shop-api",
            ])
            .await;
    }
    let mistyped =
        json!({"name": "x", "issuer": format!("{}/realm", staff.server.url), "audience": "a"});
    let mistyped = shop.json(Method::PUT, "/v1/auth/issuers", &mistyped).await;
    mistyped.expect_error(ValidationFailed, &["openid-configuration returned 500"]);

    // If the keys cannot be fetched, the error is 503 rather than 401.
    guest.published.store(2, Ordering::Relaxed);
    call(&shop, &guest.good_token(0))
        .await
        .expect_error(ServiceUnavailable, &["guest"]);
    guest.published.store(0, Ordering::Relaxed);

    let token = staff.good_token(0);
    call(&shop, &token).await.expect(200);
    call(&other, &token)
        .await
        .expect_error(Unauthorized, &["issuer"]);
    let user = shop.with_credential(&token);
    user.get("/v1/push/devices")
        .await
        .expect_error(Unauthorized, &["?namespace="]);
    user.get("/v1/push/devices?namespace=shop")
        .await
        .expect(200);
    user.get("/v1/functions?namespace=shop").await.expect(403);

    let now = Timestamp::now().secs();
    let none = Value::Null;
    for (header, claims, words) in [
        (json!({"alg": "none"}), json!({}), "ES256"),
        (json!({"alg": "HS256"}), json!({}), "ES256"),
        (json!({"alg": "RS256"}), json!({}), "no key"),
        (json!({"crit": ["b64"]}), json!({}), "ES256"),
        (json!({}), json!({"aud": "elsewhere"}), "audience"),
        (json!({}), json!({"aud": null}), "audience"),
        (json!({}), json!({"exp": now - 120}), "expired"),
        (json!({}), json!({"exp": null}), "exp"),
        (json!({}), json!({"nbf": now + 3600}), "not valid yet"),
        (json!({}), json!({"nbf": "2099-01-01"}), "nbf"),
        (
            json!({}),
            json!({"more": "x".repeat(25_000)}),
            "the limit is 32768",
        ),
        (
            json!({}),
            json!({"iss": guest.server.url.clone() + "/more"}),
            "issuer",
        ),
    ] {
        call(&shop, &staff.token(0, &header, &claims))
            .await
            .expect_error(Unauthorized, &[words]);
    }
    let forged = staff.token(1, &json!({"kid": "0"}), &none);
    call(&shop, &forged)
        .await
        .expect_error(Unauthorized, &["signature"]);

    // Microsoft Entra ID lists up to 200 groups.
    let groups = json!({"groups": vec!["0e129f5b-6b0a-4944-982d-f776045632af"; 200]});
    let large = staff.token(0, &none, &groups);
    call(&shop, &large).await.expect(200);
    let without_kid = |key| staff.token(key, &json!({"kid": null}), &none);
    call(&shop, &without_kid(0)).await.expect(200);

    owner.ok(&["pubsub", "allow", "inbox:{user}"]).await;
    let listen = async |token: &str| {
        let path = format!("/v1/pubsub/ws?namespace=shop&topic=inbox:staff%7C7&token={token}");
        Socket::at(&node.url(), &path).await.unwrap()
    };
    let mut socket = listen(&token).await;
    socket
        .send(json!({"__orama": "auth.refresh", "jwt": staff.good_token(0)}).to_string())
        .await;
    assert_eq!(socket.json().await["subject"], "staff|7");
    let mut not_renewed = listen(&large).await;
    let expired = staff.token(0, &none, &json!({"exp": now - 120}));
    assert_eq!(listen(&expired).await.next().await, Err(Some(4401)));

    // The provider rotates its key. Unknown keys cause at most one JWKS fetch every five seconds.
    staff.published.store(1, Ordering::Relaxed);
    staff.server.take();
    let began = Instant::now();
    let rotated_token = staff.good_token(1);
    while call(&shop, &without_kid(1)).await.status != 200 {
        assert!(began.elapsed() < PATIENCE);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    call(&shop, &rotated_token).await.expect(200);
    for _ in 0..10 {
        call(&shop, &token)
            .await
            .expect_error(Unauthorized, &["no key"]);
    }
    let fetches = staff.server.take().len() as u64;
    assert!(fetches <= 1 + began.elapsed().as_secs() / 5, "{fetches}");
    // These sockets are closed, because their tokens were signed with the withdrawn key.
    for socket in [&mut socket, &mut not_renewed] {
        assert_eq!(socket.next().await, Err(Some(4403)));
    }

    // User 7 of one issuer is not user 7 of the other.
    for (token, subject) in [
        (&rotated_token, "staff|7"),
        (&guest.good_token(0), "guest|7"),
    ] {
        let identity = shop
            .with_credential(token)
            .get("/v1/auth/whoami?namespace=shop")
            .await
            .expect(200)
            .json();
        assert_eq!(
            (&identity["subject"], &identity["namespace"]),
            (&json!(subject), &json!("shop"))
        );
    }

    let connect = async |token: &str| {
        let path = format!("/v1/functions/private/ws?namespace=shop&token={token}");
        let mut socket = Socket::at(&node.url(), &path).await.unwrap();
        assert!(socket.exchange("").await.contains("success"));
        socket
    };
    let mut guest_socket = connect(&guest.good_token(0)).await;
    let staff_sockets = [listen(&rotated_token).await, connect(&rotated_token).await];
    owner.ok(&["auth", "issuers", "remove", "staff"]).await;
    call(&shop, &rotated_token).await.expect(401);
    for mut socket in staff_sockets {
        assert_eq!(socket.next().await, Err(Some(4403)));
    }
    assert!(guest_socket.exchange("").await.contains("success"));

    // Test the default access tokens of Keycloak, Cognito and Clerk. Changing the provider's settings closes the
    // sockets whose tokens no longer match.
    let add = async |name: &str, audience: &str, claim: &str| {
        let words = [
            "auth",
            "issuers",
            "add",
            name,
            &guest.server.url,
            "--audience",
            audience,
            "--audience-claim",
            claim,
        ];
        owner.ok(&words).await;
    };
    let keycloak = guest.token(0, &none, &json!({"aud": "account", "azp": "shop"}));
    call(&shop, &keycloak).await.expect_error(
        Unauthorized,
        &[
            "`aud` is compared",
            &guest.server.url,
            r#"aud "account", azp "shop""#,
        ],
    );
    for (claim, audience, aud) in [
        ("azp", "shop", json!("account")),
        ("client_id", "shop", Value::Null),
        ("azp", "https://shop.example", Value::Null),
    ] {
        add("guest", audience, claim).await;
        assert_eq!(guest_socket.next().await, Err(Some(4403)));
        guest_socket = connect(&guest.token(0, &none, &json!({"aud": aud, claim: audience}))).await;
        let other_client = guest.token(0, &none, &json!({"aud": audience, claim: "other"}));
        call(&shop, &other_client)
            .await
            .expect_error(Unauthorized, &["audience", claim]);
    }
    // Renaming the provider changes the token's subject, so the socket is closed.
    add("renamed", "https://shop.example", "azp").await;
    owner.ok(&["auth", "issuers", "remove", "guest"]).await;
    assert_eq!(guest_socket.next().await, Err(Some(4403)));
}

#[tokio::test(flavor = "multi_thread")]
async fn socket_token_refresh_fetches_unknown_provider_keys() {
    let builder = Node::builder().arg("--egress-allow").arg("127.0.0.1");
    let (node, staff) = tokio::join!(builder.start(), Provider::start());
    let shop = node.tenant("shop").await;
    let issuer = json!({"name": "staff", "issuer": staff.server.url, "audience": "shop-api"});
    shop.json(Method::PUT, "/v1/auth/issuers", &issuer)
        .await
        .expect(200);
    Orama::for_tenant(&shop)
        .ok(&["pubsub", "allow", "news"])
        .await;
    // Connect with a namespace-issued token for the same subject, so that the provider's keys are not fetched yet.
    let namespace_token = shop
        .json(
            Method::POST,
            "/v1/auth/tokens",
            &json!({"subject": "staff|7"}),
        )
        .await
        .json();
    let path = format!(
        "/v1/pubsub/ws?topic=news&token={}",
        namespace_token["access_token"].as_str().unwrap()
    );
    let mut socket = Socket::at(&node.url(), &path).await.unwrap();
    socket
        .send(json!({"__orama": "auth.refresh", "jwt": staff.good_token(0)}).to_string())
        .await;
    assert_eq!(socket.json().await["ok"], true);
    // The socket now uses the provider's token, so removing the provider closes it.
    shop.call(Method::DELETE, "/v1/auth/issuers/staff", "")
        .await
        .expect(200);
    assert_eq!(socket.next().await, Err(Some(4403)));
}
