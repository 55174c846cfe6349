//! Parses and resolves seeds, the addresses at which a node looks for members.

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;

/// The maximum number of addresses used per seed.
const ADDRESSES_MAX: usize = 64;

/// An address at which to look for members.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
pub enum Seed {
    /// `/ip4/…/tcp/…`, `/ip6/…/tcp/…` or `/dns4/…/tcp/…`.
    Address(String),
    /// `dns:NAME:PORT`: every A and AAAA record, looked up again at every try.
    #[display("dns:{name}:{port}")]
    Dns { name: String, port: u16 },
}

/// The host in a seed's multiaddress.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Target {
    Socket(SocketAddr),
    /// A name; `Some(true)` wants IPv4 only, `Some(false)` IPv6 only.
    Name(String, u16, Option<bool>),
}

/// Parses `/ip4|ip6|dns|dns4|dns6/HOST/tcp/PORT`. A trailing `/p2p/…` is ignored, because admission authenticates the
/// peer, and a member with a new disk has a new key.
fn target(text: &str) -> Result<Target, String> {
    let invalid = |why: &str| format!("{text:?} is not a valid member address: {why}");
    let address = Multiaddr::from_str(text).map_err(|e| invalid(&e.to_string()))?;
    let mut parts = address.iter();
    let host = parts.next();
    let Some(Protocol::Tcp(port)) = parts.next() else {
        return Err(invalid("expected an address such as /ip4/HOST/tcp/PORT"));
    };
    match parts.next() {
        None | Some(Protocol::P2p(_)) => {}
        Some(_) => return Err(invalid("only TCP is supported")),
    }
    if parts.next().is_some() {
        return Err(invalid("unexpected text after the address"));
    }
    if port == 0 {
        return Err(invalid("port 0"));
    }
    match host {
        Some(Protocol::Ip4(ip)) => Ok(Target::Socket((IpAddr::V4(ip), port).into())),
        Some(Protocol::Ip6(ip)) => Ok(Target::Socket((IpAddr::V6(ip), port).into())),
        Some(Protocol::Dns(name)) => Ok(Target::Name(name.into_owned(), port, None)),
        Some(Protocol::Dns4(name)) => Ok(Target::Name(name.into_owned(), port, Some(true))),
        Some(Protocol::Dns6(name)) => Ok(Target::Name(name.into_owned(), port, Some(false))),
        _ => Err(invalid("expected ip4, ip6, dns, dns4 or dns6")),
    }
}

impl FromStr for Seed {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if text.starts_with('/') {
            target(text)?;
            return Ok(Self::Address(text.to_owned()));
        }
        let invalid = || format!("{text:?} is neither a multiaddress nor dns:NAME:PORT");
        let rest = text.strip_prefix("dns:").ok_or_else(invalid)?;
        let (name, port) = rest.rsplit_once(':').ok_or_else(invalid)?;
        let port: u16 = port.parse().map_err(|_| invalid())?;
        let valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        if name.is_empty() || name.len() > 253 || !name.chars().all(valid) || port == 0 {
            return Err(invalid());
        }
        Ok(Self::Dns {
            name: name.to_owned(),
            port,
        })
    }
}

impl Seed {
    /// Resolves the seed to its current addresses.
    pub(super) async fn resolve(&self) -> Result<Vec<SocketAddr>, String> {
        let (name, port, family) = match self {
            Self::Dns { name, port } => (name.clone(), *port, None),
            Self::Address(text) => match target(text)? {
                Target::Socket(address) => return Ok(vec![address]),
                Target::Name(name, port, family) => (name, port, family),
            },
        };
        let mut addresses: Vec<SocketAddr> = tokio::net::lookup_host((name.as_str(), port))
            .await
            .map_err(|e| format!("the DNS lookup of {name} failed: {e}"))?
            .filter(|a| family.is_none_or(|v4| a.is_ipv4() == v4))
            .collect();
        addresses.sort();
        addresses.dedup();
        addresses.truncate(ADDRESSES_MAX);
        if addresses.is_empty() {
            return Err(format!("{name} has no address"));
        }
        Ok(addresses)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_seeds_parse_and_errors_quote_invalid_seeds() {
        let dns = |name: &str, port| Seed::Dns {
            name: name.into(),
            port,
        };
        assert_eq!("dns:orama:4001".parse(), Ok(dns("orama", 4001)));
        assert_eq!(" dns:a.b-c.d:1 ".parse(), Ok(dns("a.b-c.d", 1)));
        for good in [
            "/ip4/10.0.0.1/tcp/4001",
            "/ip6/::1/tcp/4001",
            "/dns/host/tcp/4001",
            "/dns4/host/tcp/4001",
            "/dns6/host/tcp/4001",
            "/ip4/1.2.3.4/tcp/1/p2p/12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN",
        ] {
            assert_eq!(good.parse(), Ok(Seed::Address(good.into())));
        }
        for bad in [
            "",
            "host:4001",
            "10.0.0.1:4001",
            "dns:host",
            "dns::4001",
            "dns:host:0",
            "dns:host:70000",
            "dns:ho st:1",
            "/ip4/10.0.0.1",
            "/ip4/10.0.0.1/udp/1",
            "/ip4/10.0.0.1/tcp/0",
            "/ip4/10.0.0.1/tcp/1/ws",
            "/ip4/300.0.0.1/tcp/1",
            "/unix/a/tcp/1",
        ] {
            let error = bad.parse::<Seed>().unwrap_err();
            assert!(error.contains(bad.trim()), "{bad}: {error}");
        }
    }

    #[tokio::test]
    async fn seeds_resolve_to_socket_addresses() {
        let seed: Seed = "/ip4/127.0.0.1/tcp/7".parse().unwrap();
        assert_eq!(
            seed.resolve().await.unwrap(),
            ["127.0.0.1:7".parse().unwrap()]
        );
        let seed: Seed = "dns:localhost:7".parse().unwrap();
        let addresses = seed.resolve().await.unwrap();
        assert!(
            addresses
                .iter()
                .all(|a| a.ip().is_loopback() && a.port() == 7)
        );
        let seed: Seed = "/dns4/localhost/tcp/7".parse().unwrap();
        assert!(seed.resolve().await.unwrap().iter().all(|a| a.is_ipv4()));
        let seed: Seed = "dns:no-such-host.invalid:7".parse().unwrap();
        assert!(seed.resolve().await.unwrap_err().contains("no-such-host"));
    }
}
