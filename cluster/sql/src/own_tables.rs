//! The platform's tables in a namespace's database: trigger events, asynchronous invocations, push devices and files.
//! Statements of [`orama_proto::sql::OpKind::Own`] use them. Tenants cannot access them.
//!
//! They are made by the first entry that has such a statement, in that entry. So they are the same on every
//! replica, and a database that needs none has none. A release that adds or changes one needs a new value of
//! [`orama_proto::sql::SqlRules`], because older replicas would not have it.

use orama_proto::platform_sql;
use orama_proto::sql::SqlRules;

use super::{COMPACT, durable_object_tables, kv_and_r2_tables, workflow_tables};

/// The name and definition of each object. SQLite stores definitions verbatim, which distinguishes them from a tenant's
/// table that was renamed to such a name.
const TABLES: &[(&str, &str)] = &[
    (
        "_orama_queue",
        "CREATE TABLE _orama_queue (id INTEGER PRIMARY KEY, waiting INTEGER NOT NULL, sequence INTEGER NOT NULL)",
    ),
    (
        "_orama_events",
        "CREATE TABLE _orama_events (id INTEGER PRIMARY KEY, event TEXT NOT NULL, function TEXT NOT NULL, \
         version INTEGER NOT NULL, kind TEXT NOT NULL, source TEXT NOT NULL, topic TEXT NOT NULL, \
         depth INTEGER NOT NULL, calls INTEGER NOT NULL, caller TEXT NOT NULL, at INTEGER NOT NULL, \
         due INTEGER NOT NULL, attempts INTEGER NOT NULL, input BLOB NOT NULL)",
    ),
    (
        "_orama_events_due",
        "CREATE INDEX _orama_events_due ON _orama_events (due, id)",
    ),
    (
        "_orama_events_ticks",
        "CREATE INDEX _orama_events_ticks ON _orama_events (source) WHERE kind = 'cron'",
    ),
    (
        "_orama_events_added",
        "CREATE TRIGGER _orama_events_added AFTER INSERT ON _orama_events \
         BEGIN UPDATE _orama_queue SET waiting = waiting + 1 WHERE id = 1; END",
    ),
    (
        "_orama_events_removed",
        "CREATE TRIGGER _orama_events_removed AFTER DELETE ON _orama_events \
         BEGIN UPDATE _orama_queue SET waiting = waiting - 1 WHERE id = 1; END",
    ),
    (
        "_orama_dead_letters",
        "CREATE TABLE _orama_dead_letters (id INTEGER PRIMARY KEY, event TEXT NOT NULL, function TEXT NOT NULL, \
         version INTEGER NOT NULL, kind TEXT NOT NULL, source TEXT NOT NULL, topic TEXT NOT NULL, \
         depth INTEGER NOT NULL, calls INTEGER NOT NULL, caller TEXT NOT NULL, at INTEGER NOT NULL, \
         attempts INTEGER NOT NULL, failed_at INTEGER NOT NULL, error TEXT NOT NULL, input BLOB NOT NULL, \
         UNIQUE (function, event))",
    ),
    (
        "_orama_triggers",
        "CREATE TABLE _orama_triggers (id TEXT PRIMARY KEY, ticked_at INTEGER NOT NULL, missed INTEGER NOT NULL, \
         last_run_at INTEGER, last_status TEXT, last_error TEXT)",
    ),
    (
        "_orama_calls",
        "CREATE TABLE _orama_calls (id TEXT PRIMARY KEY, function TEXT NOT NULL, version INTEGER NOT NULL, \
         status TEXT NOT NULL, at INTEGER NOT NULL, ended_at INTEGER, duration_ms INTEGER, error TEXT, output BLOB)",
    ),
    (
        "_orama_calls_at",
        "CREATE INDEX _orama_calls_at ON _orama_calls (at)",
    ),
    (
        "_orama_devices",
        "CREATE TABLE _orama_devices (id TEXT PRIMARY KEY, user TEXT NOT NULL, device TEXT NOT NULL, \
         provider TEXT NOT NULL, token TEXT NOT NULL, platform TEXT, app_version TEXT, created_at INTEGER NOT NULL, \
         updated_at INTEGER NOT NULL, last_seen INTEGER, UNIQUE (user, device))",
    ),
];

