//! One quick test for each mechanism that handles bad links.

use orama_tests::cluster::{Latency, Net, in_private_network};
use orama_tests::{Orama, Subscriber, SubscriberEvent};

use super::*;

/// Runs a test with three members and a worker, where links can be cut. `n1` leads every group.
fn with_worker<F: Future<Output = ()>>(
    args: &[&str],
    test: impl FnOnce(Cluster, Tenant) -> F + Send,
) {
    in_private_network(async |net| {
        if net == Net::Loopback {
            return;
        }
        let args = args.iter().map(ToString::to_string).collect();
        let env = vec![("ORAMA_DATA_GROUPS".into(), "1".into())];
        let mut cluster = start_three_nodes(Options {
            net,
            args,
            env,
            ..Options::default()
        })
        .await;
        cluster.add_worker().await;
        let shop = cluster.node(0).tenant("shop").await;
        let create = "CREATE TABLE seen (kind, id)";
        Database::for_tenant(&shop)
            .exec(create, vec![])
            .await
            .done();
        for group in [0, 1] {
            cluster.make_leader(0, group, 0).await;
        }
        test(cluster, shop).await;
    });
}

async fn can_write(tenant: &Tenant) -> bool {
    let database = Database::for_tenant(tenant);
    let visit = json!({"dmap": "counts", "key": "visits"});
    database
        .exec("INSERT INTO seen VALUES ('row', 0)", vec![])
        .await
        .is_done()
        && tenant
            .json(Method::POST, "/v1/cache/incr", &visit)
            .await
            .status
            == 200
}

fn operator(node: &Node) -> Orama {
    Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", node.admin_token())
}

/// A node that loses a peer tells its subscribers that messages may be missing.
async fn after_gap_notices(subscriber: &mut Subscriber) -> SubscriberEvent {
    loop {
        match subscriber.next().await {
            SubscriberEvent::Dropped(0) => {}
            event => return event,
        }
    }
}

/// A worker that knows of a missing change before the cut counts as behind on its return, and closes its sockets.
/// Members write metadata in the background and links are cut one by one, so only a check after the cut is certain.
async fn isolate_worker_with_all_metadata(cluster: &mut Cluster) {
    let has_all_metadata = async |cluster: &Cluster| {
        let applied = "orama_raft_applied_index{group=\"meta\"}";
        let appended = "orama_raft_last_log_index{group=\"meta\"}";
        cluster.node(3).metric(applied).await >= cluster.node(0).metric(appended).await
    };
    loop {
        until("the worker has all metadata", async || {
            has_all_metadata(cluster).await
        })
        .await;
        cluster.isolate(3);
        if has_all_metadata(cluster).await {
            return;
        }
        cluster.heal();
    }
}

#[test]
fn calls_and_revocations_are_relayed_around_a_cut_link() {
    with_worker(&[], async |mut cluster, shop| {
        let key = new_key(cluster.node(0)).await;
        cluster.cut(0, 1);
        cluster.cut(0, 3);
        for node in 0..4 {
            let is_reported = |status: &ClusterStatus| {
                let reports_both_links =
                    reports_bad_link(status, "n1", "n2") && reports_bad_link(status, "n1", "n4");
                mismatch_unless(
                    reports_both_links && status.silent.is_empty(),
                    "both cut links are reported, and no node is silent",
                )
            };
            cluster.wait_until(node, is_reported).await;
            let via = cluster.node(node).client_for(&shop);
            until("writes succeed", async || can_write(&via).await).await;
            via.deploy(Deploy::new("f", &guests::constant(&node.to_string())))
                .await;
        }
        let shown = operator(cluster.node(2)).run(&["cluster", "status"]).await;
        assert!(
            shown.code == 1 && shown.stdout.contains("n1 <-> n2"),
            "{shown:?}"
        );

        revoke(cluster.node(0), &key).await.expect(200);
        for node in [1, 3] {
            let via = cluster.node(node).client_for(&shop);
            until("the revoked key is rejected", async || {
                status_with(&via, &key).await == 401
            })
            .await;
        }
        cluster.heal();
        let is_healed = |status: &ClusterStatus| {
            mismatch_unless(
                !reports_bad_link(status, "n1", "n2"),
                "the link is healthy again",
            )
        };
        cluster.wait_until(2, is_healed).await;
    });
}

