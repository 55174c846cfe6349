//! Translates `durable_objects`, `migrations` and `exports` into a version's classes and their migrations.

use std::collections::BTreeSet;

use orama_proto::durable_objects::{ClassMigration, ClassMigrations, ClassRename};
use serde_json::json;

use super::config::Config;
use super::settings::{ClassBinding, ExportKind, ExportState, Migration};
use crate::error::Result;

pub(super) const BINDINGS_KEY: &str = "durable_objects.bindings";
/// The name of a Worker's top level among Cloudflare's service environments.
const DEFAULT_ENVIRONMENT: &str = "production";

/// What a Worker declares about its own classes.
#[derive(Debug, Default)]
pub struct Classes {
    /// The classes that it must export.
    pub names: BTreeSet<String>,
    pub migrations: ClassMigrations,
}

/// The Worker's classes: those that its migrations or `exports` leave, and those that it binds.
pub fn classes(config: &Config) -> Result<Classes> {
    let settings = &config.settings;
    let is_class = |kind: &ExportKind| *kind == ExportKind::DurableObject;
    let has_exports = settings.exports.values().any(|it| is_class(&it.kind));
    if has_exports && !settings.migrations.is_empty() {
        let problem = "declare Durable Objects either here or in 'migrations', not in both";
        return Err(config.invalid("exports", problem));
    }
    let (key, mut classes) = if has_exports {
        ("exports", from_exports(config)?)
    } else {
        ("migrations", from_migrations(&settings.migrations))
    };
    let validated = classes.migrations.validate();
    validated.map_err(|error| config.invalid(key, error))?;
    for binding in &settings.durable_objects.bindings {
        let name = &binding.name;
        let class = &binding.class_name;
        if binding.environment.is_some() && binding.script_name.is_none() {
            let problem = format!("{name} has an 'environment', but no 'script_name'");
            return Err(config.invalid(BINDINGS_KEY, problem));
        }
        if other_worker(config, binding).is_some() || classes.names.contains(class) {
            continue;
        }
        if is_removed(&classes.migrations, class) {
            let problem =
                format!("{name} binds the class {class}, which '{key}' renames or deletes");
            return Err(config.invalid(BINDINGS_KEY, problem));
        }
        classes.names.insert(class.clone());
    }
    Ok(classes)
}

/// Replays the migrations in Wrangler's order: each one deletes, then renames, then adds.
fn from_migrations(migrations: &[Migration]) -> Classes {
    let mut classes = Classes::default();
    for migration in migrations {
        // With `--skip-unsupported`, a transferred class starts empty.
        let transferred = migration.transferred_classes.iter().map(|it| &it.to);
        let new: Vec<String> = migration
            .new_classes
            .iter()
            .chain(&migration.new_sqlite_classes)
            .chain(transferred)
            .cloned()
            .collect();
        for name in &migration.deleted_classes {
            classes.names.remove(name);
        }
        for ClassRename { from, to } in &migration.renamed_classes {
            classes.names.remove(from);
            classes.names.insert(to.clone());
        }
        classes.names.extend(new.iter().cloned());
        classes.migrations.history.push(ClassMigration {
            tag: migration.tag.clone(),
            new,
            renamed: migration.renamed_classes.clone(),
            deleted: migration.deleted_classes.clone(),
        });
    }
    classes
}

fn from_exports(config: &Config) -> Result<Classes> {
    let mut classes = Classes::default();
    for (name, export) in &config.settings.exports {
        if export.kind != ExportKind::DurableObject {
            continue;
        }
        match export.state {
            ExportState::Created | ExportState::ExpectingTransfer => {
                classes.names.insert(name.clone());
            }
            ExportState::Deleted => classes.migrations.deleted.push(name.clone()),
            ExportState::Renamed => classes.migrations.renamed.push(ClassRename {
                from: name.clone(),
                to: export.renamed_to.clone().unwrap_or_default(),
            }),
            // With `--skip-unsupported`, its objects stay where they are.
            ExportState::Transferred => {}
        }
    }
    for ClassRename { from, to } in &classes.migrations.renamed {
        if !classes.names.contains(to) {
            let problem = "it must name a Durable Object class that 'exports' declares";
            return Err(config.invalid(&format!("exports.{from}.renamed_to"), problem));
        }
    }
    Ok(classes)
}

fn is_removed(migrations: &ClassMigrations, class: &str) -> bool {
    let in_history = migrations.history.iter().flat_map(|it| &it.renamed);
    let renamed = in_history.chain(&migrations.renamed).map(|it| &it.from);
    renamed
        .chain(migrations.deletions())
        .any(|name| name == class)
}

