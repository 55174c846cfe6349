//! `log_info` and `log_error`.

use orama_proto::invocation::LogLevel;
use wasmtime::Caller;

use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};
use crate::runtime::memory::split;

/// Turns a line of `log_error` into a warning. A new import would keep scripts from running on older nodes.
const WARNING: u8 = 0xff;

pub(crate) const FAMILY: &[Import] = &[
    import!(log_info(message: u32, message_len: u32) = info),
    import!(log_error(message: u32, message_len: u32) = error),
];

fn info(caller: &mut Caller<'_, Guest>, ptr: u32, len: u32) {
    write(caller, LogLevel::Info, ptr, len);
}

fn error(caller: &mut Caller<'_, Guest>, ptr: u32, len: u32) {
    write(caller, LogLevel::Error, ptr, len);
}

fn write(caller: &mut Caller<'_, Guest>, level: LogLevel, ptr: u32, len: u32) {
    let (memory, guest) = split(caller);
    match memory.read(ptr, len) {
        Ok(&[WARNING, ref message @ ..]) if level == LogLevel::Error => {
            guest.log.push_bytes(LogLevel::Warn, message)
        }
        Ok(message) => guest.log.push_bytes(level, message),
        Err(_) => guest
            .log
            .warn("a log message is not within the guest's memory"),
    }
}
