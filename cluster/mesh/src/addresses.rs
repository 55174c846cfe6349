//! Validates configured multiaddresses and resolves host names.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::lookup_host;
use tokio::time::timeout;

/// The timeout of a DNS lookup, which is retried later.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);
/// The most addresses that are tried for one host name.
const ADDRESSES_PER_HOST: usize = 8;

/// The IP address in a multiaddress.
pub(super) fn ip_of(address: &Multiaddr) -> Option<IpAddr> {
    address.iter().find_map(|part| match part {
        Protocol::Ip4(ip) => Some(IpAddr::V4(ip)),
        Protocol::Ip6(ip) => Some(IpAddr::V6(ip)),
        _ => None,
    })
}

/// `/ip4|ip6/…/tcp/…` of a socket address.
pub(super) fn from_socket_addr(address: SocketAddr) -> Multiaddr {
    Multiaddr::from(address.ip()).with(Protocol::Tcp(address.port()))
}

/// Parses an address for dialling or advertising: an IP address or host name, then `/tcp`. A trailing `/p2p` is
/// dropped, because the handshake establishes the peer's identity.
pub(super) fn parse(text: &str) -> Result<Multiaddr, String> {
    let address: Multiaddr = text.parse().map_err(|e| format!("{e}"))?;
    let parts: Vec<Protocol<'_>> = address.iter().collect();
    let (host, tcp) = match parts.as_slice() {
        [host, tcp] => (host, tcp),
        [host, tcp, Protocol::P2p(_)] => (host, tcp),
        _ => return Err("it is not of the form /ip4/ADDRESS/tcp/PORT".into()),
    };
    let is_host = matches!(
        host,
        Protocol::Ip4(_)
            | Protocol::Ip6(_)
            | Protocol::Dns(_)
            | Protocol::Dns4(_)
            | Protocol::Dns6(_)
    );
    if !is_host || !matches!(tcp, Protocol::Tcp(_)) {
        return Err("it is not of the form /ip4/ADDRESS/tcp/PORT".into());
    }
    Ok(Multiaddr::empty().with(host.clone()).with(tcp.clone()))
}

/// Parses a listen address, which must not be a host name.
pub(super) fn parse_listen(text: &str) -> Result<Multiaddr, String> {
    let address = parse(text)?;
    if ip_of(&address).is_none() {
        return Err("cannot listen on a host name; use an IP address".into());
    }
    Ok(address)
}

/// Fails if another socket listens on the address. libp2p listens with `SO_REUSEPORT`, so two nodes would otherwise
/// share the port, and each would get some of the other's connections. Keep the result until the listener is bound.
pub(super) fn claim(address: &Multiaddr) -> io::Result<Option<Socket>> {
    let (Some(ip), Some(Protocol::Tcp(port))) = (ip_of(address), address.iter().last()) else {
        return Err(io::Error::other("it has no IP address and port"));
    };
    if port == 0 {
        return Ok(None);
    }
    let address = SocketAddr::new(ip, port);
    let lock = match lock(address) {
        Err(e) if e.kind() == io::ErrorKind::AddrInUse => return Err(e),
        // A sandbox may forbid Unix sockets. The node must still start there.
        result => result.ok(),
    };
    // The options of libp2p's listener, except `SO_REUSEPORT`.
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    Ok(lock)
}

/// Excludes a node that starts at the same moment. Like a port, an abstract socket belongs to the network namespace.
fn lock(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::UNIX, Type::DGRAM, None)?;
    socket.bind(&SockAddr::unix(format!("\0orama-mesh-{address}"))?)?;
    Ok(socket)
}

