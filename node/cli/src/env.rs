//! `orama env …`: adds, selects, lists and removes environments.

use orama_proto::Namespace;
use serde_json::json;

use super::App;
use super::args::EnvCommand;
use super::environments::{Environment, Environments};
use super::error::{CliError, Result};
use super::table::Table;

pub fn run(app: &mut App, command: EnvCommand) -> Result<()> {
    match command {
        EnvCommand::Add {
            name,
            url,
            fallback_urls,
            description,
        } => {
            let is_new = Environments::update(&app.home, |environments| {
                let is_new = environments.add(&name, &url, &description)?;
                environments.set_fallback_urls(&name, &fallback_urls)?;
                if let Some(namespace) = &app.global.namespace {
                    Namespace::parse(namespace).map_err(|e| CliError::Usage(e.to_string()))?;
                    environments.set_namespace(&name, namespace);
                }
                Ok(is_new)
            })?;
            let environments = Environments::load(&app.home)?;
            if app.out.json() {
                return match environments.find(&name) {
                    Some(found) => app.out.value(&to_json(found)),
                    None => Ok(()),
                };
            }
            app.out.line(if is_new {
                format!(
                    "Environment {name:?} added; `orama env use {name}` makes it the active one."
                )
            } else {
                format!("Environment {name:?} changed.")
            })
        }
        EnvCommand::Use { name } => {
            Environments::update(&app.home, |environments| environments.activate(&name))?;
            current(app, true)
        }
        EnvCommand::List => {
            let environments = Environments::load(&app.home)?;
            if app.out.json() {
                let list: Vec<_> = environments.all().iter().map(to_json).collect();
                return app
                    .out
                    .value(&json!({"count": list.len(), "environments": list}));
            }
            let mut table = Table::new(&["ACTIVE", "NAME", "URL", "NAMESPACE", "DESCRIPTION"]);
            for entry in environments.all() {
                table.row([
                    if entry.is_active { "*" } else { "" }.to_owned(),
                    entry.name.clone(),
                    [
                        std::slice::from_ref(&entry.gateway_url),
                        &entry.fallback_urls,
                    ]
                    .concat()
                    .join(", "),
                    entry.namespace.clone().unwrap_or_default(),
                    entry.description.clone(),
                ]);
            }
            app.out.table(&table, "No environments.")
        }
        EnvCommand::Current => current(app, false),
        EnvCommand::Remove { name } => {
            Environments::update(&app.home, |environments| environments.remove(&name))?;
            let json = json!({"removed": name});
            let text = format!("Environment {name:?} removed.");
            app.out.value_or_line(&json, text)
        }
    }
}

fn current(app: &mut App, switched: bool) -> Result<()> {
    let target = app.target()?;
    if app.out.json() {
        return app.out.value(&json!({
            "name": target.environment,
            "gateway_url": target.key(),
            "namespace": target.namespace().ok(),
            "source": target.source,
        }));
    }
    let url = target.key();
    match &target.environment {
        Some(name) => match target.namespace() {
            Ok(namespace) => app.out.line(format!("{name}  {url}  {namespace}")),
            Err(_) => app.out.line(format!("{name}  {url}")),
        },
        None => {
            if switched {
                app.out.warn(format_args!(
                    "{} is set and overrides the active environment",
                    target.source
                ));
            }
            app.out.line(format!("{url}  (from {})", target.source))
        }
    }
}

fn to_json(entry: &Environment) -> serde_json::Value {
    json!({
        "name": entry.name,
        "gateway_url": entry.gateway_url,
        "fallback_urls": entry.fallback_urls,
        "namespace": entry.namespace,
        "description": entry.description,
        "is_active": entry.is_active,
    })
}
