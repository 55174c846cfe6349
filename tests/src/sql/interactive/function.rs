//! Calls `guests/scripts/serializable.js`, which runs one transaction in each invocation.

use std::time::Duration;

use parking_lot::Mutex;
use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Counts, Isolation};
use crate::client::try_send;
use crate::history::transactions::Fate;
use crate::sql::Database;
use crate::{Deploy, Rng, Tenant, eventually, guests};

/// A client gives up on a paused node, and continues with another.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Deploys the function that the workloads of this namespace call.
pub async fn deploy(tenant: &Tenant) {
    let database = Database::for_tenant(tenant);
    let table = "CREATE TABLE tx_unrelated AS SELECT 0 AS n";
    database.exec(table, vec![]).await.done();
    let module = guests::script(include_str!("../../../guests/scripts/serializable.js"));
    // With `stream`, an invocation stays on the node that the client has chosen.
    let deploy = Deploy::new("serializable", &module)
        .metadata("stream", json!(true))
        .metadata("reuse", json!(true));
    tenant.deploy(deploy).await;
}

/// What a transaction's statements need.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    Write,
    /// It is one statement, which needs no transaction.
    Single,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Mode {
    Locked,
    Unlocked,
    ReadOnly,
    NoTransaction,
}

#[derive(Serialize)]
struct Request {
    work: Value,
    mode: Mode,
    rolls_back: bool,
    /// The guest sleeps after each statement, so that transactions interleave.
    pause_millis: u64,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Ending {
    Committed,
    RolledBack,
    Conflict,
    Rejected,
    Unknown,
    /// An error that no fault explains.
    Unexpected(String),
}

#[derive(Deserialize)]
struct Response {
    ending: Ending,
    seen: Vec<Value>,
}

/// The result of one transaction.
pub(super) struct Report {
    /// Where and how it ran, for failure messages.
    pub(super) name: String,
    pub(super) fate: Fate,
    /// What it read before it ended. It is empty if the function did not respond.
    pub(super) seen: Vec<Value>,
}

/// The function, through several nodes.
pub(super) struct Function {
    nodes: Vec<Tenant>,
    isolation: Isolation,
    counts: Mutex<Counts>,
}

impl Function {
    /// Returns when every node has loaded the function.
    pub(super) async fn on(nodes: &[Tenant], isolation: Isolation) -> Self {
        let nothing = Request {
            work: json!({ "name": "lists", "steps": [] }),
            mode: Mode::NoTransaction,
            rolls_back: false,
            pause_millis: 0,
        };
        for node in nodes {
            eventually(async || match send(node, &nothing).await.ending {
                Ending::Committed => Ok(()),
                other => Err(format!("the function does not run: {other:?}")),
            })
            .await;
        }
        Self {
            nodes: nodes.to_vec(),
            isolation,
            counts: Mutex::default(),
        }
    }

    pub(super) fn counts(&self) -> Counts {
        *self.counts.lock()
    }

    /// Runs the guest's `work` on a random node, in a random mode.
    pub(super) async fn run(&self, work: Value, access: Access, rng: &mut Rng) -> Report {
        let mode = match (self.isolation, access) {
            (Isolation::NoTransaction, _) | (_, Access::Single) => Mode::NoTransaction,
            (_, Access::Read) if rng.below(2) == 0 => Mode::ReadOnly,
            (Isolation::HalfLocked, _) if rng.below(2) == 0 => Mode::Locked,
            _ => Mode::Unlocked,
        };
        let pauses = mode != Mode::Locked && access != Access::Single;
        let request = Request {
            work,
            mode,
            rolls_back: mode != Mode::NoTransaction && rng.below(8) == 0,
            pause_millis: if pauses { rng.between(1, 20) } else { 0 },
        };
        let node = rng.below(self.nodes.len() as u64) as usize;
        let Response { ending, seen } = send(&self.nodes[node], &request).await;
        let name = format!("{mode:?} at n{}, {ending:?}", node + 1);
        let mut counts = self.counts.lock();
        let (count, fate) = match ending {
            Ending::Committed if access == Access::Write => (&mut counts.commits, Fate::Committed),
            Ending::Committed => (&mut counts.reads_and_single_writes, Fate::Committed),
            Ending::RolledBack => (&mut counts.rollbacks, Fate::Aborted),
            Ending::Conflict => (&mut counts.conflicts, Fate::Aborted),
            Ending::Rejected => (&mut counts.rejected, Fate::Aborted),
            Ending::Unknown => (&mut counts.unknown, Fate::Unknown),
            Ending::Unexpected(error) => panic!("{mode:?} {}: {error}", request.work),
        };
        *count += 1;
        Report { name, fate, seen }
    }

    /// Runs a linearizable query over HTTP, retrying until it succeeds.
    pub(super) async fn query(&self, sql: &str) -> Vec<Value> {
        let database = Database::for_tenant(&self.nodes[0]);
        eventually(async || {
            let outcome = database.query(sql, vec![]).await;
            outcome.ok().ok_or_else(|| format!("cannot run {sql}"))
        })
        .await
    }
}

async fn send(node: &Tenant, request: &Request) -> Response {
    let post = node.request(Method::POST, "/v1/functions/serializable/invoke");
    let ending = match try_send(post.json(request).timeout(REQUEST_TIMEOUT)).await {
        Ok(reply) if reply.status == 200 => return reply.parse(),
        // Nothing was sent.
        Err(error) if error.is_connect() => Ending::Rejected,
        _ => Ending::Unknown,
    };
    Response {
        ending,
        seen: Vec::new(),
    }
}
