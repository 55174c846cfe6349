//! The rate limit of a function holds for the whole cluster.

use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::{Deploy, Node, guests, http_client};
use serde_json::json;

const FALLBACKS: &str = "orama_rate_limit_fallbacks_total";

fn two_a_day() -> Deploy {
    let limit = json!({"per_ip": {"requests": 2, "window_seconds": 86_400}});
    let deploy = Deploy::new("signup", &guests::constant("7")).public();
    deploy.metadata("rate_limit", limit)
}

/// Sends a request of one client to each node in turn, and returns how many were admitted.
async fn admitted(http: &reqwest::Client, nodes: &[&Node], client: u32) -> u32 {
    let mut admitted = 0;
    for node in nodes {
        let request = http
            .post(format!("{}/v1/invoke/shop/signup", node.url()))
            .header("x-forwarded-for", format!("192.0.2.{client}"));
        match request.send().await.unwrap().status().as_u16() {
            200 => admitted += 1,
            status => assert_eq!(status, 429),
        }
    }
    admitted
}

/// Counts a node's mesh calls to rate-limit counter owners, filtered by a prefix of the outcome label.
async fn calls(node: &Node, outcome: &str) -> f64 {
    let metrics = node.metrics_text().await;
    let outcome = format!("outcome=\"{outcome}");
    let lines = metrics.lines().filter(|line| {
        line.starts_with("orama_mesh_calls_total{")
            && line.contains("\"rate_limit\"")
            && line.contains(&outcome)
    });
    let values: Vec<f64> = lines
        .map(|line| line.rsplit(' ').next().unwrap().parse().unwrap())
        .collect();
    assert!(!values.is_empty(), "no calls with {outcome}");
    values.iter().sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_share_counters_and_fall_back_to_local_counts_if_the_owner_hangs() {
    let options = Options {
        env: vec![("ORAMA_TRUSTED_PROXIES".into(), "127.0.0.0/8".into())],
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    let expected = Convergence {
        members: 3,
        voters: 3,
    };
    cluster.converged(expected).await;
    cluster.add_worker().await;
    let shop = cluster.node(0).tenant("shop").await;
    shop.deploy(two_a_day()).await;
    let http = http_client();
    let nodes = [0, 1, 2, 3].map(|i| cluster.node(i));

    // On a busy machine, a counter's owner can time out. Check only clients for which no node counted locally.
    let mut checked = 0;
    let mut fallbacks = 0.0;
    let mut client = 0;
    while checked < 4 {
        client += 1;
        assert!(client < 100, "the owners do not respond");
        let admitted = admitted(&http, &nodes.repeat(2), client).await;
        let before = std::mem::take(&mut fallbacks);
        for node in nodes {
            fallbacks += node.metric(FALLBACKS).await;
        }
        if fallbacks == before {
            assert_eq!(admitted, 2, "client {client}");
            checked += 1;
        }
    }
    // The worker owns no counter, but rejects a known client without calling the owner.
    let [member, _, hanging, worker] = nodes;
    let before = calls(worker, "").await;
    assert_eq!(admitted(&http, &[worker; 5], client).await, 0);
    assert_eq!(calls(worker, "").await, before);

    let fallbacks = member.metric(FALLBACKS).await;
    hanging.pause();
    for client in 100..140 {
        let admitted = admitted(&http, &[member; 3], client).await;
        assert_eq!(admitted, 2, "client {client}");
    }
    let fallbacks = member.metric(FALLBACKS).await - fallbacks;
    let timeouts = calls(member, "deadline").await;
    hanging.resume();
    assert!(timeouts < fallbacks, "{timeouts} of {fallbacks}");
}
