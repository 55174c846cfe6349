//! Sign-in with wallets that the test makes, on a real node.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use k256::ecdsa::SigningKey;
use orama_proto::error::ErrorCode::{Forbidden, Unauthorized, ValidationFailed};
use orama_tests::{Deploy, Node, Orama, Reply, eventually, guests};
use reqwest::Method;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};
use sha3::{Digest, Keccak256};

enum Wallet {
    Ethereum(SigningKey),
    Solana(Ed25519KeyPair),
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Wallet {
    fn ethereum(seed: u8) -> Self {
        Self::Ethereum(SigningKey::from_slice(&[seed; 32]).unwrap())
    }

    fn address(&self) -> String {
        match self {
            Self::Ethereum(key) => {
                let point = key.verifying_key().to_sec1_point(false);
                format!(
                    "0x{}",
                    hex(&Keccak256::digest(&point.as_bytes()[1..])[12..])
                )
            }
            Self::Solana(pair) => bs58::encode(pair.public_key()).into_string(),
        }
    }

    fn sign(&self, text: &str) -> String {
        match self {
            Self::Ethereum(key) => {
                let hash = Keccak256::digest(format!(
                    "\x19Ethereum Signed Message:\n{}{text}",
                    text.len()
                ));
                let (signature, recovery) = key.sign_prehash_recoverable(&hash);
                format!(
                    "0x{}{:x}",
                    hex(&signature.to_bytes()),
                    27 + recovery.to_byte()
                )
            }
            Self::Solana(pair) => STANDARD.encode(pair.sign(text.as_bytes())),
        }
    }

    async fn challenge(&self, node: &Node, namespace: &str) -> Reply {
        post(
            node,
            "challenge",
            &json!({"wallet": self.address(), "namespace": namespace}),
        )
        .await
    }

    /// The body that first-generation clients send to `verify`.
    async fn signed_nonce(&self, node: &Node) -> Value {
        let nonce = text(
            &self.challenge(node, "shop").await.expect(200).json(),
            "nonce",
        );
        json!({"wallet": self.address(), "signature": self.sign(&nonce), "nonce": nonce, "namespace": "shop"})
    }

    /// The body that second-generation clients send, with `from` replaced by `to` in the message.
    async fn signed_message(&self, node: &Node, from: &str, to: &str) -> Value {
        let message = text(
            &self.challenge(node, "shop").await.expect(200).json(),
            "message",
        );
        assert!(message.contains(from), "{message}");
        let message = message.replace(from, to);
        json!({"signature": self.sign(&message), "message": message})
    }

    async fn sign_in(&self, node: &Node) -> Value {
        post(node, "verify", &self.signed_message(node, "", "").await)
            .await
            .expect(200)
            .json()
    }
}

fn text(object: &Value, field: &str) -> String {
    object[field]
        .as_str()
        .unwrap_or_else(|| panic!("{field}: {object}"))
        .to_owned()
}

async fn post(node: &Node, endpoint: &str, body: &Value) -> Reply {
    node.anonymous(
        Method::POST,
        &format!("/v1/auth/{endpoint}"),
        body.to_string(),
    )
    .await
}

async fn refresh(node: &Node, session: &Value) -> Reply {
    post(
        node,
        "refresh",
        &json!({"refresh_token": session["refresh_token"]}),
    )
    .await
}

fn claims(session: &Value) -> Value {
    let token = text(session, "access_token");
    let payload =
        base64::engine::general_purpose::URL_SAFE_NO_PAD.decode(token.split('.').nth(1).unwrap());
    serde_json::from_slice::<Value>(&payload.unwrap()).unwrap()["custom"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn wallet_sign_in_works_only_when_enabled() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let other = node.tenant("other").await;
    shop.deploy(Deploy::new("private", &guests::constant("1")))
        .await;
    let ada = Wallet::ethereum(1);
    let bob = Wallet::ethereum(2);
    let solana = Wallet::Solana(Ed25519KeyPair::from_seed_unchecked(&[3; 32]).unwrap());
    for namespace in ["shop", "nowhere"] {
        ada.challenge(&node, namespace)
            .await
            .expect_error(Forbidden, &["orama auth wallets on"]);
    }
    let owner = Orama::for_tenant(&shop);
    let unnamed = owner.run(&["auth", "wallets", "on"]).await.expect_code(1);
    assert!(unnamed.stderr.contains("--any-site"), "{}", unnamed.all());
    owner.ok(&["auth", "wallets", "on", "--any-site"]).await;
    Orama::for_tenant(&other)
        .ok(&["auth", "wallets", "on", "--any-site"])
        .await;

    for wallet in [&ada, &solana] {
        for (endpoint, signed) in [
            ("verify", wallet.signed_nonce(&node).await),
            ("api-key", wallet.signed_message(&node, "", "").await),
        ] {
            let session = post(&node, endpoint, &signed).await.expect(200).json();
            // The `api_key` field holds the end user's token.
            let user = shop.with_credential(&text(&session, "api_key"));
            assert_eq!(user.whoami().await.subject, Some(wallet.address()));
            user.invoke("private", "").await.expect(200);
            user.get("/v1/functions").await.expect(403);
            post(&node, endpoint, &signed)
                .await
                .expect_error(Unauthorized, &["used before"]);
        }
    }

    // Sign-In With Solana needs no field but the nonce.
    let nonce = text(&solana.challenge(&node, "shop").await.json(), "nonce");
    let message = format!(
        "shop.example wants you to sign in with your Solana account:\n{}\n\nNonce: {nonce}",
        solana.address()
    );
    let minimal =
        json!({"signature": solana.sign(&message), "message": message, "namespace": "shop"});
    post(&node, "verify", &minimal).await.expect(200);
    for (wallet, chain_id, expected_chain) in [
        (&ada, Value::Null, Some("1")),
        (&ada, json!(137), Some("137")),
        (&ada, json!("137"), Some("137")),
        (&ada, json!("0x89"), Some("137")),
        (&ada, json!("devnet"), None),
        (&solana, Value::Null, Some("mainnet")),
        (&solana, json!("devnet"), Some("devnet")),
        (&solana, json!("solana:testnet"), Some("testnet")),
        (&solana, json!("devnet\nNonce: 1"), None),
    ] {
        let request =
            json!({"wallet": wallet.address(), "namespace": "shop", "chain_id": chain_id});
        let challenge = post(&node, "challenge", &request).await;
        let Some(expected_chain) = expected_chain else {
            challenge.expect_error(ValidationFailed, &["chain_id"]);
            continue;
        };
        let message = text(&challenge.expect(200).json(), "message");
        assert!(
            message.contains(&format!("\nChain ID: {expected_chain}\n")),
            "{message}"
        );
        let signed = json!({"signature": wallet.sign(&message), "message": message});
        post(&node, "verify", &signed).await.expect(200);
    }

    let valid_request = ada.signed_nonce(&node).await;
    let bobs_signature = bob.sign(&text(&valid_request, "nonce"));
    for (change, code, words) in [
        (
            json!({"signature": bobs_signature}),
            Unauthorized,
            "signature",
        ),
        (json!({"signature": "0x00"}), Unauthorized, "signature"),
        (
            json!({"signature": bobs_signature, "wallet": bob.address()}),
            Unauthorized,
            "not issued for",
        ),
        (
            json!({"namespace": "other"}),
            Unauthorized,
            "not issued for",
        ),
        (
            json!({"nonce": "0".repeat(64)}),
            Unauthorized,
            "not issued for",
        ),
        (json!({"wallet": "shop"}), ValidationFailed, "address"),
        (json!({"message": "hello"}), ValidationFailed, "EIP-4361"),
    ] {
        let mut wrong = valid_request.clone();
        wrong
            .as_object_mut()
            .unwrap()
            .extend(change.as_object().unwrap().clone());
        post(&node, "verify", &wrong)
            .await
            .expect_error(code, &[words]);
    }
    // Failed attempts do not consume the nonce. Of two concurrent valid attempts, exactly one succeeds.
    let (one, two) = tokio::join!(
        post(&node, "verify", &valid_request),
        post(&node, "verify", &valid_request)
    );
    assert_eq!(one.status + two.status, 200 + 401, "{one:?} {two:?}");

    owner
        .ok(&["auth", "wallets", "on", "--domain", "shop.example"])
        .await;
    let session = ada.sign_in(&node).await;
    for (wrong, words) in [
        (ada.signed_nonce(&node).await, "bare nonce"),
        (
            ada.signed_message(&node, "shop.example", "other.example")
                .await,
            "names a site",
        ),
        (
            ada.signed_message(
                &node,
                "Expiration Time: 2",
                "Expiration Time: 2000-01-01T00:00:00Z\nRequest ID: ",
            )
            .await,
            "expired",
        ),
        (
            ada.signed_message(&node, "Expiration Time", "Not Before")
                .await,
            "not valid yet",
        ),
    ] {
        post(&node, "verify", &wrong)
            .await
            .expect_error(Unauthorized, &[words]);
    }
    owner.ok(&["auth", "wallets", "off"]).await;
    refresh(&node, &session).await.expect(403);
}

#[tokio::test(flavor = "multi_thread")]
async fn refresh_tokens_rotate_and_reuse_revokes_the_session() {
    let mut node = Node::start().await;
    let shop = node.tenant("shop").await;
    Orama::for_tenant(&shop)
        .ok(&["auth", "wallets", "on", "--any-site"])
        .await;
    let ada = Wallet::ethereum(1);
    let bob = Wallet::ethereum(2);
    let first = ada.sign_in(&node).await;
    assert_eq!(claims(&first), json!({}));

    // The claims provider echoes its input, and is invoked at each refresh.
    let provider = |module: &[u8]| {
        Deploy::new("auth-claims-provider", module).metadata("is_internal", json!(true))
    };
    shop.deploy(provider(&guests::echo())).await;
    let second = refresh(&node, &first).await.expect(200).json();
    assert_eq!(
        claims(&second),
        json!({"wallet": ada.address(), "namespace": "shop"})
    );
    // Its failure issues no token, and uses up neither the nonce nor the refresh token.
    let signed = bob.signed_nonce(&node).await;
    let rejects = r#"import { fail } from "orama"; export default () => fail(403, "banned");"#;
    for (module, status) in [
        (guests::constant("no JSON"), 503),
        (guests::constant(r#"{"banned": true}"#), 503),
        (guests::endless(), 503),
        (guests::script(rejects), 403),
    ] {
        shop.deploy(provider(&module)).await;
        assert_ne!(refresh(&node, &second).await.status, 200);
        eventually(async || {
            let reply = post(&node, "verify", &signed).await;
            assert!(reply.text().contains("auth-claims-provider"), "{reply:?}");
            (reply.status == status)
                .then_some(())
                .ok_or(format!("{reply:?}"))
        })
        .await;
    }
    let sql = json!({"sql": "SELECT max(generation) AS n FROM orama_wallet_sessions"});
    let generations = shop.json(Method::POST, "/v1/rqlite/query", &sql).await;
    assert_eq!(generations.json()["items"][0]["n"], 1);
    shop.deploy(provider(&guests::constant("null"))).await;
    post(&node, "verify", &signed).await.expect(200);
    node.crash_and_restart().await;
    let third = refresh(&node, &second).await.expect(200).json();
    assert_eq!(claims(&third), json!({}));

    let laptop = ada.sign_in(&node).await;
    let phone = ada.sign_in(&node).await;
    let bobs_session = bob.sign_in(&node).await;
    refresh(&node, &first)
        .await
        .expect_error(Unauthorized, &["used before"]);
    refresh(&node, &third)
        .await
        .expect_error(Unauthorized, &["invalid or expired"]);
    let guessed = json!({"refresh_token": text(&laptop, "refresh_token").replace("_0_", "_1_")});
    refresh(&node, &guessed).await.expect(401);
    let laptop = refresh(&node, &laptop).await.expect(200).json();

    // Two tabs refresh at once, or a client retries after a lost response: both get the same next token.
    let tab = ada.sign_in(&node).await;
    let (first_tab, second_tab) = tokio::join!(refresh(&node, &tab), refresh(&node, &tab));
    let first_tab = first_tab.expect(200).json();
    let second_tab = second_tab.expect(200).json();
    assert_eq!(first_tab["refresh_token"], second_tab["refresh_token"]);
    let newest = refresh(&node, &second_tab).await.expect(200).json();
    // The grace period is 30 s, and a retry does not extend it.
    let age_by = async |seconds: u32| {
        let sql = format!("UPDATE orama_wallet_sessions SET expires_at = expires_at - {seconds}");
        shop.json(Method::POST, "/v1/rqlite/exec", &json!({"sql": sql}))
            .await
            .expect(200);
    };
    age_by(15).await;
    refresh(&node, &second_tab).await.expect(200);
    age_by(15).await;
    refresh(&node, &second_tab)
        .await
        .expect_error(Unauthorized, &["used before"]);
    refresh(&node, &newest).await.expect(401);

    // A logout revokes the session, and the sign-in's signature cannot be replayed to get a new session.
    let signed = ada.signed_nonce(&node).await;
    let previous = post(&node, "verify", &signed).await.expect(200).json();
    let tablet = refresh(&node, &previous).await.expect(200).json();
    post(
        &node,
        "logout",
        &json!({"refresh_token": tablet["refresh_token"]}),
    )
    .await
    .expect(200);
    refresh(&node, &previous).await.expect(401);
    refresh(&node, &tablet).await.expect(401);
    post(&node, "verify", &signed).await.expect(401);

    let all_sessions = json!({"all": true});
    post(&node, "logout", &all_sessions).await.expect(401);
    let user = shop.with_credential(&text(&phone, "access_token"));
    user.json(Method::POST, "/v1/auth/logout", &all_sessions)
        .await
        .expect(200);
    for revoked in [laptop, phone] {
        refresh(&node, &revoked).await.expect(401);
    }
    let bobs_session = refresh(&node, &bobs_session).await.expect(200).json();

    // A later sign-in deletes the rows of expired sessions.
    let age = json!({"sql": "UPDATE orama_wallet_sessions SET expires_at = 1"});
    shop.json(Method::POST, "/v1/rqlite/exec", &age)
        .await
        .expect(200);
    refresh(&node, &bobs_session).await.expect(401);
    bob.sign_in(&node).await;
    let rows = json!({"sql": "SELECT wallet FROM orama_wallet_sessions"});
    let rows = shop
        .json(Method::POST, "/v1/rqlite/query", &rows)
        .await
        .json();
    assert_eq!(rows["items"], json!([{"wallet": bob.address()}]));
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_survive_a_routine_rotation_but_no_retirement_or_revocation() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    shop.json(Method::PUT, "/v1/auth/wallets", &json!({"enabled": true}))
        .await
        .expect_error(ValidationFailed, &["--domain", "--any-site"]);
    let enabled = json!({"enabled": true, "any_site": true});
    shop.json(Method::PUT, "/v1/auth/wallets", &enabled)
        .await
        .expect(200);
    let refresh = async |session: &Value| {
        let body = json!({"refresh_token": session["refresh_token"]});
        post(&node, "refresh", &body).await
    };
    let rotate = async |retire_after: u64| {
        let body = json!({"kind": "tokens", "retire_after": retire_after});
        let path = "/v1/admin/signing-keys/rotate";
        node.admin(Method::POST, path, Some(body)).await.expect(200);
    };
    let wallet = Wallet::ethereum(1);
    let session = wallet.sign_in(&node).await;
    rotate(3600).await;
    let session = refresh(&session).await.expect(200).json();
    rotate(0).await;
    refresh(&session)
        .await
        .expect_error(Unauthorized, &["refresh token"]);

    let session = wallet.sign_in(&node).await;
    shop.call(Method::POST, "/v1/auth/revoke-tokens", "")
        .await
        .expect(200);
    refresh(&session)
        .await
        .expect_error(Unauthorized, &["refresh token"]);
    refresh(&wallet.sign_in(&node).await).await.expect(200);
}
