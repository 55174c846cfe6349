//! An in-memory S3 and STS service that can fail on request. It serves HTTP and HTTPS on one loopback port.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_tests::Orama;
use parking_lot::Mutex;
use reqwest::Url;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use tempfile::TempDir;

/// The only web identity token that STS accepts.
pub const WEB_IDENTITY: &str = "token-of-the-service-account";

#[derive(Clone, Copy)]
pub enum Fault {
    Status(u16),
    /// The 400 with which S3 ends a stalled upload.
    RequestTimeout,
    /// No response until the client closes the connection.
    Stall,
}

/// Decides from a request's method and path, such as `PUT /bucket/key`, whether it fails.
type Faults = Box<dyn FnMut(&str) -> Option<Fault> + Send>;

type Change = Box<dyn FnOnce(&mut BTreeMap<String, Vec<u8>>) + Send>;

#[derive(Default)]
struct State {
    on_next_upload: Option<Change>,
    objects: BTreeMap<String, Vec<u8>>,
    faults: Option<Faults>,
    last_head: String,
    /// Whether the bucket has Object Lock with a default retention period.
    is_locked: bool,
    rejected_uploads: usize,
    latency: Duration,
    in_flight: usize,
    /// The most requests that were in flight together.
    peak: usize,
}

pub struct MockS3 {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
    dir: TempDir,
}

impl MockS3 {
    pub fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let tls = Arc::new(tls_config(dir.path()));
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let state = Arc::<Mutex<State>>::default();
        let shared = Arc::clone(&state);
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let state = Arc::clone(&shared);
                let tls = Arc::clone(&tls);
                std::thread::spawn(move || accept(socket, tls, &state));
            }
        });
        Self {
            address,
            state,
            dir,
        }
    }

    pub fn url(&self, scheme: &str) -> String {
        format!("{scheme}://{}", self.address)
    }

    /// Points every endpoint of the S3 client at this service, and trusts its CA. Sets no credentials.
    pub fn for_cli(&self, orama: Orama) -> Orama {
        orama
            .env("AWS_ENDPOINT_URL", self.url("https"))
            .env("AWS_ENDPOINT_URL_STS", self.url("https"))
            .env("AWS_METADATA_ENDPOINT", self.url("http"))
            .env(
                "AWS_CA_BUNDLE",
                self.dir.path().join("ca.pem").to_str().unwrap(),
            )
    }

    pub fn fail(&self, faults: impl FnMut(&str) -> Option<Fault> + Send + 'static) {
        self.state.lock().faults = Some(Box::new(faults));
    }

    pub fn enable_object_lock(&self) {
        self.state.lock().is_locked = true;
    }

    /// The uploads that lacked a checksum since the last call.
    pub fn take_rejected_uploads(&self) -> usize {
        std::mem::take(&mut self.state.lock().rejected_uploads)
    }

    pub fn set_latency(&self, latency: Duration) {
        self.state.lock().latency = latency;
    }

    /// The most requests that were in flight together since the last call.
    pub fn take_peak(&self) -> usize {
        std::mem::take(&mut self.state.lock().peak)
    }

    /// Reads or changes the objects, by key.
    pub fn with_objects<T>(&self, change: impl FnOnce(&mut BTreeMap<String, Vec<u8>>) -> T) -> T {
        change(&mut self.state.lock().objects)
    }

    pub fn on_next_upload(
        &self,
        change: impl FnOnce(&mut BTreeMap<String, Vec<u8>>) + Send + 'static,
    ) {
        self.state.lock().on_next_upload = Some(Box::new(change));
    }

    /// The request line and headers of the last request.
    pub fn last_head(&self) -> String {
        self.state.lock().last_head.clone()
    }
}

/// Creates a private CA, and a certificate from it for 127.0.0.1.
fn tls_config(dir: &Path) -> ServerConfig {
    for subject in [
        "-subj /CN=ca -keyout ca.key -out ca.pem",
        "-subj /CN=s3 -keyout s3.key -out s3.pem -CA ca.pem -CAkey ca.key \
         -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE",
    ] {
        let args =
            format!("req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 {subject}");
        let mut openssl = std::process::Command::new("openssl");
        let output = openssl
            .args(args.split(' '))
            .current_dir(dir)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    let certificate = CertificateDer::from_pem_file(dir.join("s3.pem")).unwrap();
    let key = PrivateKeyDer::from_pem_file(dir.join("s3.key")).unwrap();
    #[expect(deprecated, reason = "ring lacks post-quantum algorithms")]
    let provider = rustls::crypto::ring::default_provider();
    ServerConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key)
        .unwrap()
}

fn accept(socket: TcpStream, tls: Arc<ServerConfig>, state: &Mutex<State>) -> io::Result<()> {
    const TLS_HANDSHAKE: u8 = 22;
    let mut first = [0];
    socket.set_nodelay(true)?;
    socket.peek(&mut first)?;
    match first {
        [TLS_HANDSHAKE] => serve(
            StreamOwned::new(ServerConnection::new(tls).unwrap(), socket),
            state,
        ),
        _ => serve(socket, state),
    }
}

