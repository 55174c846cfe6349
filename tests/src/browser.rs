//! A headless Chromium, driven over its DevTools protocol.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use futures::{SinkExt, StreamExt};
use rustix::process::{Pid, Signal, geteuid, kill_process_group};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{WebSocketStream, client_async};

use crate::PATIENCE;
use crate::http_client;

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(40);
const FLAGS: &[&str] = &[
    "--headless",
    "--remote-debugging-port=0",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--no-first-run",
    // The browser can reach only this machine.
    "--host-resolver-rules=MAP *.localhost 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    "--no-proxy-server",
    "--disable-quic",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    // Background tabs run at full speed.
    "--disable-background-timer-throttling",
    "--disable-renderer-backgrounding",
];

/// Whether this user may start Chromium, whose sandbox needs user namespaces. If not, the test is reported as skipped.
pub fn is_permitted() -> bool {
    let mut probe = Command::new("unshare");
    probe.args(["--user", "--map-root-user", "--pid", "--fork", "true"]);
    if geteuid().is_root() || probe.output().is_ok_and(|output| output.status.success()) {
        return true;
    }
    orama_proto::report_skipped!("Chromium's sandbox needs user namespaces");
    false
}

/// Prefers the headless shell, which has the same engine and starts with much less CPU time.
fn program() -> &'static str {
    const SHELL: &str = "chromium-headless-shell";
    let path = std::env::var_os("PATH").unwrap_or_default();
    if std::env::split_paths(&path).any(|dir| dir.join(SHELL).is_file()) {
        SHELL
    } else {
        "chromium"
    }
}

/// A running browser, which is killed on drop.
pub struct Browser {
    process: Child,
    /// The address of the DevTools endpoint.
    address: String,
    _profile: TempDir,
}

impl Browser {
    /// Starts the Chromium on PATH with an empty profile.
    pub async fn start() -> Self {
        Self::with_flags(&[]).await
    }

    /// Starts it with additional command line flags.
    pub async fn with_flags(flags: &[&str]) -> Self {
        let profile = tempfile::tempdir().expect("a temporary directory");
        let process = Command::new(program())
            .args(FLAGS)
            .args(flags)
            // Chromium's sandbox does not work as root.
            .args(geteuid().is_root().then_some("--no-sandbox"))
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .env("HOME", profile.path())
            .env("TMPDIR", profile.path())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .expect("no chromium on PATH; scripts/install-test-tools.sh installs it");
        let file = profile.path().join("DevToolsActivePort");
        let mut browser = Self {
            process,
            address: String::new(),
            _profile: profile,
        };
        let began = Instant::now();
        while browser.address.is_empty() {
            assert!(began.elapsed() < PATIENCE, "Chromium did not start in time");
            tokio::time::sleep(POLL_INTERVAL).await;
            if let Some((port, _)) = std::fs::read_to_string(&file)
                .unwrap_or_default()
                .split_once('\n')
            {
                browser.address = format!("127.0.0.1:{port}");
            }
        }
        browser
    }

    /// Opens a page in a new tab.
    pub async fn open(&self, url: &str) -> Tab {
        let target: Value = http_client()
            .put(format!("http://{}/json/new", self.address))
            .send()
            .await
            .expect("a new tab")
            .json()
            .await
            .expect("the tab's description");
        let debugger_url = target["webSocketDebuggerUrl"]
            .as_str()
            .expect("the tab's address");
        let stream = TcpStream::connect(&self.address)
            .await
            .expect("a connection");
        let (socket, _) = client_async(debugger_url, stream)
            .await
            .expect("the tab's socket");
        let mut tab = Tab {
            socket,
            last_id: 0,
            errors: Vec::new(),
        };
        tab.go(url).await;
        tab
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.process), Signal::KILL);
        let _ = self.process.wait();
    }
}

/// A tab of the browser.
pub struct Tab {
    socket: WebSocketStream<TcpStream>,
    last_id: u64,
    errors: Vec<String>,
}