/// Tables that were added with [`SqlRules::Files`]. They are made by the first statement that names
/// the first of them.
const FILES: &[(&str, &str)] = &[
    (
        "_orama_files",
        "CREATE TABLE _orama_files (cid TEXT PRIMARY KEY, name TEXT NOT NULL, bytes INTEGER NOT NULL, \
         at INTEGER NOT NULL, ends INTEGER, holders TEXT NOT NULL)",
    ),
    (
        "_orama_files_holders",
        "CREATE INDEX _orama_files_holders ON _orama_files (holders, cid)",
    ),
    (
        "_orama_files_ends",
        "CREATE INDEX _orama_files_ends ON _orama_files (ends) WHERE ends IS NOT NULL",
    ),
    (
        "_orama_files_total",
        "CREATE TABLE _orama_files_total (id INTEGER PRIMARY KEY, bytes INTEGER NOT NULL)",
    ),
    (
        "_orama_files_added",
        "CREATE TRIGGER _orama_files_added AFTER INSERT ON _orama_files \
         BEGIN UPDATE _orama_files_total SET bytes = bytes + new.bytes WHERE id = 1; END",
    ),
    (
        "_orama_files_removed",
        "CREATE TRIGGER _orama_files_removed AFTER DELETE ON _orama_files \
         BEGIN UPDATE _orama_files_total SET bytes = bytes - old.bytes WHERE id = 1; END",
    ),
];

/// An index that was added with [`SqlRules::PushTokens`]. It finds the users who have registered
/// the same phone.
const PUSH_TOKENS: &[(&str, &str)] = &[(
    "_orama_devices_token",
    "CREATE INDEX _orama_devices_token ON _orama_devices (token)",
)];

/// Earlier releases let several users register the same phone. The latest registration wins.
const FORGET_FORMER_OWNERS: &str = "DELETE FROM _orama_devices WHERE EXISTS \
    (SELECT 1 FROM _orama_devices AS later WHERE later.token = _orama_devices.token \
    AND later.provider = _orama_devices.provider \
    AND (later.updated_at, later.id) > (_orama_devices.updated_at, _orama_devices.id))";

/// Counts of each function's events and dead letters, and indexes that list both by function. They were added with
/// [`SqlRules::EventCounts`]. An event's size is its input plus 256 bytes of row overhead.
const EVENT_COUNTS: &[(&str, &str)] = &[
    (
        "_orama_event_counts",
        "CREATE TABLE _orama_event_counts (function TEXT PRIMARY KEY, waiting INTEGER NOT NULL DEFAULT 0, \
         waiting_bytes INTEGER NOT NULL DEFAULT 0, dead INTEGER NOT NULL DEFAULT 0, \
         dead_bytes INTEGER NOT NULL DEFAULT 0, dropped INTEGER NOT NULL DEFAULT 0)",
    ),
    (
        "_orama_events_of",
        "CREATE INDEX _orama_events_of ON _orama_events (function, due, id)",
    ),
    (
        "_orama_dead_letters_of",
        "CREATE INDEX _orama_dead_letters_of ON _orama_dead_letters (function, id)",
    ),
    (
        "_orama_event_counted",
        "CREATE TRIGGER _orama_event_counted AFTER INSERT ON _orama_events BEGIN \
         INSERT INTO _orama_event_counts (function, waiting, waiting_bytes) \
         VALUES (new.function, 1, length(new.input) + 256) ON CONFLICT (function) DO UPDATE SET \
         waiting = waiting + 1, waiting_bytes = waiting_bytes + excluded.waiting_bytes; END",
    ),
    (
        "_orama_event_uncounted",
        "CREATE TRIGGER _orama_event_uncounted AFTER DELETE ON _orama_events BEGIN \
         UPDATE _orama_event_counts SET waiting = waiting - 1, \
         waiting_bytes = waiting_bytes - length(old.input) - 256 WHERE function = old.function; END",
    ),
    (
        "_orama_dead_letter_counted",
        "CREATE TRIGGER _orama_dead_letter_counted AFTER INSERT ON _orama_dead_letters BEGIN \
         INSERT INTO _orama_event_counts (function, dead, dead_bytes) \
         VALUES (new.function, 1, length(new.input) + length(new.error) + 256) ON CONFLICT (function) DO UPDATE SET \
         dead = dead + 1, dead_bytes = dead_bytes + excluded.dead_bytes; END",
    ),
    (
        "_orama_dead_letter_uncounted",
        "CREATE TRIGGER _orama_dead_letter_uncounted AFTER DELETE ON _orama_dead_letters BEGIN \
         UPDATE _orama_event_counts SET dead = dead - 1, \
         dead_bytes = dead_bytes - length(old.input) - length(old.error) - 256 WHERE function = old.function; END",
    ),
];

