//! Finds the address and scheme of a request's client, which may be behind `--trusted-proxies`.

use std::net::{IpAddr, SocketAddr};

use actix_web::HttpRequest;
use actix_web::http::header::{HeaderValue, X_FORWARDED_FOR, X_FORWARDED_PROTO};
use ipnet::IpNet;

use super::connection::Encrypted;

/// The maximum number of trusted networks. The list is searched linearly for each hop of each request.
const NETWORKS_MAX: usize = 256;

/// The networks whose `X-Forwarded-For` and `X-Forwarded-Proto` are trusted.
#[derive(Debug, Clone, Default)]
pub struct TrustedProxies(Vec<IpNet>);

impl TrustedProxies {
    /// Parses a comma-separated list of addresses and networks. An error is for the operator.
    pub fn parse(list: &str) -> Result<Self, String> {
        let network = |text: &str| match text.parse::<IpAddr>() {
            Ok(address) => Ok(address.to_canonical().into()),
            Err(_) => text.parse::<IpNet>().map_err(|_| {
                format!("{text:?} is neither an IP address nor a network such as 10.1.0.0/16")
            }),
        };
        let entries = list.split(',').map(str::trim);
        let networks = entries
            .filter(|text| !text.is_empty())
            .map(network)
            .collect::<Result<Vec<IpNet>, String>>()?;
        match networks.len() {
            ..=NETWORKS_MAX => Ok(Self(networks)),
            _ => Err(format!("must have at most {NETWORKS_MAX} values")),
        }
    }

    fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(&address))
    }
}

/// Where a request comes from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ClientAddress {
    pub(crate) ip: Option<IpAddr>,
    pub(crate) https: bool,
    /// Whether the peer looks like a proxy although `--trusted-proxies` is unset: it has a private or loopback address
    /// and sent `X-Forwarded-For`.
    pub(crate) is_unlisted_proxy: bool,
}

impl ClientAddress {
    pub(crate) fn resolve(request: &HttpRequest, proxies: &TrustedProxies) -> Self {
        let ip = request.peer_addr().map(|peer| peer.ip());
        let scheme = request.headers().get(X_FORWARDED_PROTO);
        let is_tls = request.conn_data::<Encrypted>().is_some();
        let Some(mut client) = ip.filter(|peer| proxies.contains(*peer)) else {
            // Without `--trusted-proxies`, any peer may set the scheme, because setups behind a TLS proxy rely on that.
            let https = is_tls
                || proxies.0.is_empty() && scheme.is_some_and(|it| it == "https" || it == "wss");
            let is_unlisted_proxy = proxies.0.is_empty()
                && ip.is_some_and(is_private)
                && request.headers().contains_key(X_FORWARDED_FOR);
            return Self {
                ip,
                https,
                is_unlisted_proxy,
            };
        };
        // Each proxy appends its own peer, so entries are reliable from the right up to the first untrusted one.
        let headers = request.headers();
        let lines = headers.get_all(X_FORWARDED_FOR).rev();
        let hops = lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
        for hop in hops.map_while(parse_hop) {
            client = hop;
            if !proxies.contains(hop) {
                break;
            }
        }
        let own_scheme: &[u8] = if is_tls { b"https" } else { b"http" };
        let schemes = scheme.map_or(own_scheme, HeaderValue::as_bytes);
        let first = schemes
            .split(|byte| *byte == b',')
            .next()
            .unwrap_or_default()
            .trim_ascii();
        Self {
            ip: Some(client),
            https: first.eq_ignore_ascii_case(b"https") || first.eq_ignore_ascii_case(b"wss"),
            is_unlisted_proxy: false,
        }
    }

    /// The `X-Forwarded-Proto` to pass to a function, if the request's header disagrees with the resolved scheme.
    pub(crate) fn corrected_scheme(self, request: &HttpRequest) -> Option<&'static str> {
        (self.https != claims_https(request)).then_some(self.scheme())
    }

    pub(crate) fn scheme(self) -> &'static str {
        if self.https { "https" } else { "http" }
    }
}

fn is_private(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => address.is_private() || address.is_loopback(),
        IpAddr::V6(address) => address.is_unique_local() || address.is_loopback(),
    }
}

/// Reads `X-Forwarded-Proto` as the JavaScript runtime does for `request.url`.
fn claims_https(request: &HttpRequest) -> bool {
    let scheme = request.headers().get(X_FORWARDED_PROTO);
    scheme.is_some_and(|scheme| scheme == "https")
}

