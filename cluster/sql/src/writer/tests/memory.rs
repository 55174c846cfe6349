//! Statements over their memory or work limits fail identically in every batch, and change nothing.

use super::*;

fn large(ops: Vec<SqlOp>) -> SqlTransaction {
    let mut transaction = transaction(ops);
    transaction.limits.steps = 20_000_000;
    transaction
}

fn wide(n: usize) -> String {
    let values: Vec<String> = (0..n)
        .map(|at| format!("hex(zeroblob(500000)) || {at}"))
        .collect();
    format!("SELECT length(max({}))", values.join(", "))
}

fn log() -> Vec<SqlTransaction> {
    let insert = || exec("INSERT INTO t(a) VALUES(hex(randomblob(50)))");
    let endless = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c)";
    let too_wide = format!("INSERT INTO t(a) {}", wide(200));
    let read = wide(200);
    let endless_copy =
        format!("INSERT INTO t(a) {endless} SELECT length(hex(zeroblob(400000)) || x) FROM c");
    vec![
        large(vec![
            exec("CREATE TABLE t(id INTEGER PRIMARY KEY, a)"),
            insert(),
        ]),
        large(vec![insert()]),
        large(vec![insert(), exec(&too_wide)]),
        large(vec![insert()]),
        large(vec![insert(), query(&read), insert()]),
        large(vec![exec("UPDATE t SET a = a || random()"), insert()]),
        large(vec![insert(), exec(&endless_copy)]),
        large(vec![
            exec("CREATE TABLE u AS SELECT * FROM t"),
            exec(&too_wide),
        ]),
        large(vec![exec("CREATE TABLE u AS SELECT * FROM t"), insert()]),
        large(vec![
            exec("INSERT INTO t(a) SELECT hex(randomblob(400000)) FROM t"),
            insert(),
        ]),
        large(vec![query(
            "SELECT count(*) AS n, sum(length(a)) AS l FROM t",
        )]),
    ]
}

#[test]
fn memory_limits_do_not_depend_on_batching() {
    let log = log();
    let items: Vec<Item<'_>> = log.iter().zip(1..).map(|(tx, at)| item(at, tx)).collect();
    let mut alone = Db::new();
    let mut expected = Vec::new();
    for entry in &items {
        expected.extend(alone.writer.apply(&[*entry]).unwrap());
        alone.writer = Writer::open(&alone.path(), false).unwrap();
    }
    for size in [2, 3, 5, items.len()] {
        let mut db = Db::new();
        let mut all = Vec::new();
        for batch in items.chunks(size) {
            all.extend(db.writer.apply(batch).unwrap());
        }
        assert_eq!(all, expected, "batches of {size}");
    }
    let codes: Vec<Option<SqlCode>> = expected
        .iter()
        .map(|applied| match applied.outcome.as_ref().unwrap() {
            SqlOutcome::Committed(_) => None,
            SqlOutcome::RolledBack { error, .. } => Some(error.code),
        })
        .collect();
    let memory = Some(SqlCode::PayloadTooLarge);
    assert_eq!(codes[2], memory);
    assert_eq!(codes[4], memory);
    assert_eq!(codes[6], Some(SqlCode::DeadlineExceeded));
    assert_eq!(codes[7], memory);
    assert_eq!(codes.iter().flatten().count(), 4, "{codes:?}");
}

/// A budget that is exactly enough for an entry alone is enough in any batch, and one step less is not.
#[test]
fn budgets_are_exact_in_every_batch() {
    let mut log = log();
    for id in 100..103 {
        log.push(large(vec![
            exec(&format!("INSERT INTO t(id, a) VALUES({id}, 1)")),
            exec("UPDATE t SET a = a || hex(randomblob(7000)) WHERE length(a) < 200000"),
            exec("DELETE FROM t WHERE id % 5 = 0"),
            query("SELECT length(group_concat(substr(a, 1, 20000))) AS l FROM t"),
        ]));
    }
    let mut alone = Db::new();
    for tx in &mut log {
        let outcome = alone.apply(tx).unwrap();
        let steps_used = tx.limits.steps - crate::meter::left();
        if matches!(outcome, SqlOutcome::Committed(_)) {
            tx.limits.steps = steps_used;
        }
    }
    let alone = alone.writer.mark();
    for size in [1, 2, log.len()] {
        let mut db = Db::new();
        let items: Vec<Item<'_>> = log.iter().zip(1..).map(|(tx, at)| item(at, tx)).collect();
        for batch in items.chunks(size) {
            db.writer.apply(batch).unwrap();
        }
        assert_eq!(db.writer.mark(), alone, "batches of {size}");
    }
    // One step less for the one in the middle and for the last.
    for at in [8, log.len() - 1] {
        log[at].limits.steps -= 1;
        let mut marks = Vec::new();
        for size in [1, log.len()] {
            let mut db = Db::new();
            let items: Vec<Item<'_>> = log.iter().zip(1..).map(|(tx, at)| item(at, tx)).collect();
            let mut all = Vec::new();
            for batch in items.chunks(size) {
                all.extend(db.writer.apply(batch).unwrap());
            }
            let Some(SqlOutcome::RolledBack { error, .. }) = &all[at].outcome else {
                panic!("{:?}", all[at]);
            };
            assert_eq!(error.code, SqlCode::DeadlineExceeded);
            marks.push(db.writer.mark());
        }
        assert_eq!(marks[0], marks[1]);
        log[at].limits.steps += 1;
    }
}

