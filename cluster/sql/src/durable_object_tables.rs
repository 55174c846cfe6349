//! The platform's tables for Durable Objects. Added with
//! [`SqlRules::DurableObjects`](orama_proto::sql::SqlRules::DurableObjects). `actors/src/durable_objects/store` has
//! their statements.

/// The prefix of all these tables. A statement that names one of them creates them all.
pub(super) const PREFIX: &str = "_orama_actor";
/// A larger value is split into rows of this size. A stored trigger spells it out, so it can never change.
pub const ACTOR_PART_BYTES: usize = 262_144;

/// Whether a platform query may run inline. Only those of Durable Objects do, which also read the applied index. The
/// others would gain little, and would displace tenants' statements from what a reader remembers.
pub(super) fn may_read_inline(sql: &str) -> bool {
    sql.contains(PREFIX) || sql.contains("_orama_state")
}

pub(super) const FIRST_ROW: &str = "INSERT INTO _orama_actor_usage VALUES (1, 0)";

/// An estimate of the space that a value takes in the file. Only three values of 1 KiB fit into a page, for example.
#[rustfmt::skip]
macro_rules! size_of_value {
    ($row:literal) => {
        concat!(
            "(48 + 2 * length(", $row, ".key) + length(", $row, ".value) + min(length(", $row, ".value) / 3, 1024))"
        )
    };
}

