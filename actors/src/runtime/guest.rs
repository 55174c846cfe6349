//! The data of one invocation, which its instance's store holds.
//!
//! Nothing of an invocation is kept anywhere else: when the store is dropped, the caller, its secrets and its
//! log are gone too.

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::RequestId;
use orama_proto::Timestamp;
use orama_proto::function::{Compatibility, FunctionVersion};
use orama_proto::host_error::HostError;
use orama_proto::http::HttpHead;
use orama_proto::invocation::{Lineage, LogLevel, Principal, Trigger};
use orama_proto::invocation_kind::InvocationKind;
use wasmtime::{Memory, ModuleExport, TypedFunc};
use zeroize::Zeroizing;

use super::call::Call;
use super::event_guard::EventGuard;
use super::exchange::HttpExchange;
use super::extensible::Extension;
use super::failure::Stop;
use super::gate::OutputGate;
use super::headroom::Headroom;
use super::limiter::MemoryAccount;
use super::operations::Operations;
use super::output::{DETAIL_MAX_BYTES, LineStream, Log, Output};
use super::request_body::RequestBody;
use super::reuse::Mailbox;
use super::script::Stacks;
use super::slices::{Activity, Lane};
use super::transaction::OpenTransaction;
use super::waiting::{Connections, Sleeper};
use super::waits::Waits;
use super::wasi::{Files, Stdio};

/// The first value of a guest's monotonic clock. It is not 0, because some language runtimes take 0 for "not
/// read yet".
pub(crate) const MONOTONIC_START_NANOS: u64 = 1_000_000_000;

/// The longest message that `last_error` returns.
const ERROR_MAX_BYTES: usize = 1024;

/// A guest's deadline, and its timeout. A long request's deadline is the end of the longest time that it may last.
#[derive(Clone, Copy)]
pub(crate) struct Deadline {
    pub(crate) at: Instant,
    pub(crate) after: Duration,
}

/// Where stdout goes.
pub(crate) enum Stdout {
    /// To the result of the invocation.
    Result(Output),
    /// To the log, because the result is returned in another way.
    Log(LineStream),
}

/// The response that a guest chose in place of its output.
pub(crate) struct GuestResponse {
    pub(crate) head: HttpHead,
    pub(crate) body: Vec<u8>,
    /// Bytes of the body that were sent while the guest ran.
    pub(crate) sent: u64,
}

/// How the guest allocates memory for bytes from the host.
#[derive(Clone)]
pub(crate) enum Allocator {
    /// The module exports no allocator.
    None,
    /// The exported function, which this instance has not looked up yet.
    Export(ModuleExport),
    /// The function, ready to be called.
    Ready(TypedFunc<u32, u32>),
    /// The allocator is running and cannot be entered a second time.
    Busy,
}

/// Per-invocation state of the host function families, keyed by type.
#[derive(Default)]
pub(crate) struct HostState(Vec<Box<dyn Any + Send>>);

impl HostState {
    /// The value of this type, created when it is first used.
    pub(crate) fn get_or_default<T: Default + Send + 'static>(&mut self) -> &mut T {
        let found = self.0.iter().position(|value| value.is::<T>());
        let index = found.unwrap_or_else(|| {
            self.0.push(Box::<T>::default());
            self.0.len() - 1
        });
        match self.0[index].downcast_mut() {
            Some(value) => value,
            None => unreachable!("it was found by its type"),
        }
    }
}

/// Adds up intervals, including one that is cut short by a timeout.
#[derive(Default)]
pub(crate) struct Stopwatch {
    total: Duration,
    since: Option<Instant>,
}

impl Stopwatch {
    pub(crate) fn start_at(&mut self, start: Instant) {
        self.since = Some(start);
    }

    /// Ends the current interval at a time that has passed.
    pub(crate) fn stop_at(&mut self, end: Instant) {
        if let Some(since) = self.since.take() {
            self.total += end.saturating_duration_since(since);
        }
    }