fn serve(stream: impl Read + Write, state: &Mutex<State>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head)? == 0 {
                return Ok(());
            }
        }
        let length =
            between(&head, "content-length: ", "\r").map_or(0, |text| text.parse().unwrap());
        let mut body = vec![0; length];
        stream.read_exact(&mut body)?;
        let line = head.split(" HTTP/").next().unwrap();
        // Tests count and disturb the requests for the backups themselves.
        let is_lock = line.ends_with("/lock");
        let fault = state
            .lock()
            .faults
            .as_mut()
            .filter(|_| !is_lock)
            .and_then(|faults| faults(line));
        wait_for_latency(state);
        let (status, body) = match fault {
            Some(Fault::Stall) => return io::copy(&mut stream, &mut io::sink()).map(drop),
            Some(Fault::Status(status)) => (status, Vec::new()),
            Some(Fault::RequestTimeout) => {
                (400, b"<Error><Code>RequestTimeout</Code></Error>".to_vec())
            }
            None => {
                let mut state = state.lock();
                if let Some(change) = state
                    .on_next_upload
                    .take_if(|_| line.starts_with("PUT ") && !is_lock)
                {
                    change(&mut state.objects);
                }
                match check_upload(&mut state, &head, &body) {
                    Err(error) => (400, error.into()),
                    Ok(()) => respond(&mut state.objects, &head, line, body),
                }
            }
        };
        state.lock().last_head = head;
        let head = format!(
            "HTTP/1.1 {status} X\r\netag: {}\r\ncontent-length: {}\r\n\r\n",
            etag(&body),
            body.len()
        );
        stream
            .get_mut()
            .write_all(&[head.into_bytes(), body].concat())?;
        stream.get_mut().flush()?;
    }
}

fn wait_for_latency(state: &Mutex<State>) {
    let latency = {
        let mut state = state.lock();
        state.in_flight += 1;
        state.peak = state.peak.max(state.in_flight);
        state.latency
    };
    #[allow(
        clippy::disallowed_methods,
        reason = "each connection has its own thread"
    )]
    std::thread::sleep(latency);
    state.lock().in_flight -= 1;
}

/// Applies S3's rules for checksums. Without Object Lock, it stands for a service that does not know them.
fn check_upload(state: &mut State, head: &str, body: &[u8]) -> Result<(), &'static str> {
    let digest = || STANDARD.encode(ring::digest::digest(&ring::digest::SHA256, body));
    match between(head, "x-amz-checksum-sha256: ", "\r") {
        Some(_) if !state.is_locked => Err("<Error><Code>NotImplemented</Code></Error>"),
        Some(checksum) if checksum != digest() => Err("<Error><Code>BadDigest</Code></Error>"),
        None if state.is_locked && head.starts_with("PUT ") => {
            state.rejected_uploads += 1;
            Err(
                "<Error><Code>InvalidRequest</Code><Message>Content-MD5 OR x-amz-checksum- HTTP header is required \
                 for Put Object requests with Object Lock parameters</Message></Error>",
            )
        }
        _ => Ok(()),
    }
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(text.split_once(start)?.1.split_once(end)?.0)
}

fn etag(content: &[u8]) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, content);
    format!("\"{}\"", STANDARD.encode(digest))
}

fn respond(
    objects: &mut BTreeMap<String, Vec<u8>>,
    head: &str,
    line: &str,
    body: Vec<u8>,
) -> (u16, Vec<u8>) {
    let (method, target) = line.split_once(' ').unwrap();
    let url = Url::parse(&format!("http://mock{target}")).unwrap();
    let query: BTreeMap<String, String> = url.query_pairs().into_owned().collect();
    let key = url.path().splitn(3, '/').nth(2).unwrap_or_default();
    let decoder = Url::parse(&format!("http://mock?key={key}")).unwrap();
    let key: &str = &decoder.query_pairs().next().unwrap().1;
    let xml = match method {
        "PUT" => {
            let current = objects.get(key).map(|content| etag(content));
            let expected = between(head, "if-match: ", "\r");
            if expected.is_some_and(|expected| current.as_deref() != Some(expected))
                || head.contains("if-none-match: *") && current.is_some()
            {
                return (412, Vec::new());
            }
            objects.insert(key.to_owned(), body);
            String::new()
        }
        "GET" if query.contains_key("list-type") => {
            let listed = objects
                .iter()
                .filter(|(key, _)| key.starts_with(&query["prefix"]));
            let entries = listed.map(|(key, bytes)| {
                format!(
                    "<Contents><Key>{key}</Key><Size>{}</Size>\
                     <LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                    bytes.len()
                )
            });
            format!(
                "<ListBucketResult>{}</ListBucketResult>",
                entries.collect::<String>()
            )
        }
        "GET" => {
            return objects
                .get(key)
                .map_or((404, Vec::new()), |bytes| (200, bytes.clone()));
        }
        "DELETE" => {
            objects.remove(key);
            String::new()
        }
        "POST" if query.contains_key("delete") => return (501, Vec::new()),
        "POST" if query["WebIdentityToken"] == WEB_IDENTITY => format!(
            "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
             <AccessKeyId>key-of-{}</AccessKeyId><SecretAccessKey>secret</SecretAccessKey>\
             <SessionToken>session</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration>\
             </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>",
            query["RoleArn"]
        ),
        _ => return (403, Vec::new()),
    };
    (200, xml.into_bytes())
}
