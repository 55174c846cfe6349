//! The platform's tables are created on demand, and hidden from tenants.

use super::*;
use crate::exports;

const ADD: &str = "INSERT INTO _orama_events(event, function, version, kind, source, topic, depth, calls, \
     caller, at, due, attempts, input) VALUES ('e', 'f', 0, 'pubsub', 't', 'a', 1, 0, '', 1, 1, 0, ?1)";

fn own(sql: &str) -> SqlOp {
    op(OpKind::Own, sql, vec![])
}

fn add(input: &str) -> SqlOp {
    op(OpKind::Own, ADD, vec![SqlValue::Text(input.into())])
}

fn waiting(db: &mut Db) -> String {
    let done = db.done(vec![own("SELECT waiting FROM _orama_queue")]);
    String::from_utf8(done[0].rows.clone().unwrap().json).unwrap()
}

#[test]
fn platform_tables_are_created_on_demand_and_count_events() {
    let mut db = Db::new();
    db.done(vec![exec("CREATE TABLE t(a)")]);
    let names = "SELECT count(*) AS n FROM sqlite_schema WHERE name LIKE '%event%'";
    assert_eq!(db.json(names), "[{\"n\":0}]");
    let done = db.done(vec![exec("INSERT INTO t VALUES (1)"), add("a"), add("b")]);
    assert_eq!(done[2].rows_affected, 1);
    assert_eq!(waiting(&mut db), "[{\"waiting\":2}]");
    db.done(vec![own("DELETE FROM _orama_events WHERE input = 'a'")]);
    assert_eq!(waiting(&mut db), "[{\"waiting\":1}]");
    // An entry is undone as a whole.
    let (failed, _) = db.fails(vec![add("c"), exec("INSERT INTO nowhere VALUES (1)")]);
    assert_eq!(failed, 1);
    assert_eq!(waiting(&mut db), "[{\"waiting\":1}]");
    // They do not hinder a tenant's schema changes.
    db.done(vec![exec("CREATE TABLE u(a)"), add("d")]);
    assert_eq!(waiting(&mut db), "[{\"waiting\":2}]");
}

#[test]
fn tenants_cannot_use_platform_tables_or_their_names() {
    for tables_exist in [false, true] {
        let mut db = Db::new();
        db.done(vec![exec("CREATE TABLE t(id INTEGER PRIMARY KEY, a)")]);
        if tables_exist {
            db.done(vec![add("a")]);
        }
        for sql in [
            "SELECT * FROM _orama_events",
            "DELETE FROM _orama_events",
            "DROP TABLE _orama_events",
            "CREATE TABLE _orama_queue (id INTEGER PRIMARY KEY, waiting INTEGER NOT NULL, sequence INTEGER NOT NULL)",
            "ALTER TABLE t RENAME TO _orama_queue",
            "ALTER TABLE t RENAME TO _orama_more",
            "CREATE TRIGGER x AFTER INSERT ON _orama_events BEGIN SELECT 1; END",
            "CREATE TABLE u(a REFERENCES _orama_events(id))",
        ] {
            let (_, error) = db.fails(vec![exec(sql)]);
            assert_eq!(error.code, SqlCode::InvalidArgument, "{sql}: {error:?}");
        }
        let copy = db.dir.path().join("copy.db");
        let source = rusqlite::Connection::open(db.path()).unwrap();
        let into = format!("VACUUM INTO '{}'", copy.display());
        source.execute_batch(&into).unwrap();
        exports::make_plain(&copy).unwrap();
        let plain = rusqlite::Connection::open(&copy).unwrap();
        let tables: i64 = plain
            .query_row("SELECT count(*) FROM sqlite_schema", [], |row| row.get(0))
            .unwrap();
        assert_eq!(tables, 1);
        assert_eq!(dump(&db.path()).len(), 1);
    }
}

#[test]
fn entry_fails_if_platform_tables_exceed_the_quota() {
    let mut db = Db::new();
    let mut small = transaction(vec![exec("CREATE TABLE t(a)")]);
    small.limits.pages = 4;
    db.apply(&small).unwrap();
    small.ops = vec![add("a")];
    let SqlOutcome::RolledBack { failed, error, .. } = db.apply(&small).unwrap() else {
        panic!("the tables fit into the quota");
    };
    assert_eq!((failed, error.code), (0, SqlCode::StorageQuotaExceeded));
    assert_eq!(db.json("SELECT count(*) AS n FROM t"), "[{\"n\":0}]");
    db.done(vec![add("a")]);
}

