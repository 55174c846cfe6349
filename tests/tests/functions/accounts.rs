//! The `accounts` template. The same black-box scenarios run against its Go and TypeScript versions.

mod addresses;
mod app;
mod imports;
mod mail;
mod mail_service;
mod oauth;
mod sequences;
mod upgrade;

use orama_tests::{Deploy, Node, Orama, guests};
use serde_json::{Value, json};

use app::{App, PASSWORD, credentials, text};
use mail_service::Outage;

/// Returns the subject of its caller's token.
const CALLER: &str = r#"(module
    (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
    (import "env" "get_caller_jwt_subject" (func $caller (result i64)))
    (memory (export "memory") 1)
    (func (export "orama_alloc") (param i32) (result i32) (i32.const 1024))
    (func (export "_start") (local $found i64)
        (local.set $found (call $caller))
        (i32.store (i32.const 0) (i32.wrap_i64 (i64.shr_u (local.get $found) (i64.const 32))))
        (i32.store (i32.const 4) (i32.wrap_i64 (local.get $found)))
        (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#;

#[tokio::test(flavor = "multi_thread")]
async fn the_template_works_in_typescript() {
    scenarios("ts").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn the_template_works_in_go() {
    scenarios("go").await;
}

async fn scenarios(language: &str) {
    let builder = Node::builder().env("ORAMA_EGRESS_ALLOW", "127.0.0.1/32");
    let node = builder.start().await;
    let app = App::create(node.tenant("club").await, language).await;
    codes_are_logged_only_on_request(&app).await;
    app.connect_services().await;
    // Run this scenario early, so that its email's retry delay elapses during the other scenarios.
    mail_outage_does_not_change_responses(&app).await;
    users_sign_up_and_confirm(&app).await;
    bad_input_is_rejected(&app).await;
    refresh_tokens_rotate(&app).await;
    a_reset_unlocks_and_revokes(&app).await;
    a_password_change_needs_the_password(&app).await;
    new_user_inherits_nothing_from_a_deleted_user(&app).await;
    // Before the restore, which could otherwise undo the code that the email's retry stores.
    let code = app.code("outage@example.com", "confirm").await;
    app.post("/confirm", json!({"code": code}))
        .await
        .expect(200);
    restore_does_not_reuse_user_ids(&app).await;
    oauth::providers_sign_users_in(&app).await;
    oauth::sign_in_must_finish_in_the_same_browser(&app).await;
    oauth::linking_needs_a_verified_address(&app).await;
    oauth::a_reset_locks_out_an_earlier_owner_of_the_address(&app).await;
    let logs = app.logs_with("the mail service returned 503").await;
    // Only the code of the first scenario was logged, although the mail service quotes emails in its errors.
    assert_eq!(logs.matches("Your code is").count(), 1, "{logs}");

    // The deadline of this email and its retry delay elapse during the next scenarios.
    let hung_request = mail::service_hangs(&app).await;
    a_confirmation_locks_out_the_stranger_who_signed_up(&app).await;
    mail::undelivered_emails_do_not_use_up_the_limit(&app).await;
    mail::hung_attempts_do_not_use_up_the_limit(&app).await;
    oauth::a_link_during_a_reset_does_not_survive_it(&app).await;
    a_service_binding_reaches_the_routes(&app).await;
    mail::a_retry_keeps_the_delivered_code(&app).await;
    addresses::a_user_changes_the_address(&app).await;
    addresses::a_reset_cancels_a_change_of_address(&app).await;
    addresses::a_user_logs_out_everywhere(&app).await;
    addresses::adding_a_password_keeps_github(&app).await;
    addresses::a_reassigned_address_opens_no_old_account(&app).await;
    addresses::a_second_identity_is_not_linked_automatically(&app).await;
    imports::addresses_compare_without_case(&app).await;
    imports::supabase_users_log_in(&app).await;
    upgrade::an_old_database_is_migrated(&app, node.tenant("old").await).await;
    upgrade::sessions_and_ids_are_kept(&app, node.tenant("recent").await).await;
    // From here on, `people` no longer has the template's schema.
    imports::replacing_people_gives_away_no_account(&app).await;
    imports::rebuilding_people_keeps_revocation(&app).await;
    sequences::accounts_stay_with_their_owners(&app).await;
    mail::the_hung_email_is_retried(&app, hung_request).await;
}

async fn a_confirmation_locks_out_the_stranger_who_signed_up(app: &App) {
    let email = "victim@example.com";
    let stranger = app.sign_up(email).await;
    let code = json!({"code": app.code(email, "confirm").await});
    let confirmed = app.post("/confirm", code).await;
    assert_eq!(confirmed.json(), json!({"needs_password": true}));
    app.post("/login", credentials(email)).await.expect(401);
    app.renew(&stranger).await.expect(401);
    let reset = app.reset_request(email, "battery staple").await;
    app.post("/reset", reset).await.expect(200);
}

async fn a_service_binding_reaches_the_routes(app: &App) {
    let dir = app.orama.home().join("front");
    std::fs::create_dir(&dir).unwrap();
    let config = json!({
        "name": "front",
        "main": "index.js",
        "compatibility_date": "2026-01-01",
        "services": [{"binding": "ACCOUNTS", "service": "accounts"}],
    });
    let worker = r#"export default { async fetch(_, env) {
        const response = await env.ACCOUNTS.fetch("https://accounts/login", { method: "POST", body: "{}" });
        return new Response(`login: ${response.status}`);
    } };"#;
    std::fs::write(dir.join("wrangler.json"), config.to_string()).unwrap();
    std::fs::write(dir.join("index.js"), worker).unwrap();
    app.orama.ok_in(&dir, &["deploy"]).await;
    let output = app.orama.ok(&["function", "invoke", "front"]).await;
    assert!(output.contains("login: 401"), "{output}");
}

async fn codes_are_logged_only_on_request(app: &App) {
    app.sign_up("first@example.com").await;
    let logs = app.logs_with("an email was not sent").await;
    assert!(!logs.contains("Your code is"), "{logs}");
    // Its retries would use the next settings.
    app.exec("DELETE FROM letters").await;

    app.configure(&[("MAIL_LOG", "true")]).await;
    let forgot = json!({"email": "first@example.com"});
    app.post("/forgot", forgot).await.expect(200);
    let logs = app.logs_with("Your code is ").await;
    let code = &logs.split_once("Your code is ").unwrap().1[..64];
    let reset = json!({"code": code, "password": "battery staple"});
    app.post("/reset", reset).await.expect(200);
    app.logs_with("Your password was changed").await;
}

async fn mail_outage_does_not_change_responses(app: &App) {
    for purpose in ["confirm", "reset"] {
        app.mail
            .fail_next("outage@example.com", purpose, Outage::Unavailable);
    }
    app.sign_up("outage@example.com").await;
    for email in ["outage@example.com", "nobody@example.com"] {
        let reply = app.post("/forgot", json!({"email": email})).await;
        assert_eq!(reply.expect(200).json(), json!({}));
    }
}

async fn users_sign_up_and_confirm(app: &App) {
    let ada = app.sign_up(" Ada@example.com").await;
    app.post("/signup", credentials("ada@example.com"))
        .await
        .expect(409);
    app.me(&Value::Null).await.expect(401);
    let unconfirmed = json!({"email": "ada@example.com", "confirmed": false});
    assert_eq!(app.me(&ada).await.expect(200).json(), unconfirmed);

    let first = app.code("ada@example.com", "confirm").await;
    let reset = json!({"code": first, "password": "battery staple"});
    app.post("/reset", reset).await.expect(400);
    app.post("/resend", json!({})).await.expect(401);
    app.post_as(&ada, "/resend", json!({})).await.expect(200);
    let confirm = json!({"code": app.code("ada@example.com", "confirm").await});
    let confirmed = app.post_as(&ada, "/confirm", confirm.clone()).await;
    assert_eq!(confirmed.json(), json!({"needs_password": false}));
    app.post("/confirm", confirm).await.expect(400);
    assert_eq!(app.me(&ada).await.json()["confirmed"], true);
    app.post("/confirm", json!({"code": first}))
        .await
        .expect(400);
    let expired = app.reset_request("ada@example.com", "battery staple").await;
    app.exec("UPDATE letters SET ends = 1 WHERE person = 3")
        .await;
    app.post("/reset", expired).await.expect(400);

    // Other functions identify her by the token, too.
    app.tenant
        .deploy(Deploy::new("who", &guests::wat(CALLER)))
        .await;
    let user = app.tenant.with_credential(text(&ada, "token"));
    assert_eq!(
        user.invoke("who", "").await.expect(200).json()["output"],
        "user_3"
    );
    let stored = app.query("SELECT password FROM people").await;
    assert!(text(&stored[0], "password").starts_with("$argon2id$"));
}

async fn bad_input_is_rejected(app: &App) {
    let long = format!("{}@example.com", "a".repeat(250));
    for email in [
        "Ada <ada@example.com>",
        "ada@example.com (Ada)",
        "\"ada\"@example.com",
        "ada@example.com.",
        "ada@example.com\nbcc:eve@example.com",
        "",
        &long,
    ] {
        app.post("/signup", credentials(email)).await.expect(400);
    }
    let bob = |password: &str| json!({"email": "bob@example.com", "password": password});
    let accents = "e\u{301}".repeat(4);
    let long = "x".repeat(1_025);
    for password in [
        "😀😀",
        "😀😀😀😀",
        &accents,
        &long,
        "Password",
        "bob@example.com",
    ] {
        app.post("/signup", bob(password)).await.expect(400);
    }
    for body in [json!([]), json!("text"), json!({"email": 7})] {
        app.post("/login", body).await.expect(400);
    }
    app.post("/login", bob(&"x".repeat(20_000)))
        .await
        .expect(413);
    app.post("/nothing", json!({})).await.expect(404);
    for route in ["/renew", "/login"] {
        app.post(route, json!({})).await.expect(401);
    }

    let unknown = app.post("/login", bob(PASSWORD)).await.expect(401);
    app.post("/signup", bob("cr\u{e8}me br\u{fb}l\u{e9}e"))
        .await
        .expect(200);
    let wrong = app.post("/login", bob(&long)).await.expect(401);
    assert_eq!(wrong.json(), unknown.json());
    app.post("/login", bob("cre\u{300}me bru\u{302}le\u{301}e"))
        .await
        .expect(200);
}

async fn refresh_tokens_rotate(app: &App) {
    let end_grace = "UPDATE sessions SET ends = ends - 31 WHERE used";
    let log_in = async || app.log_in("cy@example.com").await;
    let first = app.sign_up("cy@example.com").await;
    let other_device = log_in().await;

    // Two tabs renew at once, and either result continues the session.
    let (first_tab, second_tab) = tokio::join!(app.renew(&first), app.renew(&first));
    let first_tab = first_tab.expect(200).json();
    let second_tab = second_tab.expect(200).json();
    app.exec(end_grace).await;
    let next = app.renew(&first_tab).await.expect(200).json();
    // The session has not forked: later use of the other result counts as theft.
    app.exec(end_grace).await;
    app.renew(&second_tab).await.expect(401);
    app.renew(&next).await.expect(401);

    // Reuse is also detected after the old token's row is gone.
    let next = app.renew(&other_device).await.expect(200).json();
    app.exec("DELETE FROM sessions WHERE used").await;
    app.renew(&other_device).await.expect(401);
    app.renew(&next).await.expect(401);

    // A logout has no grace period.
    let first = log_in().await;
    let next = app.renew(&first).await.expect(200).json();
    app.post("/logout", next.clone()).await.expect(200);
    app.renew(&first).await.expect(401);
    app.renew(&next).await.expect(401);

    // Renewals do not extend a session beyond 90 days.
    let old = log_in().await;
    app.exec("UPDATE sessions SET began = began - 91 * 86400")
        .await;
    app.renew(&old).await.expect(401);

    app.exec(
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 150)
         INSERT INTO sessions(hash, person, login, ends) SELECT i, 1, i, unixepoch() + 60 FROM n",
    )
    .await;
    let session_count = app
        .query("SELECT count(*) AS n FROM sessions WHERE person = 1")
        .await;
    assert_eq!(session_count[0]["n"], 100);
    let plan = app
        .query("EXPLAIN QUERY PLAN SELECT rowid FROM sessions WHERE ends < unixepoch()")
        .await;
    assert!(plan.to_string().contains("sessions_by_expiry"), "{plan}");
}

async fn a_reset_unlocks_and_revokes(app: &App) {
    let email = "di@example.com";
    let old_login = app.sign_up(email).await;
    let credentials_with = |password: &str| json!({"email": email, "password": password});
    for _ in 0..20 {
        app.post("/login", credentials_with("guess"))
            .await
            .expect(401);
    }
    app.post("/login", credentials_with(PASSWORD))
        .await
        .expect(429);
    for _ in 0..4 {
        app.post("/forgot", json!({"email": email}))
            .await
            .expect(200);
    }
    let resets =
        "SELECT count(*) AS n FROM letters WHERE purpose = 'reset' AND email = 'di@example.com'";
    app.await_count(&format!("{resets} AND job IS NOT NULL"), 0)
        .await;
    assert_eq!(app.query(resets).await[0]["n"], 3);
    let older = app.code(email, "reset").await;
    let newer = app.code(email, "reset").await;
    let reset = |code: &str, password: &str| json!({"code": code, "password": password});
    app.post("/reset", reset(&newer, "short")).await.expect(400);
    // Only one of two concurrent requests can use the code.
    let attempt = || app.post("/reset", reset(&newer, "battery staple"));
    let mut replies = <[_; 2]>::from(tokio::join!(attempt(), attempt()));
    replies.sort_by_key(|reply| reply.status);
    let [winner, loser] = replies;
    loser.expect(400);
    let new_login = winner.expect(200).json();
    assert_eq!(app.me(&new_login).await.json()["confirmed"], true);
    for code in [&older, &newer] {
        app.post("/reset", reset(code, "another password"))
            .await
            .expect(400);
    }
    app.renew(&old_login).await.expect(401);
    app.post("/login", credentials_with(PASSWORD))
        .await
        .expect(401);
    app.post("/login", credentials_with("battery staple"))
        .await
        .expect(200);
    app.email(email, "password changed").await;
}

async fn a_password_change_needs_the_password(app: &App) {
    let old_login = app.sign_up("ed@example.com").await;
    let change = |old: &str| json!({"password": old, "new_password": "battery staple"});
    app.post("/password", change(PASSWORD)).await.expect(401);
    app.post_as(&old_login, "/password", change("guess"))
        .await
        .expect(401);
    let new_login = app
        .post_as(&old_login, "/password", change(PASSWORD))
        .await
        .expect(200)
        .json();
    app.renew(&old_login).await.expect(401);
    app.renew(&new_login).await.expect(200);
    assert_eq!(app.me(&new_login).await.json()["confirmed"], false);
}

async fn restore_does_not_reuse_user_ids(app: &App) {
    let before = json!({"at": orama_proto::Timestamp::now()});
    let reverted = app.sign_up("reverted@example.com").await;
    let restore = app
        .tenant
        .json(reqwest::Method::POST, "/v1/rqlite/history/restore", &before);
    restore.await.expect(200);
    let newcomer = app.sign_up("newcomer@example.com").await;
    assert_ne!(app.subject(&reverted).await, app.subject(&newcomer).await);
    app.me(&reverted).await.expect(401);
}

async fn new_user_inherits_nothing_from_a_deleted_user(app: &App) {
    let email = "flo@example.com";
    let deleted_by_sql = app.sign_up(email).await;
    let code = app.code(email, "confirm").await;
    app.exec("DELETE FROM people WHERE email = 'flo@example.com'")
        .await;
    let deleted_by_route = app.sign_up(email).await;
    app.post("/confirm", json!({"code": code}))
        .await
        .expect(400);
    app.post_as(&deleted_by_route, "/delete", json!({}))
        .await
        .expect(401);
    app.post_as(&deleted_by_route, "/delete", credentials(email))
        .await
        .expect(200);
    let newcomer = app.sign_up(email).await;
    for deleted in [deleted_by_sql, deleted_by_route] {
        assert_ne!(app.subject(&deleted).await, app.subject(&newcomer).await);
        app.me(&deleted).await.expect(401);
        app.renew(&deleted).await.expect(401);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_api_key_signs_tokens_for_users() {
    let node = Node::start().await;
    let tenant = node.tenant("club").await;
    let orama = Orama::for_tenant(&tenant);
    let token = orama
        .ok(&["auth", "token", "ada", "--claim", "role=editor"])
        .await;
    let ada = tenant.with_credential(token.trim());
    let identity = ada.get("/v1/auth/whoami").await.expect(200).json();
    assert_eq!(
        (&identity["subject"], &identity["namespace"]),
        (&json!("ada"), &json!("club"))
    );
    // The token has a user's permissions, not an owner's.
    assert_eq!(ada.get("/v1/functions").await.status, 403);
    let rejected = orama.run(&["auth", "token", "club"]).await;
    assert!(
        rejected.code != 0 && rejected.stderr.contains("name of the namespace"),
        "{rejected:?}"
    );
}
