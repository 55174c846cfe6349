//! Durable Objects: calls compared with workerd, memory, and WebSockets compared with pub/sub.
//! The Workers are in `benches/durable-objects`.
//!
//! `DURABLE_OBJECTS_ROUNDS` (5) is the number of rounds. `ORAMA_BIN` selects the binary.

pub(crate) mod calls;
pub(crate) mod memory;
mod rooms;
pub(crate) mod sockets;

use std::net::SocketAddr;

use orama_benches::load::{Connection, Request};
use orama_benches::{compiled, nodes};
use orama_tests::cluster::Cluster;
use orama_tests::{Orama, Tenant, setting};

const WORKER: &str = include_str!("../../../durable-objects/worker.js");
const CONFIGURATION: &str = include_str!("../../../durable-objects/wrangler.json");
/// The Worker's path on Orama. It reads only the query, so workerd gets the same requests.
const PATH: &str = "/v1/invoke/bench/objects/";
const CONNECTIONS: usize = 32;

fn rounds() -> u64 {
    setting("DURABLE_OBJECTS_ROUNDS", 5).max(1)
}

/// Consecutively numbered objects.
#[derive(Clone, Copy)]
struct Objects<'a> {
    group: &'a str,
    first: u64,
    count: u64,
}

impl<'a> Objects<'a> {
    fn one(group: &'a str, number: u64) -> Self {
        Self {
            group,
            first: number,
            count: 1,
        }
    }

    fn path(self, method: &str) -> String {
        format!(
            "{PATH}?call={method}&group={}&first={}&count={}",
            self.group, self.first, self.count
        )
    }

    /// Calls one of the objects, chosen at random.
    fn call(self, method: &str, result: &str) -> Request {
        Request::get(&self.path(method)).expecting(result.as_bytes())
    }

    /// Calls all of the objects, whose results must add up to `total`.
    fn sum(self, method: &str, total: usize) -> Request {
        let path = format!("{}&sum", self.path(method));
        Request::get(&path).expecting(total.to_string().as_bytes())
    }
}

async fn send(to: SocketAddr, request: &Request) -> anyhow::Result<()> {
    Connection::open(to).await?.exchange(request).await
}

/// Starts a cluster with [`WORKER`].
async fn start(size: usize) -> anyhow::Result<Cluster> {
    let (cluster, _) = start_with(size, WORKER, CONFIGURATION).await?;
    Ok(cluster)
}

/// Starts a cluster, deploys a Worker named `objects`, and waits until every node has compiled it.
async fn start_with(
    size: usize,
    worker: &str,
    configuration: &str,
) -> anyhow::Result<(Cluster, Tenant)> {
    let cluster = nodes::start_cluster(size, &[]).await;
    let tenant = cluster.node(0).tenant("bench").await;
    let project = tempfile::tempdir()?;
    std::fs::write(project.path().join("worker.js"), worker)?;
    std::fs::write(project.path().join("wrangler.json"), configuration)?;
    let cli = Orama::for_tenant(&tenant);
    cli.ok_in(project.path(), &["function", "deploy"]).await;
    let ping = format!("{PATH}?call=ping");
    for i in 0..size {
        let tenant = cluster.node(i).client_for(&tenant);
        compiled::wait_for_snapshot(&tenant, "objects", async || tenant.get(&ping).await).await?;
    }
    Ok((cluster, tenant))
}
