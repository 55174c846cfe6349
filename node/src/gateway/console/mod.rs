//! The port of the web console. It serves the console's files, and the public API through the usual pipeline.
//!
//! The console holds credentials, so no content of a tenant may run in its origin (`headers`), and no other origin may
//! use the port (`origin`).

mod assets;
mod headers;
mod origin;
mod sign_in;

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use actix_web::dev::Payload;
use actix_web::http::{ConnectionType, Method};
use actix_web::{HttpMessage, HttpRequest, HttpResponse};
use orama_proto::{ApiError, ErrorCode, RequestId};

use super::pipeline::{Backend, NoSites, Pipeline};
use super::{GatewayError, respond};
pub use sign_in::SignIn;

#[derive(Debug, Clone)]
pub struct ConsoleOptions {
    pub addr: SocketAddr,
    /// Whether a free port is picked if that of `addr` is taken.
    pub may_change_port: bool,
    /// The host names that are accepted besides `localhost` and IP addresses; lower case.
    pub hosts: Vec<String>,
}

/// Marks a request to the console's port, and holds the port on which the gateway serves functions and sites.
#[derive(Clone, Copy)]
pub(super) struct GatewayPort(pub(super) u16);

pub(super) struct Console {
    /// The address with the port that was picked.
    pub(super) addr: SocketAddr,
    hosts: Vec<String>,
    sign_in: Arc<SignIn>,
    gateway_port: GatewayPort,
}

impl Console {
    pub(super) fn bind(
        options: &ConsoleOptions,
        sign_in: &Arc<SignIn>,
        gateway_port: u16,
    ) -> Result<(Self, TcpListener), GatewayError> {
        let listen_error = |source| GatewayError::ListenConsole {
            addr: options.addr,
            source,
        };
        let listener = match TcpListener::bind(options.addr) {
            Err(error) if error.kind() == ErrorKind::AddrInUse && options.may_change_port => {
                TcpListener::bind((options.addr.ip(), 0))
            }
            bound => bound,
        };
        let listener = listener.map_err(listen_error)?;
        let console = Self {
            addr: listener.local_addr().map_err(listen_error)?,
            hosts: options.hosts.clone(),
            sign_in: Arc::clone(sign_in),
            gateway_port: GatewayPort(gateway_port),
        };
        Ok((console, listener))
    }

    pub(super) async fn handle<B: Backend>(
        &self,
        pipeline: &Pipeline<B>,
        request: HttpRequest,
        body: Payload,
    ) -> HttpResponse {
        let path = request.path();
        let is_get_or_head = matches!(*request.method(), Method::GET | Method::HEAD);
        let is_console_path = matches!(path, "/" | "/console") || path.starts_with(assets::PREFIX);
        let result = match origin::check(&request, &self.hosts) {
            Err(error) => Err(error),
            Ok(()) if !is_console_path => {
                request.extensions_mut().insert(NoSites);
                request.extensions_mut().insert(self.gateway_port);
                Ok(pipeline.handle(request.clone(), body).await)
            }
            Ok(()) if is_get_or_head => match assets::serve(&request) {
                Some(file) => return file,
                None => Err(ApiError::not_found("the console has no such file")),
            },
            Ok(()) if path == sign_in::PATH && request.method() == Method::POST => {
                self.sign_in.handle(&request, body).await
            }
            Ok(()) => Err(ApiError::new(
                ErrorCode::MethodNotAllowed,
                "Method not allowed: use GET",
            )),
        };
        let mut response = result.unwrap_or_else(|error| rejection(error, path));
        headers::restrict(&mut response, path);
        response
    }
}

fn rejection(error: ApiError, path: &str) -> HttpResponse {
    let request_id = RequestId::random();
    let mut response = respond::error(error, &request_id);
    respond::finish(&mut response, &request_id, path);
    // Closes the connection, because the request's body may be unread.
    response
        .head_mut()
        .set_connection_type(ConnectionType::Close);
    response
}
