//! Reads and restores the rows that a backup keeps of the platform's own tables: events, dead letters, states of
//! triggers, results of calls, push devices, timers, workflow runs, KV, R2 and Durable Objects. Records of files are
//! not among them, because storing the files again creates them.

use std::path::Path;

use orama_proto::backup::PlatformRow;
use orama_proto::sql::{OpKind, SqlOp, SqlValue};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, OpenFlags};

use super::dump::DumpError;
use super::raw;

/// How a table's rows are read and written.
struct BackupTable {
    table: &'static str,
    read: &'static str,
    /// An idempotent write. Triggers maintain the queue's event count.
    write: &'static str,
}

/// A table that is kept with all its columns.
macro_rules! all_columns {
    ($table:literal, $values:literal) => {
        BackupTable {
            table: $table,
            read: concat!("SELECT * FROM ", $table),
            write: concat!(
                "INSERT INTO ",
                $table,
                " VALUES (",
                $values,
                ") ON CONFLICT DO NOTHING"
            ),
        }
    };
}

const BACKUP_TABLES: [BackupTable; 19] = [
    BackupTable {
        table: "_orama_queue",
        read: "SELECT sequence FROM _orama_queue WHERE id = 1",
        write: "UPDATE _orama_queue SET sequence = ?1 WHERE id = 1",
    },
    BackupTable {
        table: "_orama_events",
        read: "SELECT id, event, function, version, kind, source, topic, depth, calls, caller, at, due, attempts, \
            input FROM _orama_events",
        write: "INSERT INTO _orama_events (id, event, function, version, kind, source, topic, depth, calls, caller, \
            at, due, attempts, input) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13, ?14) \
            ON CONFLICT DO NOTHING",
    },
    BackupTable {
        table: "_orama_dead_letters",
        read: "SELECT id, event, function, version, kind, source, topic, depth, calls, caller, at, attempts, \
            failed_at, error, input FROM _orama_dead_letters",
        write: "INSERT INTO _orama_dead_letters (id, event, function, version, kind, source, topic, depth, calls, \
            caller, at, attempts, failed_at, error, input) \
            VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13, ?14, ?15) ON CONFLICT DO NOTHING",
    },
    BackupTable {
        table: "_orama_triggers",
        read: "SELECT id, ticked_at, missed, last_run_at, last_status, last_error FROM _orama_triggers",
        write: "INSERT INTO _orama_triggers (id, ticked_at, missed, last_run_at, last_status, last_error) \
            VALUES (?1, ?2, ?3, ?4, ?5, ?6) ON CONFLICT DO NOTHING",
    },
    BackupTable {
        table: "_orama_calls",
        read: "SELECT id, function, version, status, at, ended_at, duration_ms, error, output FROM _orama_calls",
        write: "INSERT INTO _orama_calls (id, function, version, status, at, ended_at, duration_ms, error, output) \
            VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9) ON CONFLICT DO NOTHING",
    },
    BackupTable {
        table: "_orama_devices",
        read: "SELECT id, user, device, provider, token, platform, app_version, created_at, updated_at, last_seen \
            FROM _orama_devices",
        write: "INSERT INTO _orama_devices (id, user, device, provider, token, platform, app_version, created_at, \
            updated_at, last_seen) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10) ON CONFLICT DO NOTHING",
    },
    // Restoring this row creates the triggers that ordered events need, even if the tables below are empty.
    BackupTable {
        table: "_orama_dispatch",
        read: "SELECT epoch FROM _orama_dispatch",
        write: "UPDATE _orama_dispatch SET epoch = ?1",
    },
    all_columns!("_orama_timers", "?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?"),
    all_columns!("_orama_invocation_ids", "?, ?, ?, ?"),
    all_columns!("_orama_runs", "?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?"),
    all_columns!("_orama_steps", "?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?"),
    all_columns!("_orama_signals", "?, ?, ?, ?, ?"),
    all_columns!("_orama_objects", "?, ?, ?, ?, ?, ?, ?, ?, ?, ?"),
    // Parts in their grace period belong to no key.
    BackupTable {
        read: "SELECT cid, version, start, size FROM _orama_object_parts LEFT JOIN _orama_files USING (cid) \
            WHERE ends IS NULL",
        ..all_columns!("_orama_object_parts", "?, ?, ?, ?")
    },
    // Deleted classes and orphaned values are left out, as are the owners of shards.
    BackupTable {
        read: "SELECT * FROM _orama_actor_classes WHERE name IS NOT NULL",
        ..all_columns!("_orama_actor_classes", "?, ?, ?, ?")
    },
    all_columns!("_orama_actor_names", "?, ?, ?"),
    all_columns!("_orama_actor_tags", "?, ?, ?"),
    // Triggers count an object's bytes again while its values are restored.
    BackupTable {
        read: "SELECT storage, class, a.id, shard, commit_id, 0, NULL, alarm, due, attempts, a.name \
            FROM _orama_actors AS a CROSS JOIN _orama_actor_classes AS c ON c.id = class WHERE c.name IS NOT NULL",
        ..all_columns!("_orama_actors", "?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?")
    },
    // Unmerged rows are merged here. The sweeper would otherwise finish a merge before all its rows are restored.
    BackupTable {
        read: "SELECT a.storage, v.key, v.part, v.value \
            FROM _orama_actors AS a CROSS JOIN _orama_actor_classes AS c ON c.id = class \
            CROSS JOIN _orama_actor_values AS v ON v.storage IN (a.storage, a.unmerged) \
            WHERE c.name IS NOT NULL AND v.value IS NOT NULL AND (v.storage IS a.unmerged OR NOT EXISTS \
            (SELECT 1 FROM _orama_actor_values AS s WHERE s.storage = a.unmerged AND s.key = v.key))",
        ..all_columns!("_orama_actor_values", "?, ?, ?, ?")
    },
];

