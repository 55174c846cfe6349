//! Serves `/metrics`, `/livez`, `/readyz`, `/quorumz` and `/tls/ask` on an address of their own, so that probes do not
//! wait behind requests of tenants, and tenants cannot read them.

mod process;
mod tenant_names;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use actix_web::dev::ServerHandle;
use actix_web::http::{KeepAlive, Method, StatusCode};
use actix_web::{App, HttpRequest, HttpResponse, HttpServer, web};
use orama_actors::outbound::FUNCTION_HEADER;
use orama_proto::error::ErrorEnvelope;
use orama_proto::node_settings::domain_name;
use orama_proto::{ApiError, ErrorCode, RequestId};
use prometheus::{Registry, TextEncoder};
use tokio::sync::Notify;

use crate::gateway::health::Health;
use crate::gateway::host_namespace;
use process::ProcessMetrics;
pub use tenant_names::TenantNames;

/// Enough for probes and a few scrapers.
const CONNECTIONS_MAX: usize = 64;

/// A running metrics server.
pub struct MetricsServer {
    /// The address with the port that was picked.
    pub addr: SocketAddr,
    pub handle: ServerHandle,
    /// Notified on each request for `/livez`.
    pub probed: Arc<Notify>,
}

/// The metrics server cannot start.
#[derive(Debug, thiserror::Error)]
pub enum MetricsError {
    /// It cannot listen on the address.
    #[error(
        "cannot listen for metrics on {addr}: {source}; choose another address with --metrics-addr"
    )]
    Listen {
        addr: SocketAddr,
        source: std::io::Error,
    },
    /// The name of a metric is used twice.
    #[error(transparent)]
    Metrics(#[from] prometheus::Error),
}

struct State {
    tenant_names: TenantNames,
    base_domain: Option<String>,
    health: Health,
    registry: Registry,
    process: ProcessMetrics,
    data_dir: PathBuf,
    probed: Arc<Notify>,
}

/// Starts the server. It needs a running actix system.
pub fn start(
    addr: SocketAddr,
    base_domain: Option<String>,
    tenant_names: TenantNames,
    health: Health,
    registry: &Registry,
    data_dir: &Path,
) -> Result<MetricsServer, MetricsError> {
    let probed = Arc::<Notify>::default();
    let state = Arc::new(State {
        tenant_names,
        base_domain,
        probed: Arc::clone(&probed),
        health,
        registry: registry.clone(),
        process: ProcessMetrics::register(registry)?,
        data_dir: data_dir.to_owned(),
    });
    let server = HttpServer::new(move || {
        let state = state.clone();
        App::new().default_service(web::to(move |request: HttpRequest| {
            let response = state.handle(&request);
            async move { response }
        }))
    })
    .workers(1)
    .max_connections(CONNECTIONS_MAX)
    // Keep-alive is off, so that idle clients cannot use up the few connections.
    .keep_alive(KeepAlive::Disabled)
    .shutdown_timeout(1)
    .disable_signals()
    .bind(addr)
    .map_err(|source| MetricsError::Listen { addr, source })?;
    let addr = server.addrs().first().copied().unwrap_or(addr);
    let server = server.run();
    let handle = server.handle();
    actix::spawn(async move {
        if let Err(error) = server.await {
            tracing::error!(%error, "the metrics server has stopped");
        }
    });
    Ok(MetricsServer {
        addr,
        handle,
        probed,
    })
}

impl State {
    fn handle(&self, request: &HttpRequest) -> HttpResponse {
        if request.headers().contains_key(FUNCTION_HEADER) {
            return error_response(ErrorCode::Forbidden, "this port is closed to functions");
        }
        if request.method() != Method::GET && request.method() != Method::HEAD {
            return error_response(ErrorCode::MethodNotAllowed, "Method not allowed: use GET");
        }
        match request.path() {
            "/metrics" => self.scrape(request),
            "/tls/ask" => self.approve_host(request.query_string()),
            "/livez" | "/readyz" | "/quorumz" if self.health.has_failed() => {
                error_response(ErrorCode::ServiceUnavailable, self.health.description())
            }
            "/livez" => {
                self.probed.notify_one();
                HttpResponse::Ok().json(serde_json::json!({"status": "ok"}))
            }
            "/quorumz" if self.health.is_cut_off() => error_response(
                ErrorCode::ServiceUnavailable,
                "the node cannot reach a quorum of its cluster",
            ),
            "/readyz" | "/quorumz" if self.health.is_ready() => {
                HttpResponse::Ok().json(serde_json::json!({"status": "ok"}))
            }
            "/readyz" | "/quorumz" => {
                error_response(ErrorCode::ServiceUnavailable, self.health.description())
            }
            _ => error_response(ErrorCode::NotFound, "no such endpoint"),
        }
    }