    /// Ends the current interval, and returns the total.
    pub(crate) fn stop(&mut self) -> Duration {
        if let Some(since) = self.since.take() {
            self.total += since.elapsed();
        }
        self.total
    }
}

/// The data of a guest's store.
pub(crate) struct Guest {
    pub(crate) request_id: RequestId,
    pub(crate) function: Arc<FunctionVersion>,
    pub(crate) principal: Arc<Principal>,
    pub(crate) kind: InvocationKind,
    pub(crate) trigger: Trigger,
    /// The chain of messages and calls that led to this call. Whatever the guest publishes or calls continues
    /// it.
    pub(crate) lineage: Lineage,
    pub(crate) http_request: Option<Arc<HttpExchange>>,
    /// The client that waits for the response. Unlike `http_request`, it is set even if the guest may not read the request.
    pub(crate) client: Option<Arc<HttpExchange>>,
    /// False while a reactor initialises, because there is no caller then.
    pub(crate) in_call: bool,
    /// Whether this run is the start-up for a snapshot, and not an invocation.
    pub(crate) becomes_snapshot: bool,
    /// Whether this run checks a program's start before it is published.
    pub(crate) is_start_check: bool,
    /// Whether it is a web server that has not looked at a client's request yet.
    pub(crate) is_starting_server: bool,
    /// Whether it has called a host function that may have an effect.
    pub(super) has_acted: bool,
    /// Whether the instance has turned to its first request.
    has_reached_request: bool,
    /// Whether the module may be a standard Go program.
    pub(super) may_be_go: bool,
    /// Where such a program has recently been found. See [`super::go_stack`].
    pub(super) running_functions: Vec<u32>,
    /// Whether the module gets the function's variables through WASI.
    pub(crate) wants_env: bool,
    /// Whether it also gets the secrets through WASI.
    pub(crate) wants_secrets: bool,
    /// The entries `NAME=VALUE` that `environ_sizes_get` has counted, which `environ_get` must return.
    pub(crate) listed_secrets: Zeroizing<Vec<String>>,

    pub(crate) stdin: Bytes,
    pub(crate) stdin_read: usize,
    pub(crate) event_guard: EventGuard,
    pub(crate) stdout: Stdout,
    /// The result of a command that has made it final, and now prints to the log.
    pub(crate) final_output: Option<Output>,
    /// The size of the result that a reactor returned, also when it is too large.
    pub(crate) returned: u64,
    pub(crate) http: Option<GuestResponse>,
    /// Whether its response is final, so that a later failure is only logged.
    pub(crate) has_responded: bool,
    /// The first failure of a socket's handler, after which the guest has continued.
    pub(crate) reported_failure: Option<String>,
    pub(crate) stderr: LineStream,
    pub(crate) stdio: Stdio,
    /// Created by its first call on a path.
    pub(crate) files: Option<Box<Files>>,
    pub(crate) log: Log,
    /// Why the latest host function has failed, if it has.
    pub(crate) last_error: Option<Box<HostError>>,
    pub(crate) host_state: HostState,
    pub(crate) stacks: Stacks,
    pub(crate) operations: Operations,
    /// Set in a Durable Object.
    pub(crate) gate: Option<Arc<dyn OutputGate>>,
    /// Set in an instance that can be reused.
    pub(crate) mailbox: Option<Arc<Mailbox>>,

