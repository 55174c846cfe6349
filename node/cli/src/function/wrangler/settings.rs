//! The keys of Wrangler's configuration that a deploy reads. `keys.toml` classifies these and all others.

use std::collections::BTreeMap;

use orama_proto::asset_routing::{HtmlHandling, NotFoundHandling};
use orama_proto::durable_objects::ClassRename;
use orama_proto::function::QueueConsumer;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The settings of one environment. A null or an empty string counts as absent, because templates leave ids empty.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Settings {
    pub name: Option<String>,
    pub main: Option<String>,
    pub compatibility_date: Option<String>,
    pub compatibility_flags: Vec<String>,
    pub workers_dev: Option<bool>,
    pub route: Option<IgnoredAny>,
    pub routes: Vec<IgnoredAny>,
    pub triggers: Triggers,
    pub vars: Map<String, Value>,
    pub secrets: Secrets,
    pub assets: Option<Assets>,
    pub site: Option<Site>,
    pub pages_build_output_dir: Option<String>,

    pub d1_databases: Vec<D1Database>,
    pub kv_namespaces: Vec<KvNamespace>,
    pub r2_buckets: Vec<R2Bucket>,
    pub queues: Queues,
    pub ai: Option<Binding>,
    pub hyperdrive: Vec<Binding>,
    pub version_metadata: Option<Binding>,
    pub services: Vec<ServiceBinding>,
    pub workflows: Vec<WorkflowBinding>,
    pub durable_objects: DurableObjects,
    pub migrations: Vec<Migration>,
    pub exports: BTreeMap<String, Export>,

    pub build: Build,
    pub alias: BTreeMap<String, String>,
    pub define: BTreeMap<String, String>,
    pub rules: Vec<Rule>,
    pub tsconfig: Option<String>,
    pub jsx_factory: Option<String>,
    pub jsx_fragment: Option<String>,
    pub keep_names: Option<bool>,
    pub no_bundle: bool,
    pub find_additional_modules: Option<bool>,
    pub base_dir: Option<String>,
}

impl Settings {
    pub fn has_flag(&self, name: &str) -> bool {
        self.compatibility_flags.iter().any(|flag| flag == name)
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Triggers {
    /// Without the key, the function's triggers stay as they are.
    pub crons: Option<Vec<String>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Secrets {
    pub required: Vec<String>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Assets {
    pub directory: Option<String>,
    pub binding: Option<String>,
    pub html_handling: HtmlHandling,
    pub not_found_handling: NotFoundHandling,
    pub run_worker_first: Option<WorkerFirst>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(untagged, expecting = "expected true, false or a list of patterns")]
pub enum WorkerFirst {
    Always(bool),
    Patterns(Vec<String>),
}

#[derive(Debug, Clone, Deserialize)]
pub struct D1Database {
    pub binding: String,
    pub database_name: Option<String>,
    pub database_id: Option<String>,
    /// Relative to the configuration file.
    pub migrations_dir: Option<String>,
    pub migrations_table: Option<String>,
    /// A glob, relative to the configuration file.
    pub migrations_pattern: Option<String>,
}

#[derive(Debug, Deserialize)]
pub struct KvNamespace {
    pub binding: String,
    pub id: Option<String>,
}

#[derive(Debug, Deserialize)]
pub struct R2Bucket {
    pub binding: String,
    pub bucket_name: Option<String>,
}

/// A binding of which only the name matters.
#[derive(Debug, Deserialize)]
pub struct Binding {
    pub binding: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Queues {
    pub producers: Vec<Producer>,
    pub consumers: Vec<Consumer>,
}

#[derive(Debug, Deserialize)]
pub struct Producer {
    pub binding: String,
    pub queue: Option<String>,
    #[serde(default)]
    pub delivery_delay: u64,
}

#[derive(Debug, Deserialize)]
pub struct Consumer {
    #[serde(rename = "type")]
    pub kind: Option<ConsumerKind>,
    pub max_concurrency: Option<u64>,
    #[serde(flatten)]
    pub delivery: QueueConsumer,
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConsumerKind {
    Worker,
    HttpPull,
}

#[derive(Debug, Deserialize)]
pub struct ServiceBinding {
    pub binding: String,
    pub service: String,
    /// The environment of that Worker. Wrangler's schema no longer has the key, but Wrangler reads it.
    pub environment: Option<String>,
    pub entrypoint: Option<String>,
    pub props: Option<Map<String, Value>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct DurableObjects {
    pub bindings: Vec<ClassBinding>,
}

#[derive(Debug, Deserialize)]
pub struct ClassBinding {
    pub name: String,
    pub class_name: String,
    /// The Worker that has the class, if it is another one.
    pub script_name: Option<String>,
    /// The environment of that Worker.
    pub environment: Option<String>,
}

#[derive(Debug, Deserialize)]
pub struct Migration {
    pub tag: String,
    #[serde(default)]
    pub new_classes: Vec<String>,
    #[serde(default)]
    pub new_sqlite_classes: Vec<String>,
    #[serde(default)]
    pub renamed_classes: Vec<ClassRename>,
    #[serde(default)]
    pub transferred_classes: Vec<Transfer>,
    #[serde(default)]
    pub deleted_classes: Vec<String>,
}

/// A class that comes from another Worker.
#[derive(Debug, Deserialize)]
pub struct Transfer {
    pub to: String,
}

#[derive(Debug, Deserialize)]
pub struct Export {
    #[serde(rename = "type")]
    pub kind: ExportKind,
    #[serde(default)]
    pub state: ExportState,
    pub renamed_to: Option<String>,
    /// The name of a workflow.
    pub name: Option<String>,
    #[serde(default)]
    pub default_retention: Retention,
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ExportKind {
    DurableObject,
    Workflow,
    #[serde(other)]
    Other,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ExportState {
    #[default]
    Created,
    Deleted,
    Renamed,
    Transferred,
    ExpectingTransfer,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Build {
    pub command: Option<String>,
    pub cwd: String,
    pub watch_dir: Option<Directories>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged, expecting = "expected a directory or a list of directories")]
pub enum Directories {
    One(String),
    Many(Vec<String>),
}

/// Gives the files that match a glob a module type.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Rule {
    #[serde(rename = "type")]
    pub kind: ModuleKind,
    pub globs: Vec<String>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum ModuleKind {
    #[serde(rename = "ESModule")]
    EsModule,
    #[serde(rename = "CommonJS")]
    CommonJs,
    CompiledWasm,
    Text,
    Data,
    /// The bundler has no use for the other types.
    #[serde(other)]
    Other,
}

#[derive(Debug, Deserialize)]
pub struct WorkflowBinding {
    pub binding: String,
    pub name: String,
    pub class_name: String,
    /// The Worker that has the class, if it is another one.
    pub script_name: Option<String>,
    #[serde(default)]
    pub default_retention: Retention,
}

#[derive(Debug, Default, Deserialize)]
pub struct Retention {
    pub success_retention: Option<WorkflowDuration>,
}

#[derive(Debug, Deserialize)]
#[serde(
    untagged,
    expecting = "expected milliseconds, or a duration such as \"3 days\""
)]
pub enum WorkflowDuration {
    Millis(f64),
    Text(String),
}

#[derive(Debug, Deserialize)]
pub struct Site {
    pub bucket: String,
    #[serde(rename = "entry-point")]
    pub entry_point: Option<String>,
    #[serde(default)]
    pub include: Vec<String>,
    #[serde(default)]
    pub exclude: Vec<String>,
}
