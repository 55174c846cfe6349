//! Host functions: what a guest can ask of the node. See OVERVIEW.md for how to add one.
//!
//! A family of functions is a file with a `FAMILY`, which lists what can be imported, and a trait for what it
//! needs from the node. Families know the runtime, but the runtime knows no family: it gets a [`table`] of them
//! when it is created. A module that imports an unknown function is refused at deploy, with the function's
//! name.

mod bytes;
mod cache;
mod caller_context;
mod context;
mod crypto;
mod database;
mod files;
mod for_tests;
mod functions;
mod http;
mod log;
mod messages;
mod not_offered;
mod people;
mod push;
mod response;
mod sockets;
#[cfg(test)]
pub(crate) mod tests;
mod trigger;

use std::sync::Arc;

pub use cache::CacheStore;
pub use caller_context::CallerContext;
pub use context::SecretStore;
pub use database::{Published, SqlStore};
pub use files::FileStore;
pub use for_tests::HostForTests;
pub use functions::Functions;
pub use messages::Messages;
pub use people::People;
pub use push::PushSender;
pub use sockets::SocketClients;

use crate::outbound::Outbound;
use crate::runtime::ImportTable;

/// The services of the node that host functions use.
pub struct HostServices {
    pub secrets: Arc<dyn SecretStore>,
    pub sql: Arc<dyn SqlStore>,
    pub messages: Arc<dyn Messages>,
    pub functions: Arc<dyn Functions>,
    pub cache: Arc<dyn CacheStore>,
    pub files: Arc<dyn FileStore>,
    pub outbound: Arc<Outbound>,
    pub people: Arc<dyn People>,
    pub push: Arc<dyn PushSender>,
    pub clients: Arc<dyn SocketClients>,
}

/// All families of host functions.
pub fn table(node: HostServices) -> ImportTable {
    ImportTable::default()
        .with(cache::FAMILY, node.cache)
        .with(context::FAMILY, node.secrets)
        .with(crypto::FAMILY, ())
        .with(database::FAMILY, node.sql)
        .with(database::PUBLISHING, Arc::clone(&node.messages))
        .with(messages::FAMILY, node.messages)
        .with(files::FAMILY, node.files)
        .with(functions::FAMILY, node.functions)
        .with(http::FAMILY, node.outbound)
        .with(log::FAMILY, ())
        .with(not_offered::FAMILY, ())
        .with(people::FAMILY, node.people)
        .with(push::FAMILY, node.push)
        .with(response::FAMILY, ())
        .with(sockets::FAMILY, node.clients)
        .with(trigger::FAMILY, ())
}
