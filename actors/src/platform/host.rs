//! The table of all host functions.

use std::sync::Arc;

use crate::auth::{self, EndUsers};
use crate::cache::{self, CacheStore};
use crate::database::{self, SqlStore};
use crate::events::{self, Functions, Messages};
use crate::outbound::{self, Outbound};
use crate::push::{self, PushSender};
use crate::runtime::ImportTable;
use crate::secrets::{self, SecretStore};
use crate::sockets::{self, SocketClients};
use crate::storage::{self, FileStore};
use crate::{hostfn, invoke};

/// The services of the node that host functions use.
pub struct HostServices {
    pub secrets: Arc<dyn SecretStore>,
    pub sql: Arc<dyn SqlStore>,
    pub messages: Arc<dyn Messages>,
    pub functions: Arc<dyn Functions>,
    pub cache: Arc<dyn CacheStore>,
    pub files: Arc<dyn FileStore>,
    pub outbound: Arc<Outbound>,
    pub end_users: Arc<dyn EndUsers>,
    pub push: Arc<dyn PushSender>,
    pub clients: Arc<dyn SocketClients>,
}

/// All families of host functions. A deploy rejects a module that imports any other function.
pub fn host_functions(node: HostServices) -> ImportTable {
    ImportTable::default()
        .with(auth::host::FAMILY, node.end_users)
        .with(cache::host::FAMILY, node.cache)
        .with(database::host::FAMILY, node.sql)
        .with(events::host::calls::FAMILY, Arc::clone(&node.functions))
        .with(events::host::durable::FAMILY, node.functions)
        .with(events::host::pubsub::FAMILY, Arc::clone(&node.messages))
        .with(events::host::transaction::FAMILY, node.messages)
        .with(hostfn::context::FAMILY, ())
        .with(hostfn::crypto::FAMILY, ())
        .with(hostfn::log::FAMILY, ())
        .with(hostfn::not_offered::FAMILY, ())
        .with(hostfn::trigger::FAMILY, ())
        .with_for_top_level(hostfn::web::FAMILY)
        .with(invoke::lifetime::FAMILY, ())
        .with(invoke::response::FAMILY, ())
        .with(outbound::host::FAMILY, node.outbound)
        .with(push::host::FAMILY, node.push)
        .with_for_top_level(crate::runtime::STACK_FAMILY)
        .with(secrets::host::FAMILY, node.secrets)
        .with(sockets::host::FAMILY, node.clients)
        .with(storage::host::FAMILY, node.files)
}
