//! stdin while it is a request body that is still arriving.

use std::future::poll_fn;
use std::sync::Arc;

use wasmtime::Caller;

use super::fd::{iovec, total};
use super::{Errno, WasiError};
use crate::runtime::failure::Stop;
use crate::runtime::guest::Guest;
use crate::runtime::memory::split;
use crate::runtime::request_body::{ReadError, RequestBody};
use crate::runtime::slices;
use crate::runtime::transaction::without_lock;
use crate::runtime::waits::WaitKind;

/// The file type by which a guest recognises a streamed body.
pub(super) const SOCKET_STREAM: u8 = 6;

/// Whether the guest has set `NONBLOCK` in this invocation.
#[derive(Default)]
struct Nonblocking(bool);

pub(super) fn is_nonblocking(guest: &mut Guest) -> &mut bool {
    &mut guest.host_state.get_or_default::<Nonblocking>().0
}

/// The streamed body, if `fd` is an open stdin that has one.
pub(super) fn body(guest: &Guest, fd: u32) -> Option<&Arc<RequestBody>> {
    let body = guest.request_body()?;
    (fd == 0 && guest.stdio.get(fd).is_ok()).then_some(body)
}

/// A blocking read fills its buffers, because some guests take a short read for the end. If the body fails, it stops
/// the guest, which might ignore an error number and take a part of the body for the whole.
pub(super) async fn read(
    caller: &mut Caller<'_, Guest>,
    body: Arc<RequestBody>,
    iovs: u32,
    count: u32,
    count_ptr: u32,
) -> Result<(), WasiError> {
    let (memory, guest) = split(caller);
    total(&memory, iovs, count)?;
    memory.check(count_ptr, 4)?;
    let is_blocking = !*is_nonblocking(guest);
    // The client may have learned of a write before it sent these bytes.
    guest.restarts_read_session = true;
    let mut transferred = 0;
    'buffers: for i in 0..count {
        let (ptr, len) = iovec(&split(caller).0, iovs, i)?;
        let mut filled = 0;
        while filled < len as usize {
            let result = body.read(&mut split(caller).0.slice_mut(ptr, len)?[filled..]);
            match result {
                Ok(0) => break 'buffers,
                Ok(length) => {
                    filled += length;
                    transferred += length;
                }
                Err(ReadError::NothingYet) if is_blocking => {
                    let readable = poll_fn(|cx| body.poll_readable(cx));
                    let readable = without_lock(caller.data().transaction.clone(), readable);
                    slices::wait_as(caller, WaitKind::Other, readable).await;
                }
                Err(ReadError::Failed) if is_blocking => return Err(Stop::RequestBody.into()),
                Err(_) if transferred > 0 => break 'buffers,
                Err(ReadError::NothingYet) => return Err(Errno::AGAIN.into()),
                Err(ReadError::Failed) => return Err(Errno::IO.into()),
            }
        }
    }
    let transferred = u32::try_from(transferred).unwrap_or(u32::MAX);
    Ok(split(caller).0.put_u32(count_ptr, transferred)?)
}
