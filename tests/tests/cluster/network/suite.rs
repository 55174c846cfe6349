//! Each test injects one network fault while clients use every feature. The cluster has five members in three zones,
//! and a worker.
//!
//! These tests measure time, so each runs alone.

mod durable_objects;

use std::ops::Range;

use orama_tests::clock::Clock;
use orama_tests::cluster::{Latency, Net, in_private_network};
use orama_tests::durable_objects::{self as objects, WorkloadOptions};
use orama_tests::{Rng, seed};
use tokio::time::{sleep, sleep_until};

use super::workload::{Call, Kind, Workload};
use super::*;
use durable_objects::FAILOVER_MAX;

const ZONES: [&str; 5] = ["north", "north", "south", "south", "west"];
const WORKER: usize = 5;
const ALL: [usize; 6] = [0, 1, 2, 3, 4, WORKER];
const ALL_BUT_FIRST: [usize; 5] = [1, 2, 3, 4, WORKER];
const FAULT_TIME: Duration = Duration::from_secs(45);

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// A cluster under load. Initially, `n1` leads the metadata group and a data group, if possible the application's.
struct Trial {
    // Declared before `cluster`, so that the clients are dropped first.
    load: Workload,
    objects: objects::Workload,
    cluster: Cluster,
    shop: Tenant,
    key: CreateKeyResponse,
    clock: Clock,
    /// Another voter of the application's group.
    follower: usize,
    baseline: Range<Instant>,
}

fn trial<F: Future<Output = ()>>(options: Options, test: impl FnOnce(Trial) -> F + Send) {
    in_private_network(async |net| {
        if net != Net::Loopback {
            test(Trial::start(Options { net, ..options }).await).await;
        }
    });
}

fn median(calls: &[Call], kind: Kind) -> Duration {
    let of_kind = calls.iter().filter(|call| call.kind == kind);
    let mut times = Vec::from_iter(of_kind.map(|call| call.took));
    times.sort();
    *times
        .get(times.len() / 2)
        .unwrap_or_else(|| panic!("no {kind:?} call was recorded"))
}

/// A light load of Durable Objects through every node.
async fn start_objects(cluster: &Cluster, shop: &Tenant) -> objects::Workload {
    objects::deploy(shop, 1).await;
    let tenants = ALL.map(|node| cluster.node(node).client_for(shop));
    let options = WorkloadOptions {
        clients_per_node: 1,
        pause: Duration::from_millis(400),
        timeout: FAILOVER_MAX,
        aborts: false,
        bookings: false,
    };
    objects::Workload::start(tenants.to_vec(), options, &mut Rng::new(seed()))
}

impl Trial {
    async fn start(mut options: Options) -> Self {
        options.env.push(("ORAMA_ZONE".into(), ZONES[0].into()));
        let mut cluster = Cluster::founder(options.several_data_groups()).await;
        let clock = Clock::default();
        cluster.stop(0).await;
        cluster
            .node_mut(0)
            .reconfigure(|builder| clock.install(builder));
        cluster.start_node(0).await;
        for zone in &ZONES[1..] {
            let node = cluster.add_later();
            cluster
                .node_mut(node)
                .reconfigure(|builder| builder.env("ORAMA_ZONE", *zone));
            cluster.start_node(node).await;
        }
        cluster
            .converged(Convergence {
                members: 5,
                voters: 5,
            })
            .await;
        let is_settled = async || {
            let epoch = cluster.status(0).await.epoch;
            sleep(secs(5)).await;
            cluster.status(0).await.epoch == epoch
        };
        until("the placement is settled", is_settled).await;
        cluster.add_worker().await;
        let shop = application(cluster.node(0)).await;
        let group = cluster.group_of(0, "shop").await;
        let status = cluster.status(0).await;
        let is_voter = |node: &usize| {
            status.groups[group as usize]
                .voters
                .contains(&status.nodes[*node].id)
        };
        let follower = [2, 3]
            .into_iter()
            .find(is_voter)
            .expect("a voter in each zone");
        let objects = start_objects(&cluster, &shop).await;
        let load = Workload::start(&cluster, &shop).await;
        sleep(secs(5)).await;
        cluster.make_leader(0, 0, 0).await;
        let group_on_n1 = status
            .groups
            .iter()
            .skip(1)
            .find(|it| it.voters.contains(&status.nodes[0].id));
        cluster
            .make_leader(
                0,
                if is_voter(&0) {
                    group
                } else {
                    group_on_n1.unwrap().id
                },
                0,
            )
            .await;
        let key = new_key(cluster.node(0)).await;
        let began = Instant::now();
        sleep(secs(8)).await;
        let baseline = began..Instant::now();
        Self {
            cluster,
            shop,
            load,
            objects,
            key,
            clock,
            follower,
            baseline,
        }
    }

