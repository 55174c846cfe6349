//! `poll_oneoff`: sleeping, and waiting for the standard streams and for operations.

use std::task::Poll;
use std::time::Duration;

use futures::FutureExt;
use orama_proto::limits::DURABLE_STREAMS_MAX;
use tokio::time::{Instant, sleep_until, timeout_at};
use wasmtime::{AsContextMut, Caller};

use super::clock::Clock;
use super::stdio::Stream;
use super::{Errno, to_errno};
use crate::runtime::Stop;
use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};
use crate::runtime::memory::{Fault, GuestMemory, offset, split};
use crate::runtime::transaction::without_lock;
use crate::runtime::waiting::Sleeper;
use crate::runtime::waits::WaitKind;
use crate::runtime::{operations, slices};

pub(super) const TABLE: &[Import] = &[
    import!([no_effect, errno] async poll_oneoff(subscriptions: u32, events: u32, count: u32, stored: u32) -> u32 = poll_oneoff),
];

/// The maximum number of subscriptions of one call: enough to read and write every operation, with stdin and a timer.
const SUBSCRIPTIONS_MAX: u32 = 10_240;
const _: () =
    assert!(2 * (operations::OPEN_MAX + DURABLE_STREAMS_MAX + 1) <= SUBSCRIPTIONS_MAX as usize);
/// A request that is neither a stream nor a socket may be packed after it has waited this much longer.
const LONG_POLL_AFTER: Duration = Duration::from_secs(1);
/// While its namespace has no room for a connection, a stream ends if it pauses for this long.
const UNADMITTED_PAUSE_MAX: Duration = Duration::from_secs(2);
const SUBSCRIPTION_BYTES: u32 = 48;
const EVENT_BYTES: u32 = 32;
const ABSOLUTE: u16 = 1;
const HANGUP: u16 = 1;
/// The number of bytes that stdout always reports as writable.
const WRITABLE_BYTES: u64 = 64 * 1024;

/// When a subscription is ready.
#[derive(Debug, Clone, Copy)]
enum Ready {
    /// At once, with an event to report.
    Now {
        errno: Errno,
        bytes: u64,
        flags: u16,
    },
    /// After this many nanoseconds.
    After(u64),
    /// When the operation with this descriptor has a frame, or has ended.
    Readable(u32),
    /// When the input of the operation with this descriptor has room, or is closed.
    Writable(u32),
    /// When a streamed stdin has bytes, has ended or has failed.
    Body,
}

#[derive(Debug, Clone, Copy)]
struct Subscription {
    userdata: u64,
    /// The kind: clock, fd_read or fd_write.
    tag: u8,
    ready: Ready,
}

async fn poll_oneoff(
    mut caller: Caller<'_, Guest>,
    subscriptions: u32,
    events: u32,
    count: u32,
    event_count_ptr: u32,
) -> Result<u32, wasmtime::Error> {
    let subscriptions = match subscribe(&mut caller, subscriptions, events, count, event_count_ptr)
    {
        Ok(subscriptions) => subscriptions,
        Err(errno) => return to_errno(Err(errno)),
    };
    caller.data_mut().enter_background();
    let mut wait = subscriptions
        .iter()
        .map(|subscription| match subscription.ready {
            Ready::Now { .. } => 0,
            Ready::After(nanos) => nanos,
            Ready::Readable(_) | Ready::Writable(_) | Ready::Body => u64::MAX,
        })
        .min()
        .unwrap_or(0);
    if wait > 0 {
        let is_sleep = subscriptions.iter().all(|s| s.descriptor().is_none());
        let rests = caller.data().may_rest(is_sleep);
        if rests {
            caller.data_mut().suspend_deadline();
        }
        // The sleep needs no cap, because the function's timeout ends it, or the eviction of an object.
        let now = Instant::now();
        let timeout = Duration::from_nanos(wait);
        let patience = caller.data().patience().filter(|it| *it < timeout);
        let mut is_ready = wait_for(
            &mut caller,
            &subscriptions,
            sleep_until(now + patience.unwrap_or(timeout)),
        )
        .await;
        if !is_ready && patience.is_some() {
            // Boxed, so that the future of a short wait stays small.
            is_ready = Box::pin(wait_long(&mut caller, &subscriptions, now + timeout)).await?;
        }
        if is_ready {
            wait = 0;
        }
        if rests || wait == 0 && caller.data().has_timeout_per_turn() {
            caller.data_mut().renew_deadline();
        }
    }
    let reported = report(&mut caller, &subscriptions, wait, events, event_count_ptr);
    to_errno(reported)
}

impl Subscription {
    fn descriptor(&self) -> Option<u32> {
        match self.ready {
            Ready::Readable(descriptor) | Ready::Writable(descriptor) => Some(descriptor),
            Ready::Body => Some(0),
            _ => None,
        }
    }
}