/// Counts the rows from earlier releases.
const COUNT_EVENTS: &str = "INSERT INTO _orama_event_counts (function, waiting, waiting_bytes) \
    SELECT function, count(*), sum(length(input) + 256) FROM _orama_events GROUP BY function";
const COUNT_DEAD_LETTERS: &str = "INSERT INTO _orama_event_counts (function, dead, dead_bytes) \
    SELECT function, count(*), sum(length(input) + length(error) + 256) FROM _orama_dead_letters GROUP BY function \
    ON CONFLICT (function) DO UPDATE SET dead = excluded.dead, dead_bytes = excluded.dead_bytes";

/// The bytes that asynchronous invocations use, in one row for anonymous callers and one for all others. Added with
/// [`SqlRules::CallUsage`]. Both rows count results. The anonymous row also counts queued events and dead letters.
const CALL_USAGE: &[(&str, &str)] = &[
    (
        "_orama_call_usage",
        "CREATE TABLE _orama_call_usage (anonymous INTEGER PRIMARY KEY, bytes INTEGER NOT NULL)",
    ),
    (
        "_orama_anonymous_calls",
        "CREATE TABLE _orama_anonymous_calls (id TEXT PRIMARY KEY) WITHOUT ROWID",
    ),
    (
        "_orama_call_added",
        "CREATE TRIGGER _orama_call_added AFTER INSERT ON _orama_calls BEGIN UPDATE _orama_call_usage \
         SET bytes = bytes + ifnull(length(new.output), 0) + ifnull(length(new.error), 0) + 256 \
         WHERE anonymous = EXISTS (SELECT 1 FROM _orama_anonymous_calls WHERE id = new.id); END",
    ),
    (
        "_orama_call_changed",
        "CREATE TRIGGER _orama_call_changed AFTER UPDATE ON _orama_calls BEGIN UPDATE _orama_call_usage \
         SET bytes = bytes + ifnull(length(new.output), 0) + ifnull(length(new.error), 0) \
         - ifnull(length(old.output), 0) - ifnull(length(old.error), 0) \
         WHERE anonymous = EXISTS (SELECT 1 FROM _orama_anonymous_calls WHERE id = new.id); END",
    ),
    (
        "_orama_call_removed",
        "CREATE TRIGGER _orama_call_removed AFTER DELETE ON _orama_calls BEGIN UPDATE _orama_call_usage \
         SET bytes = bytes - ifnull(length(old.output), 0) - ifnull(length(old.error), 0) - 256 \
         WHERE anonymous = EXISTS (SELECT 1 FROM _orama_anonymous_calls WHERE id = old.id); \
         DELETE FROM _orama_anonymous_calls WHERE id = old.id; END",
    ),
    (
        "_orama_anonymous_event_added",
        concat!(
            "CREATE TRIGGER _orama_anonymous_event_added AFTER INSERT ON _orama_events \
             WHEN new.calls = 0 AND new.caller GLOB '",
            platform_sql!(ANONYMOUS_CALLER),
            "*' BEGIN \
             UPDATE _orama_call_usage SET bytes = bytes + (length(new.input) + 256) WHERE anonymous = 1; END"
        ),
    ),
    (
        "_orama_anonymous_event_removed",
        concat!(
            "CREATE TRIGGER _orama_anonymous_event_removed AFTER DELETE ON _orama_events \
             WHEN old.calls = 0 AND old.caller GLOB '",
            platform_sql!(ANONYMOUS_CALLER),
            "*' BEGIN \
             UPDATE _orama_call_usage SET bytes = bytes - (length(old.input) + 256) WHERE anonymous = 1; END"
        ),
    ),
    (
        "_orama_anonymous_letter_added",
        concat!(
            "CREATE TRIGGER _orama_anonymous_letter_added AFTER INSERT ON _orama_dead_letters \
             WHEN new.calls = 0 AND new.caller GLOB '",
            platform_sql!(ANONYMOUS_CALLER),
            "*' BEGIN \
             UPDATE _orama_call_usage SET bytes = bytes + (length(new.input) + 256) WHERE anonymous = 1; END"
        ),
    ),
    (
        "_orama_anonymous_letter_removed",
        concat!(
            "CREATE TRIGGER _orama_anonymous_letter_removed AFTER DELETE ON _orama_dead_letters \
             WHEN old.calls = 0 AND old.caller GLOB '",
            platform_sql!(ANONYMOUS_CALLER),
            "*' BEGIN \
             UPDATE _orama_call_usage SET bytes = bytes - (length(old.input) + 256) WHERE anonymous = 1; END"
        ),
    ),
];

