//! Invocations: their caller, their result and their record.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::credentials::OperatorScope;
use crate::http::HttpSummary;
use crate::record::{self, RecordError};
use crate::timing::Timing;
use crate::{ClientId, FunctionName, KeyLimits, Namespace, RequestId, Scope, Timestamp};

/// The version of an [`InvocationRecord`] without `http` in the journal.
const RECORD_VERSION: u8 = 1;
/// The version of a record with `http`.
const RECORD_VERSION_HTTP: u8 = 2;
/// The version of a record with `key_id`.
const RECORD_VERSION_KEY: u8 = 3;
/// The version of a record with `timing`.
const RECORD_VERSION_TIMING: u8 = 4;
/// The version that is written, which also has `node` and `socket_event`.
const RECORD_VERSION_ORIGIN: u8 = 5;

/// The smallest record id for a time in Unix milliseconds (see [`InvocationRecord::id`]).
pub fn first_id_at(millis: u64) -> String {
    let text = format!("{:012x}", millis.min((1 << 48) - 1));
    let (high, low) = text.split_at(8);
    format!("{high}-{low}-7000-8000-000000000000")
}

/// What started an invocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Trigger {
    /// An HTTP request.
    Http,
    /// A WebSocket frame.
    Websocket,
    /// A pub/sub message.
    Pubsub,
    /// A cron schedule.
    Cron,
    /// Another function.
    Function,
    /// A workflow run.
    Workflow,
    /// A batch of messages from a queue.
    Queue,
    /// A call or an alarm of a Durable Object.
    Object,
}

impl Trigger {
    /// The name in logs and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Websocket => "websocket",
            Self::Pubsub => "pubsub",
            Self::Cron => "cron",
            Self::Function => "function",
            Self::Workflow => "workflow",
            Self::Queue => "queue",
            Self::Object => "object",
        }
    }
}

/// The chain of messages and calls that led to an invocation. It prevents endless loops between functions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// The number of messages in the chain, each published by the function that the previous message invoked.
    pub trigger_depth: u8,
    /// The number of nested function calls in the chain.
    pub call_depth: u8,
    /// For an event, the number of this attempt, starting at 1; the event queue schedules retries. 0 means that the
    /// node retries failed attempts itself.
    pub attempt: u32,
    /// The WebSocket client whose frame started the chain, if any. It is stored and sent beside the lineage.
    #[serde(skip)]
    pub client: Option<ClientId>,
    /// The fencing token of the ordered event that started the chain, if any. It is not stored.
    #[serde(skip)]
    pub fence: Option<Fence>,
    /// The Durable Objects that take no event until this invocation ends, if any. It is not stored or sent.
    #[serde(skip)]
    pub chain: Option<ChainId>,
    /// Whether the chain may serve somebody whom its principal does not name: it has passed through a Durable Object, or
    /// a function that checks credentials itself. It is not stored or sent.
    #[serde(skip)]
    pub hides_caller: bool,
}

impl Lineage {
    /// The lineage of an invocation that no function has caused.
    pub const ROOT: Self = Self {
        trigger_depth: 0,
        call_depth: 0,
        attempt: 0,
        client: None,
        fence: None,
        chain: None,
        hides_caller: false,
    };

    /// Completes a lineage that was stored or sent. Any call on its way may have hidden the caller.
    #[must_use]
    pub fn restored(self) -> Self {
        Self {
            hides_caller: self.call_depth > 0,
            ..self
        }
    }
}

/// Names a chain of waiting Durable Objects, on one node and while the event that has the chain runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ChainId(pub NonZeroU64);

/// The fencing token of one attempt of an ordered event. The database accepts the attempt's writes while all three
/// values are current.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    /// The event's row in the queue.
    pub row: i64,
    /// The event's due time, which changes with every retry.
    pub due: u64,
    /// Increases when another node takes over the queue.
    pub epoch: u64,
}

/// How an attempt ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum InvocationStatus {
    /// The function returned, or exited with code 0.
    Success,
    /// The function trapped, exited with another code, or exceeded a limit.
    Error,
    /// The function exceeded its timeout.
    Timeout,
}

impl InvocationStatus {
    /// The name in logs and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Success => "success",
            Self::Error => "error",
            Self::Timeout => "timeout",
        }
    }
}

