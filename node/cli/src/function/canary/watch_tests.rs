//! Watches against a mock gateway that is unavailable or has incomplete counters.

use clap::Parser;

use super::*;
use crate::args::Cli;
use crate::files::Home;
use crate::scripted::ScriptedGateway;

fn status(requests: u64, clients: u64, silent: &[&str]) -> (u16, String) {
    let traffic = |requests: u64, clients: u64| json!({"requests": requests, "errors": 0, "clients": clients, "failed_clients": 0});
    let status = json!({
        "percent": 10, "started_at": "2026-01-31T09:00:00Z", "stable_version": 1, "canary_version": 2,
        "stable": traffic(900, 900), "canary": traffic(requests, clients), "silent": silent,
    });
    (200, status.to_string())
}

/// Runs the final check, which must use all responses.
async fn final_check(responses: Vec<(u16, String)>) -> Result<(), String> {
    let count = responses.len();
    let gateway = ScriptedGateway::start(responses).await;
    let client = Client::new(gateway.url.parse().unwrap(), None).unwrap();
    let home = tempfile::tempdir().unwrap();
    let global = Cli::parse_from(["orama", "deploy"]).global;
    let (mut app, ..) = crate::harness::app(Home::at(home.path()), global);
    let result = observe(&mut app, &client, &["shop@2".into()], Duration::ZERO).await;
    assert_eq!(gateway.requests().len(), count, "{result:?}");
    result.map_err(|error| error.to_string())
}

#[tokio::test]
async fn a_promotion_needs_enough_requests_and_clients() {
    final_check(vec![status(100, 20, &[])]).await.unwrap();
    for (requests, clients) in [(99, 99), (10_000, 19)] {
        let result = final_check(vec![status(requests, clients, &[])]).await;
        assert!(result.unwrap_err().contains("too little traffic"));
    }
}

#[tokio::test]
async fn a_canary_whose_clients_give_up_is_not_promoted() {
    let mut body: serde_json::Value = serde_json::from_str(&status(100, 100, &[]).1).unwrap();
    body["canary"]["abandoned"] = json!(50);
    body["canary"]["abandoning_clients"] = json!(50);
    let result = final_check(vec![(200, body.to_string())]).await;
    assert!(result.unwrap_err().contains("far more clients give up"));
}

#[tokio::test]
async fn a_promotion_needs_the_counters_of_all_nodes() {
    let recovers = vec![
        (503, String::new()),
        status(5, 5, &["b"]),
        status(100, 20, &[]),
    ];
    final_check(recovers).await.unwrap();
    let result = final_check(vec![status(100, 20, &["b"]); ATTEMPTS as usize]).await;
    assert!(result.unwrap_err().contains("no response from b"));
}

#[tokio::test]
async fn an_abort_is_retried_only_while_the_gateway_is_unavailable() {
    let responses = [503, 502, 409, 200].map(|status| (status, String::new()));
    let gateway = ScriptedGateway::start(responses.into()).await;
    let client = Client::new(gateway.url.parse().unwrap(), None).unwrap();
    let error = end(&client, "shop@2", "abort").await.unwrap_err();
    assert!(error.to_string().contains("(409)"), "{error}");
}