/// Parses an entry of `X-Forwarded-For`. Some proxies add a port or brackets.
fn parse_hop(entry: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(entry.trim_ascii()).ok()?;
    let unbracketed = text
        .strip_prefix('[')
        .and_then(|text| text.strip_suffix(']'));
    let address = unbracketed
        .unwrap_or(text)
        .parse::<IpAddr>()
        .or_else(|_| text.parse::<SocketAddr>().map(|socket| socket.ip()));
    Some(address.ok()?.to_canonical())
}

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const PROXIES: &str = "10.0.0.0/8, fd00::/8, ::ffff:192.168.0.1";

    fn from(peer: &str) -> TestRequest {
        TestRequest::default().peer_addr(SocketAddr::new(peer.parse().unwrap(), 1))
    }

    fn client(proxies: &str, peer: &str, lines: &[impl AsRef<[u8]>]) -> String {
        let request = lines.iter().fold(from(peer), |request, line| {
            let line = HeaderValue::from_bytes(line.as_ref()).unwrap();
            request.append_header((X_FORWARDED_FOR, line))
        });
        let proxies = TrustedProxies::parse(proxies).unwrap();
        let client = ClientAddress::resolve(&request.to_http_request(), &proxies);
        client.ip.unwrap().to_string()
    }

    #[test]
    fn the_client_is_the_rightmost_untrusted_hop() {
        for (lines, expected) in [
            (&[][..], "10.0.0.1"),
            (&["192.0.2.1"], "192.0.2.1"),
            (&["192.0.2.9, 192.0.2.1,\t10.2.3.4"], "192.0.2.1"),
            (
                &["192.0.2.9", "192.0.2.1, fd00::1", "192.168.0.1"],
                "192.0.2.1",
            ),
            (&["10.0.0.3, 10.0.0.2"], "10.0.0.3"),
            (&["192.0.2.1:4711"], "192.0.2.1"),
            (&["[2001:db8::1]:4711"], "2001:db8::1"),
            (&["[2001:db8::1]"], "2001:db8::1"),
            (&["::ffff:192.0.2.1, ::ffff:10.0.0.2"], "192.0.2.1"),
            // Entries to the left of an invalid entry are not trusted.
            (&["192.0.2.9, unknown, 10.0.0.2"], "10.0.0.2"),
            (&["192.0.2.9,"], "10.0.0.1"),
            (&["192.0.2.9", "192.0.2.256"], "10.0.0.1"),
        ] {
            assert_eq!(client(PROXIES, "10.0.0.1", lines), expected, "{lines:?}");
            assert_eq!(client(PROXIES, "192.0.2.7", lines), "192.0.2.7");
            assert_eq!(client("", "10.0.0.1", lines), "10.0.0.1");
        }
    }

    #[test]
    fn untrusted_peers_cannot_set_the_scheme_if_proxies_are_configured() {
        for (proxies, peer, header, https, corrected) in [
            ("", "192.0.2.7", "https", true, None),
            ("", "192.0.2.7", "https, http", false, None),
            (PROXIES, "192.0.2.7", "https", false, Some("http")),
            (PROXIES, "10.0.0.1", "https", true, None),
            (PROXIES, "10.0.0.1", "HTTPS , http", true, Some("https")),
            (PROXIES, "10.0.0.1", "wss", true, Some("https")),
            ("", "192.0.2.7", "wss", true, Some("https")),
            (PROXIES, "10.0.0.1", "http", false, None),
        ] {
            let request = from(peer)
                .insert_header((X_FORWARDED_PROTO, header))
                .to_http_request();
            let client = ClientAddress::resolve(&request, &TrustedProxies::parse(proxies).unwrap());
            let found = (client.https, client.corrected_scheme(&request));
            assert_eq!(found, (https, corrected), "{proxies:?} {peer} {header}");
        }
    }

    #[test]
    fn forwarding_private_peer_is_flagged_as_an_unlisted_proxy() {
        for (proxies, peer, header, expected) in [
            ("", "10.0.0.1", X_FORWARDED_FOR, true),
            ("", "::ffff:127.0.0.1", X_FORWARDED_FOR, true),
            ("", "fd00::1", X_FORWARDED_FOR, true),
            ("", "192.0.2.7", X_FORWARDED_FOR, false),
            ("", "10.0.0.1", X_FORWARDED_PROTO, false),
            (PROXIES, "127.0.0.1", X_FORWARDED_FOR, false),
        ] {
            let request = from(peer).insert_header((header, "192.0.2.1"));
            let proxies = TrustedProxies::parse(proxies).unwrap();
            let client = ClientAddress::resolve(&request.to_http_request(), &proxies);
            assert_eq!(client.is_unlisted_proxy, expected, "{peer}");
        }
    }

    proptest! {
        #[test]
        fn client_cannot_forge_its_address(
            forged in vec(prop_oneof![
                vec(prop_oneof![0x20..0x7fu8, 0x80..=0xffu8], 0..24),
                "(10|11)\\.0\\.0\\.[0-9],?".prop_map(String::into_bytes),
            ], 1..4),
            real in any::<IpAddr>(),
            port in any::<Option<u16>>(),
            proxies in 0..3usize,
            in_own_line: bool,
        ) {
            prop_assume!(!TrustedProxies::parse(PROXIES).unwrap().contains(real.to_canonical()));
            let hop = port.map_or(real.to_string(), |port| SocketAddr::new(real, port).to_string());
            let added = hop + &", 10.0.0.2".repeat(proxies);
            let mut lines = forged;
            if in_own_line {
                lines.push(added.into_bytes());
            } else {
                lines.last_mut().unwrap().extend(format!(", {added}").bytes());
            }
            prop_assert_eq!(client(PROXIES, "10.0.0.1", &lines), real.to_canonical().to_string());
        }
    }
}
