//! Simulates clusters of buckets on a clock of whole milliseconds, and tests slots, reports and series.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use orama_cluster::NamespaceEntry;
use orama_proto::quotas::{LimitValue, NamespaceLimits, Quota};
use orama_proto::sealed::WrappedKey;
use orama_proto::{NodeId, Timestamp, record};

use super::bucket::Bucket;
use super::gossip::{PAUSE_PER_PEER, REPORT_INTERVAL, REPORT_VERSION, Report, Usage};
use super::*;

fn quota(limit: Limit, text: &str) -> Quota {
    match limit.parse(text).unwrap() {
        LimitValue::Limited(quota) => quota,
        LimitValue::Unlimited => unreachable!(),
    }
}

struct Node {
    bucket: Bucket,
    is_urgent: bool,
    reported: Instant,
}

/// Nodes that report by the rules of `gossip.rs`.
struct Simulation {
    nodes: Vec<Node>,
    now: Instant,
    latency: Duration,
    /// Reports on their way: arrival, sender and use.
    reports: VecDeque<(Instant, usize, i64)>,
    /// A node that neither sends nor receives.
    isolated: Option<usize>,
    rejected: u64,
}

impl Simulation {
    fn new(nodes: usize, rate: &str, latency_ms: u64) -> Self {
        let now = Instant::now();
        let node = |_| Node {
            bucket: Bucket::new(quota(Limit::Requests, rate), now),
            is_urgent: false,
            reported: now,
        };
        Self {
            nodes: (0..nodes).map(node).collect(),
            now,
            latency: Duration::from_millis(latency_ms),
            reports: VecDeque::new(),
            isolated: None,
            rejected: 0,
        }
    }

    /// Returns the admitted requests of each second. `load` gives the requests to a node in a millisecond.
    fn run(&mut self, seconds: u64, load: impl Fn(usize, u64) -> u64) -> Vec<u64> {
        let second = |second| {
            (0..1000)
                .map(|ms| self.step(second * 1000 + ms, &load))
                .sum()
        };
        (0..seconds).map(second).collect()
    }

    fn step(&mut self, millis: u64, load: &impl Fn(usize, u64) -> u64) -> u64 {
        self.now += Duration::from_millis(1);
        let now = self.now;
        let mut admitted = 0;
        while let Some((_, from, spent)) = self.reports.pop_front_if(|report| report.0 <= now) {
            for (to, node) in self.nodes.iter_mut().enumerate() {
                if to != from && ![Some(from), Some(to)].contains(&self.isolated) {
                    node.bucket.spent_by_peer(spent, now);
                }
            }
        }
        let pause = PAUSE_PER_PEER * u32::try_from(self.nodes.len() - 1).unwrap();
        for (index, node) in self.nodes.iter_mut().enumerate() {
            for _ in 0..load(index, millis) {
                if node.bucket.wait(1, now).is_some() {
                    self.rejected += 1;
                } else {
                    node.is_urgent |= node.bucket.spend(1, now);
                    admitted += 1;
                }
            }
            let report_interval = if node.is_urgent {
                pause
            } else {
                REPORT_INTERVAL
            };
            if now - node.reported >= report_interval {
                node.is_urgent = false;
                node.reported = now;
                let spent = node.bucket.take_unreported();
                self.reports.push_back((now + self.latency, index, spent));
            }
        }
        admitted
    }
}

#[track_caller]
fn assert_each_within(admitted: &[u64], range: RangeInclusive<u64>) {
    assert!(admitted.iter().all(|n| range.contains(n)), "{admitted:?}");
}

#[test]
fn three_nodes_enforce_a_rate_for_any_load_distribution() {
    let loads: [fn(usize, u64) -> u64; 5] = [
        |node, _| u64::from(node == 0),
        |_, _| 1,
        |node, ms| u64::from(ms.is_multiple_of([1, 10, 50][node])),
        // The load moves to the next node every 700 ms.
        |node, ms| u64::from(ms / 700 % 3 == node as u64),
        // The load alternates between one node and all nodes.
        |node, ms| u64::from(node == 1 || ms / 2500 % 2 == 1),
    ];
    for latency_ms in [1, 10] {
        for load in loads {
            let admitted = Simulation::new(3, "300/s", latency_ms).run(12, load);
            // In the first second, every node spends from a full bucket until the first reports arrive.
            assert_each_within(&admitted[..1], 300..=360);
            assert_each_within(&admitted[1..], 270..=330);
        }
    }
}

