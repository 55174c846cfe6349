//! Tests the client against local servers on loopback.

use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use orama_proto::topology::{Member, NodeState, Topology};
use orama_proto::{NodeId, Timestamp};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// How a test server handles a request.
pub(crate) enum Reply {
    /// Sends this response and waits for the next request.
    Respond(Vec<u8>),
    /// Sends the beginning of a response, then nothing more.
    Stall(Vec<u8>),
    /// Sends the beginning of a response, then bytes without end.
    Endless(Vec<u8>),
    /// Ends the connection without a response.
    Disconnect,
}

/// A response with a body.
pub(crate) fn respond(status: u16, headers: &str, body: &[u8]) -> Reply {
    let head = format!(
        "HTTP/1.1 {status} X\r\n{headers}content-length: {}\r\n\r\n",
        body.len()
    );
    Reply::Respond([head.as_bytes(), body].concat())
}

/// A server on loopback that remembers its requests.
pub(crate) struct Upstream {
    pub(crate) address: SocketAddr,
    requests: Arc<Mutex<Vec<String>>>,
    connections: Arc<Mutex<usize>>,
}

impl Upstream {
    pub(crate) async fn start(handler: impl Fn(&str) -> Reply + Send + Sync + 'static) -> Self {
        Self::at(Ipv4Addr::LOCALHOST, handler).await
    }

    pub(crate) async fn at(
        ip: Ipv4Addr,
        handler: impl Fn(&str) -> Reply + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind((ip, 0)).await.unwrap();
        let upstream = Self {
            address: listener.local_addr().unwrap(),
            requests: Arc::default(),
            connections: Arc::default(),
        };
        let requests = upstream.requests.clone();
        let connections = upstream.connections.clone();
        let handler = Arc::new(handler);
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                *connections.lock() += 1;
                tokio::spawn(serve(socket, handler.clone(), requests.clone()));
            }
        });
        upstream
    }

    pub(crate) fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    pub(super) fn connections(&self) -> usize {
        *self.connections.lock()
    }

    pub(crate) fn requests(&self) -> Vec<String> {
        self.requests.lock().clone()
    }
}

async fn serve(
    mut socket: TcpStream,
    handler: Arc<impl Fn(&str) -> Reply>,
    requests: Arc<Mutex<Vec<String>>>,
) -> std::io::Result<()> {
    while let Some(request) = read(&mut socket).await? {
        let reply = handler(&request);
        requests.lock().push(request);
        match reply {
            Reply::Respond(bytes) => socket.write_all(&bytes).await?,
            Reply::Disconnect => break,
            Reply::Stall(bytes) => {
                socket.write_all(&bytes).await?;
                // Waits until the client closes the connection.
                let _ = socket.read(&mut [0]).await?;
            }
            Reply::Endless(bytes) => {
                socket.write_all(&bytes).await?;
                loop {
                    socket.write_all(&[b'x'; 4096]).await?;
                }
            }
        }
    }
    Ok(())
}

/// Reads head and body of a request; `None` when the client has left.
async fn read(socket: &mut TcpStream) -> std::io::Result<Option<String>> {
    let mut bytes = Vec::new();
    loop {
        let text = String::from_utf8_lossy(&bytes).into_owned();
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let length = head
                .lines()
                .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            if body.len() >= length.unwrap_or(0) {
                return Ok(Some(text));
            }
        }
        let mut buffer = [0; 8192];
        match socket.read(&mut buffer).await? {
            0 => return Ok(None),
            read => bytes.extend_from_slice(&buffer[..read]),
        }
    }
}

/// A client that may reach the servers of tests.
pub(crate) fn client() -> Outbound {
    client_with_mesh(&[])
}

/// Like [`client`], in a cluster with these mesh addresses.
fn client_with_mesh(mesh: &[String]) -> Outbound {
    let mut topology = Topology::default();
    let member = Member {
        id: NodeId(1),
        name: "n1".into(),
        addresses: mesh.to_vec(),
        version: String::new(),
        state: NodeState::Active,
        joined_at: Timestamp(0),
    };
    topology.nodes.insert(member.id, member);
    let topology = Arc::new(topology);
    let egress = Egress::new(vec!["127.0.0.1".parse().unwrap()]);
    let members: Members = Arc::new(move || Arc::clone(&topology));
    Outbound::resolving(egress, members, fake_lookup, &Registry::new()).unwrap()
}

