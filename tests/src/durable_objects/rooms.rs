//! A client of the chat rooms in `guests/workers/rooms`, and a [`RoomWorkload`] that checks what their sockets receive.

mod history;
mod workload;

pub use workload::RoomWorkload;

use reqwest::Method;
use serde::Deserialize;
use serde_json::Value;

use super::try_deploy_project;
use crate::client::try_send;
use crate::cluster::Cluster;
use crate::{Node, Socket, Tenant, eventually};

const FUNCTION: &str = "rooms";
/// The gauge of the sockets that a node's objects have accepted.
pub const SOCKETS: &str = "orama_durable_object_sockets";
/// The gauge of those whose object has no instance.
pub const HIBERNATING: &str = "orama_durable_object_hibernating_sockets";
/// The close code of a socket whose object was moved, reset or updated.
pub const RESTART: u16 = 1012;
/// The indexes of a cluster's members. Further nodes are workers, which own no rooms.
pub const MEMBERS: [usize; 3] = [0, 1, 2];

/// Deploys the project. Its rooms report `version` in [`Participant::describe`].
pub async fn deploy(tenant: &Tenant, version: u64) {
    let output = try_deploy_project(tenant, FUNCTION, version).await;
    output.expect_code(0);
}

/// Waits until the sum of a metric over these nodes has this value.
pub async fn await_sum(cluster: &Cluster, nodes: &[usize], metric: &str, expected: usize) {
    eventually(async || {
        let mut sum = 0.0;
        for node in nodes {
            sum += cluster.node(*node).metric(metric).await;
        }
        let complaint = format!("{metric} is {sum}, not {expected}");
        (sum == expected as f64).then_some(()).ok_or(complaint)
    })
    .await;
}

/// The owner of the only room that has sockets.
pub async fn owner(cluster: &Cluster) -> usize {
    eventually(async || {
        let mut owners = Vec::new();
        for node in MEMBERS {
            if cluster.node(node).metric(SOCKETS).await > 0.0 {
                owners.push(node);
            }
        }
        match owners[..] {
            [owner] => Ok(owner),
            _ => Err(format!("the nodes {owners:?} have sockets")),
        }
    })
    .await
}

/// A message that a room has numbered, stored and sent to all its sockets.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Broadcast {
    /// Its position in the room, from 1.
    pub number: u64,
    /// What a client has said.
    pub text: String,
}

/// A socket's first message.
#[derive(Deserialize)]
struct Welcome {
    /// The number of the room's last broadcast before the socket.
    last: u64,
}

/// One room, reached through one node.
#[derive(Clone)]
pub struct Room {
    tenant: Tenant,
    name: String,
}

impl Room {
    /// The room with this name.
    pub fn new(tenant: &Tenant, name: &str) -> Self {
        Self {
            tenant: tenant.clone(),
            name: name.to_owned(),
        }
    }

    /// The same room through another node.
    pub fn via(&self, node: &Node) -> Self {
        Self::new(&node.client_for(&self.tenant), &self.name)
    }

    fn path(&self) -> String {
        let namespace = &self.tenant.namespace;
        format!("/v1/invoke/{namespace}/{FUNCTION}/{}", self.name)
    }

    /// Opens a socket with this query. Returns the HTTP status if the handshake is rejected.
    pub async fn try_join(&self, query: &str) -> Result<Participant, u16> {
        let path = format!("{}?{query}", self.path());
        let mut socket = Socket::at(&self.tenant.url(), &path).await?;
        let welcome: Welcome = serde_json::from_value(socket.json().await).expect("a welcome");
        Ok(Participant {
            socket,
            last: welcome.last,
        })
    }

    /// Opens a hibernatable socket, which has `user` as its tag.
    pub async fn join(&self, user: &str) -> Participant {
        let joined = self.try_join(&format!("user={user}")).await;
        joined.expect("a socket")
    }

    /// Opens a socket that the room accepts with `accept()`.
    pub async fn join_as_listener(&self, user: &str) -> Participant {
        let joined = self.try_join(&format!("user={user}&listener")).await;
        joined.expect("a socket")
    }

    /// Opens a hibernatable socket on each node. The users have the names of the nodes.
    pub async fn join_on_all_nodes(&self, cluster: &Cluster) -> Vec<Participant> {
        let mut participants = Vec::new();
        for node in cluster.running() {
            let room = self.via(cluster.node(node));
            participants.push(room.join(&cluster.name(node)).await);
        }
        participants
    }

    /// Calls a method without arguments once.
    pub async fn call(&self, method: &str) -> Result<Value, String> {
        let path = format!("{}/{method}", self.path());
        match try_send(self.tenant.request(Method::GET, &path)).await {
            Ok(reply) if reply.status == 200 => Ok(reply.json()),
            failure => Err(format!("{method} of {}: {failure:?}", self.name)),
        }
    }

    /// The stored broadcasts, the oldest first.
    pub async fn messages(&self) -> Vec<Broadcast> {
        let messages = eventually(async || self.call("messages").await).await;
        serde_json::from_value(messages).expect("a list of broadcasts")
    }

    /// Resets the room.
    pub async fn abort(&self) {
        eventually(async || match self.call("abort").await {
            Err(error) if error.contains("aborted on purpose") => Ok(()),
            other => Err(format!("{other:?}")),
        })
        .await;
    }
}

/// A socket of a room, which fails the test if it misses a broadcast.
pub struct Participant {
    /// For other messages than broadcasts.
    pub socket: Socket,
    /// The number of the last broadcast that it has received, or that came before it.
    pub last: u64,
}

impl Participant {
    /// Asks the room to broadcast one word.
    pub async fn say(&mut self, word: &str) {
        self.socket.send(format!("say {word}")).await;
    }

    /// Waits for the next broadcast. Returns the close code as an error if the node closes the socket.
    pub async fn receive(&mut self) -> Result<String, Option<u16>> {
        let text = self.socket.next().await?;
        let broadcast: Broadcast =
            serde_json::from_str(&text).unwrap_or_else(|error| panic!("{text}: {error}"));
        self.last += 1;
        assert_eq!(broadcast.number, self.last, "{broadcast:?}");
        Ok(broadcast.text)
    }

    /// What the room knows of itself and of this socket.
    pub async fn describe(&mut self) -> Value {
        self.socket.send("describe").await;
        self.socket.json().await
    }
}

/// Asserts that the next message of each socket is a Close with 1012.
pub async fn expect_restart(participants: Vec<Participant>) {
    for (index, mut participant) in participants.into_iter().enumerate() {
        let next = participant.receive().await;
        assert_eq!(next, Err(Some(RESTART)), "socket {index}");
    }
}
