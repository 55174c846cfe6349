//! `orama key …`: API keys, and the cluster's own keys.

mod api_keys;
mod data_keys;

use clap::Subcommand;
use orama_proto::api::MasterKeyStatus;

use super::App;
use super::admin::admin_client;
use super::client::Response;
use super::error::{CliError, Result};
use super::signing;
use super::table::Table;

/// `orama key …`
#[derive(Debug, Subcommand)]
pub enum KeyCommand {
    /// Create an API key for a namespace and print it
    ///
    /// Without the admin token, this needs an API key with the scope `keys`. The new key is then its child: it has no
    /// more scopes, expires no later, and is revoked with it.
    Create(api_keys::CreateArgs),
    /// List API keys; the keys themselves are never shown
    #[command(visible_alias = "ls")]
    List(api_keys::ListArgs),
    /// Revoke API keys, with the keys that they created
    Revoke(api_keys::RevokeArgs),
    /// Re-wrap every data key under the node's active master key
    RotateMaster,
    /// Replace the data keys that encrypt secrets: of all namespaces, or of the one in --namespace
    ///
    /// Secrets stay available meanwhile. Repeat the command if it is interrupted.
    RotateData,
    /// Show which master keys are still in use, and the age of the data keys
    MasterStatus,
    /// Replace the keys that sign tokens and file URLs, for the whole cluster
    ///
    /// What the earlier keys signed works until they retire, including URLs without an expiry. API keys are not
    /// affected.
    RotateSigning(signing::RotateArgs),
    /// Show the keys that sign and verify tokens and file URLs
    SigningStatus,
}

impl KeyCommand {
    /// Why the command takes no `--namespace`, if it takes none.
    fn namespace_error(&self) -> Option<&'static str> {
        match self {
            Self::Create(_) | Self::List(_) | Self::Revoke(_) | Self::RotateData => None,
            Self::RotateSigning(_) => Some(
                "signing keys belong to the whole cluster, and nothing was rotated; remove --namespace, or run \
                 `orama auth revoke-tokens` and `orama storage revoke-urls` for one namespace",
            ),
            Self::SigningStatus => {
                Some("signing keys belong to the whole cluster; remove --namespace")
            }
            Self::RotateMaster | Self::MasterStatus => {
                Some("the master key belongs to the whole cluster; remove --namespace")
            }
        }
    }
}

pub async fn run(app: &mut App, command: KeyCommand) -> Result<()> {
    if app.global.namespace.is_some()
        && let Some(message) = command.namespace_error()
    {
        return Err(CliError::Usage(message.into()));
    }
    match command {
        KeyCommand::Create(args) => api_keys::create(app, args).await,
        KeyCommand::List(args) => api_keys::list(app, args).await,
        KeyCommand::Revoke(args) => api_keys::revoke(app, args).await,
        KeyCommand::RotateMaster => {
            let (_, client) = admin_client(app)?;
            app.out
                .progress("Re-wrapping data keys under the active master key...");
            let path = ["admin", "master-key", "rotate"];
            let body = serde_json::json!({});
            let response = client.post(&path, &body).await?;
            print_master_keys(app, &response, true)
        }
        KeyCommand::RotateData => data_keys::rotate(app).await,
        KeyCommand::RotateSigning(args) => signing::rotate(app, args).await,
        KeyCommand::SigningStatus => signing::status(app).await,
        KeyCommand::MasterStatus => {
            let (_, client) = admin_client(app)?;
            let response = client.get(&["admin", "master-key"], &[]).await?;
            print_master_keys(app, &response, false)
        }
    }
}

fn print_master_keys(app: &mut App, response: &Response, rotated: bool) -> Result<()> {
    app.out.response(response, |out, status: MasterKeyStatus| {
        if rotated {
            out.line(format!("Re-wrapped {} key(s).", status.rewrapped))?;
        }
        if rotated && status.rewrapped == 0 {
            out.line(format!(
                "Nothing changed: the active master key, {:?}, already wraps every key. The first key in \
                 ORAMA_MASTER_KEY is the one that wraps. For a new key, put it first and restart every node.",
                status.active
            ))?;
        }
        out.line(format!("Active master key: {}", status.active))?;
        if !status.unconfirmed_nodes.is_empty() {
            out.warn(format_args!(
                "could not ask {} for this key: a node without it cannot read secrets, and does not start",
                status.unconfirmed_nodes.join(", ")
            ));
        }
        if !status.nodes_without_key.is_empty() {
            out.warn(format_args!(
                "the active master key is missing on {}: add it there and restart",
                status.nodes_without_key.join(", ")
            ));
        }
        data_keys::print_status(out, &status)?;
        let mut table = Table::new(&["MASTER KEY", "WRAPS", "STATE"]);
        for (id, wraps) in &status.wrapped_by {
            let state = if *id == status.active {
                "active"
            } else if *wraps > 0 {
                "still needed"
            } else {
                "may be removed"
            };
            table.row([id.clone(), wraps.to_string(), state.to_owned()]);
        }
        out.table(&table, "Nothing is wrapped yet.")
    })
}

#[cfg(test)]
mod tests {
    use crate::harness::run_mocked;

    #[tokio::test]
    async fn a_premature_rotation_says_which_master_key_wraps() {
        let status =
            r#"{"active":"old","wrapped_by":{"old":2},"rewrapped":0,"unfinished_rotations":[]}"#;
        let outcome = run_mocked(&["key", "rotate-master"], vec![(200, status)]).await;
        outcome.result.unwrap();
        for words in [
            "Nothing changed",
            "\"old\"",
            "first key in ORAMA_MASTER_KEY",
        ] {
            assert!(outcome.out.contains(words), "{}", outcome.out);
        }
    }

    #[tokio::test]
    async fn commands_for_the_whole_cluster_reject_a_namespace() {
        for command in [
            "rotate-signing",
            "signing-status",
            "rotate-master",
            "master-status",
        ] {
            let outcome = run_mocked(&["key", command, "--namespace", "shop"], vec![]).await;
            let message = outcome.result.unwrap_err().to_string();
            assert!(message.contains("whole cluster"), "{command}: {message}");
        }
    }
}