#[test]
fn average_rate_holds_with_slow_reports_or_many_nodes() {
    for (nodes, latency_ms) in [(3, 200), (20, 1)] {
        let mut cluster = Simulation::new(nodes, "300/s", latency_ms);
        cluster.run(10, |_, _| 1);
        let admitted: u64 = cluster.run(30, |_, _| 1).iter().sum();
        assert_each_within(&[admitted / 30], 270..=330);
    }
}

#[test]
fn five_nodes_enforce_low_rates() {
    for (rate, burst, in_two_minutes) in [("1/s", 1, 120), ("10/min", 10, 20)] {
        let round_robin = |node, ms| u64::from(ms % 100 == 20 * node as u64);
        let admitted = Simulation::new(5, rate, 1).run(120, round_robin);
        assert_eq!(admitted[0], burst, "{rate}");
        assert_each_within(
            &[admitted.iter().sum()],
            in_two_minutes..=in_two_minutes + burst,
        );
        // Each node may spend the same last token.
        let simultaneous = Simulation::new(5, rate, 1).run(120, |_, ms| u64::from(ms % 100 == 0));
        assert_each_within(
            &[simultaneous.iter().sum()],
            in_two_minutes..=in_two_minutes + burst + 4,
        );
    }
}

#[test]
fn nothing_is_rejected_under_the_limit() {
    type Load = fn(usize, u64) -> u64;
    let loads: [(&str, Load); 5] = [
        ("300/s", |node, ms| u64::from(node == 2 && ms % 4 == 0)),
        ("300/s", |_, ms| u64::from(ms % 20 == 0)),
        // A batch each second, to another node each time.
        ("300/s", |node, ms| {
            270 * u64::from(ms % 5000 == 1000 * node as u64)
        }),
        ("1/s", |node, ms| u64::from(ms % 6000 == 1200 * node as u64)),
        ("10/min", |node, ms| 9 * u64::from(node == 4 && ms == 0)),
    ];
    for (rate, load) in loads {
        let mut cluster = Simulation::new(5, rate, 10);
        assert!(cluster.run(15, load).iter().sum::<u64>() > 0);
        assert_eq!(cluster.rejected, 0, "{rate}");
    }
}

#[test]
fn each_side_of_a_partition_admits_the_limit_and_no_debt_remains() {
    let mut cluster = Simulation::new(3, "300/s", 1);
    cluster.run(3, |_, _| 1);
    cluster.isolated = Some(0);
    assert_each_within(&cluster.run(5, |_, _| 1), 540..=660);
    cluster.isolated = None;
    assert_each_within(&cluster.run(5, |_, _| 1), 270..=330);
}

#[test]
fn debt_is_paid_before_more_is_admitted_and_is_bounded() {
    let start = Instant::now();
    let after = |millis| start + Duration::from_millis(millis);
    let mut bucket = Bucket::new(quota(Limit::Cpu, "100ms/s"), start);
    bucket.spend(600_000, start);
    assert_eq!(bucket.wait(1, start).unwrap().as_secs(), 5);
    assert!(bucket.wait(1, after(4_990)).is_some());
    assert_eq!(bucket.wait(1, after(5_010)), None);
    bucket.spent_by_peer(i64::MAX, after(6_000));
    assert_eq!(bucket.wait(1, after(6_000)).unwrap().as_secs(), 60);
}

fn limited(name: &str, limits: &str) -> LimitedNamespace {
    let entry = NamespaceEntry {
        name: Namespace::parse(name).unwrap(),
        data_key: WrappedKey {
            master_key_id: String::new(),
            nonce: Vec::new(),
            ciphertext: Vec::new(),
        },
        created_at: Timestamp(1),
    };
    LimitedNamespace {
        entry: Arc::new(entry),
        limits: NamespaceLimits::read(limits.as_bytes()),
        suspended: false,
    }
}

fn usage(running: u64) -> Usage {
    Usage {
        namespace: Namespace::parse("shop").unwrap(),
        spent: [1, 2, 3, 4],
        running,
    }
}

