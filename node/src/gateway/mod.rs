//! The HTTP server. No other part of the binary knows HTTP.
//!
//! A request passes through [`pipeline`] (id, routing, policy, errors, metrics) to [`api`] (the handlers of all
//! endpoints), which calls the platform.

mod api;
mod audit;
mod background;
mod batching;
mod body;
mod client_address;
mod connection;
mod console;
mod cookies;
mod credential;
mod deploy;
mod download;
mod headers;
pub mod health;
mod json_body;
mod metrics;
mod multipart;
mod path;
mod pipeline;
mod policy;
mod reload;
mod request_head;
mod respond;
mod routes;
mod server;
#[cfg(test)]
mod socket_tests;
mod sockets;
#[cfg(test)]
mod tests;
mod tls;
mod traffic;
mod unreadable_request;
mod upload;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use actix_web::dev::{Server, ServerHandle};
use orama_actors::Platform;
use orama_actors::admission::saturation::Resource;
use orama_actors::invoke::BodyMemory;
use orama_proto::Namespace;
use orama_proto::limits::MIB;
use orama_proto::node_settings::Origin;
use prometheus::Registry;

use health::Health;
use pipeline::{Pipeline, PipelineOptions};

pub use client_address::TrustedProxies;
pub use console::{ConsoleOptions, SignIn};
pub(crate) use credential::host_namespace;
pub use orama_proto::api::node::NodeFacts;
pub use reload::Reload;
pub use sockets::Sockets;
pub use tls::Tls;

/// The memory for all modules that are being deployed.
const UPLOADS_MAX_BYTES: usize = 256 * MIB;

#[derive(Clone)]
pub struct GatewayOptions {
    /// The address to listen on.
    pub addr: SocketAddr,
    /// An address without the admin API.
    pub public_addr: Option<SocketAddr>,
    /// Another port, if the web console is on.
    pub console: Option<ConsoleOptions>,
    /// Applies to all ports.
    pub tls: Option<Arc<Tls>>,
    pub sign_in: Arc<SignIn>,
    pub workers: usize,
    /// The maximum number of connections per thread.
    pub max_connections: usize,
    /// Whether keep-alive connections are closed while this node is much busier than a peer.
    pub rebalance_connections: bool,
    /// How long an idle connection is kept.
    pub keep_alive: Duration,
    /// Hosts `ns-NAME.DOMAIN` select a namespace.
    pub base_domain: Option<String>,
    /// Where clients reach the gateway, if the operator has configured it.
    pub public_url: Option<Origin>,
    /// Whether responses are kept from setting or clearing the cookies of other namespaces.
    pub isolate_cookies: bool,
    pub trusted_proxies: TrustedProxies,
    /// The largest buffered body of an invocation.
    pub body_max_bytes: usize,
    /// The largest body that is streamed to its function.
    pub streamed_body_max_bytes: usize,
    /// How long a stop may take.
    pub drain_timeout: Duration,
    /// The build state for live reload, under `orama dev --watch`.
    pub reload: Option<Arc<Reload>>,
    /// The default namespace under `orama dev`. It turns on Wrangler's test URLs.
    pub dev_namespace: Option<Namespace>,
    /// The port for the site of that namespace, if the user has chosen one.
    pub site_port: Option<u16>,
    /// Facts for `/v1/status`.
    pub facts: NodeFacts,
}

/// A running gateway.
pub struct Gateway {
    /// `http` or `https`.
    pub scheme: &'static str,
    /// The address with the port that was picked.
    pub addr: SocketAddr,
    /// The bound address of the web console.
    pub console: Option<SocketAddr>,
    /// The port of localhost that serves the site under `orama dev`.
    pub site_port: Option<u16>,
    /// Stops the server on all ports. Close the sockets first.
    pub handle: ServerHandle,
    pub sockets: Arc<Sockets>,
    /// Resolves when the server has stopped.
    pub server: Server,
}

/// The gateway cannot start.
#[derive(Debug, thiserror::Error)]
pub enum GatewayError {
    /// It cannot listen on the address.
    #[error("cannot listen on {addr}: {source}; choose another address with --http-addr")]
    Listen {
        addr: SocketAddr,
        source: std::io::Error,
    },
    #[error(
        "cannot listen for the console on {addr}: {source}; choose another address with --console-addr"
    )]
    ListenConsole {
        addr: SocketAddr,
        source: std::io::Error,
    },
    #[error("cannot listen on --public-addr: {0}")]
    ListenPublic(std::io::Error),
    #[error("cannot listen for the site: {0}; choose another port with --site-port")]
    ListenSite(std::io::Error),
    /// The name of a metric is used twice.
    #[error(transparent)]
    Metrics(#[from] prometheus::Error),
}

/// Starts the server. It needs a running actix system.
pub fn start(
    options: GatewayOptions,
    platform: Platform,
    health: Health,
    registry: &Registry,
) -> Result<Gateway, GatewayError> {
    let metrics = metrics::Metrics::register(registry)?;
    let uploads = BodyMemory::register(
        "uploads",
        UPLOADS_MAX_BYTES,
        platform.invoker().memory(),
        registry,
    )?;
    let connections = options.workers * options.max_connections;
    let resync = Arc::clone(platform.meta().resync());
    let sockets = Arc::new(Sockets::register(
        connections,
        options.drain_timeout,
        Arc::clone(&resync),
        registry,
    )?);
    let open = metrics.connections.clone();
    let socket_slots = Arc::clone(&sockets.slots);
    platform.saturation().watch(Resource::Connections, move || {
        socket_slots
            .saturation()
            .max(open.get() as f64 / connections as f64)
    });
    let api = api::Api::new(&options, platform, health.clone(), uploads, &sockets);
    let pipeline_options = PipelineOptions {
        base_domain: options.base_domain.clone(),
        isolate_cookies: options.isolate_cookies,
        trusted_proxies: options.trusted_proxies.clone(),
        rebalance_connections: options.rebalance_connections,
        resync,
    };
    let pipeline = Pipeline::new(pipeline_options, api, health, metrics);
    server::listen(&options, pipeline, sockets)
}
