//! One lane of one link: outbound RPCs use the stream that we opened, inbound RPCs the peer's. Both write through
//! an [`Outbox`].

mod client;
mod outbox;
mod server;

pub(super) use client::{Client, Failure};
pub(super) use outbox::{Outbox, PushError};
pub(super) use server::Server;
