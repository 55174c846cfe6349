//! Parses `class_migrations`, which renames and deletes the classes of `durable_objects`.
//!
//! It needs no tags, because an entry has no effect once its class is gone.

use super::{FromYaml, ManifestError, check_keys, invalid, mapping, present, text_of};
use crate::durable_objects::{ClassMigrations, ClassRename};
use crate::function::settings::Range;
use crate::yaml::Yaml;

pub(super) const KEY: &str = "class_migrations";
const RENAMED: &str = "class_migrations.renamed";
const DELETED: &str = "class_migrations.deleted";

/// `declared` are the classes of this version.
pub(super) fn parse(value: &Yaml, declared: &[String]) -> Result<ClassMigrations, ManifestError> {
    let map = mapping(KEY, value)?;
    check_keys(map.keys(), &["renamed", "deleted"], "class_migrations.")?;
    let mut migrations = ClassMigrations::default();
    if let Some(value) = present(map, "renamed") {
        migrations.renamed = renames(value)?;
    }
    if let Some(value) = present(map, "deleted") {
        migrations.deleted = Vec::from_yaml(DELETED, value, Range::ANY)?;
    }
    let validated = migrations.validate();
    validated.map_err(|error| invalid(KEY, format!("is not valid: {}", error.message)))?;
    check_against(&migrations, declared)?;
    Ok(migrations)
}

fn renames(value: &Yaml) -> Result<Vec<ClassRename>, ManifestError> {
    let Yaml::List(entries) = value else {
        let problem = format!("must be a list of {{from: OLD, to: NEW}} (got {value})");
        return Err(invalid(RENAMED, problem));
    };
    let rename = |(index, entry): (usize, &Yaml)| {
        let key = format!("{RENAMED}[{index}]");
        let map = mapping(&key, entry)?;
        let parent = format!("{key}.");
        check_keys(map.keys(), &["from", "to"], &parent)?;
        match (text_of(map, "from", &parent)?, text_of(map, "to", &parent)?) {
            (Some(from), Some(to)) => Ok(ClassRename {
                from: from.to_owned(),
                to: to.to_owned(),
            }),
            _ => Err(invalid(&key, "must have 'from' and 'to'".into())),
        }
    };
    entries.iter().enumerate().map(rename).collect()
}

/// Rejects the entries that would be applied again by a later deploy, or that leave objects without their code.
fn check_against(migrations: &ClassMigrations, declared: &[String]) -> Result<(), ManifestError> {
    let still_declared = |name: &str| format!("has {name}, which 'durable_objects' still lists");
    if let Some(name) = migrations.deleted.iter().find(|it| declared.contains(it)) {
        return Err(invalid(DELETED, still_declared(name)));
    }
    for (index, ClassRename { from, to }) in migrations.renamed.iter().enumerate() {
        if declared.contains(from) {
            return Err(invalid(RENAMED, still_declared(from)));
        }
        // Deletions are applied first, so this would destroy the objects that the rename is meant to keep.
        if migrations.deleted.contains(from) {
            return Err(invalid(
                RENAMED,
                format!("has {from}, which is also deleted"),
            ));
        }
        let later = &migrations.renamed[index + 1..];
        if !declared.contains(to) && !later.iter().any(|it| it.from == *to) {
            let problem = format!("renames {from} to {to}, which 'durable_objects' does not list");
            return Err(invalid(RENAMED, problem));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::manifest::{Manifest, ManifestError};

    fn parse(migrations: &str) -> Result<Manifest, ManifestError> {
        Manifest::parse(&format!(
            "name: f\ndurable_objects: [C]\nclass_migrations: {migrations}\n"
        ))
    }

    #[test]
    fn renames_and_deletions_are_sent_with_the_deploy() {
        let manifest = parse("{renamed: [{from: A, to: B}, {from: B, to: C}], deleted: [D]}");
        let expected = json!({
            "renamed": [{"from": "A", "to": "B"}, {"from": "B", "to": "C"}],
            "deleted": ["D"],
        });
        let sent = manifest.unwrap().metadata().class_migrations;
        assert_eq!(json!(sent), expected);
        assert_eq!(parse("").unwrap().metadata().class_migrations, None);
    }

    #[test]
    fn contradictory_or_malformed_entries_are_rejected() {
        for (migrations, expected) in [
            ("[A]", "must be a mapping"),
            ("{delete: [A]}", "did you mean 'class_migrations.deleted'"),
            ("{renamed: {A: C}}", "must be a list"),
            ("{renamed: [{from: A}]}", "must have 'from' and 'to'"),
            ("{deleted: [a-b]}", "letters"),
            ("{deleted: [C]}", "still lists"),
            ("{renamed: [{from: C, to: A}]}", "still lists"),
            ("{renamed: [{from: A, to: B}]}", "does not list"),
            (
                "{renamed: [{from: A, to: C}], deleted: [A]}",
                "also deleted",
            ),
        ] {
            let error = parse(migrations).unwrap_err().to_string();
            assert!(error.contains(expected), "{migrations}: {error}");
        }
    }
}
