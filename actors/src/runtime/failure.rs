//! Classifies why a guest stopped, with a message for its author.

use orama_proto::invocation::LogLevel;
use orama_proto::limits::OUTPUT_MAX_BYTES;
use wasmtime::{PoolConcurrencyLimitError, Trap, WasmBacktrace};

use super::call::{EXPECTED_FAILURES, GuestError};
use super::call_deadline::timeout_error;
use super::guest::{Guest, Stdout};
use super::output::{DETAIL_MAX_BYTES, LineStream, panic_text, tail_text};
use super::request_body::RequestBody;
use super::time_limit::LongRequestLimit;
use super::waiting::ConnectionLimit;

/// Host functions return one of these to end the guest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Stop {
    #[error("the guest exited with code {0}")]
    Exit(i32),
    #[error("the guest exceeded its output limit")]
    OutputTooLarge,
    #[error("the guest ran out of time")]
    Timeout,
    #[error("the guest has passed the check of its start")]
    Started,
    #[error("the node has no more memory for the guest")]
    NodeMemory,
    #[error(transparent)]
    Connection(ConnectionLimit),
    #[error("the request body did not arrive completely")]
    RequestBody,
    #[error("handle returned a result that is not in its memory")]
    BadResult,
    #[error("malloc returned a pointer that is not in the guest's memory")]
    BadPointer,
    #[error("the module only serves WebSockets: it exports neither `_start` nor `handle`")]
    OnlySockets,
}

/// An error from creating an instance or from running it.
pub(crate) enum Failure {
    /// It happened before any of the guest's code ran.
    Instance(wasmtime::Error),
    /// It happened while the guest ran.
    Run(wasmtime::Error),
    /// The guest did not end in time.
    Timeout,
    /// A long request reached one of its limits.
    Long(LongRequestLimit),
}

/// Converts a failure to an error for the function's author. Returns `Ok` for a normal exit, such as `proc_exit(0)`.
pub(crate) fn classify(failure: Failure, guest: &mut Guest) -> Result<(), GuestError> {
    let error = match failure {
        Failure::Timeout => {
            if let Some(sql) = guest.pending_sql.take() {
                guest
                    .log
                    .warn(&format!("it timed out while running: {sql}"));
            }
            return Err(timeout_error(guest));
        }
        Failure::Long(limit) => return Err(GuestError::LongRequest(limit)),
        Failure::Instance(error) | Failure::Run(error)
            if error.is::<PoolConcurrencyLimitError>() =>
        {
            return Err(GuestError::Instance(
                "all instances of this node are in use".into(),
            ));
        }
        // Traps in a start function, and initial memory above the limit, are the guest's fault and not the node's.
        Failure::Instance(error)
            if !error.is::<Stop>() && !error.is::<Trap>() && !guest.account.hit_limit =>
        {
            return Err(GuestError::Instance(format!("{error:#}")));
        }
        Failure::Instance(error) | Failure::Run(error) => error,
    };
    // What a server prints while it starts is no response.
    if guest.is_starting_server {
        guest.send_stdout_to_log();
    }
    match error.downcast_ref::<Stop>() {
        // One that has acted may have run as a job, which a retry would repeat.
        Some(Stop::Exit(0))
            if guest.is_starting_server && (guest.is_start_check || !guest.has_acted) =>
        {
            let detail = format!("main ended before web.Serve. {}", end_of_output(guest));
            let detail = detail.trim_end().to_owned();
            return Err(GuestError::Exit { code: 0, detail });
        }
        Some(Stop::Exit(0)) => return Ok(()),
        Some(Stop::Timeout) => return Err(timeout_error(guest)),
        Some(Stop::NodeMemory) => return Err(GuestError::NodeMemory),
        Some(Stop::Connection(limit)) => return Err(GuestError::Connection(*limit)),
        Some(Stop::OutputTooLarge) => {
            return Err(GuestError::OutputTooLarge {
                limit: OUTPUT_MAX_BYTES,
            });
        }
        Some(Stop::Exit(code)) if !guest.account.hit_limit => {
            return Err(GuestError::Exit {
                code: *code,
                detail: match *code {
                    GO_PANIC_EXIT_CODE => failure_detail(guest),
                    code if EXPECTED_FAILURES.contains(&code) => guest.stderr.last_line(),
                    _ => end_of_output(guest),
                },
            });
        }
        _ => {}
    }
    let reason = reason(&error);
    if guest.account.hit_limit {
        let detail = failure_detail(guest);
        return Err(GuestError::Memory {
            limit_mb: guest.account.limit_mb(),
            detail: if detail.is_empty() { reason } else { detail },
        });
    }
    let message = match failure_detail(guest) {
        detail if detail.is_empty() => reason,
        detail => format!("{reason}: {detail}"),
    };
    log_stack(&error, guest);
    Err(GuestError::Trap(message))
}

