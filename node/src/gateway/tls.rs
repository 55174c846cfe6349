//! Terminates TLS with the files of `--tls-cert` and `--tls-key`, and reloads them when they change.

use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use der::{Decode, Reader, SliceReader, Tag, Tagged};
use orama_proto::limits::MIB;
use orama_proto::tls::{self, PemError};
use parking_lot::RwLock;
use prometheus::{Gauge, IntCounter, IntGauge, Registry};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use zeroize::Zeroizing;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The files are polled, which also notices the symlink swaps of certbot and Kubernetes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

orama_proto::metrics! {
    struct Metrics {
        /// When the served TLS certificate expires, in Unix time; 0 without TLS
        expiry: Gauge("orama_tls_certificate_expiry_timestamp_seconds"),
        /// 1 while the TLS files are unusable and the previous certificate is served
        rejected: IntGauge("orama_tls_certificate_rejected"),
        /// TLS handshakes that failed or timed out
        handshake_failures: IntCounter("orama_tls_handshake_failures_total"),
    }
}

/// No message quotes a file or its name, because either may be a misplaced private key.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot read the file of {0}: {1}")]
    Read(&'static str, io::Error),
    #[error("--tls-cert must be a PEM file with a chain of X.509 v3 certificates")]
    Certificate,
    #[error("--tls-cert must be a PEM file with a chain of X.509 v3 certificates: {0}")]
    Pem(#[from] PemError),
    #[error("--tls-key must be a PEM file with an unencrypted private key")]
    Key,
    #[error(
        "--tls-key is not a supported key: use RSA with 2048 to 4096 bits, ECDSA with P-256 or P-384, or Ed25519"
    )]
    UnsupportedKey,
    #[error("--tls-key cannot be used with the first certificate of --tls-cert: {0}")]
    Pair(#[from] rustls::Error),
    #[error("the certificate of --tls-cert has expired or is not valid yet")]
    Validity,
    #[error(transparent)]
    Metrics(#[from] prometheus::Error),
}

pub struct Tls {
    /// The certificate chain and the key.
    files: (PathBuf, PathBuf),
    current: RwLock<Identity>,
    metrics: Metrics,
}

struct Identity {
    chain: Vec<CertificateDer<'static>>,
    /// In Unix time.
    validity: Range<Duration>,
    acceptor: TlsAcceptor,
}

impl Tls {
    /// Loads and watches the files, if any. An expired certificate is accepted, so that it cannot cost the cluster its
    /// quorum.
    pub fn start(
        files: Option<(PathBuf, PathBuf)>,
        registry: &Registry,
    ) -> Result<Option<Arc<Self>>, TlsError> {
        let metrics = Metrics::register(registry)?;
        let Some(files) = files else { return Ok(None) };
        let identity = Identity::load(&files)?;
        metrics.expiry.set(identity.validity.end.as_secs_f64());
        let current = RwLock::new(identity);
        let tls = Arc::new(Self {
            files,
            current,
            metrics,
        });
        tokio::spawn(Arc::clone(&tls).watch());
        Ok(Some(tls))
    }

    async fn watch(self: Arc<Self>) {
        let mut logged = None;
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            let tls = Arc::clone(&self);
            let reloaded = tokio::task::spawn_blocking(move || tls.reload()).await;
            let error = reloaded.ok().and_then(Result::err).map(|it| it.to_string());
            if error.is_some() && error != logged {
                tracing::warn!(error, "keeping the current TLS certificate");
            }
            self.metrics.rejected.set(error.is_some().into());
            logged = error;
        }
    }

    fn reload(&self) -> Result<(), TlsError> {
        let identity = Identity::load(&self.files)?;
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        if !identity.validity.contains(&now) {
            return Err(TlsError::Validity);
        }
        // Replacing the acceptor empties its session cache.
        if identity.chain != self.current.read().chain {
            let expiry = identity.validity.end;
            *self.current.write() = identity;
            self.metrics.expiry.set(expiry.as_secs_f64());
            tracing::info!(
                expires_at = expiry.as_secs(),
                "loaded a new TLS certificate"
            );
        }
        Ok(())
    }

    pub(super) async fn accept(&self, socket: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let handshake = self.current.read().acceptor.accept(socket);
        let result = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake)
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()));
        result.inspect_err(|error| {
            self.metrics.handshake_failures.inc();
            tracing::debug!(%error, "a TLS handshake failed");
        })
    }
}

impl Identity {
    fn load((chain, key): &(PathBuf, PathBuf)) -> Result<Self, TlsError> {
        let chain = read(chain).map_err(|error| TlsError::Read("--tls-cert", error))?;
        let key = read(key).map_err(|error| TlsError::Read("--tls-key", error))?;
        let chain = tls::certificates(&chain)?;
        let validity = chain
            .first()
            .and_then(|leaf| validity(leaf).ok())
            .ok_or(TlsError::Certificate)?;
        let key = Zeroizing::new(
            tls::decode_pem(&key)
                .map_err(|_| TlsError::Key)?
                .into_owned(),
        );
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| TlsError::Key)?;
        let provider = tls::provider();
        let loaded = provider.key_provider.load_private_key(key.clone_key());
        loaded.map_err(|_| TlsError::UnsupportedKey)?;
        let mut config = ServerConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain.clone(), key)?;
        config.alpn_protocols = vec![b"http/1.1".into(), b"http/1.0".into()];
        Ok(Self {
            chain,
            validity,
            acceptor: Arc::new(config).into(),
        })
    }
}

fn read(path: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut bytes = Zeroizing::new(Vec::new());
    File::open(path)?.take(MIB as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The validity period of an X.509 v3 certificate (RFC 5280, section 4.1).
fn validity(certificate: &[u8]) -> der::Result<Range<Duration>> {
    let signed: AnyRef = SliceReader::new(AnyRef::from_der(certificate)?.value())?.decode()?;
    let mut fields = SliceReader::new(signed.value())?;
    for _skipped in ["version", "serialNumber", "signature", "issuer"] {
        fields.tlv_bytes()?;
    }
    let mut times = SliceReader::new(fields.decode::<AnyRef>()?.value())?;
    let mut next = || -> der::Result<Duration> {
        let time: AnyRef = times.decode()?;
        Ok(match time.tag() {
            Tag::UtcTime => time.decode_as::<UtcTime>()?.to_unix_duration(),
            _ => time.decode_as::<GeneralizedTime>()?.to_unix_duration(),
        })
    };
    Ok(next()?..next()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn validity_is_read_in_both_time_formats_and_damage_causes_no_panic(at in 0..46usize, byte: u8) {
            let fields = b"\x30\x2c\x30\x2a\xa0\0\x02\0\x30\0\x30\0\x30\x20";
            let mut bytes = [&fields[..], b"\x17\x0d700101000001Z", b"\x18\x0f20500101000000Z"].concat();
            let expected = Duration::from_secs(1)..Duration::from_secs(2_524_608_000);
            assert_eq!(validity(&bytes).unwrap(), expected);
            assert!(validity(&bytes[..at]).is_err());
            bytes[at] = byte;
            let _ = validity(&bytes);
        }
    }
}
