//! Bodies of `/v1/durable-objects/*`: the classes of a namespace, their objects and the objects' keys.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The response to `GET /v1/durable-objects/classes`.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DurableClassList {
    /// The classes, sorted by function and name.
    pub classes: Vec<DurableClass>,
    /// The size of all their objects.
    pub bytes: u64,
    /// The objects' share of the database's size limit. They get less if other data has filled the database.
    pub limit_bytes: u64,
}

/// A Durable Object class.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DurableClass {
    /// The function that the class belongs to. It may have been deleted.
    pub function: String,
    /// The class's current name.
    pub class: String,
    /// The names that the class had before it was renamed.
    pub former_names: Vec<String>,
    /// Whether the function's stable version declares the class. Otherwise its objects cannot run.
    pub declared: bool,
    /// The number of objects that have stored data or an alarm.
    pub objects: u64,
    /// The size of those objects, including an estimate of the overhead of storing them.
    pub bytes: u64,
}

/// One page of the objects of a class.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DurableObjectPage {
    /// The objects that have stored data or an alarm, sorted by id.
    pub objects: Vec<DurableObjectInfo>,
    /// The cursor of the next page: pass it as `after`. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A Durable Object.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DurableObjectInfo {
    /// The id, as 64 hexadecimal digits.
    pub id: String,
    /// The name from which the id was derived, if it is known.
    pub name: Option<String>,
    /// The size of its keys and SQL database, including an estimate of the overhead of storing them.
    pub bytes: u64,
    /// The time of its alarm, in Unix milliseconds.
    pub alarm: Option<i64>,
    /// How many runs of that alarm have failed. At least 1 while it waits for a missing handler or a failing constructor.
    pub alarm_failures: u32,
    /// The time of the alarm's next attempt after a failed run, in Unix milliseconds.
    pub alarm_retry: Option<i64>,
    /// The time of an alarm whose last retry has failed, in Unix milliseconds. `alarm` is then null.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exhausted_alarm: Option<i64>,
}

/// One page of the key-value storage of a Durable Object.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DurableKeyPage {
    /// The entries, sorted by the UTF-8 bytes of their keys. A page ends after about 1 MiB of values.
    pub keys: Vec<DurableKey>,
    /// The cursor of the next page, which may be empty: pass it as `after`. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A key of a Durable Object, with its value.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DurableKey {
    /// The key, with U+FFFD where it is not UTF-8.
    pub key: String,
    /// The size of the stored value.
    pub bytes: u64,
    /// How to read `value`.
    pub format: DurableValueFormat,
    /// The value as text.
    pub value: String,
    /// The exact stored bytes in base64, unless the format is `json`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_base64: Option<String>,
}

/// How the value of a Durable Object's key is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum DurableValueFormat {
    /// The exact value as JSON.
    Json,
    /// A description of a value that JSON cannot hold, such as `Map {"a" => 1n}`. Binary data is shortened.
    Description,
    /// The stored JSON of such a value, without its binary data, because it is too large or unusual to describe.
    Graph,
    /// The first bytes of a value in an unknown format, in hexadecimal.
    Unknown,
}

/// The response after a Durable Object was deleted.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DurableObjectDeleted {
    /// The object's id.
    pub id: String,
    /// Whether the object had stored data or an alarm.
    pub existed: bool,
}

/// The response after a Durable Object was imported.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DurableObjectImported {
    /// The object's id.
    pub id: String,
    /// Whether the object had stored data or an alarm before.
    pub replaced: bool,
}
