//! Tests of `orama cluster leave`: which node it waits for, and what happens when the gateway stops responding.

use super::*;
use crate::args::GlobalArgs;
use crate::files::Home;
use crate::output::Output;
use crate::scripted::ScriptedGateway;
use crate::target::Variables;

const QUICK: Timings = Timings {
    poll_interval: Duration::from_millis(5),
    unresponsive_timeout: Duration::from_millis(20),
    total_timeout: Duration::from_secs(30),
};

fn status(answered_by: &str, nodes: &[(&str, &str)]) -> ClusterStatus {
    let node = |(id, name): &(&str, &str)| ClusterNode {
        id: (*id).into(),
        name: (*name).into(),
        addresses: Vec::new(),
        role: "voter".into(),
        state: "leaving".into(),
        version: String::new(),
        zone: None,
        machine: None,
        load: None,
        free_bytes: None,
        clock_ahead_ms: None,
        needed_bytes: None,
        metadata_differ: false,
        fault: None,
        erasure_overdue: Vec::new(),
        waiting_for: Vec::new(),
        only_copy_of: Vec::new(),
        damaged: Vec::new(),
        lost_files: Vec::new(),
        lacks_master_key: false,
    };
    ClusterStatus {
        diverged: Vec::new(),
        answered_by: answered_by.into(),
        nodes: nodes.iter().map(node).collect(),
        ..ClusterStatus::default()
    }
}

fn response(id: &str, answered_by: &str) -> String {
    serde_json::to_string(&LeaveResponse {
        message: "is leaving".into(),
        id: id.into(),
        gone: false,
        answered_by: answered_by.into(),
        ..LeaveResponse::default()
    })
    .unwrap()
}

/// Runs the command against a server that responds to the leave request, returns these statuses, and then stops. The
/// command already polls the status while its request is in progress.
async fn run_leave(
    node: &str,
    leave_response: (u16, String),
    statuses: Vec<(u16, String)>,
) -> Result<(), CliError> {
    let server = ScriptedGateway::with_reads(vec![leave_response], statuses).await;
    let dir = tempfile::tempdir().unwrap();
    let mut app = App {
        home: Home::at(dir.path()),
        vars: Variables::default(),
        global: GlobalArgs::default(),
        out: Output::to(false, std::io::sink(), std::io::sink()),
    };
    let url = reqwest::Url::parse(&server.url).unwrap();
    let client = Client::new(url, None).unwrap();
    leave(&mut app, &client, node, false, &QUICK).await
}

/// Enough responses that the server does not stop during a test.
const MANY_RESPONSES: usize = 10_000;

fn json(status: &ClusterStatus) -> (u16, String) {
    (200, serde_json::to_string(status).unwrap())
}

#[test]
fn id_prefix_must_be_long_enough_and_unique() {
    let status = status(
        "n1",
        &[
            ("b1c2d3d3d3d3d3d3", "n1"),
            ("b1c2ffffffffffff", "n2"),
            ("aaaa000000000000", "b1c2d"),
        ],
    );
    let found = |name_or_id| find(&status, name_or_id).map(|n| n.id.as_str());
    assert_eq!(found("n2"), Some("b1c2ffffffffffff"));
    assert_eq!(found("b1c2ffffffffffff"), Some("b1c2ffffffffffff"));
    assert_eq!(found("b1c2f"), Some("b1c2ffffffffffff"));
    // A name takes precedence over an id prefix.
    assert_eq!(found("b1c2d"), Some("aaaa000000000000"));
    for unknown in ["b1", "b1c", "b1c2", "", "n3", "aaa"] {
        assert_eq!(found(unknown), None, "{unknown}");
    }
}

#[tokio::test]
async fn leave_ignores_another_node_with_a_similar_id() {
    // n2 has left by the first poll, and "b1c2" is also an id prefix of a remaining node.
    let others = status("n1", &[("b1c2ffffffffffff", "n1")]);
    let leave_response = (202, response("b1c2000000000000", "b1c2ffffffffffff"));
    run_leave("b1c2", leave_response, vec![json(&others); MANY_RESPONSES])
        .await
        .unwrap();
    // Likewise a node that took over the name.
    let renamed = status("n1", &[("cccc000000000000", "n2")]);
    let leave_response = (202, response("bbbb000000000000", "aaaa000000000000"));
    run_leave("n2", leave_response, vec![json(&renamed); MANY_RESPONSES])
        .await
        .unwrap();
}

#[tokio::test]
async fn leave_succeeds_if_the_leaving_gateway_stops() {
    let from_leaving_node = response("bbbb000000000000", "bbbb000000000000");
    run_leave("n2", (202, from_leaving_node), vec![])
        .await
        .unwrap();
}

#[tokio::test]
async fn leave_fails_if_another_gateway_stops() {
    let from_other_node = response("bbbb000000000000", "aaaa000000000000");
    let error = run_leave("n2", (202, from_other_node), vec![])
        .await
        .unwrap_err();
    assert!(
        error
            .to_string()
            .contains("is still leaving. Check on another node"),
        "{error}"
    );
}