/// Counts the rows from earlier releases, which did not record whether a result's caller was anonymous.
const COUNT_RESULTS: &str = "INSERT INTO _orama_call_usage \
    SELECT 0, ifnull(sum(ifnull(length(output), 0) + ifnull(length(error), 0) + 256), 0) FROM _orama_calls";
const COUNT_ANONYMOUS_EVENTS: &str = concat!(
    "INSERT INTO _orama_call_usage SELECT 1, ifnull(sum(size + 256), 0) FROM \
     (SELECT calls, caller, length(input) AS size FROM _orama_events UNION ALL \
     SELECT calls, caller, length(input) FROM _orama_dead_letters) WHERE calls = 0 AND caller GLOB '",
    platform_sql!(ANONYMOUS_CALLER),
    "*'"
);

/// Tables that are made together.
pub(super) struct Set {
    /// If this table or index exists, the whole set does.
    pub(super) first: &'static str,
    tables: &'static [(&'static str, &'static str)],
    /// Statements that fill the new tables.
    rows: &'static [&'static str],
}

const SETS: [(SqlRules, Set); 8] = [
    (
        SqlRules::OwnTables,
        Set {
            first: TABLES[0].0,
            tables: TABLES,
            rows: &["INSERT INTO _orama_queue VALUES (1, 0, 0)"],
        },
    ),
    (
        SqlRules::Files,
        Set {
            first: FILES[0].0,
            tables: FILES,
            rows: &["INSERT INTO _orama_files_total VALUES (1, 0)"],
        },
    ),
    (
        SqlRules::PushTokens,
        Set {
            first: PUSH_TOKENS[0].0,
            tables: PUSH_TOKENS,
            rows: &[FORGET_FORMER_OWNERS],
        },
    ),
    (
        SqlRules::EventCounts,
        Set {
            first: EVENT_COUNTS[0].0,
            tables: EVENT_COUNTS,
            rows: &[COUNT_EVENTS, COUNT_DEAD_LETTERS],
        },
    ),
    (
        SqlRules::CallUsage,
        Set {
            first: CALL_USAGE[0].0,
            tables: CALL_USAGE,
            rows: &[COUNT_RESULTS, COUNT_ANONYMOUS_EVENTS],
        },
    ),
    (
        SqlRules::Search,
        Set {
            first: workflow_tables::NAMES[0],
            tables: workflow_tables::TABLES,
            rows: &[workflow_tables::FIRST_ROW],
        },
    ),
    (
        SqlRules::Objects,
        Set {
            first: kv_and_r2_tables::TABLES[0].0,
            tables: kv_and_r2_tables::TABLES,
            rows: &[kv_and_r2_tables::FIRST_ROW],
        },
    ),
    (
        SqlRules::DurableObjects,
        Set {
            first: durable_object_tables::TABLES[0].0,
            tables: durable_object_tables::TABLES,
            rows: &[durable_object_tables::FIRST_ROW],
        },
    ),
];

