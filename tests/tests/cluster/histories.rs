//! New members take over replicas without shortening any point-in-time history.

use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::Database;
use orama_tests::{Tenant, eventually, size};
use serde_json::Value;

async fn history_start(tenant: &Tenant) -> Value {
    eventually(async || match tenant.get("/v1/rqlite/history").await {
        reply if reply.status == 200 && !reply.json()["since"].is_null() => {
            Ok(reply.json()["since"].take())
        }
        reply => Err(format!("{reply:?}")),
    })
    .await
}

fn options() -> Options {
    Options {
        args: vec!["--snapshot-every".into(), "1".into()],
        ..Options::default()
    }
}

/// Writes until every member has purged the start of the log, so that a new replica cannot replay it.
async fn outgrow_the_log(cluster: &Cluster, tenant: &Tenant) {
    let database = Database::for_tenant(tenant);
    let write = async || {
        database
            .exec("CREATE TABLE IF NOT EXISTS notes(n)", Vec::new())
            .await
    };
    eventually(async || write().await.ok().ok_or("the write fails".into())).await;
    let group = cluster.group_of(0, &tenant.namespace).await;
    let built = format!(r#"orama_raft_snapshots_total{{group="data-{group}",result="built"}}"#);
    for i in cluster.running() {
        eventually(async || {
            if cluster.node(i).metric(&built).await >= 2.0 {
                return Ok(());
            }
            for _ in 0..10 {
                write().await;
            }
            Err("too few snapshots".into())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn growing_shortens_no_history() {
    let mut options = options();
    options.env.push(("ORAMA_DATA_GROUPS".into(), "4".into()));
    let mut cluster = Cluster::start(3, options).await;
    cluster
        .converged(Convergence {
            members: 3,
            voters: 3,
        })
        .await;
    let mut tenants = Vec::new();
    for number in 0..size(8, 16) {
        let tenant = cluster.node(0).tenant(&format!("tenant-{number}")).await;
        outgrow_the_log(&cluster, &tenant).await;
        tenants.push((history_start(&tenant).await, tenant));
    }
    for members in size(vec![5, 6], vec![5, 6, 9]) {
        while cluster.len() < members {
            cluster.add().await;
        }
        cluster
            .wait_until(0, |status| {
                let groups = &status.groups[1..];
                let counts = Vec::from_iter(status.nodes.iter().map(|node| {
                    groups
                        .iter()
                        .filter(|it| it.voters.contains(&node.id))
                        .count()
                }));
                let is_settled = groups
                    .iter()
                    .all(|it| it.voters.len() == 3 && it.learners.is_empty());
                let is_balanced =
                    counts.len() == members && counts.iter().max()? - counts.iter().min()? <= 1;
                (!is_settled || !is_balanced).then(|| format!("{counts:?}"))
            })
            .await;
        for (start, tenant) in &tenants {
            eventually(async || match history_start(tenant).await {
                now if now == *start => Ok(()),
                now => Err(format!(
                    "{} starts at {now} instead of {start}",
                    tenant.namespace
                )),
            })
            .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leave_shortens_a_history_only_on_request() {
    let mut cluster = Cluster::founder(options()).await;
    outgrow_the_log(&cluster, &cluster.node(0).tenant("shop").await).await;
    cluster.add().await;
    let leave = ["cluster", "leave", "n1", "--force", "--accept-data-loss"];
    let refused = cluster.operator(1).run(&leave[..4]).await;
    let reason = "history of shop would become shorter";
    assert!(refused.stderr.contains(reason), "{refused:?}");
    let output = cluster.operator(1).run(&leave).await.expect_code(0);
    assert!(output.stderr.contains("history of shop"), "{output:?}");
}
