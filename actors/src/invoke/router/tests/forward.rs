//! Tests of invocations that find no free slot and run on another node.

use std::sync::atomic::Ordering;
use std::time::Instant;

use orama_cluster::{CallError, Lane, Service};
use orama_proto::forward::{ForwardResponse, ForwardedInvoke, NotStarted};
use orama_proto::{ErrorCode, NodeId};

use super::super::metrics::{ReceivedResult, SentResult};
use super::*;

fn sent(node: &Node, outcome: SentResult) -> u64 {
    node.router.0.shared.metrics.count_out(outcome)
}

fn received(node: &Node, outcome: ReceivedResult) -> u64 {
    node.router.0.shared.metrics.count_in(outcome)
}

fn head(function: &FunctionVersion) -> ForwardedInvoke {
    ForwardedInvoke {
        request_id: RequestId::from("r-1"),
        namespace: function.namespace.clone(),
        function: function.name.clone(),
        function_id: function.function_id.clone(),
        version: function.version,
        wasm_cid: function.wasm_cid,
        principal: Principal::Admin,
        trigger: Trigger::Http,
        lineage: Lineage::ROOT,
        http_request: None,
        http_summary: None,
        hops: 1,
    }
}

/// Sends an RPC from a node outside the test cluster.
async fn call(to: &Node, body: Bytes) -> Result<Bytes, CallError> {
    let deadline = Instant::now() + Duration::from_secs(20);
    let links = Arc::clone(&to.net.links);
    let route = (NodeId(99), to.id);
    links
        .call(route, Lane::Calls, Service::Invoke, body, deadline)
        .await
}

async fn send(to: &Node, head: &ForwardedInvoke) -> Result<ForwardResponse, CallError> {
    let reply = call(to, head.encode(b"").unwrap().into()).await?;
    Ok(ForwardResponse::decode(&reply).unwrap().0)
}

async fn rejected(to: &Node, head: &ForwardedInvoke) -> NotStarted {
    match send(to, head).await {
        Ok(ForwardResponse::NotStarted(why)) => why,
        other => panic!("it was accepted: {other:?}"),
    }
}

#[actix::test]
async fn invocation_without_a_local_slot_runs_on_a_peer() {
    let (a, b, function) = pair().await;
    // The peer must run the requested version, even though it has a newer one.
    let newer = version(
        &b.disk,
        "(module (memory (export \"memory\") 1) (func (export \"_start\")))",
        3,
        FunctionSpec::default(),
    );
    b.deploy(&newer).await;
    a.fill(&function).await;
    b.gate.open();
    let second = invoke(&function);
    let request_id = second.request_id.clone();
    let completed = a.invoker.invoke(second).await.unwrap();
    assert_eq!(
        (&*completed.node, &completed.output[..]),
        ("b", &b"0xabc"[..])
    );
    let records = b.records(&function).await;
    let [record] = records.as_slice() else {
        panic!("{records:?}")
    };
    assert_eq!((&record.request_id, record.version), (&request_id, 2));
    assert_eq!((&*record.caller_wallet, record.input_size), ("0xabc", 5));
    assert_eq!(
        (
            sent(&a, SentResult::Done),
            received(&b, ReceivedResult::Done)
        ),
        (1, 1)
    );
    let names: Vec<_> = b
        .invoker
        .workers
        .info()
        .into_iter()
        .map(|i| i.name)
        .collect();
    assert!(names.contains(&"forwarded-0".to_owned()), "{names:?}");
    a.gate.open();
    a.idle().await;
    b.idle().await;
    let local = a.invoker.invoke(invoke(&function)).await.unwrap();
    assert_eq!(&*local.node, "a", "with a free slot nothing is forwarded");
    // Node a has records of its two local invocations, but not of the forwarded one.
    assert_eq!(a.records(&function).await.len(), 2);
}

#[actix::test]
async fn forwarded_error_equals_the_local_error() {
    let (a, b, function) = pair().await;
    let failing = version(
        &a.disk,
        "(module (memory (export \"memory\") 1) (func (export \"_start\") unreachable))",
        4,
        FunctionSpec::default(),
    );
    a.deploy(&failing).await;
    b.deploy(&failing).await;
    let mut first = invoke(&failing);
    first.request_id = RequestId::from("r-7");
    let local = a.invoker.invoke(first).await.unwrap_err();
    a.fill(&function).await;
    let mut second = invoke(&failing);
    second.request_id = RequestId::from("r-7");
    let forwarded = a.invoker.invoke(second).await.unwrap_err();
    assert_eq!(local, forwarded);
    assert_eq!(
        (forwarded.code, sent(&a, SentResult::Failed)),
        (ErrorCode::FunctionExecutionFailed, 1)
    );
}

