//! Writes the journal records of an object, and counts its usage.
//!
//! A record shows the event's label as its method, and `CLASS/ID` as its path, so the filters for requests apply.

use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::durable_objects::ObjectId;
use orama_proto::function::FunctionVersion;
use orama_proto::http::{HttpSummary, logged_prefix};
use orama_proto::invocation::{InvocationRecord, InvocationStatus, LogLine, Trigger};
use orama_proto::limits::MIB;
use orama_proto::{RequestId, Timestamp};

use super::program::Program;
use crate::instrumentation::metering::FunctionAccount;
use crate::instrumentation::telemetry::Span;
use crate::invoke::Invoker;
use crate::runtime::guest::Guest;

/// The method in a record of what happened outside any event.
const BACKGROUND: &str = "(background)";
/// Leaves room for the whole id in a logged path.
const LOGGED_CLASS_MAX_BYTES: usize = 63;

/// The status and message of a record that is not a success.
pub(super) type RecordedError = (InvocationStatus, String);

/// The record of an event that has started.
pub(super) struct OpenRecord {
    request_id: RequestId,
    label: Arc<str>,
    started_at: Timestamp,
    pub(super) started: Instant,
    span: Span,
    input_size: u64,
    pub(super) output_size: u64,
    pub(super) memory_peak: usize,
    logs: Vec<LogLine>,
    dropped_log_lines: u64,
}

impl OpenRecord {
    /// A record without a span, which is not counted as an invocation.
    pub(super) fn background(request_id: RequestId) -> Self {
        Self::new(request_id, BACKGROUND, Span::default(), 0)
    }

    fn new(request_id: RequestId, label: &str, span: Span, input_size: usize) -> Self {
        Self {
            request_id,
            label: logged_prefix(label).into(),
            started_at: Timestamp::now(),
            started: Instant::now(),
            span,
            input_size: input_size as u64,
            output_size: 0,
            memory_peak: 0,
            logs: Vec::new(),
            dropped_log_lines: 0,
        }
    }

    /// The id under which the guest's own calls and spans appear.
    pub(super) fn guest_request_id(&self) -> RequestId {
        self.span.id_within(&self.request_id)
    }

    /// Takes the lines that the guest has logged since the last record.
    pub(super) fn take_from(&mut self, guest: &mut Guest) {
        let (lines, dropped) = guest.take_log();
        self.add_log(lines, dropped);
        self.memory_peak = guest.account.peak;
    }

    pub(super) fn add_log(&mut self, mut lines: Vec<LogLine>, dropped: u64) {
        self.logs.append(&mut lines);
        self.dropped_log_lines += dropped;
    }
}

/// Writes the records of one instance.
pub(super) struct Recorder {
    invoker: Arc<Invoker>,
    function: Arc<FunctionVersion>,
    pub(super) account: FunctionAccount,
    path: Option<Arc<str>>,
}

impl Recorder {
    pub(super) fn new(invoker: &Arc<Invoker>, program: &Program, id: ObjectId) -> Self {
        let function = Arc::clone(&program.function);
        let class = &program.class_name;
        let class = &class[..class.floor_char_boundary(LOGGED_CLASS_MAX_BYTES)];
        let logs_paths = function.spec.options.log_paths != Some(false);
        Self {
            account: invoker.cpu.costs.for_function(&function).account.clone(),
            path: logs_paths.then(|| format!("{class}/{id}").into()),
            invoker: Arc::clone(invoker),
            function,
        }
    }

    pub(super) fn begin(
        &self,
        request_id: RequestId,
        label: &str,
        input_size: usize,
    ) -> OpenRecord {
        self.account.started();
        let request_id = match request_id.recorder() {
            Some(_) => request_id,
            None => self.invoker.telemetry.resume(request_id),
        };
        let span = Span::attempt(&request_id, &self.function, Trigger::Object);
        OpenRecord::new(request_id, label, span, input_size)
    }

    pub(super) fn end(&self, open: OpenRecord, error: Option<RecordedError>) {
        let took = open.started.elapsed();
        let account = &self.account;
        account.ended(error.is_some(), took, open.memory_peak, Duration::ZERO);
        let record = self.complete(open, took, error);
        self.invoker.record_event(record, took);
    }

    /// Counts an exception that no handler's reply reports, such as that of a listener or a timer.
    pub(super) fn record_uncaught(&self, guest: &mut Guest, message: String) {
        let mut open = self.begin(guest.request_id.clone(), BACKGROUND, 0);
        open.take_from(guest);
        self.end(open, Some((InvocationStatus::Error, message)));
    }

    /// Records log lines or a failure that belong to no event.
    pub(super) fn end_background(&self, open: OpenRecord, error: Option<RecordedError>) {
        let record = self.complete(open, Duration::ZERO, error);
        self.invoker.telemetry.log(&record);
        self.invoker.journal.record(record);
    }

    fn complete(
        &self,
        open: OpenRecord,
        took: Duration,
        error: Option<RecordedError>,
    ) -> InvocationRecord {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let (status, error_message) = error.unwrap_or((InvocationStatus::Success, String::new()));
        let mut record = InvocationRecord {
            // The journal assigns the ID when it writes the record.
            id: String::new(),
            request_id: open.request_id,
            namespace: self.function.namespace.clone(),
            function: self.function.name.clone(),
            version: self.function.version,
            attempt: 1,
            trigger_type: Trigger::Object,
            caller_wallet: String::new(),
            input_size: open.input_size,
            output_size: open.output_size,
            started_at: open.started_at,
            completed_at: Timestamp(open.started_at.0.saturating_add(micros)),
            duration_ms: micros / 1_000,
            status,
            error_message,
            memory_used_mb: u32::try_from(open.memory_peak.div_ceil(MIB)).unwrap_or(u32::MAX),
            wasm_logs: open.logs,
            dropped_log_lines: open.dropped_log_lines,
            http: Some(HttpSummary {
                method: open.label,
                path: self.path.clone(),
                status: None,
            }),
            key_id: None,
            timing: None,
            node: None,
            socket_event: None,
        };
        open.span.end_attempt(&mut record);
        record
    }
}
