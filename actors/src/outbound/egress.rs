//! Egress policy (SSRF protection): functions may reach the public Internet and the operator's allowlist.
//!
//! A host name can resolve to anything, so the check applies to the address that the client connects to.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use reqwest::Url;

use super::Proxy;

const fn v4(a: u8, b: u8, c: u8, d: u8, prefix: u8) -> IpNet {
    IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(a, b, c, d), prefix))
}

const fn v6(a: u16, b: u16, prefix: u8) -> IpNet {
    let address = Ipv6Addr::new(a, b, 0, 0, 0, 0, 0, 0);
    IpNet::V6(Ipv6Net::new_assert(address, prefix))
}

/// Networks that are not the public Internet. The first that matches gives the reason.
const BLOCKED: &[(IpNet, &str)] = &[
    (v4(127, 0, 0, 0, 8), "a loopback address"),
    (v4(10, 0, 0, 0, 8), "a private address"),
    (v4(172, 16, 0, 0, 12), "a private address"),
    (v4(192, 168, 0, 0, 16), "a private address"),
    (v4(169, 254, 0, 0, 16), "a link-local or metadata address"),
    // The address of Azure's metadata service.
    (v4(168, 63, 129, 16, 32), "a metadata address"),
    (
        v4(100, 64, 0, 0, 10),
        "an address of a provider's internal network",
    ),
    (v4(0, 0, 0, 0, 8), "an unspecified address"),
    (v4(192, 0, 0, 0, 24), "a reserved address"),
    (v4(192, 88, 99, 0, 24), "a reserved address"),
    (v4(192, 0, 2, 0, 24), "an address for documentation"),
    (v4(198, 51, 100, 0, 24), "an address for documentation"),
    (v4(203, 0, 113, 0, 24), "an address for documentation"),
    (v4(198, 18, 0, 0, 15), "an address for benchmarks"),
    (v4(224, 0, 0, 0, 4), "a multicast address"),
    (v4(240, 0, 0, 0, 4), "a reserved address"),
    (v6(0xfc00, 0, 7), "a private address"),
    (v6(0xfe80, 0, 10), "a link-local address"),
    (v6(0xff00, 0, 8), "a multicast address"),
    // Teredo and similar networks, which tunnel to other addresses.
    (v6(0x2001, 0, 23), "a reserved address"),
    (v6(0x2001, 0xdb8, 32), "an address for documentation"),
    (v6(0x3fff, 0, 20), "an address for documentation"),
    (v6(0x2002, 0, 16), "a 6to4 address"),
];

/// Contains all public IPv6 addresses.
const PUBLIC_V6: Ipv6Net = Ipv6Net::new_assert(Ipv6Addr::new(0x2000, 0, 0, 0, 0, 0, 0, 0), 3);
/// The prefix of NAT64, by which a network without IPv4 reaches IPv4 addresses.
const NAT64: Ipv6Net = Ipv6Net::new_assert(Ipv6Addr::new(0x64, 0xff9b, 0, 0, 0, 0, 0, 0), 96);

/// Why an address is blocked, or `None` if it is public.
fn blocked(address: IpAddr) -> Option<&'static str> {
    let listed = BLOCKED
        .iter()
        .find(|(network, _)| network.contains(&address));
    match (listed, address) {
        (Some((_, reason)), _) => Some(reason),
        (None, IpAddr::V6(Ipv6Addr::LOCALHOST)) => Some("a loopback address"),
        (None, IpAddr::V6(address)) if !PUBLIC_V6.contains(&address) => {
            Some("not a public address")
        }
        (None, _) => None,
    }
}

/// Extracts the IPv4 address from a NAT64 address. In an IPv6-only network, public hosts resolve to NAT64.
fn without_nat64(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(v6) if NAT64.contains(&v6) => {
            let [.., a, b, c, d] = v6.octets();
            IpAddr::V4(Ipv4Addr::new(a, b, c, d))
        }
        other => other,
    }
}

