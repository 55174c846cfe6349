//! `orama durable-object …`: lists, reads, exports, imports and deletes Durable Objects.

mod alarms;
mod transfer;

use bytesize::ByteSize;
use clap::{Args, Subcommand};
use orama_proto::Timestamp;
use orama_proto::api::durable_objects::{
    DurableClassList, DurableKeyPage, DurableObjectDeleted, DurableObjectInfo, DurableObjectPage,
};
use serde_json::json;

use crate::client::Client;
use crate::error::Result;
use crate::output::{last_used, printable};
use crate::table::Table;
use crate::{App, prompt};

pub const CLASSES_PATH: [&str; 2] = ["durable-objects", "classes"];
const PAGE_SIZE: &str = "1000";
/// Longer keys and values are cut in the table, where each row is as wide as the widest.
const CELL_MAX_CHARS: usize = 200;

#[derive(Debug, Subcommand)]
pub enum DurableObjectCommand {
    /// List the classes, or with FUNCTION and CLASS the objects that have stored data or an alarm
    #[command(visible_alias = "ls")]
    List {
        /// List only the classes of this function
        function: Option<String>,
        /// List the objects of this class
        class: Option<String>,
    },
    /// Print the keys and values of an object
    ///
    /// The table shortens long values; --json prints them in full. To read the object's SQL tables, use `export`.
    Keys {
        #[command(flatten)]
        object: ObjectArgs,
        /// Print only keys that start with this
        #[arg(long, default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Write the SQL database of an object to an SQLite file, or the whole object to an archive
    ///
    /// The file holds one consistent state. Without --whole, it does not include the object's keys and alarm, and from
    /// 4 MiB, the export may fail if the object writes meanwhile.
    Export(transfer::ExportArgs),
    /// Reset an object, and replace its SQL database, keys and alarm with an archive from `export --whole`
    Import(transfer::ImportArgs),
    /// List the alarms of a class whose last retry has failed
    ExhaustedAlarms(ClassArgs),
    /// Schedule exhausted alarms again
    RetryAlarm(alarms::RetryArgs),
    /// Reset an object, and permanently delete its keys, SQL database and alarm
    #[command(visible_alias = "rm")]
    Delete {
        #[command(flatten)]
        object: ObjectArgs,
        /// Do not ask for confirmation
        #[arg(long)]
        force: bool,
    },
    /// Permanently delete a class with all its objects, after its function was deleted or stopped declaring it
    DeleteClass {
        #[command(flatten)]
        class: ClassArgs,
        /// Do not ask for confirmation
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, Args)]
pub struct ClassArgs {
    /// The function that exports the class
    function: String,
    /// The class
    class: String,
}

impl ClassArgs {
    fn path<'a>(&'a self, rest: &[&'a str]) -> Vec<&'a str> {
        let mut path: Vec<&str> = CLASSES_PATH.to_vec();
        path.extend([self.function.as_str(), self.class.as_str()]);
        path.extend(rest);
        path
    }
}

#[derive(Debug, Args)]
pub struct ObjectArgs {
    #[command(flatten)]
    class: ClassArgs,
    /// The object's name, as given to `idFromName` or `getByName`
    #[arg(long, required_unless_present = "id", conflicts_with = "id")]
    name: Option<String>,
    /// The object's id, instead of its name
    #[arg(long)]
    id: Option<String>,
}

impl ObjectArgs {
    /// The query parameter that addresses the object.
    fn address(&self) -> (&str, &str) {
        match &self.name {
            Some(name) => ("name", name.as_str()),
            None => ("id", self.id.as_deref().unwrap_or_default()),
        }
    }
}

pub async fn run(app: &mut App, command: DurableObjectCommand) -> Result<()> {
    let client = app.client()?;
    match command {
        DurableObjectCommand::List { function, class } => match (function, class) {
            (Some(function), Some(class)) => {
                objects(app, &client, &ClassArgs { function, class }).await
            }
            (function, _) => classes(app, &client, function.as_deref()).await,
        },
        DurableObjectCommand::Keys { object, prefix } => keys(app, &client, &object, &prefix).await,
        DurableObjectCommand::Export(args) => transfer::export(app, &client, &args).await,
        DurableObjectCommand::Import(args) => transfer::import(app, &client, &args).await,
        DurableObjectCommand::ExhaustedAlarms(class) => alarms::list(app, &client, &class).await,
        DurableObjectCommand::RetryAlarm(args) => alarms::retry(app, &client, args).await,
        DurableObjectCommand::Delete { object, force } => {
            delete(app, &client, &object, force).await
        }
        DurableObjectCommand::DeleteClass { class, force } => {
            delete_class(app, &client, &class, force).await
        }
    }
}

async fn classes(app: &mut App, client: &Client, function: Option<&str>) -> Result<()> {
    let mut list: DurableClassList = client.get(&CLASSES_PATH, &[]).await?.parse()?;
    if let Some(function) = function {
        list.classes.retain(|class| class.function == function);
    }
    if app.out.json() {
        return app.out.value(&json!(list));
    }
    let head = [
        "FUNCTION",
        "CLASS",
        "OBJECTS",
        "BYTES",
        "DECLARED",
        "FORMER NAMES",
    ];
    let mut table = Table::new(&head);
    for class in list.classes {
        table.row([
            class.function,
            class.class,
            class.objects.to_string(),
            class.bytes.to_string(),
            if class.declared { "yes" } else { "no" }.to_owned(),
            class.former_names.join(", "),
        ]);
    }
    app.out.table(&table, "No Durable Object classes.")?;
    if table.is_empty() {
        return Ok(());
    }
    app.out.line(format!(
        "\nThe namespace's objects use {} of {} ({}%).",
        ByteSize(list.bytes),
        ByteSize(list.limit_bytes),
        list.bytes.saturating_mul(100) / list.limit_bytes.max(1)
    ))
}

async fn all_pages(client: &Client, path: &[&str]) -> Result<Vec<DurableObjectInfo>> {
    let mut objects = Vec::new();
    let mut after = None::<String>;
    loop {
        let mut query = vec![("limit", PAGE_SIZE)];
        query.extend(after.as_deref().map(|after| ("after", after)));
        let page: DurableObjectPage = client.get(path, &query).await?.parse()?;
        objects.extend(page.objects);
        let Some(next) = page.next else { break };
        after = Some(next);
    }
    Ok(objects)
}

fn time(millis: i64) -> Timestamp {
    Timestamp(u64::try_from(millis).unwrap_or(0).saturating_mul(1000))
}

async fn objects(app: &mut App, client: &Client, class: &ClassArgs) -> Result<()> {
    let objects = all_pages(client, &class.path(&["objects"])).await?;
    if app.out.json() {
        return app.out.value(&json!({ "objects": objects }));
    }
    let mut table = Table::new(&["ID", "BYTES", "ALARM", "FAILURES", "RETRY", "NAME"]);
    for object in objects {
        table.row([
            object.id,
            object.bytes.to_string(),
            last_used(object.alarm.map(time)),
            object.alarm_failures.to_string(),
            match object.exhausted_alarm {
                Some(_) => "exhausted".to_owned(),
                None => last_used(object.alarm_retry.map(time)),
            },
            object.name.unwrap_or_default(),
        ]);
    }
    app.out.table(&table, "No objects have stored anything.")
}

async fn keys(app: &mut App, client: &Client, object: &ObjectArgs, prefix: &str) -> Result<()> {
    let path = object.class.path(&["object", "keys"]);
    let mut keys = Vec::new();
    let mut after = None::<String>;
    loop {
        let mut query = vec![object.address(), ("prefix", prefix), ("limit", PAGE_SIZE)];
        query.extend(after.as_deref().map(|after| ("after", after)));
        let page: DurableKeyPage = client.get(&path, &query).await?.parse()?;
        keys.extend(page.keys);
        let Some(next) = page.next else { break };
        after = Some(next);
    }
    if app.out.json() {
        return app.out.value(&json!({ "keys": keys }));
    }
    let mut table = Table::new(&["KEY", "BYTES", "VALUE"]);
    for entry in keys {
        let bytes = entry.bytes.to_string();
        table.row([shortened(entry.key), bytes, shortened(entry.value)]);
    }
    app.out.table(&table, "No keys.")
}

fn shortened(mut text: String) -> String {
    if let Some((end, _)) = text.char_indices().nth(CELL_MAX_CHARS) {
        text.truncate(end);
        text.push('…');
    }
    text
}

async fn delete(app: &mut App, client: &Client, object: &ObjectArgs, force: bool) -> Result<()> {
    let address = object.address();
    let question = format!(
        "Permanently delete the object {:?} of class {} in {}?",
        address.1,
        object.class.class,
        app.target()?.location()
    );
    prompt::confirm(app, force, &printable(&question)).await?;
    let path = object.class.path(&["object"]);
    let response = client.delete_with_query(&path, &[address]).await?;
    let deleted: DurableObjectDeleted = response.parse()?;
    let line = if deleted.existed {
        "Deleted."
    } else {
        "The object had stored nothing."
    };
    app.out.body_or_line(&response, line)
}

async fn delete_class(app: &mut App, client: &Client, args: &ClassArgs, force: bool) -> Result<()> {
    let ClassArgs { function, class } = args;
    let question = format!(
        "Permanently delete the class {class} of {function} in {}, with all its objects?",
        app.target()?.location()
    );
    prompt::confirm(app, force, &printable(&question)).await?;
    let query = [("confirm", class.as_str())];
    let response = client.delete_with_query(&args.path(&[]), &query).await?;
    app.out.body_or_line(&response, "Deleted.")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::harness::run_mocked;

    #[tokio::test]
    async fn keys_of_all_pages_are_shortened_and_escaped() {
        let entry = |key: &str, value: &str| json!({"key": key, "bytes": 1, "format": "json", "value": value});
        let first =
            json!({"keys": [entry("a\u{1b}[2J", "\"\u{202e}\"")], "next": "YQA"}).to_string();
        let last = json!({"keys": [entry("b", &"é".repeat(300))]}).to_string();
        let words = ["durable-object", "keys", "app", "Room", "--name", "a&b"];
        let outcome = run_mocked(&words, vec![(200, &*first), (200, &*last)]).await;
        outcome.result.unwrap();
        assert!(outcome.out.contains(r"a\u{1b}[2J"), "{}", outcome.out);
        assert!(!outcome.out.contains(['\u{1b}', '\u{202e}']));
        assert!(outcome.out.ends_with("é…\n"), "{}", outcome.out);
        let request = "/classes/app/Room/object/keys?name=a%26b&prefix=&limit=1000&after=YQA ";
        assert!(outcome.requests[1].contains(request));
    }

    #[tokio::test]
    async fn classes_of_one_function_are_listed() {
        let class = |function: &str, class: &str| {
            json!({
                "function": function, "class": class, "former_names": [], "declared": true, "objects": 0, "bytes": 0,
            })
        };
        let classes = [class("cart", "Basket"), class("chat", "Room")];
        let list = json!({"classes": classes, "bytes": 0, "limit_bytes": 805_306_368}).to_string();
        let outcome = run_mocked(&["durable-object", "list", "cart"], vec![(200, &*list)]).await;
        outcome.result.unwrap();
        assert!(outcome.out.contains("Basket"), "{}", outcome.out);
        assert!(!outcome.out.contains("Room"), "{}", outcome.out);
        assert!(outcome.out.contains("of 768.0 MiB"), "{}", outcome.out);
    }

    #[tokio::test]
    async fn failed_export_leaves_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("room.db");
        let file = file.to_str().unwrap();
        let words = ["durable-object", "export", "app", "Room", file, "--name=a"];
        let outcome = run_mocked(&words, vec![(503, "{}")]).await;
        outcome.result.unwrap_err();
        assert_eq!(dir.path().read_dir().unwrap().count(), 0);
    }
}