/// The function that has the class of a binding, unless that is this Worker.
pub(super) fn other_worker(config: &Config, binding: &ClassBinding) -> Option<String> {
    let script = binding.script_name.as_ref()?;
    worker_unless_own(config, script, binding.environment.as_deref())
}

/// The function that an environment of a Worker is deployed as, unless that is this Worker.
pub(super) fn worker_unless_own(
    config: &Config,
    script: &str,
    environment: Option<&str>,
) -> Option<String> {
    let worker = match environment {
        None | Some(DEFAULT_ENVIRONMENT) => script.to_owned(),
        Some(environment) => format!("{script}-{environment}"),
    };
    (config.settings.name.as_ref() != Some(&worker)).then_some(worker)
}

/// The JavaScript expression that creates a binding.
pub(super) fn expression(config: &Config, binding: &ClassBinding) -> String {
    let options = json!({"function": other_worker(config, binding), "class": binding.class_name});
    format!("durableObjects({options})")
}

#[cfg(test)]
mod tests {
    use super::super::tests::directory;
    use super::*;

    fn config(keys: &str) -> Config {
        let dir = directory(&[("wrangler.toml", &format!("name = 'app'\n{keys}"))]);
        Config::find(dir.path(), Some("staging")).unwrap().unwrap()
    }

    fn names(config: &Config) -> Vec<String> {
        Vec::from_iter(classes(config).unwrap().names)
    }

    #[test]
    fn the_classes_are_those_that_migrations_leave_or_bindings_name() {
        let config = config(
            "durable_objects.bindings = [{ name = 'X', class_name = 'Bound' }]
             migrations = [
               { tag = 'v1', new_classes = ['A', 'B'], new_sqlite_classes = ['C'] },
               { tag = 'v2', deleted_classes = ['B', 'C'], renamed_classes = [{ from = 'A', to = 'B' }] },
             ]",
        );
        assert_eq!(names(&config), ["B", "Bound"]);
        let history = classes(&config).unwrap().migrations.history;
        assert_eq!(history[0].new, ["A", "B", "C"]);
    }

    #[test]
    fn exports_declare_rename_and_delete_classes() {
        let config = config(
            "exports.default = { type = 'worker' }
             exports.New = { type = 'durable-object', storage = 'sqlite' }
             exports.Old = { type = 'durable-object', state = 'renamed', renamed_to = 'New' }
             exports.Gone = { type = 'durable-object', state = 'deleted' }",
        );
        assert_eq!(names(&config), ["New"]);
        let expected = json!({"renamed": [{"from": "Old", "to": "New"}], "deleted": ["Gone"]});
        assert_eq!(json!(classes(&config).unwrap().migrations), expected);
        assert!(config.findings.unsupported.is_empty());
    }

    #[test]
    fn an_environment_inherits_migrations_and_may_bind_other_workers() {
        let config = config(
            "migrations = [{ tag = 'v1', new_classes = ['A'] }]
             env.staging.durable_objects.bindings = [
               { name = 'OWN', class_name = 'B', script_name = 'app', environment = 'staging' },
               { name = 'LIVE', class_name = 'C', script_name = 'app', environment = 'production' },
               { name = 'OTHER', class_name = 'D', script_name = 'rooms', environment = 'test' },
             ]",
        );
        assert_eq!(names(&config), ["A", "B"]);
        let bindings = config.settings.durable_objects.bindings.iter();
        let workers = Vec::from_iter(bindings.map(|it| other_worker(&config, it)));
        assert_eq!(json!(workers), json!([null, "app", "rooms-test"]));
    }

    #[test]
    fn contradictory_declarations_are_rejected() {
        for (keys, expected) in [
            (
                "migrations = [{ tag = 'v1' }]\nexports.A = { type = 'durable-object' }",
                "not in both",
            ),
            (
                "migrations = [{ tag = 'v1' }, { tag = 'v1' }]",
                "two migrations",
            ),
            (
                "exports.A = { type = 'durable-object', state = 'renamed', renamed_to = 'B' }",
                "'exports.A.renamed_to'",
            ),
            (
                "exports.A = { type = 'durable-object', state = 'deleted' }
                 durable_objects.bindings = [{ name = 'X', class_name = 'A' }]",
                "renames or deletes",
            ),
            (
                "durable_objects.bindings = [{ name = 'X', class_name = 'A', environment = 'a' }]",
                "no 'script_name'",
            ),
        ] {
            let error = classes(&config(keys)).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
