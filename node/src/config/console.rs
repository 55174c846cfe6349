//! The settings of the web console's port.

use orama_proto::node_settings::domain_name;

use super::ConfigError;
use super::layers::Layers;
use super::settings::address;
use crate::gateway::ConsoleOptions;

/// `None` if the console is off.
pub(super) fn options(layers: &Layers<'_>) -> Result<Option<ConsoleOptions>, ConfigError> {
    let mut hosts = Vec::new();
    if let Some(found) = layers.find("console_hosts") {
        let invalid =
            || found.invalid("must be host names without a port, such as console.example.com");
        for name in found.text.split(',').filter(|name| !name.trim().is_empty()) {
            hosts.push(domain_name(name).ok_or_else(invalid)?);
        }
    }
    if layers.find_or_default("console_addr").text == "off" {
        return Ok(None);
    }
    Ok(Some(ConsoleOptions {
        addr: address(layers, "console_addr")?,
        may_change_port: !layers.is_set("console_addr"),
        hosts,
    }))
}
