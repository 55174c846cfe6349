//! Settings for outgoing requests: addresses that functions may reach besides the public Internet, and push
//! services for namespaces that have none of their own.

use orama_actors::outbound::AllowRule;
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
    if let Some((found, values)) = cluster::list(layers, "egress_allow")? {
        for value in values {
            let rule = value.parse::<AllowRule>();
            rules.push(rule.map_err(|problem| ConfigError::Value {
                origin: found.origin.clone(),
                problem: format!("{value:?} {problem}"),
            })?);
        }
    }
    Ok(rules)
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
