//! The features of functions, and their counterparts in the HTTP API.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use orama_tests::setting;
use reqwest::Method;
use reqwest::multipart::{Form, Part};
use serde_json::{Value, json};

use super::cpu::Stopwatch;
use super::inputs::Inputs;
use super::subject::{FETCHED_MAX_BYTES, ITEMS, Subject};
use super::{Row, is_wanted, rounds};

#[derive(Clone, Copy, PartialEq)]
enum Interface {
    Http,
    Go,
    FreshGo,
    StandardGo,
    JavaScript,
    D1,
    Rust,
}
use Interface::{D1, FreshGo, Go, Http, JavaScript, Rust, StandardGo};

impl Interface {
    /// Its name in the table, and what precedes the operation in a function's path.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Http => ("HTTP", ""),
            Go => ("Go", "go/"),
            FreshGo => ("fresh Go", "fresh/"),
            StandardGo => ("standard Go", "standard/"),
            JavaScript => ("JavaScript", "js/"),
            D1 => ("`env.DB`", "js/d1-"),
            Rust => ("Rust", "rust/"),
        }
    }
}

/// The feature, the operation, its description, its sizes, and the interfaces. The first one is the floor.
type Case = (
    &'static str,
    &'static str,
    &'static str,
    &'static [usize],
    &'static [Interface],
);

const SDKS: &[Interface] = &[Http, Go, FreshGo, JavaScript, Rust];
const DRIVERS: &[Interface] = &[Http, Go, FreshGo, StandardGo, JavaScript, D1, Rust];
const RUNTIMES: &[Interface] = &[Rust, Go, FreshGo, StandardGo, JavaScript];
const MB: usize = 1_000_000;

#[rustfmt::skip]
const CASES: [Case; 19] = [
    ("rows", "rows", "Read rows", &[1, ITEMS], DRIVERS),
    ("blobs", "blob", "Read a BLOB, bytes", &[100, 900_000], DRIVERS),
    ("blobs", "text", "Read text with quotes, bytes", &[101, 700_000], &[Http, Go, FreshGo, StandardGo, JavaScript, Rust]),
    ("inserts", "inserts", "Insert in a batch, rows", &[10, 2000], SDKS),
    ("transactions", "transaction", "Insert in a transaction, rows", &[2, 500], &[Http, StandardGo, JavaScript, Rust]),
    ("cache", "cache-set", "Cache set, bytes", &[100, MB], SDKS),
    ("cache", "cache-get", "Cache get, bytes", &[100, MB], SDKS),
    ("files", "file-put", "File put, bytes", &[1000, 5 * MB], SDKS),
    ("files", "file-get", "File get, bytes", &[1000, 5 * MB], SDKS),
    ("fetch", "fetch", "Fetch, bytes", &[1000, MB, FETCHED_MAX_BYTES], &[JavaScript, Go, FreshGo, StandardGo, Rust]),
    ("tcp", "tcp", "Receive over TCP, bytes", &[1000, FETCHED_MAX_BYTES], &[Rust, StandardGo, JavaScript]),
    ("publish", "publish", "Publish messages of 5 kB", &[1, 100], SDKS),
    ("secrets", "secret", "Read a secret, bytes", &[32, 60_000], &[Rust, Go, FreshGo, JavaScript]),
    ("logs", "logs", "Log lines", &[1, 1000], RUNTIMES),
    ("invoke", "invoke", "Invoke a function, bytes", &[100, MB], &[Rust, Go, FreshGo, JavaScript]),
    ("bodies", "request", "Request body, bytes", &[1000, 8 * MB], RUNTIMES),
    ("bodies", "response", "Response body, bytes", &[1000, 8 * MB], RUNTIMES),
    ("streams", "stream", "Stream chunks of 100 bytes, bytes", &[1000, 100_000], RUNTIMES),
    ("signatures", "sign", "Ed25519 signature, bytes", &[64], &[Go, FreshGo]),
];

