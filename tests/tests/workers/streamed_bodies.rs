//! Large bodies in JavaScript: reading a streamed request, and streaming into `fetch`, R2 and file storage.

mod destination;
mod quota;

use std::convert::Infallible;
use std::fs;
use std::path::Path;

use orama_tests::{
    Deploy, Node, NodeBuilder, Orama, PATIENCE, Rng, Tenant, eventually, guests, raw, seed,
};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use destination::{Destination, read_body, read_head};

const MIB: usize = 1 << 20;
/// Streamed, but small enough to be buffered several times.
const MEDIUM: usize = 2 * MIB + 5;
/// More than the function's memory.
const LARGE: usize = 40 * MIB;
const WORKER: &str = "/v1/invoke/shop/bodies";

fn content(length: usize) -> Vec<u8> {
    // Tests are not optimised, so a loop over each byte would take seconds.
    let period = Vec::from_iter(0..251);
    let mut content = period.repeat(length.div_ceil(period.len()));
    content.truncate(length);
    content
}

struct App {
    node: Node,
    tenant: Tenant,
}

impl App {
    async fn start() -> Self {
        Self::start_on(Node::builder().env("ORAMA_EGRESS_ALLOW", "127.0.0.1/32")).await
    }

    async fn start_on(builder: NodeBuilder) -> Self {
        let node = builder.start().await;
        let tenant = node.tenant("shop").await;
        let orama = Orama::for_tenant(&tenant);
        let project = Path::new(env!("CARGO_MANIFEST_DIR")).join("guests/workers/streamed-bodies");
        let copy = orama.home().join("app");
        fs::create_dir(&copy).unwrap();
        for file in ["function.yaml", "wrangler.toml", "index.js"] {
            fs::copy(project.join(file), copy.join(file)).unwrap();
        }
        orama.ok(&["function", "deploy", "app"]).await;
        Self { node, tenant }
    }

    /// Runs a case of the Worker, and returns the response's body.
    async fn put(&self, case: &str, body: &[u8]) -> Vec<u8> {
        let path = format!("{WORKER}/{case}");
        let reply = self.tenant.call(Method::PUT, &path, body).await;
        reply.expect(200).body
    }

    async fn json(&self, case: &str, body: &[u8]) -> Value {
        serde_json::from_slice(&self.put(case, body).await).unwrap()
    }

    /// Like `put`, in chunks of random sizes and without a length.
    async fn put_chunked(&self, case: &str, mut body: &[u8], rng: &mut Rng) -> Vec<u8> {
        let mut chunks = Vec::new();
        while !body.is_empty() {
            let largest = rng.pick(&[10, 5_000, 600_000]);
            let length = body.len().min(rng.between(1, largest) as usize);
            chunks.push(Ok::<_, Infallible>(body[..length].to_vec()));
            body = &body[length..];
        }
        let body = reqwest::Body::wrap_stream(futures::stream::iter(chunks));
        let path = format!("{WORKER}/{case}");
        let request = self.tenant.request(Method::PUT, &path).body(body);
        let response = request.send().await.unwrap();
        assert_eq!(response.status(), 200, "{case}");
        response.bytes().await.unwrap().to_vec()
    }

    /// Declares a large body, and sends only its first bytes.
    async fn begin(&self, case: &str) -> TcpStream {
        let path = format!("{WORKER}/{case}");
        let mut bytes = raw::head("PUT", &path, &self.tenant.credential, "text/plain", LARGE);
        bytes.extend(b"*start");
        let mut socket = TcpStream::connect(self.node.addr()).await.unwrap();
        socket.write_all(&bytes).await.unwrap();
        socket
    }

