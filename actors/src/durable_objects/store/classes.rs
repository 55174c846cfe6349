//! Classes, their current and former names, and the tags of applied migrations. All reads are linearizable.

use std::fmt;

use orama_proto::FunctionName;
use orama_proto::durable_objects::ClassId;
use orama_proto::limits::{DURABLE_CLASSES_MAX, DURABLE_MIGRATIONS_MAX};
use orama_proto::sql::{DatabaseId, SqlError, SqlValue};
use serde::Deserialize;

use super::{Store, blob_32, linearizable, random_id};
use crate::database::tables::{GuardedTransaction, params, platform_op, platform_query};

/// Selects classes, with one row for each of their names.
macro_rules! select_classes {
    ($condition:literal) => {
        concat!(
            "SELECT c.id, c.function, c.name, c.key, n.name AS alias FROM _orama_actor_classes AS c \
             CROSS JOIN _orama_actor_names AS n ON n.function = c.function AND n.class = c.id ",
            $condition,
            " ORDER BY c.function, c.name, n.name"
        )
    };
}

const ALL: &str = select_classes!("");
const BY_ID: &str = select_classes!("WHERE c.id = ?1");
const BY_NAME: &str = select_classes!(
    "WHERE c.id = (SELECT class FROM _orama_actor_names WHERE function = ?1 AND name = ?2)"
);
const TAGS: &str = "SELECT tag FROM _orama_actor_tags WHERE function = ?1 ORDER BY id";

const ADD_TAG: &str = "INSERT INTO _orama_actor_tags VALUES (NULL, ?1, ?2)";
const CREATE: &str = "INSERT INTO _orama_actor_classes VALUES (?1, ?2, ?3, ?4)";
const CHECK_EXISTS: &str = "UPDATE _orama_actor_usage SET bytes = NULL \
    WHERE NOT EXISTS (SELECT 1 FROM _orama_actor_classes WHERE function = ?1 AND name = ?2)";
const RENAME: &str = "UPDATE _orama_actor_classes SET name = ?3 WHERE function = ?1 AND name = ?2";
/// Fails if the name that a class has just received belongs to another class.
const CHECK_NAME: &str = "UPDATE _orama_actor_usage SET bytes = NULL \
    WHERE (SELECT class FROM _orama_actor_names WHERE function = ?1 AND name = ?2) \
    <> (SELECT id FROM _orama_actor_classes WHERE function = ?1 AND name = ?2)";
const ADD_NAME: &str = "INSERT INTO _orama_actor_names \
    SELECT function, name, id FROM _orama_actor_classes WHERE function = ?1 AND name = ?2 \
    ON CONFLICT DO NOTHING";
const DELETE_NAMES: &str = "DELETE FROM _orama_actor_names WHERE function = ?1 \
    AND class = (SELECT id FROM _orama_actor_classes WHERE function = ?1 AND name = ?2)";
/// The row stays until the sweeper has deleted the class's objects.
const MARK_DELETED: &str =
    "UPDATE _orama_actor_classes SET name = NULL, key = x'' WHERE function = ?1 AND name = ?2";
const CHECK_LIMITS: &str = "UPDATE _orama_actor_usage SET bytes = NULL \
    WHERE (SELECT count(name) FROM _orama_actor_classes WHERE function = ?1) > ?2 \
    OR (SELECT count(*) FROM _orama_actor_tags WHERE function = ?1) > ?3 \
    OR (SELECT count(*) FROM _orama_actor_names WHERE function = ?1) > ?3";

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Class {
    pub(crate) id: ClassId,
    pub(crate) function: FunctionName,
    pub(crate) name: String,
    /// The names from before renames. No other class may take them.
    pub(crate) former_names: Vec<String>,
    /// The secret from which the ids of objects are derived.
    pub(crate) key: [u8; 32],
}

impl fmt::Debug for Class {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Class({}, {}/{})", self.id, self.function, self.name)
    }
}

/// A change to a function's classes. It names them by their current names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ClassChange {
    Create { name: String },
    Rename { from: String, to: String },
    Delete { name: String },
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ClassError {
    /// A tag is already applied, a name belongs to another class, or a class to change does not. Nothing was changed.
    #[error("the function's Durable Object classes were changed by another deploy")]
    Conflict,
    #[error(
        "a function may have at most {DURABLE_CLASSES_MAX} Durable Object classes, and {DURABLE_MIGRATIONS_MAX} \
         migrations and class names"
    )]
    TooMany,
    #[error(transparent)]
    Sql(#[from] SqlError),
}

#[derive(Clone, Copy)]
enum Guard {
    Unchanged,
    Limits,
}

#[derive(Deserialize)]
struct NameRow {
    id: ClassId,
    function: FunctionName,
    name: String,
    #[serde(deserialize_with = "blob_32")]
    key: [u8; 32],
    alias: String,
}

