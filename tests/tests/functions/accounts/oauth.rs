//! Sign-in with Google and GitHub, against a mock of their token and user endpoints.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use orama_tests::{RecordedRequest, Reply};
use reqwest::Url;
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

use super::app::{App, credentials, text};

pub const REDIRECT_URL: &str = "http://localhost/signed-in";

fn parameters(query: &str) -> BTreeMap<String, String> {
    let url = Url::parse(&format!("http://localhost/?{query}")).unwrap();
    url.query_pairs().into_owned().collect()
}

fn decode(token: &str) -> Value {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token).unwrap()).unwrap()
}

/// The mock keeps no state: a code, which also serves as the access token, encodes the user and the PKCE challenge.
pub fn provider(request: &RecordedRequest) -> (u16, String) {
    let redeem = |name: &str, error_status: u16| {
        assert_eq!(request.header("accept"), "application/json");
        assert!(
            request
                .header("content-type")
                .starts_with("application/x-www-form-urlencoded")
        );
        let form = parameters(&request.body);
        assert_eq!(form["grant_type"], "authorization_code");
        assert_eq!(form["client_id"], format!("{name}-id"));
        assert_eq!(form["client_secret"], format!("{name}-secret"));
        assert_eq!(form["redirect_uri"], REDIRECT_URL);
        let challenge = URL_SAFE_NO_PAD.encode(digest(&SHA256, form["code_verifier"].as_bytes()));
        if decode(&form["code"])["challenge"] == challenge {
            (200, json!({"access_token": form["code"]}))
        } else {
            (error_status, json!({"error": "invalid_grant"}))
        }
    };
    let user = || {
        decode(
            request
                .header("authorization")
                .strip_prefix("Bearer ")
                .unwrap(),
        )
    };
    let (status, body) = match request.line.split('?').next().unwrap() {
        "POST /token" => redeem("google", 400),
        "POST /login/oauth/access_token" => redeem("github", 200),
        "GET /v1/userinfo" => (200, user()),
        "GET /user" => (
            200,
            json!({"id": text(&user(), "sub").parse::<u64>().unwrap()}),
        ),
        "GET /user/emails" => {
            let other = json!({"email": "other@example.com", "primary": false, "verified": true});
            let user = user();
            let primary = json!({"email": user["email"], "primary": true, "verified": user["email_verified"]});
            (200, json!([other, primary]))
        }
        other => panic!("unexpected request {other}"),
    };
    (status, body.to_string())
}

pub fn verified(id: u32, email: &str) -> Value {
    json!({"sub": id.to_string(), "email": email, "email_verified": true})
}

/// A user of Google Workspace.
pub fn employee(id: u32, email: &str) -> Value {
    let mut user = verified(id, email);
    user["hd"] = json!(email.split_once('@').unwrap().1);
    user
}

/// Starts a sign-in and consents as `user`. Returns the body for `/oauth/finish`.
async fn authorize(app: &App, provider: &str, mut user: Value) -> Value {
    let started = app
        .post("/oauth/start", json!({"provider": provider}))
        .await
        .expect(200)
        .json();
    let url = text(&started, "url");
    let verifier = text(&started, "verifier");
    assert!(!url.contains(verifier));
    let query = parameters(url.split_once('?').unwrap().1);
    assert_eq!(query["client_id"], format!("{provider}-id"));
    assert_eq!(query["redirect_uri"], REDIRECT_URL);
    assert_eq!(query["response_type"], "code");
    assert_eq!(query["code_challenge_method"], "S256");
    user["challenge"] = json!(query["code_challenge"]);
    let code = URL_SAFE_NO_PAD.encode(user.to_string());
    json!({"code": code, "state": query["state"], "verifier": verifier})
}

pub async fn sign_in_as(app: &App, login: &Value, provider: &str, user: Value) -> Reply {
    let body = authorize(app, provider, user).await;
    app.post_as(login, "/oauth/finish", body).await
}

pub async fn sign_in(app: &App, provider: &str, user: Value) -> Reply {
    sign_in_as(app, &Value::Null, provider, user).await
}

pub async fn providers_sign_users_in(app: &App) {
    let first = sign_in(app, "google", verified(1, "Gus@gmail.com"))
        .await
        .expect(200)
        .json();
    let profile = json!({"email": "gus@gmail.com", "confirmed": true});
    assert_eq!(app.me(&first).await.json(), profile);
    app.renew(&first).await.expect(200);
    for password in ["", "correct horse"] {
        let body = json!({"email": "gus@gmail.com", "password": password});
        app.post("/login", body).await.expect(401);
    }
    // A returning user is identified by the provider's ID. Linking a second provider requires being logged in.
    let subject = app.subject(&first).await;
    let github = verified(2, "gus@gmail.com");
    sign_in(app, "github", github.clone()).await.expect(409);
    sign_in_as(app, &first, "github", github.clone())
        .await
        .expect(200);
    for (provider, user) in [("google", verified(1, "new@gmail.com")), ("github", github)] {
        let again = sign_in(app, provider, user).await.expect(200).json();
        assert_eq!(app.subject(&again).await, subject);
    }
    app.email("gus@gmail.com", "sign-in method added").await;
    let same_id = sign_in(app, "github", verified(1, "hal@example.com"))
        .await
        .expect(200)
        .json();
    assert_ne!(app.subject(&same_id).await, subject);

    // Without a password, only a recent sign-in can delete the account.
    app.exec("UPDATE sessions SET began = began - 600").await;
    let stale = app.renew(&same_id).await.expect(200).json();
    app.post_as(&stale, "/delete", json!({})).await.expect(401);
    app.post_as(&first, "/delete", json!({})).await.expect(200);
    let returned = sign_in(app, "google", verified(1, "gus@gmail.com"))
        .await
        .expect(200)
        .json();
    assert_ne!(app.subject(&returned).await, subject);
}