    /// Revokes the key, and asserts that these nodes reject it. Returns the response's `unconfirmed_nodes`.
    async fn revoke_on(&self, nodes: &[usize]) -> serde_json::Value {
        let reply = revoke(self.cluster.node(nodes[0]), &self.key)
            .await
            .expect(200);
        for node in nodes {
            let via = self.cluster.node(*node).client_for(&self.shop);
            assert_eq!(status_with(&via, &self.key).await, 401, "on node {node}");
        }
        reply.json()["unconfirmed_nodes"].clone()
    }

    /// Waits until the fault period ends, and asserts that cron ran during its last 15 seconds.
    async fn wait_out(&self, began: Instant) -> Instant {
        let end = (began + FAULT_TIME).max(Instant::now() + secs(20));
        let via = self.cluster.node(4).client_for(&self.shop);
        sleep_until((end - secs(15)).into()).await;
        let ticks = row_count(&via, "tick").await;
        let events = row_count(&via, "event").await;
        sleep_until(end.into()).await;
        let ticks = row_count(&via, "tick").await - ticks;
        let events = row_count(&via, "event").await - events;
        println!("{ticks} cron runs and {events} events in 15 s");
        assert!(ticks >= 3, "cron has stopped");
        end
    }

    /// Ends the load and the fault, and checks safety.
    async fn finish(&mut self) {
        self.cluster.heal();
        self.load.stop().await;
        self.load.verify().await;
        self.objects.finish().await;
    }

    /// Asserts that every call to a Durable Object through these nodes succeeded, once the time for a failover had
    /// passed.
    fn assert_objects_available(&self, nodes: &[usize], fault: Range<Instant>) {
        let period = fault.start + FAILOVER_MAX..fault.end;
        let mut calls = self.objects.calls();
        calls.retain(|call| nodes.contains(&call.node) && period.contains(&call.began));
        assert!(calls.len() > 50, "only {} calls", calls.len());
        calls.retain(|call| call.error.is_some());
        assert!(calls.is_empty(), "{calls:#?}");
    }

    /// Asserts that every call through these nodes succeeded, with a median latency of at most three times the baseline
    /// plus `extra`.
    fn assert_available(&self, nodes: &[usize], period: Range<Instant>, extra: Duration) {
        let calls = self.load.calls(nodes, &period);
        let failed = Vec::from_iter(calls.iter().filter(|call| call.error.is_some()));
        assert!(
            failed.is_empty(),
            "{} of {} calls failed: {failed:#?}",
            failed.len(),
            calls.len()
        );
        let before = self.load.calls(&ALL, &self.baseline);
        for kind in [
            Kind::Write,
            Kind::Read,
            Kind::Cache,
            Kind::Publish,
            Kind::Upload,
            Kind::Deploy,
        ] {
            let baseline_median = median(&before, kind);
            let slowest = nodes
                .iter()
                .map(|node| median(&self.load.calls(&[*node], &period), kind))
                .max()
                .unwrap();
            println!(
                "{kind:?}: {baseline_median:.1?} before, {slowest:.1?} through the slowest node"
            );
            let deploy_allowance = if kind == Kind::Deploy {
                secs(3)
            } else {
                Duration::ZERO
            };
            assert!(
                slowest <= 3 * baseline_median + extra + deploy_allowance,
                "{kind:?} is slow"
            );
        }
    }

    /// Asserts that every call through these nodes failed quickly with a retryable 503.
    fn assert_rejected(&self, nodes: &[usize], period: Range<Instant>) {
        let calls = self.load.calls(nodes, &period);
        assert!(calls.len() > 100);
        for call in calls {
            let error = call.error.as_deref().unwrap_or_default();
            let is_retryable = error.starts_with("503") && error.contains("\"retryable\":true");
            assert!(is_retryable && call.took < secs(1), "{call:?}");
        }
    }

    async fn terms(&self) -> Vec<u64> {
        let status = self.cluster.status(4).await;
        status.groups.iter().map(|group| group.term).collect()
    }

