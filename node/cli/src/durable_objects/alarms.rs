//! Lists and retries the alarms whose last retry has failed.

use std::time::Duration;

use clap::{ArgGroup, Args};
use orama_proto::api::durable_objects::DurableObjectInfo;
use serde_json::json;

use super::{ClassArgs, all_pages, time};
use crate::App;
use crate::client::Client;
use crate::error::Result;
use crate::output::last_used;
use crate::table::Table;

/// Longer than a node looks for the object's owner.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("objects").required(true)))]
pub struct RetryArgs {
    #[command(flatten)]
    class: ClassArgs,
    /// The object's name
    #[arg(long, group = "objects")]
    name: Option<String>,
    /// The object's id
    #[arg(long, group = "objects")]
    id: Option<String>,
    /// All exhausted alarms of the class
    #[arg(long, group = "objects")]
    all: bool,
}

async fn exhausted(client: &Client, class: &ClassArgs) -> Result<Vec<DurableObjectInfo>> {
    all_pages(client, &class.path(&["exhausted-alarms"])).await
}

pub(super) async fn list(app: &mut App, client: &Client, class: &ClassArgs) -> Result<()> {
    let objects = exhausted(client, class).await?;
    if app.out.json() {
        return app.out.value(&json!({ "objects": objects }));
    }
    let mut table = Table::new(&["ID", "SCHEDULED", "NAME"]);
    for object in objects {
        let scheduled = last_used(object.exhausted_alarm.map(time));
        table.row([object.id, scheduled, object.name.unwrap_or_default()]);
    }
    app.out.table(&table, "No exhausted alarms.")
}

pub(super) async fn retry(app: &mut App, client: &Client, args: RetryArgs) -> Result<()> {
    let mut addresses = Vec::from_iter(args.name.map(|name| ("name", name)));
    addresses.extend(args.id.map(|id| ("id", id)));
    if args.all {
        let objects = exhausted(client, &args.class).await?;
        addresses.extend(objects.into_iter().map(|object| ("id", object.id)));
    }
    let path = args.class.path(&["object", "alarm", "retry"]);
    for (field, value) in &addresses {
        client
            .bytes(&path, &[(field, value)], Vec::new(), RETRY_TIMEOUT)
            .await?;
    }
    if app.out.json() {
        return app.out.value(&json!({ "retried": addresses.len() }));
    }
    app.out
        .line(format!("Alarms scheduled again: {}", addresses.len()))
}
