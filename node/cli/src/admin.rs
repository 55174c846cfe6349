//! `orama namespace …`, and the clients of admin commands.

use orama_proto::Namespace;
use orama_proto::Scope;
use orama_proto::api::{CreateNamespaceRequest, CreateNamespaceResponse, Message, NamespaceList};

use super::App;
use super::args::NamespaceCommand;
use super::client::{Client, Response};
use super::credentials::{Credentials, Default as DefaultKey};
use super::error::{CliError, Result};
use super::output::short_time;
use super::prompt;
use super::table::Table;
use super::target::Target;

pub(super) fn admin_client(app: &App) -> Result<(Target, Client)> {
    let target = app.target()?;
    let token = target.require_admin()?;
    let client = target.client(Some(token))?;
    Ok((target, client))
}

pub(super) fn parse_namespace(name: &str) -> Result<Namespace> {
    Namespace::parse(name).map_err(|e| CliError::Usage(e.to_string()))
}

/// The namespace given as an argument or with `--namespace`. The credential's namespace is never used.
///
/// The flag is consumed, so that it does not conflict with an API key that the operator happens to have set.
pub(super) fn namespace_argument(
    app: &mut App,
    argument: Option<&str>,
) -> Result<Option<Namespace>> {
    let flag = app.global.namespace.take();
    match (argument, flag.as_deref()) {
        (Some(argument), Some(flag)) if argument != flag => Err(CliError::Usage(format!(
            "two namespaces are named, {argument:?} and {flag:?}; name only one"
        ))),
        (argument, flag) => argument.or(flag).map(parse_namespace).transpose(),
    }
}

/// Parses a namespace argument. Fails if `--namespace` names a different namespace.
fn required_namespace(app: &mut App, argument: &str) -> Result<Namespace> {
    namespace_argument(app, Some(argument))?.map_or_else(|| parse_namespace(argument), Ok)
}

/// The client of a command that both the operator and a tenant can run.
pub(super) enum Viewer {
    Operator(Client),
    Tenant(Client),
}

impl Viewer {
    /// Uses the admin token if there is one, and otherwise the API key of the named namespace, or the default key.
    pub(super) fn resolve(app: &mut App, name: Option<&Namespace>) -> Result<Self> {
        match admin_client(app) {
            Err(missing @ CliError::Operator(_)) => {
                app.global.namespace = name.map(Namespace::to_string);
                let client = app.client();
                app.global.namespace = None;
                match client {
                    Err(_) if name.is_some() => Err(missing),
                    client => client.map(Self::Tenant),
                }
            }
            found => found.map(|(_, client)| Self::Operator(client)),
        }
    }
}

/// Prints the response of a request that returns only a confirmation.
pub(super) fn print_confirmation(
    app: &mut App,
    response: &Response,
    sentence: String,
) -> Result<()> {
    let message = response.parse::<Message>().map_or(sentence, |m| m.message);
    app.out.body_or_line(response, message)
}

pub async fn namespace(app: &mut App, command: NamespaceCommand) -> Result<()> {
    match command {
        NamespaceCommand::Create { name, save } => {
            let name = required_namespace(app, &name)?.to_string();
            let (target, client) = admin_client(app)?;
            let body = CreateNamespaceRequest { name };
            let response = client.post(&["admin", "namespaces"], &body).await?;
            let created: CreateNamespaceResponse = response.parse()?;
            // Print the key before storing it: storing may fail, and the key cannot be fetched again.
            let text = format!(
                "Namespace {:?} created.\nAPI key (shown only now): {}",
                created.namespace, created.api_key
            );
            app.out.body_or_line(&response, text)?;
            if save {
                let name = &created.namespace;
                let key = &created.api_key;
                Credentials::update(&app.home, |credentials| {
                    credentials.set_key(&target.key(), name, key, DefaultKey::No);
                })?;
                app.out
                    .progress(format_args!("Stored; use it with --namespace {name}."));
            }
            Ok(())
        }
        NamespaceCommand::List => {
            let (_, client) = admin_client(app)?;
            let response = client.get(&["admin", "namespaces"], &[]).await?;
            app.out.response(&response, |out, list: NamespaceList| {
                let mut table = Table::new(&[
                    "NAME",
                    "STATE",
                    "FUNCTIONS",
                    "SECRETS",
                    "KEYS",
                    "CREATED",
                    "GROUP",
                ]);
                for entry in &list.namespaces {
                    table.row([
                        entry.name.clone(),
                        if entry.suspended {
                            "suspended".to_owned()
                        } else if entry.paused_in_backup {
                            format!("{} (paused in the backup)", entry.state.as_str())
                        } else {
                            entry.state.as_str().to_owned()
                        },
                        entry.functions.to_string(),
                        entry.secrets.to_string(),
                        entry.api_keys.to_string(),
                        short_time(entry.created_at),
                        entry
                            .data_group
                            .map_or("-".into(), |id| orama_proto::GroupId(id).to_string()),
                    ]);
                }
                out.table(&table, "No namespaces.")
            })
        }
        NamespaceCommand::Usage(args) => super::usage::run(app, args).await,
        NamespaceCommand::Limits(args) => super::quotas::run(app, *args).await,
        NamespaceCommand::Suspend { name } => change_suspension(app, name, "suspend").await,
        NamespaceCommand::Unsuspend { name } => change_suspension(app, name, "unsuspend").await,
        NamespaceCommand::Pause { name } => change_state(app, &name, "pause").await,
        NamespaceCommand::Resume { name } => change_state(app, &name, "resume").await,
        NamespaceCommand::Delete { name, force } => {
            let name = required_namespace(app, &name)?;
            let (target, client) = admin_client(app)?;
            let question = format!(
                "Delete namespace {name:?} with all its functions, secrets, keys and logs?"
            );
            prompt::confirm(app, force, &question).await?;
            let response = client
                .delete(&["admin", "namespaces", name.as_str()])
                .await?;
            // The stored key is not valid any more.
            let url = target.key();
            let stored = Some(name.as_str());
            if Credentials::load(&app.home)?.key(&url, stored).is_some() {
                Credentials::update(&app.home, |credentials| credentials.forget(&url, stored))?;
            }
            print_confirmation(app, &response, format!("Namespace {name:?} deleted."))
        }
    }
}

pub(super) fn scope_names(scopes: &[Scope]) -> String {
    let names: Vec<_> = scopes.iter().map(|scope| scope.as_str()).collect();
    names.join(",")
}

async fn change_suspension(app: &mut App, name: Option<String>, action: &str) -> Result<()> {
    let name = namespace_argument(app, name.as_deref())?
        .ok_or_else(|| CliError::Usage(format!("name the namespace to {action}")))?;
    change_state(app, name.as_str(), action).await
}

/// Pauses, resumes, suspends or unsuspends a namespace.
async fn change_state(app: &mut App, name: &str, action: &str) -> Result<()> {
    let name = required_namespace(app, name)?;
    let (_, client) = admin_client(app)?;
    let path = ["admin", "namespaces", name.as_str(), action];
    let response = client.post(&path, &serde_json::json!({})).await?;
    let text = format!("Namespace {name:?}: {action} done.");
    print_confirmation(app, &response, text)
}
