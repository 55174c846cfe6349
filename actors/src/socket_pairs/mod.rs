//! The ends of [socket pairs](crate::runtime::socket_pair()) that a guest holds, and the host functions that use them.
//!
//! | File | Contains |
//! |---|---|
//! | `held.rs` | a guest's ends by handle, and those that its calls bring |
//! | `outbox.rs` | sending: memory, and the order through the output gate |
//! | `host.rs` | creating, accepting and releasing ends |
//! | `respond.rs` | giving an end to the client of an upgrade |

mod held;
pub(crate) mod host;
mod outbox;
pub(crate) mod respond;

pub(crate) use held::{SocketOffer, take};
pub(crate) use outbox::{Unsent, backlog, close_after_sent, send, unsent};
