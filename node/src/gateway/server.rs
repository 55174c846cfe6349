//! Listens, and passes connections to the pipeline.
//!
//! This does the same as actix-web's own server, except that each socket is wrapped in a [`Connection`], which
//! that server does not support.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use actix_http::error::DispatchError;
use actix_http::{HttpService, KeepAlive};
use actix_service::{
    IntoServiceFactory, Service, ServiceFactoryExt, apply_fn_factory, fn_service, map_config,
};
use actix_web::dev::{AppConfig, Server};
use actix_web::http::header::{ACCEPT_ENCODING, X_FORWARDED_PROTO};
use actix_web::{App, HttpMessage, HttpRequest, web};
use orama_proto::Namespace;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

use super::background;
use super::connection::{ActiveRequest, Connection, Socket};
use super::console::Console;
use super::pipeline::{Backend, Pipeline, PublicPort, SitePort, host};
use super::sockets::Sockets;
use super::{Gateway, GatewayError, GatewayOptions, Reload};

/// The timeout for the head of a request.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// How long closing a connection may take.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of connections that wait to be accepted.
const BACKLOG: i32 = 2048;
/// How long a connection may be idle before TCP sends keepalive probes.
const KEEPALIVE_IDLE_TIME: Duration = Duration::from_secs(15);
/// The interval of these probes. The kernel gives up after nine.
const KEEPALIVE_PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// The port of `wrangler dev`, which projects have in their OAuth settings.
const SITE_PORT: u16 = 8787;

/// What a listener serves.
#[derive(Clone)]
enum Port {
    Gateway,
    Public,
    Site(Namespace),
    Console(Arc<Console>),
}

fn bind(addr: SocketAddr) -> std::io::Result<(TcpListener, SocketAddr)> {
    let listener = TcpListener::bind(addr)?;
    // Calling `listen` again raises the backlog above the standard library's default.
    SockRef::from(&listener).listen(BACKLOG)?;
    let bound = listener.local_addr()?;
    Ok((listener, bound))
}

fn bind_site(chosen: Option<u16>) -> std::io::Result<TcpListener> {
    let bind = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    match chosen {
        Some(port) => bind(port),
        None => bind(SITE_PORT).or_else(|_| bind(0)),
    }
}