#[actix::test]
async fn peer_retries_and_records_a_forwarded_invocation() {
    let (a, b, function) = pair().await;
    let spec = FunctionSpec {
        retry_count: 2,
        // The API does not allow 0, but it keeps the test fast.
        retry_delay_seconds: 0,
        ..FunctionSpec::default()
    };
    let failing = version(
        &a.disk,
        "(module (memory (export \"memory\") 1) (func (export \"_start\") unreachable))",
        5,
        spec,
    );
    a.deploy(&failing).await;
    b.deploy(&failing).await;
    a.fill(&function).await;
    assert!(a.invoker.invoke(invoke(&failing)).await.is_err());
    let mut attempts: Vec<_> = b
        .records(&failing)
        .await
        .iter()
        .map(|r| r.attempt)
        .collect();
    attempts.sort_unstable();
    assert_eq!(attempts, [1, 2, 3]);
    assert!(a.records(&failing).await.is_empty());
}

#[actix::test]
async fn a_forwarded_guest_continues_after_its_caller_has_disconnected() {
    let (a, b, function) = pair().await;
    a.fill(&function).await;
    let call = a.spawn(invoke(&function));
    until(|| b.gate.waiting.load(Ordering::SeqCst) == 1).await;
    assert_eq!(b.invoker.admission.load(), (1, 0));
    call.abort();
    // A cancellation would free the slot in this time.
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(b.invoker.admission.load(), (1, 0));
    b.gate.open();
    b.idle().await;
    assert_eq!(b.records(&function).await.len(), 1);
}

#[actix::test]
async fn invocation_is_forwarded_at_most_once() {
    let (a, b, function) = pair().await;
    let mut forwarded_twice = head(&function);
    forwarded_twice.hops = 2;
    let declined = send(&b, &forwarded_twice).await;
    assert!(
        matches!(declined, Err(CallError::Declined { .. })),
        "{declined:?}"
    );
    assert_eq!(received(&b, ReceivedResult::Hops), 1);
    // b has no slot, and sees that a has one.
    b.fill(&function).await;
    b.sees(&a, 0).await;
    assert_eq!(rejected(&b, &head(&function)).await, NotStarted::Busy);
    assert_eq!(
        sent(&b, SentResult::Done) + received(&a, ReceivedResult::Done),
        0
    );
}

#[actix::test]
async fn peer_without_the_exact_version_is_not_ready() {
    let (_a, b, function) = pair().await;
    let modified_head = |change: fn(&mut ForwardedInvoke)| {
        let mut head = head(&function);
        change(&mut head);
        head
    };
    let mismatched = [
        modified_head(|h| h.version = 9),
        modified_head(|h| h.function_id = "f-2".into()),
        modified_head(|h| h.wasm_cid = ContentId::of(b"other")),
    ];
    for head in &mismatched {
        assert_eq!(rejected(&b, head).await, NotStarted::NotReady);
    }
    assert_eq!(received(&b, ReceivedResult::NotReady), 3);
    let garbled = Bytes::from_static(b"\xff\xff\xff\xff\xff");
    let response = call(&b, garbled).await;
    assert!(matches!(response, Err(CallError::Declined { .. })));
    assert_eq!(
        (
            received(&b, ReceivedResult::Malformed),
            b.invoker.admission.load()
        ),
        (1, (0, 0))
    );
}

#[actix::test]
async fn peer_loads_a_missing_module_for_later_invocations() {
    let net = Net::default();
    let disk = Disk::default();
    let function = gated(&disk, FunctionSpec::default());
    let a = Node::start(&net, 1, "a", 1, &disk);
    let b = Node::start(&net, 2, "b", 1, &disk);
    a.deploy(&function).await;
    b.functions.known.lock().push(Arc::clone(&function));
    a.sees(&b, 0).await;
    a.fill(&function).await;
    let waiting = a.spawn(invoke(&function));
    until(|| received(&b, ReceivedResult::NotReady) == 1).await;
    // The invocation is queued on a, and runs there.
    until(|| a.invoker.admission.load() == (1, 1)).await;
    until(|| b.invoker.runtime.loaded(&function.wasm_cid).is_some()).await;
    until(|| b.router.0.shared.loading.lock().is_empty()).await;
    b.gate.open();
    // Node b becomes eligible again with its next report.
    until(|| {
        let members = a.router.0.shared.peer_loads.members();
        let target = (&function.wasm_cid, &function.namespace);
        members[0].eligible(Some(target), Instant::now()).is_some()
    })
    .await;
    let completed = a.invoker.invoke(invoke(&function)).await.unwrap();
    assert_eq!(&*completed.node, "b");
    a.gate.open();
    assert_eq!(&*waiting.await.unwrap().unwrap().node, "a");
}

