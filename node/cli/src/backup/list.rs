//! `orama backup list`.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::catalog::{Backup, Catalog};
use super::namespace_names;
use super::store::Store;
use crate::App;
use crate::error::{CliError, Result};
use crate::output::short_time;
use crate::table::Table;

/// Runs the command.
pub fn run(app: &mut App, store: &Store) -> Result<()> {
    let catalog = Catalog::load(store)?;
    let mut table = Table::new(&["BACKUP", "BEGUN", "NAMESPACES", "RELEASE", "STATUS"]);
    let mut json_rows = Vec::new();
    for mut backup in catalog.backups {
        let only = app.global.namespace.as_deref();
        if only.is_some_and(|only| !backup.contains(only)) {
            continue;
        }
        json_rows.push(as_json(&backup));
        let namespaces = if backup.is_full() {
            format!("all {}", backup.manifest.namespaces.len())
        } else {
            Vec::from_iter(namespace_names(&backup.manifest)).join(", ")
        };
        if let Some(only) = only {
            backup.narrow_to(only);
        }
        let gaps = gaps(&backup);
        let status = if gaps.is_empty() {
            "complete".to_owned()
        } else {
            gaps.join("; ")
        };
        let begun = short_time(backup.manifest.begun_at);
        table.row([
            backup.name,
            begun,
            namespaces,
            backup.manifest.release,
            status,
        ]);
    }
    if app.out.json() {
        let unreadable = Vec::from_iter(catalog.unreadable.iter().map(|(name, _)| name));
        app.out
            .value(&json!({ "backups": json_rows, "unreadable": unreadable }))?;
    } else {
        app.out.table(&table, "No complete backups.")?;
    }
    for (_, error) in &catalog.unreadable {
        app.out.warn(error);
    }
    match catalog.unreadable.len() {
        0 => Ok(()),
        count => Err(CliError::Partial(format!(
            "{count} backup(s) cannot be read"
        ))),
    }
}

fn gaps(backup: &Backup) -> Vec<String> {
    let mut gaps = backup.outdated_parts();
    for (name, _) in &backup.manifest.namespaces {
        if let count @ 1.. = backup.copy_of(name).lost.len() {
            gaps.push(format!("{name} lacks {count} file(s) or module(s)"));
        }
    }
    gaps.extend(backup.details_damage.clone());
    gaps
}

fn as_json(backup: &Backup) -> Value {
    let manifest = &backup.manifest;
    let copies = manifest.namespaces.iter().map(|(name, _)| {
        let copy = backup.copy_of(name);
        let lost = Vec::from_iter(copy.lost.into_values());
        (name, json!({ "copied_at": copy.copied_at, "lost": lost }))
    });
    json!({
        "backup": backup.name,
        "begun_at": manifest.begun_at,
        "ended_at": manifest.ended_at,
        "release": manifest.release,
        "namespaces": Vec::from_iter(namespace_names(manifest)),
        "whole_cluster": backup.is_full(),
        "complete": gaps(backup).is_empty(),
        "copies": BTreeMap::from_iter(copies),
        "left_out": backup.details.left_out,
    })
}
