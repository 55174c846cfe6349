//! Keeps other web sites and functions away from the console's port.
//!
//! The `Host` check stops DNS rebinding, where a site points its own DNS name at this port. The `Origin` check stops
//! cross-origin WebSockets and forms, which are not subject to CORS.

use std::net::{Ipv4Addr, Ipv6Addr};

use actix_web::HttpRequest;
use actix_web::http::header::ORIGIN;
use orama_actors::outbound::FUNCTION_HEADER;
use orama_proto::ApiError;
use orama_proto::http::is_same_origin;

use crate::gateway::credential::forbidden;
use crate::gateway::pipeline;

/// Rejects requests from functions, for unknown hosts, or from other origins. `hosts` are the configured host names.
pub(super) fn check(request: &HttpRequest, hosts: &[String]) -> Result<(), ApiError> {
    if request.headers().contains_key(FUNCTION_HEADER) {
        return Err(forbidden("this port is closed to functions"));
    }
    let host = pipeline::host(request);
    if !is_allowed(host, hosts) {
        return Err(forbidden(
            "the console accepts only localhost, IP addresses and the host names in --console-hosts",
        ));
    }
    let mut origins = request.headers().get_all(ORIGIN);
    if !origins.all(|origin| {
        origin
            .to_str()
            .is_ok_and(|origin| is_same_origin(origin, host, false))
    }) {
        return Err(forbidden(
            "the console's port accepts no requests from other origins; a proxy must pass the Host header on",
        ));
    }
    Ok(())
}

fn is_allowed(host: &str, hosts: &[String]) -> bool {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.parse::<u16>().is_ok() => name,
        _ => host,
    };
    let bracketed = name.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let mut names = hosts.iter().map(String::as_str).chain(["localhost"]);
    name.parse::<Ipv4Addr>().is_ok()
        || bracketed.is_some_and(|it| it.parse::<Ipv6Addr>().is_ok())
        || names.any(|allowed| allowed.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    #[test]
    fn only_localhost_addresses_and_configured_names_are_allowed() {
        let hosts = ["console.example".to_owned()];
        for host in [
            "localhost",
            "LocalHost:1",
            "10.0.0.1",
            "[::1]",
            "Console.example:443",
        ] {
            assert!(is_allowed(host, &hosts), "{host}");
        }
        for host in [
            "",
            "ns-shop.localhost:6100",
            "a.console.example",
            "localhost:1@other.example",
            "other.example@localhost",
            "[localhost]",
        ] {
            assert!(!is_allowed(host, &hosts), "{host}");
        }
    }

    proptest::proptest! {
        #[test]
        fn ip_address_is_allowed_but_not_as_a_domain_prefix(
            ip: std::net::IpAddr,
            port: u16,
            domain in "[a-z]{1,9}",
        ) {
            assert!(is_allowed(&SocketAddr::new(ip, port).to_string(), &[]));
            assert!(!is_allowed(&format!("{ip}.{domain}:{port}"), &[]));
            assert!(!is_allowed(&format!("localhost.{domain}:{port}"), &[]));
        }
    }
}
