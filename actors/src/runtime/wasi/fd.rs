//! Descriptors: the standard streams are 0, 1 and 2, and all others are files or operations.

use orama_proto::limits::MIB;
use wasmtime::Caller;

use super::files::{Open, with_file};
use super::stdio::Stream;
use super::{Errno, WasiError, streamed_stdin, to_errno};
use crate::runtime::guest::{Guest, Stdout};
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::{Fault, GuestMemory, offset, split};
use crate::runtime::operations::{self, Closed};

pub(super) const TABLE: &[Import] = &[
    import!([no_effect, errno] async fd_read(fd: u32, iovs: u32, count: u32, read: u32) -> u32 = fd_read),
    import!([ticket, errno] fd_write(fd: u32, iovs: u32, count: u32, written: u32) -> u32 = |c, fd, iovs, n, to| either(c, fd, |it| it.write(iovs, n, None, to), |c| write(c, fd, iovs, n, to))),
    import!([no_effect, errno] fd_close(fd: u32) -> u32 = |c, fd| either(c, fd, |it| it.close(), |c| close(c, fd))),
    import!([no_effect, errno] fd_fdstat_get(fd: u32, stat: u32) -> u32 = |c, fd, to| either(c, fd, |it| it.put_state(to), |c| fdstat(c, fd, to))),
    import!([no_effect, errno] fd_fdstat_set_flags(fd: u32, flags: u32) -> u32 = |c, fd, flags| either(c, fd, |it| it.set_flags(flags), |c| set_flags(c, fd, flags))),
    import!([no_effect, errno] fd_filestat_get(fd: u32, stat: u32) -> u32 = |c, fd, to| either(c, fd, |it| it.put_own_stat(to), |c| filestat(c, fd, to))),
    import!([no_effect, errno] fd_filestat_set_size(fd: u32, size: u64) -> u32 = |c, fd, size| either(c, fd, |it| it.truncate(size), |c| truncate(c, fd, size))),
    import!([no_effect, errno] fd_seek(fd: u32, offset: u64, whence: u32, position: u32) -> u32 = |c, fd, by, whence, to| either(c, fd, |it| it.seek(by, whence, to), |c| seek(c, fd, whence))),
    import!([no_effect, errno] fd_tell(fd: u32, position: u32) -> u32 = |c, fd, to| either(c, fd, |it| it.seek(0, 1, to), |c| seek(c, fd, 1))),
    import!([ticket, errno] sock_shutdown(fd: u32, how: u32) -> u32 = |c, fd, how| to_errno(shutdown(c, fd, how))),
];

/// The flag of a descriptor whose reads fail with `EAGAIN` instead of waiting.
const NONBLOCK: u8 = 4;
/// The maximum number of buffers of one read or write.
const IOVS_MAX: u32 = 1024;
/// The maximum number of bytes of stderr that one call accepts. The guest writes the rest in the next call, and other
/// tasks of the thread can run in between.
const STDERR_CALL_MAX: usize = MIB;

/// Reads entry `i` of an array of pointers and lengths.
pub(super) fn iovec(memory: &GuestMemory<'_>, iovs: u32, i: u32) -> Result<(u32, u32), Fault> {
    // This cannot overflow, because `i` is below `IOVS_MAX`.
    let at = offset(iovs, i * 8)?;
    Ok((memory.u32(at)?, memory.u32(offset(at, 4)?)?))
}

/// The length of all buffers together. Each must be within the memory.
pub(super) fn total(memory: &GuestMemory<'_>, iovs: u32, count: u32) -> Result<usize, Errno> {
    if count > IOVS_MAX {
        return Err(Errno::INVAL);
    }
    let mut total = 0;
    for i in 0..count {
        let (ptr, len) = iovec(memory, iovs, i)?;
        memory.check(ptr, len)?;
        total += len as usize;
    }
    // The byte count must fit into a u32.
    if total > u32::MAX as usize {
        return Err(Errno::INVAL);
    }
    Ok(total)
}

