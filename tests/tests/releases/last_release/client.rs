//! A node of one release, and the client's side of each case.

use std::path::PathBuf;

use base64::prelude::{BASE64_STANDARD, Engine};
use orama_tests::{Node, PATIENCE, Socket, Tenant, Upstream, eventually};
use reqwest::Method;
use reqwest::header::HeaderMap;
use serde_json::{Map, Value, json};
use tokio_tungstenite::tungstenite::Message;

use super::cases::{Action, Caller, Case, Headers};
use super::observation::Observation;

pub(super) const NAMESPACE: &str = "shop";
pub(super) const USER: &str = "ann";

/// More than a node buffers.
const UPLOAD_BYTES: usize = 1_200_000;

const COOKIE: (&str, &str) = ("cookie", "session=ann");
const FOREIGN_ORIGIN: (&str, &str) = ("origin", "https://elsewhere.example");
const OF_BROWSER: [(&str, &str); 13] = [
    COOKIE,
    ("accept", "text/html"),
    ("accept-encoding", "gzip, br"),
    ("accept-language", "fr"),
    ("cache-control", "no-cache"),
    ("content-type", "text/plain"),
    ("if-match", "\"v2\""),
    ("if-modified-since", "Thu, 01 Jan 2026 00:00:00 GMT"),
    ("if-none-match", "\"v1\""),
    ("if-range", "\"v1\""),
    ("prefer", "respond-async"),
    ("range", "bytes=0-3"),
    ("user-agent", "a browser"),
];

pub(super) struct Deployment {
    pub(super) owner: Tenant,
    user: Tenant,
    node: Node,
    /// Receives the reports of the programs.
    reports: Upstream,
    http: reqwest::Client,
}

impl Deployment {
    pub(super) async fn start(binary: PathBuf) -> Self {
        let node = Node::builder()
            .binary(binary)
            .env("ORAMA_EGRESS_ALLOW", "127.0.0.1")
            .start()
            .await;
        let owner = node.tenant(NAMESPACE).await;
        let reports = Upstream::start(|_| (200, String::new())).await;
        owner.set_secret("REPORTS", &reports.url).await;
        // The harness's client would ask for compression by itself, and undo it.
        let http = reqwest::Client::builder()
            .no_proxy()
            .no_gzip()
            .no_brotli()
            .tls_certs_only([])
            .timeout(PATIENCE)
            .build()
            .unwrap();
        Self {
            user: node.user(&owner, USER, json!({"role": "editor"})).await,
            owner,
            node,
            reports,
            http,
        }
    }

    /// Cases run one at a time, so all reports that arrive belong to this one.
    pub(super) async fn run(&self, case: &Case, caller: Caller) -> Observation {
        let client = self.act(case, caller).await;
        let mut reports = Vec::<Value>::new();
        eventually(async || {
            let arrived = self.reports.take();
            reports.extend(
                arrived
                    .iter()
                    .map(|it| serde_json::from_str::<Value>(&it.body).unwrap()),
            );
            let is_missing = |moment: &&&str| reports.iter().all(|it| it["moment"] != **moment);
            match case.moments.iter().find(is_missing) {
                Some(moment) => Err(format!(
                    "{case} as {caller:?} has not reported {moment:?}, and its client got {client}"
                )),
                None => Ok(()),
            }
        })
        .await;
        Observation::new(client, reports, self.node.addr())
    }

    async fn act(&self, case: &Case, caller: Caller) -> Value {
        let name = case.function.name();
        let command = case.command;
        let own = format!("/v1/invoke/{NAMESPACE}/{name}");
        let socket = format!("/v1/functions/{name}/ws?namespace={NAMESPACE}&a=b");
        let headers = self.headers(case.headers, caller);
        let post =
            async |path: &str, body: &str| self.send(Method::POST, path, &headers, body).await;
        match case.action {
            Action::Get => {
                let path = format!("{own}/a%20b/?command={command}");
                self.send(Method::GET, &path, &headers, "").await
            }
            Action::Post => post(&format!("{own}/items/7?a=b"), command).await,
            Action::Upload => post(&own, &(command.to_owned() + &" ".repeat(UPLOAD_BYTES))).await,
            Action::CallMethod => post(&format!("{own}/method"), "é").await,
            Action::PostAsync => {
                let mut response = post(&format!("{own}?async=1&a=b"), command).await;
                let id = response["body"]["invocation_id"].as_str();
                let path = format!("/v1/invocations/{}", id.expect("an accepted invocation"));
                response["result"] = self.poll(&path, |it| it["status"] != "pending").await;
                response
            }
            Action::Connect => self.connect(&socket, &headers, Talk::Nothing).await,
            Action::ConnectRejected => {
                let path = format!("{socket}&reject=1");
                self.connect(&path, &headers, Talk::Listen).await
            }
            Action::SendFrame => self.connect(&socket, &headers, Talk::Send(command)).await,
            Action::Upgrade => {
                let path = format!("{own}/room?command={command}");
                self.connect(&path, &headers, Talk::Send("é")).await
            }
            Action::Publish => {
                let message = json!({"topic": "news", "data_base64": BASE64_STANDARD.encode("é")});
                post("/v1/pubsub/publish", &message.to_string()).await
            }
            Action::RunSchedule => {
                let path = format!("/v1/functions/{name}/triggers");
                let list = self.owner.get(&path).await.expect(200).json();
                let mut triggers = list["triggers"].as_array().unwrap().iter();
                let cron = triggers.find(|it| it["kind"] == "cron").unwrap();
                let id = cron["id"].as_str().unwrap();
                let response = post(&format!("{path}/{id}/run"), "").await;
                // The rest is the log record.
                json!({"status": response["status"], "result": {"status": response["body"]["status"]}})
            }
            Action::StartRun => {
                let path = format!("/v1/functions/{name}/runs?id=run-1");
                let mut response = post(&path, "\"é\"").await;
                let has_ended = |it: &Value| it["run"]["ended_at"].is_string();
                let details = self.poll("/v1/runs/run-1", has_ended).await;
                response["result"] =
                    json!({"status": details["run"]["status"], "output": details["output"]});
                response
            }
        }
    }

