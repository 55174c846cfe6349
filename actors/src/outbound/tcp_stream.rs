//! What a guest with its own network stack needs, as Go has: names, plain connections and CA certificates.

use std::collections::HashSet;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use orama_proto::limits::KIB;
use orama_proto::topology::Release;
use parking_lot::Mutex;
use wasmtime::Caller;

use super::host::NOT_IN_CALL;
use super::tcp::{SOCKET_BYTES, Tcp};
use super::{Failure, Problem, within};
use crate::hostfn::bytes::text;
use crate::runtime::call_deadline::CallDeadline;
use crate::runtime::frames::{ERROR_NUMBER, HEAD};
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::{Slice, split};
use crate::runtime::operations::{self, Failed};
use crate::runtime::slices;
use crate::runtime::wasi::Errno;

/// The most addresses that an instance remembers as opened by name.
const NAMED_MAX: usize = 1024;

pub(crate) const FAMILY: &[Import<Arc<Tcp>>] = &[
    // Resolves a host name, as an [operation](#operations). Frame 1 has the addresses that the function may reach, with
    // spaces between them. It is empty if the name is unknown.
    import!([waits, errno] async dns_start(name: Slice) -> u32 = resolve(tcp)).since(Release::V0_4),
    // Connects like `tcp_start`. After frame 1, `fd_read` returns the connection's bytes, without frames. Frame 5 has
    // WASI's error number if it cannot connect.
    import!([waits, errno] async tcp_stream_start(address: Slice) -> u32 = connect(tcp))
        .since(Release::V0_4),
    // Writes to such a connection without blocking. Returns the number of bytes, or WASI's error number negated. Empty
    // data ends writing.
    import!([waits, errno] async tcp_stream_write(descriptor: u32, data: Slice) -> i64 = write)
        .since(Release::V0_4),
    // Returns the size of the node's CA certificates in DER, one after another, and copies them if they fit.
    import!([no_effect, never] async ca_certificates(buffer: Slice) -> u32 = certificates)
        .since(Release::V0_4),
];

/// The blocked addresses that a name with an allow rule has resolved to. The guest connects by address.
#[derive(Default, Clone)]
struct Named(Arc<Mutex<HashSet<IpAddr>>>);

async fn resolve(mut caller: Caller<'_, Guest>, tcp: Arc<Tcp>, name: Slice) -> HostResult<u32> {
    let name = text(&mut caller, "the name", name, KIB);
    let guest = caller.data_mut();
    if !guest.in_call {
        return Ok(operations::fail(guest, NOT_IN_CALL.to_owned()));
    }
    let namespace = guest.function.namespace.clone();
    let call_deadline = CallDeadline::of(guest);
    let Named(named) = guest.host_state.get_or_default::<Named>().clone();
    Ok(operations::start(guest, |frames| async move {
        let name = name?;
        let outbound = &tcp.outbound;
        let _slot = frames.slot().await;
        let lookup = async {
            let _slot = outbound.request_slot(&namespace).await?;
            let resolved = (outbound.lookup)(name.clone())
                .await
                .or_else(unknown_name)?;
            Ok(outbound.egress.allowed_addresses(&name, resolved)?)
        };
        let addresses = within(&call_deadline, lookup).await?;
        if outbound.egress.has_rule_for(&name) {
            let mut named = named.lock();
            if named.len() >= NAMED_MAX {
                named.clear();
            }
            named.extend(&addresses);
        }
        let addresses = Vec::from_iter(addresses.iter().map(IpAddr::to_string));
        frames.send(HEAD, addresses.join(" ")).await
    }))
}

/// No addresses if the name does not exist. Only the text of the C library's error tells that from a failure.
fn unknown_name(error: io::Error) -> Result<Vec<IpAddr>, Failure> {
    let text = error.to_string();
    let signs = ["not known", "No address", "does not resolve"];
    if signs.iter().any(|sign| text.contains(sign)) {
        Ok(Vec::new())
    } else {
        Err(Failure::new(0, Problem::Failed(text)))
    }
}

async fn connect(mut caller: Caller<'_, Guest>, tcp: Arc<Tcp>, address: Slice) -> HostResult<u32> {
    let address = text(&mut caller, "the address", address, KIB);
    let guest = caller.data_mut();
    if !guest.in_call {
        return Ok(operations::fail(guest, NOT_IN_CALL.to_owned()));
    }
    let namespace = guest.function.namespace.clone();
    let call_deadline = CallDeadline::of(guest);
    let Named(named) = guest.host_state.get_or_default::<Named>().clone();
    let buffers = match operations::hold(guest, SOCKET_BYTES) {
        Ok(buffers) => buffers,
        Err(failed) => return Ok(operations::fail(guest, failed)),
    };
    Ok(operations::start(guest, |frames| async move {
        let _buffers = buffers;
        let address = address?;
        let is_named = |address| named.lock().contains(&address);
        let opened = tcp.open(&frames, &namespace, &address, &call_deadline, is_named);
        let (stream, _held) = match opened.await {
            Ok(opened) => opened,
            Err(Failure {
                problem: Problem::Connect(_, kind),
                ..
            }) if Errno::from(kind) != Errno::IO => {
                let number = Errno::from(kind).0.to_le_bytes();
                return frames.send(ERROR_NUMBER, number.to_vec()).await;
            }
            Err(failure) => return Err(failure.into()),
        };
        stream
            .set_nodelay(true)
            .map_err(|error| Failed(format!("the connection failed: {error}")))?;
        frames.hand_over(HEAD, "", stream).await;
        Ok(())
    }))
}

async fn write(mut caller: Caller<'_, Guest>, descriptor: u32, data: Slice) -> HostResult<i64> {
    let (memory, guest) = split(&mut caller);
    let written = match (guest.operations.socket(descriptor), memory.get(data)) {
        (None, _) => Err(Errno::BADF),
        (_, Err(fault)) => Err(fault.into()),
        (Some(socket), Ok([])) => socket.end_writing().map(|()| 0).map_err(Errno::from),
        (Some(socket), Ok(data)) => socket.write(data).map_err(Errno::from),
    };
    Ok(match written {
        Ok(bytes) => i64::try_from(bytes)?,
        Err(errno) => -i64::from(errno.0),
    })
}

/// The certificates that the node's own client trusts. That client logs if there are none.
static CERTIFICATES: LazyLock<Bytes> = LazyLock::new(|| {
    let certificates = rustls_native_certs::load_native_certs().certs;
    Vec::from_iter(certificates.iter().flat_map(|it| it.iter().copied())).into()
});

async fn certificates(mut caller: Caller<'_, Guest>, buffer: Slice) -> HostResult<u32> {
    let loading = tokio::task::spawn_blocking(|| CERTIFICATES.clone());
    let certificates = slices::wait_in_session(&mut caller, loading).await?;
    if certificates.len() <= buffer.len as usize {
        let (mut memory, _) = split(&mut caller);
        let written = memory.write(buffer.ptr, &certificates);
        written.map_err(|_| wasmtime::Error::msg("a buffer is outside of the memory"))?;
    }
    Ok(u32::try_from(certificates.len())?)
}