/// Makes a call on a file, or else on a standard stream or an operation.
fn either<E: Into<WasiError>>(
    caller: &mut Caller<'_, Guest>,
    fd: u32,
    on_file: impl FnOnce(&mut Open<'_>) -> Result<(), WasiError>,
    on_other: impl FnOnce(&mut Caller<'_, Guest>) -> Result<(), E>,
) -> HostResult<u32> {
    match with_file(caller, fd, on_file) {
        Some(result) => to_errno(result),
        None => to_errno(on_other(caller)),
    }
}

/// The kind of a descriptor. An operation is read like stdin.
fn stream(guest: &Guest, fd: u32) -> Result<Stream, Errno> {
    if guest.operations.is_open(fd) {
        Ok(Stream::In)
    } else {
        guest.stdio.get(fd)
    }
}

fn close(caller: &mut Caller<'_, Guest>, fd: u32) -> Result<(), Errno> {
    let guest = caller.data_mut();
    if guest.operations.close(fd) {
        Ok(())
    } else {
        guest.stdio.close(fd)
    }
}

/// Moves what a command has printed from its result to its log.
fn truncate(caller: &mut Caller<'_, Guest>, fd: u32, size: u64) -> Result<(), Errno> {
    let guest = caller.data_mut();
    let (Stream::Out, Stdout::Result(_), 0) = (guest.stdio.get(fd)?, &guest.stdout, size) else {
        return Err(Errno::INVAL);
    };
    guest.log_output();
    Ok(())
}

async fn fd_read(
    mut caller: Caller<'_, Guest>,
    fd: u32,
    iovs: u32,
    count: u32,
    count_ptr: u32,
) -> HostResult<u32> {
    if fd == 0 {
        caller.data_mut().reach_request()?;
    }
    let Some(body) = streamed_stdin::body(caller.data(), fd).cloned() else {
        return read_without_waiting(caller, fd, iovs, count, count_ptr);
    };
    // Boxed, so that the future of every other read stays small.
    let streamed = streamed_stdin::read(&mut caller, body, iovs, count, count_ptr);
    to_errno(Box::pin(streamed).await)
}

/// `fd_read` of anything but a streamed body.
pub(crate) fn read_without_waiting(
    mut caller: Caller<'_, Guest>,
    fd: u32,
    iovs: u32,
    count: u32,
    count_ptr: u32,
) -> HostResult<u32> {
    either(
        &mut caller,
        fd,
        |file| file.read(iovs, count, None, count_ptr),
        |caller| read(caller, fd, iovs, count, count_ptr),
    )
}

fn read(
    caller: &mut Caller<'_, Guest>,
    fd: u32,
    iovs: u32,
    count: u32,
    read: u32,
) -> Result<(), Errno> {
    let (mut memory, guest) = split(caller);
    if stream(guest, fd)? != Stream::In {
        return Err(Errno::BADF);
    }
    total(&memory, iovs, count)?;
    // Checked before any input is consumed.
    memory.check(read, 4)?;
    let mut transferred = 0;
    if let Some(socket) = guest.operations.socket(fd) {
        // A read may be short, so only the first buffer is filled.
        if count > 0 {
            let (ptr, len) = iovec(&memory, iovs, 0)?;
            transferred = socket.read(memory.slice_mut(ptr, len)?)?;
        }
        guest.restarts_read_session = true;
        return Ok(memory.put_u32(read, u32::try_from(transferred).unwrap_or(u32::MAX))?);
    }
    if let Some(operation) = guest.operations.get(fd) {
        operation.readable().ok_or(Errno::AGAIN)?;
        for i in 0..count {
            let (ptr, len) = iovec(&memory, iovs, i)?;
            transferred += operation.read(memory.slice_mut(ptr, len)?);
        }
        operations::update_accounts(guest);
        guest.restarts_read_session = true;
        return Ok(memory.put_u32(read, u32::try_from(transferred).unwrap_or(u32::MAX))?);
    }
    for i in 0..count {
        let rest = guest.stdin.get(guest.stdin_read..).unwrap_or_default();
        // The entry is read again, because an earlier buffer may have overwritten it.
        let (ptr, len) = iovec(&memory, iovs, i)?;
        let chunk = &rest[..rest.len().min(len as usize)];
        memory.write(ptr, chunk)?;
        guest.stdin_read += chunk.len();
        transferred += chunk.len();
        if chunk.len() == rest.len() {
            break;
        }
    }
    Ok(memory.put_u32(read, u32::try_from(transferred).unwrap_or(u32::MAX))?)
}

fn write(
    caller: &mut Caller<'_, Guest>,
    fd: u32,
    iovs: u32,
    count: u32,
    written: u32,
) -> Result<(), WasiError> {
    let (mut memory, guest) = split(caller);
    let Ok(stream) = guest.stdio.get(fd) else {
        return Ok(write_input(&mut memory, guest, fd, iovs, count, written)?);
    };
    if stream == Stream::In {
        return Err(Errno::BADF.into());
    }
    let total = total(&memory, iovs, count)?;
    memory.check(written, 4)?;
    let transferred = match (stream, &mut guest.stdout) {
        (Stream::Out, Stdout::Result(output)) => {
            output.reserve(total)?;
            guest.account.keep(output.bytes.len() + total)?;
            for i in 0..count {
                let (ptr, len) = iovec(&memory, iovs, i)?;
                output.bytes.extend_from_slice(memory.read(ptr, len)?);
            }
            total
        }
        (Stream::Out, Stdout::Log(lines)) => text(&memory, iovs, count, |chunk| {
            lines.write(chunk, &mut guest.log);
        })?,
        _ => text(&memory, iovs, count, |chunk| {
            guest.stderr.write(chunk, &mut guest.log);
        })?,
    };
    Ok(memory.put_u32(written, u32::try_from(transferred).unwrap_or(u32::MAX))?)
}

/// Writes to the input of an operation, as far as it has room.
fn write_input(
    memory: &mut GuestMemory<'_>,
    guest: &mut Guest,
    fd: u32,
    iovs: u32,
    count: u32,
    written: u32,
) -> Result<(), Errno> {
    if !guest.operations.is_open(fd) {
        return Err(Errno::BADF);
    }
    let total = total(memory, iovs, count)?;
    memory.check(written, 4)?;
    operations::update_accounts(guest);
    guest.restarts_read_session = true;
    let input = guest.operations.input(fd).ok_or(Errno::PIPE)?;
    let mut transferred = 0;
    for i in 0..count {
        let (ptr, len) = iovec(memory, iovs, i)?;
        let chunk = memory.read(ptr, len)?;
        let taken = input.write(chunk).map_err(|Closed| Errno::PIPE)?;
        transferred += taken;
        // The reader may be on another thread, and make room before the next buffer.
        if taken < chunk.len() {
            break;
        }
    }
    if transferred == 0 && total > 0 {
        return Err(Errno::AGAIN);
    }
    Ok(memory.put_u32(written, u32::try_from(transferred).unwrap_or(u32::MAX))?)
}

/// Ends the input of an operation. Whether the input was complete shows in the operation's frames.
fn shutdown(caller: &mut Caller<'_, Guest>, fd: u32, how: u32) -> Result<(), Errno> {
    const WRITE: u32 = 2;
    let guest = caller.data();
    if !guest.operations.is_open(fd) {
        return guest.stdio.get(fd).and(Err(Errno::NOTSOCK));
    }
    if how != WRITE {
        return Err(Errno::INVAL);
    }
    if let Some(input) = guest.operations.input(fd) {
        input.end();
    }
    Ok(())
}

/// Passes the buffers to `sink`, up to the limit of one call. Returns the number of bytes.
fn text(
    memory: &GuestMemory<'_>,
    iovs: u32,
    count: u32,
    mut sink: impl FnMut(&[u8]),
) -> Result<usize, Fault> {
    let mut transferred = 0;
    for i in 0..count {
        let (ptr, len) = iovec(memory, iovs, i)?;
        let chunk = memory.read(ptr, len)?;
        let chunk = &chunk[..chunk.len().min(STDERR_CALL_MAX - transferred)];
        sink(chunk);
        transferred += chunk.len();
    }
    Ok(transferred)
}

/// `fdstat`: type, flags, rights. The type is "unknown", which preview 1 has
/// in place of a pipe; "character device" would make C libraries take stdout
/// for a terminal and write it line by line.
fn fdstat(caller: &mut Caller<'_, Guest>, fd: u32, out_ptr: u32) -> Result<(), Errno> {
    let (mut memory, guest) = split(caller);
    let rights = stream(guest, fd)?.rights();
    let mut stat = [0; 24];
    if guest.operations.is_open(fd) {
        // Go's `os.NewFile` hands a descriptor with this flag to its scheduler.
        stat[2] = NONBLOCK;
    } else if streamed_stdin::body(guest, fd).is_some() {
        stat[0] = streamed_stdin::SOCKET_STREAM;
        if *streamed_stdin::is_nonblocking(guest) {
            stat[2] = NONBLOCK;
        }
    }
    stat[8..16].copy_from_slice(&rights.to_le_bytes());
    Ok(memory.write(out_ptr, &stat)?)
}

/// Flags affect only a streamed stdin, because no other read or write ever waits.
fn set_flags(caller: &mut Caller<'_, Guest>, fd: u32, flags: u32) -> Result<(), Errno> {
    const ALL: u32 = 0x1f;
    stream(caller.data(), fd)?;
    if flags & !ALL != 0 {
        return Err(Errno::INVAL);
    }
    if streamed_stdin::body(caller.data(), fd).is_some() {
        *streamed_stdin::is_nonblocking(caller.data_mut()) = flags & u32::from(NONBLOCK) != 0;
    }
    Ok(())
}

fn filestat(caller: &mut Caller<'_, Guest>, fd: u32, out_ptr: u32) -> Result<(), Errno> {
    let (mut memory, guest) = split(caller);
    stream(guest, fd)?;
    // A stream of unknown type, without size, times or links.
    Ok(memory.write(out_ptr, &[0; 64])?)
}

fn seek(caller: &mut Caller<'_, Guest>, fd: u32, whence: u32) -> Result<(), Errno> {
    stream(caller.data(), fd)?;
    Err(if whence > 2 {
        Errno::INVAL
    } else {
        Errno::SPIPE
    })
}
