//! Decides which CLIs work with which nodes. CLIs are upgraded last, so a CLI works with the nodes of its own minor
//! release and of the next.

use crate::topology::Release;

const PRODUCT: &str = "orama-cli/";
const MAINTENANCE: &str = " (maintenance)";

/// A CLI, as its user agent describes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CliVersion<'a> {
    pub version: &'a str,
    /// Whether its command is needed during a rolling upgrade, and so also works with the previous minor release.
    pub is_maintenance: bool,
}

/// Why a CLI must not use a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum VersionMismatch {
    #[error("this CLI ({cli}) is too old for the node ({node}): install the CLI of release {node}")]
    CliTooOld { cli: Release, node: Release },
    #[error(
        "the node ({node}) is older than this CLI ({cli}): upgrade all nodes first, or use the CLI of release {node}"
    )]
    NodeTooOld { cli: Release, node: Release },
}

impl<'a> CliVersion<'a> {
    /// `None` for any other client.
    pub fn from_user_agent(agent: &'a str) -> Option<Self> {
        let rest = agent.strip_prefix(PRODUCT)?;
        let version = rest.strip_suffix(MAINTENANCE);
        Some(Self {
            version: version.unwrap_or(rest),
            is_maintenance: version.is_some(),
        })
    }

    pub fn user_agent(self) -> String {
        let comment = if self.is_maintenance { MAINTENANCE } else { "" };
        format!("{PRODUCT}{}{comment}", self.version)
    }

    /// Checks this CLI against a node. A custom build's version without three numbers always passes.
    pub fn check(self, node_version: &str) -> Result<(), VersionMismatch> {
        let (Some(cli), Some(node)) = (Release::parse(self.version), Release::parse(node_version))
        else {
            return Ok(());
        };
        let Release(major, minor, _) = cli;
        let oldest_minor = minor.saturating_sub(self.is_maintenance.into());
        if cli < Release::OLDEST || node >= Release(major, minor.saturating_add(2), 0) {
            Err(VersionMismatch::CliTooOld { cli, node })
        } else if node < Release(major, oldest_minor, 0).max(Release::OLDEST) {
            Err(VersionMismatch::NodeTooOld { cli, node })
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cli_works_with_its_own_minor_release_and_the_next() {
        for (agent, node, expected) in [
            ("0.4.0", "0.4.0", "works"),
            ("0.4.7", "0.4.1", "works"),
            ("0.4.0-rc.1", "0.5.9+local", "works"),
            ("0.3.23", "0.4.5", "works"),
            ("custom", "0.4.0", "works"),
            ("0.4.0", "custom", "works"),
            ("0.3.22", "0.4.0", "old CLI"),
            ("0.3.23", "0.5.0", "old CLI"),
            ("0.4.0", "1.0.0", "old CLI"),
            ("0.4.0", "0.3.23", "old node"),
            ("0.5.0", "0.4.9", "old node"),
            ("0.18446744073709551615.0", "0.4.0", "old node"),
            ("0.4.0 (maintenance)", "0.3.23", "works"),
            ("0.5.0 (maintenance)", "0.4.0", "works"),
            ("0.4.0 (maintenance)", "0.3.22", "old node"),
            ("0.6.0 (maintenance)", "0.4.0", "old node"),
            ("0.4.0 (maintenance)", "0.6.0", "old CLI"),
        ] {
            let agent = format!("orama-cli/{agent}");
            let cli = CliVersion::from_user_agent(&agent).unwrap();
            assert_eq!(cli.user_agent(), agent);
            let outcome = match cli.check(node) {
                Ok(()) => "works",
                Err(VersionMismatch::CliTooOld { .. }) => "old CLI",
                Err(VersionMismatch::NodeTooOld { .. }) => "old node",
            };
            assert_eq!(outcome, expected, "{agent} with {node}");
        }
    }

    #[test]
    fn other_clients_are_not_the_cli() {
        for agent in ["", "curl/8.5.0", "Go-http-client/1.1", "orama/0.2.0"] {
            assert_eq!(CliVersion::from_user_agent(agent), None, "{agent}");
        }
    }
}
