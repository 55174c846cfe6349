//! How an instance accepts sockets, sends to them, and runs their events.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use orama_proto::RequestId;

use super::super::instance::{Events, Instance};
use super::super::records::OpenRecord;
use super::QueuedMessage;
use super::hibernation::Basis;
use super::table::{SocketError, Table};
use crate::runtime::guest::Guest;
use crate::runtime::{CloseFrame, SocketMessage, SocketSender};
use crate::socket_pairs;

/// The state of a running event of a socket.
pub(in super::super) struct SocketRun {
    socket: u32,
    /// The peer's frame, if this is the socket's last event.
    close: Option<CloseFrame>,
    /// When the event's timeout resets the object.
    pub(in super::super) deadline: Option<Instant>,
}

/// An event of a socket that is about to reach the guest.
pub(in super::super) struct SocketEvent {
    pub(in super::super) record: OpenRecord,
    pub(in super::super) run: SocketRun,
    /// The start of its message: the socket's id, and the kind of the payload.
    pub(in super::super) header: [u8; 5],
    pub(in super::super) payload: Bytes,
}

impl Table {
    /// Notes the queue of a guest that sends, so that a Close or an automatic response can wait for its messages.
    fn track_unsent(&mut self, guest: &mut Guest) {
        self.unsent
            .get_or_insert_with(|| Arc::new(socket_pairs::unsent(guest)));
    }
}

impl Instance {
    /// Moves an end that the guest holds into the table. After an error the guest still holds it.
    pub(super) fn accept_socket(
        &self,
        guest: &mut Guest,
        handle: u32,
        hibernates: bool,
        tags: Box<[String]>,
    ) -> Result<u32, SocketError> {
        let take_end = || socket_pairs::take(guest, handle);
        let metrics = &self.node.metrics;
        let id = self
            .object
            .add_socket(hibernates, tags, take_end, metrics)?;
        let mut table = self.object.sockets.lock();
        table.basis.get_or_insert_with(|| Arc::new(Basis::of(self)));
        // The guest may have sent to the end before it accepted it.
        table.track_unsent(guest);
        Ok(id)
    }

    /// The sender for a message of the guest, unless the socket is forgotten.
    pub(super) fn socket_sender(&self, guest: &mut Guest, id: u32) -> Option<SocketSender> {
        let mut table = self.object.sockets.lock();
        let sender = table.sockets.get(&id)?.sender.clone();
        table.track_unsent(guest);
        Some(sender)
    }

    pub(in super::super) fn begin_socket_event(
        &self,
        events: &mut Events,
        queued: QueuedMessage,
    ) -> SocketEvent {
        let QueuedMessage {
            socket: id,
            message,
            ..
        } = queued;
        let (label, close) = match &message {
            SocketMessage::Close(frame) => ("webSocketClose", Some(frame.clone())),
            _ => ("webSocketMessage", None),
        };
        let record = self
            .recorder
            .begin(RequestId::random(), label, message.size());

        let mut table = self.object.sockets.lock();
        let timeout = table.configuration.event_timeout();
        let mut deadline = None;
        if let Some(socket) = table.sockets.get_mut(&id) {
            socket.has_ended = close.is_some();
            let timeout = timeout.filter(|_| socket.hibernates);
            deadline = timeout.map(|timeout| record.started + timeout);
        }
        drop(table);
        let earliest = &mut events.lifetime.socket_deadline;
        if let Some(deadline) = deadline
            && earliest.is_none_or(|earliest| deadline < earliest)
        {
            *earliest = Some(deadline);
            self.object.attention.notify_one();
        }

        let mut header = [message.kind(); 5];
        header[..4].copy_from_slice(&id.to_le_bytes());
        SocketEvent {
            record,
            run: SocketRun {
                socket: id,
                close,
                deadline,
            },
            header,
            payload: message.into_payload(),
        }
    }

    /// After a Close event, replies with a Close and forgets the socket. A Close of the handler comes first, and counts.
    pub(in super::super) fn end_socket_event(&self, guest: &mut Guest, run: &mut SocketRun) {
        let Some(frame) = run.close.take() else {
            return;
        };
        let metrics = &self.node.metrics;
        let sender = self.object.sockets.lock().remove(run.socket, metrics);
        if let Some(sender) = sender {
            socket_pairs::close_after_sent(guest, sender, frame);
        }
    }
}
