//! A deployed copy of the template, with a mock mail service and mock sign-in providers.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_tests::{Orama, PATIENCE, Reply, Tenant, Upstream};
use reqwest::{Client, Method};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

use super::mail_service::MailService;
use super::oauth;

pub const PASSWORD: &str = "correct horse";

/// A test vector of Openwall's crypt_blowfish, and its password.
pub const BCRYPT_HASH: &str = "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW";
pub const BCRYPT_PASSWORD: &str = "U*U";

/// The hash under which the template stores a token or a code.
pub fn hashed(text: &str) -> String {
    let hash = digest(&SHA256, text.as_bytes());
    let bytes = hash.as_ref().iter();
    bytes.map(|byte| format!("{byte:02x}")).collect()
}

pub fn credentials(email: &str) -> Value {
    json!({"email": email, "password": PASSWORD})
}

pub fn text<'a>(object: &'a Value, field: &str) -> &'a str {
    let found = object[field].as_str();
    found.unwrap_or_else(|| panic!("no {field} in {object}"))
}

pub async fn eventually<T>(description: &str, find: impl AsyncFn() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = find().await {
            return found;
        }
        assert!(Instant::now() < deadline, "still missing: {description}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

pub struct App {
    pub tenant: Tenant,
    pub orama: Orama,
    pub dir: PathBuf,
    services: Arc<Upstream>,
    pub mail: Arc<MailService>,
    http: Client,
}

impl App {
    /// Creates the project, and deploys it unchanged.
    pub async fn create(tenant: Tenant, language: &str) -> Self {
        let mail = Arc::new(MailService::default());
        let mail_service = Arc::clone(&mail);
        let services = Upstream::start(move |request| {
            if request.line == "POST /send" {
                mail_service.receive(request)
            } else {
                oauth::provider(request)
            }
        })
        .await;
        let orama = Orama::for_tenant(&tenant);
        let init = format!("function init accounts --template accounts --language {language}");
        orama.ok(&init.split(' ').collect::<Vec<_>>()).await;
        let dir = orama.home().join("accounts");
        orama.ok_in(&dir, &["db", "migrate"]).await;
        orama.ok_in(&dir, &["function", "build"]).await;
        let http = Client::new();
        let app = Self {
            tenant,
            orama,
            dir,
            services: Arc::new(services),
            mail,
            http,
        };
        app.configure(&[]).await;
        app
    }

    /// Deploys the same build to another namespace, whose tables the caller creates.
    pub async fn copy_to(&self, tenant: Tenant) -> Self {
        let copy = Self {
            orama: Orama::for_tenant(&tenant),
            tenant,
            dir: self.dir.clone(),
            services: Arc::clone(&self.services),
            mail: Arc::clone(&self.mail),
            http: self.http.clone(),
        };
        copy.connect_services().await;
        copy
    }

    /// Sets variables in function.yaml, whose last key is `env`, and deploys.
    pub async fn configure(&self, variables: &[(&str, &str)]) {
        let path = self.dir.join("function.yaml");
        let yaml = std::fs::read_to_string(&path).unwrap();
        let mut lines: Vec<String> = yaml.lines().map(str::to_owned).collect();
        for (name, value) in variables {
            lines.retain(|line| !line.starts_with(&format!("  {name}:")));
            lines.push(format!("  {name}: \"{value}\""));
        }
        std::fs::write(path, lines.join("\n")).unwrap();
        self.orama
            .ok_in(&self.dir, &["function", "deploy", "--no-build"])
            .await;
    }

    pub async fn connect_services(&self) {
        self.tenant.set_secret("MAIL_KEY", "mail-key").await;
        self.tenant
            .set_secret("GOOGLE_CLIENT_SECRET", "google-secret")
            .await;
        self.tenant
            .set_secret("GITHUB_CLIENT_SECRET", "github-secret")
            .await;
        self.configure(&[
            ("MAIL_URL", &format!("{}/send", self.services.url)),
            ("OAUTH_MOCK_URL", &self.services.url),
            ("OAUTH_REDIRECT_URL", oauth::REDIRECT_URL),
            ("GOOGLE_CLIENT_ID", "google-id"),
            ("GITHUB_CLIENT_ID", "github-id"),
        ])
        .await;
    }

    /// Sends a request with the access token of a login, or anonymously if `login` is null.
    async fn send(&self, login: &Value, method: Method, path: &str, body: String) -> Reply {
        let namespace = &self.tenant.namespace;
        let url = format!("{}/v1/invoke/{namespace}/accounts{path}", self.tenant.url());
        let mut request = self.http.request(method, url).body(body);
        if let Some(token) = login["token"].as_str() {
            request = request.bearer_auth(token);
        }
        let response = request.send().await.unwrap();
        let reply = Reply {
            status: response.status().as_u16(),
            headers: response.headers().clone(),
            body: response.bytes().await.unwrap().into(),
        };
        assert_eq!(
            reply.header("cache-control"),
            "no-store",
            "{}",
            reply.text()
        );
        reply
    }

    pub async fn post_as(&self, login: &Value, path: &str, body: Value) -> Reply {
        self.send(login, Method::POST, path, body.to_string()).await
    }

    pub async fn post(&self, path: &str, body: Value) -> Reply {
        self.post_as(&Value::Null, path, body).await
    }

    pub async fn me(&self, login: &Value) -> Reply {
        self.send(login, Method::GET, "/me", String::new()).await
    }

    pub async fn sign_up(&self, email: &str) -> Value {
        self.post("/signup", credentials(email))
            .await
            .expect(200)
            .json()
    }

    pub async fn log_in(&self, email: &str) -> Value {
        self.post("/login", credentials(email))
            .await
            .expect(200)
            .json()
    }

    pub async fn renew(&self, login: &Value) -> Reply {
        self.post("/renew", json!({"session": text(login, "session")}))
            .await
    }

    pub async fn subject(&self, login: &Value) -> String {
        let user = self.tenant.with_credential(text(login, "token"));
        text(&user.get("/v1/auth/whoami").await.json(), "subject").to_owned()
    }

    pub async fn exec(&self, sql: &str) {
        let body = json!({"sql": sql});
        self.tenant
            .json(Method::POST, "/v1/rqlite/exec", &body)
            .await
            .expect(200);
    }

    pub async fn query(&self, sql: &str) -> Value {
        let body = json!({"sql": sql});
        let reply = self.tenant.json(Method::POST, "/v1/rqlite/query", &body);
        reply.await.expect(200).json()["items"].take()
    }

    /// Waits for an email, removes it from the inbox, and returns its text.
    pub async fn email(&self, to: &str, purpose: &str) -> String {
        let description = format!("{purpose} to {to}");
        eventually(&description, async || self.mail.take(to, purpose)).await
    }

    pub async fn code(&self, to: &str, purpose: &str) -> String {
        let email = self.email(to, purpose).await;
        email.rsplit(' ').next().unwrap().to_owned()
    }

    /// Asks for a reset code, and returns the body for `/reset`.
    pub async fn reset_request(&self, email: &str, password: &str) -> Value {
        self.post("/forgot", json!({"email": email}))
            .await
            .expect(200);
        json!({"code": self.code(email, "reset").await, "password": password})
    }

    /// Waits until a query of `count(*) AS n` returns this number.
    pub async fn await_count(&self, sql: &str, count: u64) {
        eventually(sql, async || {
            (self.query(sql).await[0]["n"] == count).then_some(())
        })
        .await;
    }

    /// Waits until the function's log contains a text, and returns the log.
    pub async fn logs_with(&self, expected: &str) -> String {
        eventually(expected, async || {
            let logs = json!(self.tenant.logs("accounts").await.logs).to_string();
            logs.contains(expected).then_some(logs)
        })
        .await
    }
}
