//! Tests of calls: delivery, ordering, cancellation and errors.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn every_lane_carries_calls_both_ways() {
    let (a, b) = pair().await;
    let id = a.id;
    b.mesh.serve(
        Service::Invoke,
        Arc::new(Serve(move |incoming: Incoming| async move {
            assert_eq!(incoming.from, id);
            assert!(incoming.deadline > Instant::now());
            Ok(incoming.body)
        })),
    );
    a.mesh.serve(Service::Invoke, echo());
    for lane in Lane::ALL {
        for body in [
            Bytes::new(),
            Bytes::from("x"),
            vec![7; lane.frame_max()].into(),
        ] {
            assert_eq!(a.call(&b, lane, body.clone()).await.unwrap(), body);
            assert_eq!(b.call(&a, lane, body.clone()).await.unwrap(), body);
        }
        let bytes = lane.frame_max() + 1;
        let limit = lane.frame_max();
        assert_eq!(
            a.call(&b, lane, vec![0; bytes]).await,
            Err(CallError::TooLarge { bytes, limit })
        );
    }
    assert_eq!(
        a.mesh.peers(),
        [Peer {
            id: b.id,
            name: "test".into(),
            version: "1".into(),
            addresses: b.mesh.addresses(),
            cluster: None,
        }]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn bulk_does_not_delay_heartbeats() {
    let (a, b) = pair().await;
    b.mesh.serve(Service::Invoke, echo());
    // Send 32 MiB on the bulk lane at its full concurrency.
    let bulk = async {
        for _ in 0..8 {
            let chunks = (0..4).map(|_| a.call(&b, Lane::Bulk, vec![1; 1 << 20]));
            for chunk in futures::future::join_all(chunks).await {
                assert_eq!(chunk.unwrap().len(), 1 << 20);
            }
        }
    };
    let mut beats = 0;
    let mut bulk = std::pin::pin!(bulk);
    loop {
        tokio::select! {
            biased;
            () = &mut bulk => break,
            beat = a.call(&b, Lane::Heartbeat, "beat") => {
                beat.unwrap();
                beats += 1;
            }
        }
    }
    // If heartbeats queued behind bulk data, there would be only one or two per batch of chunks.
    assert!(beats > 32, "{beats} heartbeats while 32 MiB went both ways");
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_are_dispatched_in_order() {
    let (a, b) = pair().await;
    let seen = Arc::new(Mutex::new(Vec::new()));
    struct Order(Arc<Mutex<Vec<u32>>>);
    impl Handler for Order {
        fn call(&self, incoming: Incoming) -> BoxFuture<'static, Result<Bytes, Declined>> {
            let number = u32::from_le_bytes(incoming.body[..].try_into().unwrap());
            self.0.lock().push(number);
            Box::pin(async { Ok(Bytes::new()) })
        }
    }
    b.mesh
        .serve(Service::Invoke, Arc::new(Order(Arc::clone(&seen))));
    let calls = (0..200u32).map(|i| a.call(&b, Lane::Consensus, i.to_le_bytes().to_vec()));
    for done in futures::future::join_all(calls).await {
        done.unwrap();
    }
    assert_eq!(*seen.lock(), (0..200).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_call_stops_its_handler() {
    let (a, b) = pair().await;
    let gate = Gate::serve(&b.mesh);
    {
        let call = a.call(&b, Lane::Calls, "x");
        tokio::select! {
            _ = call => panic!("the gate is closed"),
            event = gate.next() => assert_eq!(event, "began"),
        }
    }
    assert_eq!(gate.next().await, "dropped");
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_deadline_fails_the_call_and_cancels_its_handler() {
    let (a, b) = pair().await;
    let gate = Gate::serve(&b.mesh);
    let deadline = Instant::now() + Duration::from_millis(200);
    let call = a
        .mesh
        .call(b.id, Lane::Calls, Service::Invoke, Bytes::new(), deadline);
    let error = call.await.unwrap_err();
    assert_eq!(error, CallError::Deadline(b.id));
    assert!(error.maybe_handled());
    assert!(Instant::now() >= deadline);
    assert_eq!(gate.next().await, "began");
    assert_eq!(gate.next().await, "dropped");
    // A call whose deadline has already passed is not sent.
    let past = Instant::now();
    let call = a
        .mesh
        .call(b.id, Lane::Calls, Service::Invoke, Bytes::new(), past);
    assert_eq!(call.await, Err(CallError::Deadline(b.id)));
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_beyond_the_lane_limit_are_rejected_as_busy() {
    let (a, b) = pair().await;
    let gate = Gate::serve(&b.mesh);
    let slots = Lane::Bulk.in_flight_max();
    let excess = 3;
    let calls = (0..slots + excess).map(|_| a.call(&b, Lane::Bulk, "x"));
    let calls = futures::future::join_all(calls);
    let release = async {
        for _ in 0..slots {
            assert_eq!(gate.next().await, "began");
        }
        for _ in 0..slots {
            gate.go.notify_one();
            assert_eq!(gate.next().await, "done");
        }
    };
    let (results, ()) = tokio::join!(calls, release);
    let accepted = results.iter().filter(|result| result.is_ok()).count();
    assert_eq!(accepted, slots);
    for rejected in results.into_iter().filter_map(Result::err) {
        assert_eq!(rejected, CallError::Busy(b.id));
    }
    // The slots are free again.
    let again = a.call(&b, Lane::Bulk, "x");
    let release = async { gate.go.notify_one() };
    assert!(tokio::join!(again, release).0.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_handler_returns_busy_and_declined_call_returns_its_reason() {
    let (a, b) = pair().await;
    let busy = Err(CallError::Busy(b.id));
    assert_eq!(a.call(&b, Lane::Calls, "x").await, busy);
    b.mesh.serve(
        Service::Invoke,
        Arc::new(Serve(|_| async { Err(Declined("not today".into())) })),
    );
    let error = a.call(&b, Lane::Calls, "x").await.unwrap_err();
    assert_eq!(error.to_string(), format!("node {}: not today", b.id));
    assert!(!error.maybe_handled());
}

#[tokio::test(flavor = "multi_thread")]
async fn handler_panic_fails_only_its_own_call() {
    let (a, b) = pair().await;
    b.mesh.serve(
        Service::Invoke,
        Arc::new(Serve(|incoming: Incoming| async move {
            assert!(incoming.body.is_empty(), "on purpose");
            Ok(incoming.body)
        })),
    );
    let deadline = Instant::now() + Duration::from_millis(300);
    let call = a
        .mesh
        .call(b.id, Lane::Bulk, Service::Invoke, "x".into(), deadline);
    assert_eq!(call.await, Err(CallError::Deadline(b.id)));
    for _ in 0..2 * Lane::Bulk.in_flight_max() {
        a.call(&b, Lane::Bulk, "").await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn disconnect_errors_distinguish_sent_from_unsent_requests() {
    let (a, b) = pair().await;
    let gate = Gate::serve(&b.mesh);
    let call = a.call(&b, Lane::Calls, "x");
    let stop = async {
        assert_eq!(gate.next().await, "began");
        b.mesh.shutdown().await;
        assert_eq!(gate.next().await, "dropped");
    };
    let (lost, ()) = tokio::join!(call, stop);
    let lost = lost.unwrap_err();
    assert_eq!(lost, CallError::Lost(b.id));
    assert!(lost.maybe_handled());
    a.unlinked(&b).await;
    let unsent = a.call(&b, Lane::Calls, "x").await.unwrap_err();
    assert_eq!(unsent, CallError::NotSent(b.id));
    assert!(!unsent.maybe_handled());
    // A shutdown of the caller has the same effect.
    let c = start().await;
    let gate = Gate::serve(&c.mesh);
    a.keep(&c);
    a.linked(&c).await;
    let call = a.call(&c, Lane::Calls, "x");
    let stop = async {
        assert_eq!(gate.next().await, "began");
        a.mesh.shutdown().await;
    };
    assert_eq!(tokio::join!(call, stop).0, Err(CallError::Lost(c.id)));
    assert_eq!(gate.next().await, "dropped");
}

#[tokio::test(flavor = "multi_thread")]
async fn typed_calls_check_the_caller_the_version_and_the_state() {
    use crate::{Callers, Rpc};

    const ADD: Rpc<u8, u8> = Rpc::new(Service::Stats, 1);
    async fn add(state: Arc<u8>, call: Incoming<u8>) -> Result<u8, Declined> {
        Ok(*state + call.body)
    }
    let (a, b) = pair().await;
    let state = Arc::new(1);
    let deadline = Instant::now() + Duration::from_secs(60);
    let error = async |rpc: Rpc<u8, u8>| rpc.call(&a.mesh, b.id, &2, deadline).await.unwrap_err();

    ADD.serve(&b.mesh, &state, Callers::Members(|_| Arc::default()), add);
    assert!(error(ADD).await.to_string().contains("not a member"));

    ADD.serve(&b.mesh, &state, Callers::AnyPeer, add);
    assert_eq!(ADD.call(&a.mesh, b.id, &2, deadline).await, Ok(3));
    assert!(!error(Rpc::new(Service::Stats, 2)).await.maybe_handled());
    let other_response =
        Rpc::<u8, String>::new(Service::Stats, 1).call(&a.mesh, b.id, &2, deadline);
    assert!(other_response.await.unwrap_err().maybe_handled());

    drop(state);
    assert!(error(ADD).await.to_string().contains("stopping"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cork_holds_only_the_calls_lane_and_a_held_call_is_not_sent() {
    let (a, b) = pair().await;
    b.mesh.serve(Service::Invoke, echo());
    let body = Bytes::from("x");
    let cork = a
        .mesh
        .cork(b.id, Instant::now() + Duration::from_secs(3600));
    let soon = Instant::now() + Duration::from_millis(50);
    let expired = a
        .mesh
        .call(b.id, Lane::Calls, Service::Invoke, body.clone(), soon);
    assert!(!expired.await.unwrap_err().maybe_handled());

    let mut held = std::pin::pin!(a.call(&b, Lane::Calls, body.clone()));
    tokio::select! {
        biased;
        response = &mut held => panic!("{response:?} passed the cork"),
        response = a.call(&b, Lane::Heartbeat, body.clone()) => assert_eq!(response.unwrap(), body),
    }
    drop(cork);
    // The next cork must not catch it again.
    let next = a
        .mesh
        .cork(b.id, Instant::now() + Duration::from_secs(3600));
    assert_eq!(held.await.unwrap(), body);
    drop(next);

    let _forgotten = a.mesh.cork(b.id, Instant::now() + Duration::from_millis(2));
    assert_eq!(a.call(&b, Lane::Calls, body.clone()).await.unwrap(), body);
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_that_arrive_together_share_a_task_but_end_and_are_cancelled_alone() {
    let (a, b) = pair().await;
    let gate = Gate::serve(&b.mesh);
    let task_id = |_: Incoming| async { Ok(Bytes::from(tokio::task::id().to_string())) };
    b.mesh.serve(Service::Data, Arc::new(Serve(task_id)));
    let panics = |incoming: Incoming| async move {
        assert!(!incoming.body.is_empty(), "this handler has a bug");
        Ok(incoming.body)
    };
    b.mesh.serve(Service::Live, Arc::new(Serve(panics)));
    let deadline = test_deadline();
    let call = |service| {
        let call = a
            .mesh
            .call(b.id, Lane::Calls, service, Bytes::new(), deadline);
        Box::pin(call)
    };
    let cork = a.mesh.cork(b.id, deadline);
    let services = [
        Service::Live,
        Service::Invoke,
        Service::Data,
        Service::Invoke,
        Service::Data,
    ];
    let mut calls = services.map(call);
    for call in &mut calls {
        assert!(futures::poll!(call).is_pending());
    }
    drop(cork);
    let [_lost, cancelled, first, slow, second] = calls;
    assert_eq!(first.await.unwrap(), second.await.unwrap());
    assert_eq!([gate.next().await, gate.next().await], ["began"; 2]);
    drop(cancelled);
    assert_eq!(gate.next().await, "dropped");
    gate.go.notify_one();
    slow.await.unwrap();
}
