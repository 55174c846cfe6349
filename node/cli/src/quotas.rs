//! `orama namespace limits`: shows and changes the limits of a namespace, or the defaults.

use std::collections::BTreeMap;

use clap::Args;
use orama_proto::api::quotas::{LimitList, REMOVE_LIMIT, SetLimitsRequest};
use orama_proto::quotas::Limit;
use reqwest::Method;

use super::App;
use super::admin::{Viewer, admin_client, namespace_argument};
use super::client::Response;
use super::error::{CliError, Result};
use super::table::Table;

const TENANT_LIMITS_PATH: [&str; 2] = ["namespace", "limits"];

/// `orama namespace limits …`
#[derive(Debug, Args)]
pub struct LimitsArgs {
    /// The namespace; the same as --namespace. Without either, shows the limits of your API key's namespace
    name: Option<String>,
    /// Show or change the defaults for all namespaces
    #[arg(long, conflicts_with = "name")]
    defaults: bool,
    /// HTTP requests and WebSocket frames per s, min or h, such as 100/s
    #[arg(long, value_name = "RATE")]
    requests: Option<String>,
    /// Published messages, such as 1000/s
    #[arg(long, value_name = "RATE")]
    messages: Option<String>,
    /// CPU time of functions, such as 500ms/s (half a core) or 30s/min
    #[arg(long, value_name = "RATE")]
    cpu: Option<String>,
    /// Time of SQL statements, such as 200ms/s
    #[arg(long, value_name = "RATE")]
    sql: Option<String>,
    /// Invocations that run at once in the cluster
    #[arg(long, value_name = "COUNT")]
    concurrency: Option<String>,
    /// Size of the database, such as 512MiB
    #[arg(long, value_name = "SIZE")]
    database_bytes: Option<String>,
    /// Total size of the stored files, such as 2GiB
    #[arg(long, value_name = "SIZE")]
    file_bytes: Option<String>,
    /// Allow a size limit below the current size; the data is kept but cannot grow
    #[arg(long)]
    force: bool,
}

impl LimitsArgs {
    fn changes(&self) -> Result<BTreeMap<String, String>> {
        let flags = [
            (Limit::Requests, &self.requests),
            (Limit::Messages, &self.messages),
            (Limit::Cpu, &self.cpu),
            (Limit::Sql, &self.sql),
            (Limit::Concurrency, &self.concurrency),
            (Limit::DatabaseBytes, &self.database_bytes),
            (Limit::FileBytes, &self.file_bytes),
        ];
        let mut changes = BTreeMap::new();
        for (limit, text) in flags {
            let Some(text) = text else { continue };
            if text != REMOVE_LIMIT {
                limit
                    .parse(text)
                    .map_err(|error| CliError::Usage(error.message))?;
            }
            changes.insert(limit.to_string(), text.clone());
        }
        Ok(changes)
    }
}

async fn send(app: &mut App, args: &LimitsArgs) -> Result<Response> {
    let limits = args.changes()?;
    let name = namespace_argument(app, args.name.as_deref())?;
    let path = match (&name, args.defaults) {
        (Some(name), false) => vec!["admin", "namespaces", name.as_str(), "limits"],
        (None, true) => vec!["admin", "limits"],
        (Some(_), true) => {
            return Err(CliError::Usage(
                "use either --defaults or a namespace".into(),
            ));
        }
        (None, false) if limits.is_empty() => {
            return app.client()?.get(&TENANT_LIMITS_PATH, &[]).await;
        }
        (None, false) => {
            let text = "name the namespace whose limits to change, or pass --defaults";
            return Err(CliError::Usage(text.into()));
        }
    };
    if limits.is_empty() && name.is_some() {
        return match Viewer::resolve(app, name.as_ref())? {
            Viewer::Operator(client) => client.get(&path, &[]).await,
            Viewer::Tenant(client) => client.get(&TENANT_LIMITS_PATH, &[]).await,
        };
    }
    let (_, client) = admin_client(app)?;
    if limits.is_empty() {
        return client.get(&path, &[]).await;
    }
    let force = args.force;
    client
        .json(Method::PATCH, &path, &SetLimitsRequest { limits, force })
        .await
}

pub async fn run(app: &mut App, args: LimitsArgs) -> Result<()> {
    let response = send(app, &args).await?;
    app.out.response(&response, |out, list: LimitList| {
        out.line(match &list.namespace {
            Some(name) if list.suspended => {
                format!("Limits of namespace {name:?}, which is suspended:")
            }
            Some(name) => format!("Limits of namespace {name:?}:"),
            None => "Default limits of all namespaces:".to_owned(),
        })?;
        let mut table = Table::new(&["LIMIT", "VALUE", "SET BY", "USED"]);
        for limit in list.limits {
            let [source, used] = [limit.source, limit.used].map(|cell| cell.unwrap_or("-".into()));
            table.row([limit.name, limit.value, source, used]);
        }
        out.table(&table, "No limits.")
    })
}
