//! SQL throughput of three nodes, compared with another binary, named by `ORAMA_OLDER`.
//!
//! `SQL_ROUNDS` (20) is the number of rounds.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use orama_benches::load::{combine, measure};
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::{Tenant, setting};
use serde_json::json;
use tokio::task::JoinSet;

use super::{VALUE_BYTES, exec, query, tenant_with_table};

/// Rounds are short and alternate, because a machine's speed drifts by more than two binaries differ.
const ROUND: Duration = Duration::from_millis(300);
const NAMESPACES: usize = 8;

#[derive(Debug, Clone, Copy)]
enum Load {
    Inserts,
    Reads,
}

struct Subject {
    cluster: Cluster,
    tenants: Vec<Tenant>,
}

impl Subject {
    async fn start(program: Option<PathBuf>) -> anyhow::Result<Self> {
        let options = Options {
            program,
            env: vec![("ORAMA_LOG".into(), "warn".into())],
            ..Options::default()
        };
        let cluster = Cluster::start(3, options).await;
        cluster
            .converged(Convergence {
                members: 3,
                voters: 3,
            })
            .await;
        let mut tenants = Vec::new();
        for index in 0..NAMESPACES {
            tenants.push(tenant_with_table(&cluster, &format!("writes-{index}")).await?);
        }
        Ok(Self { cluster, tenants })
    }

    /// Each node gets the same requests, so that the rate does not depend on which node leads.
    async fn rate(&self, load: Load, clients_per_node: usize) -> anyhow::Result<f64> {
        let mut tasks = JoinSet::new();
        for tenant in self.tenants.iter().cycle().take(clients_per_node) {
            for node in 0..self.cluster.len() {
                let request = match load {
                    Load::Inserts => exec(
                        tenant,
                        "INSERT INTO t(v) VALUES (?)",
                        json!(["v".repeat(VALUE_BYTES)]),
                    ),
                    Load::Reads => query(tenant, "SELECT v FROM t WHERE id = ?", json!([1])),
                };
                let address = self.cluster.node(node).addr();
                tasks.spawn(async move { measure(address, &request, 1, ROUND).await });
            }
        }
        Ok(combine(tasks).await?.per_second)
    }
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let older = std::env::var_os("ORAMA_OLDER").context("ORAMA_OLDER is not set")?;
    let subjects = [
        Subject::start(Some(older.into())).await?,
        Subject::start(None).await?,
    ];
    let rounds = usize::try_from(setting("SQL_ROUNDS", 20).max(1))?;
    let mut text = format!(
        "## SQL compared with another binary\n\nThis binary's rate divided by the other's, in {rounds} alternating \
         rounds of {ROUND:?}.\n\n| Load | Clients | Median | Quartiles |\n|---|---|---|---|\n"
    );
    for load in [Load::Inserts, Load::Reads] {
        for clients_per_node in [1, 24] {
            let mut ratios = Vec::new();
            // The first round warms both up.
            for round in 0..=rounds {
                let mut rates = [0.0; 2];
                for index in [round % 2, 1 - round % 2] {
                    rates[index] = subjects[index].rate(load, clients_per_node).await?;
                }
                ratios.extend((round > 0).then_some(rates[1] / rates[0]));
            }
            ratios.sort_by(f64::total_cmp);
            let [low, median, high] = [1, 2, 3].map(|quartile| ratios[quartile * rounds / 4]);
            let clients = 3 * clients_per_node;
            writeln!(
                text,
                "| {load:?} | {clients} | **{median:.2}** | {low:.2} to {high:.2} |"
            )?;
        }
    }
    Ok(text)
}
