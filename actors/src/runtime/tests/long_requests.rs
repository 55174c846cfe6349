//! The limits of requests that may pass their timeout, which is one second here.

use std::time::{Duration, Instant};

use futures::future::join_all;
use orama_proto::manifest::Manifest;
use rustix::time::{ClockId, clock_gettime};

use super::*;
use crate::runtime::{
    Connections, GuestError, HttpExchange, LongRequestLimit, LongRequests, socket_pair,
};

const TIMEOUT: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);

fn long_call(node: &Node, max_duration: Duration, is_served: bool) -> Call {
    let manifest = Manifest::parse("name: f\ntimeout: 1\nlong_requests: true").unwrap();
    let registry = prometheus::Registry::new();
    let rules = LongRequests::new(max_duration, move |_| is_served.then_some(1), &registry);
    Call {
        function: Arc::new(version(manifest.spec)),
        long_requests: Some(rules.unwrap()),
        connections: Connections::register(8, &registry).ok(),
        ..node.call(b"")
    }
}

fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap()
}

#[tokio::test]
async fn a_waiting_guest_lasts_until_the_nodes_limit_or_its_functions_removal() {
    let node = Node::new();
    let short = node.prepare(&sleeper(1_500)).await;
    let endless = node.prepare(&sleeper(3_000_000)).await;
    let run = |module, max_duration, is_served| {
        let call = long_call(&node, max_duration, is_served);
        node.runtime.run(module, call)
    };
    let (finished, limited, limit_below_timeout, withdrawn) = tokio::join!(
        run(&short, HOUR, true),
        run(&endless, 2 * TIMEOUT, true),
        run(&endless, Duration::ZERO, true),
        run(&endless, HOUR, false),
    );
    assert_eq!(finished.result, Ok(Bytes::new()));
    for (outcome, limit, at_least) in [
        (limited, LongRequestLimit::Total(2 * TIMEOUT), 2 * TIMEOUT),
        (
            limit_below_timeout,
            LongRequestLimit::Total(TIMEOUT),
            TIMEOUT,
        ),
        (withdrawn, LongRequestLimit::Withdrawn, TIMEOUT),
    ] {
        assert_eq!(outcome.result, Err(GuestError::LongRequest(limit)));
        assert!(
            outcome.duration + Duration::from_millis(5) >= at_least,
            "{outcome:?}"
        );
    }
}

#[tokio::test]
async fn guests_that_share_a_thread_each_get_their_timeout_in_cpu_time() {
    let node = Node::new();
    let spin = node.prepare(LOOP).await;
    let before = thread_cpu_time();
    let runs = [(); 2].map(|()| node.runtime.run(&spin, long_call(&node, HOUR, true)));
    for outcome in join_all(runs).await {
        let limit = LongRequestLimit::CpuTime(TIMEOUT);
        assert_eq!(outcome.result, Err(GuestError::LongRequest(limit)));
    }
    let used = thread_cpu_time() - before;
    assert!((2 * TIMEOUT..3 * TIMEOUT).contains(&used), "{used:?}");
}

#[tokio::test]
async fn an_upgrade_passes_its_timeout_only_while_its_guest_serves_a_socket() {
    let node = Node::new();
    let sleeping = node.prepare(&sleeper(1_500)).await;
    let run = async |accepts: bool| {
        let http = HttpExchange::upgrade(None);
        let (client, server) = socket_pair("shop");
        let _accepted = accepts.then(|| http.accept_socket(&server.sender));
        http.switch_protocols(Vec::new(), client);
        let call = Call {
            client: Some(Arc::clone(&http)),
            http_request: Some(http),
            ..long_call(&node, HOUR, true)
        };
        node.runtime.run(&sleeping, call).await.result
    };
    let (accepted, passed_on) = tokio::join!(run(true), run(false));
    assert_eq!(accepted, Ok(Bytes::new()));
    assert_eq!(passed_on, Err(GuestError::Timeout { after: TIMEOUT }));
}

#[tokio::test]
async fn background_work_gets_the_timeout_whenever_the_response_ends_or_the_client_leaves() {
    let node = Node::new();
    let endless = node.prepare(&sleeper(3_000_000)).await;
    let run = async |case: u64| {
        let http = HttpExchange::streaming(None);
        let call = Call {
            http_request: Some(Arc::clone(&http)),
            client: Some(Arc::clone(&http)),
            ..long_call(&node, HOUR, true)
        };
        let client = async {
            tokio::time::sleep(Duration::from_millis(case * 110)).await;
            let closed_at = Instant::now();
            if case % 2 == 1 {
                http.leave();
            } else {
                http.end(true);
            }
            closed_at
        };
        let (outcome, closed_at) = tokio::join!(node.runtime.run(&endless, call), client);
        let timeout = GuestError::Timeout { after: TIMEOUT };
        assert_eq!(outcome.result, Err(timeout), "case {case}");
        assert!(closed_at.elapsed() >= TIMEOUT, "case {case}");
    };
    let mut cases = Vec::new();
    for case in 0..14 {
        cases.push(run(case));
    }
    join_all(cases).await;
}
