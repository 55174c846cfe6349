//! What the CPU accounting costs a cheap invocation: this binary against an older one.

use std::time::Duration;

use orama_benches::figures::median;
use orama_benches::load::measure;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Deploy, guests, orama_binary};

use crate::limited_cluster::invocation;

/// Processes of the same binary differ by some percent, so each binary is started several times.
const STARTS: usize = 8;
const ROUNDS: usize = 10;
const ROUND: Duration = Duration::from_millis(250);

pub(crate) async fn section() -> anyhow::Result<String> {
    let title = "## The echo against an older release";
    let Some(older) = std::env::var_os("ORAMA_OLDER") else {
        return Ok(format!(
            "{title}\n\nNot measured: `ORAMA_OLDER` is not set.\n"
        ));
    };
    let (mut rates, mut ratios) = ([Vec::new(), Vec::new()], Vec::new());
    for _ in 0..STARTS {
        let mut sides = Vec::new();
        for program in [older.clone().into(), orama_binary()] {
            let options = Options {
                program: Some(program),
                env: vec![("ORAMA_LOG".into(), "warn".into())],
                ..Options::default()
            };
            let mut cluster = Cluster::founder(options).await;
            cluster.add_worker().await;
            let tenant = cluster.node(0).tenant("shop").await;
            tenant.deploy(Deploy::new("echo", &guests::echo())).await;
            sides.push((cluster, invocation(&tenant, "echo")));
        }
        for round in 0..ROUNDS {
            let mut pair = [0.0; 2];
            for side in [round % 2, 1 - round % 2] {
                let (cluster, request) = &sides[side];
                let measured = measure(cluster.node(0).addr(), request, 1, ROUND).await?;
                pair[side] = measured.per_second;
                rates[side].push(measured.per_second);
            }
            ratios.push(pair[1] / pair[0]);
        }
    }
    let [older, this] = rates.map(median);
    Ok(format!(
        "{title}\n\nA member with one worker and no quota, one connection, {} pairs of {ROUND:?} in turns. Older: {older:.0} requests/s. \
         This one: {this:.0}. **Median ratio: {:.3}** (goal 0.98).\n",
        ratios.len(),
        median(ratios),
    ))
}
