//! The settings of a node that belongs to a cluster: where it listens, where it looks for members, and the
//! cluster secret.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::str::FromStr;
use std::time::Duration;

use orama_cluster::mesh::ClusterSecrets;
use orama_cluster::{HEARTBEAT_DEFAULT, HEARTBEAT_MAX, LinkOptions, Seed};
use orama_proto::quantities::parse_duration;
use orama_proto::topology::Location;

use super::layers::{FoundValue, Layers};
use super::settings::{Mode, has_ipv6, number};
use super::{CLUSTER_SECRET, ConfigError, Environment, secrets};

/// The maximum number of values of a repeatable setting. A member cannot have more addresses either.
const LIST_MAX: usize = 16;
/// The maximum number of nodes that a new cluster may wait for.
const EXPECT_MAX: usize = 64;
/// The longest name of a zone or a machine, which is the longest name in DNS.
const LOCATION_MAX_BYTES: usize = 253;

/// The mesh's settings; `None` without a cluster secret.
///
/// # Errors
/// See [`ConfigError`]; every setting here but the secret itself needs the secret.
pub(super) fn links(
    layers: &Layers<'_>,
    environment: Environment<'_>,
    mode: Mode,
) -> Result<Option<LinkOptions>, ConfigError> {
    let secret = secrets::find(layers, environment, CLUSTER_SECRET, "cluster_secret_file")?;
    let join = seeds(layers)?;
    let default_expect = usize::from(join.is_empty());
    let expect = number(layers, "bootstrap_expect", default_expect, 0, EXPECT_MAX)?;
    if let Some(found) = layers.find("bootstrap_expect")
        && expect == 0
        && join.is_empty()
    {
        return Err(
            found.invalid("must be at least 1 without --join, or there would be no cluster")
        );
    }
    let default_listen = match mode {
        Mode::Node => "/ip4/0.0.0.0/tcp/4001",
        Mode::Dev => "/ip4/127.0.0.1/tcp/4001",
    };
    let mut listen =
        addresses(layers, "mesh_listen", false)?.unwrap_or_else(|| vec![default_listen.to_owned()]);
    // The Helm chart lists both address families, even on machines without IPv6.
    if listen.len() > 1 && !has_ipv6() {
        listen.retain(|address| !address.starts_with("/ip6/::/"));
    }
    let advertise = addresses(layers, "mesh_advertise", true)?.unwrap_or_default();
    let Some(secret) = secret else {
        let unusable = ["join", "bootstrap_expect", "mesh_listen", "mesh_advertise"]
            .into_iter()
            .filter(|name| *name != "bootstrap_expect" || expect > 1)
            .find_map(|name| layers.find(name));
        return match unusable {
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
        // The value is at most 64, so the cast is lossless.
        bootstrap_expect: expect as u32,
    }))
}

/// The node's zone and machine.
pub(super) fn location(layers: &Layers<'_>) -> Result<Location, ConfigError> {
    let is_name = |text: &str| {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
        (1..=LOCATION_MAX_BYTES).contains(&text.len()) && text.bytes().all(is_plain)
    };
    let name = |setting| match layers.find(setting) {
        Some(found) if !is_name(&found.text) => Err(found.invalid(&format!(
            "must have 1 to {LOCATION_MAX_BYTES} letters, digits, dots, hyphens and underscores"
        ))),
        found => Ok(found.map(|found| found.text)),
    };
    Ok(Location {
        zone: name("zone")?,
        machine: name("machine")?,
    })
}

/// Whether the node is a worker.
///
/// # Errors
/// See [`ConfigError`]; a worker needs a cluster to join, and forms none.
pub(super) fn worker(
    layers: &Layers<'_>,
    environment: Environment<'_>,
) -> Result<bool, ConfigError> {
    let Some(found) = layers.find("worker") else {
        return Ok(false);
    };
    if !super::settings::switch(layers, "worker", false)? {
        return Ok(false);
    }
    if secrets::find(layers, environment, CLUSTER_SECRET, "cluster_secret_file")?.is_none() {
        return Err(ConfigError::NeedsClusterSecret {
            origin: found.origin,
        });
    }
    if layers.find("join").is_none() {
        return Err(found.invalid("needs --join: a worker can only join an existing cluster"));
    }
    Ok(true)
}

/// The values of a repeatable setting. Commas separate them wherever it comes from.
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
    names_allowed: bool,
) -> Result<Option<Vec<String>>, ConfigError> {
    let Some((found, values)) = list(layers, name)? else {
        return Ok(None);
    };
    match values.iter().find(|v| !is_address(v, names_allowed)) {
        None => Ok(Some(values)),
        Some(_) if names_allowed => Err(found.invalid(
            "must be multiaddresses that peers can reach, such as /ip4/10.0.0.1/tcp/4001 or /dns4/node-1/tcp/4001",
        )),
        Some(_) => Err(found.invalid("must be multiaddresses such as /ip4/0.0.0.0/tcp/4001")),
    }
}

/// Whether a text is `/ip4|ip6|dns…/HOST/tcp/PORT`. An advertised address may use a DNS name, but not a wildcard
/// address or port 0.
fn is_address(text: &str, advertised: bool) -> bool {
    let parts: Vec<&str> = text.split('/').collect();
    let ["", kind, host, "tcp", port] = parts[..] else {
        return false;
    };
    let is_valid_host = match kind {
        "ip4" => host
            .parse()
            .is_ok_and(|ip: Ipv4Addr| !advertised || !ip.is_unspecified()),
        "ip6" => host
            .parse()
            .is_ok_and(|ip: Ipv6Addr| !advertised || !ip.is_unspecified()),
        "dns" | "dns4" | "dns6" => advertised && !host.is_empty(),
        _ => false,
    };
    is_valid_host && port.parse().is_ok_and(|port: u16| !advertised || port != 0)
}

pub(super) fn raft_heartbeat(layers: &Layers<'_>) -> Result<Duration, ConfigError> {
    let Some(found) = layers.find("raft_heartbeat") else {
        return Ok(HEARTBEAT_DEFAULT);
    };
    parse_duration(&found.text)
        .filter(|time| (HEARTBEAT_DEFAULT..=HEARTBEAT_MAX).contains(time))
        .ok_or_else(|| found.invalid("must be a duration from 150ms to 750ms"))
}

pub(super) fn max_credential_staleness(
    layers: &Layers<'_>,
) -> Result<Option<Duration>, ConfigError> {
    let found = layers.find("max_credential_staleness");
    let Some(found) = found.filter(|found| found.text != "off") else {
        return Ok(None);
    };
    // A shorter time would reject requests during an ordinary election.
    parse_duration(&found.text)
        .filter(|time| (5..=24 * 3600).contains(&time.as_secs()))
        .map(Some)
        .ok_or_else(|| found.invalid("must be off, or a duration from 5s to 24h such as 1m"))
}
