//! Counters and ledgers stay linearizable through failovers, deploys, aborts and changes of membership, and each
//! booking keeps the row and the message of its `commitWith`.
//!
//! The quick run has each of these once. Longer runs add all faults of [`Chaos`].

use std::time::{Duration, Instant};

use orama_tests::cluster::{Chaos, Cluster, Net, Options, in_private_network};
use orama_tests::durable_objects::{Workload, WorkloadOptions, deploy};
use orama_tests::{Rng, seed, setting, size};

use super::{NODES, THREE_NODES};

/// The successful calls between two faults.
const PROGRESS: usize = 40;

/// A random node, and another one.
fn pick_pair(rng: &mut Rng) -> (usize, usize) {
    let node = rng.below(NODES as u64) as usize;
    (node, (node + 1) % NODES)
}

/// Each outage lasts until the objects of its node have moved.
async fn force_failovers(cluster: &mut Cluster, workload: &Workload, rng: &mut Rng) {
    for outage in cluster.outages() {
        let (lost, survivor) = pick_pair(rng);
        println!("{outage:?} of {}", cluster.name(lost));
        cluster.begin_outage(lost, outage);
        workload.await_counters(survivor).await;
        cluster.end_outage(lost, outage).await;
        cluster.converged(THREE_NODES).await;
        workload.await_progress(PROGRESS).await;
    }
}

/// A member leaves, and a new one joins under its name.
async fn replace_member(cluster: &mut Cluster, rng: &mut Rng) {
    let (leaving, via) = pick_pair(rng);
    println!("{} is replaced", cluster.name(leaving));
    cluster.begin_leave(via, leaving);
    cluster.await_left(via, leaving).await;
    cluster.wipe(leaving);
    cluster.start_node(leaving).await;
    cluster.converged(THREE_NODES).await;
}

async fn run(net: Net, length: Duration) {
    let mut rng = Rng::new(seed());
    let is_long = size(!length.is_zero(), true);
    let chaos = is_long.then(|| Chaos::new(net, NODES));
    let quick = Options {
        net,
        ..Options::default()
    };
    let mut cluster = Cluster::start(NODES, chaos.as_ref().map_or(quick, Chaos::options)).await;
    cluster.converged(THREE_NODES).await;
    let shop = cluster.node(0).tenant("shop").await;
    deploy(&shop, 1).await;

    let tenants = (0..NODES).map(|i| cluster.node(i).client_for(&shop));
    let options = WorkloadOptions {
        clients_per_node: size(2, 4),
        pause: Duration::from_millis(size(100, 25)),
        timeout: Duration::from_secs(8),
        aborts: true,
        bookings: true,
    };
    let mut workload = Workload::start(tenants.collect(), options, &mut rng);
    workload.await_progress(PROGRESS).await;

    let began = Instant::now();
    for version in 2.. {
        force_failovers(&mut cluster, &workload, &mut rng).await;
        deploy(&shop, version).await;
        workload.await_progress(PROGRESS).await;
        replace_member(&mut cluster, &mut rng).await;
        if let Some(chaos) = &chaos {
            for fault in chaos.shuffled_faults(&mut rng) {
                chaos.inject(&mut cluster, fault, &mut rng).await;
            }
            cluster.converged(THREE_NODES).await;
        }
        workload.await_progress(PROGRESS).await;
        if began.elapsed() >= length {
            break;
        }
    }
    workload.finish().await;
    cluster.replicas_equal(0, "shop", NODES, false).await;
}

#[test]
fn counters_and_ledgers_are_linearizable() {
    let length = Duration::from_secs(setting("ORAMA_CHAOS_SECS", 0));
    in_private_network(|net| run(net, length));
}
