//! The sockets of an object, with what the host keeps for them while the object hibernates.

use std::sync::Arc;

use bytes::Bytes;
use hashlink::LinkedHashMap;
use orama_proto::limits::{
    DURABLE_ATTACHMENT_MAX_BYTES, DURABLE_AUTO_RESPONSE_MAX_BYTES, DURABLE_SOCKET_TAG_MAX_BYTES,
    DURABLE_SOCKET_TAGS_MAX, DURABLE_SOCKET_TIMEOUT_MAX_MS, DURABLE_SOCKETS_MAX, KIB,
};
use serde_json::json;
use tokio::task::AbortHandle;

use super::super::metrics::Metrics;
use super::super::object::Object;
use super::configuration::Configuration;
use super::hibernation::Basis;
use super::{CloseCause, reader};
use crate::budget::Reservation;
use crate::runtime::{SocketEnd, SocketSender};
use crate::socket_pairs::Unsent;

/// The memory of a socket besides its tags and attachments: its pair, its task and its Close event.
const SOCKET_OVERHEAD_BYTES: usize = 2 * KIB;
/// The memory of an object that has sockets: its entry, its task and its configuration.
const TABLE_OVERHEAD_BYTES: usize = 8 * KIB;

/// Why a host function did nothing. The text is for the guest's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum SocketError {
    #[error("a Durable Object may have at most {DURABLE_SOCKETS_MAX} WebSockets")]
    Full,
    #[error("this node has no more memory for the namespace")]
    NoMemory,
    #[error("the WebSocket has already been accepted or passed on")]
    NotHeld,
    #[error("the WebSocket is closed")]
    Unknown,
    #[error("the JSON argument is not valid")]
    InvalidJson,
    #[error(
        "a WebSocket may have at most {DURABLE_SOCKET_TAGS_MAX} tags of {DURABLE_SOCKET_TAG_MAX_BYTES} bytes"
    )]
    Tags,
    #[error("an attachment may have at most {DURABLE_ATTACHMENT_MAX_BYTES} bytes")]
    Attachment,
    #[error(
        "an automatic response and its request may have at most {DURABLE_AUTO_RESPONSE_MAX_BYTES} bytes each"
    )]
    AutoResponse,
    #[error("the timeout of an event may be at most {DURABLE_SOCKET_TIMEOUT_MAX_MS} ms")]
    EventTimeout,
}

pub(super) fn parse_tags(json: &[u8]) -> Result<Box<[String]>, SocketError> {
    if json.is_empty() {
        return Ok(Box::default());
    }
    let tags: Box<[String]> = serde_json::from_slice(json).map_err(|_| SocketError::InvalidJson)?;
    let is_too_long = |tag: &String| tag.len() > DURABLE_SOCKET_TAG_MAX_BYTES;
    if tags.len() > DURABLE_SOCKET_TAGS_MAX || tags.iter().any(is_too_long) {
        return Err(SocketError::Tags);
    }
    Ok(tags)
}

pub(super) struct Socket {
    pub(super) sender: SocketSender,
    /// If not, it keeps the instance alive.
    pub(super) hibernates: bool,
    /// Whether the object has sent a Close.
    pub(super) is_closing: bool,
    /// Whether its Close event has started.
    pub(super) has_ended: bool,
    /// Who began to close it.
    pub(super) cause: Option<CloseCause>,
    /// In milliseconds since 1970.
    pub(super) auto_response_at: Option<i64>,
    tags: Box<[String]>,
    attachment: Bytes,
    memory: Reservation,
    reader: AbortHandle,
}

impl Socket {
    /// Replaces the attachment. An error leaves it as it was.
    pub(super) fn attach(&mut self, data: &[u8]) -> Result<(), SocketError> {
        let old = self.attachment.len();
        let new = data.len();
        if new > DURABLE_ATTACHMENT_MAX_BYTES {
            return Err(SocketError::Attachment);
        }
        if new < old {
            drop(self.memory.split(old - new));
        } else if !self.memory.grow_to(self.memory.bytes() + new - old) {
            return Err(SocketError::NoMemory);
        }
        self.attachment = Bytes::copy_from_slice(data);
        Ok(())
    }

