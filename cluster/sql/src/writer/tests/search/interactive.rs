//! Random interactive transactions have the same results on a private connection and on every replica.

use orama_proto::sql::SavepointOp;

use super::super::interactive::Open;
use super::replicas::{Random, pages};
use super::*;
use crate::connection::Connection;

/// Beside those for full-text tables. `#` becomes a number.
const STATEMENTS: &[&str] = &[
    "CREATE TABLE IF NOT EXISTS parent(id INTEGER PRIMARY KEY AUTOINCREMENT, n UNIQUE, at DEFAULT (random()))",
    "CREATE TABLE IF NOT EXISTS child(p REFERENCES parent ON DELETE CASCADE, q REFERENCES parent DEFERRABLE INITIALLY DEFERRED)",
    "INSERT INTO parent(n) VALUES (#), (# + 1) RETURNING *",
    "INSERT OR FAIL INTO parent(n) VALUES (random()), (#)",
    "INSERT INTO child VALUES (#, NULL)",
    "INSERT INTO child VALUES (NULL, #)",
    "DELETE FROM parent WHERE n = #",
    "SELECT * FROM parent, child ORDER BY random() LIMIT 5",
    "ALTER TABLE parent ADD c#",
    "CREATE UNIQUE INDEX i# ON child(p)",
    "DROP INDEX i#",
    "SELECT name FROM pragma_table_info('parent')",
    "INSERT INTO notes VALUES (NULL, 'w# ' || random()), (#, 'w1')",
    "INSERT OR FAIL INTO notes VALUES (NULL, 'w# ' || random()), (#, 'w1')",
];

fn next_op(random: &mut Random, savepoints: &mut usize) -> SqlOp {
    match random.below(10) {
        0 | 1 => {
            *savepoints += 1;
            SavepointOp::Create.op()
        }
        2 if *savepoints > 0 => SavepointOp::RollBack.op(),
        3 if *savepoints > 0 && random.below(2) == 0 => {
            *savepoints -= 1;
            SavepointOp::Release.op()
        }
        3..=5 => {
            let sql = STATEMENTS[random.below(STATEMENTS.len())];
            exec(&sql.replace('#', &random.below(9).to_string()))
        }
        _ => random.statement(),
    }
}

fn files(db: &Db) -> (u64, Vec<String>) {
    let log = std::fs::metadata(db.path().with_extension("db-wal"));
    (log.map_or(0, |log| log.len()), dump(&db.path()))
}

/// `ORAMA_SEARCH_SEEDS` sets the number of logs.
#[test]
fn private_runs_and_replicas_agree_on_results_and_steps() {
    let seeds = std::env::var("ORAMA_SEARCH_SEEDS").map_or(3, |seeds| seeds.parse().unwrap());
    let mut commits = 0;
    for seed in 0..seeds {
        let mut random = Random(seed << 32);
        let mut leader = database();
        let mut idle = None;
        let mut schema_changes = 0;
        let mut entries = Vec::new();
        let mut expected = Vec::new();
        for round in 0..200 {
            let mut steps_left = None;
            let entry = if random.below(4) == 0 {
                random.entry()
            } else {
                let before = (round % 20 == 0).then(|| files(&leader));
                let conn = idle.take().filter(|conn: &Connection| !conn.is_stale());
                let conn = conn.unwrap_or_else(|| Connection::private(&leader.path()).unwrap());
                let mut open = Open::on(conn, schema_changes, transaction(Vec::new()));
                let mut savepoints = 0;
                let has_failed = (0..=random.below(12))
                    .any(|_| open.op(next_op(&mut random, &mut savepoints)).is_err());
                steps_left = Some(meter::left());
                let entry = open.entry();
                idle = (!has_failed).then(|| open.private.end().unwrap());
                assert!(before.is_none_or(|before| before == files(&leader)));
                if has_failed || random.below(8) == 0 {
                    continue;
                }
                entry
            };
            let applied = leader.writer.apply(&[item(leader.next, &entry)]);
            let applied = applied.unwrap().remove(0);
            leader.next += 1;
            schema_changes += u64::from(leader.writer.take_schema_change());
            if let Some(steps_left) = steps_left {
                match applied.outcome.as_ref().unwrap() {
                    SqlOutcome::Committed(_) => commits += 1,
                    SqlOutcome::RolledBack { error, .. } => {
                        assert_eq!(*error, SqlError::deferred_violation(), "seed {seed}");
                    }
                }
                let texts = Vec::from_iter(entry.ops.iter().map(|op| &op.sql));
                assert_eq!(meter::left(), steps_left, "seed {seed}: {texts:#?}");
            }
            entries.push(entry);
            expected.push(applied);
        }

        let items: Vec<Item<'_>> = (3..).zip(&entries).map(|(i, t)| item(i, t)).collect();
        for (longest, reopens) in [(1, true), (8, false), (items.len(), false)] {
            let mut replica = database();
            let mut at = 0;
            while at < items.len() {
                if reopens {
                    replica.writer = Writer::open(&replica.path(), false).unwrap();
                }
                let end = items.len().min(at + 1 + random.below(longest));
                for applied in replica.writer.apply(&items[at..end]).unwrap() {
                    assert_eq!(applied, expected[at], "seed {seed}, entry {at}");
                    at += 1;
                }
            }
            assert_eq!(pages(&replica), pages(&leader), "seed {seed}");
        }
        // No failed statement and no savepoint has left terms behind.
        let check = "INSERT INTO own(own) VALUES ('integrity-check')";
        let outcome = run_large(&mut leader, vec![exec(check)]);
        assert!(matches!(outcome, SqlOutcome::Committed(_)), "seed {seed}");
    }
    assert!(commits > 30 * seeds, "{commits}");
}

/// The index of a content table is only right if savepoints and failed statements undo its buffered terms too.
#[test]
fn index_follows_its_table_through_savepoints_and_failures() {
    let mut db = database();
    let mut random = Random(7);
    for round in 0..60 {
        let conn = Connection::private(&db.path()).unwrap();
        let mut open = Open::on(conn, 0, transaction(Vec::new()));
        open.op(SavepointOp::Create.op()).unwrap().unwrap();
        for _ in 0..8 {
            let number = random.below(6) + 1;
            let rows = format!("(NULL, 'a{round} ' || random()), ({number}, 'b{number}')");
            let op = match random.below(8) {
                0 => SavepointOp::Create.op(),
                1 => SavepointOp::RollBack.op(),
                2 => exec(&format!("DELETE FROM notes WHERE id = {number}")),
                3 => exec(&format!("INSERT OR FAIL INTO notes VALUES {rows}")),
                4 => exec(&format!("CREATE TABLE IF NOT EXISTS t{number}(a)")),
                5 => exec(&format!("ALTER TABLE t{number} ADD c{round}")),
                _ => exec(&format!("INSERT INTO notes VALUES {rows}")),
            };
            let _may_fail = open.op(op).unwrap();
        }
        let outcome = db.apply(&open.entry()).unwrap();
        assert!(matches!(outcome, SqlOutcome::Committed(_)), "{outcome:?}");
        let check = "INSERT INTO ext(ext, rank) VALUES ('integrity-check', 1)";
        db.done(vec![exec(check)]);
    }
}