/// Serves the pipeline on an address, and the console on another. They share the threads, the limits and the drain.
pub(super) fn listen<B: Backend + Send + Sync>(
    options: &GatewayOptions,
    pipeline: Pipeline<B>,
    sockets: Arc<Sockets>,
) -> Result<Gateway, GatewayError> {
    let listen_error = |source| GatewayError::Listen {
        addr: options.addr,
        source,
    };
    let (listener, addr) = bind(options.addr).map_err(listen_error)?;
    let pipeline = Arc::new(pipeline);
    let server = Server::build()
        .workers(options.workers)
        .max_concurrent_connections(options.max_connections)
        .shutdown_timeout(options.drain_timeout.as_secs().max(1))
        .disable_signals();
    let stopping = server.graceful_shutdown_signal();
    let keep_alive = options.keep_alive;
    let tls = options.tls.clone();
    let is_tls = options.tls.is_some();
    let reload = options.reload.clone();
    let service = move |port: Port| {
        let console = match &port {
            Port::Console(console) => Some(Arc::clone(console)),
            Port::Gateway | Port::Public | Port::Site(_) => None,
        };
        let reload = reload.clone().filter(|_| console.is_none());
        let pipeline = pipeline.clone();
        let stopping = stopping.clone();
        let tls = tls.clone();
        let open = pipeline.metrics.connections.clone();
        let has_live_reload = reload.is_some();
        let app = App::new()
            .wrap_fn(move |mut request, service| {
                if has_live_reload {
                    Reload::prepare(request.headers_mut());
                }
                match &port {
                    Port::Gateway => {}
                    Port::Public => {
                        request.extensions_mut().insert(PublicPort);
                    }
                    Port::Site(namespace) => {
                        request.extensions_mut().insert(SitePort(namespace.clone()));
                        // Next.js claims HTTPS when it calls itself. A tunnel, which may be right, has another host name.
                        if host(request.request()).starts_with("localhost:") {
                            request.headers_mut().remove(X_FORWARDED_PROTO);
                        }
                    }
                    Port::Console(_) => {
                        // Disables compression, because the console's port strips `Content-Encoding` from responses.
                        request.headers_mut().remove(ACCEPT_ENCODING);
                    }
                }
                service.call(request)
            })
            .default_service(web::to(move |request: HttpRequest, body: web::Payload| {
                let pipeline = pipeline.clone();
                let reload = reload.clone();
                let console = console.clone();
                async move {
                    let _active_request = ActiveRequest::begin(&request);
                    if let Some(console) = console {
                        return Box::pin(console.handle(&pipeline, request, body.into_inner()))
                            .await;
                    }
                    let Some(reload) = reload else {
                        return pipeline.handle(request, body.into_inner()).await;
                    };
                    let inner = Box::pin(pipeline.handle(request.clone(), body.into_inner()));
                    reload.handle(&request, inner).await
                }
            }))
            .into_factory()
            .map_err(|error| error.error_response());
        let http = HttpService::build()
            .keep_alive(KeepAlive::Timeout(keep_alive))
            .client_request_timeout(HEAD_TIMEOUT)
            .client_disconnect_timeout(CLOSE_TIMEOUT)
            // A client that closes its side counts as disconnected: its request is dropped, and the function ends. A
            // deliberate half-close cannot be distinguished from that.
            .h1_allow_half_closed(false)
            .graceful_shutdown_signal(move || {
                let stopping = stopping.clone();
                async move { stopping.notified().await }
            })
            .on_connect_ext(move |connection: &Connection, data| connection.attach(data, is_tls))
            .h1(map_config(app, |()| AppConfig::default()));
        let connections = fn_service(move |socket: TcpStream| {
            // A listener on `[::]` reports IPv4 clients as `::ffff:10.0.0.5`.
            let peer = socket
                .peer_addr()
                .ok()
                .map(|peer| SocketAddr::new(peer.ip().to_canonical(), peer.port()));
            // Detects clients that vanished with their machine or network.
            let probes = TcpKeepalive::new()
                .with_time(KEEPALIVE_IDLE_TIME)
                .with_interval(KEEPALIVE_PROBE_INTERVAL);
            let options = SockRef::from(&socket).set_tcp_keepalive(&probes);
            // Nagle's algorithm would delay the small writes of streaming responses and WebSockets.
            if let Err(error) = options.and_then(|()| socket.set_nodelay(true)) {
                tracing::debug!(%error, "cannot set the TCP options of a connection");
            }
            let tls = tls.clone();
            async move {
                // actix starts the head's timeout from a cached time, which is old after a pause of the process. This
                // lets the timer that refreshes it run first. Otherwise waiting requests would get 408.
                tokio::task::yield_now().await;
                let socket: Box<dyn Socket> = match tls {
                    // The handshake is boxed, so that plain connections do not pay for its size.
                    Some(tls) => Box::new(Box::pin(tls.accept(socket)).await?),
                    None => Box::new(socket),
                };
                Ok::<_, DispatchError>((Connection::new(socket), peer))
            }
        })
        .and_then(http);
        apply_fn_factory(connections, move |socket: TcpStream, connections| {
            let connection = connections.call(socket);
            let open = open.clone();
            async move {
                open.inc();
                let closed = connection.await;
                open.dec();
                background::keep_thread().await;
                closed
            }
        })
    };
    let serve = |port: Port| {
        let service = service.clone();
        move || service(port.clone())
    };
    let mut server = server.listen("gateway", listener, serve(Port::Gateway));
    if let Some(addr) = options.public_addr {
        let (listener, bound) = bind(addr).map_err(GatewayError::ListenPublic)?;
        tracing::info!("serving without the admin API on {bound}");
        server = server.and_then(|server| server.listen("public", listener, serve(Port::Public)));
    }
    let mut site_port = None;
    if let Some(namespace) = options.dev_namespace.clone() {
        let listener = bind_site(options.site_port).map_err(GatewayError::ListenSite)?;
        site_port = Some(
            listener
                .local_addr()
                .map_err(GatewayError::ListenSite)?
                .port(),
        );
        let site = serve(Port::Site(namespace));
        server = server.and_then(|server| server.listen("site", listener, site));
    }
    let mut console_addr = None;
    if let Some(console_options) = &options.console {
        let (console, listener) = Console::bind(console_options, &options.sign_in, addr.port())?;
        console_addr = Some(console.addr);
        let service = serve(Port::Console(Arc::new(console)));
        server = server.and_then(|server| server.listen("console", listener, service));
    }
    let server = server.map_err(listen_error)?.run();
    Ok(Gateway {
        scheme: if is_tls { "https" } else { "http" },
        addr,
        console: console_addr,
        site_port,
        handle: server.handle(),
        sockets,
        server,
    })
}
