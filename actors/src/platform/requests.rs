//! The requests that the platform accepts, with its options and answers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use orama_proto::function::FunctionSpec;
use orama_proto::http::HttpHead;
use orama_proto::invocation::{InvocationRecord, Lineage, Principal, Trigger};
use orama_proto::{ContentId, FunctionName, Namespace, RequestId, Timestamp};
use zeroize::Zeroizing;

#[derive(Clone)]
pub struct PlatformOptions {
    /// The directory for compiled modules.
    pub compiled_dir: std::path::PathBuf,
    /// The directory for the files of the namespaces.
    pub files_dir: std::path::PathBuf,
    pub compiler: crate::runtime::Compiler,
    /// The master keys, as [`crate::vault::MasterKeys::parse`] reads them.
    pub master_keys: crate::vault::MasterKeys,
    /// The bearer token of the administrative API.
    pub admin_token: Zeroizing<String>,
    /// Guests that may run at once on this node.
    pub max_running: usize,
    /// Guests of one namespace that may run at once on this node.
    pub max_running_per_namespace: usize,
    /// Most invocations of one namespace that wait until they may run.
    pub max_queued_per_namespace: usize,
    /// How long an invocation waits until it may run.
    pub max_queue_wait: Duration,
    pub cpu: crate::cpu::CpuOptions,
    /// The memory that functions, compilers and the bodies of requests share, in bytes.
    pub memory: u64,
    /// The part of it that the bodies of requests may take together.
    pub body_memory_bytes: usize,
    /// The memory that instances keep resident for the next ones, in bytes.
    pub warm_memory: u64,
    /// Most bytes of a namespace's database; counted in pages of 4 KiB.
    pub database_max_bytes: u64,
    /// Most bytes of all files of a namespace.
    pub storage_max_bytes: u64,
    /// Addresses that functions may reach besides the public Internet.
    pub egress_allow: Vec<crate::outbound::Opening>,
    /// Push services for namespaces that have none of their own.
    pub push: crate::push::PushDefaults,
    /// How long the records of invocations are kept.
    pub logs_kept: Duration,
}

pub struct Deploy {
    pub namespace: Namespace,
    pub function: FunctionSettings,
    pub wasm: Bytes,
    /// The archive of its static pages.
    pub pages: Option<Bytes>,
    /// Who deploys.
    pub principal: Arc<Principal>,
}

/// What a deploy says of a function, besides its module.
#[derive(Debug)]
pub struct FunctionSettings {
    pub name: FunctionName,
    /// The function's settings, already validated.
    pub spec: FunctionSpec,
    /// The triggers that the function has after the deploy.
    pub triggers: Triggers,
    /// The version that must be the newest until then; 0 for a function that must not exist. `None` replaces any.
    pub replaces: Option<u64>,
}

/// A version to publish, whose module was stored before.
pub struct Publication {
    pub function: FunctionSettings,
    pub module: StoredModule,
    /// The archive of its static pages, which was stored as a module is.
    pub pages: Option<StoredModule>,
}

/// A module that a namespace has stored.
pub struct StoredModule {
    pub cid: ContentId,
    /// What `store_module` answered. A namespace needs none for the modules of its functions.
    pub proof: Option<String>,
}

/// The triggers that a deploy sets; `None` keeps the existing ones of a kind.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Triggers {
    /// Topics and patterns.
    pub topics: Option<Vec<String>>,
    /// Cron expressions.
    pub schedules: Option<Vec<String>>,
}

pub struct Invoke {
    pub request_id: RequestId,
    pub namespace: Namespace,
    pub name: FunctionName,
    /// The version; `None` for the latest active one.
    pub version: Option<u64>,
    /// The caller.
    pub principal: Arc<Principal>,
    /// What started the invocation.
    pub trigger: Trigger,
    /// The chain of messages and calls that led to it.
    pub lineage: Lineage,
    /// The HTTP request that started it, if the function may read that or sends its answer in parts.
    pub http_request: Option<Arc<crate::runtime::HttpExchange>>,
    /// The input, which the function reads from stdin.
    pub input: Bytes,
    /// Whether the caller gave an `Idempotency-Key`, so that it may safely run twice.
    pub repeatable: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Logs {
    /// Newest first.
    pub records: Vec<InvocationRecord>,
    /// Everything from this record id on was searched. `None` when there is nothing older.
    pub next: Option<String>,
    /// The time of the oldest record that is kept of the namespace or of the function.
    pub since: Option<Timestamp>,
    /// The names of members whose records are missing because they did not answer.
    pub silent: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Completed {
    /// stdout, or the body that the function chose.
    pub output: Bytes,
    /// Status and headers, if the function chose them.
    pub http: Option<HttpHead>,
    /// The duration of the last attempt.
    pub duration_ms: u64,
    /// The name of the node that ran it.
    pub node: Arc<str>,
}

/// The platform cannot start. The text is for the operator.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Runtime(#[from] crate::runtime::RuntimeError),
    #[error(transparent)]
    Vault(#[from] crate::vault::VaultError),
    #[error("{0}")]
    Other(String),
}
