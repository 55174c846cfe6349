//! Open spans, and how they find their trace and their parent.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Status};
use orama_proto::traceparent::TraceParent;
use orama_proto::{RequestId, Timestamp};
use prost::Message;

use super::queue::{Entry, Queue, Size};

pub(super) use opentelemetry_proto::tonic::trace::v1::Span as SpanData;

/// The maximum spans per request, event or forwarded invocation on this node, including retries and nested calls.
pub(super) const SPANS_MAX: u32 = 500;
/// A shorter wait gets no span.
const WAIT_MIN_NANOS: u64 = 1_000_000;
/// The flags that W3C Trace Context defines. A participant in a trace clears all others.
const KNOWN_FLAGS: u8 = 0b11;

/// The part of a sampled trace that runs on this node. It travels with the request id.
pub(super) struct Trace {
    queue: Arc<Queue<SpanData>>,
    id: u128,
    flags: u8,
    spans: AtomicU32,
}

impl Trace {
    /// Returns a copy of `id` with span recording enabled.
    pub(super) fn record(id: &RequestId, queue: &Arc<Queue<SpanData>>) -> RequestId {
        let flags = id.parent().map_or(0, TraceParent::flags);
        let trace = Self {
            queue: Arc::clone(queue),
            id: trace_id(id),
            flags: flags & KNOWN_FLAGS | TraceParent::SAMPLED,
            spans: AtomicU32::new(0),
        };
        id.with_recorder(id.parent(), Arc::new(trace))
    }
}

/// The trace id of a request. Without a `traceparent`, it is built from the bits that all related request ids share.
/// These bits form its suffix, so that logs can be searched by trace id.
pub(super) fn trace_id(id: &RequestId) -> u128 {
    if let Some(parent) = id.parent() {
        return parent.trace_id();
    }
    let shared_bits = id.trace().unwrap_or_default();
    xxhash_rust::xxh3::xxh3_128(&shared_bits.to_be_bytes()) << 60 | u128::from(shared_bits)
}

/// An operation in progress, which is exported when it is dropped. Outside a sampled trace it does nothing.
#[derive(Default)]
#[must_use]
pub struct Span(Option<Box<OpenSpan>>);

pub(super) struct OpenSpan {
    trace: Arc<Trace>,
    context: TraceParent,
    pub(super) data: SpanData,
    pub(super) on_drop: OnDrop,
}

pub(super) enum OnDrop {
    /// Exports the span as cancelled: its future was dropped before the operation ended.
    Cancel,
    Export,
    ExportIfLong,
    Discard,
}

impl Span {
    /// Starts a span under the one that `id` names. `describe` runs only if it is recorded.
    #[inline]
    pub(super) fn start(
        id: &RequestId,
        kind: SpanKind,
        describe: impl FnOnce(&mut OpenSpan),
    ) -> Self {
        if id.recorder().is_none() {
            return Self(None);
        }
        let mut open = OpenSpan::new(id, kind);
        if let Some(open) = &mut open {
            describe(open);
        }
        Self(open)
    }

    /// Ends the span. `describe` runs only if it is recorded.
    #[inline]
    pub(super) fn end_with(self, describe: impl FnOnce(&mut OpenSpan)) {
        if let Some(mut open) = self.0 {
            open.on_drop = OnDrop::Export;
            describe(&mut open);
        }
    }

    /// Ends the span, with the type of its error if it failed.
    pub(crate) fn end(self, error: Option<&'static str>) {
        self.end_with(|open| error.into_iter().for_each(|error| open.fail(error, "")));
    }

    /// When it began, in nanoseconds, if it is recorded.
    pub(super) fn start_time(&self) -> Option<u64> {
        self.0.as_ref().map(|open| open.data.start_time_unix_nano)
    }

    pub(super) fn set_times(&mut self, start: u64, duration: Duration) {
        if let Some(open) = &mut self.0 {
            let duration = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
            open.data.start_time_unix_nano = start;
            open.data.end_time_unix_nano = start.saturating_add(duration);
        }
    }

    /// The `traceparent` for children of this span, if it is recorded.
    pub(crate) fn context(&self) -> Option<TraceParent> {
        self.0.as_ref().map(|open| open.context)
    }

