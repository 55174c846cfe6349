//! A mock gateway for tests, which returns scripted responses.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

const OWN_VERSION: &str = env!("CARGO_PKG_VERSION");

/// Status and body.
type ScriptedResponse = (u16, String);

/// The responses that are left. The gateway stops after the last one.
struct Script {
    responses: VecDeque<ScriptedResponse>,
    /// A separate script for GET requests, if any.
    reads: Option<VecDeque<ScriptedResponse>>,
}

impl Script {
    fn is_finished(&self) -> bool {
        self.responses.is_empty() && self.reads.as_ref().is_none_or(VecDeque::is_empty)
    }

    fn respond(&mut self, request: &str) -> Option<ScriptedResponse> {
        match &mut self.reads {
            Some(reads) if request.starts_with("GET ") => reads.pop_front(),
            _ => self.responses.pop_front(),
        }
    }
}

/// Returns the configured responses in order, and records the requests. A client's check of the version
/// is only counted.
pub struct ScriptedGateway {
    pub url: String,
    state: Arc<ServerState>,
}

impl ScriptedGateway {
    pub async fn start(responses: Vec<ScriptedResponse>) -> Self {
        Self::with_headers(responses, String::new()).await
    }

    pub async fn of_version(version: &'static str, responses: Vec<ScriptedResponse>) -> Self {
        let script = Script {
            responses: responses.into(),
            reads: None,
        };
        Self::serve(script, String::new(), version).await
    }

    pub async fn with_headers(responses: Vec<ScriptedResponse>, headers: String) -> Self {
        let responses = responses.into();
        Self::serve(
            Script {
                responses,
                reads: None,
            },
            headers,
            OWN_VERSION,
        )
        .await
    }

    /// Uses a separate script for GET requests, for commands that poll while they wait for another response. A request
    /// gets no response once its script is empty.
    pub async fn with_reads(
        responses: Vec<ScriptedResponse>,
        reads: Vec<ScriptedResponse>,
    ) -> Self {
        let responses = responses.into();
        let reads = Some(reads.into());
        Self::serve(Script { responses, reads }, String::new(), OWN_VERSION).await
    }

    async fn serve(script: Script, headers: String, version: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::new(ServerState {
            script: Mutex::new(script),
            headers,
            version,
            version_checks: AtomicUsize::new(0),
            requests: Mutex::default(),
            finished: Notify::new(),
        });
        let gateway = Self {
            url,
            state: Arc::clone(&state),
        };
        tokio::spawn(async move {
            if state.script.lock().is_finished() {
                return;
            }
            loop {
                tokio::select! {
                    biased;
                    () = state.finished.notified() => return,
                    // Serve connections concurrently, because a client may open one and not use it.
                    accepted = listener.accept() => {
                        tokio::spawn(Arc::clone(&state).respond(accepted.unwrap().0));
                    }
                }
            }
        });
        gateway
    }

    pub fn requests(&self) -> Vec<String> {
        self.state.requests.lock().clone()
    }

    pub fn version_checks(&self) -> usize {
        self.state.version_checks.load(Ordering::Relaxed)
    }
}

/// The state that all connection tasks share.
struct ServerState {
    script: Mutex<Script>,
    headers: String,
    version: &'static str,
    version_checks: AtomicUsize,
    requests: Mutex<Vec<String>>,
    finished: Notify,
}

impl ServerState {
    async fn respond(self: Arc<Self>, mut socket: TcpStream) {
        let request = read_request(&mut socket).await;
        // A client that only checks for a listener sends nothing.
        if request.is_empty() {
            return;
        }
        if request.contains("/v1/version ") {
            self.version_checks.fetch_add(1, Ordering::Relaxed);
            return write_version(socket, self.version).await;
        }
        let (response, finished) = {
            let mut script = self.script.lock();
            (script.respond(&request), script.is_finished())
        };
        if finished {
            self.finished.notify_one();
        }
        let Some((status, body)) = response else {
            return;
        };
        self.requests.lock().push(request);
        write_response(socket, status, &self.headers, &body).await;
    }
}

/// Responds to a client's check of the version, for a test that serves the other requests itself.
pub async fn pass_version_check(listener: &TcpListener) {
    let (mut socket, _) = listener.accept().await.unwrap();
    read_request(&mut socket).await;
    write_version(socket, OWN_VERSION).await;
}

async fn write_version(socket: TcpStream, version: &str) {
    let body = serde_json::json!({
        "version": version,
        "commit": "abc",
        "build_time": "unknown",
        "started_at": "2026-01-31T09:00:00Z",
        "uptime": "1s",
    });
    write_response(socket, 200, "", &body.to_string()).await;
}

async fn write_response(mut socket: TcpStream, status: u16, headers: &str, body: &str) {
    let response = format!(
        "HTTP/1.1 {status} X\r\nconnection: close\r\nx-request-id: hdr\r\nx-duration-ms: 7\r\n{headers}content-length: {}\r\n\r\n{body}",
        body.len()
    );
    // The client may have disconnected.
    let _ = socket.write_all(response.as_bytes()).await;
    let _ = socket.shutdown().await;
}

/// Reads head and body as text.
async fn read_request(socket: &mut TcpStream) -> String {
    let mut bytes = Vec::new();
    loop {
        let text = String::from_utf8_lossy(&bytes).to_ascii_lowercase();
        if let Some(end) = text.find("\r\n\r\n") {
            let length = text[..end]
                .lines()
                .find_map(|l| l.strip_prefix("content-length: ")?.trim().parse().ok())
                .unwrap_or(0);
            if text.contains("transfer-encoding: chunked") {
                if text.ends_with("0\r\n\r\n") {
                    break;
                }
            } else if bytes.len() >= end + 4 + length {
                break;
            }
        }
        let mut buffer = [0; 8192];
        match socket.read(&mut buffer).await.unwrap_or(0) {
            0 => break,
            n => bytes.extend_from_slice(&buffer[..n]),
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
