//! Connection pools, one for each namespace and origin. Namespaces share no connection, because servers such as Apple's
//! push service bind a connection to the first credentials that it carried.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use hashlink::LruCache;
use orama_proto::{Namespace, Timestamp};
use parking_lot::Mutex;
use prometheus::IntGauge;
use reqwest::header::{CONNECTION, HeaderMap, HeaderValue};
use reqwest::{Client, Url, redirect};
use rustls::client::Resumption;
use rustls::{ClientConfig, RootCertStore};
use rustls_platform_verifier::ConfigVerifierExt;
use tokio::sync::OnceCell;

use super::resolver::{Lookup, Resolver};
use super::{CONNECT_TIMEOUT, Egress, Failure, Mode, Problem};

/// How long an unused connection is kept for the next request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const IDLE_PER_POOL: usize = 32;
/// Past this number, the least recently used pool closes its idle connections. Its requests continue.
const POOLS_MAX: usize = 256;

/// Which connections a request may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Connection {
    Any,
    /// On an HTTP/2 connection, unread responses would use up the flow control window and stall the others.
    Http1,
    /// For bodies of unknown length. After an HTTP/1.0 response hyper speaks HTTP/1.0, and silently drops such a body.
    NewHttp1,
}

#[derive(PartialEq, Eq, Hash)]
struct Key {
    namespace: Namespace,
    creation: Option<Timestamp>,
    origin: String,
    connection: Connection,
    is_exact: bool,
}

pub(super) struct Pools {
    egress: Arc<Egress>,
    lookup: Lookup,
    /// Created on first use, because it reads the system's certificates.
    tls: OnceCell<ClientConfig>,
    clients: Mutex<LruCache<Key, Client>>,
    count: IntGauge,
}

impl Pools {
    pub(super) fn new(egress: Arc<Egress>, lookup: Lookup, count: IntGauge) -> Self {
        Self {
            egress,
            lookup,
            tls: OnceCell::new(),
            clients: Mutex::new(LruCache::new(POOLS_MAX)),
            count,
        }
    }

    /// A TLS configuration with a session cache of its own, since tenants must not resume each other's sessions.
    pub(super) async fn tls(&self) -> Result<ClientConfig, Failure> {
        let shared = self
            .tls
            .get_or_try_init(|| tokio::task::spawn_blocking(load_tls))
            .await
            .map_err(not_set_up)?;
        let mut config = shared.clone();
        config.resumption = Resumption::in_memory_sessions(32);
        Ok(config)
    }

    /// The client for a namespace's requests to the origin of `url`.
    pub(super) async fn client(
        &self,
        namespace: &Namespace,
        url: &Url,
        connection: Connection,
        mode: Mode,
    ) -> Result<Client, Failure> {
        let key = Key {
            namespace: namespace.clone(),
            creation: namespace.binding(),
            origin: url.origin().ascii_serialization(),
            connection,
            is_exact: mode == Mode::Exact,
        };
        if let Some(client) = self.clients.lock().get(&key) {
            return Ok(client.clone());
        }
        let client = self.build(self.tls().await?, url, &key)?;
        let mut clients = self.clients.lock();
        if let Some(earlier) = clients.get(&key) {
            return Ok(earlier.clone());
        }
        clients.insert(key, client.clone());
        self.count.set(clients.len() as i64);
        Ok(client)
    }

    fn build(&self, mut tls: ClientConfig, url: &Url, key: &Key) -> Result<Client, Failure> {
        let connection = key.connection;
        tls.alpn_protocols = match connection {
            Connection::Any => vec!["h2".into(), "http/1.1".into()],
            Connection::Http1 | Connection::NewHttp1 => vec!["http/1.1".into()],
        };
        // tinyproxy closes a connection after one response, without saying so. The next request on it would fail.
        let is_forwarded = url.scheme() == "http" && self.egress.proxy_for(url).is_some();
        let idle = if is_forwarded || connection == Connection::NewHttp1 {
            0
        } else {
            IDLE_PER_POOL
        };
        let mut headers = HeaderMap::new();
        if is_forwarded {
            // If the node closed first, each request would keep one of its ports in TIME_WAIT.
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        let builder = if key.is_exact {
            Client::builder().no_brotli().http1_title_case_headers()
        } else {
            Client::builder().user_agent(concat!("orama/", env!("CARGO_PKG_VERSION")))
        };
        let builder = builder
            .default_headers(headers)
            .tls_backend_preconfigured(tls)
            // Proxy settings in the node's environment are not meant for tenants.
            .no_proxy()
            .no_gzip()
            .redirect(redirect::Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(idle);
        if let Some(proxy) = self.egress.proxy_for(url) {
            // This client connects only to the proxy, whose address may be private.
            let proxy = proxy.for_client().map_err(not_set_up)?;
            return builder.proxy(proxy).build().map_err(not_set_up);
        }
        let resolver = Resolver {
            egress: Arc::clone(&self.egress),
            lookup: self.lookup,
        };
        builder.dns_resolver(resolver).build().map_err(not_set_up)
    }
}

fn not_set_up(error: impl Error) -> Failure {
    tracing::error!(%error, "the outbound HTTP client cannot be created");
    Failure::new(0, Problem::NotSetUp)
}

#[expect(deprecated, reason = "its builder uses the installed provider")]
fn load_tls() -> ClientConfig {
    orama_proto::tls::install_provider();
    ClientConfig::with_platform_verifier().unwrap_or_else(|error| {
        // A machine without certificates can still speak plain HTTP.
        tracing::warn!(%error, "no CA certificates are installed: functions cannot use https");
        ClientConfig::builder()
            .with_root_certificates(RootCertStore::empty())
            .with_no_client_auth()
    })
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::outbound::tests::{Upstream, client, get, respond, send};

    #[tokio::test]
    async fn namespaces_share_no_connection() {
        let upstream = Upstream::start(|_| respond(200, "", b"")).await;
        let client = client();
        for name in ["shop", "blog", "shop", "blog"] {
            let namespace = name.parse().unwrap();
            client
                .send(&namespace, get(upstream.url("/")))
                .await
                .unwrap();
        }
        assert_eq!(upstream.connections(), 2);
    }

    #[tokio::test]
    async fn the_oldest_pool_closes_its_idle_connections_at_the_limit() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let client = client();
        let serve = async {
            let (mut socket, _) = listener.accept().await.unwrap();
            socket.read_u8().await.unwrap();
            socket.write_all(b"HTTP/1.1 204 X\r\n\r\n").await.unwrap();
            socket
        };
        let (response, mut socket) = tokio::join!(send(&client, get(url.clone())), serve);
        response.unwrap();
        let url = url.parse().unwrap();
        for i in 0..POOLS_MAX {
            let namespace = format!("tenant-{i}").parse().unwrap();
            client
                .pools
                .client(&namespace, &url, Connection::Any, Mode::Buffered)
                .await
                .unwrap();
        }
        assert_eq!(client.pools.count.get(), POOLS_MAX as i64);
        tokio::time::timeout(IDLE_TIMEOUT / 2, socket.read_to_end(&mut Vec::new()))
            .await
            .expect("the connection is still open")
            .unwrap();
    }
}
