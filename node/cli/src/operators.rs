//! `orama operator …`: creates, lists and revokes named operators.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Subcommand;
use orama_proto::Timestamp;
use orama_proto::api::operators::{
    CreateOperatorRequest, CreateOperatorResponse, OperatorList, check_name,
};
use orama_proto::credentials::OperatorScope;

use super::App;
use super::admin::{admin_client, print_confirmation};
use super::args::lifetime;
use super::error::{CliError, Result};
use super::output::short_time;
use super::prompt;
use super::table::Table;

const PATH: [&str; 2] = ["admin", "operators"];

/// `orama operator …`
#[derive(Debug, Subcommand)]
pub enum OperatorCommand {
    /// Create an operator and print its token, which is used in place of the admin token
    Create {
        /// Up to 64 lower-case letters, digits, hyphens, dots and @
        name: String,
        /// Comma-separated scopes: admin (full access), read (no tenant's data), backup (reads all data and secrets)
        #[arg(long = "scope", value_name = "SCOPE", required = true)]
        #[arg(value_delimiter = ',', value_parser = scope)]
        scopes: Vec<OperatorScope>,
        /// Token lifetime, such as 90d [default: no expiry]
        #[arg(long, value_name = "TIME", value_parser = lifetime)]
        expires_in: Option<Duration>,
    },
    /// List the operators; their tokens are never shown
    #[command(visible_alias = "ls")]
    List {
        /// Only those that this operator created; `operator` is the admin token
        #[arg(long, value_name = "ACTOR")]
        created_by: Option<String>,
        /// Only those created since this time: 12h (ago), 2026-01-31 or 2026-01-31T18:00:00Z
        #[arg(long, value_name = "TIME")]
        since: Option<String>,
    },
    /// Revoke an operator; the API keys and operators that it created stay valid
    Revoke {
        /// The name, from `orama operator list`
        name: String,
        /// Skip the confirmation prompt
        #[arg(long, short)]
        force: bool,
    },
}

fn scope(text: &str) -> Result<OperatorScope, String> {
    let known = OperatorScope::join(&OperatorScope::ALL, ", ");
    OperatorScope::parse(text).ok_or(format!("expected one of {known}"))
}

pub async fn run(app: &mut App, command: OperatorCommand) -> Result<()> {
    if app.global.namespace.is_some() {
        return Err(CliError::Usage(
            "operators belong to the whole cluster; remove --namespace".into(),
        ));
    }
    match command {
        OperatorCommand::Create {
            name,
            scopes,
            expires_in,
        } => {
            let request = CreateOperatorRequest {
                name,
                scopes,
                expires_in: expires_in.map(|ttl| ttl.as_secs()),
            };
            create(app, &request).await
        }
        OperatorCommand::List { created_by, since } => {
            list(app, created_by.as_deref(), since.as_deref()).await
        }
        OperatorCommand::Revoke { name, force } => revoke(app, &name, force).await,
    }
}

async fn create(app: &mut App, request: &CreateOperatorRequest) -> Result<()> {
    check_name(&request.name).map_err(|error| CliError::Usage(error.message))?;
    let (_, client) = admin_client(app)?;
    let response = client.post(&PATH, request).await?;
    let created: CreateOperatorResponse = response.parse()?;
    let text = format!(
        "Operator {:?} created.\nToken (shown only now): {}",
        created.operator.name, created.token
    );
    app.out.body_or_line(&response, text)
}

async fn list(app: &mut App, created_by: Option<&str>, since: Option<&str>) -> Result<()> {
    let (_, client) = admin_client(app)?;
    let mut query = Vec::new();
    query.extend(created_by.map(|actor| ("created_by", actor)));
    query.extend(since.map(|time| ("since", time)));
    let response = client.get(&PATH, &query).await?;
    app.out.response(&response, |out, list: OperatorList| {
        let mut table = Table::new(&[
            "NAME",
            "SCOPES",
            "TOKEN",
            "CREATED",
            "CREATED BY",
            "EXPIRES",
        ]);
        for operator in list.operators {
            let expires = match operator.expires_at {
                Some(at) if at <= Timestamp::now() => format!("{} (expired)", short_time(at)),
                Some(at) => short_time(at),
                None => "-".to_owned(),
            };
            table.row([
                operator.name,
                OperatorScope::join(&operator.scopes, ","),
                format!("op_…{}", operator.last_chars),
                short_time(operator.created_at),
                operator.created_by,
                expires,
            ]);
        }
        let empty = if query.is_empty() {
            "No operators."
        } else {
            "No operators match."
        };
        out.table(&table, empty)
    })?;
    if created_by.is_some() && response.parse::<OperatorList>()?.operators.is_empty() {
        let all: OperatorList = client.get(&PATH, &[]).await?.parse()?;
        let creators = all.operators.into_iter().map(|it| it.created_by);
        warn_of_no_match(app, creators);
    }
    Ok(())
}

/// Names the creators that exist, because a mistyped `--created-by` would otherwise look like an all-clear.
pub(super) fn warn_of_no_match(app: &mut App, creators: impl Iterator<Item = String>) {
    let creators: BTreeSet<String> = creators.collect();
    if creators.is_empty() {
        return;
    }
    let names = Vec::from_iter(creators).join(", ");
    app.out.warn(format_args!(
        "nothing of this creator matches; the creators that exist are: {names}"
    ));
}

async fn revoke(app: &mut App, name: &str, force: bool) -> Result<()> {
    // This also keeps a token that was given by mistake out of the URL.
    check_name(name).map_err(|error| CliError::Usage(error.message))?;
    let (_, client) = admin_client(app)?;
    prompt::confirm(app, force, &format!("Revoke operator {name:?}?")).await?;
    let response = client.delete(&["admin", "operators", name]).await?;
    print_confirmation(app, &response, format!("Operator {name:?} revoked."))?;
    app.out.progress(format_args!(
        "What it created stays valid. To review that, run `orama operator list` and `orama key list --all` with \
         `--created-by operator:{name}`."
    ));
    Ok(())
}
