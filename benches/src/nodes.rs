//! Starts local clusters of the binary under test.

use orama_tests::cluster::{Cluster, Convergence, Options};

/// Starts `count` nodes that log at level `warn`, and waits until all of them are voters.
pub async fn start_cluster(count: usize, args: &[&str]) -> Cluster {
    let options = Options {
        args: args.iter().map(|arg| (*arg).to_owned()).collect(),
        env: vec![("ORAMA_LOG".into(), "warn".into())],
        ..Options::default()
    };
    let cluster = Cluster::start(count, options).await;
    let wanted = Convergence {
        members: count,
        voters: count,
    };
    cluster.converged(wanted).await;
    cluster
}
