//! Proves the checkers of interactive transactions on one node: the digest alone satisfies them, and statements without
//! a transaction do not. `faults.rs` runs the same workloads on a cluster.

use std::time::Instant;

use futures::future::join_all;
use orama_tests::sql::interactive::{self, Isolation, Kind, Workload};
use orama_tests::{Node, PATIENCE, Rng, seed};

const CLIENTS: usize = 4;
/// The transactions of each client between two checks.
const ROUND: usize = 5;

/// Runs each workload until it has a violation, has `enough` results, or runs out of time. Returns the violations.
async fn run_all(
    isolation: Isolation,
    enough: fn(&Workload) -> bool,
) -> Vec<(Workload, Vec<String>)> {
    let mut rng = Rng::new(seed());
    let node = Node::start().await;
    let nodes = [node.tenant("checked").await];
    interactive::deploy(&nodes[0]).await;
    let began = Instant::now();
    let mut results = Vec::new();
    for kind in Kind::ALL {
        let workload = Workload::open(kind, &nodes, isolation).await;
        let violations = loop {
            let client = async |mut rng: Rng| {
                for _ in 0..ROUND {
                    workload.run_one(&mut rng).await;
                }
            };
            join_all((0..CLIENTS).map(|_| client(rng.fork()))).await;
            let violations = workload.violations().await;
            if !violations.is_empty() || enough(&workload) || began.elapsed() > PATIENCE {
                break violations;
            }
        };
        println!("{kind:?}: {:?}", workload.counts());
        for violation in &violations {
            println!("{violation}");
        }
        results.push((workload, violations));
    }
    results
}

/// Without the digest nothing conflicts, so each workload then runs until its checker fails.
fn has_commits_and_conflicts(workload: &Workload) -> bool {
    let counts = workload.counts();
    counts.commits >= 30 && counts.conflicts >= 10
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_are_serializable_without_the_lock() {
    let results = run_all(Isolation::Unlocked, has_commits_and_conflicts).await;
    let failed: Vec<Kind> = results
        .iter()
        .filter(|(_, violations)| !violations.is_empty())
        .map(|(workload, _)| workload.kind)
        .collect();
    assert!(failed.is_empty(), "these checkers failed: {failed:?}");
    for (workload, _) in &results {
        let kind = workload.kind;
        assert!(
            has_commits_and_conflicts(workload),
            "{kind:?} has too few commits or conflicts"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_checker_fails_without_transactions() {
    for (workload, violations) in run_all(Isolation::NoTransaction, |_| false).await {
        assert!(!violations.is_empty(), "{:?} found nothing", workload.kind);
    }
}