    /// Tells Caddy's on-demand TLS whether a host name belongs to a namespace.
    fn approve_host(&self, query: &str) -> HttpResponse {
        let query = web::Query::<HashMap<String, String>>::from_query(query).ok();
        let Some(host) = query.and_then(|query| domain_name(query.get("domain")?)) else {
            return error_response(ErrorCode::ValidationFailed, "domain must be a host name");
        };
        let Some(meta) = self.health.meta() else {
            return error_response(ErrorCode::ServiceUnavailable, self.health.description());
        };
        let namespace = host_namespace(&host, self.base_domain.as_deref());
        match namespace.map(|found| found.or_else(|| meta.domain(&host))) {
            Ok(Some(name)) if meta.namespace(&name).is_some() => HttpResponse::Ok().finish(),
            _ => error_response(ErrorCode::NotFound, "no namespace has this host name"),
        }
    }

    fn scrape(&self, request: &HttpRequest) -> HttpResponse {
        self.process.refresh(&self.data_dir);
        let mut families = self.registry.gather();
        if !self.tenant_names.are_shown_to(request) {
            self.tenant_names.hide(&mut families);
        }
        match TextEncoder::new().encode_to_string(&families) {
            Ok(text) => HttpResponse::Ok()
                .content_type("text/plain; version=0.0.4; charset=utf-8")
                .body(text),
            Err(error) => {
                tracing::error!(%error, "the metrics cannot be written");
                error_response(ErrorCode::Internal, "the metrics cannot be written")
            }
        }
    }
}

fn error_response(code: ErrorCode, message: impl Into<String>) -> HttpResponse {
    let status = StatusCode::from_u16(code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut error = ApiError::new(code, message);
    error.request_id = Some(RequestId::random().to_string());
    HttpResponse::build(status).json(ErrorEnvelope::from(error))
}

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    fn state() -> State {
        let registry = Registry::new();
        State {
            tenant_names: TenantNames::new(None, None),
            base_domain: None,
            health: Health::starting(),
            probed: Arc::default(),
            process: ProcessMetrics::register(&registry).unwrap(),
            data_dir: "/".into(),
            registry,
        }
    }

    fn get(state: &State, path: &str) -> u16 {
        let request = TestRequest::get().uri(path).to_http_request();
        state.handle(&request).status().as_u16()
    }

    #[test]
    fn probes_reflect_the_node_state() {
        let state = state();
        assert_eq!((get(&state, "/livez"), get(&state, "/readyz")), (200, 503));
        assert_eq!(get(&state, "/quorumz"), 503);
        assert_eq!(get(&state, "/tls/ask?domain=shop.example"), 503);
        state.health.set_ready();
        assert_eq!(
            (get(&state, "/readyz"), get(&state, "/quorumz")),
            (200, 200)
        );
        state.health.set_draining();
        assert_eq!((get(&state, "/livez"), get(&state, "/readyz")), (200, 503));
        assert_eq!(get(&state, "/other"), 404);
        state.health.set_failed();
        for probe in ["/livez", "/readyz", "/quorumz"] {
            assert_eq!(get(&state, probe), 503, "{probe}");
        }
    }

    #[test]
    fn requests_from_functions_are_forbidden() {
        let state = state();
        for path in ["/metrics", "/livez", "/readyz", "/other"] {
            let request = TestRequest::get()
                .uri(path)
                .insert_header((FUNCTION_HEADER, "1"))
                .to_http_request();
            assert_eq!(state.handle(&request).status(), StatusCode::FORBIDDEN);
        }
    }

    #[actix_web::test]
    async fn connection_closes_after_one_response() {
        let local = ([127, 0, 0, 1], 0).into();
        let server = start(
            local,
            None,
            TenantNames::new(None, None),
            Health::starting(),
            &Registry::new(),
            Path::new("/"),
        )
        .unwrap();
        let mut stream = tokio::net::TcpStream::connect(server.addr).await.unwrap();
        // The server must not wait for the incomplete second request.
        let request = b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\nGET /livez";
        stream.write_all(request).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(response.starts_with("HTTP/1.1 200 OK\r\n"), "{response}");
        server.handle.stop(false).await;
    }

    #[actix_web::test]
    async fn scrape_includes_process_metrics() {
        let state = state();
        let request = actix_web::test::TestRequest::default().to_http_request();
        let body = state.scrape(&request).into_body();
        let text = actix_web::body::to_bytes(body).await.unwrap();
        let text = String::from_utf8(text.to_vec()).unwrap();
        for name in [
            "process_resident_memory_bytes",
            "process_open_fds",
            "process_threads",
            "orama_disk_free_bytes",
        ] {
            let line = text
                .lines()
                .find(|l| l.starts_with(name))
                .unwrap_or_default();
            let value: f64 = line.rsplit(' ').next().unwrap().parse().unwrap();
            assert!(value > 0.0, "{name}: {line}");
        }
        assert!(text.contains("process_cpu_seconds_total"));
    }
}
