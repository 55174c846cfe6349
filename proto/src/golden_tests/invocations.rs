//! Forwarded invocations, and records of the journal.

use super::{client, cpu_load, function, namespace};
use crate::error::ErrorCode;
use crate::forward::{ForwardResponse, ForwardedInvoke, NotStarted, WireError};
use crate::golden::{Golden, has_every_variant};
use crate::http::{HttpHead, HttpSummary};
use crate::invocation::{
    InvocationRecord, InvocationStatus, Lineage, LogLevel, LogLine, Principal, SocketEvent, Trigger,
};
use crate::timing::Timing;
use crate::traceparent::TraceParent;
use crate::{ContentId, RequestId, Timestamp};

#[test]
fn golden_forwarded_invocations() {
    let mut golden = Golden::open("forwarded");
    let jwt = Principal::Jwt {
        namespace: namespace(),
        subject: "0xabc".into(),
        claims: [("role".to_owned(), "admin".to_owned())].into(),
    };
    let key = Principal::ApiKey {
        namespace: namespace(),
        key_id: "k".into(),
    };
    let invokes = [
        ("by-nobody", Principal::Anonymous, Trigger::Http),
        ("by-key", key, Trigger::Websocket),
        ("by-token", jwt, Trigger::Pubsub),
        ("by-admin", Principal::Admin, Trigger::Cron),
        ("by-system", Principal::System, Trigger::Function),
        ("by-workflow", Principal::System, Trigger::Workflow),
        ("by-queue", Principal::System, Trigger::Queue),
        ("by-object", Principal::Anonymous, Trigger::Object),
    ];
    has_every_variant(invokes.iter().map(|(_, it, _)| it));
    has_every_variant(invokes.iter().map(|(_, _, it)| it));
    let by_event = Lineage {
        trigger_depth: 2,
        call_depth: 3,
        attempt: 4,
        ..Lineage::ROOT
    };
    let by_event = ("by-event", Principal::System, Trigger::Pubsub, by_event);
    let by_client = Lineage {
        client: Some(client()),
        ..Lineage::ROOT
    };
    let by_client = (
        "by-client",
        Principal::Anonymous,
        Trigger::Websocket,
        by_client,
    );
    let mut fenced = (
        "by-ordered-event",
        Principal::System,
        Trigger::Function,
        by_event.3,
    );
    fenced.3.fence = Some(crate::invocation::Fence {
        row: 5,
        due: 6,
        epoch: 7,
    });
    let mut fenced_client = fenced.clone();
    fenced_client.0 = "by-ordered-event-of-client";
    fenced_client.3.client = by_client.3.client;
    let by_request = Lineage::ROOT;
    let by_request = (
        "by-request",
        Principal::Anonymous,
        Trigger::Http,
        by_request,
    );
    let traced = (
        "by-trace",
        Principal::Anonymous,
        Trigger::Http,
        by_request.3,
    );
    let summarized = (
        "with-summary",
        Principal::Anonymous,
        Trigger::Http,
        by_request.3,
    );
    let parent = TraceParent::parse("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01");
    let invokes = invokes.map(|(sample, by, trigger)| (sample, by, trigger, Lineage::ROOT));
    for (sample, principal, trigger, lineage) in invokes.into_iter().chain([
        by_event,
        by_client,
        by_request,
        traced,
        fenced,
        fenced_client,
        summarized,
    ]) {
        let invoke = ForwardedInvoke {
            request_id: RequestId::from("r-1").with_parent(parent.filter(|_| sample == "by-trace")),
            namespace: namespace(),
            function: function(),
            function_id: "f-1".into(),
            version: 7,
            wasm_cid: ContentId::of(b"wasm"),
            principal,
            trigger,
            hops: 1,
            lineage,
            http_request: (sample == "by-request").then(|| r#"{"method":"GET"}"#.into()),
            http_summary: (sample == "with-summary").then(|| HttpSummary::new("GET", "/cart")),
        };
        golden.holds(sample, &invoke.encode(b"input").unwrap(), |bytes| {
            let (head, at) = ForwardedInvoke::decode(bytes).unwrap();
            head.encode(&bytes[at..]).unwrap()
        });
    }
    let failed = |code| {
        ForwardResponse::Failed(WireError {
            code,
            message: "why".into(),
            retryable: true,
            retry_after: Some(1.5),
        })
    };
    let codes = [
        ("failed-first-code", ErrorCode::ValidationFailed),
        ("failed-unauthorized", ErrorCode::Unauthorized),
        ("failed-forbidden", ErrorCode::Forbidden),
        ("failed-not-found", ErrorCode::NotFound),
        ("failed-method-not-allowed", ErrorCode::MethodNotAllowed),
        ("failed-conflict", ErrorCode::Conflict),
        ("failed-payload-too-large", ErrorCode::PayloadTooLarge),
        ("failed-rate-limited", ErrorCode::RateLimited),
        ("failed-storage-quota", ErrorCode::StorageQuotaExceeded),
        ("failed-internal", ErrorCode::Internal),
        ("failed-execution", ErrorCode::FunctionExecutionFailed),
        ("failed-deploy", ErrorCode::FunctionDeployFailed),
        ("failed-unavailable", ErrorCode::ServiceUnavailable),
        ("failed-no-function", ErrorCode::FunctionUnavailable),
        ("failed-last-code", ErrorCode::Timeout),
        ("failed-upstream", ErrorCode::UpstreamFailed),
        ("failed-not-direct", ErrorCode::FunctionNotDirectlyInvocable),
        ("failed-unconfirmed", ErrorCode::ConfirmationRequired),
    ];
    has_every_variant(codes.iter().map(|(_, it)| it));
    let replies = [
        ("done", ForwardResponse::Done { duration_ms: 3 }),
        ("busy", ForwardResponse::NotStarted(NotStarted::Busy)),
        (
            "namespace-busy",
            ForwardResponse::NotStarted(NotStarted::NamespaceBusy),
        ),
        (
            "not-ready",
            ForwardResponse::NotStarted(NotStarted::NotReady),
        ),
        (
            "draining",
            ForwardResponse::NotStarted(NotStarted::Draining),
        ),
        (
            "done-http",
            ForwardResponse::DoneHttp {
                duration_ms: 3,
                head: HttpHead {
                    status: 302,
                    headers: vec![("Location".into(), "/".into())],
                },
            },
        ),
    ];
    let failures = codes.map(|(sample, code)| (sample, failed(code)));
    let replies: Vec<_> = replies.into_iter().chain(failures).collect();
    has_every_variant(replies.iter().map(|(_, it)| it));
    has_every_variant(replies.iter().filter_map(|(_, it)| match it {
        ForwardResponse::NotStarted(why) => Some(why),
        _ => None,
    }));
    for (sample, reply) in replies {
        golden.holds(
            sample,
            &reply.encode(cpu_load(), b"out").unwrap(),
            |bytes| {
                let (head, load, at) = ForwardResponse::decode(bytes).unwrap();
                head.encode(load, &bytes[at..]).unwrap()
            },
        );
    }
}

#[test]
fn golden_records_of_the_journal() {
    let mut golden = Golden::open("invocations");
    let line = |level| LogLine {
        level,
        message: "said".into(),
        timestamp: Timestamp(3),
        is_from_platform: false,
    };
    let statuses = [
        ("success", InvocationStatus::Success),
        ("error", InvocationStatus::Error),
        ("timeout", InvocationStatus::Timeout),
    ];
    let levels = [LogLevel::Info, LogLevel::Warn, LogLevel::Error];
    has_every_variant(statuses.iter().map(|(_, it)| it));
    has_every_variant(&levels);
    let events = [SocketEvent::Open, SocketEvent::Frame, SocketEvent::Close];
    has_every_variant(&events);
    let with_options = [
        "http",
        "key",
        "http-key",
        "timing",
        "http-timing",
        "key-timing",
        "http-key-timing",
        "node",
        "node-open",
        "node-frame",
        "node-close",
    ]
    .map(|sample| (sample, InvocationStatus::Success));
    for (sample, status) in statuses.into_iter().chain(with_options) {
        let value = InvocationRecord {
            id: "i-1".into(),
            request_id: RequestId::from("r-1"),
            namespace: namespace(),
            function: function(),
            version: 7,
            attempt: 2,
            trigger_type: Trigger::Cron,
            caller_wallet: "0xabc".into(),
            input_size: 10,
            output_size: 11,
            started_at: Timestamp(12),
            completed_at: Timestamp(13),
            duration_ms: 14,
            status,
            error_message: "why".into(),
            memory_used_mb: 15,
            wasm_logs: levels.map(line).into(),
            dropped_log_lines: 16,
            http: sample.starts_with("http").then(|| HttpSummary {
                status: Some(503),
                ..HttpSummary::new("GET", "/cart")
            }),
            key_id: sample.contains("key").then(|| "key_1-read".into()),
            node: sample.starts_with("node").then(|| "n1".into()),
            socket_event: events.into_iter().find(|it| sample == format!("node-{it}")),
            timing: sample.contains("timing").then_some(Timing {
                queue_us: 17,
                cpu_us: 2_000,
                sql_us: 3_000,
                fetch_us: 4_000,
                other_us: 5_000,
                sql_calls: 18,
                fetch_calls: 19,
                other_calls: 20,
            }),
        };
        assert_eq!(
            InvocationRecord::decode(&value.encode().unwrap()).unwrap(),
            value
        );
        let stored = golden.stored(sample, || value.encode().unwrap());
        assert_eq!(
            InvocationRecord::decode(&stored).unwrap(),
            value,
            "{sample}"
        );
        // The other samples have versions that are only read.
        if value.node.is_some() {
            assert_eq!(value.encode().unwrap(), stored, "{sample}");
        }
    }
}