/// Resolves a host name. An IP address is returned unchanged.
pub(super) async fn resolve(address: &Multiaddr) -> Result<Vec<Multiaddr>, String> {
    let mut parts = address.iter();
    let (Some(host), Some(Protocol::Tcp(port))) = (parts.next(), parts.next()) else {
        return Err("it is not of the form /ip4/ADDRESS/tcp/PORT".into());
    };
    let (name, allows_ipv4, allows_ipv6) = match &host {
        Protocol::Ip4(_) | Protocol::Ip6(_) => return Ok(vec![address.clone()]),
        Protocol::Dns(name) => (name, true, true),
        Protocol::Dns4(name) => (name, true, false),
        Protocol::Dns6(name) => (name, false, true),
        _ => return Err("it does not identify a host".into()),
    };
    let resolved_addresses: Vec<Multiaddr> =
        timeout(LOOKUP_TIMEOUT, lookup_host((name.as_ref(), port)))
            .await
            .map_err(|_| format!("the DNS lookup of {name} timed out"))?
            .map_err(|e| format!("the DNS lookup of {name} failed: {e}"))?
            .filter(|socket| match socket {
                SocketAddr::V4(_) => allows_ipv4,
                SocketAddr::V6(_) => allows_ipv6,
            })
            .take(ADDRESSES_PER_HOST)
            .map(from_socket_addr)
            .collect();
    if resolved_addresses.is_empty() {
        return Err(format!("{name} has no address"));
    }
    Ok(resolved_addresses)
}

/// Selects the listen addresses to advertise. Loopback and link-local addresses are used only if there are no others.
pub(super) fn advertisable(listening: &[Multiaddr]) -> Vec<String> {
    let is_useful = |address: &&Multiaddr| match ip_of(address) {
        Some(IpAddr::V4(ip)) => !ip.is_loopback() && !ip.is_link_local(),
        // A link-local address means nothing without the name of an interface.
        Some(IpAddr::V6(ip)) => !ip.is_loopback() && !ip.is_unicast_link_local(),
        None => false,
    };
    let useful: Vec<&Multiaddr> = listening.iter().filter(is_useful).collect();
    let advertised = if useful.is_empty() {
        listening.iter().collect()
    } else {
        useful
    };
    advertised.into_iter().map(ToString::to_string).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_needs_a_host_and_a_tcp_port() {
        for good in [
            "/ip4/0.0.0.0/tcp/4001",
            "/ip6/::1/tcp/0",
            "/dns4/a.example/tcp/1",
            "/dns/a/tcp/1",
        ] {
            assert_eq!(parse(good).unwrap().to_string(), good);
        }
        let peer = "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN";
        let with_peer = format!("/ip4/1.2.3.4/tcp/1/p2p/{peer}");
        assert_eq!(parse(&with_peer).unwrap().to_string(), "/ip4/1.2.3.4/tcp/1");
        for bad in [
            "",
            "1.2.3.4:1",
            "/ip4/1.2.3.4",
            "/tcp/1",
            "/ip4/1.2.3.4/udp/1",
            "/ip4/1.2.3.4/tcp/1/ws",
            "/ip4/1.2.3.4/tcp/1/tcp/2",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
        assert!(parse_listen("/dns4/localhost/tcp/1").is_err());
    }

    #[test]
    fn loopback_is_advertised_only_as_a_last_resort() {
        let parsed = |texts: &[&str]| -> Vec<Multiaddr> {
            texts.iter().map(|text| text.parse().unwrap()).collect()
        };
        let lo = "/ip4/127.0.0.1/tcp/1";
        assert_eq!(advertisable(&parsed(&[lo])), [lo]);
        let lan = "/ip4/10.0.0.1/tcp/1";
        assert_eq!(
            advertisable(&parsed(&[lo, lan, "/ip6/::1/tcp/1", "/ip6/fe80::1/tcp/1"])),
            [lan]
        );
    }

    #[tokio::test]
    async fn dns4_names_resolve_to_ipv4_addresses() {
        let resolved = resolve(&"/dns4/localhost/tcp/7".parse().unwrap()).await;
        assert_eq!(
            resolved.unwrap(),
            ["/ip4/127.0.0.1/tcp/7".parse::<Multiaddr>().unwrap()]
        );
        let unknown = resolve(&"/dns4/nobody.invalid/tcp/7".parse().unwrap()).await;
        assert!(unknown.unwrap_err().contains("nobody.invalid"));
    }
}
