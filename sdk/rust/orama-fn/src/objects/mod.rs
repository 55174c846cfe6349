//! Durable Objects: named instances with their own storage, an alarm and WebSockets. List each class under
//! `durable_objects` in function.yaml.
//!
//! ```no_run
//! use orama_fn::objects::{self, Class, Object, Objects};
//! use orama_fn::{Json, Result};
//!
//! struct Counter(Object);
//!
//! impl Counter {
//!     fn add(&mut self, amount: i64) -> Result<i64> {
//!         let count = self.0.get::<i64>("count")?.unwrap_or(0) + amount;
//!         self.0.put("count", count)?;
//!         Ok(count)
//!     }
//! }
//!
//! fn main() {
//!     let counter = Class::new("Counter", |object| Result::Ok(Counter(object)));
//!     objects::serve(&[&counter.method("add", Counter::add)]);
//!     orama_fn::handle(|_| Objects::new("Counter").named("visits")?.call::<Json>("add", (1,)));
//! }
//! ```
//!
//! An object handles one event at a time: a call, a request, an alarm or a WebSocket message. The writes of a handler
//! commit together, and its result and messages leave the node only after that. If the handler returns an error, its
//! writes stay; use [`Object::transaction`] to undo them. A panic or a timeout discards them and resets the object.
//!
//! A call that waits for something outside the object splits the handler's writes: those before it commit first, and
//! stay whatever happens later. These are calls of a [`Stub`], `fetch`, `invoke`, the database, the cache, file storage
//! and pub/sub. No other event runs meanwhile. The object's own storage, alarm, sockets and `commit_with` do not split
//! them, nor do logs, secrets and sleeping.

mod class;
mod event_loop;
mod http;
mod messages;
mod sockets;
mod storage;
mod stub;
#[cfg(test)]
mod tests;
mod values;

pub use class::{Alarm, Class, Method};
pub use event_loop::serve;
pub use http::ObjectRequest;
pub use sockets::{ObjectSocket, SocketMessage};
pub use storage::{ListOptions, Object};
pub use stub::{CallError, Objects, Stub};
pub use values::{Arguments, FromJson};
