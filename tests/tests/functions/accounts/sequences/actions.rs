//! What a person does through the template's routes, and the outcome that the model expects.

use serde_json::{Value, json};

use super::model::{PEOPLE, Session, World};
use crate::accounts::app::{BCRYPT_PASSWORD, PASSWORD, credentials, hashed};
use crate::accounts::imports::import_user;
use crate::accounts::mail::{await_outage, reset_limits};
use crate::accounts::mail_service::Outage;
use crate::accounts::oauth::{employee, sign_in, verified};

/// A person's ID at both providers.
fn provider_id(who: usize) -> u32 {
    1_000 + who as u32
}

#[derive(Debug, Clone, Copy)]
enum Joining {
    SignUp,
    Google,
    GitHub,
    Import,
    AfterSquatter,
}

#[derive(Clone, Copy)]
enum Method {
    Password,
    Google,
    GitHub,
}

/// A request that sends a code.
struct CodeRequest<'a> {
    /// The owner of the account that the code is for.
    owner: usize,
    to: &'a str,
    purpose: &'a str,
    login: &'a Value,
    route: &'a str,
    body: Value,
}

impl World<'_> {
    pub async fn join(&mut self, who: usize) {
        let joining = self.rng.pick(&[
            Joining::SignUp,
            Joining::Google,
            Joining::GitHub,
            Joining::Import,
            Joining::AfterSquatter,
        ]);
        println!("joins by {joining:?}");
        let app = self.app;
        let email = self.new_private_address();
        let (reply, password) = match joining {
            Joining::Google => return self.use_google(who).await,
            Joining::SignUp => {
                let reply = app.post("/signup", credentials(&email)).await;
                (reply, Some(PASSWORD))
            }
            Joining::GitHub => {
                self.people[who].links.github = true;
                let user = verified(provider_id(who), &email);
                (sign_in(app, "github", user).await, None)
            }
            Joining::Import => {
                import_user(app, &email.to_uppercase()).await;
                app.post("/signup", credentials(&email)).await.expect(409);
                let body = json!({"email": email, "password": BCRYPT_PASSWORD});
                (app.post("/login", body).await, Some(BCRYPT_PASSWORD))
            }
            Joining::AfterSquatter => {
                self.people[(who + 1) % PEOPLE].sessions.push(Session {
                    login: app.sign_up(&email).await,
                    is_revoked: true,
                });
                let reset = app.reset_request(&email, "battery staple").await;
                (app.post("/reset", reset).await, Some("battery staple"))
            }
        };
        let login = self.signed_in(who, reply).await;
        if matches!(joining, Joining::SignUp | Joining::GitHub) {
            let code = json!({"code": app.code(&email, "confirm").await});
            app.post_as(&login, "/confirm", code).await.expect(200);
        }
        let account = self.account(who);
        account.email = Some(email);
        account.password = password.map(str::to_owned);
    }

    /// Signs in with Google, unless that would give the person a second account.
    pub async fn use_google(&mut self, who: usize) {
        let person = &self.people[who];
        if person.account.is_none() || person.links.google {
            self.google(who).await;
        }
    }

    async fn google(&mut self, who: usize) -> Value {
        let address = self.people[who].work_address.clone();
        let holder = self.holder_of(&address);
        if let Some(holder) = holder {
            self.account(holder).email = None;
        }
        let is_new = self.people[who].account.is_none();
        let reply = sign_in(self.app, "google", employee(provider_id(who), &address)).await;
        let login = self.signed_in(who, reply).await;
        let links = &mut self.people[who].links;
        links.google = true;
        links.follows_google |= is_new || holder == Some(who);
        if links.follows_google {
            self.account(who).email = Some(address);
        }
        login
    }

    fn methods(&mut self, who: usize) -> Vec<Method> {
        let account = self.account(who);
        let has_password = account.email.is_some() && account.password.is_some();
        let links = &self.people[who].links;
        let methods = [
            has_password.then_some(Method::Password),
            links.github.then_some(Method::GitHub),
            links.google.then_some(Method::Google),
        ];
        methods.into_iter().flatten().collect()
    }

    async fn get_in_by(&mut self, who: usize, method: Method) -> Value {
        let app = self.app;
        let reply = match method {
            Method::Google => return self.google(who).await,
            Method::GitHub => {
                let user = verified(provider_id(who), "elsewhere@example.org");
                sign_in(app, "github", user).await
            }
            Method::Password => {
                let account = self.account(who);
                let body = json!({"email": account.email, "password": account.password});
                app.post("/login", body).await
            }
        };
        self.signed_in(who, reply).await
    }

    async fn get_in(&mut self, who: usize) -> Value {
        let methods = self.methods(who);
        if methods.is_empty() {
            // A replacement has brought back a deleted user, but not the links.
            return self.reset_as(who, &Value::Null).await;
        }
        let method = self.rng.pick(&methods);
        self.get_in_by(who, method).await
    }

    pub async fn get_in_by_every_method(&mut self, who: usize) {
        if self.people[who].account.is_none() {
            return;
        }
        for method in self.methods(who) {
            self.get_in_by(who, method).await;
        }
        let login = self.get_in(who).await;
        let profile = self.app.me(&login).await.expect(200).json();
        let account = self.account(who);
        let placeholder = format!("{}@invalid", account.subject);
        let shown = profile["email"].as_str().map(str::to_lowercase);
        assert_eq!(shown, account.email.clone().or(Some(placeholder)));
    }

    /// Asks for a code, sometimes during an outage of the mail service, and returns it.
    async fn receive_code(&mut self, request: CodeRequest<'_>) -> String {
        let app = self.app;
        let CodeRequest { to, purpose, .. } = request;
        let ask = async || {
            let reply = app.post_as(request.login, request.route, request.body.clone());
            reply.await.expect(200);
        };
        reset_limits(app, to, purpose).await;
        let outage = match self.rng.below(4) {
            0 => Some(Outage::Unavailable),
            1 => Some(Outage::LostResponse),
            _ => None,
        };
        let asks_again = matches!(outage, Some(Outage::Unavailable));
        if let Some(outage) = outage {
            app.mail.fail_next(to, purpose, outage);
        }
        ask().await;
        await_outage(app, to, purpose).await;
        if asks_again {
            ask().await;
        }
        // The inbox may still have retries of earlier emails, whose codes are revoked or for another account.
        loop {
            let code = app.code(to, purpose).await;
            let stored = format!(
                "SELECT 1 FROM letters WHERE hash = '{}' AND 'user_' || person = '{}'",
                hashed(&code),
                self.account(request.owner).subject
            );
            if app.query(&stored).await != json!([]) {
                return code;
            }
        }
    }

    async fn reset_code(&mut self, owner: usize, email: &str) -> String {
        self.receive_code(CodeRequest {
            owner,
            to: email,
            purpose: "reset",
            login: &Value::Null,
            route: "/forgot",
            body: json!({"email": email}),
        })
        .await
    }

    /// Tries to open whichever account has the person's Workspace address, with its mailbox alone.
    pub async fn reset_work_address(&mut self, who: usize) {
        let address = self.people[who].work_address.clone();
        let Some(holder) = self.holder_of(&address) else {
            let count = format!("SELECT 1 FROM people WHERE email = '{address}' COLLATE NOCASE");
            assert_eq!(self.app.query(&count).await, json!([]));
            return;
        };
        let code = self.reset_code(holder, &address).await;
        let reset = json!({"code": code, "password": "taken over"});
        self.app.post("/reset", reset).await.expect(403);
    }

    pub async fn reset_password(&mut self, who: usize) {
        let login = if self.people[who].links.follows_google {
            self.google(who).await
        } else {
            Value::Null
        };
        self.reset_as(who, &login).await;
    }

    async fn reset_as(&mut self, who: usize, login: &Value) -> Value {
        let email = self.account(who).email.clone().expect("an address");
        let password = self.new_name();
        let reset = json!({"code": self.reset_code(who, &email).await, "password": password});
        let reply = self.app.post_as(login, "/reset", reset.clone()).await;
        self.people[who].revoke_sessions();
        self.account(who).password = Some(password);
        let login = self.signed_in(who, reply).await;
        self.app.post_as(&login, "/reset", reset).await.expect(400);
        login
    }

    pub async fn change_password(&mut self, who: usize) {
        let login = self.get_in(who).await;
        let new = self.new_name();
        let old = self.account(who).password.replace(new.clone());
        let body = json!({"password": old, "new_password": new});
        let reply = self.app.post_as(&login, "/password", body).await;
        self.people[who].revoke_sessions();
        self.signed_in(who, reply).await;
    }

    /// Returns false if another account has the address.
    async fn change_address(&mut self, who: usize, login: &Value, email: &str) -> bool {
        let body = json!({"email": email, "password": self.account(who).password});
        let request = CodeRequest {
            owner: who,
            to: email,
            purpose: "change address",
            login,
            route: "/email",
            body,
        };
        let code = json!({"code": self.receive_code(request).await});
        let reply = self.app.post_as(login, "/email/confirm", code).await;
        if self.holder_of(email).is_some() {
            reply.expect(409);
            return false;
        }
        self.people[who].revoke_sessions();
        self.account(who).email = Some(email.to_owned());
        self.signed_in(who, reply).await;
        true
    }

    pub async fn move_to_work_address(&mut self, who: usize) {
        let login = self.get_in(who).await;
        let address = self.people[who].work_address.clone();
        if self.holder_of(&address) == Some(who) {
            return;
        }
        if self.change_address(who, &login, &address).await {
            self.google(who).await;
        }
    }

    pub async fn move_to_private_address(&mut self, who: usize) {
        let login = self.get_in(who).await;
        let address = self.new_private_address();
        assert!(self.change_address(who, &login, &address).await);
        self.stop_following_google(who);
    }

    pub async fn renew_sessions(&mut self, who: usize) {
        for session in std::mem::take(&mut self.people[who].sessions) {
            let reply = self.app.renew(&session.login).await;
            if session.is_revoked {
                reply.expect(401);
                self.people[who].sessions.push(session);
            } else {
                self.signed_in(who, reply).await;
            }
        }
    }

    pub async fn log_out_everywhere(&mut self, who: usize) {
        let login = self.get_in(who).await;
        let reply = self.app.post_as(&login, "/logout/all", json!({})).await;
        reply.expect(200);
        self.people[who].revoke_sessions();
    }

    pub async fn delete(&mut self, who: usize) {
        let login = self.get_in(who).await;
        let body = json!({"password": self.account(who).password});
        self.app.post_as(&login, "/delete", body).await.expect(200);
        self.stop_following_google(who);
        self.people[who].lose_account();
    }
}
