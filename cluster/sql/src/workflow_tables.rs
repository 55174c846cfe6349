//! The platform's tables for delayed and ordered invocations and for workflows. Added with
//! [`SqlRules::Search`](orama_proto::sql::SqlRules::Search). `actors/src/events/OVERVIEW.md` explains their use.

use orama_proto::platform_sql;

/// The tables. A statement that names one of them creates them all.
pub(super) const NAMES: [&str; 6] = [
    "_orama_dispatch",
    "_orama_timers",
    "_orama_invocation_ids",
    "_orama_runs",
    "_orama_steps",
    "_orama_signals",
];

pub(super) const FIRST_ROW: &str = "INSERT INTO _orama_dispatch VALUES (1, 0, 0, 0, 0)";

/// A trigger that keeps `_orama_dispatch.bytes` current. A row's size is that of the listed columns plus 128 bytes.
macro_rules! counted {
    ($table:literal, $name:literal, $event:literal, $(($sign:literal, $row:literal, [$($column:literal),*])),+) => {
        (
            concat!($table, $name),
            concat!(
                "CREATE TRIGGER ", $table, $name, " AFTER ", $event, " ON ", $table,
                " BEGIN UPDATE _orama_dispatch SET bytes = bytes",
                $($sign, "(128", $(" + ifnull(octet_length(", $row, ".", $column, "), 0)",)* ")",)+
                "; END"
            ),
        )
    };
}

#[rustfmt::skip]
pub(super) const TABLES: &[(&str, &str)] = &[
    (
        "_orama_dispatch",
        "CREATE TABLE _orama_dispatch (id INTEGER PRIMARY KEY, owner INTEGER NOT NULL, epoch INTEGER NOT NULL, \
         timers INTEGER NOT NULL, bytes INTEGER NOT NULL)",
    ),
    (
        "_orama_events_key",
        "CREATE INDEX _orama_events_key ON _orama_events (function, kind, topic, id) WHERE source = 'ordered'",
    ),
    // Of the events with one key, only the first is ever due.
    (
        "_orama_key_joined",
        concat!(
            "CREATE TRIGGER _orama_key_joined AFTER INSERT ON _orama_events WHEN new.source = 'ordered' BEGIN \
             UPDATE _orama_events SET due = ", platform_sql!(BLOCKED_DUE),
            " WHERE id = new.id AND EXISTS (SELECT 1 FROM _orama_events \
             WHERE source = 'ordered' AND function = new.function AND kind = new.kind AND topic = new.topic \
             AND id < new.id); END"
        ),
    ),
    (
        "_orama_key_released",
        concat!(
            "CREATE TRIGGER _orama_key_released AFTER DELETE ON _orama_events WHEN old.source = 'ordered' BEGIN \
             UPDATE _orama_events SET due = CAST(unixepoch('now', 'subsec') * 1000000 AS INTEGER) \
             WHERE +due = ", platform_sql!(BLOCKED_DUE),
            " AND id = (SELECT min(id) FROM _orama_events \
             WHERE source = 'ordered' AND function = old.function AND kind = old.kind AND topic = old.topic); END"
        ),
    ),
    (
        "_orama_timers",
        "CREATE TABLE _orama_timers (id INTEGER PRIMARY KEY, event TEXT NOT NULL UNIQUE, function TEXT NOT NULL, \
         version INTEGER NOT NULL, kind TEXT NOT NULL, source TEXT NOT NULL, topic TEXT NOT NULL, \
         depth INTEGER NOT NULL, calls INTEGER NOT NULL, caller TEXT NOT NULL, at INTEGER NOT NULL, \
         due INTEGER NOT NULL, input BLOB NOT NULL)",
    ),
    ("_orama_timers_due", "CREATE INDEX _orama_timers_due ON _orama_timers (due, id)"),
    (
        "_orama_timers_set",
        "CREATE TRIGGER _orama_timers_set AFTER INSERT ON _orama_timers \
         BEGIN UPDATE _orama_dispatch SET timers = timers + 1; END",
    ),
    (
        "_orama_timers_cleared",
        "CREATE TRIGGER _orama_timers_cleared AFTER DELETE ON _orama_timers \
         BEGIN UPDATE _orama_dispatch SET timers = timers - 1; END",
    ),
    (
        "_orama_invocation_ids",
        "CREATE TABLE _orama_invocation_ids (function TEXT NOT NULL, id TEXT NOT NULL, event TEXT NOT NULL, \
         expires INTEGER NOT NULL, UNIQUE (function, id))",
    ),
    (
        "_orama_invocation_ids_expires",
        "CREATE INDEX _orama_invocation_ids_expires ON _orama_invocation_ids (expires)",
    ),
    (
        "_orama_runs",
        "CREATE TABLE _orama_runs (id INTEGER PRIMARY KEY, run TEXT NOT NULL UNIQUE, event TEXT NOT NULL, \
         function TEXT NOT NULL, version INTEGER NOT NULL, calls INTEGER NOT NULL, caller TEXT NOT NULL, \
         status TEXT NOT NULL, signalled INTEGER NOT NULL, at INTEGER NOT NULL, ended_at INTEGER, error TEXT, \
         output TEXT, input TEXT NOT NULL)",
    ),
    (
        "_orama_runs_ended",
        "CREATE INDEX _orama_runs_ended ON _orama_runs (ended_at) WHERE ended_at IS NOT NULL",
    ),
    (
        "_orama_steps",
        "CREATE TABLE _orama_steps (id INTEGER PRIMARY KEY, run TEXT NOT NULL, name TEXT NOT NULL, \
         kind TEXT NOT NULL, status TEXT NOT NULL, attempts INTEGER NOT NULL, started_at INTEGER NOT NULL, \
         ended_at INTEGER, due INTEGER, error TEXT, output TEXT, UNIQUE (run, name))",
    ),
    (
        "_orama_signals",
        "CREATE TABLE _orama_signals (id INTEGER PRIMARY KEY, run TEXT NOT NULL, name TEXT NOT NULL, \
         at INTEGER NOT NULL, payload TEXT NOT NULL)",
    ),
    ("_orama_signals_of", "CREATE INDEX _orama_signals_of ON _orama_signals (run, name, id)"),
    (
        "_orama_runs_cascade",
        "CREATE TRIGGER _orama_runs_cascade AFTER DELETE ON _orama_runs BEGIN \
         DELETE FROM _orama_steps WHERE run = old.run; DELETE FROM _orama_signals WHERE run = old.run; END",
    ),
    counted!("_orama_timers", "_added", "INSERT", (" + ", "new", ["topic", "caller", "input"])),
    counted!("_orama_timers", "_removed", "DELETE", (" - ", "old", ["topic", "caller", "input"])),
    counted!("_orama_invocation_ids", "_added", "INSERT", (" + ", "new", ["id"])),
    counted!("_orama_invocation_ids", "_removed", "DELETE", (" - ", "old", ["id"])),
    counted!("_orama_runs", "_added", "INSERT", (" + ", "new", ["run", "caller", "input", "output", "error"])),
    counted!("_orama_runs", "_removed", "DELETE", (" - ", "old", ["run", "caller", "input", "output", "error"])),
    counted!(
        "_orama_runs", "_changed", "UPDATE OF output, error",
        (" + ", "new", ["output", "error"]), (" - ", "old", ["output", "error"])
    ),
    counted!("_orama_steps", "_added", "INSERT", (" + ", "new", ["name", "output", "error"])),
    counted!("_orama_steps", "_removed", "DELETE", (" - ", "old", ["name", "output", "error"])),
    counted!(
        "_orama_steps", "_changed", "UPDATE",
        (" + ", "new", ["output", "error"]), (" - ", "old", ["output", "error"])
    ),
    counted!("_orama_signals", "_added", "INSERT", (" + ", "new", ["name", "payload"])),
    counted!("_orama_signals", "_removed", "DELETE", (" - ", "old", ["name", "payload"])),
];

