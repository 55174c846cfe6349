//! Command-level tests of `orama cluster`.

use crate::error::Exit;
use crate::harness::run;
use crate::scripted::ScriptedGateway;

/// The status of a two-node cluster whose second node has the given state.
fn cluster(second: &str) -> String {
    serde_json::json!({
        "cluster_id": "00112233445566778899aabbccddeeff",
        "epoch": 9,
        "answered_by": "n1",
        "nodes": [
            {"id": "aaaaaaaaaaaaaaaa", "name": "n1", "addresses": ["/ip4/10.0.0.1/tcp/4001"],
             "role": "leader", "state": "active", "version": "0.1.0",
             "load": {"running": 3, "queued": 1, "capacity": 64, "latency_us": 100, "closed": false}},
            {"id": "bbbbbbbbbbbbbbbb", "name": "n2", "addresses": ["/ip4/10.0.0.2/tcp/4001", "/ip6/::2/tcp/4001"],
             "role": "voter", "state": second, "version": "0.1.0"},
        ],
        "groups": [
            {"id": 0, "name": "meta", "leader": "aaaaaaaaaaaaaaaa", "term": 4, "last": 120, "applied": 120,
             "voters": ["bbbbbbbbbbbbbbbb", "aaaaaaaaaaaaaaaa"], "learners": []},
            {"id": 1, "name": "data-1", "leader": null, "term": 2, "last": 10, "applied": 7,
             "voters": ["aaaaaaaaaaaaaaaa"], "learners": ["bbbbbbbbbbbbbbbb"]},
        ],
        "silent": [],
        "network": orama_proto::api::NetworkProblems::default(),
    })
    .to_string()
}

#[tokio::test]
async fn status_prints_a_summary_and_node_and_group_tables() {
    let unhealthy = cluster("unreachable");
    let server =
        ScriptedGateway::start(vec![(200, unhealthy.clone()), (200, unhealthy.clone())]).await;
    let outcome = run(&server.url, &["cluster", "status"]).await;
    let error = outcome.result.unwrap_err();
    assert_eq!(error.exit(), Some(Exit::Error));
    assert_eq!(
        error.to_string(),
        "the cluster is unhealthy: the metadata has no leader, so nothing can be deployed or changed; \
         1 data groups also have no leader"
    );
    assert_eq!(
        outcome.out,
        "\
PROBLEM: the metadata has no leader, so nothing can be deployed or changed; 1 data groups also have no leader.
Also: 1 of 2 nodes respond: n2 cannot be reached.

NAME  ROLE    STATE        RUNNING/QUEUED  VERSION  ADDRESS                    ID
n1    leader  active       3/1             0.1.0    /ip4/10.0.0.1/tcp/4001     aaaaaaaa
n2    voter   UNREACHABLE  -               0.1.0    /ip4/10.0.0.2/tcp/4001 +1  bbbbbbbb

GROUP   LEADER  TERM  APPLIED/LAST  VOTERS    LEARNERS
meta    n1      4     120/120       n1 n2(!)  -
data-1  NONE    2     7/10 (-3)     n1        n2(!)

Cluster 00112233, epoch 9, reported by n1.
"
    );
    assert!(server.requests()[0].starts_with("GET /v1/admin/cluster "));
    assert!(server.requests()[0].contains("Bearer operator"));
    // --json prints the body and has the same exit code.
    let outcome = run(&server.url, &["cluster", "status", "--json"]).await;
    assert_eq!(outcome.out, format!("{unhealthy}\n"));
    assert_eq!(outcome.result.unwrap_err().exit(), Some(Exit::Error));
}

#[tokio::test]
async fn healthy_cluster_exits_with_0() {
    let healthy = cluster("active").replace("\"leader\":null", "\"leader\":\"bbbbbbbbbbbbbbbb\"");
    let server = ScriptedGateway::start(vec![(200, healthy)]).await;
    let outcome = run(&server.url, &["cluster", "status"]).await;
    outcome.result.unwrap();
    assert!(
        outcome
            .out
            .starts_with("2 of 2 nodes respond; every group has a leader.\n"),
        "{}",
        outcome.out
    );
}

