//! Durable work on one node: delayed and ordered invocations, and workflows.

mod event_loop;
mod guarantees;
mod invocations;
mod lifecycle;
mod model;
mod workflows;

use std::path::Path;
use std::time::Instant;

use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, PATIENCE, Reply, Tenant, backoff, guests};
use reqwest::Method;
use serde_json::{Value, json};

/// A function from a file in `tests/guests/scripts`.
fn function(name: &str, file: &str) -> Deploy {
    function_with_timeout(name, file, 120)
}

fn function_with_timeout(name: &str, file: &str, seconds: u32) -> Deploy {
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("guests/scripts");
    let source = std::fs::read_to_string(scripts.join(file)).unwrap();
    Deploy::new(name, &guests::script(&source)).timeout(seconds)
}

/// The function `jobs`, whose input selects a job or a workflow.
fn jobs() -> Deploy {
    let function = function("jobs", "durable.js").metadata("retry_count", json!(1));
    function.metadata("retry_delay_seconds", json!(1))
}

/// Polls `read` until `accept` returns true for its value.
async fn until(read: impl AsyncFn() -> Value, accept: impl Fn(&Value) -> bool) -> Value {
    let began = Instant::now();
    loop {
        let value = read().await;
        if accept(&value) {
            return value;
        }
        assert!(
            began.elapsed() < PATIENCE,
            "timed out; the last value was {:.2000}",
            value.to_string()
        );
        tokio::time::sleep(backoff(began)).await;
    }
}

/// A namespace with `jobs` and its tables.
struct Shop(Tenant);

impl Shop {
    async fn on(node: &Node) -> Self {
        let shop = Self(node.tenant("shop").await);
        shop.exec("CREATE TABLE notes (id INTEGER PRIMARY KEY, subject, note)")
            .await;
        shop.exec("CREATE TABLE gates (name)").await;
        shop.0.deploy(jobs()).await;
        shop
    }

    async fn exec(&self, sql: &str) {
        Database::for_tenant(&self.0)
            .exec(sql, Vec::new())
            .await
            .done();
    }

    async fn get(&self, path: &str) -> Value {
        self.0.get(path).await.expect(200).json()
    }

    async fn post(&self, path: &str, body: &str) -> Reply {
        self.0.call(Method::POST, path, body).await
    }

    /// Invokes `jobs` and returns its result.
    async fn call(&self, input: Value) -> Value {
        self.0
            .invoke("jobs", input.to_string())
            .await
            .expect(200)
            .json()
    }

    /// Invokes `jobs` asynchronously. Each option is sent as a header with the prefix `orama-`.
    async fn queue(&self, options: &[(&str, &str)], input: Value) -> Reply {
        let mut request = self
            .0
            .request(Method::POST, "/v1/functions/jobs/invoke?async=1");
        for (name, value) in options {
            request = request.header(format!("orama-{name}"), *value);
        }
        let response = request.json(&input).send().await.unwrap();
        Reply {
            status: response.status().as_u16(),
            headers: response.headers().clone(),
            body: response.bytes().await.unwrap().to_vec(),
        }
    }

    /// The notes that functions have written about a subject, oldest first.
    async fn notes(&self, subject: &str) -> Value {
        let sql = "SELECT note FROM notes WHERE subject = ? ORDER BY id";
        let rows = Database::for_tenant(&self.0)
            .query(sql, vec![json!(subject)])
            .await
            .done();
        rows.iter().map(|row| row["note"].clone()).collect()
    }

    async fn await_notes(&self, subject: &str, expected: Value) {
        let count = |notes: &Value| notes.as_array().unwrap().len();
        let notes = until(
            async || self.notes(subject).await,
            |notes| count(notes) >= count(&expected),
        );
        assert_eq!(notes.await, expected, "{subject}");
    }

    async fn open_gate(&self, name: &str) {
        self.exec(&format!("INSERT INTO gates VALUES ('{name}')"))
            .await;
    }

    /// Starts one of the workflows of `jobs`.
    async fn start(&self, id: &str, workflow: &str) {
        let input = json!({"workflow": workflow}).to_string();
        self.post(&format!("/v1/functions/jobs/runs?id={id}"), &input)
            .await
            .expect(202);
    }

    async fn signal(&self, id: &str, name: &str, payload: &str) {
        self.post(&format!("/v1/runs/{id}/signals/{name}"), payload)
            .await
            .expect(200);
    }

    /// Waits until a run has this status, and returns its details. Fails if it finishes with another one.
    async fn await_status(&self, id: &str, status: &str) -> Value {
        let path = format!("/v1/runs/{id}");
        let has_status_or_ended = |found: &Value| {
            found["run"]["status"] == status || found["run"]["ended_at"].is_string()
        };
        let details = until(async || self.get(&path).await, has_status_or_ended).await;
        assert_eq!(details["run"]["status"], status, "{}", details["run"]);
        details
    }

    async fn output(&self, id: &str) -> Value {
        self.await_status(id, "completed").await["output"].clone()
    }

    async fn expect_failure(&self, id: &str, words: &[&str]) {
        let error = self.await_status(id, "failed").await["run"]["error"].clone();
        let mentions = |word: &&str| error.as_str().unwrap().contains(*word);
        assert!(
            words.iter().all(mentions),
            "{id}: {error} lacks one of {words:?}"
        );
    }
}

/// One field of each element of an array.
fn column(rows: &Value, field: &str) -> Value {
    rows.as_array()
        .unwrap()
        .iter()
        .map(|row| row[field].clone())
        .collect()
}

/// The input of the job that writes a note.
fn note(subject: &str, note: &str) -> Value {
    json!({"job": "note", "subject": subject, "note": note})
}

/// The path of an accepted invocation.
fn invocation_path(accepted: &Value) -> String {
    format!(
        "/v1/invocations/{}",
        accepted["invocation_id"].as_str().unwrap()
    )
}
