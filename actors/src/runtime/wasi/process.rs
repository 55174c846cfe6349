//! Arguments, environment, exit, random numbers.

use std::sync::Arc;

use wasmtime::Caller;

use super::{Errno, to_errno};
use crate::runtime::Stop;
use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};
use crate::runtime::memory::split;
use crate::runtime::slices;
use crate::runtime::waits::WaitKind;

pub(super) const TABLE: &[Import] = &[
    import!([no_effect, errno] args_get(argv: u32, buffer: u32) -> u32 = |c, argv, buffer| to_errno(args_get(c, argv, buffer))),
    import!([no_effect, errno] args_sizes_get(count: u32, size: u32) -> u32 = |c, count, size| to_errno(args_sizes_get(c, count, size))),
    import!([no_effect, errno] environ_get(environ: u32, buffer: u32) -> u32 = |c, environ, buffer| to_errno(environ_get(c, environ, buffer))),
    import!([no_effect, errno] environ_sizes_get(count: u32, size: u32) -> u32 = |c, count, size| to_errno(environ_sizes_get(c, count, size))),
    import!([no_effect, errno] proc_exit(code: u32) = exit),
    import!([no_effect, errno] proc_raise(signal: u32) -> u32 = |_, _| to_errno(Err(Errno::NOTSUP))),
    import!([no_effect, errno] async random_get(buffer: u32, len: u32) -> u32 = random_get),
    // Does nothing, because every guest yields at each tick anyway.
    import!([no_effect, errno] sched_yield() -> u32 = |_| to_errno(Ok::<_, Errno>(()))),
];

/// Random bytes that are generated before other tasks may run.
const RANDOM_CHUNK: u32 = 64 * 1024;

/// The environment while a snapshot is taken. It signals that initialisation now runs once, and not in each call.
/// Otherwise the environment is empty: a function reads its variables with `get_env`.
const SNAPSHOT_ENV: &[u8] = b"ORAMA_SNAPSHOT=1";

/// The only argument is the function's name.
fn args_get(caller: &mut Caller<'_, Guest>, argv: u32, buffer: u32) -> Result<(), Errno> {
    let function = Arc::clone(&caller.data().function);
    put_text(caller, argv, buffer, function.name.as_str().as_bytes())
}

/// Writes an `argv`-style list with one NUL-terminated string.
fn put_text(
    caller: &mut Caller<'_, Guest>,
    list: u32,
    buffer: u32,
    text: &[u8],
) -> Result<(), Errno> {
    let (mut memory, _) = split(caller);
    let end = u32::try_from(text.len()).map_err(|_| Errno::INVAL)?;
    // Both ranges are checked before anything is written.
    memory.check(list, 4)?;
    memory.check(buffer, end + 1)?;
    memory.put_u32(list, buffer)?;
    memory.write(buffer, text)?;
    Ok(memory.write(buffer + end, &[0])?)
}

fn environ_get(caller: &mut Caller<'_, Guest>, environ: u32, buffer: u32) -> Result<(), Errno> {
    if caller.data().becomes_snapshot {
        put_text(caller, environ, buffer, SNAPSHOT_ENV)
    } else {
        Ok(())
    }
}

fn environ_sizes_get(caller: &mut Caller<'_, Guest>, count: u32, size: u32) -> Result<(), Errno> {
    if caller.data().becomes_snapshot {
        put_sizes(caller, count, size, 1, SNAPSHOT_ENV.len() as u32 + 1)
    } else {
        put_sizes(caller, count, size, 0, 0)
    }
}

fn args_sizes_get(caller: &mut Caller<'_, Guest>, count: u32, size: u32) -> Result<(), Errno> {
    let len = caller.data().function.name.as_str().len();
    let len = u32::try_from(len).map_err(|_| Errno::INVAL)?;
    put_sizes(caller, count, size, 1, len + 1)
}

fn put_sizes(
    caller: &mut Caller<'_, Guest>,
    count_ptr: u32,
    size_ptr: u32,
    count: u32,
    size: u32,
) -> Result<(), Errno> {
    let (mut memory, _) = split(caller);
    memory.put_u32(count_ptr, count)?;
    Ok(memory.put_u32(size_ptr, size)?)
}

fn exit(_: &mut Caller<'_, Guest>, code: u32) -> Result<(), wasmtime::Error> {
    Err(Stop::Exit(code.cast_signed()).into())
}

async fn random_get(
    mut caller: Caller<'_, Guest>,
    buffer: u32,
    len: u32,
) -> Result<u32, wasmtime::Error> {
    let (memory, _) = split(&mut caller);
    if memory.check(buffer, len).is_err() {
        return to_errno(Err(Errno::FAULT));
    }
    let mut filled = 0;
    while filled < len {
        let chunk = RANDOM_CHUNK.min(len - filled);
        let (mut memory, _) = split(&mut caller);
        // The range was checked as a whole, and memory does not shrink.
        let Ok(bytes) = memory.slice_mut(buffer.wrapping_add(filled), chunk) else {
            return to_errno(Err(Errno::FAULT));
        };
        if getrandom::fill(bytes).is_err() {
            return to_errno(Err(Errno::IO));
        }
        filled += chunk;
        if filled < len {
            slices::wait_as(&mut caller, WaitKind::Other, tokio::task::yield_now()).await;
        }
    }
    to_errno(Ok::<_, Errno>(()))
}
