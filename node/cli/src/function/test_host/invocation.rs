//! The simulated invocation of one test: its caller, its settings, and what it sent to others.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use data_encoding::BASE64;
use orama_proto::FunctionName;
use orama_proto::api::host_call::{HostAnswer, HostCall};
use orama_proto::host_error::HostError;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::node::{forward, json_of};
use super::steps::Steps;
use super::{bytes, number};
use crate::client::Client;

/// The names of the host functions that run on the node begin with one of these.
const ON_NODE: [&str; 8] = [
    "db_",
    "cache_",
    "storage_",
    "pubsub_",
    "exec_and_publish",
    "hash_password",
    "check_password",
    "issue_token",
];

/// Data for a topic, a user, a client or a function.
#[derive(Serialize, Deserialize)]
struct Outgoing {
    #[serde(alias = "topic")]
    to: String,
    /// In base64.
    #[serde(alias = "data_base64")]
    data: String,
}

#[derive(Default, Serialize)]
struct Effects {
    published: Vec<Outgoing>,
    pushed: Vec<Outgoing>,
    sent: Vec<Outgoing>,
    invoked: Vec<Outgoing>,
    /// The current subscriptions: clients, with a topic as their data.
    bridged: Vec<Outgoing>,
    disconnected: Vec<Outgoing>,
}

#[derive(Default)]
struct Caller {
    subject: String,
    claims: BTreeMap<String, String>,
    socket: String,
}

pub(super) struct Invocation {
    node: Client,
    pub(super) variables: BTreeMap<String, String>,
    secrets: BTreeMap<String, String>,
    request_id: String,
    caller: Caller,
    effects: Effects,
    /// The user of each client, who was the caller when it was first subscribed.
    users: BTreeMap<String, String>,
    /// The entries of `ephemeral_state_list`, by topic and key.
    presence: BTreeMap<String, BTreeMap<String, Value>>,
    steps: Steps,
    /// What was queued with an id, by function and id.
    queued: BTreeSet<(String, String)>,
}

fn record(list: &mut Vec<Outgoing>, to: &str, data: &[u8]) {
    list.push(Outgoing {
        to: to.to_owned(),
        data: BASE64.encode(data),
    });
}

impl Invocation {
    pub(super) fn new(node: Client) -> Self {
        Self {
            node,
            variables: BTreeMap::new(),
            secrets: BTreeMap::new(),
            request_id: uuid::Uuid::new_v4().to_string(),
            caller: Caller::default(),
            effects: Effects::default(),
            users: BTreeMap::new(),
            presence: BTreeMap::new(),
            steps: Steps::default(),
            queued: BTreeSet::new(),
        }
    }

