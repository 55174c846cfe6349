//! Plans how a deploy changes the classes of a function. `deploy/classes.rs` checks and applies the plan.

use std::collections::{BTreeMap, BTreeSet};

use orama_proto::durable_objects::{ClassMigration, ClassMigrations, ClassRename};
use orama_proto::limits::{DURABLE_CLASSES_MAX, DURABLE_MIGRATIONS_MAX};

use super::store::{Class, ClassChange};

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PlanError {
    #[error(
        "migration {tag:?} renames or deletes the Durable Object class {class}, which does not exist"
    )]
    UnknownClass { tag: String, class: String },
    #[error(
        "the Durable Object class {from} cannot be renamed to {to}, because that class exists: delete {to} first, or \
         choose another name"
    )]
    NameTaken { from: String, to: String },
    #[error(
        "{name} is a former name of the Durable Object class {class}, so no other class can have it: earlier versions \
         and other Workers that bind {name} would silently reach other objects. Choose another name, or bind {class} \
         if you mean that class"
    )]
    FormerName { name: String, class: String },
    #[error("the Durable Object class {0} cannot be deleted, because this version declares it")]
    StillDeclared(String),
    #[error(
        "a function can have at most {DURABLE_CLASSES_MAX} Durable Object classes, including those that it no longer \
         declares: delete some with a migration"
    )]
    TooManyClasses,
    #[error(
        "a function can have at most {DURABLE_MIGRATIONS_MAX} applied migrations, and as many current and former names \
         of Durable Object classes"
    )]
    HistoryTooLong,
}

/// The changes of one deploy to one function.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// The tags of the migrations that it applies.
    pub tags: Vec<String>,
    /// To be applied in this order.
    pub changes: Vec<ClassChange>,
    pub created: Vec<String>,
    pub renamed: Vec<ClassRename>,
    pub deleted: Vec<Deletion>,
}

impl Plan {
    pub fn is_empty(&self) -> bool {
        self.tags.is_empty() && self.changes.is_empty()
    }
}

/// The deletion of a class that exists, and so may have objects.
#[derive(Debug)]
pub(crate) struct Deletion {
    /// The name under which it is deleted.
    pub name: String,
    /// Its name before the deploy, which may rename it first.
    pub stored_name: String,
}

/// Plans the migrations that were not applied yet, and creates the `declared` classes that are missing after them.
/// `existing` and `applied_tags` are those of one function.
pub(crate) fn plan(
    existing: &[Class],
    applied_tags: &[String],
    declared: &[String],
    migrations: &ClassMigrations,
) -> Result<Plan, PlanError> {
    let mut planner = Planner::new(existing);
    for migration in &migrations.history {
        if !applied_tags.contains(&migration.tag) {
            planner.migrate(migration)?;
        }
    }
    for name in &migrations.deleted {
        planner.delete(name);
    }
    for rename in &migrations.renamed {
        planner.rename(rename)?;
    }
    planner.declare(declared)?;
    planner.finish(applied_tags.len())
}

/// A class as the migrations so far leave it.
#[derive(Default)]
struct Planned<'a> {
    /// `None` for a class that this deploy adds. It is created last, so that a history that adds and later deletes a
    /// class changes nothing.
    stored: Option<&'a Class>,
    former_names: BTreeSet<String>,
}

struct Planner<'a> {
    classes: BTreeMap<String, Planned<'a>>,
    plan: Plan,
}