    /// The status line and the body of the response to `begin`.
    async fn early_response(&self, case: &str) -> (String, String) {
        let mut socket = BufReader::new(self.begin(case).await);
        let read = async {
            let (status, length) = read_head(&mut socket).await.unwrap();
            let mut body = Vec::new();
            read_body(&mut socket, length, &mut body).await.unwrap();
            (status, String::from_utf8(body).unwrap())
        };
        tokio::time::timeout(PATIENCE, read).await.expect(case)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_reads_a_streamed_request() {
    let app = App::start().await;
    a_body_of_known_length_needs_its_size_once(&app).await;
    every_reader_gets_the_same_bytes(&app).await;
    let (_, cancelled) = app.early_response("cancel").await;
    assert_eq!(cancelled, "[42,true]");
    a_kept_body_cannot_read_the_next_request(&app).await;
    other_kinds_of_scripts_read_it_too(&app.tenant).await;
}

async fn a_body_of_known_length_needs_its_size_once(app: &App) {
    let body = content(20 * MIB);
    let summary = json!([body.len(), &body[body.len() - 4..]]);
    assert_eq!(app.json("blob", &body).await, summary);

    let form = raw::multipart(&[("note", None, &b""[..]), ("file", Some("a.bin"), &body[..])]);
    let content_type = format!("multipart/form-data; boundary={}", raw::BOUNDARY);
    let request = app
        .tenant
        .request(Method::PUT, &format!("{WORKER}/form"))
        .header("content-type", content_type)
        .body(form);
    let response = request.send().await.unwrap();
    assert_eq!(response.json::<Value>().await.unwrap(), summary);

    let (status, error) = app.early_response("blob").await;
    assert!(status.starts_with("HTTP/1.1 413"), "{status}: {error}");
    assert!(error.contains("memory"), "{error}");
}

async fn every_reader_gets_the_same_bytes(app: &App) {
    let mut rng = Rng::new(seed());
    for case in ["echo", "bytes", "clone", "tee", "byob"] {
        let body = content(MEDIUM + rng.below(300_000) as usize);
        assert!(app.put(case, &body).await == body, "{case}");
        let chunked = app.put_chunked(case, &body, &mut rng).await;
        assert!(chunked == body, "{case}, chunked");
        assert_eq!(app.put(case, b"small").await, b"small", "{case}");
    }
}

async fn a_kept_body_cannot_read_the_next_request(app: &App) {
    let error = eventually(async || {
        assert_eq!(app.early_response("keep").await.1, "kept");
        let (_, text) = app.early_response("stale").await;
        if text == "another instance" {
            return Err(text);
        }
        Ok(text)
    })
    .await;
    assert_eq!(
        error,
        "TypeError: the request body belongs to an invocation that has ended"
    );
}

async fn other_kinds_of_scripts_read_it_too(tenant: &Tenant) {
    let scripts = [
        ("json", "export default (input) => input.length"),
        (
            "listener",
            "addEventListener('fetch', (event) =>
                event.respondWith(event.request.json().then((input) => Response.json(input.length))))",
        ),
    ];
    let input = json!("é".repeat(MEDIUM)).to_string();
    for (name, source) in scripts {
        let deploy = Deploy::new(name, &guests::script(source))
            .timeout(120)
            .metadata("stream_request", json!(true));
        tenant.deploy(deploy).await;
        let reply = tenant.invoke(name, input.as_str()).await;
        assert_eq!(reply.expect(200).json(), json!(MEDIUM), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_passes_on_more_than_its_memory() {
    let app = App::start().await;
    let mut destination = Destination::start().await;
    a_request_is_stored(&app).await;
    a_request_is_proxied(&app, &mut destination).await;
    only_large_bodies_of_a_script_are_streamed(&app, &mut destination).await;
    an_upload_that_fails_is_never_complete(&app, &mut destination).await;
    an_early_response_ends_the_upload(&app, &destination).await;
}

async fn a_request_is_stored(app: &App) {
    for (case, length) in [("r2", LARGE), ("part", MEDIUM)] {
        let body = content(length);
        assert_eq!(app.json(case, &body).await, json!(length), "{case}");
        assert!(app.put("object", b"").await == body, "{case}");
    }
    let body = content(LARGE);
    let cid = String::from_utf8(app.put("file", &body).await).unwrap();
    let file = app.tenant.get(&format!("/v1/storage/get/{cid}")).await;
    assert!(file.expect(200).body == body);

    let error = app.put("failingFile", b"").await;
    assert_eq!(error, b"Error: the source broke");
    let files = app.tenant.get("/v1/storage/files").await.expect(200).json();
    assert_eq!(files["count"], 1, "{files}");
}

async fn a_request_is_proxied(app: &App, destination: &mut Destination) {
    let proxy = format!("proxy?to={}", destination.url);
    let fixed = format!("fixed?to={}", destination.url);
    for (case, length) in [(&proxy, LARGE), (&fixed, MEDIUM)] {
        let body = content(length);
        assert_eq!(app.put(case, &body).await, b"end");
        let received = destination.next().await;
        assert_eq!(received.content_length, Some(length), "{case}");
        assert!(received.is_complete && received.body == body, "{case}");
    }

    let body = content(MEDIUM);
    app.put_chunked(&proxy, &body, &mut Rng::new(seed())).await;
    let received = destination.next().await;
    assert_eq!(received.content_length, None);
    assert!(received.is_complete && received.body == body);
}

async fn only_large_bodies_of_a_script_are_streamed(app: &App, destination: &mut Destination) {
    let numbered = |count: u8| Vec::from_iter((0..count).map(|number| vec![number; MIB])).concat();
    for (case, content_length, body) in [
        ("small", Some(2 * MIB), numbered(2)),
        ("grown", None, numbered(40)),
        ("large", Some(9 * MIB), vec![7; 9 * MIB]),
    ] {
        let path = format!("{case}?to={}", destination.url);
        assert_eq!(app.put(&path, b"").await, b"end");
        let received = destination.next().await;
        assert_eq!(received.content_length, content_length, "{case}");
        assert!(received.is_complete && received.body == body, "{case}");
    }

    // The invocation's own request being streamed makes no difference.
    let path = format!("small?to={}", destination.url);
    assert_eq!(app.early_response(&path).await.1, "end");
    assert_eq!(destination.next().await.content_length, Some(2 * MIB));
}

async fn an_upload_that_fails_is_never_complete(app: &App, destination: &mut Destination) {
    let url = destination.url.clone();
    let error = app.put(&format!("failing?to={url}"), b"").await;
    assert_eq!(error, b"Error: the source broke");
    assert!(!destination.next().await.is_complete);

    let reasons = app.json(&format!("aborted?to={url}"), b"").await;
    assert_eq!(reasons, json!(["Error: enough", "Error: enough"]));
    assert!(!destination.next().await.is_complete);

    let begun = destination.begun();
    let client = app.begin(&format!("proxy?to={url}")).await;
    eventually(async || {
        if destination.begun() == begun {
            return Err("the request has not been passed on".to_owned());
        }
        Ok(())
    })
    .await;
    drop(client);
    assert!(!destination.next().await.is_complete);
}

async fn an_early_response_ends_the_upload(app: &App, destination: &Destination) {
    let url = &destination.url;
    let rejected = app.json(&format!("rejected?to={url}/reject"), b"").await;
    let reason = "TypeError: the destination has stopped reading the body";
    assert_eq!(rejected, json!([413, "end", reason]));

    // The server's response shows that `fetch` did not wait for more of the body.
    for case in ["piped", "pipedLater"] {
        let path = format!("{case}?to={url}/reject");
        assert_eq!(app.early_response(&path).await.1, "413", "{case}");
    }

    let case = format!("follow?to={url}/redirect");
    let (_, error) = app.early_response(&case).await;
    assert!(error.contains("cannot be sent again"), "{error}");
}