    pub(crate) started_at: Timestamp,
    pub(crate) started: Instant,
    /// The value of the guest's monotonic clock at its start, in nanoseconds.
    pub(crate) monotonic_start: u64,
    pub(crate) deadline: Deadline,
    /// Set in an invocation of a workflow.
    pub(crate) extension: Option<Extension>,
    pub(crate) lane: Lane,
    pub(crate) activity: Option<Arc<Activity>>,
    pub(crate) account: MemoryAccount,
    /// Set if it may be packed while it waits.
    pub(super) connections: Option<Arc<Connections>>,
    /// Set after its first long wait.
    pub(super) sleeper: Option<Box<Sleeper>>,
    pub(crate) memory: Option<Memory>,
    pub(crate) allocator: Allocator,
    /// The SQL that the guest is waiting for. It is logged on a timeout.
    pub(crate) pending_sql: Option<String>,
    /// The time of SQL calls, also while the guest computes or waits for something else.
    pub(crate) sql_wait: Stopwatch,
    pub(crate) waits: Waits,
    /// Set from its first interactive transaction on.
    pub(crate) transaction: Option<Arc<dyn OpenTransaction>>,
    /// Whether the guest may know of a write that its SQL reads have not seen, for example from a `fetch`.
    pub(crate) restarts_read_session: bool,
}

impl Guest {
    /// Whether the function has `compatibility: workers`.
    pub(crate) fn is_workers(&self) -> bool {
        self.function.spec.options.compatibility == Compatibility::Workers
    }

    /// Keeps the failure of the running host function for `last_error`.
    pub(crate) fn set_last_error(&mut self, mut error: HostError) {
        let end = error.message.floor_char_boundary(ERROR_MAX_BYTES);
        error.message.truncate(end);
        self.last_error = Some(Box::new(error));
    }

    /// Notes that the guest turns to its request, where the check of its start ends.
    pub(crate) fn reach_request(&mut self) -> Result<(), Stop> {
        self.is_starting_server = false;
        if !std::mem::replace(&mut self.has_reached_request, true)
            && let Some(files) = &mut self.files
        {
            files.end_start();
        }
        if self.is_start_check {
            return Err(Stop::Started);
        }
        Ok(())
    }

    /// The request body, if stdin is a stream.
    pub(crate) fn request_body(&self) -> Option<&Arc<RequestBody>> {
        self.http_request.as_ref()?.body()
    }

    /// Notes that a streamed body did not fit, if the guest has reached its memory limit.
    pub(crate) fn check_body_fits(&self) {
        if self.account.hit_limit
            && let Some(body) = self.request_body()
        {
            body.exceeded_memory(self.account.limit_mb());
        }
    }

    /// Moves what a command has printed from its result to its log.
    pub(crate) fn log_output(&mut self) {
        if let Stdout::Result(output) = &mut self.stdout {
            let mut lines = LineStream::new(LogLevel::Info);
            lines.write(&std::mem::take(output).bytes, &mut self.log);
            lines.flush(&mut self.log);
        }
    }

    /// Like [`Self::log_output`], and for all later output too.
    pub(crate) fn send_stdout_to_log(&mut self) {
        if let Stdout::Result(output) = &self.stdout {
            let mut lines = LineStream::new(LogLevel::Info);
            lines.write(&output.bytes, &mut self.log);
            self.stdout = Stdout::Log(lines);
        }
    }

    /// Whether its output comes before its HTTP response. Such a function may set a response only because it has a request.
    pub(crate) fn prefers_output(&self) -> bool {
        self.kind == InvocationKind::SocketFrame && !self.function.spec.options.raw_http_response
    }

    /// Counts the failure of a socket's handler, for the record and for a canary.
    pub(crate) fn report_failure(&mut self, message: &[u8]) {
        if !self.kind.reports_failures() && !self.kind.is_in_object() {
            return;
        }
        let message = &message[..message.len().min(DETAIL_MAX_BYTES)];
        self.reported_failure
            .get_or_insert_with(|| String::from_utf8_lossy(message).into_owned());
        if let Some(listener) = self
            .http_request
            .as_ref()
            .and_then(|it| it.failure_listener())
        {
            listener();
        }
    }