/// A resolver that knows only a few names.
pub(super) fn fake_lookup(
    name: String,
) -> futures::future::BoxFuture<'static, std::io::Result<Vec<std::net::IpAddr>>> {
    Box::pin(async move {
        match &*name {
            "open.test" => Ok(vec![Ipv4Addr::new(127, 0, 0, 1).into()]),
            "closed.test" => Ok(vec![Ipv4Addr::new(127, 0, 0, 2).into()]),
            _ => Err(std::io::Error::other("no such name")),
        }
    })
}

pub(super) fn get(url: String) -> Request {
    Request {
        url,
        ..Request::default()
    }
}

pub(super) async fn send(client: &Outbound, request: Request) -> Result<Response, Failure> {
    client
        .send(&Namespace::parse("tenant").unwrap(), request)
        .await
}

async fn problem(client: &Outbound, url: String) -> Failure {
    send(client, get(url)).await.unwrap_err()
}

#[tokio::test]
async fn requests_are_sent_without_hop_by_hop_headers() {
    let upstream = Upstream::start(|_| respond(201, "x-a: 1\r\nx-a: 2\r\n", b"made")).await;
    let client = client();
    let headers = [
        ("X-Text", "värde"),
        ("User-Agent", "mine"),
        ("Content-Length", "1"),
        ("Transfer-Encoding", "chunked"),
        ("Connection", "close"),
        ("Host", "elsewhere"),
    ];
    let request = Request {
        method: "post".into(),
        url: upstream.url("/a?b=c"),
        headers: headers
            .map(|(name, value)| (name.into(), value.into()))
            .into(),
        body: Bytes::from_static(b"body"),
    };
    let response = send(&client, request.clone()).await.unwrap();
    assert_eq!((response.status, &response.body[..]), (201, &b"made"[..]));
    assert_eq!(response.headers.get_all("x-a").iter().count(), 2);
    let empty = Request {
        body: Bytes::new(),
        ..request
    };
    send(&client, empty).await.unwrap();
    let [first, second] = &upstream.requests()[..] else {
        panic!("{:?}", upstream.requests());
    };
    assert!(first.starts_with("POST /a?b=c HTTP/1.1\r\n"), "{first}");
    assert!(first.ends_with("\r\n\r\nbody"), "{first}");
    for line in [
        "x-text: värde",
        "user-agent: mine",
        "content-length: 4",
        &format!("host: {}", upstream.address),
    ] {
        assert!(first.contains(&format!("{line}\r\n")), "{line}: {first}");
    }
    for absent in ["chunked", "close", "elsewhere", "content-length: 1\r\n"] {
        assert!(!first.contains(absent), "{absent}: {first}");
    }
    assert!(second.contains("content-length: 0\r\n"), "{second}");
    assert_eq!(*upstream.connections.lock(), 1, "the connection is reused");
}

#[tokio::test]
async fn invalid_requests_fail_before_sending() {
    let upstream = Upstream::start(|_| respond(200, "", b"")).await;
    let client = client();
    let header = |name: &str, value: &str| Request {
        headers: vec![(name.into(), value.into())],
        ..get(upstream.url("/"))
    };
    let method = |method: &str| Request {
        method: method.into(),
        ..get(upstream.url("/"))
    };
    for (request, text) in [
        (
            header("X-A", "1\r\nX-B: 2"),
            "the value of header \"X-A\" has a line end",
        ),
        (header("X A", "1"), "\"X A\" is not a valid header name"),
        (method("G T"), "\"G T\" is not a supported HTTP method"),
        (
            method("connect"),
            "\"connect\" is not a supported HTTP method",
        ),
        (
            get("file:///etc/hosts".into()),
            "must begin with http or https, not file",
        ),
        (get("no url".into()), "the URL is wrong"),
        (get(String::new()), "the URL is wrong"),
    ] {
        let failure = send(&client, request).await.unwrap_err();
        assert!(failure.to_string().contains(text), "{failure}");
        assert_eq!(failure.status, 0);
    }
    assert!(upstream.requests().is_empty());
}