#[test]
fn slots_of_a_peer_count_until_a_newer_report_or_their_expiry() {
    let quotas = Quotas::default();
    quotas
        .0
        .rebuild(None, vec![limited("shop", r#"{"concurrency":"3"}"#)]);
    let shop = quotas.tenant("shop").unwrap();
    let now = Instant::now();
    let can_start = |now| shop.try_start(now).unwrap().is_some();
    let local_slot = shop.try_start(now).unwrap();
    shop.used_by_peer(NodeId(2), 8, &usage(2), now);
    assert!(!can_start(now));
    shop.used_by_peer(NodeId(2), 7, &usage(0), now);
    assert!(!can_start(now), "an older report arrived late");
    shop.used_by_peer(NodeId(2), 9, &usage(1), now);
    assert!(can_start(now));
    shop.used_by_peer(NodeId(3), 1, &usage(1), now);
    assert!(!can_start(now));
    assert!(can_start(now + Duration::from_secs(3)));

    let reported = || shop.take_usage().map(|usage| usage.running);
    assert_eq!([reported(), reported()], [Some(1), Some(1)]);
    drop(local_slot);
    assert_eq!([reported(), reported()], [Some(0), None]);
}

#[tokio::test]
async fn function_waits_for_the_message_limit_until_its_deadline() {
    let quotas = Quotas::default();
    let limits = [
        ("shop", r#"{"messages":"20/s"}"#),
        ("blog", r#"{"messages":"1/h"}"#),
    ];
    quotas.0.rebuild(
        None,
        limits.map(|(name, limits)| limited(name, limits)).into(),
    );
    let began = Instant::now();
    let minute = Duration::from_secs(60);
    quotas.admit_messages("shop", 20).unwrap();
    quotas
        .await_messages("shop", 2, began + minute)
        .await
        .unwrap();
    assert!(began.elapsed() >= Duration::from_millis(99));
    quotas.admit_messages("blog", 1).unwrap();
    let late = quotas.await_messages("blog", 1, began + minute).await;
    assert!(late.unwrap_err().message.contains("messages limit of 1/h"));
}

#[tokio::test]
async fn a_namespace_is_out_of_time_over_its_cpu_or_sql_limit() {
    for limit in [Limit::Cpu, Limit::Sql] {
        let quotas = Quotas::default();
        let limits = r#"{"cpu":"1s/h","sql":"1s/h","concurrency":"1"}"#;
        quotas.0.rebuild(None, vec![limited("shop", limits)]);
        let _running = quotas.try_start_invocation("shop").unwrap();
        assert!(!quotas.is_out_of_time("shop"));
        // The message of a socket pair needs no slot.
        quotas.await_pair_message("shop").await.unwrap();
        assert_eq!(quotas.time_pause("shop"), None);
        quotas.tenant("shop").unwrap().charge(limit, 10_000_000_000);
        assert!(quotas.is_out_of_time("shop"));
        assert!(!quotas.is_out_of_time("blog"));
        assert!(quotas.time_pause("shop").is_some());
        let rejected = quotas.await_pair_message("shop").await.unwrap_err();
        assert!(rejected.message.contains(&format!("{limit} limit")));
        quotas.await_pair_message("blog").await.unwrap();
    }
}

#[test]
fn the_reserve_for_management_is_bounded() {
    let quotas = Quotas::default();
    quotas
        .0
        .rebuild(None, vec![limited("shop", r#"{"requests":"1/h"}"#)]);
    let admitted = |is_management| {
        (0..1000)
            .filter(|_| quotas.admit_request("shop", is_management).is_ok())
            .count()
    };
    assert_eq!(admitted(false), 1);
    assert!((300..=315).contains(&admitted(true)));
}

#[test]
fn only_the_namespaces_nearest_to_a_limit_have_series() {
    let quotas = Quotas::default();
    let registry = Registry::new();
    metrics::register(&quotas.0, &registry).unwrap();
    let tenants = (100..300).map(|n| limited(&format!("n{n}"), r#"{"requests":"10/h"}"#));
    quotas.0.rebuild(None, tenants.collect());
    quotas.admit_request("n299", false).unwrap();
    let families = registry.gather();
    assert_eq!(families.len(), 3);
    for family in families {
        assert_eq!(family.get_metric().len(), metrics::NAMESPACES_MAX);
        assert!(format!("{family:?}").contains("n299"));
    }
}

#[test]
fn report_wire_format_is_stable() {
    let report = Report {
        sequence: 7,
        usage: vec![usage(5)],
    };
    let bytes = b"\x01\x07\x01\x04shop\x02\x04\x06\x08\x05";
    assert_eq!(record::encode(REPORT_VERSION, &report).unwrap(), bytes);
    assert_eq!(
        record::decode::<Report>(REPORT_VERSION, bytes).unwrap(),
        report
    );
}
