//! Listens, and passes connections to the pipeline.
//!
//! This does the same as actix-web's own server, except that each socket is wrapped in a [`Connection`], which
//! that server does not support.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use actix_http::{HttpService, KeepAlive};
use actix_service::{
    IntoServiceFactory, Service, ServiceFactoryExt, apply_fn_factory, fn_service, map_config,
};
use actix_web::dev::{AppConfig, Server};
use actix_web::http::header::ACCEPT_ENCODING;
use actix_web::{App, HttpRequest, web};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

use super::background;
use super::connection::{ActiveRequest, Connection};
use super::console::Console;
use super::pipeline::{Backend, Pipeline};
use super::sockets::Sockets;
use super::{Gateway, GatewayError, GatewayOptions, Reload};

/// The timeout for the head of a request.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// How long closing a connection may take.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Most connections that wait to be accepted.
const BACKLOG: i32 = 2048;
/// How long a client may be silent before TCP checks whether it is still there.
const KEEPALIVE_IDLE_TIME: Duration = Duration::from_secs(15);
/// The pause between such checks. The system gives up after nine of them.
const KEEPALIVE_PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// Serves the pipeline on an address, and the console on another. They share the threads, the limits and the drain.
pub(super) fn listen<B>(
    options: &GatewayOptions,
    front: Pipeline<B>,
    sockets: Arc<Sockets>,
) -> Result<Gateway, GatewayError>
where
    B: Backend + Send + Sync,
{
    let unheard = |source| GatewayError::Listen {
        addr: options.addr,
        source,
    };
    let listener = TcpListener::bind(options.addr).map_err(unheard)?;
    // Again, for a longer queue than the standard library asks for.
    SockRef::from(&listener).listen(BACKLOG).map_err(unheard)?;
    let addr = listener.local_addr().map_err(unheard)?;
    let front = Arc::new(front);
    let server = Server::build()
        .workers(options.workers)
        .max_concurrent_connections(options.max_connections)
        .shutdown_timeout(options.drain_timeout.as_secs().max(1))
        .disable_signals();
    let (stopping, keep_alive) = (server.graceful_shutdown_signal(), options.keep_alive);
    let service = move |reload: Option<Arc<Reload>>, console: Option<Arc<Console>>| {
        let (front, stopping) = (front.clone(), stopping.clone());
        let (reloads, is_console) = (reload.is_some(), console.is_some());
        let app = App::new().wrap_fn(move |mut request, service| {
            if reloads {
                Reload::prepare(request.headers_mut());
            }
            if is_console {
                // Its responses lose their `Content-Encoding`.
                request.headers_mut().remove(ACCEPT_ENCODING);
            }
            service.call(request)
        });
        let app = app.default_service(web::to(move |request: HttpRequest, body: web::Payload| {
            let (front, reload, console) = (front.clone(), reload.clone(), console.clone());
            async move {
                let _under_way = ActiveRequest::begin(&request);
                if let Some(console) = console {
                    return Box::pin(console.handle(&front, request, body.into_inner())).await;
                }
                let Some(reload) = reload else {
                    return front.handle(request, body.into_inner()).await;
                };
                let usual = Box::pin(front.handle(request.clone(), body.into_inner()));
                reload.handle(&request, usual).await
            }
        }));
        let app = app.into_factory().map_err(|error| error.error_response());
        let http = HttpService::build()
            .keep_alive(KeepAlive::Timeout(keep_alive))
            .client_request_timeout(HEAD_TIMEOUT)
            .client_disconnect_timeout(CLOSE_TIMEOUT)
            // A client that closes its side has left: what it asked for is dropped, and the
            // function ends. One that only says that it sends no more looks the same.
            .h1_allow_half_closed(false)
            .graceful_shutdown_signal(move || {
                let stopping = stopping.clone();
                async move { stopping.notified().await }
            })
            .on_connect_ext(Connection::attach)
            .h1(map_config(app, |()| AppConfig::default()));
        let connections = fn_service(|socket: TcpStream| async move {
            // A listener on `[::]` reports IPv4 clients as `::ffff:10.0.0.5`.
            let peer = socket.peer_addr().ok();
            let peer = peer.map(|peer| SocketAddr::new(peer.ip().to_canonical(), peer.port()));
            // Detects clients that vanished with their machine or network.
            let asked = TcpKeepalive::new()
                .with_time(KEEPALIVE_IDLE_TIME)
                .with_interval(KEEPALIVE_PROBE_INTERVAL);
            let options = SockRef::from(&socket).set_tcp_keepalive(&asked);
            // Nagle's algorithm would delay the small writes of streaming responses and WebSockets.
            if let Err(error) = options.and_then(|()| socket.set_nodelay(true)) {
                tracing::debug!(%error, "cannot set the TCP options of a connection");
            }
            Ok((Connection::new(socket), peer))
        })
        .and_then(http);
        apply_fn_factory(connections, |socket: TcpStream, connections| {
            let connection = connections.call(socket);
            async move {
                let closed = connection.await;
                background::keep_thread().await;
                closed
            }
        })
    };
    let (public, reload) = (service.clone(), options.reload.clone());
    let mut server = server.listen("gateway", listener, move || public(reload.clone(), None));
    let mut console_addr = None;
    if let Some(wanted) = &options.console {
        let (console, listener) = Console::bind(wanted, &options.sign_in)?;
        console_addr = Some(console.addr);
        let console = Arc::new(console);
        let service = move || service(None, Some(console.clone()));
        server = server.and_then(|server| server.listen("console", listener, service));
    }
    let server = server.map_err(unheard)?.run();
    Ok(Gateway {
        addr,
        console: console_addr,
        handle: server.handle(),
        sockets,
        server,
    })
}