/// The tables that exist under these rules.
pub(super) fn sets(rules: SqlRules) -> impl Iterator<Item = &'static Set> {
    let known = SETS.iter().filter(move |(since, _)| *since <= rules);
    known.map(|(_, set)| set)
}

impl Set {
    /// The statements that make the tables, in order.
    pub(super) fn create_statements(&self) -> impl Iterator<Item = &'static str> + use<> {
        let tables = self.tables.iter().map(|(_, text)| *text);
        tables.chain(self.rows.iter().copied())
    }
}

/// The newest rules that affect a platform statement. Newer ones would create unrelated tables, which could fail the
/// statement in a full database.
pub fn rules_for(sql: &str) -> SqlRules {
    if sql == COMPACT {
        SqlRules::LargeSorts
    } else if sql == crate::restore::RESTORE {
        SqlRules::CheckedRestores
    } else if sql == crate::restore::ADOPT {
        SqlRules::Adoption
    } else if sql.contains(durable_object_tables::PREFIX) {
        SqlRules::DurableObjects
    } else if sql.contains(kv_and_r2_tables::PREFIX) {
        SqlRules::Objects
    } else if sql == crate::SCRUB || workflow_tables::NAMES.iter().any(|name| sql.contains(name)) {
        SqlRules::Search
    } else if sql.contains("_orama_call_usage") || sql.contains("_orama_anonymous_calls") {
        SqlRules::CallUsage
    } else if sql.contains("_orama_event_counts")
        || sql.contains(platform_sql!(INTO_EVENTS))
        || sql.contains(platform_sql!(INTO_DEAD_LETTERS))
    {
        SqlRules::EventCounts
    } else if sql.contains("_orama_files") {
        SqlRules::Files
    } else if sql.contains(platform_sql!(INSERT_DEVICE)) {
        SqlRules::PushTokens
    } else {
        SqlRules::OwnTables
    }
}

/// Whether a schema object with a reserved name belongs to the platform.
pub(super) fn is_platform_object(name: &str, text: Option<&str>) -> bool {
    let mut objects = SETS.iter().flat_map(|(_, set)| set.tables).chain([
        &crate::restore::COUNTERS_ANCHOR,
        &crate::connection::SAVED_COUNTERS,
    ]);
    objects.any(|(known, definition)| *known == name && text == Some(definition))
}

#[cfg(test)]
mod tests {
    use super::*;

    // The expected text is spelled out, because log entries and databases of earlier releases contain it.
    #[test]
    fn shared_pieces_of_sql_never_change() {
        for (sql, newest) in [
            ("INSERT INTO _orama_events (event)", SqlRules::EventCounts),
            (
                "INSERT OR IGNORE INTO _orama_dead_letters (event)",
                SqlRules::EventCounts,
            ),
            ("INSERT INTO _orama_devices (id)", SqlRules::PushTokens),
            ("DELETE FROM _orama_events", SqlRules::OwnTables),
            ("DELETE FROM _orama_devices", SqlRules::OwnTables),
        ] {
            assert_eq!(rules_for(sql), newest, "{sql}");
        }
        assert_eq!(platform_sql!(BLOCKED_DUE), "9000000000000000");
        assert_eq!(platform_sql!(ANONYMOUS_CALLER), r#""Anonymous""#);
    }
}