/// The address that is assumed for a well-known host name, regardless of DNS.
fn well_known(name: &str) -> Option<IpAddr> {
    if name == "localhost" || name.ends_with(".localhost") {
        return Some(Ipv4Addr::LOCALHOST.into());
    }
    (name == "metadata.google.internal").then(|| Ipv4Addr::new(169, 254, 169, 254).into())
}

/// An exception that the operator allows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AllowRule {
    Network(IpNet),
    /// A host by its name in lower case, whatever its address.
    Host(String),
}

impl AllowRule {
    /// This machine itself.
    pub fn loopback() -> [Self; 2] {
        let v6 = IpNet::from(IpAddr::V6(Ipv6Addr::LOCALHOST));
        [v4(127, 0, 0, 0, 8), v6].map(Self::Network)
    }
}

impl FromStr for AllowRule {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Ok(network) = text.parse::<IpNet>() {
            return Ok(Self::Network(network));
        }
        if let Ok(address) = text.parse::<IpAddr>() {
            return Ok(Self::Network(address.into()));
        }
        let name = normalize_name(text);
        let is_name_byte = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
        // Names do not end with a number, so `10.0.0` and `10.0.0.256` are mistakes.
        let ends_with_number = name
            .rsplit('.')
            .next()
            .is_none_or(|last| last.bytes().all(|b| b.is_ascii_digit()));
        if name.len() > 253 || ends_with_number || !name.bytes().all(is_name_byte) {
            return Err(
                "is neither a network such as 10.1.0.0/16, nor an address, nor the name of a host",
            );
        }
        Ok(Self::Host(name))
    }
}

/// Normalises a name for comparison: neither case nor a dot at the end matters.
pub(super) fn normalize_name(name: &str) -> String {
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}

/// An address that functions may not reach.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{host} is closed to functions: that is {reason}. The operator can open it with --egress-allow"
)]
pub struct BlockedAddress {
    /// The host as the function wrote it.
    pub host: String,
    /// Why its address is blocked.
    pub reason: &'static str,
}

/// The rules of a node.
#[derive(Debug, Default)]
pub struct Egress {
    allowlist: Vec<AllowRule>,
    pub(super) proxy: Option<Proxy>,
}

impl Egress {
    /// Allows these destinations in addition to the public Internet.
    pub fn new(allowlist: Vec<AllowRule>) -> Self {
        Self {
            allowlist,
            proxy: None,
        }
    }

    /// Sends HTTP requests through a proxy.
    #[must_use]
    pub fn with_proxy(self, proxy: Option<Proxy>) -> Self {
        Self { proxy, ..self }
    }

    /// The proxy for a URL, or `None` for a direct connection.
    pub(super) fn proxy_for(&self, url: &Url) -> Option<&Proxy> {
        self.proxy.as_ref().filter(|proxy| proxy.carries(url))
    }

    /// Checks a URL whose host is an IP literal, which bypasses the resolver's check. [`Url`] has already normalised
    /// forms such as `0x7f.1`, `2130706433` and `127.0.0.1.`.
    pub(super) fn check_url(&self, url: &Url) -> Result<(), BlockedAddress> {
        let host = url.host_str().unwrap_or_default();
        let address = host.trim_start_matches('[').trim_end_matches(']').parse();
        match address.map(|address| self.reason(address)) {
            Ok(Some(reason)) => Err(blocked_address(host, reason)),
            _ => Ok(()),
        }
    }

    /// The addresses of a name that the client may connect to.
    ///
    /// # Errors
    /// All of the name's addresses are blocked.
    pub(super) fn allowed_addresses(
        &self,
        name: &str,
        resolved: Vec<IpAddr>,
    ) -> Result<Vec<IpAddr>, BlockedAddress> {
        let normalized = normalize_name(name);
        if self.has_rule_for(name) {
            return Ok(resolved);
        }
        if let Some(reason) = well_known(&normalized).and_then(|address| self.reason(address)) {
            return Err(blocked_address(name, reason));
        }
        let mut reason = None;
        let mut allowed = resolved;
        allowed.retain(|address| {
            let blocked = self.reason(*address);
            reason = reason.or(blocked);
            blocked.is_none()
        });
        match reason {
            Some(reason) if allowed.is_empty() => Err(blocked_address(name, reason)),
            _ => Ok(allowed),
        }
    }