/// A request to the HTTP API.
enum Floor {
    None,
    Json(&'static str, Bytes),
    Upload,
    Download,
}

/// An operation with its input.
struct Work {
    operation: &'static str,
    size: usize,
    argument: String,
    body: Bytes,
    floor: Floor,
}

impl Work {
    /// Stores what the operation reads.
    async fn prepare(
        subject: &Subject,
        inputs: &mut Inputs,
        operation: &'static str,
        size: usize,
    ) -> anyhow::Result<Self> {
        let body = match operation {
            "cache-set" | "invoke" | "request" | "sign" => inputs.letters(size).into_bytes(),
            "file-put" | "file-get" => inputs.bytes(size),
            "publish" => inputs.bytes(5000),
            _ => inputs.letters(100).into_bytes(),
        };
        let text = String::from_utf8_lossy(&body);
        let post = |path, body: Value| Floor::Json(path, body.to_string().into());
        let query = |sql: &str| post("/v1/rqlite/query", json!({"sql": sql, "args": [size]}));
        let store = async |sql: &str, value: Value| {
            let insert = json!({"sql": sql, "args": [size, value]});
            subject.post("/v1/rqlite/exec", &insert).await;
        };
        let key = format!("http{size}");
        let floor = match operation {
            "rows" => query("SELECT * FROM items LIMIT ?"),
            "blob" => {
                let blob = json!({ "blob": BASE64_STANDARD.encode(inputs.bytes(size)) });
                store("INSERT INTO documents (size, data) VALUES (?, ?)", blob).await;
                query("SELECT data FROM documents WHERE size = ?")
            }
            "text" => {
                let text = inputs.document(size).into();
                store("INSERT INTO documents (size, text) VALUES (?, ?)", text).await;
                query("SELECT text FROM documents WHERE size = ?")
            }
            "inserts" | "transaction" => {
                let op = |id| json!({"kind": "exec", "sql": "REPLACE INTO notes VALUES (?, ?)", "args": [id, text]});
                let ops = json!({ "ops": Vec::from_iter((0..size).map(op)) });
                post("/v1/rqlite/transaction", ops)
            }
            "cache-set" => post(
                "/v1/cache/put",
                json!({"dmap": "default", "key": key, "value": text}),
            ),
            "cache-get" => post("/v1/cache/get", json!({"dmap": "default", "key": key})),
            "file-put" => Floor::Upload,
            "file-get" => Floor::Download,
            "publish" => {
                let message =
                    json!({"topic": "news", "data_base64": BASE64_STANDARD.encode(&body)});
                post(
                    "/v1/pubsub/publish-batch",
                    json!({ "messages": vec![message; size] }),
                )
            }
            _ => Floor::None,
        };
        let mut work = Self {
            operation,
            size,
            argument: subject.upstream_port.to_string(),
            body: body.into(),
            floor,
        };
        if operation == "secret" {
            let name = format!("KEY{size}");
            subject
                .tenant
                .set_secret(&name, &inputs.letters(size))
                .await;
        } else if operation == "file-get" {
            let stored: Value = work.upload(subject).send().await?.json().await?;
            work.argument = stored["cid"].as_str().context("no cid")?.to_owned();
            work.body = Bytes::new();
        }
        Ok(work)
    }

    fn upload(&self, subject: &Subject) -> reqwest::RequestBuilder {
        let file = Part::stream(self.body.clone()).file_name("file");
        let request = subject.tenant.request(Method::POST, "/v1/storage/upload");
        request.multipart(Form::new().part("file", file))
    }

    /// Makes one call, and checks that it has handled the whole size.
    async fn call(&self, subject: &Subject, interface: Interface) -> anyhow::Result<()> {
        let Self {
            operation,
            size,
            argument,
            ..
        } = self;
        let tenant = &subject.tenant;
        let (name, prefix) = interface.names();
        let request = match (interface, &self.floor) {
            (Http, Floor::Json(path, body)) => {
                tenant.request(Method::POST, path).body(body.clone())
            }
            (Http, Floor::Upload) => self.upload(subject),
            (Http, _) => tenant.request(Method::GET, &format!("/v1/storage/get/{argument}")),
            _ => {
                let path = format!("/v1/invoke/bench/{prefix}{operation}/{size}/{argument}");
                tenant.request(Method::POST, &path).body(self.body.clone())
            }
        };
        let response = request.send().await?;
        let status = response.status();
        let body = response.bytes().await?;
        let is_whole = match *operation {
            _ if interface == Http => true,
            "response" | "stream" => body.len() == *size,
            _ => body == size.to_string(),
        };
        let start = String::from_utf8_lossy(&body[..body.len().min(500)]);
        ensure!(
            status == 200 && is_whole,
            "{operation} of {size}, {name}: {status} {start}"
        );
        Ok(())
    }

    /// The node's CPU seconds for one call.
    async fn cost(&self, subject: &Subject, interface: Interface) -> anyhow::Result<f64> {
        let until = Instant::now() + Duration::from_millis(setting("BREADTH_MILLIS", 100));
        // Another instance may have been discarded meanwhile.
        self.call(subject, interface).await?;
        let stopwatch = Stopwatch::start(subject.node.pid())?;
        let mut calls = 0;
        while calls < 3 || Instant::now() < until {
            self.call(subject, interface).await?;
            calls += 1;
        }
        Ok(stopwatch.seconds()? / f64::from(calls))
    }
}

pub(super) async fn measure(subject: &Subject, inputs: &mut Inputs) -> anyhow::Result<Vec<Row>> {
    let cases = Vec::from_iter(CASES.iter().filter(|case| is_wanted(case.0)));
    if !cases.is_empty() {
        subject.create_tables(inputs).await?;
        subject.deploy_functions().await?;
    }
    let mut rows = Vec::new();
    for &(_, operation, description, sizes, interfaces) in cases {
        for &size in sizes {
            let work = Work::prepare(subject, inputs, operation, size).await?;
            let names = interfaces.iter().map(|interface| interface.names().0);
            let mut row = Row::new(format!("{description}: {size}"), names);
            for _ in 0..rounds() {
                for (interface, samples) in interfaces.iter().zip(&mut row.samples) {
                    samples.seconds.push(work.cost(subject, *interface).await?);
                }
            }
            eprintln!("{}", row.line());
            rows.push(row);
        }
    }
    Ok(rows)
}
