//! Chat rooms on three nodes, as Durable Objects or as pub/sub topics. Both have the same clients, which check every
//! message.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::try_join_all;
use orama_benches::fixed_load;
use orama_tests::cluster::Cluster;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{CONNECTIONS, PATH, start_with};

pub(super) const NODES: usize = 3;
/// A message of this size fits into a frame with a short header.
const MESSAGE_BYTES: usize = 120;
const WORKER: &str = include_str!("../../../../durable-objects/rooms/worker.js");
const CONFIGURATION: &str = include_str!("../../../../durable-objects/rooms/wrangler.json");
/// Messages count as lost if none of them arrives for this long.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);
const READ_BUFFER_BYTES: usize = 1_024;
// The first byte of an unfragmented frame.
const TEXT: u8 = 0x81;
const CLOSE: u8 = 0x88;
const PING: u8 = 0x89;
const PONG: u8 = 0x8a;

/// What passes a room's messages to its members.
#[derive(Clone, Copy)]
pub(super) enum Backend {
    Topic,
    Object,
}

impl Backend {
    fn path(self, room: &str) -> String {
        match self {
            Self::Topic => format!("/v1/pubsub/ws?topic={room}"),
            Self::Object => format!("{PATH}?room={room}"),
        }
    }

    /// Whether a frame has this message. It parses no JSON, which would slow down only the clients of topics.
    fn delivers(self, frame: &[u8], message: &str) -> bool {
        match self {
            Self::Topic => frame
                .strip_prefix(br#"{"data":""#)
                .is_some_and(|data| data.starts_with(STANDARD.encode(message).as_bytes())),
            Self::Object => frame == message.as_bytes(),
        }
    }
}

/// The message with this position in its room.
fn message(number: usize) -> String {
    format!("{number:0MESSAGE_BYTES$}")
}

/// A cluster with the Worker of the rooms.
pub(super) struct Chat {
    pub(super) cluster: Cluster,
    api_key: String,
}

impl Chat {
    pub(super) async fn start() -> anyhow::Result<Self> {
        let (cluster, tenant) = start_with(NODES, WORKER, CONFIGURATION).await?;
        let api_key = tenant.credential;
        Ok(Self { cluster, api_key })
    }

    /// Sums a metric over all nodes.
    pub(super) async fn metric(&self, name: &str) -> f64 {
        let mut sum = 0.0;
        for i in 0..NODES {
            sum += self.cluster.node(i).metric(name).await;
        }
        sum
    }

    /// Connects the members of a room to the nodes in turn, starting with the node `first % NODES`.
    pub(super) async fn open(
        &self,
        backend: Backend,
        name: &str,
        size: usize,
        first: usize,
    ) -> anyhow::Result<Room> {
        let path = format!("{}&api_key={}", backend.path(name), self.api_key);
        let path = &path;
        let (report, deliveries) = unbounded_channel();
        let mut room = Room {
            members: Vec::new(),
            clients: JoinSet::new(),
            deliveries,
            sent: 0,
        };
        while room.members.len() < size {
            let batch = (room.members.len()..size).take(CONNECTIONS);
            let opening = batch.map(|member| async move {
                let node = self.cluster.node((first + member) % NODES);
                fixed_load::echo(node.addr(), path, 0).open().await
            });
            let streams = try_join_all(opening).await;
            for stream in streams.with_context(|| format!("joining {name}"))? {
                room.add(stream, backend, report.clone());
            }
        }
        Ok(room)
    }
}

/// Takes the number of each message that a client has received, and the error that has ended the client.
type Report = UnboundedSender<anyhow::Result<usize>>;

/// The clients of one room. Dropping it disconnects them.
pub(super) struct Room {
    /// The frames that each client is to send.
    members: Vec<UnboundedSender<Vec<u8>>>,
    clients: JoinSet<()>,
    deliveries: UnboundedReceiver<anyhow::Result<usize>>,
    /// The number of messages that have been sent.
    sent: usize,
}

impl Room {
    fn add(&mut self, mut stream: TcpStream, backend: Backend, report: Report) {
        let (member, outgoing) = unbounded_channel();
        self.members.push(member.clone());
        self.clients.spawn(async move {
            let (reader, writer) = stream.split();
            let reading = read(reader, backend, &member, &report);
            if let Err(error) = tokio::try_join!(reading, write(writer, outgoing)) {
                // This fails only if the room has been dropped.
                let _ = report.send(Err(error));
            }
        });
    }

    /// Sends one message, and waits until every member has it.
    pub(super) async fn exchange(&mut self, member: usize) -> anyhow::Result<()> {
        let frame = frame(TEXT, message(self.sent).as_bytes());
        // A client that has ended has reported why.
        let _ = self.members[member % self.members.len()].send(frame);
        for missing in (1..=self.members.len()).rev() {
            let Ok(Some(number)) = timeout(DELIVERY_TIMEOUT, self.deliveries.recv()).await else {
                bail!("{missing} deliveries were lost");
            };
            ensure!(number? == self.sent, "a message was never sent");
        }
        self.sent += 1;
        Ok(())
    }
}

/// Encodes a frame of at most 125 bytes, masked with zeros.
fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
    [&[kind, 0x80 | payload.len() as u8, 0, 0, 0, 0], payload].concat()
}

async fn write(
    mut writer: WriteHalf<'_>,
    mut outgoing: UnboundedReceiver<Vec<u8>>,
) -> anyhow::Result<()> {
    while let Some(frame) = outgoing.recv().await {
        writer.write_all(&frame).await?;
    }
    Ok(())
}

/// Responds to pings, and fails on any other frame than the next message.
async fn read(
    reader: ReadHalf<'_>,
    backend: Backend,
    outgoing: &UnboundedSender<Vec<u8>>,
    report: &Report,
) -> anyhow::Result<()> {
    let mut reader = BufReader::with_capacity(READ_BUFFER_BYTES, reader);
    let mut payload = Vec::new();
    let mut number = 0;
    loop {
        let kind = reader.read_u8().await.context("a connection broke")?;
        let length = match reader.read_u8().await? {
            length @ ..126 => usize::from(length),
            126 => usize::from(reader.read_u16().await?),
            _ => bail!("a frame is too long"),
        };
        payload.resize(length, 0);
        reader.read_exact(&mut payload).await?;
        match (kind, payload.as_slice()) {
            (PING, _) => outgoing.send(frame(PONG, &payload))?,
            (CLOSE, [high, low, reason @ ..]) => bail!(
                "a socket was closed with {}: {}",
                u16::from_be_bytes([*high, *low]),
                String::from_utf8_lossy(reason)
            ),
            _ => {
                ensure!(
                    kind == TEXT && backend.delivers(&payload, &message(number)),
                    "expected message {number}, but got the frame {kind:#x} {}",
                    String::from_utf8_lossy(&payload)
                );
                report.send(Ok(number))?;
                number += 1;
            }
        }
    }
}
