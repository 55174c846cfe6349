//! `log_info` and `log_error`.

use orama_proto::invocation::LogLevel;
use wasmtime::Caller;

use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};
use crate::runtime::memory::{Slice, split};

/// A prefix byte that makes `log_error` log a warning. There is no separate import, because older nodes could not link
/// it.
const WARNING: u8 = 0xff;
/// A prefix byte that says that a socket's handler has failed.
const FAILURE: u8 = 0xfe;

pub(crate) const FAMILY: &[Import] = &[
    // Writes a line to the invocation's log.
    import!([no_effect: go rust js] log_info(message: Slice) = info),
    // Writes a line to the invocation's log. A first byte of 0xFF makes an error a warning. 0xFE counts it as the
    // failure of a WebSocket's handler, which keeps the socket open.
    import!([no_effect: go rust js] log_error(message: Slice) = error),
];

fn info(caller: &mut Caller<'_, Guest>, message: Slice) {
    write(caller, LogLevel::Info, message);
}

fn error(caller: &mut Caller<'_, Guest>, message: Slice) {
    write(caller, LogLevel::Error, message);
}

fn write(caller: &mut Caller<'_, Guest>, level: LogLevel, message: Slice) {
    let (memory, guest) = split(caller);
    match memory.get(message) {
        Ok(&[WARNING, ref message @ ..]) if level == LogLevel::Error => {
            guest.log.push_bytes(LogLevel::Warn, message);
        }
        Ok(&[FAILURE, ref message @ ..]) if level == LogLevel::Error => {
            guest.log.push_bytes(level, message);
            guest.report_failure(message);
        }
        Ok(message) => guest.log.push_bytes(level, message),
        Err(_) => guest
            .log
            .warn("a log message is not within the guest's memory"),
    }
}