/// Like [`wait_for`], but the instance is packed meanwhile if the node needs its memory.
async fn wait_long(
    caller: &mut Caller<'_, Guest>,
    subscriptions: &[Subscription],
    deadline: Instant,
) -> wasmtime::Result<bool> {
    let guest = caller.data_mut();
    let sleeper = guest
        .sleeper
        .take()
        .or_else(|| Sleeper::new(guest, guest.connections.clone()?));
    let Some(mut sleeper) = sleeper else {
        return Ok(wait_for(caller, subscriptions, sleep_until(deadline)).await);
    };
    let http = guest.http_request.as_ref();
    let is_open_stream = http.is_some_and(|http| http.is_stream() && http.stream_end().is_none());
    if is_open_stream && guest.become_connection().is_err() {
        // A page that streams may only be waiting for its next part.
        let limit = Instant::now() + UNADMITTED_PAUSE_MAX;
        let is_ready = wait_for(caller, subscriptions, sleep_until(deadline.min(limit))).await;
        if is_ready || deadline <= limit {
            return Ok(is_ready);
        }
        caller
            .data()
            .become_connection()
            .map_err(Stop::Connection)?;
    }
    let guest = caller.data();
    let is_connection = guest
        .http_request
        .as_ref()
        .is_some_and(|http| http.is_connection());
    let delay = if is_connection {
        Duration::ZERO
    } else {
        LONG_POLL_AFTER
    };
    let needed = timeout_at(deadline, sleeper.until_needed(delay)).map(drop);
    let mut is_ready = wait_for(caller, subscriptions, needed).await;
    if !is_ready && Instant::now() < deadline {
        let rested = sleeper.rest(caller.as_context_mut(), true).await;
        if is_connection {
            rested.map_err(Stop::Connection)?;
        }
        is_ready = wait_for(caller, subscriptions, sleep_until(deadline)).await;
        slices::wait_in_session(caller, sleeper.reserve())
            .await
            .map_err(Stop::Connection)?;
        sleeper.unpack(caller.as_context_mut()).await?;
        caller.as_context_mut().set_epoch_deadline(1);
    }
    caller.data_mut().sleeper = Some(sleeper);
    Ok(is_ready)
}

/// Returns whether a descriptor became readable or writable before `sleep` ended. It does not touch the guest's memory.
async fn wait_for(
    caller: &mut Caller<'_, Guest>,
    subscriptions: &[Subscription],
    sleep: impl Future<Output = ()>,
) -> bool {
    if subscriptions.iter().all(|it| it.descriptor().is_none()) {
        slices::wait_as(caller, WaitKind::Other, sleep).await;
        return false;
    }
    operations::update_accounts(caller.data_mut());
    // This future owns the operations while it waits, so stopping the guest still cancels them.
    let mut open = std::mem::take(&mut caller.data_mut().operations);
    let descriptors = subscriptions.iter().filter_map(Subscription::descriptor);
    let kinds = descriptors.filter_map(|fd| Some(open.get(fd)?.wait_kind));
    let kind = kinds.min().unwrap_or(WaitKind::Other);
    let body = caller.data().request_body().cloned();
    let mut sleep = std::pin::pin!(sleep);
    let readable_or_timeout = std::future::poll_fn(|cx| {
        for subscription in subscriptions {
            let polled = match subscription.ready {
                Ready::Readable(fd) => open.get(fd).map(|operation| operation.poll_readable(cx)),
                Ready::Writable(fd) => open.get(fd).map(|operation| operation.poll_writable(cx)),
                Ready::Body => body.as_ref().map(|body| body.poll_readable(cx)),
                _ => continue,
            };
            if polled.is_none_or(|polled| polled.is_ready()) {
                return Poll::Ready(true);
            }
        }
        sleep.as_mut().poll(cx).map(|()| false)
    });
    let waits_for_client =
        kind != WaitKind::Sql && (subscriptions.iter()).any(|it| matches!(it.ready, Ready::Body));
    let transaction = caller.data().transaction.clone();
    let transaction = transaction.filter(|_| waits_for_client);
    let readable_or_timeout = without_lock(transaction, readable_or_timeout);
    // The operation may be SQL. Any other restarts the read session when the guest reads its result.
    let is_readable = slices::wait_in_session_as(caller, kind, readable_or_timeout).await;
    caller.data_mut().operations = open;
    caller.data_mut().restarts_read_session |= !is_readable;
    is_readable
}

/// Reads all subscriptions before any event is written, as the arrays may overlap.
fn subscribe(
    caller: &mut Caller<'_, Guest>,
    subscriptions: u32,
    events: u32,
    count: u32,
    event_count_ptr: u32,
) -> Result<Vec<Subscription>, Errno> {
    if count == 0 || count > SUBSCRIPTIONS_MAX {
        return Err(Errno::INVAL);
    }
    let (memory, guest) = split(caller);
    memory.check(subscriptions, count * SUBSCRIPTION_BYTES)?;
    memory.check(events, count * EVENT_BYTES)?;
    memory.check(event_count_ptr, 4)?;
    (0..count)
        .map(|i| {
            let at = offset(subscriptions, i * SUBSCRIPTION_BYTES)?;
            subscription(&memory, guest, at)
        })
        .collect()
}