#[test]
fn isolated_node_fails_calls_immediately() {
    with_worker(&[], async |mut cluster, shop| {
        cluster.isolate(0);
        let node = cluster.node(0);
        until("the probe fails", async || {
            probe(node, "/quorumz").await == 503
        })
        .await;
        assert_eq!(probe(node, "/readyz").await, 200);
        let leaderless = async || node.metric("orama_cluster_groups_without_leader").await == 2.0;
        until("both groups are reported as leaderless", leaderless).await;
        let visit = json!({"dmap": "counts", "key": "visits"});
        for (path, body) in [
            ("/v1/rqlite/exec", json!({"sql": "DELETE FROM seen"})),
            (
                "/v1/rqlite/query",
                json!({"sql": "SELECT 1", "level": "linearizable"}),
            ),
            ("/v1/cache/incr", visit.clone()),
            ("/v1/cache/get", visit),
        ] {
            // Expect a response within a second. A call that waited for a leader would take five.
            let fails_at_once = async || {
                let began = Instant::now();
                let reply = shop.json(Method::POST, path, &body).await.expect(503);
                reply.text().contains(r#""retryable":true"#)
                    && began.elapsed() < Duration::from_secs(1)
            };
            until(path, fails_at_once).await;
        }
        cluster.heal();
        until("writes succeed", async || can_write(&shop).await).await;
        until("the probe succeeds", async || {
            probe(cluster.node(0), "/quorumz").await == 200
        })
        .await;
    });
}

#[test]
fn isolated_node_stops_trusting_stale_credentials() {
    with_worker(
        &["--max-credential-staleness", "15s"],
        async |mut cluster, shop| {
            let key = new_key(cluster.node(0)).await;
            let mut subscriber = Subscriber::open(&shop, "news").await;
            cluster.isolate(0);
            let n1_leads_nothing = |status: &ClusterStatus| {
                mismatch_unless(all_leaders_differ_from(status, "n1"), "n1 leads no group")
            };
            cluster.wait_until(1, n1_leads_nothing).await;
            let revoke = ["key", "revoke", &key.id, "--namespace", "shop", "--force"];
            let output = operator(cluster.node(1)).ok(&revoke).await;
            assert!(output.contains("Not confirmed by n1"), "{output}");
            until("the isolated node returns 503", async || {
                status_with(&shop, &key).await == 503
            })
            .await;
            assert_eq!(
                after_gap_notices(&mut subscriber).await,
                SubscriberEvent::Closed(Some(1013))
            );
            cluster.status(0).await;

            cluster.heal();
            let is_rejected = async || {
                let status = status_with(&shop, &key).await;
                assert_ne!(status, 200, "the node trusts the revoked key");
                status == 401
            };
            until("the revoked key is rejected", is_rejected).await;
            until("writes succeed", async || can_write(&shop).await).await;
        },
    );
}

#[test]
fn lossy_node_loses_leadership_and_is_avoided() {
    with_worker(&[], async |mut cluster, shop| {
        // The loss is low enough that no election starts, so the leader must hand over by itself.
        cluster.lossy(0, 15);
        let is_avoided = |status: &ClusterStatus| {
            let is_reported = status.network.unstable == ["n1"];
            mismatch_unless(
                is_reported && all_leaders_differ_from(status, "n1"),
                "n1 is unstable and leads nothing",
            )
        };
        cluster.wait_until(1, is_avoided).await;
        let unstable = async || cluster.node(0).metric("orama_cluster_node_unstable").await == 1.0;
        until("n1 reports itself as unstable", unstable).await;
        let via = cluster.node(3).client_for(&shop);
        until("writes succeed", async || can_write(&via).await).await;
    });
}

#[test]
fn removed_worker_rejoins_without_losing_or_repeating_messages() {
    with_worker(&[], async |mut cluster, shop| {
        let via = cluster.node(3).client_for(&shop);
        let mut subscribers = [
            Subscriber::open(&shop, "news").await,
            Subscriber::open(&via, "news").await,
        ];
        let id = cluster.status(0).await.workers[0].id.clone();
        let expect_message = async |subscriber: &mut Subscriber, text: &str| {
            assert_eq!(
                after_gap_notices(subscriber).await,
                SubscriberEvent::Message(text.into())
            );
        };
        subscribers[1].send("before").await;
        for subscriber in &mut subscribers {
            expect_message(subscriber, "before").await;
        }
        isolate_worker_with_all_metadata(&mut cluster).await;
        let texts = ["from the member", "from the worker"];
        let is_removed = |status: &ClusterStatus| {
            mismatch_unless(status.workers.is_empty(), "the worker is removed")
        };
        cluster.wait_until(0, is_removed).await;
        for (subscriber, text) in subscribers.iter_mut().zip(texts) {
            subscriber.send(text).await;
            expect_message(subscriber, text).await;
        }
        cluster.heal();
        for (subscriber, text) in subscribers.iter_mut().zip(texts.into_iter().rev()) {
            expect_message(subscriber, text).await;
        }
        assert_eq!(cluster.status(0).await.workers[0].id, id);
        shop.deploy(Deploy::new("f", &guests::constant("1"))).await;
        until("the worker serves the new function", async || {
            via.invoke("f", "").await.status == 200
        })
        .await;
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn distant_nodes_keep_their_leaders_with_a_longer_heartbeat() {
    let latency = Latency::default();
    let args = vec!["--raft-heartbeat".into(), "750ms".into()];
    let cluster = start_three_nodes(Options {
        args,
        latency: Some(latency.clone()),
        ..Options::default()
    })
    .await;
    let shop = cluster.node(0).tenant("shop").await;
    let database = Database::for_tenant(&shop);
    database
        .exec("CREATE TABLE seen (kind, id)", vec![])
        .await
        .done();
    let meta_term = async || cluster.status(0).await.groups[0].term;
    let term = meta_term().await;
    latency.set(Duration::from_millis(150));
    for node in 0..3 {
        let via = cluster.node(node).client_for(&shop);
        until("writes succeed", async || can_write(&via).await).await;
        // Weak reads must work, although the leader's lease often expires between heartbeats at this latency.
        let database = Database::for_tenant(&via);
        let count = "SELECT count(*) FROM seen";
        assert!(database.value_at("weak", count, vec![]).await.as_u64() > Some(node as u64));
    }
    assert_eq!(meta_term().await, term);
}