/// What happened on a WebSocket.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema, derive_more::Display,
)]
#[serde(rename_all = "lowercase")]
pub enum SocketEvent {
    /// The client connected.
    #[display("open")]
    Open,
    /// The client sent a frame.
    #[display("frame")]
    Frame,
    /// The connection ended.
    #[display("close")]
    Close,
}

/// Severity of a log line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    /// Written by `log_info`.
    Info,
    /// A warning from the platform for the function's author, or from `console.warn`.
    Warn,
    /// Written by `log_error`, or by the function to stderr.
    Error,
}

/// A line of an invocation's log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogLine {
    /// The severity: `info`, `warn` or `error`.
    pub level: LogLevel,
    /// The text, which may be truncated.
    pub message: String,
    /// When it was written.
    pub timestamp: Timestamp,
    /// Set for the platform's warnings, which may quote SQL. It is not stored.
    #[serde(skip)]
    pub is_from_platform: bool,
}

/// The record of one attempt of an invocation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InvocationRecord {
    /// The unique id of the attempt, which sorts by time (UUID v7).
    pub id: String,
    /// The id of the request, which all its attempts share.
    pub request_id: RequestId,
    /// The namespace.
    pub namespace: Namespace,
    /// The function's name.
    pub function: FunctionName,
    /// The version that ran.
    pub version: u64,
    /// The number of the attempt, starting at 1.
    pub attempt: u32,
    /// What started the invocation.
    #[serde(deserialize_with = "crate::unknown_values::trigger")]
    pub trigger_type: Trigger,
    /// The caller's wallet; empty for an anonymous caller.
    pub caller_wallet: String,
    /// The size of the input in bytes.
    pub input_size: u64,
    /// The size of the output in bytes.
    pub output_size: u64,
    /// When the attempt started.
    pub started_at: Timestamp,
    /// When the attempt ended.
    pub completed_at: Timestamp,
    /// The duration in milliseconds.
    pub duration_ms: u64,
    /// How the attempt ended.
    pub status: InvocationStatus,
    /// The error, if it failed.
    pub error_message: String,
    /// The peak size of the linear memory in MiB, rounded up.
    pub memory_used_mb: u32,
    /// The function's log.
    pub wasm_logs: Vec<LogLine>,
    /// The number of log lines that were dropped because there were too many.
    pub dropped_log_lines: u64,
    /// The request and response, for a synchronous HTTP invocation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<HttpSummary>,
    /// The id of the caller's API key, if the caller used a key or the token of one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_id: Option<String>,
    /// Where the time went. Missing if it was not measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timing: Option<Timing>,
    /// The name of the node that ran the attempt. Missing in records of older releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<Arc<str>>,
    /// The event, if the trigger is a WebSocket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub socket_event: Option<SocketEvent>,
}

impl InvocationRecord {
    pub fn encode(&self) -> Result<Vec<u8>, RecordError> {
        // Most records fit, which saves several reallocations for each invocation.
        let mut bytes = Vec::with_capacity(256);
        record::encode_into(RECORD_VERSION_ORIGIN, &self.stored_fields(), &mut bytes)?;
        Ok(bytes)
    }

    /// All fields in order. The derived `Serialize` skips an empty option, for which bincode needs a zero byte.
    fn stored_fields(&self) -> impl Serialize {
        (
            (&self.id, &self.request_id, &self.namespace, &self.function),
            (self.version, self.attempt, self.trigger_type),
            (&self.caller_wallet, self.input_size, self.output_size),
            (self.started_at, self.completed_at, self.duration_ms),
            (self.status, &self.error_message, self.memory_used_mb),
            (&self.wasm_logs, self.dropped_log_lines),
            (&self.http, &self.key_id, &self.timing),
            (&self.node, self.socket_event),
        )
    }

    /// The wait before the start and the duration together. A record without `timing` has only its duration.
    pub fn total_time(&self) -> Duration {
        match &self.timing {
            Some(timing) => Duration::from_micros(timing.total_us()),
            None => Duration::from_millis(self.duration_ms),
        }
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        match bytes.first() {
            Some(&version) if (RECORD_VERSION..RECORD_VERSION_ORIGIN).contains(&version) => {
                record::decode(version, &[bytes, missing_fields(version)].concat())
            }
            _ => record::decode(RECORD_VERSION_ORIGIN, bytes),
        }
    }

    /// The caller, if that is an end user. The wallet of an API key is its namespace.
    pub fn end_user(&self) -> Option<&str> {
        let wallet = self.caller_wallet.as_str();
        (!wallet.is_empty() && wallet != self.namespace.as_str()).then_some(wallet)
    }

