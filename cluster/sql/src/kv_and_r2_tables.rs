//! The platform's tables for KV and R2. Added with [`SqlRules::Objects`](orama_proto::sql::SqlRules::Objects).
//! `actors/src/storage/OVERVIEW.md` explains their use.

/// The prefix of all these tables. A statement that names one of them creates them all.
pub(super) const PREFIX: &str = "_orama_object";

pub(super) const FIRST_ROW: &str = "INSERT INTO _orama_objects_freed VALUES (1, 0)";

// Stored definitions can never change, so they spell out `PART_FILE_NAME` and the grace period of one hour.
#[rustfmt::skip]
pub(super) const TABLES: &[(&str, &str)] = &[
    // `value` comes last, so that a listing does not read its overflow pages.
    (
        "_orama_objects",
        "CREATE TABLE _orama_objects (id INTEGER PRIMARY KEY, store TEXT NOT NULL, key TEXT NOT NULL, \
         version TEXT NOT NULL, size INTEGER NOT NULL, etag TEXT NOT NULL, uploaded INTEGER NOT NULL, \
         expires INTEGER, metadata TEXT NOT NULL, value BLOB NOT NULL, UNIQUE (store, key))",
    ),
    (
        "_orama_objects_expires",
        "CREATE INDEX _orama_objects_expires ON _orama_objects (expires) WHERE expires IS NOT NULL",
    ),
    (
        "_orama_object_parts",
        "CREATE TABLE _orama_object_parts (cid TEXT PRIMARY KEY, version TEXT NOT NULL, start INTEGER NOT NULL, \
         size INTEGER NOT NULL, UNIQUE (version, start))",
    ),
    ("_orama_objects_freed", "CREATE TABLE _orama_objects_freed (id INTEGER PRIMARY KEY, bytes INTEGER NOT NULL)"),
    (
        "_orama_object_removed",
        "CREATE TRIGGER _orama_object_removed AFTER DELETE ON _orama_objects WHEN old.size > length(old.value) \
         BEGIN UPDATE _orama_files SET ends = (unixepoch('now') + 3600) * 1000000 \
         WHERE cid IN (SELECT cid FROM _orama_object_parts WHERE version = old.version); END",
    ),
    // A restore uploads parts like ordinary files, so only the database can tell them apart.
    (
        "_orama_object_file_added",
        "CREATE TRIGGER _orama_object_file_added AFTER INSERT ON _orama_files \
         WHEN EXISTS (SELECT 1 FROM _orama_object_parts WHERE cid = new.cid) \
         BEGIN UPDATE _orama_files SET name = char(1) WHERE cid = new.cid; END",
    ),
    (
        "_orama_object_file_freed",
        "CREATE TRIGGER _orama_object_file_freed AFTER UPDATE OF ends ON _orama_files \
         WHEN old.name = char(1) AND old.ends IS NULL AND new.ends IS NOT NULL BEGIN \
         UPDATE _orama_files_total SET bytes = bytes - old.bytes; \
         UPDATE _orama_objects_freed SET bytes = bytes + old.bytes; END",
    ),
    // Adds the bytes back, because `_orama_files_removed` subtracts them a second time.
    (
        "_orama_object_file_removed",
        "CREATE TRIGGER _orama_object_file_removed AFTER DELETE ON _orama_files \
         WHEN old.name = char(1) AND old.ends IS NOT NULL BEGIN \
         UPDATE _orama_files_total SET bytes = bytes + old.bytes; \
         UPDATE _orama_objects_freed SET bytes = bytes - old.bytes; \
         DELETE FROM _orama_object_parts WHERE cid = old.cid; END",
    ),
];