#[test]
fn platform_tables_do_not_depend_on_batching() {
    let entries = [
        transaction(vec![add("a"), exec("CREATE TABLE t(a)")]),
        transaction(vec![exec("INSERT INTO nowhere VALUES (1)"), add("b")]),
        transaction(vec![own(
            "UPDATE _orama_queue SET sequence = sequence + 1 RETURNING sequence",
        )]),
        transaction(vec![
            exec("INSERT OR ROLLBACK INTO t VALUES (abs('x'))"),
            add("c"),
        ]),
        transaction(vec![own("DELETE FROM _orama_events"), add("d")]),
    ];
    let items: Vec<_> = (1..).zip(&entries).map(|(n, t)| item(n, t)).collect();
    let mut hashes = Vec::new();
    for size in 1..=items.len() {
        let mut db = Db::new();
        let mut applied = Vec::new();
        for batch in items.chunks(size) {
            applied.extend(db.writer.apply(batch).unwrap());
        }
        hashes.push(applied.into_iter().map(|a| a.hash).collect::<Vec<_>>());
    }
    assert!(hashes.iter().all(|h| *h == hashes[0]), "{hashes:x?}");
}

/// Applies a transaction under these rules.
fn apply_under(db: &mut Db, rules: SqlRules, ops: Vec<SqlOp>) -> SqlOutcome {
    let entry = transaction(ops);
    let mut item = item(db.next, &entry);
    item.stamp.rules = rules;
    db.next += 1;
    let mut applied = db.writer.apply(&[item]).unwrap();
    applied.remove(0).outcome.unwrap()
}

#[test]
fn duplicate_push_token_keeps_the_latest_registration() {
    let mut db = Db::new();
    let devices = "INSERT INTO _orama_devices (id, user, device, provider, token, created_at, updated_at) \
        VALUES ('1', 'ada', 'd', 'expo', 't', 1, 1), ('2', 'bob', 'd', 'expo', 't', 2, 2), \
        ('3', 'eve', 'd', 'ntfy', 't', 0, 0), ('4', 'ada', 'e', 'expo', 'u', 1, 1)";
    let select_ids = own("SELECT group_concat(id, '') AS ids FROM _orama_devices");
    for (rules, ids) in [(SqlRules::Files, "1234"), (SqlRules::PushTokens, "234")] {
        let ops = match rules {
            SqlRules::Files => vec![own(devices), select_ids.clone()],
            _ => vec![select_ids.clone()],
        };
        let SqlOutcome::Committed(done) = apply_under(&mut db, rules, ops) else {
            panic!("{rules:?}");
        };
        let rows = &done.last().unwrap().rows.as_ref().unwrap().json;
        let expected = format!("[{{\"ids\":\"{ids}\"}}]");
        assert_eq!(String::from_utf8_lossy(rows), expected);
    }
    // The tenant can still change the schema, because the index is recognized as the platform's.
    db.done(vec![exec("CREATE TABLE t(a)")]);
}

#[test]
fn newer_rules_add_their_platform_tables() {
    let mut db = Db::new();
    let file = "INSERT INTO _orama_files VALUES ('c', 'n', 5, 1, NULL, '')";
    let before = apply_under(&mut db, SqlRules::OwnTables, vec![add("a")]);
    assert!(matches!(before, SqlOutcome::Committed(_)), "{before:?}");
    let early = apply_under(&mut db, SqlRules::OwnTables, vec![own(file)]);
    assert!(matches!(early, SqlOutcome::RolledBack { .. }), "{early:?}");
    let after = apply_under(&mut db, SqlRules::Files, vec![own(file)]);
    assert!(matches!(after, SqlOutcome::Committed(_)), "{after:?}");
    let total = db.done(vec![own("SELECT bytes FROM _orama_files_total")]);
    assert_eq!(total[0].rows.as_ref().unwrap().json, b"[{\"bytes\":5}]");
    assert_eq!(waiting(&mut db), "[{\"waiting\":1}]");
}

#[test]
fn analyze_skips_platform_tables_only_under_newer_rules() {
    let mut db = Db::new();
    db.done(vec![
        own("INSERT INTO _orama_files VALUES ('c', 'n', 5, 1, NULL, '')"),
        own("INSERT INTO _orama_object_parts VALUES ('c', 'v', 0, 5)"),
        own("INSERT INTO _orama_signals VALUES (1, 'r', 'paid', 1, 'true')"),
    ]);
    let analyzed = "SELECT count(DISTINCT tbl) AS n FROM sqlite_stat1 WHERE tbl IN ('_orama_files', '_orama_object_parts', '_orama_signals')";
    for (rules, tables) in [(SqlRules::Sessions, 3), (SqlRules::Objects, 0)].repeat(2) {
        apply_under(&mut db, rules, vec![exec("ANALYZE")]);
        assert_eq!(db.json(analyzed), format!("[{{\"n\":{tables}}}]"));
    }
}