    /// The same request id, for children of this span.
    #[inline]
    pub(crate) fn id_within(&self, id: &RequestId) -> RequestId {
        match &self.0 {
            Some(open) => id.with_recorder(Some(open.context), open.trace.clone()),
            None => id.clone(),
        }
    }
}

impl OpenSpan {
    #[cold]
    fn new(id: &RequestId, kind: SpanKind) -> Option<Box<Self>> {
        let trace = Arc::clone(id.recorder()?).downcast::<Trace>().ok()?;
        let increment = |spans| (spans < SPANS_MAX).then(|| spans + 1);
        let counted = (trace.spans).fetch_update(Ordering::Relaxed, Ordering::Relaxed, increment);
        if counted.is_err() {
            trace.queue.metrics.over_limit.inc();
            return None;
        }
        let context = TraceParent::new(trace.id, rand::random::<u64>().max(1), trace.flags);
        let parent = id.parent().map(|parent| parent.span_id().to_be_bytes());
        let data = SpanData {
            trace_id: trace.id.to_be_bytes().into(),
            span_id: context.span_id().to_be_bytes().into(),
            parent_span_id: parent.map(Vec::from).unwrap_or_default(),
            flags: trace.flags.into(),
            kind: kind.into(),
            start_time_unix_nano: nanos(Timestamp::now()),
            ..SpanData::default()
        };
        Some(Box::new(Self {
            trace,
            context,
            data,
            on_drop: OnDrop::Cancel,
        }))
    }

    pub(super) fn text(&mut self, key: &str, value: &str) {
        self.data.attributes.push(attribute(key, value));
    }

    pub(super) fn number(&mut self, key: &str, value: impl Into<i64>) {
        let value = Value::IntValue(value.into());
        self.data.attributes.push(key_value(key, value));
    }

    pub(super) fn fail(&mut self, error_type: &str, message: &str) {
        self.text("error.type", error_type);
        self.data.status = Some(Status {
            code: StatusCode::Error.into(),
            message: message.to_owned(),
        });
    }
}

impl Drop for OpenSpan {
    fn drop(&mut self) {
        let start = self.data.start_time_unix_nano;
        let end = match self.data.end_time_unix_nano {
            0 => nanos(Timestamp::now()).max(start),
            end => end,
        };
        match self.on_drop {
            OnDrop::Discard => return,
            OnDrop::ExportIfLong if end - start < WAIT_MIN_NANOS => return,
            OnDrop::Cancel => self.fail("cancelled", ""),
            OnDrop::Export | OnDrop::ExportIfLong => {}
        }
        self.data.end_time_unix_nano = end;
        self.trace.queue.push(std::mem::take(&mut self.data));
    }
}

impl Entry for SpanData {
    fn size(&self) -> Size {
        let fixed = size_of::<Self>() + self.attributes.capacity() * size_of::<KeyValue>();
        Size {
            items: 1,
            bytes: fixed + self.encoded_len(),
        }
    }

    fn encode(spans: Vec<Self>, resource: Resource) -> Vec<u8> {
        let scope_spans = vec![ScopeSpans {
            scope: Some(scope()),
            spans,
            ..ScopeSpans::default()
        }];
        let resource_spans = vec![ResourceSpans {
            resource: Some(resource),
            scope_spans,
            ..ResourceSpans::default()
        }];
        ExportTraceServiceRequest { resource_spans }.encode_to_vec()
    }

    fn rejected(response: &[u8]) -> Option<(i64, String)> {
        let response = ExportTraceServiceResponse::decode(response).ok()?;
        let partial = response.partial_success?;
        Some((partial.rejected_spans, partial.error_message))
    }
}

pub(super) fn nanos(time: Timestamp) -> u64 {
    time.0.saturating_mul(1_000)
}

pub(super) fn scope() -> InstrumentationScope {
    InstrumentationScope {
        name: "orama".into(),
        version: env!("CARGO_PKG_VERSION").into(),
        ..InstrumentationScope::default()
    }
}

pub(super) fn attribute(key: &str, text: &str) -> KeyValue {
    key_value(key, Value::StringValue(text.to_owned()))
}

fn key_value(key: &str, value: Value) -> KeyValue {
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value: Some(value) }),
        ..KeyValue::default()
    }
}