/// Whether a platform statement may create work for the event queue. Excludes workflow checkpoints, their guard
/// statements, and writes of KV, R2 and Durable Objects, which are frequent and never do.
pub fn concerns_queue(sql: &str) -> bool {
    !sql.starts_with(platform_sql!(INSERT_STEP))
        && !sql.starts_with(platform_sql!(EPOCH_GUARD))
        && !sql.starts_with(platform_sql!(QUOTA_GUARD))
        && !sql.contains(super::kv_and_r2_tables::PREFIX)
        && !sql.contains(super::durable_object_tables::PREFIX)
}

#[cfg(test)]
mod tests {
    use super::*;

    // The statements are spelled out, because log entries of earlier releases contain this text.
    #[test]
    fn checkpoints_and_guards_do_not_wake_the_dispatcher() {
        for sql in [
            "INSERT INTO _orama_steps (run, name) VALUES (?1, ?2)",
            "UPDATE _orama_dispatch SET epoch = NULL WHERE epoch <> ?1",
            "UPDATE _orama_dispatch SET bytes = NULL WHERE bytes > ?1",
            "DELETE FROM _orama_objects WHERE store = ?1 AND key = ?2",
            "UPDATE _orama_actors SET commit_id = ?2 WHERE storage = ?1",
        ] {
            assert!(!concerns_queue(sql), "{sql}");
        }
        for sql in [
            "INSERT INTO _orama_events (event) VALUES (?1)",
            "UPDATE _orama_dispatch SET owner = ?1, epoch = epoch + 1 WHERE owner <> ?1",
            "UPDATE _orama_timers SET due = ?1",
        ] {
            assert!(concerns_queue(sql), "{sql}");
        }
    }
}