#[tokio::test]
async fn redirects_are_followed_up_to_a_limit() {
    let upstream = Upstream::start(|request| match request.split(' ').nth(1) {
        Some("/once") => respond(302, "location: /there\r\n", b""),
        Some("/there") => respond(200, "", b"there"),
        _ => respond(307, "location: /circle\r\n", b""),
    })
    .await;
    let client = client();
    let response = send(&client, get(upstream.url("/once"))).await.unwrap();
    assert_eq!(response.body, b"there");
    let failure = problem(&client, upstream.url("/circle")).await;
    assert_eq!(failure.to_string(), "more than 10 redirects");
    assert_eq!(upstream.requests().len(), 2 + 11);
}

/// The blocked address is a second loopback address, with a running server.
#[tokio::test]
async fn blocked_addresses_are_not_dialled() {
    let blocked = Upstream::at(Ipv4Addr::new(127, 0, 0, 2), |_| respond(200, "", b"secret")).await;
    let port = blocked.address.port();
    let locations = [
        blocked.url("/"),
        format!("http://closed.test:{port}/"),
        format!("http://0x7f.2:{port}/"),
    ];
    let redirects = locations.clone();
    let upstream = Upstream::start(move |request| {
        let index = request.split(['/', ' ']).nth(2).unwrap();
        match index.parse::<usize>() {
            Ok(index) => respond(302, &format!("location: {}\r\n", redirects[index]), b""),
            Err(_) => respond(200, "", b"open"),
        }
    })
    .await;
    let client = client();
    let mut urls = locations.to_vec();
    urls.extend((0..3).map(|index| upstream.url(&format!("/{index}"))));
    for url in urls {
        let failure = problem(&client, url).await;
        assert!(
            matches!(failure.problem, Problem::Blocked(_)),
            "{failure:?}"
        );
    }
    assert_eq!(*blocked.connections.lock(), 0);
    let by_name = format!("http://open.test:{}/open", upstream.address.port());
    assert_eq!(send(&client, get(by_name)).await.unwrap().body, b"open");
    let unknown = problem(&client, "http://unknown.test/?token=secret".into())
        .await
        .to_string();
    assert_eq!(unknown, "cannot connect to unknown.test: no such name");
}

/// A member's site and its mesh have the same address.
#[tokio::test]
async fn mesh_port_is_blocked_on_allowed_addresses() {
    let mesh = Upstream::start(|_| respond(200, "", b"no HTTP")).await;
    let port = mesh.address.port();
    let urls = [mesh.url("/"), format!("http://open.test:{port}/")];
    let redirect = mesh.url("/");
    let site = Upstream::start(move |request| match request.split(' ').nth(1) {
        Some("/inside") => respond(302, &format!("location: {redirect}\r\n"), b""),
        _ => respond(200, "", b"site"),
    })
    .await;
    for machine in ["/ip4/127.0.0.1", "/dns/open.test"] {
        let client = client_with_mesh(&[format!("{machine}/tcp/{port}")]);
        for url in &urls {
            let failure = problem(&client, url.clone()).await;
            assert!(matches!(failure.problem, Problem::Mesh(_)), "{failure:?}");
        }
        assert_eq!(
            send(&client, get(site.url("/"))).await.unwrap().body,
            b"site"
        );
    }
    let client = client_with_mesh(&[format!("/ip4/127.0.0.1/tcp/{port}")]);
    let failure = problem(&client, site.url("/inside")).await;
    assert!(matches!(failure.problem, Problem::Mesh(_)), "{failure:?}");
    assert_eq!(*mesh.connections.lock(), 0);
}

fn gzipped(bytes: usize) -> Vec<u8> {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    std::io::copy(&mut std::io::repeat(b'a').take(bytes as u64), &mut gzip).unwrap();
    gzip.finish().unwrap()
}

