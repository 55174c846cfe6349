//! A TCP connection, with optional TLS, as an operation. Each command of the guest is acknowledged by a frame of the
//! same kind, which gives backpressure in both directions.

use std::collections::HashMap;
use std::error::Error;
use std::io;
use std::io::ErrorKind::{TimedOut, UnexpectedEof};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use orama_cluster::Cluster;
use orama_proto::Namespace;
use orama_proto::host_error::HostError;
use orama_proto::limits::KIB;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use wasmtime::Caller;

use super::host::NOT_IN_CALL;
use super::metrics::Running;
use super::ports::{PortPolicy, TcpPorts};
use super::{CONNECT_TIMEOUT, Failure, Outbound, Problem, members, within};
use crate::hostfn::bytes::{bytes, text};
use crate::runtime::call_deadline::CallDeadline;
use crate::runtime::gate::{self, Ticket};
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::operations::{self, Failed, Frames};
use crate::tenant_limit::Permit;

const CONNECTED: u8 = 1;
const READ: u8 = 2;
const WRITE: u8 = 3;
const SHUTDOWN: u8 = 4;
const START_TLS: u8 = 5;
const CHUNK_MAX_BYTES: usize = 64 * KIB;
/// A chunk that is read, one that is written, one that is queued, and the buffers of TLS.
pub(super) const SOCKET_BYTES: usize = 5 * CHUNK_MAX_BYTES;

pub(crate) const FAMILY: &[Import<Arc<Tcp>>] = &[
    // Opens a [TCP socket](../guides/outbound-http.md#tcp-sockets) to `HOST:PORT` as an [operation](#operations). Frame 1 means connected.
    import!([ticket, in_result: rust js] async tcp_start(address: Slice) -> u32 = start(tcp)),
    // Queues a command, which a frame of its kind acknowledges: 2 reads, 3 writes up to 64 KiB, 4 ends writing, 5 starts TLS with a server name. One read and one other command may be pending. 1 on success.
    import!([ticket, last_error: rust js] tcp_send(descriptor: u32, kind: u32, data: Slice) -> u32 = send),
];

/// A command other than a read: its kind, its data, and its ticket for the output gate.
type Command = (u8, Bytes, Option<Ticket>);
/// A socket's reads, and its other commands. A blocked write must not delay reads.
type Commands = (mpsc::Receiver<()>, mpsc::Receiver<Command>);
/// The sockets of an invocation, by descriptor.
type Senders = HashMap<u32, (mpsc::Sender<()>, mpsc::Sender<Command>)>;
type AnyResult<T> = Result<T, Box<dyn Error>>;

/// The TCP client of a node.
pub struct Tcp {
    pub(super) outbound: Arc<Outbound>,
    ports: Arc<PortPolicy>,
}

impl Tcp {
    pub(crate) fn new(outbound: Arc<Outbound>, ports: TcpPorts, cluster: &Cluster) -> Self {
        Self {
            outbound,
            ports: PortPolicy::serve(ports, cluster),
        }
    }