    /// The result of `durable_socket_describe`.
    pub(super) fn describe(&self) -> Vec<u8> {
        let line = json!({
            "tags": &*self.tags,
            "closing": self.is_closing,
            "autoResponseAt": self.auto_response_at,
        });
        let mut description = line.to_string().into_bytes();
        description.push(b'\n');
        description.extend_from_slice(&self.attachment);
        description
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

#[derive(Default)]
pub(in super::super) struct Table {
    /// By id, the oldest first.
    pub(super) sockets: LinkedHashMap<u32, Socket>,
    last_id: u32,
    /// The number of sockets that do not hibernate.
    pinning: usize,
    pub(super) configuration: Configuration,
    /// These two exist while there are sockets.
    pub(super) basis: Option<Arc<Basis>>,
    _memory: Option<Reservation>,
    /// The queue of the live instance, once it has sent a message.
    pub(super) unsent: Option<Arc<Unsent>>,
}

impl Table {
    pub(in super::super) fn is_empty(&self) -> bool {
        self.sockets.is_empty()
    }

    /// Whether anybody is connected. An end that never left the guest does not count, nor does a peer that has closed.
    pub(in super::super) fn has_peers(&self) -> bool {
        let mut sockets = self.sockets.values();
        sockets.any(|socket| !socket.has_ended && socket.sender.has_reader())
    }

    /// Whether a socket needs the instance, which then cannot be evicted.
    pub(in super::super) fn pins_instance(&self) -> bool {
        self.pinning > 0
    }

    /// The hibernatable sockets whose Close event has not started, the oldest first.
    pub(super) fn list(&self, tag: Option<&[u8]>) -> Vec<u32> {
        let is_listed = |socket: &Socket| {
            socket.hibernates
                && !socket.has_ended
                && tag.is_none_or(|tag| socket.tags.iter().any(|it| it.as_bytes() == tag))
        };
        let listed = self.sockets.iter().filter(|(_, socket)| is_listed(socket));
        listed.map(|(id, _)| *id).collect()
    }

    /// Forgets a socket whose Close event has ended, and returns its sender.
    pub(super) fn remove(&mut self, id: u32, metrics: &Metrics) -> Option<SocketSender> {
        let socket = self.sockets.remove(&id)?;
        self.pinning -= usize::from(!socket.hibernates);
        if self.sockets.is_empty() {
            self.basis = None;
            self._memory = None;
        }
        metrics.socket_closed(socket.cause.unwrap_or(CloseCause::Peer));
        Some(socket.sender.clone())
    }

    fn next_id(&mut self) -> u32 {
        loop {
            self.last_id = self.last_id.wrapping_add(1);
            if self.last_id != 0 && !self.sockets.contains_key(&self.last_id) {
                return self.last_id;
            }
        }
    }
}

impl Object {
    /// Adds a socket, and returns its id. `take_end` is only called if there is room for it.
    pub(super) fn add_socket(
        self: &Arc<Self>,
        hibernates: bool,
        tags: Box<[String]>,
        take_end: impl FnOnce() -> Option<SocketEnd>,
        metrics: &Metrics,
    ) -> Result<u32, SocketError> {
        let mut table = self.sockets.lock();
        if table.sockets.len() >= DURABLE_SOCKETS_MAX {
            return Err(SocketError::Full);
        }
        let is_first = table.is_empty();
        let table_bytes = if is_first { TABLE_OVERHEAD_BYTES } else { 0 };
        let tag_bytes: usize = tags.iter().map(String::len).sum();
        let holder = &self.memory.holder;
        let Some(memory) = holder.reserve(table_bytes + SOCKET_OVERHEAD_BYTES + tag_bytes) else {
            holder.count_rejection();
            return Err(SocketError::NoMemory);
        };
        let SocketEnd { sender, receiver } = take_end().ok_or(SocketError::NotHeld)?;
        if is_first {
            table._memory = Some(memory.split(table_bytes));
        }
        let id = table.next_id();
        let reader = tokio::spawn(reader::run(Arc::clone(self), id, receiver));
        let socket = Socket {
            sender,
            hibernates,
            is_closing: false,
            has_ended: false,
            cause: None,
            auto_response_at: None,
            tags,
            attachment: Bytes::new(),
            memory,
            reader: reader.abort_handle(),
        };
        table.sockets.insert(id, socket);
        table.pinning += usize::from(!hibernates);
        metrics.sockets.inc();
        Ok(id)
    }

    /// Closes all sockets without events, and forgets their queued messages and the configuration.
    pub(in super::super) fn close_sockets(&self, cause: CloseCause, metrics: &Metrics) {
        let mut table = self.sockets.lock();
        let emptied = Table {
            last_id: table.last_id,
            ..Table::default()
        };
        let closed = std::mem::replace(&mut *table, emptied);
        drop(table);
        if closed.is_empty() {
            return;
        }
        // A reader posts only while its socket is in the table, so none follows.
        self.mailbox.lock().drop_messages();
        let frame = cause.frame();
        for socket in closed.sockets.values() {
            socket.sender.close(frame.clone());
            metrics.socket_closed(cause);
        }
    }
}