/// The statement that writes a row of a backup; `None` for a table that this release does not know.
pub fn restore_row_op(row: PlatformRow) -> Option<SqlOp> {
    let backup = BACKUP_TABLES
        .iter()
        .find(|backup| backup.table == row.table)?;
    Some(SqlOp {
        kind: OpKind::Own,
        sql: backup.write.to_owned(),
        args: row.values,
    })
}

/// The file of a backup, open for reading these rows.
pub struct PlatformRows(Connection);

impl PlatformRows {
    /// Opens the file.
    pub fn open(path: &Path) -> Result<Self, DumpError> {
        raw::register().map_err(|fault| DumpError::File(fault.to_string()))?;
        let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        Ok(Self(Connection::open_with_flags(path, flags)?))
    }

    /// Passes the rows to `emit`, in an order in which they can be restored.
    ///
    /// # Errors
    /// Stops at the first error from the file or from `emit`.
    pub fn each<E: From<DumpError>>(
        &self,
        mut emit: impl FnMut(PlatformRow) -> Result<(), E>,
    ) -> Result<(), E> {
        let dump_error = |error: rusqlite::Error| DumpError::from(error);
        for backup in &BACKUP_TABLES {
            // A database that never had an event has no such tables.
            let exists = self.0.table_exists(None, backup.table);
            if !exists.map_err(dump_error)? {
                continue;
            }
            let mut statement = self.0.prepare(backup.read).map_err(dump_error)?;
            let columns = statement.column_count();
            let mut rows = statement.raw_query();
            while let Some(row) = rows.next().map_err(dump_error)? {
                let values: Result<Vec<SqlValue>, rusqlite::Error> = (0..columns)
                    .map(|column| row.get_ref(column).map(value))
                    .collect();
                emit(PlatformRow {
                    table: backup.table.to_owned(),
                    values: values.map_err(dump_error)?,
                })?;
            }
        }
        Ok(())
    }
}

fn value(value: ValueRef<'_>) -> SqlValue {
    match value {
        ValueRef::Null => SqlValue::Null,
        ValueRef::Integer(number) => SqlValue::Integer(number),
        ValueRef::Real(number) => SqlValue::Real(number),
        // The platform writes only UTF-8 into its tables.
        ValueRef::Text(text) => SqlValue::Text(String::from_utf8_lossy(text).into_owned()),
        ValueRef::Blob(bytes) => SqlValue::Blob(bytes.to_vec()),
    }
}

#[cfg(test)]
mod tests {
    use orama_proto::sql::SqlRules;
    use rusqlite::params_from_iter;
    use rusqlite::types::Value;

    use super::super::own_tables;
    use super::*;

    fn database(path: &Path) -> Connection {
        raw::register().unwrap();
        let conn = Connection::open(path).unwrap();
        for set in own_tables::sets(SqlRules::NEWEST) {
            set.create_statements()
                .for_each(|text| conn.execute_batch(text).unwrap());
        }
        conn
    }

    fn rows(path: &Path) -> Vec<PlatformRow> {
        let mut rows = Vec::new();
        let backup = PlatformRows::open(path).unwrap();
        backup
            .each::<DumpError>(|row| {
                rows.push(row);
                Ok(())
            })
            .unwrap();
        rows
    }