    pub fn response_status(&self) -> Option<u16> {
        self.http.as_ref()?.status
    }
}

/// The last fields of a record, which its version lacks. bincode reads a zero byte as `None`.
fn missing_fields(version: u8) -> &'static [u8] {
    match version {
        RECORD_VERSION => &[0; 5],
        RECORD_VERSION_HTTP => &[0; 4],
        RECORD_VERSION_KEY => &[0; 3],
        RECORD_VERSION_TIMING => &[0; 2],
        _ => &[],
    }
}

/// The caller of a request after its credential was checked. The gateway creates it once per request, and
/// everything behind the gateway trusts it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Principal {
    /// There was no credential.
    Anonymous,
    /// An API key of a namespace.
    ApiKey {
        namespace: Namespace,
        /// The key's public id.
        key_id: String,
    },
    /// A verified token.
    Jwt {
        namespace: Namespace,
        /// The `sub` claim: the user's wallet.
        subject: String,
        /// The `custom` claims.
        claims: BTreeMap<String, String>,
    },
    /// The admin token, or a named operator whom the gateway has admitted.
    Admin,
    /// The platform itself, for triggers and schedules.
    System,
    /// A named operator, until the gateway has checked its scopes. It never reaches a guest, a peer or a queue.
    #[serde(skip)]
    Operator {
        name: String,
        scopes: Vec<OperatorScope>,
    },
}

/// The claim that holds the key's id in a token that was issued for an API key.
pub const KEY_CLAIM: &str = "key_id";

impl Principal {
    /// The subject, if the caller is an end user. A token whose subject is the namespace represents an API key instead.
    pub fn end_user(&self) -> Option<&str> {
        match self {
            Self::Jwt {
                namespace, subject, ..
            } if subject != namespace.as_str() => Some(subject),
            _ => None,
        }
    }
    /// Whether the caller has no key of this namespace, and is neither an operator nor the platform.
    pub fn is_outsider_of(&self, namespace: &Namespace) -> bool {
        *self == Self::Anonymous
            || self.end_user().is_some()
            || self.namespace().is_some_and(|own| own != namespace)
    }
    /// The scopes and expiry of an API key, or of the key that a token represents. `None` for all other callers.
    pub fn key_limits(&self) -> Option<KeyLimits> {
        match self {
            Self::ApiKey { key_id, .. } => Some(KeyLimits::from_id(key_id)),
            Self::Jwt { .. } if self.end_user().is_none() => {
                Some(KeyLimits::from_id(self.claim(KEY_CLAIM)))
            }
            _ => None,
        }
    }
    /// The id of an API key, or of the key that a token represents.
    pub fn key_id(&self) -> Option<&str> {
        match self {
            Self::ApiKey { key_id, .. } => Some(key_id),
            Self::Jwt { claims, .. } if self.end_user().is_none() => {
                claims.get(KEY_CLAIM).map(String::as_str)
            }
            _ => None,
        }
    }
    /// Whether this is an API key with the scope, or a token for such a key.
    pub fn has_scope(&self, scope: Scope) -> bool {
        self.key_limits().is_some_and(|limits| limits.allow(scope))
    }
    /// The namespace that the credential belongs to.
    pub fn namespace(&self) -> Option<&Namespace> {
        match self {
            Self::ApiKey { namespace, .. } | Self::Jwt { namespace, .. } => Some(namespace),
            Self::Anonymous | Self::Admin | Self::System | Self::Operator { .. } => None,
        }
    }
    /// The result of `get_caller_wallet`: the token's subject, the namespace for an API key, else nothing.
    pub fn wallet(&self) -> &str {
        match self {
            Self::Jwt { subject, .. } => subject,
            Self::ApiKey { namespace, .. } => namespace.as_str(),
            Self::Anonymous | Self::Admin | Self::System | Self::Operator { .. } => "",
        }
    }
    /// The result of `get_caller_jwt_subject`.
    pub fn jwt_subject(&self) -> &str {
        match self {
            Self::Jwt { subject, .. } => subject,
            _ => "",
        }
    }
    /// The result of `get_caller_claim`.
    pub fn claim(&self, name: &str) -> &str {
        match self {
            Self::Jwt { claims, .. } => claims.get(name).map_or("", String::as_str),
            _ => "",
        }
    }
}