#[test]
fn event_counts_include_rows_of_earlier_releases() {
    let mut db = Db::new();
    let letter = "INSERT INTO _orama_dead_letters VALUES (1, 'd', 'f', 2, 'cron', 't', '', 1, 0, '', 1, 1, 2, 'no', x'00')";
    let earlier = apply_under(&mut db, SqlRules::PushTokens, vec![add("abc"), own(letter)]);
    assert!(matches!(earlier, SqlOutcome::Committed(_)), "{earlier:?}");
    let mut counts = |ops: Vec<SqlOp>| {
        let read = own("SELECT waiting, waiting_bytes, dead, dead_bytes FROM _orama_event_counts");
        let ops = ops.into_iter().chain([read]).collect();
        let SqlOutcome::Committed(done) = apply_under(&mut db, SqlRules::EventCounts, ops) else {
            panic!("it was rolled back");
        };
        String::from_utf8(done.last().unwrap().rows.clone().unwrap().json).unwrap()
    };
    let rows = |waiting, bytes, dead, dead_bytes| {
        format!(
            "[{{\"waiting\":{waiting},\"waiting_bytes\":{bytes},\"dead\":{dead},\"dead_bytes\":{dead_bytes}}}]"
        )
    };
    assert_eq!(counts(vec![]), rows(1, 259, 1, 259));
    assert_eq!(counts(vec![add("d")]), rows(2, 516, 1, 259));
    let deletes =
        ["_orama_events", "_orama_dead_letters"].map(|table| own(&format!("DELETE FROM {table}")));
    assert_eq!(counts(deletes.into()), rows(0, 0, 0, 0));
}

#[test]
fn usage_of_asynchronous_invocations_includes_rows_of_earlier_releases() {
    let mut db = Db::new();
    let call = |id: &str| {
        own(&format!(
            "INSERT INTO _orama_calls VALUES ('{id}', 'f', 0, 'success', 1, 2, 3, NULL, x'0102')"
        ))
    };
    let letter = "INSERT INTO _orama_dead_letters \
        VALUES (1, 'd', 'f', 0, 'function', '', '', 0, 0, '\"Anonymous\"', 1, 1, 2, 'no', x'00')";
    let earlier = apply_under(
        &mut db,
        SqlRules::EventCounts,
        vec![call("old"), own(letter)],
    );
    assert!(matches!(earlier, SqlOutcome::Committed(_)), "{earlier:?}");
    let mut usage = |ops: Vec<SqlOp>| {
        let read = own("SELECT group_concat(bytes, ' ') AS bytes FROM _orama_call_usage");
        let ops = ops.into_iter().chain([read]).collect();
        let SqlOutcome::Committed(done) = apply_under(&mut db, SqlRules::CallUsage, ops) else {
            panic!("it was rolled back");
        };
        String::from_utf8(done.last().unwrap().rows.clone().unwrap().json).unwrap()
    };
    assert_eq!(usage(vec![]), r#"[{"bytes":"258 257"}]"#);
    let mark = own("INSERT INTO _orama_anonymous_calls VALUES ('new')");
    assert_eq!(usage(vec![mark, call("new")]), r#"[{"bytes":"258 515"}]"#);
    let failed = own("UPDATE _orama_calls SET output = NULL, error = 'abc'");
    assert_eq!(usage(vec![failed]), r#"[{"bytes":"259 516"}]"#);
    let deletes =
        ["_orama_calls", "_orama_dead_letters"].map(|table| own(&format!("DELETE FROM {table}")));
    assert_eq!(usage(deletes.into()), r#"[{"bytes":"0 0"}]"#);
}

#[test]
fn array_rows_are_rejected_under_older_rules() {
    let mut db = Db::new();
    db.done(vec![exec("CREATE TABLE t(a)")]);
    let ops = vec![
        exec("\0PRAGMA foreign_keys = OFF"),
        exec("\0INSERT INTO t VALUES (x'00') RETURNING a, 1"),
    ];
    let old = apply_under(&mut db, SqlRules::CallUsage, ops.clone());
    let SqlOutcome::RolledBack { failed, error, .. } = old else {
        panic!("older rules accepted array rows");
    };
    assert_eq!((failed, error.code), (0, SqlCode::InvalidArgument));
    let SqlOutcome::Committed(done) = apply_under(&mut db, SqlRules::ArrayRows, ops) else {
        panic!("array rows were rejected");
    };
    let rows = done[1].rows.as_ref().unwrap();
    assert_eq!(rows.json, br#"[[{"blob":"AA=="},1]]"#);
}