    #[test]
    fn restoring_rows_is_idempotent() {
        let dir = tempfile::tempdir().unwrap();
        let from = dir.path().join("from.db");
        let to = dir.path().join("to.db");
        let conn = database(&from);
        conn.execute_batch(
            "UPDATE _orama_queue SET sequence = 7;
            INSERT INTO _orama_events VALUES (3, 'e', 'f', 2, 'pubsub', 't', 'a', 1, 0, '', 1, 1, 0, x'00ff');
            INSERT INTO _orama_dead_letters VALUES (1, 'd', 'f', 2, 'cron', 't', '', 1, 0, '', 1, 1, 2, 'no', x'');
            INSERT INTO _orama_triggers VALUES ('t', 1, 0, NULL, NULL, NULL);
            INSERT INTO _orama_calls VALUES ('c', 'f', 1, 'done', 1, 2, 3, NULL, x'01');
            INSERT INTO _orama_devices VALUES ('i', 'u', 'd', 'ntfy', 'k', NULL, NULL, 1, 1, NULL);
            INSERT INTO _orama_timers VALUES (4, 't', 'f', 1, 'function', '', '', 0, 0, '', 1, 2, x'01');
            INSERT INTO _orama_invocation_ids VALUES ('f', 'once', 't', 3);
            INSERT INTO _orama_runs VALUES (5, 'r', 'e', 'f', 1, 0, '', 'failed', 0, 1, 2, 'no', NULL, '{}');
            INSERT INTO _orama_steps VALUES (6, 'r', 's', 'do', 'done', 1, 1, 2, NULL, NULL, '1');
            INSERT INTO _orama_objects VALUES (8, 'r2:b', 'k', 'v', 9, 'e', 1, NULL, '', x'');
            INSERT INTO _orama_object_parts VALUES ('c', 'v', 0, 9);
            INSERT INTO _orama_actor_classes VALUES (1, 'f', 'Kept', x'01'), (2, 'f', NULL, x'');
            INSERT INTO _orama_actor_names VALUES ('f', 'Kept', 1);
            INSERT INTO _orama_actor_tags VALUES (1, 'f', 'v1');
            INSERT INTO _orama_actor_shards VALUES (0, 1, 2, 3);
            INSERT INTO _orama_actors VALUES (10, 1, x'01', 0, 5, 0, NULL, 7, 8, 1, 'kept'),
                (20, 2, x'02', 0, 6, 0, NULL, NULL, NULL, 0, 'of a deleted class');
            INSERT INTO _orama_actor_values VALUES (10, x'6b', 0, x'76'), (20, 0, 0, x'01'), (30, 0, 0, x'02');
            INSERT INTO _orama_signals VALUES (7, 'r', 'paid', 1, 'true');",
        )
        .unwrap();
        let backup = rows(&from);
        assert_eq!(backup.len(), BACKUP_TABLES.len());
        let conn = database(&to);
        for row in backup.iter().chain(&backup) {
            let op = restore_row_op(row.clone()).unwrap();
            let args = op.args.into_iter().map(|arg| match arg {
                SqlValue::Null => Value::Null,
                SqlValue::Integer(number) => Value::Integer(number),
                SqlValue::Real(number) => Value::Real(number),
                SqlValue::Text(text) => Value::Text(text),
                SqlValue::Blob(bytes) => Value::Blob(bytes),
            });
            conn.execute(&op.sql, params_from_iter(args)).unwrap();
        }
        assert!(rows(&to) == backup);
        let waiting: i64 = conn
            .query_row("SELECT waiting FROM _orama_queue", [], |row| row.get(0))
            .unwrap();
        assert_eq!(waiting, 1);
        let object_bytes: i64 = conn
            .query_row("SELECT bytes FROM _orama_actor_usage", [], |row| row.get(0))
            .unwrap();
        assert_eq!(object_bytes, 160 + 51);
        let usage = || -> (i64, i64) {
            let sql = "SELECT timers, bytes FROM _orama_dispatch";
            conn.query_row(sql, [], |row| Ok((row.get(0)?, row.get(1)?)))
                .unwrap()
        };
        assert_eq!(usage(), (1, 5 * 128 + 20));
        conn.execute_batch(
            "UPDATE _orama_steps SET output = '12'; UPDATE _orama_runs SET error = NULL;
            DELETE FROM _orama_runs; DELETE FROM _orama_timers; DELETE FROM _orama_invocation_ids",
        )
        .unwrap();
        assert_eq!(usage(), (0, 0));
    }

    #[test]
    fn unmerged_commit_of_an_object_is_restored_merged() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("from.db");
        let conn = database(&path);
        conn.execute_batch(
            "INSERT INTO _orama_actor_classes VALUES (1, 'f', 'C', x'01');
            INSERT INTO _orama_actors VALUES (10, 1, x'01', 0, 5, 0, 11, NULL, NULL, 0, NULL);
            INSERT INTO _orama_actor_values VALUES (10, 1, 0, 'kept'), (10, 2, 0, 'old'), (10, 2, 1, 'old part'),
                (10, 3, 0, 'deleted'), (11, 2, 0, 'new'), (11, 3, 0, NULL);",
        )
        .unwrap();
        let backup = rows(&path);
        let object = backup.iter().find(|row| row.table == "_orama_actors");
        assert_eq!(object.unwrap().values[6], SqlValue::Null);
        let values: Vec<&[SqlValue]> = backup
            .iter()
            .filter(|row| row.table == "_orama_actor_values")
            .map(|row| &row.values[..])
            .collect();
        let expected = [(1, "kept"), (2, "new")].map(|(key, value)| {
            [
                SqlValue::Integer(10),
                SqlValue::Integer(key),
                SqlValue::Integer(0),
                SqlValue::Text(value.into()),
            ]
        });
        assert_eq!(values, expected);
    }

    #[test]
    fn other_tables_are_not_written_to() {
        let row = |table: &str| PlatformRow {
            table: table.to_owned(),
            values: Vec::new(),
        };
        assert!(restore_row_op(row("_orama_events")).is_some());
        assert!(
            restore_row_op(row("_orama_files")).is_none() && restore_row_op(row("notes")).is_none()
        );
    }
}