pub async fn sign_in_must_finish_in_the_same_browser(app: &App) {
    for provider in ["", "constructor", "Google"] {
        app.post("/oauth/start", json!({"provider": provider}))
            .await
            .expect(400);
    }
    for (provider, other) in [("google", "github"), ("github", "google")] {
        let finish_body = authorize(
            app,
            provider,
            verified(3, &format!("ida.{provider}@gmail.com")),
        )
        .await;
        let foreign = authorize(app, provider, verified(4, "jo@gmail.com")).await;
        let other_state = json!(text(&finish_body, "state").replace(provider, other));
        for (field, value, error) in [
            ("state", &foreign["state"], "not started in this browser"),
            ("state", &other_state, "not started in this browser"),
            ("verifier", &Value::Null, "not started in this browser"),
            ("code", &foreign["code"], "the provider rejected"),
        ] {
            let mut body = finish_body.clone();
            body[field] = value.clone();
            let reply = app.post("/oauth/finish", body).await.expect(400);
            assert!(reply.text().contains(error), "{}", reply.text());
        }
        app.post("/oauth/finish", finish_body).await.expect(200);
    }
}

pub async fn linking_needs_a_verified_address(app: &App) {
    let email = "kim@gmail.com";
    let unconfirmed = app.sign_up(email).await;
    for provider in ["google", "github"] {
        let unverified = json!({"sub": "5", "email": email, "email_verified": false});
        sign_in(app, provider, unverified).await.expect(403);
        // The lowercase form of the Kelvin sign is `k`.
        sign_in(app, provider, verified(5, "\u{212a}im@gmail.com"))
            .await
            .expect(403);
        // Do not link to an unconfirmed account: someone else may have created it and know its password.
        sign_in(app, provider, verified(5, email)).await.expect(409);
    }
    // The owner of the address claims the account with a reset, which locks the other party out.
    app.post("/forgot", json!({"email": email}))
        .await
        .expect(200);
    let reset = json!({"code": app.code(email, "reset").await, "password": "battery staple"});
    app.post("/reset", reset).await.expect(200);
    sign_in(app, "google", verified(5, email)).await.expect(200);
    app.renew(&unconfirmed).await.expect(401);
    app.post("/login", credentials(email)).await.expect(401);

    // A logged-in user can link a provider, and the password keeps working.
    let email = "lee@example.com";
    let lee = app.sign_up(email).await;
    sign_in_as(app, &unconfirmed, "github", verified(6, email))
        .await
        .expect(409);
    sign_in_as(app, &lee, "github", verified(6, email))
        .await
        .expect(200);
    assert_eq!(
        app.me(&app.log_in(email).await).await.json()["confirmed"],
        false
    );
    app.post_as(
        &lee,
        "/confirm",
        json!({"code": app.code(email, "confirm").await}),
    )
    .await
    .expect(200);
    // Google's verification is trusted only for addresses that it hosts: Gmail, or a domain in the `hd` claim.
    let mut user = verified(7, email);
    sign_in(app, "google", user.clone()).await.expect(409);
    user["hd"] = json!("example.com");
    let linked = sign_in(app, "google", user).await.expect(200).json();
    assert_eq!(app.subject(&linked).await, app.subject(&lee).await);
}

pub async fn a_reset_locks_out_an_earlier_owner_of_the_address(app: &App) {
    for (provider, id, confirms_first) in [("google", 20, false), ("github", 30, true)] {
        let email = &format!("owner{id}@example.com");
        let earlier_owner = sign_in(app, provider, verified(id, email))
            .await
            .expect(200)
            .json();
        assert_eq!(app.me(&earlier_owner).await.json()["confirmed"], false);
        let code = app.code(email, "confirm").await;
        if confirms_first {
            app.post("/confirm", json!({"code": code}))
                .await
                .expect(200);
        }
        let reset = async || {
            app.post("/forgot", json!({"email": email}))
                .await
                .expect(200);
            let body =
                json!({"code": app.code(email, "reset").await, "password": "battery staple"});
            app.post("/reset", body).await.expect(200).json()
        };
        let owner = reset().await;
        sign_in(app, provider, verified(id, email))
            .await
            .expect(409);
        app.renew(&earlier_owner).await.expect(401);
        // A provider that the owner links afterwards survives the next reset.
        let owner_identity = verified(id + 1, email);
        sign_in_as(app, &owner, provider, owner_identity.clone())
            .await
            .expect(200);
        reset().await;
        sign_in(app, provider, owner_identity).await.expect(200);
    }
}

pub async fn a_link_during_a_reset_does_not_survive_it(app: &App) {
    for id in 170..174 {
        let email = &format!("owner{id}@example.com");
        let github = verified(id, email);
        let earlier_owner = sign_in(app, "github", github.clone())
            .await
            .expect(200)
            .json();
        let finish = authorize(app, "github", github.clone()).await;
        let reset = app.reset_request(email, "battery staple").await;
        let is_reset = AtomicBool::new(false);
        let keep_linking = async || {
            while !is_reset.load(Ordering::SeqCst) {
                app.post_as(&earlier_owner, "/oauth/finish", finish.clone())
                    .await;
            }
        };
        let owner_resets = async {
            app.post("/reset", reset).await.expect(200);
            is_reset.store(true, Ordering::SeqCst);
        };
        tokio::join!(
            keep_linking(),
            keep_linking(),
            keep_linking(),
            keep_linking(),
            owner_resets
        );
        sign_in(app, "github", github).await.expect(409);
    }
}
