//! Tests of attempts whose guests are plain futures.

use std::sync::OnceLock;

use orama_proto::function::{FunctionSpec, FunctionStatus, FunctionVersion};
use orama_proto::invocation::{Lineage, Principal, Trigger};
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::{ContentId, ErrorCode, FunctionName, Namespace};
use parking_lot::Mutex;
use prometheus::Registry;

use super::*;
use crate::budget::MemoryBudget;
use crate::invoke::worker::admission::Limits;

struct Fixture {
    request: Request,
    admission: Arc<Admission>,
    metrics: Arc<Metrics>,
    partial: PartialOutcome,
    records: Mutex<Vec<InvocationRecord>>,
}

impl Fixture {
    fn new(retry_count: u32) -> Self {
        let registry = Registry::new();
        let metrics = Arc::new(Metrics::register(&registry).unwrap());
        let memory = MemoryBudget::register(1 << 30, &registry).unwrap();
        let limits = Limits {
            running: 1,
            per_namespace: 1,
            queued_per_namespace: 4,
            wait: Duration::from_secs(5),
        };
        let spec = FunctionSpec {
            retry_count,
            // The API does not allow 0, but it keeps the tests fast.
            retry_delay_seconds: 0,
            ..FunctionSpec::default()
        };
        let function = FunctionVersion {
            function_id: "id".into(),
            namespace: Namespace::parse("default").unwrap(),
            name: FunctionName::parse("f").unwrap(),
            version: 2,
            wasm_cid: ContentId::of(b""),
            wasm_bytes: 0,
            spec,
            status: FunctionStatus::Active,
            created_at: Timestamp::now(),
            updated_at: Timestamp::now(),
            created_by: String::new(),
            rolled_back_from: None,
        };
        Self {
            request: Request {
                id: RequestId::random(),
                function: Arc::new(function),
                principal: Arc::new(Principal::Anonymous),
                kind: InvocationKind::Request,
                trigger: Trigger::Http,
                lineage: Lineage::ROOT,
                http_request: None,
                http_summary: None,
                input_size: 7,
                in_callers_slot: false,
                memory: 1 << 20,
                queued_since: OnceLock::new(),
            },
            admission: Admission::new(limits, memory, Arc::clone(&metrics)),
            metrics,
            partial: PartialOutcome::default(),
            records: Mutex::new(Vec::new()),
        }
    }

    async fn run<A>(&self, mut attempt: impl FnMut() -> A) -> Result<(Bytes, Duration), Failure>
    where
        A: Future<Output = Result<Outcome, ApiError>>,
    {
        let attempts = Attempts {
            request: &self.request,
            admission: &self.admission,
            waiter: &Waiter::without_client(),
            metrics: &self.metrics,
            account: &FunctionAccount::default(),
            partial: &self.partial,
            record: &|record| self.records.lock().push(record),
        };
        let response = attempts.run(None, |_, _| attempt()).await?;
        Ok((response.output, response.took))
    }

    fn journal(&self) -> Vec<(u32, InvocationStatus, String)> {
        let records = self.records.lock();
        let all = records.iter();
        all.map(|r| (r.attempt, r.status, r.error_message.clone()))
            .collect()
    }
}

fn outcome(result: Result<Bytes, GuestError>) -> Result<Outcome, ApiError> {
    Ok(Outcome {
        http: None,
        result,
        started_at: Timestamp(1_000_000),
        duration: Duration::from_micros(2_500),
        output_size: 3,
        memory_peak: MIB + 1,
        sql_wait: Duration::ZERO,
        timing: Timing::default(),
        logs: Vec::new(),
        dropped_log_lines: 5,
        logged_failure: None,
    })
}

fn exit(code: i32) -> Result<Outcome, ApiError> {
    outcome(Err(GuestError::Exit {
        code,
        detail: String::new(),
    }))
}

#[tokio::test]
async fn a_success_leaves_one_full_record() {
    let fixture = Fixture::new(3);
    let (output, took) = fixture
        .run(|| async { outcome(Ok(Bytes::from_static(b"out"))) })
        .await
        .unwrap();
    assert_eq!((output.as_ref(), took.as_micros()), (&b"out"[..], 2_500));
    let records = fixture.records.lock();
    let [record] = records.as_slice() else {
        panic!("one record")
    };
    assert_eq!(record.request_id, fixture.request.id);
    assert_eq!((record.version, record.attempt), (2, 1));
    assert_eq!((record.input_size, record.output_size), (7, 3));
    assert_eq!((record.memory_used_mb, record.duration_ms), (2, 2));
    assert_eq!(record.completed_at, Timestamp(1_002_500));
    assert_eq!(record.dropped_log_lines, 5);
}

#[tokio::test]
async fn preacquired_slot_is_used_and_released() {
    let fixture = Fixture::new(0);
    let slot = fixture
        .admission
        .try_acquire_slot(&fixture.request.function.namespace, 0);
    assert!(slot.is_some());
    let attempts = Attempts {
        request: &fixture.request,
        admission: &fixture.admission,
        waiter: &Waiter::without_client(),
        metrics: &fixture.metrics,
        account: &FunctionAccount::default(),
        partial: &fixture.partial,
        record: &|_| (),
    };
    // There is no other slot: taking one again would wait for ever.
    let ran = attempts.run(slot, |_, _| async { outcome(Ok(Bytes::new())) });
    assert!(ran.await.is_ok());
    assert_eq!(fixture.admission.load(), (0, 0));
}