fn subscription(memory: &GuestMemory<'_>, guest: &Guest, at: u32) -> Result<Subscription, Errno> {
    let field = |by| offset(at, by);
    let tag = memory.u8(field(8)?)?;
    let ready = match tag {
        0 => clock(
            guest,
            memory.u32(field(16)?)?,
            memory.u64(field(24)?)?,
            memory.u16(field(40)?)?,
        ),
        1 if guest.operations.is_open(memory.u32(field(16)?)?) => {
            Ok(Ready::Readable(memory.u32(field(16)?)?))
        }
        2 if guest.operations.is_open(memory.u32(field(16)?)?) => {
            Ok(Ready::Writable(memory.u32(field(16)?)?))
        }
        1 | 2 => stream(guest, tag, memory.u32(field(16)?)?),
        _ => return Err(Errno::INVAL),
    };
    Ok(Subscription {
        userdata: memory.u64(at)?,
        tag,
        ready: ready.unwrap_or_else(|errno| Ready::Now {
            errno,
            bytes: 0,
            flags: 0,
        }),
    })
}

fn clock(guest: &Guest, id: u32, timeout: u64, flags: u16) -> Result<Ready, Errno> {
    let clock = match Clock::from_id(id)? {
        // Nothing here can wait for CPU time to pass.
        Clock::Cpu => return Err(Errno::NOTSUP),
        clock => clock,
    };
    if flags & !ABSOLUTE != 0 {
        return Err(Errno::INVAL);
    }
    Ok(Ready::After(if flags & ABSOLUTE == 0 {
        timeout
    } else {
        timeout.saturating_sub(clock.now(guest))
    }))
}

fn stream(guest: &Guest, tag: u8, fd: u32) -> Result<Ready, Errno> {
    let ready = |bytes, flags| Ready::Now {
        errno: Errno::SUCCESS,
        bytes,
        flags,
    };
    match (guest.stdio.get(fd)?, tag) {
        (Stream::In, 1) if guest.request_body().is_some() => Ok(Ready::Body),
        (Stream::In, 1) => {
            let rest = guest.stdin.len().saturating_sub(guest.stdin_read) as u64;
            Ok(ready(rest, if rest == 0 { HANGUP } else { 0 }))
        }
        (Stream::Out | Stream::Err, 2) => Ok(ready(WRITABLE_BYTES, 0)),
        _ => Err(Errno::BADF),
    }
}

/// Writes an event for each subscription that is ready within `waited` nanoseconds.
fn report(
    caller: &mut Caller<'_, Guest>,
    subscriptions: &[Subscription],
    waited: u64,
    events: u32,
    event_count_ptr: u32,
) -> Result<(), Fault> {
    let (mut memory, guest) = split(caller);
    let mut count = 0;
    for subscription in subscriptions {
        let (errno, bytes, flags) = match subscription.ready {
            Ready::Now {
                errno,
                bytes,
                flags,
            } => (errno, bytes, flags),
            Ready::After(nanos) if nanos <= waited => (Errno::SUCCESS, 0, 0),
            Ready::After(_) => continue,
            Ready::Readable(fd) => match guest.operations.get(fd).and_then(|o| o.readable()) {
                Some(0) => (Errno::SUCCESS, 0, HANGUP),
                Some(bytes) => (Errno::SUCCESS, bytes as u64, 0),
                None => continue,
            },
            // The next read reports a failure. Go would take an error here for a descriptor that cannot be polled.
            Ready::Body => match guest.request_body().and_then(|body| body.readable()) {
                Some(0) => (Errno::SUCCESS, 0, HANGUP),
                Some(bytes) => (Errno::SUCCESS, bytes as u64, 0),
                None => continue,
            },
            Ready::Writable(fd) => match guest.operations.get(fd).map(|o| o.room()) {
                Some(Ok(0)) => continue,
                Some(Ok(bytes)) => (Errno::SUCCESS, bytes as u64, 0),
                Some(Err(_)) | None => (Errno::SUCCESS, 0, HANGUP),
            },
        };
        let mut event = [0; EVENT_BYTES as usize];
        event[0..8].copy_from_slice(&subscription.userdata.to_le_bytes());
        event[8..10].copy_from_slice(&errno.0.to_le_bytes());
        event[10] = subscription.tag;
        event[16..24].copy_from_slice(&bytes.to_le_bytes());
        event[24..26].copy_from_slice(&flags.to_le_bytes());
        memory.write(offset(events, count * EVENT_BYTES)?, &event)?;
        count += 1;
    }
    memory.put_u32(event_count_ptr, count)
}
