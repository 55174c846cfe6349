//! The table of all host functions.

use std::sync::Arc;

use crate::assets::{self, AssetCache};
use crate::auth::{self, EndUsers};
use crate::cache::{self, Cache, CacheStore};
use crate::database::{self, SqlStore};
use crate::durable_objects::{self, DurableObjects};
use crate::events::Events;
use crate::events::host::{calls, durable, pubsub, transaction};
use crate::invoke::router::Router;
use crate::outbound::{self, Outbound};
use crate::push::{self, PushSender};
use crate::runtime::ImportTable;
use crate::secrets::{self, SecretStore};
use crate::services::{self, ServiceCalls};
use crate::sockets::{self, Clients};
use crate::storage::{self, Storage};
use crate::{hostfn, invoke, socket_pairs};

/// The services of the node that host functions use.
#[derive(Clone)]
pub struct HostServices {
    pub assets: Arc<AssetCache>,
    pub secrets: Arc<dyn SecretStore>,
    pub sql: Arc<dyn SqlStore>,
    pub events: Arc<Events>,
    pub cache: Arc<Cache>,
    pub files: Arc<Storage>,
    pub outbound: Arc<Outbound>,
    pub tcp: Arc<outbound::tcp::Tcp>,
    pub end_users: Arc<EndUsers>,
    pub push: Arc<dyn PushSender>,
    pub clients: Arc<Clients>,
    pub durable_objects: DurableObjects,
    pub service_calls: Arc<ServiceCalls>,
    pub(crate) router: Router,
}

/// All families of host functions. A deploy rejects a module that imports any other function.
pub fn host_functions(node: HostServices) -> ImportTable {
    table(Arc::clone(&node.outbound), Some(&node))
}

impl HostServices {
    /// The same imports for a runtime without a node. Functions that need any other service than `outbound` return 0.
    pub fn imports_without_node(outbound: Arc<Outbound>) -> ImportTable {
        table(outbound, None)
    }
}

fn table(outbound: Arc<Outbound>, node: Option<&HostServices>) -> ImportTable {
    let cache_store = node.map(|n| n.cache.clone() as Arc<dyn CacheStore>);
    let object_calls = node.map(|n| n.durable_objects.calls.clone());
    let service_calls = node.map(|n| n.service_calls.clone());
    ImportTable::default()
        .with_optional(assets::host::FAMILY, node.map(|n| n.assets.clone()))
        .with_optional(auth::host::FAMILY, node.map(|n| n.end_users.clone()))
        .with_optional(cache::host::FAMILY, cache_store)
        .with_optional(cache::responses::FAMILY, node.map(|n| n.cache.clone()))
        .with_optional(database::host::FAMILY, node.map(|n| n.sql.clone()))
        .with_optional(durable_objects::calls::host::FAMILY, object_calls)
        .with(durable_objects::instances::host::FAMILY, ())
        .with_optional(
            durable_objects::state::commit_with::FAMILY,
            node.map(|n| n.events.clone()),
        )
        .with(durable_objects::instances::sockets::host::FAMILY, ())
        .with(durable_objects::state::host::FAMILY, ())
        .with_optional(calls::FAMILY, node.map(|n| n.events.clone()))
        .with_optional(durable::FAMILY, node.map(|n| n.events.clone()))
        .with_optional(pubsub::FAMILY, node.map(|n| n.events.clone()))
        .with_optional(transaction::FAMILY, node.map(|n| n.events.clone()))
        .with(hostfn::context::FAMILY, ())
        .with(hostfn::crypto::FAMILY, ())
        .with(hostfn::last_error::FAMILY, ())
        .with(hostfn::log::FAMILY, ())
        .with(hostfn::message::FAMILY, ())
        .with(hostfn::not_offered::FAMILY, ())
        .with(hostfn::trigger::FAMILY, ())
        .with_for_top_level(hostfn::web::FAMILY)
        .with(invoke::lifetime::FAMILY, ())
        .with_optional(invoke::nested::host::FAMILY, node.map(|n| n.router.clone()))
        .with(invoke::response::FAMILY, ())
        .with(outbound::host::FAMILY, outbound)
        .with_optional(outbound::tcp::FAMILY, node.map(|n| n.tcp.clone()))
        .with_optional(outbound::tcp_stream::FAMILY, node.map(|n| n.tcp.clone()))
        .with_optional(push::host::FAMILY, node.map(|n| n.push.clone()))
        .with_for_top_level(crate::runtime::STACK_FAMILY)
        .with_optional(secrets::host::FAMILY, node.map(|n| n.secrets.clone()))
        .with_wasi(
            secrets::environment::IN_WASI,
            node.map(|n| n.secrets.clone()),
        )
        .with_optional(services::host::FAMILY, service_calls)
        .with(socket_pairs::host::FAMILY, ())
        .with(socket_pairs::respond::FAMILY, ())
        .with_optional(sockets::host::FAMILY, node.map(|n| n.clients.clone()))
        .with_optional(storage::host::FAMILY, node.map(|n| n.files.clone()))
}
