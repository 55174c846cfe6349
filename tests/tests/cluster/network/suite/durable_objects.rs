//! How long a Durable Object is unavailable after its owner is lost, and how long its sockets stay open.

use std::time::{Duration, Instant};

use orama_tests::cluster::{Convergence, Options, Outage, in_private_network};
use orama_tests::durable_objects::rooms::{self, Room, expect_restart};
use orama_tests::durable_objects::{Object, deploy};

use crate::network::start_three_nodes;

pub(super) const FAILOVER_MAX: Duration = Duration::from_secs(10);

#[test]
#[ignore = "measures time, so it must run alone; `./check --full` runs it"]
fn object_fails_over_within_ten_seconds() {
    in_private_network(async |net| {
        let options = Options {
            net,
            ..Options::default()
        };
        let mut cluster = start_three_nodes(options).await;
        let shop = cluster.node(0).tenant("shop").await;
        deploy(&shop, 1).await;
        let group = cluster.group_of(0, "shop").await;

        // Each outage hits another node, which still owns shards.
        for (owner, outage) in cluster.outages().into_iter().enumerate() {
            let survivor = (owner + 1) % 3;
            let prefix = format!("{outage:?}");
            let counter = Object::counter_owned_by(cluster.node(owner), &shop, &prefix)
                .await
                .via(cluster.node(survivor));
            // In the worst case, the failover has to wait for elections.
            for group in [0, group] {
                cluster.make_leader(survivor, group, owner).await;
            }
            assert_eq!(counter.ok("increment").await, 1);

            let began = Instant::now();
            cluster.begin_outage(owner, outage);
            let count = counter.retry("increment").await;
            let took = began.elapsed();
            println!("{outage:?}: the object was unavailable for {took:.1?}");
            assert!(count.as_u64() >= Some(2), "{count}");
            assert!(took <= FAILOVER_MAX, "{outage:?}: {took:?}");

            cluster.end_outage(owner, outage).await;
            let expected = Convergence {
                members: 3,
                voters: 3,
            };
            cluster.converged(expected).await;
        }
    });
}

#[test]
#[ignore = "measures time, so it must run alone; `./check --full` runs it"]
fn silent_sockets_close_within_ten_seconds() {
    in_private_network(async |net| {
        let options = Options {
            net,
            ..Options::default()
        };
        let mut cluster = start_three_nodes(options).await;
        let shop = cluster.node(0).tenant("shop").await;
        rooms::deploy(&shop, 1).await;

        for outage in cluster.outages() {
            let room = Room::new(&shop, &format!("{outage:?}"));
            let mut participants = room.join_on_all_nodes(&cluster).await;
            let owner = rooms::owner(&cluster).await;
            // Only an owner that is cut off can still close the socket of its own client.
            let _stranded = (outage != Outage::Partition).then(|| participants.remove(owner));

            let began = Instant::now();
            cluster.begin_outage(owner, outage);
            expect_restart(participants).await;
            let took = began.elapsed();
            println!("{outage:?}: the sockets closed after {took:.1?}");
            assert!(took <= FAILOVER_MAX, "{outage:?}: {took:?}");

            cluster.end_outage(owner, outage).await;
            let expected = Convergence {
                members: 3,
                voters: 3,
            };
            cluster.converged(expected).await;
        }
    });
}
