//! `orama cluster check`: a smoke test through each node, in a temporary namespace. `helm test` runs it.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::{SinkExt, StreamExt};
use orama_proto::api::events::PublishRequest;
use orama_proto::api::{CreateNamespaceRequest, CreateNamespaceResponse};
use reqwest::Url;
use reqwest::multipart::{Form, Part};
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;

use crate::App;
use crate::client::{CALL_TIMEOUT, Client};
use crate::error::{CliError, Result};
use crate::interrupt::Interrupt;
use crate::socket::Socket;
use crate::target::Token;

/// The placeholder for each member's name in a URL.
const NAME_PLACEHOLDER: &str = "{name}";
/// The name of the function, and of the topic.
const NAME: &str = "check";
/// The output of the test function.
const EXPECTED_OUTPUT: u64 = 42;

/// The sections of a module that writes [`EXPECTED_OUTPUT`], so that no compiler is needed. The test has its source.
const MODULE: [&[u8]; 8] = [
    b"\0asm\x01\0\0\0",
    b"\x01\x0c\x02\x60\x04\x7f\x7f\x7f\x7f\x01\x7f\x60\0\0",
    b"\x02\x23\x01\x16wasi_snapshot_preview1\x08fd_write\0\0",
    b"\x03\x02\x01\x01",
    b"\x05\x03\x01\0\x01",
    b"\x07\x13\x02\x06memory\x02\0\x06_start\0\x01",
    b"\x0a\x0f\x01\x0d\0\x41\x01\x41\0\x41\x01\x41\x10\x10\0\x1a\x0b",
    b"\x0b\x10\x01\0\x41\0\x0b\x0a\x08\0\0\0\x02\0\0\x0042",
];

/// Runs the command.
///
/// # Errors
/// The first step that failed, with the node's URL.
pub(super) async fn run(app: &mut App, operator: &Client, through: &[String]) -> Result<()> {
    let mut urls = vec![app.target()?.url];
    urls.extend(expand(operator, through).await?);
    let mut interrupt = Interrupt::new()?;
    let name = format!("check-{:08x}", uuid::Uuid::new_v4().as_fields().0);
    let request = CreateNamespaceRequest { name };
    let created: CreateNamespaceResponse = operator
        .post(&["admin", "namespaces"], &request)
        .await?
        .parse()?;
    let checks = check_all(app, urls, Token::new(created.api_key));
    let checked = interrupt.run_until_signal(checks).await;
    let name = request.name.as_str();
    if let Err(error) = operator.delete(&["admin", "namespaces", name]).await {
        app.out.warn(format_args!(
            "the temporary namespace {name} could not be deleted"
        ));
        checked?;
        return Err(error);
    }
    let json = json!({ "checked": checked? });
    app.out.value_or_line(&json, "Everything works.")
}

/// Parses the `--through` URLs, expanding `{name}` once per cluster member.
async fn expand(operator: &Client, through: &[String]) -> Result<Vec<Url>> {
    let (_, status) = super::read_status(operator).await?;
    let texts = through.iter().flat_map(|text| {
        if text.contains(NAME_PLACEHOLDER) {
            let names = status.nodes.iter().map(|node| &node.name);
            names
                .map(|name| text.replace(NAME_PLACEHOLDER, name))
                .collect()
        } else {
            vec![text.clone()]
        }
    });
    let parse = |text: String| match Url::parse(&text) {
        Ok(url) if matches!(url.scheme(), "http" | "https") => Ok(url),
        _ => Err(CliError::Usage(format!(
            "--through needs a URL such as http://{NAME_PLACEHOLDER}:6001 (got {text:?})"
        ))),
    };
    texts.map(parse).collect()
}

