//! The settings of a node that belongs to a cluster: where it listens, where it looks for members, and the
//! cluster secret.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use orama_cluster::mesh::ClusterSecrets;
use orama_cluster::{LinkOptions, Seed};

use super::layers::{FoundValue, Layers};
use super::settings::has_ipv6;
use super::{CLUSTER_SECRET, ConfigError, Environment, secrets};

/// The maximum number of values of a repeatable setting. It equals the limit on a member's addresses.
const LIST_MAX: usize = 16;

/// The mesh's settings; `None` without a cluster secret.
///
/// # Errors
/// See [`ConfigError`]. Mesh settings are rejected if no cluster secret is set.
pub(super) fn links(
    layers: &Layers<'_>,
    environment: Environment<'_>,
    expected_nodes: u32,
) -> Result<Option<LinkOptions>, ConfigError> {
    let secret = secrets::find(layers, environment, CLUSTER_SECRET, "cluster_secret_file")?;
    let join = seeds(layers)?;
    if let Some(found) = layers.find("bootstrap_expect")
        && expected_nodes == 0
        && join.is_empty()
    {
        return Err(
            found.invalid("must be at least 1 without --join, or there would be no cluster")
        );
    }
    let default_listen = || Vec::from_iter(layers.value("mesh_listen"));
    let mut listen = addresses(layers, "mesh_listen", false)?.unwrap_or_else(default_listen);
    // Drops the IPv6 wildcard on machines without IPv6, because the Helm chart always lists both address families.
    if listen.len() > 1 && !has_ipv6() {
        listen.retain(|address| !address.starts_with("/ip6/::/"));
    }
    let advertise = addresses(layers, "mesh_advertise", true)?.unwrap_or_default();
    let Some(secret) = secret else {
        let mesh_setting = ["join", "bootstrap_expect", "mesh_listen", "mesh_advertise"]
            .into_iter()
            .filter(|name| *name != "bootstrap_expect" || expected_nodes > 1)
            .find_map(|name| layers.find(name));
        return match mesh_setting {
            Some(found) => Err(ConfigError::NeedsClusterSecret {
                origin: found.origin,
            }),
            None => Ok(None),
        };
    };
    let secrets = ClusterSecrets::parse(secret.expose()).map_err(|problem| ConfigError::Value {
        origin: CLUSTER_SECRET.into(),
        problem,
    })?;
    Ok(Some(LinkOptions {
        listen,
        advertise,
        secrets,
        join,
        bootstrap_expect: expected_nodes,
    }))
}

/// Checks that a worker has a cluster to join, because it cannot form one.
pub(super) fn check_worker(
    layers: &Layers<'_>,
    environment: Environment<'_>,
) -> Result<(), ConfigError> {
    let found = layers.find_or_default("worker");
    if secrets::find(layers, environment, CLUSTER_SECRET, "cluster_secret_file")?.is_none() {
        return Err(ConfigError::NeedsClusterSecret {
            origin: found.origin,
        });
    }
    if layers.find("join").is_none() {
        return Err(found.invalid("needs --join: a worker can only join an existing cluster"));
    }
    Ok(())
}

/// Splits a repeatable setting into its values. All sources provide them as comma-separated text.
pub(super) fn list(
    layers: &Layers<'_>,
    name: &str,
) -> Result<Option<(FoundValue, Vec<String>)>, ConfigError> {
    let Some(found) = layers.find(name) else {
        return Ok(None);
    };
    let values: Vec<String> = found
        .text
        .split(',')
        .map(str::trim)
        .filter(|value| !value.is_empty())
        .map(str::to_owned)
        .collect();
    match values.len() {
        0 => Err(found.invalid("must not be empty")),
        1..=LIST_MAX => Ok(Some((found, values))),
        _ => Err(found.invalid(&format!("must have at most {LIST_MAX} values"))),
    }
}

fn seeds(layers: &Layers<'_>) -> Result<Vec<Seed>, ConfigError> {
    let Some((found, values)) = list(layers, "join")? else {
        return Ok(Vec::new());
    };
    let parse = |value: &String| {
        Seed::from_str(value).map_err(|problem| ConfigError::Value {
            origin: found.origin.clone(),
            // The message already includes the value.
            problem,
        })
    };
    values.iter().map(parse).collect()
}

fn addresses(
    layers: &Layers<'_>,
    name: &str,
    is_advertised: bool,
) -> Result<Option<Vec<String>>, ConfigError> {
    let Some((found, values)) = list(layers, name)? else {
        return Ok(None);
    };
    match values.iter().find(|v| !is_address(v, is_advertised)) {
        None => Ok(Some(values)),
        Some(_) if is_advertised => Err(found.invalid(
            "must be multiaddresses that peers can reach, such as /ip4/10.0.0.1/tcp/4001 or /dns4/node-1/tcp/4001",
        )),
        Some(_) => Err(found.invalid("must be multiaddresses such as /ip4/0.0.0.0/tcp/4001")),
    }
}

/// Whether a text is `/ip4|ip6|dns…/HOST/tcp/PORT`. An advertised address may use a DNS name, but not a wildcard
/// address or port 0.
fn is_address(text: &str, is_advertised: bool) -> bool {
    let parts: Vec<&str> = text.split('/').collect();
    let ["", kind, host, "tcp", port] = parts[..] else {
        return false;
    };
    let is_valid_host = match kind {
        "ip4" => host
            .parse()
            .is_ok_and(|ip: Ipv4Addr| !is_advertised || !ip.is_unspecified()),
        "ip6" => host
            .parse()
            .is_ok_and(|ip: Ipv6Addr| !is_advertised || !ip.is_unspecified()),
        "dns" | "dns4" | "dns6" => is_advertised && !host.is_empty(),
        _ => false,
    };
    is_valid_host
        && port
            .parse()
            .is_ok_and(|port: u16| !is_advertised || port != 0)
}
