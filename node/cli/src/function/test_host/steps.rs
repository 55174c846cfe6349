//! The steps of a workflow in a unit test: each has one attempt, and nothing waits.

use std::collections::{HashMap, VecDeque};

use anyhow::Result;
use data_encoding::BASE64;
use orama_proto::api::host_call::HostCall;
use serde::Deserialize;
use serde_json::{Value, json};

use super::node::{forward, json_of};
use crate::client::Client;

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "lowercase")]
enum Request {
    Begin {
        name: String,
    },
    End,
    Fail {
        error: String,
    },
    Transaction,
    Sleep,
    Wait {
        name: String,
        signal: Option<String>,
    },
}

#[derive(Default)]
pub(super) struct Steps {
    signals: HashMap<String, VecDeque<Value>>,
}

impl Steps {
    pub(super) fn signal(&mut self, name: &str, payload: Value) {
        let payload = if payload.is_null() {
            json!(true)
        } else {
            payload
        };
        self.signals
            .entry(name.to_owned())
            .or_default()
            .push_back(payload);
    }

    /// The result of `workflow_step`.
    pub(super) async fn run(
        &mut self,
        client: &Client,
        request: &str,
        payload: &str,
    ) -> Result<Value> {
        let done = |output: Value| json!({"state": "done", "output": output});
        let failed = |error: String| json!({"state": "failed", "error": error});
        Ok(match serde_json::from_str(request)? {
            Request::Begin { name } => {
                json!({"state": "run", "attempt": 1, "key": format!("test/{name}")})
            }
            Request::End => done(payload.parse()?),
            Request::Fail { error } => {
                json!({"state": "failed", "error": error, "details": payload.parse::<Value>().ok()})
            }
            Request::Sleep => done(Value::Null),
            Request::Wait { name, signal } => {
                let sent = self.signals.get_mut(&signal.unwrap_or(name));
                done(sent.and_then(VecDeque::pop_front).unwrap_or_default())
            }
            Request::Transaction => {
                let call = HostCall {
                    function: "db_transaction".into(),
                    bytes: vec![BASE64.encode(payload.as_bytes())],
                    numbers: Vec::new(),
                };
                let result = json_of(&forward(client, &call).await?)?;
                match result["code"].as_str().zip(result["error"].as_str()) {
                    Some((code, error)) => failed(format!("{code}: {error}")),
                    None => done(Value::Null),
                }
            }
        })
    }
}
