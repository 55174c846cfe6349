//! Crosses every way to run code with every rule. A cell is tested, or says why its rule does not apply.

mod cells;
mod fixture;

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::{FutureExt, StreamExt, stream};
use orama_proto::invocation_kind::InvocationKind::{self, *};
use orama_tests::{PATIENCE, eventually, setting};

use fixture::Fixture;

macro_rules! rules {
    ($($rule:ident: $test:ident,)*) => {
        #[derive(Debug, Clone, Copy, PartialEq)]
        enum Rule {
            $($rule,)*
        }
        $(
            #[tokio::test(flavor = "multi_thread")]
            async fn $test() {
                check_row(Rule::$rule, cells::$test).await;
            }
        )*
    };
}

rules! {
    Cache: cached_response_stays_with_its_caller,
    Failure: failure_is_counted,
    Canary: failure_counts_against_a_canary,
    Attempts: failed_run_uses_an_attempt,
    Fairness: one_caller_does_not_stall_the_others,
    Overload: queue_drops_callers_that_have_left,
    TimeLimit: time_limit_holds,
    Disconnect: code_learns_that_its_client_has_left,
    Body: body_arrives_whole,
    Identity: code_sees_its_caller,
    Outsider: an_outsiders_input_never_passes_for_an_event,
    Revocation: revocation_closes_sockets_and_lets_other_work_finish,
    ReusedName: work_never_reaches_a_later_namespace_of_the_same_name,
    Quota: work_counts_toward_the_concurrency_quota,
    Usage: cpu_time_is_charged,
    Record: run_has_a_record,
    Drain: drain_lets_work_finish,
}

/// In the whole row, the connections of the other cells keep the node running.
#[tokio::test(flavor = "multi_thread")]
async fn drain_waits_for_a_close_handler_after_the_last_connection() {
    let fixture = Fixture::start(Rule::Drain, 1).await;
    let job = fixture.begin(SocketClose, "wait").await;
    fixture.node.terminate();
    // It reports every 50 ms at most, and the HTTP threads count their connections once a second.
    let outlasted = fixture.reports(&job.id, "waiting") + 50;
    eventually(async || {
        let reports = fixture.reports(&job.id, "waiting");
        (reports >= outlasted)
            .then_some(())
            .ok_or(format!("the handler ended after {reports} reports"))
    })
    .await;
    fixture.release(&job.id).await;
}

/// Why a rule does not apply. All other cells are tested, so a new way or rule is tested until it is listed here.
fn exemption(rule: Rule, kind: InvocationKind) -> Option<&'static str> {
    Some(match (rule, kind) {
        (Rule::Cache, Request) => "only a Worker has `caches`, and its requests may stream",
        (Rule::Cache, QueueBatch) => "the platform is the caller, and its responses are shared",
        (Rule::Canary, Event | QueueBatch | WorkflowStep | ObjectMessage | Alarm) => {
            "it runs the stable version, and no request waits for it"
        }
        (Rule::Overload | Rule::Disconnect, Event | QueueBatch | WorkflowStep | Alarm) => {
            "it has no client"
        }
        (
            Rule::Overload,
            SocketFrame | PersistentSocket | SocketOpen | SocketMessage | ObjectMessage,
        ) => "a connection's messages run in order, and its client is slowed down",
        (Rule::Overload, NestedCall | ServiceCall) => "it runs in its caller's slot",
        (Rule::Disconnect, SocketFrame | SocketMessage) => {
            "a frame that has arrived runs to its end"
        }
        (Rule::Overload | Rule::Disconnect | Rule::Quota, SocketClose) => {
            "its client has left, and it runs whatever the load"
        }
        (Rule::Body, SocketOpen | SocketClose) => "it has no body",
        _ => return None,
    })
}

async fn check_row(rule: Rule, cell: impl AsyncFn(&Fixture, InvocationKind)) {
    let mut kinds = Vec::new();
    for kind in InvocationKind::ALL {
        match exemption(rule, kind) {
            Some(reason) => println!("{rule:?} does not apply to {kind:?}: {reason}"),
            None => kinds.push(kind),
        }
    }
    let fixture = Fixture::start(rule, kinds.len()).await;
    let uses_shared_state = matches!(
        rule,
        Rule::Canary
            | Rule::Attempts
            | Rule::Fairness
            | Rule::Overload
            | Rule::Quota
            | Rule::Usage
            | Rule::Failure
    );
    let at_once = if uses_shared_state { 1 } else { kinds.len() };
    let patience = Duration::from_secs(setting("ORAMA_TEST_CELL_SECONDS", PATIENCE.as_secs()));
    let check = async |kind| {
        let run = AssertUnwindSafe(cell(&fixture, kind)).catch_unwind();
        let has_passed = matches!(tokio::time::timeout(patience, run).await, Ok(Ok(())));
        (!has_passed).then_some(kind)
    };
    let results: Vec<_> = stream::iter(kinds)
        .map(check)
        .buffered(at_once)
        .collect()
        .await;
    let failed = Vec::from_iter(results.into_iter().flatten());
    assert!(failed.is_empty(), "{rule:?} is broken for {failed:?}");
}
