//! The connection state that the SQL calls of one invocation share.

use orama_tests::sql::{Database, Op};
use orama_tests::{Deploy, Rng, Tenant, guests};
use rusqlite::OptionalExtension;
use serde_json::{Value, json};

const SCHEMA: [&str; 3] = [
    "CREATE TABLE parent(id INTEGER PRIMARY KEY, n UNIQUE)",
    "CREATE TABLE child(parent)",
    "CREATE TABLE pair(a PRIMARY KEY) WITHOUT ROWID",
];
/// `#` stands for a small number.
const STATEMENTS: [&str; 12] = [
    "INSERT INTO parent(n) VALUES (#)",
    "INSERT OR IGNORE INTO parent(n) VALUES (#)",
    "INSERT INTO parent(n) VALUES (#) ON CONFLICT DO UPDATE SET n = n",
    "REPLACE INTO pair VALUES (#)",
    "UPDATE parent SET n = n WHERE n > #",
    "WITH old AS (SELECT #) DELETE FROM parent WHERE n IN old",
    "CREATE INDEX IF NOT EXISTS by_parent ON child(parent)",
    "INSERT INTO child VALUES (last_insert_rowid()) RETURNING parent",
    "INSERT INTO child VALUES (changes()) RETURNING parent",
    "SELECT last_insert_rowid()",
    "SELECT changes()",
    "SELECT sum(parent) FROM child",
];

async fn deploy(tenant: &Tenant) {
    let module = guests::script(include_str!("../../../guests/scripts/sql-calls.js"));
    let deploy = Deploy::new("calls", &module);
    tenant.deploy(deploy.metadata("reuse", json!(true))).await;
}

async fn run(tenant: &Tenant, calls: Value) -> Vec<Value> {
    tenant
        .invoke("calls", calls.to_string())
        .await
        .expect(200)
        .parse()
}

/// The results of one transaction in SQLite itself.
fn expected(
    conn: &mut rusqlite::Connection,
    call: &[String],
) -> rusqlite::Result<Vec<Option<i64>>> {
    let transaction = conn.transaction()?;
    let value = |sql: &String| transaction.query_row(sql, [], |row| row.get(0)).optional();
    let values = call
        .iter()
        .map(|sql| value(sql).map(Option::flatten))
        .collect::<Result<_, _>>()?;
    transaction.commit().map(|()| values)
}

pub async fn sql_calls_of_an_invocation_share_connection_state(tenant: &Tenant) {
    deploy(tenant).await;
    run(tenant, json!([SCHEMA])).await;
    let dir = tempfile::tempdir().unwrap();
    let mut rng = Rng::new(57);
    let open = || rusqlite::Connection::open(dir.path().join("model.db")).unwrap();
    open().execute_batch(&SCHEMA.join(";")).unwrap();
    for _ in 0..12 {
        let mut call = |_| {
            let count = 1 + rng.below(3);
            let statement = |_| {
                let sql = STATEMENTS[rng.below(STATEMENTS.len() as u64) as usize];
                sql.replace('#', &rng.below(6).to_string())
            };
            Vec::from_iter((0..count).map(statement))
        };
        let calls = Vec::from_iter((0..20).map(&mut call));
        let mut conn = open();
        for (at, found) in run(tenant, json!(calls)).await.iter().enumerate() {
            match expected(&mut conn, &calls[at]) {
                Ok(values) => assert_eq!(*found, json!(values), "{:#?}", &calls[..=at]),
                Err(error) => assert!(found.as_str().unwrap().contains(&error.to_string())),
            }
        }
    }

    let database = Database::for_tenant(tenant);
    let child = "INSERT INTO child VALUES (last_insert_rowid()) RETURNING parent";
    let (status, error) = database.exec(child, vec![]).await.failed();
    assert!(
        status == 400 && error.to_string().contains("RETURNING"),
        "{error}"
    );
    for sql in [
        "SELECT changes()",
        "SELECT total_changes()",
        "\u{1}7,\u{1}SELECT 1",
    ] {
        assert_eq!(database.query(sql, vec![]).await.failed().0, 400, "{sql}");
    }
    let ops = ["INSERT INTO parent(id) VALUES (900)", child].map(|sql| Op::exec(sql, vec![]));
    database.transaction(&ops).await.done();
    assert_eq!(
        database
            .value("SELECT max(parent) FROM child", vec![])
            .await,
        900
    );
}

pub async fn foreign_keys_are_turned_off_or_the_pragma_is_rejected(tenant: &Tenant) {
    deploy(tenant).await;
    let calls = json!([
        [
            "CREATE TABLE parent(id INTEGER PRIMARY KEY) STRICT",
            "CREATE TABLE child(parent INT REFERENCES parent ON DELETE CASCADE) STRICT",
            "INSERT INTO parent VALUES (1)",
            "INSERT INTO child VALUES (1)",
            // As drizzle-kit rebuilds a table.
            "PRAGMA foreign_keys=OFF",
            "CREATE TABLE __new_parent(id INTEGER PRIMARY KEY, name)",
            "INSERT INTO __new_parent(id) SELECT id FROM parent",
            "DROP TABLE parent",
            "ALTER TABLE __new_parent RENAME TO parent",
            "PRAGMA foreign_keys=ON",
            "CREATE TRIGGER kept BEFORE DELETE ON child BEGIN SELECT raise(ABORT, 'no'); END",
        ],
        ["SELECT count(*) FROM child"],
        ["PRAGMA foreign_keys=OFF"],
        ["INSERT INTO child VALUES (2)"],
        ["INSERT INTO child VALUES ('a')"],
        ["DELETE FROM child"],
        // Even with foreign keys off, a function's text must not be parsed as a dump's FTS token list.
        [
            "PRAGMA foreign_keys=OFF",
            "CREATE VIRTUAL TABLE words USING fts5(a, content='')",
            "INSERT INTO words(rowid, a) VALUES (1, char(29, 28) || 'red fox')",
        ],
        ["SELECT count(*) FROM words('fox')"],
    ]);
    let results = run(tenant, calls).await;
    assert_eq!([&results[1], &results[7]], [&json!([1]); 2], "{results:?}");
    let errors = ["in one batch", "_FOREIGNKEY)", "_DATATYPE)", "_TRIGGER)"];
    for (result, words) in results[2..].iter().zip(errors) {
        assert!(result.as_str().unwrap().contains(words), "{result}");
    }
}