/// Checks the nodes one after the other, and returns their URLs.
async fn check_all(app: &mut App, urls: Vec<Url>, key: Token) -> Result<Vec<String>> {
    let clients = urls
        .into_iter()
        .map(|url| Client::new(url, Some(key.clone())).map(Client::for_maintenance))
        .collect::<Result<Vec<_>, _>>()?;
    let Some(first) = clients.first() else {
        return Ok(Vec::new());
    };
    step("a deploy", first, prepare(first)).await?;
    // Each node receives a message that was published through the one before it.
    let publishers = clients.last().into_iter().chain(&clients);
    for (rows, (node, publisher)) in (1..).zip(clients.iter().zip(publishers)) {
        step("a call", node, call(node)).await?;
        step("a row", node, row(node, rows)).await?;
        step("a message", node, message(node, publisher)).await?;
        step("a socket", node, socket(node)).await?;
        let url = node.url();
        app.out
            .progress(format_args!("{url}: a call, a row, a message, a socket"));
    }
    Ok(clients.iter().map(Client::url).collect())
}

async fn step(
    description: &str,
    node: &Client,
    work: impl Future<Output = Result<()>>,
) -> Result<()> {
    let timed_out = |_| CliError::Failed(format!("no response within {CALL_TIMEOUT:?}"));
    let result = tokio::time::timeout(CALL_TIMEOUT, work).await;
    let at = format!("{description} through {}", node.url());
    let result = result.map_err(timed_out).flatten();
    result.map_err(|error| error.at(at))
}

async fn prepare(node: &Client) -> Result<()> {
    let module = Part::bytes(MODULE.concat()).file_name("function.wasm");
    let form = Form::new().text("name", NAME).part("wasm", module);
    node.form(&["functions"], &[], form, CALL_TIMEOUT).await?;
    let table = "CREATE TABLE checks (id INTEGER PRIMARY KEY)";
    sql(node, "exec", table).await.map(drop)
}

async fn call(node: &Client) -> Result<()> {
    let path = ["functions", NAME, "invoke"];
    let response = node.post(&path, &json!({})).await?;
    expect(&response.parse()?, &EXPECTED_OUTPUT.into())
}

/// Inserts a row, and checks that the rows inserted through other nodes are visible too.
async fn row(node: &Client, rows: u64) -> Result<()> {
    sql(node, "exec", "INSERT INTO checks DEFAULT VALUES").await?;
    let found = sql(node, "query", "SELECT count(*) AS n FROM checks").await?;
    expect(&found["items"][0]["n"], &rows.into())
}

async fn sql(node: &Client, endpoint: &str, sql: &str) -> Result<Value> {
    let body = json!({ "sql": sql });
    let response = node.post(&["rqlite", endpoint], &body).await;
    response?.parse()
}

async fn message(node: &Client, publisher: &Client) -> Result<()> {
    let mut socket = node.socket(&["pubsub", "ws"], &[("topic", NAME)]).await?;
    let message = PublishRequest {
        topic: NAME.into(),
        data_base64: STANDARD.encode(node.url()),
    };
    let path = ["pubsub", "publish"];
    publisher.post(&path, &message).await?;
    let received = next_frame(&mut socket).await?;
    expect(&received["data"], &message.data_base64.into())
}

async fn socket(node: &Client) -> Result<()> {
    let mut socket = node.socket(&["functions", NAME, "ws"], &[]).await?;
    socket
        .send(Message::text("{}"))
        .await
        .map_err(socket_error)?;
    let received = next_frame(&mut socket).await?;
    expect(&received["output"], &EXPECTED_OUTPUT.into())
}

async fn next_frame(socket: &mut Socket) -> Result<Value> {
    while let Some(frame) = socket.next().await {
        if let Message::Text(text) = frame.map_err(socket_error)? {
            return serde_json::from_str(&text).map_err(socket_error);
        }
    }
    Err(socket_error("it was closed"))
}

fn socket_error(reason: impl std::fmt::Display) -> CliError {
    CliError::Failed(format!("the WebSocket failed: {reason}"))
}

fn expect(found: &Value, expected: &Value) -> Result<()> {
    if found == expected {
        Ok(())
    } else {
        Err(CliError::Failed(format!(
            "expected {expected}, got {found}"
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn embedded_module_matches_its_wat_source() {
        let text = r#"(module
            (import "wasi_snapshot_preview1" "fd_write" (func (param i32 i32 i32 i32) (result i32)))
            (memory (export "memory") 1)
            (func (export "_start") (drop (call 0 (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 16))))
            (data (i32.const 0) "\08\00\00\00\02\00\00\00" "42"))"#;
        assert_eq!(MODULE.concat(), wat::parse_str(text).unwrap());
    }
}