impl<'a> Planner<'a> {
    fn new(existing: &'a [Class]) -> Self {
        let planned = |class: &'a Class| {
            let planned = Planned {
                stored: Some(class),
                former_names: class.former_names.iter().cloned().collect(),
            };
            (class.name.clone(), planned)
        };
        Self {
            classes: existing.iter().map(planned).collect(),
            plan: Plan::default(),
        }
    }

    /// Follows Wrangler's order, in which a migration can use the name of a class that it deletes.
    fn migrate(&mut self, migration: &ClassMigration) -> Result<(), PlanError> {
        let unknown = |class: &String| PlanError::UnknownClass {
            tag: migration.tag.clone(),
            class: class.clone(),
        };
        for name in &migration.deleted {
            if !self.delete(name) {
                return Err(unknown(name));
            }
        }
        for rename in &migration.renamed {
            if !self.rename(rename)? {
                return Err(unknown(&rename.from));
            }
        }
        for name in &migration.new {
            // An earlier version may have declared the class without a migration.
            self.classes.entry(name.clone()).or_default();
        }
        self.plan.tags.push(migration.tag.clone());
        Ok(())
    }

    /// The current name of the class that has this former name.
    fn renamed_from(&self, name: &str) -> Option<&String> {
        let mut classes = self.classes.iter();
        let renamed = classes.find(|(_, class)| class.former_names.contains(name));
        renamed.map(|(current, _)| current)
    }

    /// A name means the same class for as long as that class exists, because earlier versions still bind it.
    fn check_not_former(&self, name: &str) -> Result<(), PlanError> {
        match self.renamed_from(name) {
            Some(class) => Err(PlanError::FormerName {
                name: name.to_owned(),
                class: class.clone(),
            }),
            None => Ok(()),
        }
    }

    /// Returns whether there is such a class. A former name never deletes a class.
    fn delete(&mut self, name: &str) -> bool {
        let Some(class) = self.classes.remove(name) else {
            return false;
        };
        if let Some(stored) = class.stored {
            self.plan.changes.push(ClassChange::Delete {
                name: name.to_owned(),
            });
            self.plan.deleted.push(Deletion {
                name: name.to_owned(),
                stored_name: stored.name.clone(),
            });
        }
        true
    }

    /// Returns whether there is such a class, or it has been renamed in this way before.
    fn rename(&mut self, rename: &ClassRename) -> Result<bool, PlanError> {
        let ClassRename { from, to } = rename;
        let Some(mut class) = self.classes.remove(from) else {
            let target = self.classes.get(to);
            return Ok(target.is_some_and(|target| target.former_names.contains(from)));
        };
        if self.classes.contains_key(to) {
            // The history catches up with a class that was created under its later name. No objects are affected.
            if class.stored.is_none() {
                return Ok(true);
            }
            return Err(PlanError::NameTaken {
                from: from.clone(),
                to: to.clone(),
            });
        }
        if class.stored.is_some() {
            self.check_not_former(to)?;
            class.former_names.insert(from.clone());
            class.former_names.remove(to);
            self.plan.changes.push(ClassChange::Rename {
                from: from.clone(),
                to: to.clone(),
            });
            self.plan.renamed.push(rename.clone());
        }
        self.classes.insert(to.clone(), class);
        Ok(true)
    }

    /// Adds the classes that are missing. A former name means the renamed class, so that earlier code can be deployed
    /// again. If the version also declares that class under another name, it asks for a new class, which is rejected.
    fn declare(&mut self, declared: &[String]) -> Result<(), PlanError> {
        let mut in_use: BTreeSet<String> = declared.iter().cloned().collect();
        for name in declared {
            if self.classes.contains_key(name) {
                continue;
            }
            if self.plan.deleted.iter().any(|it| it.name == *name) {
                return Err(PlanError::StillDeclared(name.clone()));
            }
            let renamed = self.renamed_from(name);
            let is_former_name = renamed.is_some_and(|current| in_use.insert(current.clone()));
            if !is_former_name {
                self.classes.insert(name.clone(), Planned::default());
            }
        }
        Ok(())
    }

    fn finish(self, applied_tags: usize) -> Result<Plan, PlanError> {
        // New classes are checked last, because a history may pass through names that it does not keep.
        for name in self.classes.keys() {
            self.check_not_former(name)?;
        }
        let Self { classes, mut plan } = self;
        if classes.len() > DURABLE_CLASSES_MAX {
            return Err(PlanError::TooManyClasses);
        }
        let names: usize = classes.values().map(|it| 1 + it.former_names.len()).sum();
        if names.max(applied_tags + plan.tags.len()) > DURABLE_MIGRATIONS_MAX {
            return Err(PlanError::HistoryTooLong);
        }
        for (name, class) in classes {
            if class.stored.is_none() {
                plan.changes
                    .push(ClassChange::Create { name: name.clone() });
                plan.created.push(name);
            }
        }
        Ok(plan)
    }
}

#[cfg(test)]
#[path = "migrations_tests.rs"]
mod tests;