/// Only the engine of `orama dev` captures a stack.
fn log_stack(error: &wasmtime::Error, guest: &mut Guest) {
    let Some(stack) = error.downcast_ref::<WasmBacktrace>() else {
        return;
    };
    if stack.frames().iter().any(|it| it.func_name().is_some()) {
        // Its text has the demangled names, each after an address and the module's name.
        let text = stack.to_string();
        for (_, name) in text.lines().filter_map(|line| line.split_once('!')) {
            guest
                .log
                .push_bytes(LogLevel::Error, format!("  at {name}").as_bytes());
        }
    } else if guest.stderr.tail().contains("RUST_BACKTRACE") {
        guest
            .log
            .warn("for a stack with names, set strip = \"debuginfo\" in Cargo.toml");
    }
}

/// Replaces a failure or a 5xx response that the streamed request body caused. A 4xx response is the function's choice.
pub(super) fn blame_body(
    result: Result<(), GuestError>,
    body: &RequestBody,
    guest: &Guest,
) -> Result<(), GuestError> {
    let status = match &result {
        Ok(()) => guest.http.as_ref().map_or(200, |http| http.head.status),
        Err(error) => error.expected().map_or(500, |(status, _)| status),
    };
    if status < 500 {
        return result;
    }
    guest.check_body_fits();
    if matches!(result, Err(GuestError::Timeout { .. })) {
        body.timed_out();
    }
    match body.guest_error() {
        Some(error) => Err(GuestError::RequestBody(error)),
        None => result,
    }
}

/// The exit code of a Go program that panicked, or whose runtime failed.
const GO_PANIC_EXIT_CODE: i32 = 2;

/// The panic message of the language's runtime, or else the end of the guest's output. A panic on a command's stdout is
/// also logged, because a failed guest's output is discarded.
fn failure_detail(guest: &mut Guest) -> String {
    if let Stdout::Result(output) = &guest.stdout
        && let Some(panic) = panic_text(&output.bytes)
    {
        let mut lines = LineStream::new(LogLevel::Error);
        lines.write(panic, &mut guest.log);
        lines.flush(&mut guest.log);
        let prefix = &panic[..panic.len().min(DETAIL_MAX_BYTES)];
        return String::from_utf8_lossy(prefix).trim_end().to_owned();
    }
    guest
        .log
        .panic_message()
        .unwrap_or_else(|| end_of_output(guest))
}

/// The end of stderr, else of stdout.
fn end_of_output(guest: &Guest) -> String {
    match guest.stderr.tail() {
        detail if !detail.is_empty() => detail,
        _ => match &guest.stdout {
            Stdout::Result(output) => tail_text(&output.bytes),
            Stdout::Log(stream) => stream.tail(),
        },
    }
}

fn reason(error: &wasmtime::Error) -> String {
    if let Some(stop) = error.downcast_ref::<Stop>() {
        return stop.to_string();
    }
    match error.downcast_ref::<Trap>() {
        Some(Trap::StackOverflow) => "stack overflow: the calls are nested too deeply".into(),
        Some(Trap::UnreachableCodeReached) => {
            "unreachable code reached, as after a panic or an abort".into()
        }
        Some(Trap::MemoryOutOfBounds) => "memory access out of bounds".into(),
        Some(Trap::TableOutOfBounds) => "table access out of bounds".into(),
        Some(Trap::IndirectCallToNull) => "indirect call through a null function pointer".into(),
        Some(Trap::BadSignature) => "indirect call of a function that has another signature".into(),
        Some(Trap::IntegerDivisionByZero) => "integer division by zero".into(),
        Some(trap) => trap.to_string(),
        None => error.root_cause().to_string(),
    }
}
