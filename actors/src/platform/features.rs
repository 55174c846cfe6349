//! Starts the features that functions and the API use, on the base layer.

use std::sync::Arc;

use orama_cluster::Files;
use prometheus::Registry;

use super::base::Base;
use super::{HostServices, PlatformOptions, StartError};
use crate::assets::AssetCache;
use crate::auth::identity::Passwords;
use crate::auth::tokens::EndUsers;
use crate::cache::Cache;
use crate::durable_objects::DurableObjects;
use crate::durable_objects::instances::live_objects_max;
use crate::events::Events;
use crate::outbound::tcp::Tcp;
use crate::push::{Push, Sender};
use crate::secrets::Secrets;
use crate::services::ServiceCalls;
use crate::sockets::Clients;
use crate::storage::Storage;

pub(super) struct Features {
    pub(super) events: Events,
    pub(super) push: Arc<Push>,
    pub(super) cache: Cache,
    pub(super) storage: Storage,
    pub(super) clients: Clients,
    pub(super) secrets: Arc<Secrets>,
    pub(super) assets: Arc<AssetCache>,
    pub(super) durable_objects: DurableObjects,
}

impl Features {
    pub(super) fn start(
        options: &PlatformOptions,
        base: &Base,
        registry: &Registry,
    ) -> Result<Self, StartError> {
        let events = Events::new(
            &base.cluster,
            &base.metering,
            &base.meta,
            &base.sql,
            &base.router,
            &base.quotas,
            &base.telemetry,
            base.vaults.masters(),
            options.namespace_slots(),
            registry,
        )?;
        let push = Arc::new(Push {
            meta: base.meta.clone(),
            vaults: base.vaults.clone(),
            sql: base.sql.clone(),
            outbound: Arc::clone(&base.outbound),
            sender: Sender::new(
                Arc::clone(&base.outbound),
                options.push.receipt_delay,
                registry,
            )?,
            defaults: options.push.clone(),
        });
        let cache = Cache::new(
            base.cluster.live().clone(),
            base.sql.clone(),
            base.meta.clone(),
            registry,
        )?;
        let files = Files::open(&options.files_dir, base.cluster.clone()).map_err(|error| {
            let dir = options.files_dir.display();
            StartError::Other(format!("the files in {dir} cannot be used: {error}"))
        })?;
        let signing_keys = Arc::clone(&base.credentials);
        let storage = Storage::new(
            files,
            base.cluster.clone(),
            base.sql.clone(),
            Arc::clone(&base.uses),
            Box::new(move || Arc::clone(&signing_keys.current().url_keys)),
            options.storage_max_bytes,
            registry,
        )?;
        let clients = Clients::new(
            base.cluster.clone(),
            base.metering.clone(),
            base.quotas.clone(),
            base.sql.clone(),
            registry,
        )?;
        let secrets = Arc::new(Secrets {
            meta: base.meta.clone(),
            vaults: base.vaults.clone(),
            uses: Arc::clone(&base.uses),
        });
        let assets = Arc::new(AssetCache::new(
            base.blobs.clone(),
            &base.meta,
            &base.budget,
            registry,
        )?);
        let durable_objects = DurableObjects::new(
            &base.cluster,
            &base.meta,
            &base.sql,
            Arc::clone(&base.bodies),
            live_objects_max(options.max_running),
            registry,
        )?;
        Ok(Self {
            events,
            push,
            cache,
            storage,
            clients,
            secrets,
            assets,
            durable_objects,
        })
    }

    /// The services behind the host functions.
    pub(super) fn host_services(
        &self,
        options: &PlatformOptions,
        base: &Base,
        registry: &Registry,
    ) -> Result<HostServices, StartError> {
        let service_calls = ServiceCalls::new(
            base.router.clone(),
            Arc::clone(&self.assets),
            options.max_running,
            options.namespace_slots(),
            registry,
        )?;
        Ok(HostServices {
            router: base.router.clone(),
            service_calls: Arc::new(service_calls),
            assets: Arc::clone(&self.assets),
            clients: Arc::new(self.clients.clone()),
            durable_objects: self.durable_objects.clone(),
            files: Arc::new(self.storage.clone()),
            cache: Arc::new(self.cache.clone()),
            secrets: self.secrets.clone(),
            sql: Arc::new(base.sql.clone()),
            events: Arc::new(self.events.clone()),
            tcp: Arc::new(Tcp::new(
                base.outbound.clone(),
                options.tcp_ports.clone(),
                &base.cluster,
            )),
            outbound: Arc::clone(&base.outbound),
            push: self.push.clone(),
            end_users: Arc::new(EndUsers {
                credentials: Arc::clone(&base.credentials),
                meta: base.cluster.meta().clone(),
                passwords: Passwords::new(base.metering.clone()),
            }),
        })
    }
}