impl Store {
    /// The class that has this current or former name.
    pub(crate) async fn class_by_name(
        &self,
        database: &DatabaseId,
        function: &FunctionName,
        name: &str,
    ) -> Result<Option<Class>, SqlError> {
        let classes = self.read_classes(database, BY_NAME, params![function, name]);
        Ok(classes.await?.pop())
    }

    pub(crate) async fn class(
        &self,
        database: &DatabaseId,
        id: ClassId,
    ) -> Result<Option<Class>, SqlError> {
        let classes = self.read_classes(database, BY_ID, params![id.0]);
        Ok(classes.await?.pop())
    }

    /// The classes of all functions, ordered by function and name.
    pub(crate) async fn classes(&self, database: &DatabaseId) -> Result<Vec<Class>, SqlError> {
        self.read_classes(database, ALL, Vec::new()).await
    }

    async fn read_classes(
        &self,
        database: &DatabaseId,
        sql: &'static str,
        args: Vec<SqlValue>,
    ) -> Result<Vec<Class>, SqlError> {
        let query = platform_query(sql, args);
        let rows: Vec<NameRow> = self.rows(database, query, linearizable()).await?;
        let classes = rows.chunk_by(|a, b| a.id == b.id).filter_map(|names| {
            let first = names.first()?;
            let former = names.iter().filter(|row| row.alias != row.name);
            Some(Class {
                id: first.id,
                function: first.function.clone(),
                name: first.name.clone(),
                former_names: former.map(|row| row.alias.clone()).collect(),
                key: first.key,
            })
        });
        Ok(classes.collect())
    }

    /// The tags of a function's migrations, in the order in which they were applied.
    pub(crate) async fn applied_tags(
        &self,
        database: &DatabaseId,
        function: &FunctionName,
    ) -> Result<Vec<String>, SqlError> {
        #[derive(Deserialize)]
        struct Row {
            tag: String,
        }
        let query = platform_query(TAGS, params![function]);
        let rows: Vec<Row> = self.rows(database, query, linearizable()).await?;
        Ok(rows.into_iter().map(|row| row.tag).collect())
    }

    /// Records the tags and applies the changes in order, all or nothing. The caller sets
    /// `NamespaceFlag::DURABLE_OBJECTS` first.
    pub(crate) async fn change_classes(
        &self,
        database: &DatabaseId,
        function: &FunctionName,
        tags: &[String],
        changes: &[ClassChange],
    ) -> Result<(), ClassError> {
        let mut transaction = GuardedTransaction::default();
        for tag in tags {
            let add_tag = platform_op(ADD_TAG, params![function, tag]);
            transaction.push_guard(Guard::Unchanged, add_tag);
        }
        for change in changes {
            push_change(&mut transaction, function, change);
        }
        let limits = params![function, DURABLE_CLASSES_MAX, DURABLE_MIGRATIONS_MAX];
        transaction.push_guard(Guard::Limits, platform_op(CHECK_LIMITS, limits));
        let (ops, guards) = transaction.into_parts();
        let written = self.write(database, ops).await?;
        let result = guards.interpret(written.outcome);
        result.map_err(|failure| match failure.guard {
            Some(Guard::Unchanged) => ClassError::Conflict,
            Some(Guard::Limits) => ClassError::TooMany,
            None => ClassError::Sql(failure.error),
        })?;
        let deletes = |change: &ClassChange| matches!(change, ClassChange::Delete { .. });
        if changes.iter().any(deletes) {
            self.request_sweep(database);
        }
        Ok(())
    }
}

fn push_change(
    transaction: &mut GuardedTransaction<Guard>,
    function: &FunctionName,
    change: &ClassChange,
) {
    let with_name = |sql: &'static str, name: &str| platform_op(sql, params![function, name]);
    match change {
        ClassChange::Create { name } => {
            let key: [u8; 32] = rand::random();
            let create = platform_op(CREATE, params![random_id(), function, name, &key[..]]);
            transaction.push_guard(Guard::Unchanged, create);
            transaction.push_guard(Guard::Unchanged, with_name(CHECK_NAME, name));
            transaction.push(with_name(ADD_NAME, name));
        }
        ClassChange::Rename { from, to } => {
            let rename = platform_op(RENAME, params![function, from, to]);
            transaction.push_guard(Guard::Unchanged, with_name(CHECK_EXISTS, from));
            transaction.push_guard(Guard::Unchanged, rename);
            transaction.push_guard(Guard::Unchanged, with_name(CHECK_NAME, to));
            transaction.push(with_name(ADD_NAME, to));
        }
        ClassChange::Delete { name } => {
            transaction.push_guard(Guard::Unchanged, with_name(CHECK_EXISTS, name));
            transaction.push(with_name(DELETE_NAMES, name));
            transaction.push(with_name(MARK_DELETED, name));
        }
    }
}
