//! The settings of the web console's port.

use super::layers::Layers;
use super::settings::{address, domain_name};
use super::{ConfigError, Mode};
use crate::gateway::ConsoleOptions;

const DEV_ADDR: &str = "127.0.0.1:6100";

/// `None` if the console is off.
pub(super) fn options(
    layers: &Layers<'_>,
    mode: Mode,
) -> Result<Option<ConsoleOptions>, ConfigError> {
    let mut hosts = Vec::new();
    if let Some(found) = layers.find("console_hosts") {
        let invalid =
            || found.invalid("must be host names without a port, such as console.example.com");
        for name in found.text.split(',').filter(|name| !name.trim().is_empty()) {
            hosts.push(domain_name(name).ok_or_else(invalid)?);
        }
    }
    let given = layers.find("console_addr");
    if given
        .as_ref()
        .map_or(mode == Mode::Node, |it| it.text == "off")
    {
        return Ok(None);
    }
    Ok(Some(ConsoleOptions {
        addr: address(layers, "console_addr", DEV_ADDR)?,
        may_change_port: given.is_none(),
        hosts,
    }))
}