    /// Connects, and returns what counts the connection while it lasts. `is_named` says whether the operator has opened
    /// an address by a name.
    pub(super) async fn open(
        &self,
        frames: &Frames,
        tenant: &Namespace,
        to: &str,
        deadline: &CallDeadline,
        is_named: impl Fn(IpAddr) -> bool,
    ) -> Result<(TcpStream, (Permit, Running<'_>)), Failure> {
        let _slot = frames.slot().await;
        let mut running = self.outbound.metrics.begin();
        let dialled = within(deadline, self.dial(tenant, to, is_named)).await;
        running.record(&dialled);
        let (stream, mut slot) = dialled?;
        self.outbound.slots.make_lasting(tenant, &mut slot);
        Ok((stream, (slot, running)))
    }

    async fn dial(
        &self,
        tenant: &Namespace,
        to: &str,
        is_named: impl Fn(IpAddr) -> bool,
    ) -> Result<(TcpStream, Permit), Failure> {
        let outbound = &self.outbound;
        let url = super::url(&format!("http://{to}"))?;
        let host = members::host(&url);
        let port = url.port().unwrap_or(80);
        self.ports.check(port).await?;
        let slot = outbound.request_slot(tenant).await?;
        let resolved = members::resolve_host(outbound.lookup, host).await;
        if let Some(proxy) = &outbound.egress.proxy {
            proxy
                .reject_own_address(outbound.lookup, &url, &resolved)
                .await?;
        }
        let allowed = if host.parse().is_ok_and(is_named) {
            resolved
        } else {
            outbound.egress.allowed_addresses(host, resolved)?
        };
        let mut cause = io::Error::other("its name cannot be resolved");
        for address in allowed {
            let connecting = TcpStream::connect(SocketAddr::new(address, port));
            cause = match timeout(CONNECT_TIMEOUT, connecting).await {
                Ok(Ok(stream)) => return Ok((stream, slot)),
                Ok(Err(error)) => error,
                Err(_) => TimedOut.into(),
            };
        }
        let text = format!("cannot connect to {host}:{port}: {cause}");
        Err(Failure::new(0, Problem::Connect(text, cause.kind())))
    }

    /// Runs until the connection fails, or the guest closes the descriptor.
    async fn run(&self, mut tcp: TcpStream, mut commands: Commands, out: &Frames) -> AnyResult<()> {
        tcp.set_nodelay(true)?;
        out.send(CONNECTED, tcp.peer_addr()?.to_string()).await?;
        let name = exchange(&mut tcp, &mut commands, out).await?;
        let connector = TlsConnector::from(Arc::new(self.outbound.pools.tls().await?));
        let tls = connector.connect(name.try_into()?, tcp).await?;
        // Drop a read that was meant for the plain connection.
        let _ = commands.0.try_recv();
        out.send(START_TLS, "").await?;
        exchange(tls, &mut commands, out).await?;
        Err("the socket already uses TLS".into())
    }
}

/// Executes commands until the guest starts TLS. Returns the name that the server's certificate must have.
async fn exchange(
    stream: impl AsyncRead + AsyncWrite,
    (reads, others): &mut Commands,
    frames: &Frames,
) -> AnyResult<String> {
    let (mut reader, mut writer) = tokio::io::split(stream);
    let reading = async {
        let mut buffer = vec![0; CHUNK_MAX_BYTES];
        loop {
            reads.recv().await.ok_or("the invocation has ended")?;
            let len = match reader.read(&mut buffer).await {
                // Many servers close without TLS's close_notify.
                Err(error) if error.kind() == UnexpectedEof => 0,
                len => len?,
            };
            frames.send(READ, buffer[..len].to_vec()).await?;
        }
    };
    let writing = async {
        loop {
            let (kind, data, ticket) = others.recv().await.ok_or("the invocation has ended")?;
            gate::released(ticket).await?;
            match kind {
                WRITE => writer.write_all(&data).await.and(writer.flush().await)?,
                // The server may have closed first, and its last data must stay readable.
                SHUTDOWN => drop(writer.shutdown().await),
                _ => return AnyResult::Ok(String::from_utf8(data.into())?),
            }
            frames.send(kind, "").await?;
        }
    };
    tokio::select! { biased; failure = reading => failure, name = writing => name }
}

async fn start(mut caller: Caller<'_, Guest>, tcp: Arc<Tcp>, address: Slice) -> HostResult<u32> {
    let address = text(&mut caller, "the address", address, KIB);
    let guest = caller.data_mut();
    if !guest.in_call {
        return Ok(operations::fail(guest, NOT_IN_CALL.to_owned()));
    }
    let namespace = guest.function.namespace.clone();
    let call_deadline = CallDeadline::of(guest);
    let (read, reads) = mpsc::channel(1);
    let (other, others) = mpsc::channel(1);
    let buffers = match operations::hold(guest, SOCKET_BYTES) {
        Ok(buffers) => buffers,
        Err(failed) => return Ok(operations::fail(guest, failed)),
    };
    let descriptor = operations::start(guest, |frames| async move {
        let _buffers = buffers;
        let address = address?;
        let opened = tcp.open(&frames, &namespace, &address, &call_deadline, |_| false);
        let (stream, _held) = opened.await?;
        let result = tcp.run(stream, (reads, others), &frames).await;
        result.map_err(|error| Failed(format!("the connection failed: {error}")))
    });
    let senders: &mut Senders = guest.host_state.get_or_default();
    senders.retain(|_, (read, _)| !read.is_closed());
    senders.insert(descriptor, (read, other));
    Ok(descriptor)
}

fn send(caller: &mut Caller<'_, Guest>, descriptor: u32, kind: u32, data: Slice) -> u32 {
    let data = bytes(caller, data, CHUNK_MAX_BYTES);
    let is_read = kind == u32::from(READ);
    let ticket = if is_read {
        None
    } else {
        gate::ticket(caller.data())
    };
    let senders: &mut Senders = caller.data_mut().host_state.get_or_default();
    let is_queued = match (senders.get(&descriptor), u8::try_from(kind), data) {
        (Some((read, _)), Ok(READ), _) => read.try_send(()).is_ok(),
        (Some((_, other)), Ok(kind @ WRITE..=START_TLS), Ok(data)) => {
            other.try_send((kind, data, ticket)).is_ok()
        }
        _ => false,
    };
    if !is_queued {
        let message = "the socket is closed or busy, or the command is not valid";
        caller
            .data_mut()
            .set_last_error(HostError::invalid(message));
    }
    is_queued.into()
}
