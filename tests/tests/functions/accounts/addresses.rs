//! Addresses that change, at the request of a user or at a provider, and logging out everywhere.

use serde_json::{Value, json};

use super::app::{App, PASSWORD, credentials};
use super::oauth::{employee, sign_in, sign_in_as, verified};

/// Asks for a new address, and returns the body for `/email/confirm`.
async fn request_change(app: &App, login: &Value, email: &str) -> Value {
    app.post_as(login, "/email", credentials(email))
        .await
        .expect(200);
    json!({"code": app.code(email, "change address").await})
}

async fn address_of(app: &App, login: &Value) -> Value {
    app.me(login).await.expect(200).json()["email"].take()
}

async fn google(app: &App, id: u32, email: &str) -> Value {
    let reply = sign_in(app, "google", employee(id, email)).await;
    reply.expect(200).json()
}

pub async fn a_user_changes_the_address(app: &App) {
    let old = "olga@example.com";
    let new = "olga@example.org";
    let olga = app.sign_up(old).await;
    let stranger = app.sign_up("pat@example.com").await;
    let old_reset = app.reset_request(old, "battery staple").await;
    app.post("/email", credentials(new)).await.expect(401);
    let guess = json!({"email": new, "password": "guess"});
    app.post_as(&olga, "/email", guess).await.expect(401);
    for email in [old, "Olga <olga@example.org>"] {
        app.post_as(&olga, "/email", credentials(email))
            .await
            .expect(400);
    }
    let taken = request_change(app, &olga, "pat@example.com").await;
    app.post_as(&olga, "/email/confirm", taken)
        .await
        .expect(409);

    let code = request_change(app, &olga, new).await;
    assert_eq!(address_of(app, &olga).await, old);
    app.post("/email/confirm", code.clone()).await.expect(401);
    app.post("/confirm", code.clone()).await.expect(400);
    app.post_as(&stranger, "/email/confirm", code.clone())
        .await
        .expect(400);
    let changed = app.post_as(&olga, "/email/confirm", code.clone()).await;
    let changed = changed.expect(200).json();
    let profile = json!({"email": new, "confirmed": true});
    assert_eq!(app.me(&changed).await.json(), profile);
    app.email(old, "address changed").await;

    app.post_as(&changed, "/email/confirm", code)
        .await
        .expect(400);
    app.renew(&olga).await.expect(401);
    app.post("/reset", old_reset).await.expect(400);
    app.post("/login", credentials(old)).await.expect(401);
    app.log_in(new).await;
}

pub async fn a_reset_cancels_a_change_of_address(app: &App) {
    let email = "quin@example.com";
    let squatter = app.sign_up(email).await;
    let code = request_change(app, &squatter, "squatter@example.com").await;
    let reset = app.reset_request(email, "battery staple").await;
    let owner = app.post("/reset", reset).await.expect(200).json();
    for (login, status) in [(&squatter, 401), (&owner, 400)] {
        app.post_as(login, "/email/confirm", code.clone())
            .await
            .expect(status);
    }
}

pub async fn a_user_logs_out_everywhere(app: &App) {
    let phone = app.sign_up("ray@example.com").await;
    let laptop = app.log_in("ray@example.com").await;
    let stranger = app.sign_up("sue@example.com").await;
    app.post("/logout/all", json!({})).await.expect(401);
    app.post_as(&phone, "/logout/all", json!({}))
        .await
        .expect(200);
    let next = app.log_in("ray@example.com").await;
    for revoked in [phone, laptop] {
        app.renew(&revoked).await.expect(401);
        app.post_as(&revoked, "/logout/all", json!({}))
            .await
            .expect(401);
    }
    app.renew(&next).await.expect(200);
    app.renew(&stranger).await.expect(200);
}

pub async fn adding_a_password_keeps_github(app: &App) {
    enum Way {
        ConfirmSignedInAndReset,
        ResetSignedIn,
        PasswordRoute,
    }
    for (id, way) in [
        (40, Way::ConfirmSignedInAndReset),
        (41, Way::ResetSignedIn),
        (42, Way::PasswordRoute),
    ] {
        let email = &format!("octo{id}@example.com");
        let github = async || {
            let reply = sign_in(app, "github", verified(id, email)).await;
            reply.expect(200).json()
        };
        let login = github().await;
        let added = match way {
            Way::ConfirmSignedInAndReset => {
                let code = json!({"code": app.code(email, "confirm").await});
                app.post_as(&login, "/confirm", code).await.expect(200);
                let reset = app.reset_request(email, PASSWORD).await;
                app.post("/reset", reset).await
            }
            Way::ResetSignedIn => {
                let reset = app.reset_request(email, PASSWORD).await;
                app.post_as(&login, "/reset", reset).await
            }
            Way::PasswordRoute => {
                let password = json!({"new_password": PASSWORD});
                app.post_as(&login, "/password", password).await
            }
        };
        added.expect(200);
        for again in [github().await, app.log_in(email).await] {
            assert_eq!(app.subject(&again).await, app.subject(&login).await);
        }
    }
}

pub async fn a_reassigned_address_opens_no_old_account(app: &App) {
    // The renamed user signs in before the colleague arrives.
    let tess = google(app, 50, "tess@corp.example").await;
    let old_reset = app.reset_request("tess@corp.example", PASSWORD).await;
    let renamed = google(app, 50, "tess.new@corp.example").await;
    assert_eq!(app.subject(&renamed).await, app.subject(&tess).await);
    assert_eq!(address_of(app, &tess).await, "tess.new@corp.example");
    app.post("/reset", old_reset).await.expect(400);
    let colleague = google(app, 51, "tess@corp.example").await;
    assert_ne!(app.subject(&colleague).await, app.subject(&tess).await);

    // The colleague arrives first.
    let uma = google(app, 52, "uma@corp.example").await;
    let subject = app.subject(&uma).await;
    let reset = app.reset_request("uma@corp.example", PASSWORD).await;
    app.post("/reset", reset.clone()).await.expect(403);
    let colleague = google(app, 53, "uma@corp.example").await;
    assert_ne!(app.subject(&colleague).await, subject);
    app.post_as(&colleague, "/reset", reset).await.expect(400);
    assert_eq!(address_of(app, &uma).await, format!("{subject}@invalid"));

    // Her new address is taken, so the account waits for a free one, and she can then reset her password.
    app.sign_up("taken@corp.example").await;
    let renamed = google(app, 52, "taken@corp.example").await;
    assert_eq!(app.subject(&renamed).await, subject);
    assert_eq!(app.me(&renamed).await.json()["confirmed"], false);
    let renamed = google(app, 52, "uma.new@corp.example").await;
    let reset = app.reset_request("uma.new@corp.example", PASSWORD).await;
    app.post_as(&renamed, "/reset", reset).await.expect(200);
    let login = app.log_in("uma.new@corp.example").await;
    assert_eq!(app.subject(&login).await, subject);
}

pub async fn a_second_identity_is_not_linked_automatically(app: &App) {
    let email = "val@gmail.com";
    let first = sign_in(app, "google", verified(60, email)).await;
    let first = first.expect(200).json();
    sign_in(app, "google", verified(61, email))
        .await
        .expect(409);
    let second = sign_in_as(app, &first, "google", verified(61, email)).await;
    let second = second.expect(200).json();
    assert_eq!(app.subject(&second).await, app.subject(&first).await);
}