#[tokio::test]
async fn queue_time_before_the_first_attempt_is_recorded() {
    let fixture = Fixture::new(0);
    let since = Instant::now().checked_sub(Duration::from_secs(1)).unwrap();
    fixture.request.queued_since.set(since).unwrap();
    let result = fixture.run(|| async { outcome(Ok(Bytes::new())) }).await;
    assert!(result.is_ok());
    assert!(fixture.records.lock()[0].timing.unwrap().queue_us >= 1_000_000);
}

#[test]
fn attempt_lost_on_a_peer_is_recorded() {
    let fixture = Fixture::new(0);
    let record =
        fixture
            .request
            .record(Timestamp(5), Duration::from_millis(7), "gone".into(), None);
    assert_eq!(record.request_id, fixture.request.id);
    assert_eq!(
        (record.attempt, record.duration_ms, record.input_size),
        (1, 7, 7)
    );
    assert_eq!(
        (record.status, &*record.error_message),
        (InvocationStatus::Error, "gone")
    );
}

#[tokio::test]
async fn each_attempt_is_recorded_under_one_request() {
    let fixture = Fixture::new(2);
    let mut codes = [3, 4, 0].into_iter();
    let result = fixture
        .run(|| {
            let code = codes.next().unwrap();
            async move {
                match code {
                    0 => outcome(Ok(Bytes::new())),
                    code => exit(code),
                }
            }
        })
        .await;
    assert!(result.is_ok());
    let journal = fixture.journal();
    let numbers: Vec<_> = journal.iter().map(|(n, ..)| *n).collect();
    assert_eq!(numbers, [1, 2, 3]);
    assert_eq!(journal[1].2, "the function exited with code 4");
    assert_eq!(journal[2].1, InvocationStatus::Success);
    assert_eq!(fixture.metrics.retries.get(), 2);
}

#[tokio::test]
async fn retries_stop_at_the_limit_or_on_permanent_errors() {
    let fixture = Fixture::new(1);
    let result = fixture.run(|| async { exit(1) }).await;
    assert!(matches!(result, Err(Failure::Guest(_))));
    assert_eq!(fixture.journal().len(), 2);
    let fixture = Fixture::new(5);
    let timeout = GuestError::Timeout {
        after: Duration::from_secs(1),
    };
    let result = fixture
        .run(|| async { outcome(Err(timeout.clone())) })
        .await;
    assert!(matches!(
        result,
        Err(Failure::Guest(GuestError::Timeout { .. }))
    ));
    assert_eq!(fixture.journal()[0].1, InvocationStatus::Timeout);
    assert_eq!(fixture.journal().len(), 1);
    let fixture = Fixture::new(5);
    let unavailable = || ApiError::new(ErrorCode::FunctionUnavailable, "no module");
    let result = fixture.run(|| async { Err(unavailable()) }).await;
    assert!(matches!(result, Err(Failure::NotStarted(_))));
    assert_eq!(
        fixture.journal(),
        [(1, InvocationStatus::Error, "no module".into())]
    );
}

#[tokio::test]
async fn cancelled_attempt_is_recorded_and_releases_its_slot() {
    let fixture = Fixture::new(5);
    let mut call = Box::pin(fixture.run(std::future::pending));
    assert!(futures::poll!(&mut call).is_pending());
    drop(call);
    let cancelled = "the caller disconnected before the response".to_owned();
    assert_eq!(fixture.journal(), [(1, InvocationStatus::Error, cancelled)]);
    assert_eq!(fixture.metrics.cancelled.get(), 1);
    let again = fixture.run(|| async { outcome(Ok(Bytes::new())) }).await;
    assert!(again.is_ok(), "the only slot is free again");
}

#[tokio::test]
async fn cancellation_in_the_queue_leaves_no_record() {
    let fixture = Fixture::new(0);
    let slot = fixture
        .admission
        .acquire_slot(
            &fixture.request.function.namespace,
            0,
            &Waiter::without_client(),
        )
        .await;
    let mut call = Box::pin(fixture.run(|| async { exit(1) }));
    assert!(futures::poll!(&mut call).is_pending());
    drop(call);
    assert!(fixture.journal().is_empty() && slot.is_ok());
}

#[tokio::test]
async fn backoff_holds_no_slot_and_ends_on_drain() {
    let mut fixture = Fixture::new(5);
    let mut function = (*fixture.request.function).clone();
    function.spec.retry_delay_seconds = 300;
    fixture.request.function = Arc::new(function);
    let mut call = Box::pin(fixture.run(|| async { exit(9) }));
    assert!(futures::poll!(&mut call).is_pending());
    let namespace = &fixture.request.function.namespace;
    assert!(fixture.admission.try_acquire_slot(namespace, 0).is_some());
    fixture.admission.close();
    let result = call.await;
    assert!(matches!(
        result,
        Err(Failure::Guest(GuestError::Exit { code: 9, .. }))
    ));
    assert_eq!(fixture.journal().len(), 1);
}