    /// Resets a long-lived instance for its next call, and drops the previous call's data.
    pub(crate) fn take(&mut self, call: Call) {
        // The monotonic clock continues across calls.
        let clock = u64::try_from(self.started.elapsed().as_nanos()).unwrap_or(u64::MAX);
        let clock = self.monotonic_start.saturating_add(clock);
        let stdout = Stdout::Log(LineStream::new(LogLevel::Info));
        let next = Self::new(call, self.allocator.clone(), stdout, Headroom::default());
        let account = std::mem::take(&mut self.account);
        let memory = self.memory;
        let operations = std::mem::take(&mut self.operations);
        let stacks = std::mem::take(&mut self.stacks);
        let wants_env = self.wants_env;
        let wants_secrets = self.wants_secrets;
        let may_be_go = self.may_be_go;
        let files = self.files.take();
        *self = next;
        self.may_be_go = may_be_go;
        self.files = files;
        self.has_reached_request = true;
        self.wants_env = wants_env;
        self.wants_secrets = wants_secrets;
        self.stacks = stacks;
        self.operations = operations;
        self.account = account;
        self.account.hit_limit = false;
        self.monotonic_start = clock;
        self.memory = memory;
    }

    /// Releases the node's resources that a finished call holds, while its instance is idle.
    pub(super) fn become_idle(&mut self) {
        self.lane.release();
        self.account.set_reservation(None);
        self.http_request = None;
        self.client = None;
        self.activity = None;
        self.sleeper = None;
        self.stdin = Bytes::new();
        self.last_error = None;
        self.host_state = HostState::default();
    }

    /// Like [`Self::take`], for an idle command. The call's reservation must cover the instance's memory.
    pub(super) fn resume(&mut self, call: Call) {
        let mailbox = self.mailbox.take();
        let reserved = call.memory.clone();
        self.take(call);
        self.mailbox = mailbox;
        self.account.set_reservation(reserved);
        self.stdout = Stdout::Result(Output::default());
        // Restart descriptor numbering so that it never overflows. An idle instance has no open descriptors.
        self.operations = Operations::default();
    }

    /// Creates the state for a call, and starts its timeout.
    pub(crate) fn new(
        call: Call,
        allocator: Allocator,
        stdout: Stdout,
        headroom: Headroom,
    ) -> Self {
        let started = Instant::now();
        let after = call.timeout();
        Self {
            deadline: Deadline {
                at: started + call.time_to_deadline(),
                after,
            },
            account: MemoryAccount::new(
                call.function.spec.memory_limit_bytes(),
                headroom,
                call.memory,
            ),
            lane: Lane::new(call.slow_lane),
            activity: call.activity,
            connections: call.connections,
            sleeper: None,
            request_id: call.request_id,
            function: call.function,
            principal: call.principal,
            kind: call.kind,
            trigger: call.trigger,
            lineage: call.lineage,
            http_request: call.http_request,
            client: call.client,
            in_call: true,
            becomes_snapshot: false,
            is_start_check: false,
            is_starting_server: false,
            has_acted: false,
            has_reached_request: false,
            may_be_go: false,
            running_functions: Vec::new(),
            wants_env: false,
            wants_secrets: false,
            listed_secrets: Zeroizing::default(),
            stdin: call.input,
            stdin_read: 0,
            event_guard: call.event_guard,
            stdout,
            final_output: None,
            returned: 0,
            http: None,
            has_responded: false,
            reported_failure: None,
            stderr: LineStream::new(LogLevel::Error),
            stdio: Stdio::default(),
            files: None,
            log: Log::default(),
            last_error: None,
            host_state: HostState::default(),
            stacks: Stacks::default(),
            operations: Operations::default(),
            gate: None,
            mailbox: None,
            extension: None,
            started_at: Timestamp::now(),
            started,
            monotonic_start: MONOTONIC_START_NANOS,
            memory: None,
            allocator,
            pending_sql: None,
            sql_wait: Stopwatch::default(),
            waits: Waits::default(),
            transaction: None,
            restarts_read_session: false,
        }
    }
}
