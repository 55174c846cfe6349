//! An event that has started: a call, a run of the alarm, or a message of a socket.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use orama_proto::Timestamp;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

use super::chain::EventChain;
use super::lifetime::BACKGROUND_MAX;
use super::mailbox::AlarmJob;
use super::metrics::EventKind;
use super::records::OpenRecord;
use super::sockets::SocketRun;
use super::{BodyPart, CallerState, Depth, ReplyPart};
use crate::durable_objects::state::AlarmRun;
use crate::runtime::SocketEnd;

pub(super) struct Event {
    pub(super) record: OpenRecord,
    pub(super) origin: Origin,
    pub(super) depth: Depth,
    pub(super) chain: Option<EventChain>,
}

pub(super) enum Origin {
    Call {
        reply: mpsc::Sender<ReplyPart>,
        /// Until the guest is told that it has given up.
        caller: Option<Arc<CallerState>>,
        /// Until the guest starts to read it.
        body: Option<mpsc::Receiver<BodyPart>>,
        /// Whether the guest has replied, and is sending the body.
        is_streaming: bool,
    },
    Alarm {
        job: AlarmJob,
        run: AlarmRun,
    },
    Socket(SocketRun),
}

impl Event {
    pub(super) fn kind(&self) -> EventKind {
        match self.origin {
            Origin::Call { .. } => EventKind::Call,
            Origin::Alarm { .. } => EventKind::Alarm,
            Origin::Socket(_) => EventKind::Socket,
        }
    }

    pub(super) fn socket_deadline(&self) -> Option<Instant> {
        match &self.origin {
            Origin::Socket(run) => run.deadline,
            Origin::Call { .. } | Origin::Alarm { .. } => None,
        }
    }

    pub(super) fn is_streaming(&self) -> bool {
        matches!(
            self.origin,
            Origin::Call {
                is_streaming: true,
                ..
            }
        )
    }

    /// Whether anybody waits for its end.
    pub(super) fn is_awaited(&self) -> bool {
        match &self.origin {
            Origin::Call { reply, .. } => !reply.is_closed(),
            Origin::Alarm { .. } => true,
            // A peer cannot say that it has given up on a message.
            Origin::Socket(_) => self.record.started.elapsed() < BACKGROUND_MAX,
        }
    }
}

/// The result of `durable_next_event`.
pub(super) fn encode(number: u32, kind: u8, has_body: bool, message: &[u8]) -> Vec<u8> {
    [
        &number.to_le_bytes()[..],
        &[kind, u8::from(has_body)],
        message,
    ]
    .concat()
}

/// Tells a script to name the event in the calls that descend from it.
pub(super) fn mark_chained(encoded: &mut [u8]) {
    const FLAGS_OFFSET: usize = 5;
    const HAS_CHAIN: u8 = 2;
    if let Some(flags) = encoded.get_mut(FLAGS_OFFSET) {
        *flags |= HAS_CHAIN;
    }
}

/// The first part of a reply.
pub(super) fn head(
    instance: u64,
    message: Bytes,
    has_body: bool,
    socket: Option<SocketEnd>,
) -> ReplyPart {
    ReplyPart::Head {
        instance,
        was_reset: false,
        message,
        has_body,
        socket,
    }
}

/// Sends the last part of a reply. A caller that is slow to read a body does not hold up the object.
pub(super) fn send_last(reply: mpsc::Sender<ReplyPart>, part: ReplyPart) {
    if let Err(TrySendError::Full(part)) = reply.try_send(part) {
        tokio::spawn(async move {
            // The caller may leave meanwhile.
            let _ = reply.send(part).await;
        });
    }
}

/// The time as alarms count it.
pub(super) fn now_ms() -> i64 {
    i64::try_from(Timestamp::now().0 / 1000).unwrap_or(i64::MAX)
}