    /// Asserts that `n1`, whose network is bad from `began` on, stops leading groups, and that no further elections
    /// follow.
    async fn assert_first_is_avoided(&self, began: Instant) -> Range<Instant> {
        let is_avoided = |status: &ClusterStatus| {
            let is_reported = status.network.unstable == ["n1"];
            mismatch_unless(
                is_reported && all_leaders_differ_from(status, "n1"),
                "n1 is unstable and leads nothing",
            )
        };
        self.cluster.wait_at_most(secs(40), 4, is_avoided).await;
        let unstable = async || {
            self.cluster
                .node(0)
                .metric("orama_cluster_node_unstable")
                .await
                == 1.0
        };
        until("n1 reports itself as unstable", unstable).await;
        println!("avoided after {:.1?}", began.elapsed());
        // Let leadership settle: each node detects its bad link to n1 separately, and the controller may rebalance.
        sleep(secs(10)).await;
        let since = Instant::now();
        let terms = self.terms().await;
        self.revoke_on(&ALL_BUT_FIRST).await;
        let end = self.wait_out(began).await;
        assert_eq!(self.terms().await, terms);
        since..end
    }
}

const LATENCY_MARGIN: Duration = Duration::from_millis(50);

#[test]
#[ignore = "takes over a minute; `./check --full` runs it"]
fn cluster_stays_available_when_a_zone_is_lost() {
    trial(Options::default(), async |mut trial| {
        let connected = [2, 3, 4, WORKER];
        for (lost, other) in [0, 1]
            .into_iter()
            .flat_map(|lost| connected.map(|other| (lost, other)))
        {
            trial.cluster.cut(lost, other);
        }
        let began = Instant::now();
        sleep(secs(8)).await;
        assert_eq!(trial.revoke_on(&connected).await, json!(["n1", "n2"]));
        let end = trial.wait_out(began).await;
        trial.finish().await;
        trial.assert_available(&connected, began + secs(5)..end, LATENCY_MARGIN);
        trial.assert_objects_available(&connected, began..end);
        trial.assert_rejected(&[0, 1], began + secs(5)..end - secs(1));
    });
}

#[test]
#[ignore = "takes over a minute; `./check --full` runs it"]
fn cluster_stays_available_when_links_to_the_leader_are_cut() {
    trial(Options::default(), async |mut trial| {
        let follower = trial.follower;
        trial.cluster.cut(0, follower);
        trial.cluster.cut(0, WORKER);
        let began = Instant::now();
        sleep(secs(5)).await;
        for node in ALL {
            let status = trial.cluster.status(node).await;
            let name = trial.cluster.name(follower);
            assert!(
                reports_bad_link(&status, "n1", &name) && status.silent.is_empty(),
                "{status:#?}"
            );
        }
        assert_eq!(trial.revoke_on(&ALL).await, json!([]));
        let end = trial.wait_out(began).await;
        assert_eq!(trial.cluster.status(0).await.workers.len(), 1);
        trial.finish().await;
        trial.assert_objects_available(&ALL, began..end);
        trial.assert_available(&ALL, began + secs(5)..end, LATENCY_MARGIN);
    });
}

#[test]
#[ignore = "takes over a minute; `./check --full` runs it"]
fn cluster_stays_available_when_a_member_and_a_worker_are_isolated() {
    trial(Options::default(), async |mut trial| {
        trial.cluster.isolate(0);
        trial.cluster.isolate(WORKER);
        let began = Instant::now();
        let connected = [1, 2, 3, 4];
        sleep(secs(5)).await;
        for node in ALL {
            let status = if connected.contains(&node) { 200 } else { 503 };
            assert_eq!(probe(trial.cluster.node(node), "/quorumz").await, status);
            assert_eq!(probe(trial.cluster.node(node), "/readyz").await, 200);
        }
        assert_eq!(trial.revoke_on(&connected).await, json!(["n1", "n6"]));
        let end = trial.wait_out(began).await;
        trial.finish().await;
        trial.assert_available(&connected, began + secs(5)..end, LATENCY_MARGIN);
        trial.assert_objects_available(&connected, began..end);
        trial.assert_rejected(&[0, WORKER], began + secs(5)..end - secs(1));
    });
}