impl Tab {
    /// Sends a DevTools command and returns its result. Returns null if it fails, for example while a page loads.
    pub async fn command(&mut self, method: &str, params: Value) -> Value {
        self.last_id += 1;
        let command = json!({"id": self.last_id, "method": method, "params": params});
        let sent = self.socket.send(Message::text(command.to_string())).await;
        sent.expect("sending a command");
        loop {
            let frame = tokio::time::timeout(PATIENCE, self.socket.next())
                .await
                .expect("a response in time")
                .expect("an open socket");
            let mut response: Value =
                serde_json::from_slice(&frame.expect("a frame").into_data()).unwrap_or_default();
            if response["id"] == self.last_id {
                return response["result"].take();
            }
            let event = &response["params"];
            let error = match response["method"].as_str() {
                Some("Runtime.exceptionThrown") => &event["exceptionDetails"],
                Some("Runtime.consoleAPICalled") if event["type"] == "error" => &event["args"],
                Some("Log.entryAdded") if event["entry"]["level"] == "error" => &event["entry"],
                _ => continue,
            };
            // Timestamps and line numbers are omitted, because they could match a status code that a test looks for.
            self.errors.push(match error["text"].as_str() {
                Some(text) => format!(
                    "{text} {} {}",
                    error["url"], error["exception"]["description"]
                ),
                None => error.to_string(),
            });
        }
    }

    /// Starts to collect what the browser's console shows as an error, which includes failed requests and violations
    /// of the Content Security Policy.
    pub async fn watch_errors(&mut self) {
        self.command("Runtime.enable", json!({})).await;
        self.command("Log.enable", json!({})).await;
    }

    /// The errors that arrived before the result of the last command.
    pub fn take_errors(&mut self) -> Vec<String> {
        std::mem::take(&mut self.errors)
    }

    /// Navigates to a URL.
    pub async fn go(&mut self, url: &str) {
        let result = self.command("Page.navigate", json!({ "url": url })).await;
        assert!(result["errorText"].is_null(), "{url}: {result}");
    }

    /// Evaluates a JavaScript expression. Returns null if it throws.
    pub async fn value(&mut self, expression: &str) -> Value {
        let params = json!({"expression": expression, "returnByValue": true});
        let mut response = self.command("Runtime.evaluate", params).await;
        if response["exceptionDetails"].is_null() {
            response["result"]["value"].take()
        } else {
            Value::Null
        }
    }

    /// Waits until an expression has this value.
    pub async fn until(&mut self, expression: &str, expected: Value) {
        let began = Instant::now();
        loop {
            let actual = self.value(expression).await;
            if actual == expected {
                return;
            }
            if began.elapsed() > PATIENCE {
                let page = self.value("document.body.innerText").await;
                panic!("{expression} is {actual} and not {expected}; the page says {page}");
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until an element is visible, and runs a statement that refers to it as `element`.
    async fn with_element(&mut self, selector: &str, statement: &str) {
        let script = format!(
            "(element => {{ if (!element.checkVisibility()) return false; {statement}; return true }})\
             (document.querySelector({}))",
            json!(selector)
        );
        self.until(&script, json!(true)).await;
    }

    /// Clicks on an element.
    pub async fn click(&mut self, selector: &str) {
        self.with_element(selector, "element.click()").await;
    }

    /// Sets the value of a field.
    pub async fn fill(&mut self, selector: &str, text: &str) {
        self.with_element(selector, &format!("element.value = {}", json!(text)))
            .await;
    }

    /// Selects a file in a file input.
    pub async fn choose(&mut self, selector: &str, file: &Path) {
        let expression = format!("document.querySelector({})", json!(selector));
        let element = self
            .command("Runtime.evaluate", json!({ "expression": expression }))
            .await;
        let files = json!({"objectId": element["result"]["objectId"], "files": [file]});
        let result = self.command("DOM.setFileInputFiles", files).await;
        assert!(
            !result.is_null(),
            "{selector} is not a file input: {element}"
        );
    }
}
