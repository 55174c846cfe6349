//! The scheme, host and port at which clients reach the gateway.

use std::fmt;
use std::net::Ipv6Addr;

use super::parsers::domain_name;

/// The origin of a URL, such as `https://api.example.com:8443`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    pub is_https: bool,
    /// A host name, an IPv4 address, or an IPv6 address in brackets.
    pub host: String,
    /// `None` is the scheme's default port.
    pub port: Option<u16>,
}

impl Origin {
    /// Parses an HTTP or HTTPS URL that has no path.
    pub fn parse(url: &str) -> Option<Self> {
        let (scheme, rest) = url.split_once("://")?;
        let is_https = match scheme {
            "https" => true,
            "http" => false,
            _ => return None,
        };
        Self::from_host_header(is_https, rest.strip_suffix('/').unwrap_or(rest))
    }

    /// Parses `HOST` or `HOST:PORT`.
    pub fn from_host_header(is_https: bool, header: &str) -> Option<Self> {
        let (host, port) = match header.rsplit_once(':') {
            Some((host, port)) if !header.ends_with(']') => (host, Some(port.parse().ok()?)),
            _ => (header, None),
        };
        let host = match host.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
            Some(address) => format!("[{}]", address.parse::<Ipv6Addr>().ok()?),
            None => domain_name(host)?,
        };
        Some(Self {
            is_https,
            host,
            port,
        })
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_https { "https" } else { "http" };
        let default_port = if self.is_https { 443 } else { 80 };
        write!(f, "{scheme}://{}", self.host)?;
        match self.port {
            Some(port) if port != default_port => write!(f, ":{port}"),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origins_are_normalized() {
        for (url, expected) in [
            ("https://API.example.com/", "https://api.example.com"),
            ("https://a.example:443", "https://a.example"),
            ("http://a.example:443", "http://a.example:443"),
            ("http://[::1]", "http://[::1]"),
            ("http://[::1]:6001", "http://[::1]:6001"),
        ] {
            assert_eq!(Origin::parse(url).unwrap().to_string(), expected);
        }
    }

    #[test]
    fn anything_but_an_origin_is_rejected() {
        for url in [
            "a.example",
            "ftp://a.example",
            "https://",
            "https://a.example/api",
            "https://user@a.example",
            "https://a.example:70000",
            "https://[a]",
        ] {
            assert_eq!(Origin::parse(url), None, "{url}");
        }
    }
}
