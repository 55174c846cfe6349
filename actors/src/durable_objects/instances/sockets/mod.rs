//! The WebSockets that an object has accepted.
//!
//! Their table belongs to the object, so it outlives an evicted instance. Either each socket gets its Close event, or
//! all close together, and the next instance starts with an empty table.
//!
//! | File | Contains |
//! |---|---|
//! | `table.rs` | the sockets with their tags and attachments |
//! | `reader.rs` | the task of a socket, which puts its messages into the mailbox |
//! | `events.rs` | an instance's use of the table, and the events of sockets |
//! | `hibernation.rs` | when sockets outlive an instance, and when they close |
//! | `configuration.rs` | the automatic response, and the timeout of events |
//! | `host.rs` | the host functions |
//!
//! Locks are taken in this order: an instance's events, the table, the mailbox.

mod configuration;
mod events;
mod hibernation;
pub(crate) mod host;
mod reader;
mod table;
#[cfg(test)]
mod tests;

pub(super) use events::SocketRun;
pub(super) use reader::QueuedMessage;
pub(super) use table::Table;

use crate::runtime::CloseFrame;

/// Why a socket has closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CloseCause {
    /// The peer closed it, vanished, or read too slowly.
    Peer,
    Object,
    /// The node had no memory or no instance for a message.
    Overloaded,
    /// The instance failed or could not start, or the shard's token is lost.
    Reset,
    /// The object's version, a secret or the state of its namespace has changed.
    Outdated,
    Handover,
    Deleted,
}

impl CloseCause {
    pub(super) const ALL: [Self; 7] = [
        Self::Peer,
        Self::Object,
        Self::Overloaded,
        Self::Reset,
        Self::Outdated,
        Self::Handover,
        Self::Deleted,
    ];

    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Peer => "peer",
            Self::Object => "object",
            Self::Overloaded => "overloaded",
            Self::Reset => "reset",
            Self::Outdated => "outdated",
            Self::Handover => "handover",
            Self::Deleted => "deleted",
        }
    }

    /// The frame with which the host closes a socket. It has no words of the guest, which may be unconfirmed.
    fn frame(self) -> CloseFrame {
        let (code, what) = match self {
            Self::Overloaded => (CloseFrame::TRY_LATER, "is overloaded"),
            Self::Outdated => (CloseFrame::RESTART, "was updated"),
            Self::Handover => (CloseFrame::RESTART, "moves, or its node stops"),
            Self::Deleted => (CloseFrame::RESTART, "was deleted or replaced"),
            Self::Peer | Self::Object | Self::Reset => (CloseFrame::RESTART, "was reset"),
        };
        CloseFrame::new(code, format!("the Durable Object {what}"))
    }
}