/// An ALTER visits all views. Its cost must not depend on whether their columns are cached.
#[test]
fn cached_views_cost_the_same_steps() {
    let columns: Vec<String> = (0..900).map(|n| format!("a + {n} AS c{n}")).collect();
    let schema = large(vec![
        exec("CREATE TABLE t(id INTEGER PRIMARY KEY, a)"),
        exec("CREATE TABLE x(id INTEGER PRIMARY KEY, a, b)"),
        exec(&format!(
            "CREATE VIEW wide AS SELECT {} FROM t",
            columns.join(", ")
        )),
        exec("CREATE VIEW wider AS SELECT * FROM wide"),
        exec("CREATE VIEW widest AS SELECT * FROM wider"),
    ]);
    let warm_up = large(vec![query("SELECT count(*) AS n FROM widest")]);
    for alter in [
        "ALTER TABLE x RENAME COLUMN a TO a9",
        "ALTER TABLE x RENAME TO x9",
        "ALTER TABLE x DROP COLUMN b",
        "ALTER TABLE x ADD COLUMN e CHECK (e < 3)",
    ] {
        let mut last = large(vec![query("SELECT count(*) AS n FROM widest"), exec(alter)]);
        let mut steps_used = None;
        for has_enough_steps in [true, false] {
            let mut marks = Vec::new();
            for cold in [false, true] {
                let mut db = Db::new();
                db.apply(&schema).unwrap();
                db.apply(&warm_up).unwrap();
                if cold {
                    db.writer = Writer::open(&db.path(), false).unwrap();
                }
                let outcome = db.apply(&last).unwrap();
                let committed = matches!(outcome, SqlOutcome::Committed(_));
                assert_eq!(committed, has_enough_steps, "{alter}: {outcome:?}");
                if has_enough_steps {
                    let steps = last.limits.steps - crate::meter::left();
                    assert_eq!(*steps_used.get_or_insert(steps), steps, "{alter}");
                }
                marks.push(db.writer.mark());
            }
            assert_eq!(marks[0], marks[1], "{alter}");
            last.limits.steps = steps_used.unwrap() - 1;
        }
    }
}

/// A scratch file for which the machine has no memory is the machine's failure.
#[test]
fn apply_fails_when_scratch_memory_cannot_be_allocated() {
    let mut db = Db::new();
    let rows = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT 4000)
         INSERT INTO t SELECT hex(randomblob(1000)) FROM c";
    db.apply(&large(vec![exec("CREATE TABLE t(a)"), exec(rows)]))
        .unwrap();
    for op in [
        query("SELECT a FROM t ORDER BY a LIMIT 1 OFFSET 3999"),
        exec("UPDATE t SET a = a || 1 WHERE a > ''"),
    ] {
        crate::raw::deny_scratch_memory(true);
        let fault = db.apply(&large(vec![op.clone()]));
        crate::raw::deny_scratch_memory(false);
        assert!(fault.is_err(), "{fault:?}");
        db.writer = Writer::open(&db.path(), false).unwrap();
        let outcome = db.apply(&large(vec![op])).unwrap();
        assert!(matches!(outcome, SqlOutcome::Committed(_)), "{outcome:?}");
    }
}

