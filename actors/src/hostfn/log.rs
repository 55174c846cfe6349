//! Host functions that write to the invocation's log.

use orama_proto::invocation::LogLevel;
use wasmtime::Caller;

use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};
use crate::runtime::memory::{Slice, split};

/// The prefix byte with which the SDKs of modules from before 0.3.19 make `log_error` act as `log_warn`.
const WARNING: u8 = 0xff;
/// The same for `log_handler_failure`.
const FAILURE: u8 = 0xfe;

pub(crate) const FAMILY: &[Import] = &[
    // Writes a line to the invocation's log.
    import!([no_effect, never: go rust js] log_info(message: Slice) = info),
    // Writes a warning to the invocation's log.
    import!([no_effect, never: go rust js] log_warn(message: Slice) = warn),
    // Writes an error to the invocation's log.
    import!([no_effect, never: go rust js] log_error(message: Slice) = error),
    // Writes an error to the log, and counts it as the failure of a WebSocket's handler. The socket stays open.
    import!([no_effect, never: go rust js] log_handler_failure(message: Slice) = handler_failure),
    // Sends stdout to the log for the rest of the invocation, with what was printed so far. It is for a command that
    // sets an HTTP response.
    import!([no_effect, never] log_stdout() = stdout),
];

#[derive(Clone, Copy)]
enum Line {
    Info,
    Warning,
    Error,
    HandlerFailure,
}

fn stdout(caller: &mut Caller<'_, Guest>) {
    caller.data_mut().is_starting_server = false;
    caller.data_mut().send_stdout_to_log();
}

fn info(caller: &mut Caller<'_, Guest>, message: Slice) {
    write(caller, Line::Info, message);
}

fn warn(caller: &mut Caller<'_, Guest>, message: Slice) {
    write(caller, Line::Warning, message);
}

fn error(caller: &mut Caller<'_, Guest>, message: Slice) {
    write(caller, Line::Error, message);
}

fn handler_failure(caller: &mut Caller<'_, Guest>, message: Slice) {
    write(caller, Line::HandlerFailure, message);
}

fn write(caller: &mut Caller<'_, Guest>, line: Line, message: Slice) {
    let (memory, guest) = split(caller);
    let Ok(message) = memory.get(message) else {
        let problem = "a log message is not within the guest's memory";
        return guest.log.warn(problem);
    };
    match (line, message) {
        (Line::Info, message) => guest.log.push_bytes(LogLevel::Info, message),
        (Line::Warning, message) | (Line::Error, [WARNING, message @ ..]) => {
            guest.log.push_bytes(LogLevel::Warn, message);
        }
        (Line::HandlerFailure, message) | (Line::Error, [FAILURE, message @ ..]) => {
            guest.log.push_bytes(LogLevel::Error, message);
            guest.report_failure(message);
        }
        (Line::Error, message) => guest.log.push_bytes(LogLevel::Error, message),
    }
}
