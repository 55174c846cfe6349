//! Tests that a function is not reported as missing before that is confirmed.

use std::sync::atomic::Ordering;

use orama_proto::ErrorCode;

use super::*;

async fn single_node() -> (Node, Arc<FunctionVersion>) {
    let disk = Disk::default();
    let function = gated(&disk, FunctionSpec::default());
    let node = Node::start(&Net::default(), 1, "a", 4, &disk);
    node.gate.open();
    (node, function)
}

#[actix::test]
async fn function_deployed_on_another_node_is_found() {
    let (node, function) = single_node().await;
    node.functions
        .unconfirmed
        .lock()
        .push(Arc::clone(&function));
    let completed = node.invoker.invoke(invoke(&function)).await.unwrap();
    assert_eq!(&completed.output[..], b"0xabc");
    node.invoker.invoke(invoke(&function)).await.unwrap();
    assert_eq!(
        node.functions.confirms.load(Ordering::SeqCst),
        1,
        "only the first lookup is confirmed"
    );
}

#[actix::test]
async fn function_enabled_on_another_node_is_found() {
    let (node, function) = single_node().await;
    let mut disabled = (*function).clone();
    disabled.status = FunctionStatus::Inactive;
    node.functions.known.lock().push(Arc::new(disabled));
    let error = node.invoker.invoke(invoke(&function)).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::NotFound);
    assert!(error.message.ends_with("is disabled"), "{error}");
    assert_eq!(node.functions.confirms.load(Ordering::SeqCst), 1);
    node.functions.known.lock().clear();
    node.functions
        .unconfirmed
        .lock()
        .push(Arc::clone(&function));
    assert!(node.invoker.invoke(invoke(&function)).await.is_ok());
}

#[actix::test]
async fn unknown_function_without_a_leader_returns_503() {
    let (node, function) = single_node().await;
    node.functions.no_leader.store(true, Ordering::SeqCst);
    let error = node.invoker.invoke(invoke(&function)).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::ServiceUnavailable);
    assert!(error.retryable && error.message.contains("could not be confirmed"));
    // A known function needs no leader.
    node.deploy(&function).await;
    assert!(node.invoker.invoke(invoke(&function)).await.is_ok());
}

#[actix::test]
async fn a_flood_of_unknown_names_costs_few_confirmations() {
    let (node, function) = single_node().await;
    let calls = (0..500).map(|i| {
        let mut invoke = invoke(&function);
        invoke.name = FunctionName::parse(&format!("f{i}")).unwrap();
        node.invoker.invoke(invoke)
    });
    for response in futures::future::join_all(calls).await {
        assert_eq!(response.unwrap_err().code, ErrorCode::NotFound);
    }
    let confirms = node.functions.confirms.load(Ordering::SeqCst);
    assert!((1..=3).contains(&confirms), "{confirms}");
}