    /// Whether the operator has opened this host by its name.
    pub(super) fn has_rule_for(&self, name: &str) -> bool {
        self.allowlist
            .contains(&AllowRule::Host(normalize_name(name)))
    }

    /// Why the client may not connect to an address.
    fn reason(&self, address: IpAddr) -> Option<&'static str> {
        let address = without_nat64(address);
        let allows = |rule: &AllowRule| matches!(rule, AllowRule::Network(network) if network.contains(&address));
        blocked(address).filter(|_| !self.allowlist.iter().any(allows))
    }
}

fn blocked_address(host: &str, reason: &'static str) -> BlockedAddress {
    BlockedAddress {
        host: host.to_owned(),
        reason,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the host of a URL, for which a resolver returns the addresses `resolved`.
    fn check_host(egress: &Egress, host: &str, resolved: &[&str]) -> Result<(), &'static str> {
        let url = Url::parse(&format!("http://{host}:8080/path")).unwrap();
        egress.check_url(&url).map_err(|blocked| blocked.reason)?;
        let host = url.host_str().unwrap();
        if host.starts_with('[') || host.parse::<IpAddr>().is_ok() {
            return Ok(());
        }
        let resolved = resolved
            .iter()
            .map(|address| address.parse().unwrap())
            .collect();
        egress
            .allowed_addresses(host, resolved)
            .map(drop)
            .map_err(|blocked| blocked.reason)
    }

    #[test]
    fn only_public_addresses_are_allowed_by_default() {
        let egress = Egress::default();
        for (host, expected) in [
            ("127.0.0.1", "loopback"),
            ("127.255.255.254", "loopback"),
            ("2130706433", "loopback"),
            ("0x7f000001", "loopback"),
            ("0177.0.0.1", "loopback"),
            ("0x7f.1", "loopback"),
            ("127.1", "loopback"),
            ("127.0.0.1.", "loopback"),
            ("１２７.0.0.1", "loopback"),
            ("%31%32%37.0.0.1", "loopback"),
            ("[::1]", "loopback"),
            ("[0:0:0:0:0:0:0:1]", "loopback"),
            ("localhost", "loopback"),
            ("LOCALHOST.", "loopback"),
            ("a.b.localhost", "loopback"),
            ("0.0.0.0", "unspecified"),
            ("0", "unspecified"),
            ("0.1.2.3", "unspecified"),
            ("[::]", "not a public"),
            ("10.0.0.1", "private"),
            ("012.0.0.1", "private"),
            ("172.16.0.1", "private"),
            ("172.31.255.255", "private"),
            ("192.168.1.1", "private"),
            ("[fc00::1]", "private"),
            ("[fd12:3456::1]", "private"),
            ("169.254.169.254", "metadata"),
            ("0xa9fea9fe", "metadata"),
            ("metadata.google.internal", "metadata"),
            ("Metadata.Google.Internal.", "metadata"),
            ("168.63.129.16", "metadata"),
            ("[fe80::1]", "link-local"),
            ("[fd00:ec2::254]", "private"),
            ("100.64.0.1", "internal network"),
            ("100.100.100.200", "internal network"),
            ("224.0.0.1", "multicast"),
            ("239.255.255.255", "multicast"),
            ("[ff02::1]", "multicast"),
            ("192.0.2.1", "documentation"),
            ("198.51.100.7", "documentation"),
            ("203.0.113.9", "documentation"),
            ("[2001:db8::1]", "documentation"),
            ("[3fff::1]", "documentation"),
            ("198.18.0.1", "benchmarks"),
            ("198.19.255.255", "benchmarks"),
            ("192.0.0.192", "reserved"),
            ("240.0.0.1", "reserved"),
            ("255.255.255.255", "reserved"),
            ("[::ffff:127.0.0.1]", "not a public"),
            ("[::ffff:8.8.8.8]", "not a public"),
            ("[::127.0.0.1]", "not a public"),
            ("[64:ff9b::127.0.0.1]", "loopback"),
            ("[64:ff9b::a9fe:a9fe]", "metadata"),
            ("[64:ff9b:1::1]", "not a public"),
            ("[2002:7f00:1::]", "6to4"),
            ("[2001:0:1::1]", "reserved"),
            ("[100::1]", "not a public"),
            ("[fec0::1]", "not a public"),
        ] {
            let reason = check_host(&egress, host, &["8.8.8.8"]).expect_err(host);
            assert!(reason.contains(expected), "{host}: {reason}");
        }
        for host in [
            "8.8.8.8",
            "172.32.0.1",
            "100.128.0.1",
            "198.20.0.1",
            "[2606:4700::1111]",
            "[64:ff9b::808:808]",
            "example.com",
        ] {
            assert_eq!(check_host(&egress, host, &["8.8.8.8"]), Ok(()), "{host}");
        }
    }

    #[test]
    fn host_names_are_checked_by_their_resolved_addresses() {
        let egress = Egress::default();
        for (resolved, reason) in [
            (&["10.1.2.3"][..], "private"),
            (&["::1", "127.0.0.1"], "loopback"),
            (&["::ffff:10.0.0.1"], "not a public"),
        ] {
            assert!(
                check_host(&egress, "evil.example", resolved)
                    .unwrap_err()
                    .contains(reason)
            );
        }
        let mixed = ["10.0.0.1", "8.8.8.8", "::1"].map(|address| address.parse().unwrap());
        assert_eq!(
            egress
                .allowed_addresses("mixed.example", mixed.into())
                .unwrap(),
            [mixed[1]]
        );
        assert_eq!(
            egress.allowed_addresses("nowhere.example", Vec::new()),
            Ok(Vec::new())
        );
    }

    #[test]
    fn allowlist_admits_networks_and_host_names() {
        let allowlist = [
            "10.1.0.0/16",
            "192.168.1.7",
            "Intranet.example.",
            "fd00::/8",
        ];
        let egress = Egress::new(allowlist.map(|text| text.parse().unwrap()).into());
        for (host, resolved, is_allowed) in [
            ("10.1.2.3", "", true),
            ("10.2.2.3", "", false),
            ("192.168.1.7", "", true),
            ("192.168.1.8", "", false),
            ("[fd00::1]", "", true),
            ("[64:ff9b::10.1.2.3]", "", true),
            ("intranet.example", "10.9.9.9", true),
            ("INTRANET.example.", "127.0.0.1", true),
            ("www.intranet.example", "10.9.9.9", false),
            ("other.example", "10.1.9.9", true),
            ("localhost", "10.1.9.9", false),
        ] {
            let resolved = if resolved.is_empty() {
                &[][..]
            } else {
                &[resolved][..]
            };
            assert_eq!(
                check_host(&egress, host, resolved).is_ok(),
                is_allowed,
                "{host}"
            );
        }
        let development = Egress::new(AllowRule::loopback().into());
        for host in ["localhost", "127.0.0.1", "[::1]", "app.localhost"] {
            assert_eq!(
                check_host(&development, host, &["127.0.0.1"]),
                Ok(()),
                "{host}"
            );
        }
        assert!(check_host(&development, "10.0.0.1", &[]).is_err());
    }

    #[test]
    fn invalid_allowlist_entries_are_rejected() {
        for text in [
            "",
            ".",
            "10.0.0.0/33",
            "10.0.0",
            "10.0.0.256",
            "http://a",
            "*.example",
            "a b",
            "a:80",
        ] {
            assert!(text.parse::<AllowRule>().is_err(), "{text:?}");
        }
    }
}
