//! Tests of how each kind of missing response affects an invocation.

use orama_proto::ErrorCode;
use orama_proto::invocation::InvocationStatus;

use super::super::metrics::SentResult;
use super::*;

const NOT_STARTED: [(CallOutcome, SentResult); 4] = [
    (CallOutcome::NotSent, SentResult::NotSent),
    (CallOutcome::Busy, SentResult::Busy),
    (CallOutcome::Declined, SentResult::Declined),
    (CallOutcome::TooLarge, SentResult::Declined),
];

/// Starts three nodes. Only `a` has no free slot.
async fn three_nodes() -> (Node, Node, Node, Arc<FunctionVersion>) {
    let (a, b, function) = pair().await;
    let c = Node::start(&a.net, 3, "c", 1, &a.disk);
    c.deploy(&function).await;
    a.sees(&c, 0).await;
    a.fill(&function).await;
    (a, b, c, function)
}

#[actix::test]
async fn unstarted_invocation_tries_another_peer_then_runs_locally() {
    for (fault, outcome) in NOT_STARTED {
        for repeatable in [false, true] {
            let (a, b, c, function) = three_nodes().await;
            a.net.fail(&[&b], fault);
            c.gate.open();
            let new_invoke = || {
                let mut invoke = invoke(&function);
                invoke.repeatable = repeatable;
                invoke
            };
            let completed = a.invoker.invoke(new_invoke()).await.unwrap();
            assert_eq!(&*completed.node, "c", "{fault:?}");
            let metrics = &a.router.0.shared.metrics;
            let tried = metrics.count_out(outcome);
            // Which of the two is drawn first is up to chance.
            assert!(tried <= 1 && metrics.retries.get() == tried);
            a.net.fail(&[&b, &c], fault);
            let waiting = a.spawn(new_invoke());
            until(|| a.invoker.admission.load() == (1, 1)).await;
            a.gate.open();
            assert_eq!(&*waiting.await.unwrap().unwrap().node, "a");
            assert_eq!(
                (metrics.repeats.get(), metrics.count_out(SentResult::Lost)),
                (0, 0)
            );
            assert!(b.records(&function).await.is_empty());
        }
    }
}

#[actix::test]
async fn lost_invocation_is_reported_and_not_retried() {
    for fault in [CallOutcome::ResponseLost, CallOutcome::Late] {
        let (a, b, function) = pair().await;
        a.fill(&function).await;
        b.gate.open();
        a.net.fail(&[&b], fault);
        let lost = invoke(&function);
        let id = lost.request_id.clone();
        let error = a.invoker.invoke(lost).await.unwrap_err();
        assert_eq!(
            (error.code, error.code.status()),
            (ErrorCode::ServiceUnavailable, 503)
        );
        assert!(!error.retryable && error.retry_after.is_none());
        assert!(error.message.contains("node \"b\"") && error.message.contains("may have run"));
        let records = a.records(&function).await;
        let [record] = records.as_slice() else {
            panic!("{records:?}")
        };
        assert_eq!(
            (&record.request_id, record.status),
            (&id, InvocationStatus::Error)
        );
        assert_eq!(record.error_message, error.message);
        b.idle().await;
        assert_eq!(b.records(&function).await.len(), 1, "it ran once");
        assert_eq!(a.router.0.shared.metrics.count_out(SentResult::Lost), 1);
    }
}

#[actix::test]
async fn lost_invocation_with_an_idempotency_key_is_retried() {
    for fault in [CallOutcome::ResponseLost, CallOutcome::Late] {
        let (a, b, function) = pair().await;
        a.fill(&function).await;
        b.gate.open();
        a.net.fail(&[&b], fault);
        let mut invoke = invoke(&function);
        invoke.repeatable = true;
        let id = invoke.request_id.clone();
        let waiting = a.spawn(invoke);
        until(|| a.invoker.admission.load() == (1, 1)).await;
        assert_eq!(a.router.0.shared.metrics.repeats.get(), 1);
        a.gate.open();
        assert_eq!(&*waiting.await.unwrap().unwrap().node, "a");
        let records = a.records(&function).await;
        let attempts = records.iter().filter(|r| r.request_id == id);
        let mut statuses: Vec<_> = attempts.map(|r| r.status.as_str()).collect();
        statuses.sort_unstable();
        assert_eq!(statuses, ["error", "success"]);
    }
}

#[actix::test]
async fn oversized_input_is_not_forwarded() {
    let (a, _b, function) = pair().await;
    a.fill(&function).await;
    let mut large = invoke(&function);
    large.input = Bytes::from(vec![0; orama_proto::forward::FORWARD_INPUT_MAX + 1]);
    let waiting = a.spawn(large);
    until(|| a.invoker.admission.load() == (1, 1)).await;
    a.gate.open();
    assert_eq!(&*waiting.await.unwrap().unwrap().node, "a");
}

#[actix::test]
async fn full_queue_returns_429_when_all_peers_are_busy() {
    let (a, b, function) = pair().await;
    b.fill(&function).await;
    a.sees(&b, 1).await;
    a.fill(&function).await;
    let waiting: Vec<_> = (0..16).map(|_| a.spawn(invoke(&function))).collect();
    until(|| a.invoker.admission.load() == (1, 16)).await;
    let rejected = a.invoker.invoke(invoke(&function)).await.unwrap_err();
    assert_eq!(rejected.code, ErrorCode::RateLimited);
    assert!(rejected.retry_after.is_some() && rejected.retryable);
    a.gate.open();
    for call in waiting {
        assert!(call.await.unwrap().is_ok());
    }
}
