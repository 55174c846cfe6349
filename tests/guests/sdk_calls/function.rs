//! Makes the SDK call that its input names, and returns the result or the error. It needs the SDK's feature `serde`,
//! and the crates serde and serde_json.

use std::time::Duration;

use orama_fn::db::{self, Arg, FromColumn};
use orama_fn::*;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{json, Value};

#[derive(Default, Deserialize)]
#[serde(default)]
struct Request {
    call: String,
    name: String,
    other: String,
    #[serde(rename = "type")]
    kind: String,
    value: String,
    ttl: i64,
    args: Vec<i64>,
    payload: Value,
}

/// A type that values have in the input.
trait Natural: Serialize + DeserializeOwned + Into<Arg> + FromColumn {
    fn parse(text: &str) -> Option<Self>;

    fn print(&self) -> String;

    /// The value, if it is binary. The module `typed` would pass it as a JSON array.
    fn binary(&self) -> Option<&[u8]> {
        None
    }

    fn cache_get(key: &str) -> Result<Option<Self>> {
        typed::cache_get(key)
    }

    /// The argument for calls that take only bytes.
    fn bytes(&self) -> Vec<u8> {
        self.binary().map_or_else(|| self.print().into(), Vec::from)
    }
}

macro_rules! natural {
    ($($type:ty),*) => {
        $(impl Natural for $type {
            fn parse(text: &str) -> Option<Self> {
                text.parse().ok()
            }

            fn print(&self) -> String {
                self.to_string()
            }
        })*
    };
}
natural!(i64, u64, f64, String);

impl Natural for Vec<u8> {
    fn parse(text: &str) -> Option<Self> {
        let byte = |at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
        (0..text.len()).step_by(2).map(byte).collect()
    }

