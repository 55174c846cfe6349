//! Which commands change the data of a namespace. They name the namespace before they start.

use super::{
    AuthCommand, Command, DbCommand, DeadLettersCommand, FunctionCommand, KeyCommand,
    PubsubCommand, SecretsCommand, TriggersCommand,
};
use crate::auth_providers::{IssuersCommand, WalletsCommand};
use crate::cache::CacheCommand;
use crate::durable_objects::DurableObjectCommand;
use crate::kv_and_r2::ObjectCommand;
use crate::push::{ConfigCommand, PushCommand};
use crate::storage::StorageCommand;
use crate::workflow::WorkflowCommand;

impl Command {
    /// Whether the command may change a namespace that its arguments need not name. Most groups list their other
    /// subcommands, so that a new one counts as a change.
    pub fn changes_data(&self) -> bool {
        match self {
            Self::Deploy(_) | Self::Push(PushCommand::Send(_)) => true,
            Self::Function(command) => command.changes_data(),
            Self::Secrets(command) => !matches!(command, SecretsCommand::List { .. }),
            Self::Db(command) => !matches!(
                command,
                DbCommand::Query { .. }
                    | DbCommand::Slow { .. }
                    | DbCommand::Export { .. }
                    | DbCommand::History { .. }
                    | DbCommand::Copy(_)
            ),
            Self::Cache(command) => {
                !matches!(command, CacheCommand::Get(_) | CacheCommand::Scan { .. })
            }
            Self::Kv(command) | Self::R2(command) => {
                !matches!(command, ObjectCommand::Get(_) | ObjectCommand::List { .. })
            }
            Self::DurableObject(command) => !matches!(
                command,
                DurableObjectCommand::List { .. }
                    | DurableObjectCommand::Keys { .. }
                    | DurableObjectCommand::Export { .. }
            ),
            Self::Storage(command) => !matches!(
                command,
                StorageCommand::Get { .. }
                    | StorageCommand::Url { .. }
                    | StorageCommand::List
                    | StorageCommand::Status { .. }
            ),
            Self::Workflow(command) => !matches!(
                command,
                WorkflowCommand::List { .. } | WorkflowCommand::Show { .. }
            ),
            Self::Pubsub(command) => !matches!(
                command,
                PubsubCommand::Subscribe { .. } | PubsubCommand::Allowed
            ),
            Self::Push(PushCommand::Config(command)) => !matches!(command, ConfigCommand::Get),
            Self::Auth(AuthCommand::Wallets(command)) => !matches!(command, WalletsCommand::Status),
            Self::Auth(AuthCommand::Issuers(command)) => !matches!(command, IssuersCommand::List),
            Self::Auth(AuthCommand::RevokeTokens { .. }) | Self::Key(KeyCommand::Create(_)) => true,
            // A key's value names its own namespace, and an operator's login does not limit the search for a leaked id.
            Self::Key(KeyCommand::Revoke(args)) => !args.stdin && !args.leaked,
            _ => false,
        }
    }
}

impl FunctionCommand {
    fn changes_data(&self) -> bool {
        match self {
            Self::Init { .. }
            | Self::InitTests(_)
            | Self::VitestPlugin(_)
            | Self::TestHost
            | Self::Build(_)
            | Self::List
            | Self::Get { .. }
            | Self::Download { .. }
            | Self::Logs(_)
            | Self::Versions { .. }
            | Self::Canary { percent: None, .. }
            | Self::Result { delete: false, .. }
            | Self::Secrets(SecretsCommand::List { .. })
            | Self::Triggers(TriggersCommand::List { .. }) => false,
            Self::DeadLetters(command) => !matches!(
                command,
                DeadLettersCommand::List { .. } | DeadLettersCommand::Show { .. }
            ),
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::args::Cli;

    #[test]
    fn revoking_all_tokens_or_urls_announces_the_namespace() {
        for words in [
            ["orama", "auth", "revoke-tokens"],
            ["orama", "storage", "revoke-urls"],
        ] {
            assert!(Cli::try_parse_from(words).unwrap().command.changes_data());
        }
    }
}