/// Each IN (SELECT …) has a table of its own until the statement ends.
#[test]
fn ephemeral_tables_share_one_limit() {
    let mut db = Db::new();
    let rows = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT 190)
         INSERT INTO t(a) SELECT hex(randomblob(3500)) FROM c";
    let table = "CREATE TABLE t(id INTEGER PRIMARY KEY, a)";
    db.apply(&large(vec![exec(table), exec(rows)])).unwrap();
    let sum = |times: usize| {
        let parts: Vec<String> = (0..times)
            .map(|n| format!("('x' IN (SELECT a FROM t WHERE id <> {n}))"))
            .collect();
        let sums: Vec<String> = parts
            .chunks(50)
            .map(|chunk| format!("({})", chunk.join(" + ")))
            .collect();
        large(vec![query(&format!("SELECT {} AS n", sums.join(" + ")))])
    };
    // Under older rules, they must all fit in memory.
    let mut outcome = |times| {
        let entry = sum(times);
        let mut item = item(db.next, &entry);
        item.stamp.rules = SqlRules::EventCounts;
        db.next += 1;
        let mut applied = db.writer.apply(&[item]).unwrap();
        applied.remove(0).outcome.unwrap()
    };
    assert!(matches!(outcome(20), SqlOutcome::Committed(_)));
    for (times, word) in [(300, "room"), (5500, "SELECT")] {
        let SqlOutcome::RolledBack { error, .. } = outcome(times) else {
            panic!("{times} tables of more than a megabyte each");
        };
        assert!(error.message.contains(word), "{error}");
    }
}

/// SQLite checks existing rows against a new column itself.
#[test]
fn columns_with_checks_can_be_added() {
    let mut db = Db::new();
    let outcome = db.apply(&large(vec![
        exec("CREATE TABLE t(id INTEGER PRIMARY KEY, a TEXT) STRICT"),
        exec("INSERT INTO t VALUES (1, 'x')"),
        exec("ALTER TABLE t ADD COLUMN b INTEGER CHECK (b < 3)"),
        exec("ALTER TABLE t ADD COLUMN c TEXT NOT NULL DEFAULT 'y'"),
        query("SELECT b, c FROM t"),
    ]));
    assert!(
        matches!(outcome, Ok(SqlOutcome::Committed(_))),
        "{outcome:?}"
    );
    let rejected = db.apply(&large(vec![exec(
        "ALTER TABLE t ADD COLUMN d INTEGER DEFAULT 5 CHECK (d < 3)",
    )]));
    let Ok(SqlOutcome::RolledBack { error, .. }) = rejected else {
        panic!("{rejected:?}");
    };
    assert!(error.message.contains("CHECK"), "{error}");
}

/// An earlier entry's dirty pages may spill during this entry, and then share its rollback journal.
#[test]
fn rollback_limit_does_not_depend_on_earlier_entries() {
    let rows = |table: &str, count: u32| {
        large(vec![exec(&format!(
            "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT {count})
             INSERT INTO {table} SELECT x, x, zeroblob(3000) FROM c"
        ))])
    };
    let mut log = vec![large(vec![
        exec("CREATE TABLE t(id INTEGER PRIMARY KEY, a UNIQUE, b)"),
        exec("CREATE TABLE u(id INTEGER PRIMARY KEY, a, b)"),
    ])];
    log.extend([rows("t", 32_400), rows("u", 400)]);
    log.push(large(vec![exec("UPDATE u SET b = zeroblob(2999)")]));
    log.push(large(vec![exec(
        "UPDATE t SET b = zeroblob(2999), a = NULL",
    )]));
    for transaction in &mut log {
        transaction.limits.pages = 1 << 18;
    }
    let items: Vec<Item<'_>> = log.iter().zip(1..).map(|(tx, at)| item(at, tx)).collect();
    let mut apart = Db::new();
    let mut together = Db::new();
    for entry in &items {
        apart.writer.apply(&[*entry]).unwrap();
    }
    let (first, last) = items.split_at(3);
    for entry in first {
        together.writer.apply(&[*entry]).unwrap();
    }
    let applied = together.writer.apply(last).unwrap();
    assert!(matches!(applied[1].outcome, Some(SqlOutcome::Committed(_))));
    assert_eq!(apart.writer.mark(), together.writer.mark());
}

#[test]
fn running_out_of_steps_while_hashing_a_zeroblob_rolls_back() {
    for options in ["", "WITHOUT ROWID"] {
        let mut db = Db::new();
        let create = format!("CREATE TABLE t(id INTEGER PRIMARY KEY, a) {options}");
        db.done(vec![exec(&create)]);
        let mut entry = transaction(vec![exec("INSERT INTO t VALUES (1, zeroblob(64000))")]);
        entry.limits.steps = 0;
        while let SqlOutcome::RolledBack { error, .. } = db.apply(&entry).unwrap() {
            assert_eq!(error.code, SqlCode::DeadlineExceeded, "{error}");
            entry.limits.steps += 300;
        }
        assert!(entry.limits.steps > 2000);
        assert_eq!(db.json("SELECT length(a) AS n FROM t"), r#"[{"n":64000}]"#);
    }
}