    fn print(&self) -> String {
        self.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    fn binary(&self) -> Option<&[u8]> {
        Some(self)
    }

    fn cache_get(key: &str) -> Result<Option<Self>> {
        try_cache_get(key)
    }
}

fn main() {
    if trigger() == Trigger::Topic {
        typed::handle_json(record)
    } else {
        typed::handle_json(respond)
    }
}

fn record(event: Event<serde::de::IgnoredAny>) -> Result<()> {
    let key = format!("event:{}:{}", env("LANGUAGE"), event.topic);
    cache_set(&key, format!("x{}", event.bytes.print()), None)
}

fn respond(request: Request) -> serde_json::Result<Value> {
    match request.kind.as_str() {
        "int" => respond_as::<i64>(request),
        "uint" => respond_as::<u64>(request),
        "float" => respond_as::<f64>(request),
        "bytes" => respond_as::<Vec<u8>>(request),
        _ => respond_as::<String>(request),
    }
}

fn respond_as<T: Natural>(request: Request) -> serde_json::Result<Value> {
    if request.call == "echo" {
        return serde_json::to_value(serde_json::from_value::<T>(request.payload)?);
    }
    Ok(match perform::<T>(&request) {
        Ok(result) => json!({ "ok": result }),
        Err(error) => {
            json!({ "code": error.code, "message": error.message, "outcome_unknown": error.outcome_unknown })
        }
    })
}

/// An input that Rust's types cannot express.
fn invalid(message: &str) -> Error {
    Error {
        call: "input".into(),
        code: "INVALID_ARGUMENT".into(),
        message: message.into(),
        outcome_unknown: false,
    }
}

fn some(value: impl ToString) -> Option<String> {
    Some(value.to_string())
}

fn none<T>(_: T) -> Option<String> {
    None
}

fn perform<T: Natural>(request: &Request) -> Result<Option<String>> {
    let name = request.name.as_str();
    let other = request.other.as_str();
    let text = request.value.as_str();
    let value = || T::parse(text).ok_or_else(|| invalid("the value does not have the type"));
    let seconds =
        u64::try_from(request.ttl).map_err(|_| invalid("a Duration is never negative"))?;
    let ttl = (seconds > 0).then(|| Duration::from_secs(seconds));
    let idle = json!({ "call": "none" });
    match request.call.as_str() {
        "none" => Ok(None),
        "cache_set" => match value()?.binary() {
            Some(bytes) => cache_set(name, bytes, ttl).map(none),
            None => typed::cache_set(name, &value()?, ttl).map(none),
        },
        "cache_set_if_absent" => cache_set_if_absent(name, value()?.bytes(), ttl).map(some),
        "cache_get" => Ok(T::cache_get(name)?.map(|value| value.print())),
        "cache_delete" => cache_delete(name).map(none),
        "cache_add" => {
            let by = text.parse().map_err(|_| invalid("the amount is no i64"))?;
            cache_increment(name, by, ttl).map(some)
        }
        "storage_put" => storage_put(name, value()?.bytes()).map(some),
        "storage_get" => Ok(some(storage_get(name)?.print())),
        "storage_size" => storage_size(name).map(some),
        "storage_url" => storage_url(name, None, ttl).map(some),
        "storage_delete" => storage_delete(name).map(none),
        "storage_delete_shared" => storage_delete_shared(name).map(none),
        "secret" => match secret(name) {
            Err(error) if error.code == "NOT_FOUND" => Ok(None),
            result => result.map(some),
        },
        "publish" => match value()?.binary() {
            Some(bytes) => publish(name, bytes).map(none),
            None => typed::publish(name, &value()?).map(none),
        },
        "publish_batch" => publish_batch(&[(name, value()?.bytes())]).map(none),
        "broadcast" => broadcast(name, value()?.bytes()).map(none),
        "invoke" => {
            // `json!` would turn NaN into null before the SDK sees it.
            #[derive(Serialize)]
            struct Echo<'a, T> {
                call: &'a str,
                r#type: &'a str,
                payload: T,
            }
            let input = Echo {
                call: "echo",
                r#type: &request.kind,
                payload: value()?,
            };
            Ok(some(typed::invoke_json::<T>(name, &input)?.print()))
        }
        "invoke_async" => typed::invoke_async_json(name, &idle).map(none),
        "invoke_later" => {
            let options = InvokeOptions {
                delay: ttl,
                ..Default::default()
            };
            Ok(some(invoke_async_with(name, idle.to_string(), options)?.id))
        }
        "cancel_invocation" => cancel_invocation(name).map(none),
        "workflow_start" => start_workflow(name, typed::to_json(&idle)?, None).map(none),
        "workflow_get" => get_workflow(name).map(none),
        "workflow_cancel" => cancel_workflow(name).map(none),
        "workflow_signal" => signal_workflow(name, other, Json::Null).map(none),
        "issue_token" => issue_token(name, &[], ttl).map(some),
        "hash_password" => hash_password(text).map(some),
        "check_password" => verify_password(text, other).map(some),
        "push" => push(name, &object! { "title": text }).map(none),
        "fetch" => {
            let request = orama_fn::Request {
                url: name,
                ..Default::default()
            };
            Ok(some(fetch(request)?.status))
        }
        "send" => match value()?.binary() {
            Some(bytes) => send(name, bytes).map(none),
            None => typed::send(name, &value()?).map(none),
        },
        "bridge" => bridge(name, other).map(none),
        "unbridge" => unbridge(name, other).map(none),
        "disconnect_user" => disconnect_user(name).map(none),
        "unbridge_user" => unbridge_user(name, other).map(none),
        "set_state" => set_state(name, other, value()?.bytes(), ttl).map(none),
        "clear_state" => clear_state(name, other).map(none),
        "states" => Ok(some(states(name)?.len())),
        _ if request.kind.is_empty() || !request.args.is_empty() => {
            let args = request.args.iter().map(|arg| Arg::from(*arg));
            run_sql::<T>(request, &Vec::from_iter(args))
        }
        _ => run_sql::<T>(request, &[value()?.into()]),
    }
}

fn run_sql<T: Natural>(request: &Request, args: &[Arg]) -> Result<Option<String>> {
    let sql = request.name.as_str();
    let statements = [(sql, args)];
    match request.call.as_str() {
        "db_query" => {
            let rows = db::query(sql, args)?;
            let Some(row) = rows.first() else {
                return Ok(None);
            };
            let (column, _) = &row.json().fields()[0];
            Ok(row.get::<Option<T>>(column)?.map(|value| value.print()))
        }
        "db_execute" => db::exec(sql, args).map(none),
        "db_transaction" => db::transaction(&statements).map(none),
        "db_begin" => {
            let mut tx = db::begin()?;
            tx.exec(statements[0].0, statements[0].1.as_ref())?;
            tx.commit().map(none)
        }
        "db_batch" => db::snapshot(Default::default(), &statements).map(none),
        "exec_and_publish" => {
            db::exec_and_publish(&request.other, &request.value, &statements).map(none)
        }
        call => panic!("there is no call {call}"),
    }
}