#[test]
#[ignore = "takes over a minute; `./check --full` runs it"]
fn calls_fail_fast_without_a_quorum() {
    trial(Options::default(), async |mut trial| {
        for member in 0..WORKER {
            trial.cluster.isolate(member);
        }
        let began = Instant::now();
        sleep(FAULT_TIME).await;
        for node in ALL {
            let leaderless = trial
                .cluster
                .node(node)
                .metric("orama_cluster_groups_without_leader");
            assert!(leaderless.await > 0.0, "on node {node}");
        }
        trial.finish().await;
        trial.assert_rejected(&ALL, began + secs(5)..began + FAULT_TIME - secs(1));
    });
}

#[test]
#[ignore = "takes over a minute; `./check --full` runs it"]
fn flapping_node_is_avoided() {
    trial(Options::default(), async |mut trial| {
        let flapping = trial.cluster.flap(0, secs(4), secs(6));
        let period = trial.assert_first_is_avoided(Instant::now()).await;
        drop(flapping);
        trial.finish().await;
        trial.assert_available(&ALL_BUT_FIRST, period, LATENCY_MARGIN);
    });
}

#[test]
#[ignore = "takes over a minute; `./check --full` runs it"]
fn node_with_20_percent_packet_loss_is_avoided() {
    trial(Options::default(), async |mut trial| {
        trial.cluster.lossy(0, 20);
        let period = trial.assert_first_is_avoided(Instant::now()).await;
        // Deploys wait for n1, which delays them at random. Each node needs a dozen of them for a stable median.
        sleep(FAULT_TIME).await;
        let period = period.start..Instant::now();
        trial.finish().await;
        trial.assert_available(&ALL_BUT_FIRST, period, LATENCY_MARGIN);
        let recovered = |status: &ClusterStatus| {
            mismatch_unless(status.network.unstable.is_empty(), "n1 is stable")
        };
        trial.cluster.wait_until(4, recovered).await;
    });
}

#[test]
#[ignore = "takes over a minute; `./check --full` runs it"]
fn node_that_drops_large_packets_is_avoided() {
    trial(Options::default(), async |mut trial| {
        trial.cluster.drop_large_packets(0);
        let period = trial.assert_first_is_avoided(Instant::now()).await;
        trial.finish().await;
        trial.assert_available(&ALL_BUT_FIRST, period, LATENCY_MARGIN);
    });
}

#[test]
#[ignore = "takes over a minute; `./check --full` runs it"]
fn cluster_stays_available_while_a_clock_is_ahead() {
    trial(Options::default(), async |mut trial| {
        trial.clock.set_ahead(600);
        let began = Instant::now();
        let n1_leads_nothing = |status: &ClusterStatus| {
            mismatch_unless(all_leaders_differ_from(status, "n1"), "n1 leads no group")
        };
        trial
            .cluster
            .wait_at_most(secs(5), 4, n1_leads_nothing)
            .await;
        sleep_until((began + secs(15)).into()).await;
        trial.clock.set_ahead(0);
        trial.revoke_on(&ALL).await;
        let end = trial.wait_out(began).await;
        trial.finish().await;
        assert!(began.elapsed() < secs(75), "events or runs resumed late");
        trial.assert_available(&ALL, began + secs(5)..end, LATENCY_MARGIN);
    });
}

#[test]
#[ignore = "takes over a minute; `./check --full` runs it"]
fn leaders_are_stable_when_nodes_are_150_ms_apart() {
    let latency = Latency::default();
    let args = vec!["--raft-heartbeat".into(), "500ms".into()];
    let options = Options {
        args,
        latency: Some(latency.clone()),
        ..Options::default()
    };
    trial(options, async |mut trial| {
        // Give the controller time to rebalance the leaders that the setup moved.
        sleep(secs(10)).await;
        let terms = trial.terms().await;
        latency.set(Duration::from_millis(150));
        let began = Instant::now();
        sleep(secs(5)).await;
        trial.revoke_on(&ALL).await;
        // Wait for one cron run instead of counting runs: each needs several sequential commits, which are slow here.
        let via = trial.cluster.node(4).client_for(&trial.shop);
        sleep_until((began + FAULT_TIME).into()).await;
        let ticks = row_count(&via, "tick").await;
        until("a cron run", async || row_count(&via, "tick").await > ticks).await;
        let end = Instant::now();
        assert_eq!(trial.terms().await, terms);
        latency.set(Duration::ZERO);
        trial.finish().await;
        trial.assert_available(&ALL, began..end, secs(3));
    });
}
