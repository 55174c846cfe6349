//! Unit tests against a temporary node, which the `orama` CLI provides.
//!
//! ```no_run
//! let test = orama_fn::testing::Test::start();
//! test.set_caller("ada");
//! orama_fn::publish("greetings", orama_fn::subject()).unwrap();
//! assert_eq!(test.published()[0].data, b"ada");
//! ```

mod fakes;

use std::cell::Cell;
use std::io::{BufRead, BufReader, Write};
use std::marker::PhantomData;
use std::process::{Child, Command, Stdio};

use crate::{base64, object, Json, Step};

/// The CLI process that serves all tests. It ends when this process does.
#[allow(clippy::disallowed_types)]
static HOST: std::sync::Mutex<Option<Child>> = std::sync::Mutex::new(None);

thread_local! {
    static CURRENT: Cell<Option<i64>> = const { Cell::new(None) };
}

/// Controls what the SDK sees on this thread, until it is dropped.
#[must_use = "the namespace is deleted when this is dropped"]
pub struct Test {
    id: i64,
    outer: Option<i64>,
    not_send: PhantomData<*const ()>,
}

/// Data for a topic, a user, a client or a function.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outgoing {
    /// The receiver.
    pub to: String,
    /// What it got.
    pub data: Vec<u8>,
}

impl Test {
    /// Creates a fresh namespace, with the nearest `migrations/` applied and the variables of function.yaml.
    pub fn start() -> Self {
        let id = call(0, "test_begin", &[])["number"].as_i64();
        Self {
            id: id.unwrap_or_default(),
            outer: CURRENT.replace(id),
            not_send: PhantomData,
        }
    }

    /// Makes an end user without claims the caller. At first the caller is `""`, which is anonymous.
    pub fn set_caller(&self, subject: &str) {
        call(self.id, "test_set_caller", &[subject]);
    }

    /// Gives the caller a custom claim.
    pub fn set_claim(&self, name: &str, value: &str) {
        call(self.id, "test_set_claim", &[name, value]);
    }

    /// Sets the current WebSocket client.
    pub fn set_client(&self, id: &str) {
        call(self.id, "test_set_client", &[id]);
    }

    /// Sets a variable.
    pub fn set_env(&self, name: &str, value: &str) {
        call(self.id, "test_set_env", &[name, value]);
    }

    /// Sets a secret.
    pub fn set_secret(&self, name: &str, value: &str) {
        call(self.id, "test_set_secret", &[name, value]);
    }

    /// The argument for a workflow's handler. Each step has one attempt, and nothing waits.
    pub fn step(&self) -> Step {
        Step::new("test".into())
    }

    /// Keeps a signal for a later `wait_for`, which otherwise times out at once.
    pub fn signal(&self, name: &str, payload: impl Into<Json>) {
        let payload = payload.into().encode().expect("the payload is JSON");
        call(self.id, "test_signal", &[name, &payload]);
    }

    /// The messages that were published or broadcast.
    pub fn published(&self) -> Vec<Outgoing> {
        self.effects("published")
    }

    /// The notifications, as JSON.
    pub fn pushed(&self) -> Vec<Outgoing> {
        self.effects("pushed")
    }

    /// The frames for WebSocket clients.
    pub fn sent(&self) -> Vec<Outgoing> {
        self.effects("sent")
    }

    /// The asynchronous invocations and started workflows, which do not run.
    pub fn invoked(&self) -> Vec<Outgoing> {
        self.effects("invoked")
    }

    /// The subscribed clients, each with a topic as its data.
    pub fn bridged(&self) -> Vec<Outgoing> {
        self.effects("bridged")
    }

    /// The users of [`disconnect_user`](crate::disconnect_user).
    pub fn disconnected(&self) -> Vec<Outgoing> {
        self.effects("disconnected")
    }

    fn effects(&self, kind: &str) -> Vec<Outgoing> {
        let decode = |value: &Json| value.as_str().and_then(base64::decode).unwrap_or_default();
        let all = Json::parse(&decode(&call(self.id, "test_effects", &[])["bytes"]))
            .expect("the CLI returns JSON");
        let outgoing = |effect: &Json| Outgoing {
            to: effect["to"].as_str().unwrap_or_default().to_owned(),
            data: decode(&effect["data"]),
        };
        all[kind].items().iter().map(outgoing).collect()
    }
}

impl Drop for Test {
    fn drop(&mut self) {
        CURRENT.set(self.outer);
        // A panic here would abort a failing test. The whole node is deleted at the end.
        let _ = exchange(self.id, r#"{"function":"test_end"}"#);
    }
}

/// Serves a host call, if this thread has a test.
pub(crate) fn intercept(function: &str, call: &str) -> Option<Json> {
    let test = CURRENT.get();
    let is_isolated =
        || cfg!(feature = "isolated-tests") || HOST.lock().is_ok_and(|host| host.is_some());
    assert!(
        test.is_some() || !is_isolated(),
        "{function} was called outside a test: keep a `Test::start()` on this thread"
    );
    let test = test?;
    Some(fakes::answer(test, function, call).unwrap_or_else(|| send(test, function, call)))
}

fn call(test: i64, function: &str, arguments: &[&str]) -> Json {
    let bytes = Vec::from_iter(arguments.iter().map(|it| base64::encode(it.as_bytes())));
    send(
        test,
        function,
        &object! { "function": function, "bytes": bytes }.to_string(),
    )
}

fn send(test: i64, function: &str, call: &str) -> Json {
    let response = exchange(test, call).unwrap_or_else(|error| {
        panic!("tests need the orama CLI on PATH, or its path in ORAMA_BIN: {error}")
    });
    if let Some(error) = response["error"].as_str() {
        panic!("{function}: {error}");
    }
    if let Some(warning) = response["warning"].as_str() {
        eprintln!("{warning}");
    }
    response
}

fn exchange(test: i64, call: &str) -> Result<Json, Box<dyn std::error::Error>> {
    let mut host = HOST.lock()?;
    let host = match &mut *host {
        Some(host) => host,
        none => {
            let mut command =
                Command::new(std::env::var_os("ORAMA_BIN").unwrap_or_else(|| "orama".into()));
            command
                .args(["function", "test-host"])
                .stdin(Stdio::piped())
                .stdout(Stdio::piped());
            none.insert(command.spawn()?)
        }
    };
    let (input, output) = host
        .stdin
        .as_mut()
        .zip(host.stdout.as_mut())
        .ok_or("it has no pipes")?;
    writeln!(input, r#"{{"test":{test},"call":{call}}}"#)?;
    let mut line = String::new();
    BufReader::new(output).read_line(&mut line)?;
    Ok(Json::parse(line.as_bytes())?)
}