#[actix::test]
async fn namespace_limit_on_a_peer_does_not_block_other_namespaces() {
    let net = Net::default();
    let disk = Disk::default();
    let function = gated(&disk, FunctionSpec::default());
    let a = Node::with_limits(&net, 1, "a", (4, 1), &disk);
    let b = Node::with_limits(&net, 2, "b", (4, 1), &disk);
    for node in [&a, &b] {
        node.deploy(&function).await;
        node.fill(&function).await;
    }
    a.sees(&b, 1).await;
    let waiting = a.spawn(invoke(&function));
    // Node b has free slots, but none for this namespace, so it is tried only once.
    until(|| a.invoker.admission.load() == (1, 1)).await;
    assert_eq!(sent(&a, SentResult::NamespaceBusy), 1);
    assert_eq!(received(&b, ReceivedResult::NamespaceBusy), 1);
    // Other namespaces are still forwarded to b.
    let mut other = (*function).clone();
    other.namespace = Namespace::parse("other").unwrap();
    let other = Arc::new(other);
    for node in [&a, &b] {
        node.functions.known.lock().push(Arc::clone(&other));
    }
    let first = a.spawn(invoke(&other));
    until(|| a.gate.waiting.load(Ordering::SeqCst) == 2).await;
    until(|| a.invoker.admission.load() == (2, 1)).await;
    b.gate.open();
    a.sees(&b, 0).await;
    let completed = a.invoker.invoke(invoke(&other)).await.unwrap();
    assert_eq!(&*completed.node, "b", "its only local slot is in use");
    a.gate.open();
    for call in [waiting, first] {
        assert_eq!(&*call.await.unwrap().unwrap().node, "a");
    }
}

#[actix::test]
async fn draining_node_reports_closed_and_rejects_forwarding() {
    let (a, b, function) = pair().await;
    b.invoker.admission.close();
    let closed = |node: &Node| {
        let loads = node.router.loads();
        loads.iter().any(|(id, load)| *id == b.id && load.closed)
    };
    until(|| closed(&a)).await;
    assert_eq!(rejected(&b, &head(&function)).await, NotStarted::Draining);
    a.fill(&function).await;
    let waiting = a.spawn(invoke(&function));
    until(|| a.invoker.admission.load() == (1, 1)).await;
    assert_eq!(
        sent(&a, SentResult::Draining) + sent(&a, SentResult::Done),
        0,
        "a draining peer is not tried"
    );
    a.gate.open();
    assert_eq!(&*waiting.await.unwrap().unwrap().node, "a");
}

#[actix::test]
async fn inactive_member_rejects_only_forwarded_invocations() {
    let (a, b, function) = pair().await;
    b.net.members.lock().get_mut(&b.id).unwrap().active = false;
    let closed = || {
        let loads = a.router.loads();
        loads.iter().any(|(id, load)| *id == b.id && load.closed)
    };
    until(closed).await;
    assert_eq!(rejected(&b, &head(&function)).await, NotStarted::Draining);
    b.gate.open();
    let local = b.invoker.invoke(invoke(&function)).await.unwrap();
    assert_eq!(&*local.node, "b");
}

#[actix::test]
async fn invocation_is_forwarded_to_a_peer_that_has_the_module() {
    let (a, b, _) = pair().await;
    let newer = version(
        &b.disk,
        "(module (memory (export \"memory\") 1) (func (export \"_start\")))",
        3,
        FunctionSpec::default(),
    );
    b.deploy(&newer).await;
    // Node a knows the version, but cannot fetch its module.
    a.functions.known.lock().push(Arc::clone(&newer));
    let module = a.disk.0.lock().remove(&newer.wasm_cid).unwrap();
    assert_eq!(&*a.invoker.invoke(invoke(&newer)).await.unwrap().node, "b");
    // If no peer has a free slot, the invocation waits for the module and reports the load error.
    a.net.fail(&[&b], super::CallOutcome::Busy);
    let error = a.invoker.invoke(invoke(&newer)).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::FunctionUnavailable);
    assert_eq!(a.invoker.admission.load(), (0, 0), "its slot is free again");
    // Once the module is available, the invocation runs locally.
    a.disk.0.lock().insert(newer.wasm_cid, module);
    assert_eq!(&*a.invoker.invoke(invoke(&newer)).await.unwrap().node, "a");
}