    fn headers(&self, headers: Headers, caller: Caller) -> Vec<(&'static str, String)> {
        let url = self.node.url();
        let same_origin = ("origin", url.as_str());
        let bearer = match caller {
            Caller::Key => Some(&self.owner),
            Caller::EndUser => Some(&self.user),
            Caller::Anonymous => None,
        };
        let chosen: &[_] = match headers {
            Headers::Minimal => &[],
            Headers::Cookie => &[COOKIE],
            Headers::SameOrigin => &[same_origin],
            Headers::SameOriginWithCookie => &[same_origin, COOKIE],
            Headers::ForeignOrigin => &[FOREIGN_ORIGIN],
            Headers::ForeignOriginWithCookie => &[FOREIGN_ORIGIN, COOKIE],
            Headers::Browser => &OF_BROWSER,
        };
        chosen
            .iter()
            .map(|&(name, value)| (name, value.to_owned()))
            .chain(bearer.map(|it| ("authorization", format!("Bearer {}", it.credential))))
            .collect()
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        headers: &[(&'static str, String)],
        body: &str,
    ) -> Value {
        let mut request = self.http.request(method, self.node.url() + path);
        for (name, value) in headers {
            request = request.header(*name, value);
        }
        let response = request.body(body.to_owned()).send().await.unwrap();
        let status = response.status().as_u16();
        let mut headers = describe_headers(response.headers());
        // The length varies with the times in the body.
        if let Some(length) = headers.get_mut("content-length") {
            *length = "a length".into();
        }
        let body = describe_bytes(&response.bytes().await.unwrap());
        json!({"status": status, "headers": headers, "body": body})
    }

    async fn poll(&self, path: &str, has_ended: impl Fn(&Value) -> bool) -> Value {
        eventually(async || {
            let state = self.owner.get(path).await.expect(200).json();
            if has_ended(&state) {
                Ok(state)
            } else {
                Err(format!("{path} has not ended: {state}"))
            }
        })
        .await
    }

    async fn connect(&self, path: &str, headers: &[(&'static str, String)], talk: Talk) -> Value {
        let headers: Vec<_> = headers
            .iter()
            .map(|(name, value)| (*name, value.as_str()))
            .collect();
        let (mut socket, headers) =
            match Socket::with_headers(&self.node.url(), path, &headers).await {
                Ok(opened) => opened,
                Err(status) => return json!({"status": status}),
            };
        let mut seen = json!({"status": 101, "headers": describe_headers(&headers)});
        if let Talk::Send(text) = talk {
            socket.send(text).await;
        }
        if talk != Talk::Nothing {
            match next_frame(&mut socket).await {
                Message::Close(frame) => {
                    seen["closed_by_node"] = json!(frame.map(|frame| frame.to_string()));
                    return seen;
                }
                frame => {
                    seen["is_text"] = frame.is_text().into();
                    seen["frame"] = describe_bytes(&frame.into_data());
                }
            }
        }
        seen["close_reply"] = json!(socket.close_with(1000, "bye").await);
        seen
    }
}

/// What a client does between the handshake and its close.
#[derive(Clone, Copy, PartialEq)]
enum Talk {
    Nothing,
    /// Waits for one frame.
    Listen,
    /// Sends this frame, and waits for one.
    Send(&'static str),
}

async fn next_frame(socket: &mut Socket) -> Message {
    loop {
        let message = socket.next_message().await;
        if !message.is_ping() {
            return message;
        }
    }
}

fn describe_headers(headers: &HeaderMap) -> Map<String, Value> {
    headers
        .keys()
        .map(|name| {
            let values = headers.get_all(name).iter().map(|it| it.to_str().unwrap());
            (name.to_string(), values.collect())
        })
        .collect()
}

/// A JSON object is compared by its fields, so that its ids and times can be left out.
fn describe_bytes(bytes: &[u8]) -> Value {
    match serde_json::from_slice(bytes) {
        Ok(fields) => Value::Object(fields),
        Err(_) => bytes.escape_ascii().to_string().into(),
    }
}