#[rustfmt::skip]
pub(super) const TABLES: &[(&str, &str)] = &[
    // The size of all objects. Its only row also serves guards.
    ("_orama_actor_usage", "CREATE TABLE _orama_actor_usage (id INTEGER PRIMARY KEY, bytes INTEGER NOT NULL)"),
    // A deleted class has no name, and stays until its objects are swept.
    (
        "_orama_actor_classes",
        "CREATE TABLE _orama_actor_classes (id INTEGER PRIMARY KEY, function TEXT NOT NULL, name TEXT, \
         key BLOB NOT NULL, UNIQUE (function, name))",
    ),
    // The current and former names of classes.
    (
        "_orama_actor_names",
        "CREATE TABLE _orama_actor_names (function TEXT NOT NULL, name TEXT NOT NULL, class INTEGER NOT NULL, \
         PRIMARY KEY (function, name)) WITHOUT ROWID",
    ),
    (
        "_orama_actor_tags",
        "CREATE TABLE _orama_actor_tags (id INTEGER PRIMARY KEY, function TEXT NOT NULL, tag TEXT NOT NULL, \
         UNIQUE (function, tag))",
    ),
    (
        "_orama_actor_shards",
        "CREATE TABLE _orama_actor_shards (shard INTEGER PRIMARY KEY, node INTEGER NOT NULL, boot INTEGER NOT NULL, \
         token INTEGER NOT NULL)",
    ),
    // Commits that created an object and were sent twice. They are kept until their shard is claimed again.
    (
        "_orama_actor_retries",
        "CREATE TABLE _orama_actor_retries (shard INTEGER NOT NULL, commit_id INTEGER NOT NULL, \
         PRIMARY KEY (shard, commit_id)) WITHOUT ROWID",
    ),
    // `unmerged` is the storage of a large commit, whose rows are committed but not yet moved to `storage`.
    (
        "_orama_actors",
        "CREATE TABLE _orama_actors (storage INTEGER PRIMARY KEY, class INTEGER NOT NULL, id BLOB NOT NULL, \
         shard INTEGER NOT NULL, commit_id INTEGER NOT NULL, bytes INTEGER NOT NULL, unmerged INTEGER, \
         alarm INTEGER, due INTEGER, attempts INTEGER NOT NULL, name TEXT, UNIQUE (class, id))",
    ),
    ("_orama_actors_due", "CREATE INDEX _orama_actors_due ON _orama_actors (due) WHERE due IS NOT NULL"),
    (
        "_orama_actors_unmerged",
        "CREATE INDEX _orama_actors_unmerged ON _orama_actors (unmerged) WHERE unmerged IS NOT NULL",
    ),
    // `key` is an INTEGER for a page of the object's SQLite file, and a BLOB for a key. `value` is NULL only in a staged
    // deletion. WITHOUT ROWID would take several times the space for rows of this size.
    (
        "_orama_actor_values",
        "CREATE TABLE _orama_actor_values (storage INTEGER NOT NULL, key NOT NULL, part INTEGER NOT NULL, value BLOB, \
         UNIQUE (storage, key, part))",
    ),
    // Storage that no object owns, because it was deleted or is being staged. `expires` is in seconds.
    (
        "_orama_actor_orphans",
        "CREATE TABLE _orama_actor_orphans (storage INTEGER PRIMARY KEY, batches INTEGER NOT NULL, \
         expires INTEGER NOT NULL)",
    ),
    ("_orama_actor_orphans_expires", "CREATE INDEX _orama_actor_orphans_expires ON _orama_actor_orphans (expires)"),
    (
        "_orama_actor_added",
        "CREATE TRIGGER _orama_actor_added AFTER INSERT ON _orama_actors BEGIN \
         UPDATE _orama_actor_usage SET bytes = bytes + new.bytes + 160 WHERE id = 1; END",
    ),
    (
        "_orama_actor_resized",
        "CREATE TRIGGER _orama_actor_resized AFTER UPDATE OF bytes ON _orama_actors BEGIN \
         UPDATE _orama_actor_usage SET bytes = bytes + new.bytes - old.bytes WHERE id = 1; END",
    ),
    (
        "_orama_actor_removed",
        "CREATE TRIGGER _orama_actor_removed AFTER DELETE ON _orama_actors BEGIN \
         UPDATE _orama_actor_usage SET bytes = bytes - old.bytes - 160 WHERE id = 1; \
         INSERT INTO _orama_actor_orphans SELECT old.storage, 0, 0 WHERE old.bytes > 0; \
         INSERT INTO _orama_actor_orphans SELECT old.unmerged, 0, 0 WHERE old.unmerged IS NOT NULL; END",
    ),
    (
        "_orama_actor_value_added",
        concat!(
            "CREATE TRIGGER _orama_actor_value_added AFTER INSERT ON _orama_actor_values BEGIN \
             UPDATE _orama_actors SET bytes = bytes + ", size_of_value!("new"), " WHERE storage = new.storage; END"
        ),
    ),
    (
        "_orama_actor_value_merged",
        concat!(
            "CREATE TRIGGER _orama_actor_value_merged AFTER UPDATE OF storage ON _orama_actor_values BEGIN \
             UPDATE _orama_actors SET bytes = bytes + ", size_of_value!("new"), " WHERE storage = new.storage; END"
        ),
    ),
    (
        "_orama_actor_value_resized",
        concat!(
            "CREATE TRIGGER _orama_actor_value_resized AFTER UPDATE OF value ON _orama_actor_values \
             WHEN length(new.value) <> length(old.value) BEGIN \
             UPDATE _orama_actors SET bytes = bytes + ", size_of_value!("new"), " - ", size_of_value!("old"),
            " WHERE storage = new.storage; END"
        ),
    ),
    // Replacing the first part of a value deletes its other parts.
    (
        "_orama_actor_value_replaced",
        "CREATE TRIGGER _orama_actor_value_replaced AFTER UPDATE OF value ON _orama_actor_values \
         WHEN old.part = 0 AND length(old.value) = 262144 BEGIN \
         DELETE FROM _orama_actor_values WHERE storage = old.storage AND key = old.key AND part > 0; END",
    ),
    (
        "_orama_actor_value_removed",
        concat!(
            "CREATE TRIGGER _orama_actor_value_removed AFTER DELETE ON _orama_actor_values BEGIN \
             UPDATE _orama_actors SET bytes = bytes - ", size_of_value!("old"), " WHERE storage = old.storage; END"
        ),
    ),
];
