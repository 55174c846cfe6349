//! `orama db copy`: copies the database of one namespace into another.
//!
//! Only tables and rows are copied. Queued events, schedules, devices and secrets are not, so that a test environment
//! sends nothing to real users.

use orama_proto::sql::{Counters, OpKind, SqlOp, quote_identifier};

use super::csv_import::query_rows;
use super::export::temporary;
use super::import::{Batch, ForeignKeys};
use super::{history, import};
use crate::App;
use crate::args::{CopyArgs, GlobalArgs, ImportArgs};
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::interrupt::Interrupt;
use crate::prompt;
use crate::target::{Target, Variables};

/// A namespace of an environment.
struct Database {
    client: Client,
    /// The gateway and the namespace. Used in messages, and to compare source and destination.
    name: String,
}

impl Database {
    /// Resolves `ENVIRONMENT` or `ENVIRONMENT/NAMESPACE` with its stored credential. Environment variables are ignored,
    /// because their credential may belong to the other gateway.
    fn resolve(app: &App, argument: &str) -> Result<Self> {
        let (environment, namespace) = match argument.split_once('/') {
            Some((environment, namespace)) => (environment, Some(namespace.to_owned())),
            None => (argument, None),
        };
        let global = GlobalArgs {
            environment: Some(environment.to_owned()),
            namespace,
            ..GlobalArgs::default()
        };
        let target = Target::resolve(&app.home, &Variables::default(), &global)?;
        let name = format!("{} at {}", target.namespace()?, target.key());
        let client = target.client(Some(target.require_credential()?))?;
        Ok(Self { client, name })
    }
}

/// A table or a view.
#[derive(serde::Deserialize)]
struct SchemaObject {
    kind: String,
    name: String,
}

const LIST_OBJECTS: &str = "SELECT type AS kind, name FROM sqlite_schema WHERE type IN ('table', 'view') \
    AND name NOT LIKE 'sqlite\\_%' ESCAPE '\\' AND name NOT LIKE '\\_orama\\_%' ESCAPE '\\' ORDER BY type DESC, name";

pub(super) async fn run(app: &mut App, args: CopyArgs, interrupt: &mut Interrupt) -> Result<()> {
    let from = Database::resolve(app, &args.from)?;
    let to = Database::resolve(app, &args.to)?;
    if from.name == to.name {
        return Err(CliError::Usage(format!(
            "--from and --to are the same: {}",
            from.name
        )));
    }
    app.out
        .progress(format_args!("From namespace {} to {}", from.name, to.name));
    let existing: Vec<SchemaObject> = query_rows(&to.client, LIST_OBJECTS, &[]).await?;
    if !existing.is_empty() {
        let question = format!(
            "Drop the {} table(s) and view(s) of {} and replace them with a copy of {}?",
            existing.len(),
            to.name,
            from.name
        );
        prompt::confirm(app, args.force, &question).await?;
    }
    let (copy, mut file) = temporary("db")?;
    let download = history::download(&from.client, None, &mut file, &copy.0);
    interrupt
        .run_with_note(download, "nothing was changed")
        .await?;
    drop(file);
    for object in &existing {
        drop_object(object)
            .send_with_counters(&to.client, Counters::Keep)
            .await?;
    }
    let import = ImportArgs {
        file: copy.0.to_path_buf(),
        from: 1,
        decimal_mark: None,
        date_order: None,
        verbatim: false,
        times: Some(crate::args::Times::Keep),
        is_temporary: true,
        ..ImportArgs::default()
    };
    let imported = import::run(app, &to.client, import, interrupt).await;
    imported.map_err(|error| match error {
        CliError::StdoutClosed => error,
        error => error.and("the copy is incomplete: run the command again"),
    })
}

/// Drops a table or a view, even if foreign keys refer to it.
fn drop_object(object: &SchemaObject) -> Batch {
    let name = quote_identifier(&object.name);
    let mut batch = Batch::new(ForeignKeys::OFF);
    batch.push_op(&SqlOp {
        kind: OpKind::Exec,
        sql: format!("DROP {} IF EXISTS {name}", object.kind),
        args: Vec::new(),
    });
    batch
}
