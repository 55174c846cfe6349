//! Workers that come and go.

use super::*;

/// The total exceeds the limit of concurrent workers, so a leaked slot would be detected.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes half a minute of CPU time"]
async fn a_hundred_workers_leave_nothing_behind_and_move_no_replica() {
    let (sites, members) = start_three_nodes().await;
    settled(&members[0], 3).await;
    members[0].meta().confirm(soon(20)).await.unwrap();
    let before = members[0].topology();
    let seeds: Vec<&TestNode> = sites.iter().collect();
    for wave in 0..25 {
        let sites = [0, 1, 2, 3].map(|n| TestNode::new(&format!("worker-{wave}-{n}")));
        let starts = sites.iter().map(|site| {
            site.start(ClusterOptions {
                worker: true,
                ..site.options(&seeds, 0)
            })
        });
        let workers: Vec<Cluster> = futures::future::join_all(starts)
            .await
            .into_iter()
            .map(Result::unwrap)
            .collect();
        assert!(workers.iter().all(|w| w.topology().knows(w.node_id())));
        stop(workers).await;
    }
    for member in &members {
        until("the topology is as before", || member.topology() == before).await;
        let has_learners = || !member.core.meta_group.view().learners.is_empty();
        until("no worker follows the metadata", || !has_learners()).await;
        assert_eq!(member.mesh().unwrap().peers().len(), 2);
    }
    stop(members).await;
}
