//! Blocks the cluster's internal ports. A function may call its own site at a node's public address, so the address is
//! allowed, and these ports must be blocked individually.
//!
//! - The mesh port is blocked here, using the members' recorded addresses.
//! - The metrics port rejects requests with [`FUNCTION_HEADER`]. That also covers addresses that the cluster
//!   does not know, such as that of a router in front of a node.

use std::net::IpAddr;
use std::sync::Arc;

use orama_proto::topology::Topology;
use reqwest::Url;

use super::resolver::Lookup;

/// The header that marks every outbound request of a tenant.
pub const FUNCTION_HEADER: &str = "orama-function";

/// Returns the current members of the cluster.
pub type Members = Arc<dyn Fn() -> Arc<Topology> + Send + Sync>;

/// Whether a URL resolves to a member's mesh address.
pub(super) async fn is_mesh(members: &Members, lookup: Lookup, url: &Url) -> bool {
    let machines = machines(members, url);
    if machines.is_empty() {
        return false;
    }
    let requested = resolve_host(lookup, host(url)).await;
    for machine in machines {
        let member_addresses = resolve_host(lookup, &machine).await;
        if member_addresses
            .iter()
            .any(|address| requested.contains(address))
        {
            return true;
        }
    }
    false
}

pub(super) fn host(url: &Url) -> &str {
    url.host_str().unwrap_or_default().trim_matches(['[', ']'])
}

/// The host names and IP addresses of the members whose mesh port is the URL's port.
fn machines(members: &Members, url: &Url) -> Vec<String> {
    let port = format!("/tcp/{}", url.port_or_known_default().unwrap_or_default());
    let members = members();
    let addresses = members.all_nodes().flat_map(|member| &member.addresses);
    // Such as /ip4/192.0.2.1/tcp/4001 and /dns/node-1.example/tcp/4001.
    let machines = addresses.filter_map(|address| address.strip_suffix(&port)?.rsplit('/').next());
    machines.map(str::to_owned).collect()
}

/// The addresses of a machine; none when its name cannot be resolved.
pub(super) async fn resolve_host(lookup: Lookup, machine: &str) -> Vec<IpAddr> {
    match machine.parse() {
        Ok(address) => vec![address],
        Err(_) => lookup(machine.to_owned()).await.unwrap_or_default(),
    }
}
