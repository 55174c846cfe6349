//! Emails during outages of the mail service.

use std::sync::mpsc::{Sender, channel};

use reqwest::Method;
use serde_json::json;

use super::app::{App, eventually, hashed};
use super::mail_service::Outage;

/// Signs a user up. The mail service does not respond to the first attempt while the result is held.
pub async fn service_hangs(app: &App) -> Sender<()> {
    let (hung_request, released) = channel();
    app.mail
        .fail_next("hung@example.com", "confirm", Outage::Hang(released));
    app.sign_up("hung@example.com").await;
    hung_request
}

pub async fn the_hung_email_is_retried(app: &App, _hung_request: Sender<()>) {
    let code = app.code("hung@example.com", "confirm").await;
    app.post("/confirm", json!({"code": code}))
        .await
        .expect(200);
}

pub async fn undelivered_emails_do_not_use_up_the_limit(app: &App) {
    let email = "max@example.com";
    app.sign_up(email).await;
    let untried = format!(
        "SELECT count(*) AS n FROM letters WHERE email = '{email}' AND job IS NOT NULL AND failures = 0"
    );
    for _ in 0..4 {
        app.mail.fail_next(email, "reset", Outage::Unavailable);
        app.post("/forgot", json!({"email": email}))
            .await
            .expect(200);
        await_outage(app, email, "reset").await;
        app.await_count(&untried, 0).await;
    }
    let reset = app.reset_request(email, "battery staple").await;
    app.post("/reset", reset).await.expect(200);
}

pub async fn hung_attempts_do_not_use_up_the_limit(app: &App) {
    let email = "mia@example.com";
    app.sign_up(email).await;
    let forgot = async || {
        app.post("/forgot", json!({"email": email}))
            .await
            .expect(200)
    };
    let mut hung_requests = Vec::new();
    for _ in 0..3 {
        let (hung_request, released) = channel::<()>();
        app.mail.fail_next(email, "reset", Outage::Hang(released));
        forgot().await;
        await_outage(app, email, "reset").await;
        hung_requests.push(hung_request);
    }
    // The emails that hang are gone, as after a newer request. Only the next one can arrive.
    app.exec(&format!("DELETE FROM letters WHERE email = '{email}'"))
        .await;
    forgot().await;
    let untried = format!(
        "SELECT count(*) AS n FROM letters WHERE email = '{email}' AND job IS NOT NULL AND failures = 0"
    );
    app.await_count(&untried, 0).await;
    drop(hung_requests);
    app.code(email, "reset").await;
}

pub async fn a_retry_keeps_the_delivered_code(app: &App) {
    let email = "ned@example.com";
    app.sign_up(email).await;
    app.mail.fail_next(email, "reset", Outage::LostResponse);
    let delivered = app.reset_request(email, "battery staple").await;
    let retried = app.code(email, "reset").await;
    app.post("/reset", delivered).await.expect(200);
    let reset = json!({"code": retried, "password": "another password"});
    app.post("/reset", reset).await.expect(400);
}

/// Waits until an email has met the outage that was prepared for it.
pub async fn await_outage(app: &App, to: &str, purpose: &str) {
    eventually("an attempt during the outage", async || {
        (!app.mail.will_fail(to, purpose)).then_some(())
    })
    .await;
}

/// Resets the rate limits of one kind of email, as waiting for 15 minutes would.
pub async fn reset_limits(app: &App, to: &str, purpose: &str) {
    for action in ["", "request ", "delivered "].map(|prefix| format!("{prefix}{purpose}")) {
        let key = format!("accounts:{action}:{}", hashed(to));
        let body = json!({"dmap": "default", "key": key});
        let reply = app.tenant.json(Method::POST, "/v1/cache/delete", &body);
        let reply = reply.await;
        assert!(matches!(reply.status, 200 | 404), "{reply:?}");
    }
}