#[tokio::test]
async fn wait_returns_once_the_cluster_is_healthy() {
    let healthy = cluster("active").replace("\"leader\":null", "\"leader\":\"bbbbbbbbbbbbbbbb\"");
    let forming = r#"{"ok":false,"error":{"code":"SERVICE_UNAVAILABLE","message":"looks for its cluster","retryable":true}}"#;
    let responses = vec![
        (503, forming.into()),
        (200, cluster("active")),
        (200, healthy),
    ];
    let server = ScriptedGateway::start(responses).await;
    let outcome = run(&server.url, &["cluster", "status", "--wait"]).await;
    outcome.result.unwrap();
    assert!(
        outcome.out.starts_with("2 of 2 nodes respond"),
        "{}",
        outcome.out
    );
    let lines: Vec<&str> = outcome.err.lines().collect();
    assert_eq!(lines.len(), 2, "{lines:?}");
    assert!(lines[0].contains("looks for its cluster"), "{lines:?}");
    assert_eq!(lines[1], "Waiting: group data-1 has no leader");
}

#[tokio::test]
async fn wait_times_out() {
    // A socket that does not listen refuses connections, and keeps other tests off its port.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let url = format!("http://{}", socket.local_addr().unwrap());
    let outcome = run(&url, &["cluster", "status", "--wait=700ms"]).await;
    let error = outcome.result.unwrap_err();
    assert_eq!(error.exit(), Some(Exit::Unavailable));
    assert!(error.to_string().contains("(waited 700ms)"), "{error}");
    // A cluster that stays unhealthy is reported as without --wait.
    let unhealthy = ScriptedGateway::start(vec![(200, cluster("unreachable"))]).await;
    let outcome = run(&unhealthy.url, &["cluster", "status", "--wait=100ms"]).await;
    assert_eq!(outcome.result.unwrap_err().exit(), Some(Exit::Error));
    assert!(outcome.out.starts_with("PROBLEM: "), "{}", outcome.out);
    // An authentication error is not retried.
    let rejected = r#"{"ok":false,"error":{"code":"UNAUTHORIZED","message":"no"}}"#;
    let server = ScriptedGateway::start(vec![(401, rejected.into())]).await;
    let outcome = run(&server.url, &["cluster", "status", "--wait"]).await;
    assert_eq!(outcome.result.unwrap_err().exit(), Some(Exit::Auth));
}

fn leaving(gone: bool) -> String {
    let body = serde_json::json!({
        "message": "is leaving", "id": "bbbbbbbbbbbbbbbb", "gone": gone, "answered_by": "aaaaaaaaaaaaaaaa",
    });
    body.to_string()
}

#[tokio::test]
async fn operations_on_the_cluster_name_node_and_group() {
    let message = |text: &str| (200, format!(r#"{{"message":"{text}"}}"#));
    let server = ScriptedGateway::start(vec![
        message("draining"),
        message("active"),
        message("n2 leads"),
        (200, leaving(true)),
    ])
    .await;
    let outcome = run(&server.url, &["cluster", "drain", "n2"]).await;
    outcome.result.unwrap();
    assert_eq!(outcome.out, "draining\n");
    run(&server.url, &["cluster", "drain", "n2", "--undo"])
        .await
        .result
        .unwrap();
    run(&server.url, &["cluster", "transfer", "data-1", "n2"])
        .await
        .result
        .unwrap();
    let outcome = run(&server.url, &["cluster", "leave", "n2", "--yes"]).await;
    outcome.result.unwrap();
    assert_eq!(outcome.out, "Node \"n2\" has left the cluster.\n");
    let requests = server.requests();
    assert!(requests[0].starts_with("POST /v1/admin/cluster/nodes/n2/drain "));
    assert!(requests[0].ends_with(r#"{"undo":false}"#));
    assert!(requests[1].ends_with(r#"{"undo":true}"#));
    assert!(requests[2].starts_with("POST /v1/admin/cluster/groups/data-1/transfer "));
    assert!(requests[2].ends_with(r#"{"node":"n2"}"#));
    assert!(requests[3].starts_with("POST /v1/admin/cluster/nodes/n2/leave "));
}

#[tokio::test]
async fn leave_polls_until_the_node_is_removed() {
    // Another node has taken over the name, so the command must track the id.
    let replaced = cluster("active").replace("bbbbbbbbbbbbbbbb", "cccccccccccccccc");
    let server = ScriptedGateway::start(vec![
        (202, leaving(false)),
        (200, cluster("leaving")),
        (200, replaced),
    ])
    .await;
    let outcome = run(&server.url, &["cluster", "leave", "n2", "--yes"]).await;
    outcome.result.unwrap();
    assert_eq!(
        outcome.err,
        "The invocation logs and the point-in-time history of \"n2\" are not handed over. Other replicas keep their \
         own history.\n\
         n2 is leaving: it still holds 2 group(s) (meta and data-1) and leads 0\n"
    );
    assert_eq!(outcome.out, "Node \"n2\" has left the cluster.\n");
}
