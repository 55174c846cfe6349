//! Clients on every node, which send numbered messages to one room, reconnect when they are closed, and record it all.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{SinkExt, StreamExt};
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;

use super::history::{self, End, Kill, Session};
use super::{Room, Welcome};
use crate::cluster::{Cluster, Outage};
use crate::socket::handshake;
use crate::{Rng, eventually, size};

/// A client sends no more before the first has come back, so a slow machine builds no backlog.
const UNCONFIRMED_MAX: u64 = 3;
const RECONNECT_PAUSE: Duration = Duration::from_millis(200);

#[derive(Default)]
struct Shared {
    /// A session's id is its index.
    sessions: Vec<Session>,
    /// For each client, the number of its messages that have come back.
    confirmed: Vec<u64>,
    is_quiet: bool,
}

/// Running clients. The project must be deployed.
pub struct RoomWorkload {
    room: Room,
    /// The node of each client.
    nodes: Vec<usize>,
    kills: Vec<Kill>,
    shared: Arc<Mutex<Shared>>,
    clients: JoinSet<()>,
}

impl RoomWorkload {
    /// Starts clients on each node of the cluster. The room must be empty.
    pub fn start(cluster: &Cluster, room: &Room, clients_per_node: usize, rng: &mut Rng) -> Self {
        let nodes = cluster.running().repeat(clients_per_node);
        let shared = Arc::new(Mutex::new(Shared {
            confirmed: vec![0; nodes.len()],
            ..Shared::default()
        }));
        let mut clients = JoinSet::new();
        for (index, &node) in nodes.iter().enumerate() {
            let client = Client {
                index,
                node,
                room: room.via(cluster.node(node)),
                rng: rng.fork(),
                shared: Arc::clone(&shared),
            };
            clients.spawn(client.run());
        }
        Self {
            room: room.clone(),
            nodes,
            kills: Vec::new(),
            shared,
            clients,
        }
    }

    /// Takes a node away. If it is killed, its clients may lose their connections without a Close.
    pub fn begin_outage(&mut self, cluster: &mut Cluster, node: usize, outage: Outage) {
        let began = Instant::now();
        cluster.begin_outage(node, outage);
        if outage == Outage::Kill {
            let during = began..=Instant::now();
            self.kills.push(Kill { node, during });
        }
    }

    /// The ids of the sockets that are open on these nodes.
    pub fn open_sockets(&self, nodes: &[usize]) -> Vec<usize> {
        let shared = self.shared.lock();
        let is_open = |session: &&Session| session.end.is_none() && nodes.contains(&session.node);
        let open = shared.sessions.iter().filter(is_open);
        open.map(|session| session.id).collect()
    }

    /// Waits until these sockets have ended.
    pub async fn await_closed(&self, sockets: &[usize]) {
        eventually(async || {
            let shared = self.shared.lock();
            match sockets
                .iter()
                .find(|id| shared.sessions[**id].end.is_none())
            {
                Some(id) => Err(format!("socket {id} stays open")),
                None => Ok(()),
            }
        })
        .await;
    }

    /// Waits until each client of these nodes has got back messages that it sends from now on.
    pub async fn await_progress(&self, nodes: &[usize]) {
        let before = self.shared.lock().confirmed.clone();
        for (client, node) in self.nodes.iter().enumerate() {
            if !nodes.contains(node) {
                continue;
            }
            eventually(async || {
                let confirmed = self.shared.lock().confirmed[client] - before[client];
                let complaint = format!("client {client} at n{} makes no progress", node + 1);
                let has_progressed = confirmed >= 2 * UNCONFIRMED_MAX;
                has_progressed.then_some(()).ok_or(complaint)
            })
            .await;
        }
    }

    /// Stops sending, waits until every client has the room's last message, and checks all sockets against what a new
    /// instance reads from storage. The cluster must be healthy.
    pub async fn finish(mut self) {
        self.shared.lock().is_quiet = true;
        let sessions = eventually(async || {
            let last = self.room.messages().await.len() as u64;
            let sessions = self.shared.lock().sessions.clone();
            let is_complete = |it: &&Session| it.end.is_none() && it.has_reached(last);
            let complete = sessions.iter().filter(is_complete).count();
            let complaint = format!("only {complete} open sockets have reached number {last}");
            let is_settled = complete == self.nodes.len();
            is_settled.then_some(sessions).ok_or(complaint)
        })
        .await;
        self.clients.shutdown().await;
        self.room.abort().await;
        let stored = self.room.messages().await;
        println!("{} sockets, {} messages", sessions.len(), stored.len());
        let violations = history::check(&sessions, &self.kills, &stored);
        assert!(violations.is_empty(), "{}", violations.join("\n"));
    }
}

struct Client {
    index: usize,
    node: usize,
    room: Room,
    rng: Rng,
    shared: Arc<Mutex<Shared>>,
}

impl Client {
    async fn run(mut self) {
        let path = format!("{}?user=c{}", self.room.path(), self.index);
        loop {
            let began = Instant::now();
            let url = self.room.tenant.url();
            let opened = handshake(&url, &path, &[]).await;
            if let Ok((stream, _)) = opened {
                let id = self.begin_session(began);
                let end = self.talk(stream, id).await;
                self.shared.lock().sessions[id].end = Some(end);
            }
            tokio::time::sleep(RECONNECT_PAUSE).await;
        }
    }

    fn begin_session(&self, began: Instant) -> usize {
        let mut shared = self.shared.lock();
        let id = shared.sessions.len();
        shared.sessions.push(Session::new(id, self.node, began));
        id
    }

    async fn talk(&mut self, mut stream: WebSocketStream<TcpStream>, id: usize) -> End {
        let mut next_send = Instant::now();
        loop {
            tokio::select! {
                frame = stream.next() => match frame {
                    Some(Ok(Message::Text(text))) => self.record(id, &text),
                    Some(Ok(Message::Close(frame))) => return End::Closed(frame.map(|it| it.code.into())),
                    Some(Ok(_)) => {}
                    Some(Err(_)) | None => return End::Broken(Instant::now()),
                },
                () = tokio::time::sleep_until(next_send.into()) => {
                    if let Some(text) = self.next_text(id) {
                        // Reading tells how the socket has ended.
                        let _ = stream.send(Message::text(format!("say {text}"))).await;
                    }
                    next_send = Instant::now() + Duration::from_millis(self.rng.below(size(400, 60)));
                }
            }
        }
    }

    /// Counts the next message as sent, unless the client must wait.
    fn next_text(&self, id: usize) -> Option<String> {
        let mut shared = self.shared.lock();
        let is_quiet = shared.is_quiet;
        let session = &mut shared.sessions[id];
        if is_quiet || session.sent >= session.confirmed + UNCONFIRMED_MAX {
            return None;
        }
        session.sent += 1;
        Some(session.text(session.sent))
    }

    fn record(&self, id: usize, text: &str) {
        let mut shared = self.shared.lock();
        let session = &mut shared.sessions[id];
        if session.joined_after.is_none() {
            let welcome: Welcome = serde_json::from_str(text).expect("a welcome");
            session.joined_after = Some(welcome.last);
            return;
        }
        let before = session.confirmed;
        session.receive(serde_json::from_str(text).expect("a broadcast"));
        let confirmed = session.confirmed - before;
        shared.confirmed[self.index] += confirmed;
    }
}
