//! Checks the workload against plain SQLite.

use rusqlite::types::Value as Sql;

use super::*;

fn to_sql(value: &Value) -> Sql {
    match value {
        Value::Null => Sql::Null,
        Value::Bool(b) => Sql::Integer((*b).into()),
        Value::Number(n) if n.is_f64() => Sql::Real(n.as_f64().unwrap()),
        Value::Number(n) => Sql::Integer(n.as_i64().unwrap()),
        Value::String(text) => Sql::Text(text.clone()),
        _ => Sql::Blob(vec![0, 1, 2, 255]),
    }
}

fn run(conn: &rusqlite::Connection, op: &Op) -> rusqlite::Result<()> {
    let mut statement = conn.prepare(&op.sql)?;
    let mut rows = statement.query(rusqlite::params_from_iter(op.args.iter().map(to_sql)))?;
    while rows.next()?.is_some() {}
    Ok(())
}

/// Statements that only the platform rejects are skipped.
#[test]
fn expected_outcomes_match_plain_sqlite() {
    let mut conn = rusqlite::Connection::open_in_memory().unwrap();
    conn.execute_batch("PRAGMA foreign_keys = ON").unwrap();
    for sql in SCHEMA {
        conn.execute_batch(sql)
            .unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
    let mut ticks = 0u64;
    conn.progress_handler(
        1_000,
        Some(move || {
            ticks += 1;
            ticks.is_multiple_of(500)
        }),
    )
    .unwrap();
    let mut workload = Workload::new(Rng::new(4711));
    let mut tally = Tally::default();
    for _ in 0..6_000 {
        let statement = workload.draw();
        if statement.expect == Expect::Denied {
            continue;
        }
        conn.execute_batch("BEGIN").unwrap();
        let result = statement.ops.iter().try_for_each(|op| run(&conn, op));
        if result.is_ok() {
            conn.execute_batch("COMMIT").unwrap();
        } else if !conn.is_autocommit() {
            conn.execute_batch("ROLLBACK").unwrap();
        }
        tally.count(&statement, result.map_err(|e| e.to_string()));
    }
    let unexpected = tally.check(1);
    assert!(
        unexpected.is_empty(),
        "{}\n{}",
        unexpected.join("\n"),
        tally.table()
    );
    for query in LEFTOVER_QUERIES {
        let leftover_rows: i64 = conn.query_row(query, [], |row| row.get(0)).unwrap();
        assert_eq!(leftover_rows, 0, "{query}");
    }
}

/// This guarantees that statements which depend on earlier changes succeed once in each run.
#[test]
fn every_change_of_the_schema_succeeds_in_order() {
    let conn = rusqlite::Connection::open_in_memory().unwrap();
    for sql in SCHEMA {
        conn.execute_batch(sql).unwrap();
    }
    let mut in_order = std::collections::BTreeSet::new();
    for change in Workload::changes_in_order() {
        run(&conn, &change.ops[0]).unwrap_or_else(|e| panic!("{}: {e}", change.kind));
        in_order.insert(change.kind);
    }
    let mut workload = Workload::new(Rng::new(1));
    let drawn = (0..1_000).map(|_| workload.schema_change().kind).collect();
    assert_eq!(in_order, drawn);
}

#[test]
fn same_seed_generates_the_same_statements() {
    let draw = |seed| {
        let mut workload = Workload::new(Rng::new(seed));
        (0..50).map(|_| workload.draw()).collect::<Vec<_>>()
    };
    assert_eq!(draw(1), draw(1));
    assert_ne!(draw(1), draw(2));
}
