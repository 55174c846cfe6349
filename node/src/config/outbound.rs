//! Settings for outgoing requests: addresses that functions may reach besides the public Internet, the proxy, and
//! push services for namespaces that have none of their own.

use std::str::FromStr;

use orama_actors::outbound::{AllowRule, Proxy};
use orama_actors::push::{Credential, PushDefaults};

use super::layers::Layers;
use super::{ConfigError, Environment, Mode, cluster, secrets};

/// The networks and hosts that are allowed. In development this includes loopback, since functions are often tested
/// against local services.
pub(super) fn egress_allow(layers: &Layers<'_>, mode: Mode) -> Result<Vec<AllowRule>, ConfigError> {
    let mut rules = match mode {
        Mode::Dev => AllowRule::loopback().into(),
        Mode::Node => Vec::new(),
    };
    rules.extend(destinations::<AllowRule>(layers, "egress_allow")?);
    Ok(rules)
}

fn destinations<T: FromStr<Err = &'static str>>(
    layers: &Layers<'_>,
    name: &str,
) -> Result<Vec<T>, ConfigError> {
    let Some((found, values)) = cluster::list(layers, name)? else {
        return Ok(Vec::new());
    };
    let parse = |value: &String| {
        value.parse().map_err(|problem| ConfigError::Value {
            origin: found.origin.clone(),
            problem: format!("{value:?} {problem}"),
        })
    };
    values.iter().map(parse).collect()
}

pub(super) fn proxy(
    layers: &Layers<'_>,
    environment: Environment<'_>,
) -> Result<Option<Proxy>, ConfigError> {
    let exceptions = destinations(layers, "egress_no_proxy")?;
    let Some(found) = layers.find("egress_proxy") else {
        return Ok(None);
    };
    let secret = secrets::find(
        layers,
        environment,
        "ORAMA_EGRESS_PROXY_AUTH",
        "egress_proxy_auth_file",
    )?;
    let credentials = secret.as_ref().map(|secret| secret.expose().trim());
    Proxy::new(&found.text, credentials, exceptions)
        .map(Some)
        .map_err(|problem| ConfigError::Value {
            origin: found.origin,
            problem: problem.to_string(),
        })
}

pub(super) fn tcp_ports(layers: &Layers<'_>) -> Result<Vec<u16>, ConfigError> {
    let Some((found, values)) = cluster::list(layers, "egress_tcp_ports")? else {
        return Ok(Vec::new());
    };
    let ports: Result<_, _> = values.iter().map(|port| port.parse::<u16>()).collect();
    ports.map_err(|_| found.invalid("must be port numbers such as 5432,6379"))
}

/// The operator's push services.
pub(super) fn push(
    layers: &Layers<'_>,
    environment: Environment<'_>,
) -> Result<PushDefaults, ConfigError> {
    let token = |variable, file| {
        let found = secrets::find(layers, environment, variable, file)?;
        let token = found.map(|secret| Credential::new(secret.expose().clone()));
        Ok::<_, ConfigError>(token.unwrap_or_default())
    };
    Ok(PushDefaults {
        ntfy_url: url(layers, "push_ntfy_url")?,
        ntfy_token: token("ORAMA_PUSH_NTFY_TOKEN", "push_ntfy_token_file")?,
        expo_token: token("ORAMA_PUSH_EXPO_TOKEN", "push_expo_token_file")?,
        expo_url: url(layers, "push_expo_url")?,
        receipt_delay: None,
    })
}

fn url(layers: &Layers<'_>, name: &str) -> Result<Option<String>, ConfigError> {
    let Some(found) = layers.find(name) else {
        return Ok(None);
    };
    match reqwest::Url::parse(&found.text) {
        Ok(url) if ["http", "https"].contains(&url.scheme()) => Ok(Some(found.text)),
        _ => Err(found.invalid("must be a URL that begins with http:// or https://")),
    }
}
