//! A client of the Durable Objects in `guests/workers/durable-objects`, and a [`Workload`] that checks their history.

pub mod rooms;
mod workload;

pub use workload::{Call, Workload, WorkloadOptions};

use std::fs;
use std::path::Path;
use std::time::Duration;

use reqwest::Method;
use serde_json::{Value, json};

use crate::cli::CliOutput;
use crate::client::try_send;
use crate::{Node, Orama, PATIENCE, Tenant, eventually};

const FUNCTION: &str = "objects";
const SUCCESSFUL_CALLS: &str = r#"orama_durable_object_events_total{kind="call",result="success"}"#;
/// The sentences with which the platform promises that a call had no effect.
const NOT_RUN: [&str; 2] = ["The call has not run", "The call did not start"];

/// Deploys the project. Its objects return `version` from their method `version`.
pub async fn try_deploy(tenant: &Tenant, version: u64) -> CliOutput {
    try_deploy_project(tenant, "durable-objects", version).await
}

/// Deploys the project in this folder of `guests/workers`, with `version` as its variable `VERSION`.
async fn try_deploy_project(tenant: &Tenant, folder: &str, version: u64) -> CliOutput {
    let orama = Orama::for_tenant(tenant);
    let workers = Path::new(env!("CARGO_MANIFEST_DIR")).join("guests/workers");
    let source = workers.join(folder);
    let project = orama.home().join(folder);
    fs::create_dir(&project).expect("the project's directory");
    for file in ["function.yaml", "index.js"] {
        fs::copy(source.join(file), project.join(file)).expect("a copy of the project");
    }
    let config = fs::read_to_string(source.join("wrangler.toml")).expect("the configuration");
    let config = format!("{config}vars.VERSION = {version}\n");
    fs::write(project.join("wrangler.toml"), config).expect("writing the configuration");
    orama.run_in(project, &["function", "deploy"]).await
}

/// Like [`try_deploy`], and asserts success.
pub async fn deploy(tenant: &Tenant, version: u64) {
    try_deploy(tenant, version).await.expect_code(0);
}

/// Why a call returned no value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallError {
    /// The method threw an error with this message.
    Thrown(String),
    /// The call certainly had no effect.
    NotRun(String),
    /// The call may have run, or may still run.
    Unknown(String),
}

/// One object, reached through one node.
#[derive(Clone)]
pub struct Object {
    tenant: Tenant,
    class: &'static str,
    name: String,
    timeout: Duration,
}

impl Object {
    /// An object of the class `Counter`.
    pub fn counter(tenant: &Tenant, name: &str) -> Self {
        Self {
            tenant: tenant.clone(),
            class: "Counter",
            name: name.to_owned(),
            timeout: PATIENCE,
        }
    }

    /// An object of the class `Ledger`.
    pub fn ledger(tenant: &Tenant, name: &str) -> Self {
        Self {
            class: "Ledger",
            ..Self::counter(tenant, name)
        }
    }

    /// Finds a counter that `node` owns, and reaches it through that node. Its name begins with `prefix`.
    ///
    /// No other calls may run meanwhile, because the owner is recognised by its number of calls.
    pub async fn counter_owned_by(node: &Node, tenant: &Tenant, prefix: &str) -> Self {
        let tenant = node.client_for(tenant);
        for number in 0..200 {
            let counter = Self::counter(&tenant, &format!("{prefix}-{number}"));
            let before = node.metric(SUCCESSFUL_CALLS).await;
            for _ in 0..3 {
                counter.retry("read").await;
            }
            // A call may be counted just after its reply, so the difference may be off by one.
            if node.metric(SUCCESSFUL_CALLS).await - before >= 2.0 {
                return counter;
            }
        }
        panic!("the node owns none of the counters");
    }

    /// The same object through another node.
    pub fn via(&self, node: &Node) -> Self {
        Self {
            tenant: node.client_for(&self.tenant),
            ..self.clone()
        }
    }

    /// Gives up each call after this time.
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Calls a method once. `args` is an array.
    pub async fn call(&self, method: &str, args: Value) -> Result<Value, CallError> {
        self.request("call", method, args).await
    }

    /// Calls a method without arguments once, and asserts success.
    pub async fn ok(&self, method: &str) -> Value {
        let result = self.call(method, json!([])).await;
        result.unwrap_or_else(|error| panic!("{method} of {}: {error:?}", self.name))
    }

    /// Calls a method without arguments until it returns, so it may run several times. It must not throw.
    pub async fn retry(&self, method: &str) -> Value {
        eventually(async || match self.call(method, json!([])).await {
            Ok(value) => Ok(value),
            Err(CallError::Thrown(message)) => panic!("{method} of {}: {message}", self.name),
            Err(error) => Err(format!("{method} of {}: {error:?}", self.name)),
        })
        .await
    }

    /// Runs one of the Worker's routes that use the object's stub in another way than [`Self::call`].
    pub async fn route(&self, route: &str, args: Value) -> Result<Value, CallError> {
        self.request(route, "", args).await
    }

    async fn request(&self, route: &str, method: &str, args: Value) -> Result<Value, CallError> {
        let path = format!("/v1/invoke/{}/{FUNCTION}/{route}", self.tenant.namespace);
        let body = json!({"class": self.class, "name": self.name, "method": method, "args": args});
        let request = self.tenant.request(Method::POST, &path).json(&body);
        let reply = match try_send(request.timeout(self.timeout)).await {
            Ok(reply) => reply,
            Err(error) if error.is_connect() => return Err(CallError::NotRun(error.to_string())),
            Err(error) => return Err(CallError::Unknown(error.to_string())),
        };
        match reply.status {
            200 => result_of(reply.json()),
            400..500 => Err(CallError::NotRun(format!("{reply:?}"))),
            _ => Err(CallError::Unknown(format!("{reply:?}"))),
        }
    }
}

fn result_of(mut response: Value) -> Result<Value, CallError> {
    let Some(message) = response["error"].as_str().map(str::to_owned) else {
        return Ok(response["value"].take());
    };
    Err(if response["thrown"] == true {
        CallError::Thrown(message)
    } else if NOT_RUN.iter().any(|words| message.contains(words)) {
        CallError::NotRun(message)
    } else {
        CallError::Unknown(message)
    })
}
