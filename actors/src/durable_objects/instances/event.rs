//! An event that has started: a call or a run of the alarm.

use bytes::Bytes;
use orama_proto::Timestamp;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

use super::mailbox::AlarmJob;
use super::records::OpenRecord;
use super::{BodyPart, Depth, ReplyPart};
use crate::durable_objects::state::AlarmRun;

/// The kinds of events in the result of `durable_next_event`.
pub(super) const CALL: u8 = 1;
pub(super) const ALARM: u8 = 2;

pub(super) struct Event {
    pub(super) record: OpenRecord,
    pub(super) origin: Origin,
    pub(super) depth: Depth,
}

pub(super) enum Origin {
    Call {
        reply: mpsc::Sender<ReplyPart>,
        /// Until the guest starts to read it.
        body: Option<mpsc::Receiver<BodyPart>>,
        /// Whether the guest has replied, and is sending the body.
        is_streaming: bool,
    },
    Alarm {
        job: AlarmJob,
        run: AlarmRun,
    },
}

impl Event {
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

/// The first part of a reply.
pub(super) fn head(instance: u64, message: Bytes, has_body: bool) -> ReplyPart {
    ReplyPart::Head {
        instance,
        was_reset: false,
        message,
        has_body,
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