#[tokio::test]
async fn responses_are_decompressed_up_to_a_limit() {
    let upstream = Upstream::start(|request| match request.split(' ').nth(1) {
        Some("/small") => respond(200, "content-encoding: gzip\r\n", &gzipped(100_000)),
        Some("/largest") => respond(
            200,
            "content-encoding: gzip\r\n",
            &gzipped(FETCH_BODY_MAX_BYTES),
        ),
        Some("/bomb") => respond(
            203,
            "content-encoding: gzip\r\n",
            &gzipped(4 * FETCH_BODY_MAX_BYTES),
        ),
        Some("/brotli") if request.contains("accept-encoding: gzip\r\n") => {
            respond(200, "content-encoding: br\r\n", b"\x0b\x02\x80hello\x03")
        }
        Some("/broken") => respond(203, "content-encoding: gzip\r\n", b"no gzip"),
        Some("/cut") => respond(203, "content-encoding: gzip\r\n", &gzipped(100_000)[..60]),
        _ => Reply::Endless(b"HTTP/1.1 203 X\r\n\r\n".to_vec()),
    })
    .await;
    let client = client();
    for (path, bytes) in [
        ("/small", 100_000),
        ("/brotli", 5),
        ("/largest", FETCH_BODY_MAX_BYTES),
    ] {
        let response = send(&client, get(upstream.url(path))).await.unwrap();
        assert_eq!(response.body.len(), bytes);
        assert!(response.headers.get("content-encoding").is_none());
    }
    for path in ["/bomb", "/endless"] {
        let failure = problem(&client, upstream.url(path)).await;
        assert!(matches!(failure.problem, Problem::TooLarge), "{failure:?}");
        assert_eq!(failure.status, 203);
    }
    for path in ["/broken", "/cut"] {
        let failure = problem(&client, upstream.url(path)).await;
        assert!(
            failure.to_string().contains("was cut off") && failure.status == 203,
            "{path}: {failure:?}"
        );
    }
}

#[tokio::test]
async fn dropped_connection_retries_get_but_not_post() {
    let count = AtomicUsize::new(0);
    // The server drops the connection on every third request.
    let upstream = Upstream::start(move |_| match count.fetch_add(1, Relaxed) % 3 {
        1 => Reply::Disconnect,
        _ => respond(200, "", b"here"),
    })
    .await;
    let client = client();
    for _ in 0..4 {
        let response = send(&client, get(upstream.url("/"))).await.unwrap();
        assert_eq!(response.body, b"here");
    }
    assert!(upstream.requests().len() > 4);
    // A POST is not retried, because it may have had an effect.
    let mut failures = 0;
    for _ in 0..3 {
        let mut post = get(upstream.url("/"));
        post.method = "POST".into();
        failures += usize::from(send(&client, post).await.is_err());
    }
    assert_eq!(failures, 1);
}

#[tokio::test]
async fn slow_response_times_out() {
    let upstream = Upstream::start(|request| match request.split(' ').nth(1) {
        Some("/silent") => Reply::Stall(Vec::new()),
        _ => Reply::Stall(b"HTTP/1.1 200 X\r\ncontent-length: 9\r\n\r\nabc".to_vec()),
    })
    .await;
    let mut client = client();
    client.timeout = Duration::from_millis(300);
    for (path, status) in [("/silent", 0), ("/unfinished", 200)] {
        let failure = problem(&client, upstream.url(path)).await;
        assert!(matches!(failure.problem, Problem::Timeout), "{failure:?}");
        assert_eq!(failure.status, status);
    }
}

#[tokio::test]
async fn namespace_at_its_limit_does_not_block_others() {
    let upstream = Upstream::start(|request| match request.split(' ').nth(1) {
        Some("/silent") => Reply::Stall(Vec::new()),
        _ => respond(200, "", b"now"),
    })
    .await;
    let mut client = client();
    client.slots.platform = TenantLimit::new(4, 1);
    let client = Arc::new(client);
    let first_client = client.clone();
    let url = upstream.url("/silent");
    let first = tokio::spawn(async move { send(&first_client, get(url)).await.map(drop) });
    while upstream.requests().is_empty() {
        tokio::task::yield_now().await;
    }
    let other = Namespace::parse("other").unwrap();
    assert!(client.send(&other, get(upstream.url("/"))).await.is_ok());
    let second = send(&client, get(upstream.url("/")));
    tokio::pin!(second);
    assert!(futures::poll!(&mut second).is_pending());
    first.abort();
    assert_eq!(second.await.unwrap().body, b"now");
    assert_eq!(upstream.requests().len(), 3);
}