    pub(super) async fn call(&mut self, call: &HostCall) -> Result<HostAnswer> {
        let raw = call
            .bytes
            .iter()
            .map(|it| BASE64.decode(it.as_bytes()))
            .collect::<Result<Vec<_>, _>>()?;
        let texts = Vec::from_iter(raw.iter().map(|it| String::from_utf8_lossy(it)));
        let args: Vec<&str> = texts.iter().map(AsRef::as_ref).collect();
        // The payload is always the last argument, and may be binary.
        let data = raw.last().map_or(&[][..], Vec::as_slice);
        let function = call.function.as_str();
        if ON_NODE.iter().any(|prefix| function.starts_with(prefix)) {
            let response = forward(&self.node, call).await?;
            self.record_published(function, &args, data, &response)?;
            return Ok(response);
        }
        let look_up = |values: &BTreeMap<String, String>, name: &str| {
            bytes(values.get(name).map_or("", String::as_str))
        };
        Ok(match (function, &args[..]) {
            ("get_env", [name]) => look_up(&self.variables, name),
            ("get_secret", [name]) => look_up(&self.secrets, name),
            ("get_caller_claim", [name]) => look_up(&self.caller.claims, name),
            ("get_caller_wallet" | "get_caller_jwt_subject", _) => bytes(&self.caller.subject),
            ("get_ws_client_id", _) => bytes(&self.caller.socket),
            ("get_request_id", _) => bytes(&self.request_id),
            ("get_http_request" | "get_trigger" | "check_event" | "next_invocation", _) => {
                number(0)
            }
            ("test_env", _) => bytes(serde_json::to_vec(&self.variables)?),
            ("test_effects", _) => bytes(serde_json::to_vec(&self.effects)?),
            ("workflow_step", [request, payload]) => bytes(
                self.steps
                    .run(&self.node, request, payload)
                    .await?
                    .to_string(),
            ),
            ("push_send_v2", ["", message])
                if message.parse::<Value>()?["push_token"].is_null() =>
            {
                HostAnswer {
                    last_error: Some(HostError::invalid("user_id required")),
                    ..bytes(r#"{"ok":false,"error":"user_id required"}"#)
                }
            }
            ("push_send_v2", [user, _]) => {
                record(&mut self.effects.pushed, user, data);
                bytes(r#"{"ok":true,"results":[]}"#)
            }
            ("durable_request", [request, _]) => self.queue(&request.parse()?, data)?,
            ("ephemeral_state_list", [topic]) => {
                let entries = self
                    .presence
                    .get(*topic)
                    .into_iter()
                    .flat_map(BTreeMap::values);
                bytes(json!({ "entries": Vec::from_iter(entries) }).to_string())
            }
            _ if self.change(call, &args, data)? => number(1),
            _ => HostAnswer {
                last_error: Some(HostError::invalid(
                    "the call names no client or user, and the test has none",
                )),
                ..number(0)
            },
        })
    }

    /// Serves the functions that only report success.
    fn change(&mut self, call: &HostCall, args: &[&str], data: &[u8]) -> Result<bool> {
        let socket = self.caller.socket.clone();
        let client = args
            .first()
            .copied()
            .filter(|id| !id.is_empty())
            .unwrap_or(&socket);
        let user = match call.function.as_str() {
            "ws_disconnect_user" | "ws_pubsub_unbridge_user" => args.first().copied(),
            _ => client.strip_prefix("user:"),
        };
        match (call.function.as_str(), args) {
            ("test_set_env", &[name, value]) => {
                drop(self.variables.insert(name.into(), value.into()))
            }
            ("test_set_secret", &[name, value]) => {
                drop(self.secrets.insert(name.into(), value.into()))
            }
            ("test_set_claim", &[name, value]) => {
                drop(self.caller.claims.insert(name.into(), value.into()))
            }
            ("test_set_caller", &[subject]) => {
                self.caller.subject = subject.into();
                self.caller.claims.clear();
            }
            ("test_set_client", &[id]) => self.caller.socket = id.into(),
            ("test_signal", [name, payload]) => self.steps.signal(name, payload.parse()?),
            ("function_invoke_async", [name, _]) => {
                record(
                    &mut self.effects.invoked,
                    FunctionName::parse(name)?.as_str(),
                    data,
                );
            }
            ("ws_broadcast", [topic, _]) => record(&mut self.effects.published, topic, data),
            (name, _) if name.starts_with("ws_") && user.unwrap_or(client).is_empty() => {
                return Ok(false);
            }
            (
                name @ ("ws_disconnect_user"
                | "ws_pubsub_unbridge_user"
                | "ws_send_as"
                | "ws_pubsub_unbridge"),
                _,
            ) if user.is_some() => {
                let topic = name
                    .starts_with("ws_pubsub_unbridge")
                    .then(|| BASE64.encode(data));
                self.effects.bridged.retain(|it| {
                    self.users.get(&it.to).map(String::as_str) != user
                        || topic.as_ref().is_some_and(|topic| *topic != it.data)
                });
                if topic.is_none() {
                    record(
                        &mut self.effects.disconnected,
                        user.unwrap_or_default(),
                        b"",
                    );
                }
            }
            ("ws_send" | "ws_send_as", _) => record(&mut self.effects.sent, client, data),
            (name @ ("ws_pubsub_bridge" | "ws_pubsub_unbridge"), _) => {
                let topic = BASE64.encode(data);
                self.effects
                    .bridged
                    .retain(|it| it.to != client || it.data != topic);
                if name == "ws_pubsub_bridge" {
                    self.users
                        .entry(client.into())
                        .or_insert_with(|| self.caller.subject.clone());
                    record(&mut self.effects.bridged, client, data);
                }
            }
            ("ephemeral_state_set", _) if socket.is_empty() => return Ok(false),
            ("ephemeral_state_set", &[topic, key, _]) => {
                let ttl = call.numbers.first();
                let entry = json!({"key": key, "client_id": socket, "payload": BASE64.encode(data), "expires_in_ms": ttl});
                self.presence
                    .entry(topic.into())
                    .or_default()
                    .insert(key.into(), entry);
            }
            ("ephemeral_state_clear", &[topic, key]) => {
                let entries = self.presence.entry(topic.into()).or_default();
                entries.retain(|name, entry| name != key || entry["client_id"] != socket);
            }
            ("http_fetch" | "http_fetch_bytes" | "function_invoke", _) => {
                bail!("it is not available in unit tests without a fake: use OnFetch or OnInvoke")
            }
            _ => bail!(
                "it is not available in unit tests: deploy to `orama dev`, and test over HTTP"
            ),
        }
        Ok(true)
    }

    /// Records an asynchronous invocation with options, or the start of a workflow.
    fn queue(&mut self, request: &Value, input: &[u8]) -> Result<HostAnswer> {
        let Some(function) = request["function"].as_str() else {
            bail!("{} is not available in unit tests", request["op"]);
        };
        let generated = uuid::Uuid::new_v4().to_string();
        let id = request["id"]
            .as_str()
            .or(request["options"]["id"].as_str())
            .unwrap_or(&generated);
        let is_new = self.queued.insert((function.into(), id.into()));
        if is_new {
            record(&mut self.effects.invoked, function, input);
        }
        Ok(bytes(
            json!({"result": {"id": id, "invocation_id": id, "duplicate": !is_new}}).to_string(),
        ))
    }

    /// Records the messages that the node has accepted.
    fn record_published(
        &mut self,
        function: &str,
        args: &[&str],
        data: &[u8],
        response: &HostAnswer,
    ) -> Result<()> {
        let published = &mut self.effects.published;
        match (function, args, response.number) {
            ("pubsub_publish", [topic, _], 1) => record(published, topic, data),
            ("pubsub_publish_batch", _, 1) => published.append(&mut serde_json::from_slice(data)?),
            ("exec_and_publish", [request, topic, template], _) => {
                let result = json_of(response)?;
                if result["published"] == true {
                    let message = if serde_json::from_str::<Value>(request)?["literal"] == true {
                        (*template).to_owned()
                    } else {
                        template.replace("{{seq}}", &result["seq"].to_string())
                    };
                    record(published, topic, message.as_bytes());
                }
            }
            _ => {}
        }
        Ok(())
    }
}
