//! Invocations: permission, limits, threads and retries. See `OVERVIEW.md`.

mod actor;
mod admission;
mod attempt;
mod bodies;
mod confirm;
mod cross_origin;
mod durable_objects;
mod failures;
mod forged_events;
mod forward;
mod invoke;
mod long_requests;
mod measure;
mod metrics;
mod modules;
mod rejection;
mod request;
mod resolve;
mod retry;
mod socket_events;
mod socket_session;
mod thread;

#[cfg(test)]
pub(crate) use actor::MAILBOX_CAPACITY;
pub(crate) use actor::{Assignment, Undelivered, WorkerAddress, WorkerMessage};
pub(crate) use admission::{Admission, InFlight, Limits, NamespaceMemory, Slot};
pub(crate) use bodies::BodyMemoryFull;
pub use bodies::{Bodies, BodyMemory, Share, UNCOUNTED_BYTES};
pub(crate) use confirm::Confirmations;
pub(crate) use failures::rejects_input;
pub use invoke::Invoker;
pub(crate) use long_requests::long_request_rules;
pub(crate) use metrics::Metrics;
#[cfg(test)]
pub(crate) use modules::Blobs;
pub(crate) use modules::Modules;
pub(crate) use request::Request;
#[cfg(test)]
pub(crate) use resolve::Catalog;
pub(crate) use resolve::check_invocable_by;
pub(crate) use retry::{backoff_before, random as random_share};
pub use socket_events::SocketEvents;
pub(crate) use socket_events::{KEEP_OPEN, close_limit};
pub use socket_session::{Handled, SocketClient, SocketSession};
pub(crate) use thread::Workers;
