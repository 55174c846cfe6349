//! `orama db import FILE.csv --table NAME` is atomic, and round-trips CSV exports.

use std::fmt::Write as _;

use orama_tests::{Node, Orama, Tenant};
use serde_json::{Value, json};

async fn tenant(node: &Node, namespace: &str) -> (Tenant, Orama) {
    let tenant = node.tenant(namespace).await;
    let orama = Orama::for_tenant(&tenant);
    (tenant, orama)
}

fn write(orama: &Orama, name: &str, text: impl AsRef<[u8]>) {
    std::fs::write(orama.home().join(name), text).unwrap();
}

async fn query(orama: &Orama, sql: &str) -> Value {
    orama.json(&["db", "query", sql]).await["items"].clone()
}

/// The names of all tables except internal tables.
async fn tables(orama: &Orama) -> Value {
    let sql = "SELECT group_concat(name, ' ') AS names FROM (SELECT name FROM sqlite_master \
               WHERE type = 'table' AND name NOT LIKE '\\_orama\\_%' ESCAPE '\\' ORDER BY name)";
    query(orama, sql).await[0]["names"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn csv_import_creates_a_table_with_inferred_types() {
    let node = Node::start().await;
    let (_tenant, orama) = tenant(&node, "made").await;
    // The same data as Excel saves it in a locale with decimal commas, and as plain CSV.
    let excel = "\u{feff}id;name;zip;price;weight\r\n1;\"Ada; \"\"the\r\nfirst\"\"\";01234;1,50;1.5\r\n2;;99999;;2\r\n";
    write(&orama, "excel.csv", excel);
    let plain =
        "id,name,zip,price,weight\n1,\"Ada; \"\"the\r\nfirst\"\"\",01234,1.50,1.5\n2,,99999,,2\n";
    write(&orama, "plain.csv", plain);
    let rows = json!([
        {"id": 1, "name": "Ada; \"the\r\nfirst\"", "zip": "01234", "price": 1.5, "weight": 1.5},
        {"id": 2, "name": null, "zip": "99999", "price": null, "weight": 2},
    ]);
    write(&orama, "typed.csv", plain.replace(',', ", "));
    for file in ["excel", "plain", "typed"] {
        let csv = format!("{file}.csv");
        let output = orama.ok(&["db", "import", &csv, "--table", file]).await;
        let table = format!(
            "Created table \"{file}\"(\"id\" INTEGER, \"name\" TEXT, \"zip\" TEXT, \"price\" REAL, \"weight\" REAL)."
        );
        assert!(output.contains(&table), "{output}");
        assert!(output.contains("Imported 2 row(s)."), "{output}");
        let select_all = format!("SELECT * FROM {file} ORDER BY id");
        assert_eq!(query(&orama, &select_all).await, rows, "{file}");
    }
    assert_eq!(tables(&orama).await, json!("excel plain typed"));
}

#[tokio::test(flavor = "multi_thread")]
async fn csv_export_and_import_round_trip() {
    let node = Node::start().await;
    let (_tenant, orama) = tenant(&node, "back").await;
    for sql in [
        "CREATE TABLE t(id INTEGER PRIMARY KEY, r REAL, s TEXT, b BLOB)",
        "CREATE TABLE copy_of_t(id INTEGER PRIMARY KEY, r REAL, s TEXT, b BLOB)",
        "CREATE TABLE copy_of_one(s TEXT)",
        "INSERT INTO t VALUES (1, 0.1, '', x'00ff'), (2, 5.0, NULL, NULL), \
         (3, 1e300, ' a\"b,c'||char(13,10)||'é;', x''), (-9223372036854775808, -0.5, '007', NULL)",
        "CREATE TABLE one(s TEXT)",
        "INSERT INTO one VALUES (NULL), (''), ('x'), (NULL)",
    ] {
        orama.ok(&["db", "exec", sql]).await;
    }
    for table in ["t", "one"] {
        let select_all = format!("SELECT * FROM {table} ORDER BY rowid");
        let csv = orama.ok(&["db", "query", &select_all, "--csv"]).await;
        let file = format!("{table}.csv");
        write(&orama, &file, &csv);
        let copy = format!("copy_of_{table}");
        // Import into an existing table, and into a new table with inferred column types.
        let new_table = format!("new_{table}");
        for target in [&copy, &new_table] {
            orama.ok(&["db", "import", &file, "--table", target]).await;
            let sql = format!("SELECT * FROM {target} ORDER BY rowid");
            let again = orama.ok(&["db", "query", &sql, "--csv"]).await;
            assert_eq!(again, csv, "{target}");
        }
        let missing_rows = format!("SELECT * FROM {table} EXCEPT SELECT * FROM {copy}");
        assert_eq!(query(&orama, &missing_rows).await, json!([]), "{table}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_row_is_reported_and_nothing_is_imported() {
    let node = Node::start().await;
    let (_tenant, orama) = tenant(&node, "unfit").await;
    for sql in [
        "CREATE TABLE city(id INTEGER PRIMARY KEY)",
        "INSERT INTO city VALUES (1), (2)",
        "CREATE TABLE people(name TEXT NOT NULL, id INTEGER PRIMARY KEY, email TEXT UNIQUE, \
         age INTEGER CHECK (age < 200), city REFERENCES city(id), boss REFERENCES people(id))",
        "INSERT INTO people VALUES ('Ada', 1, 'ada@', 36, 1, NULL)",
    ] {
        orama.ok(&["db", "exec", sql]).await;
    }
    // The columns are in a different order, and the rows need several transactions.
    let file = |bad_row: &str| {
        let mut text = "id,name,email,age,city\n".to_owned();
        for id in 2..20_000 {
            match id {
                15_000 => writeln!(text, "{bad_row}").unwrap(),
                _ => writeln!(text, "{id},\"N\nN\",{id}@,,2").unwrap(),
            }
        }
        text
    };
    let count = "SELECT count(*) AS n FROM people";
    for (bad_row, words) in [
        ("15000,x,ada@,,", "UNIQUE constraint failed: people.email"),
        ("15000,,x@,,", "NOT NULL constraint failed: people.name"),
        ("15000,x,x@,200,", "CHECK constraint failed"),
        ("14999,x,x@,,", "UNIQUE constraint failed: people.id"),
        ("15000,x,x@,old,", "\"old\" is not a whole number"),
        ("15000,x,x@", "it has 3 cells"),
    ] {
        write(&orama, "people.csv", file(bad_row));
        let output = orama
            .run(&["db", "import", "people.csv", "--table", "people"])
            .await
            .expect_code(1);
        // A row takes two lines here.
        assert!(output.stderr.contains("line 29998: "), "{output:?}");
        assert!(output.stderr.contains(words), "{output:?}");
        assert!(output.stderr.contains("nothing was imported"), "{output:?}");
        assert_eq!(query(&orama, count).await, json!([{"n": 1}]), "{bad_row}");
        assert_eq!(tables(&orama).await, json!("city people"));
    }
    write(&orama, "people.csv", file("15000,x,x@,199,1"));
    orama
        .ok(&["db", "import", "people.csv", "--table", "People"])
        .await;
    assert_eq!(query(&orama, count).await, json!([{"n": 19_999}]));
    orama
        .ok(&["db", "exec", "CREATE TABLE trip(city REFERENCES city(id))"])
        .await;
    write(
        &orama,
        "trip.csv",
        format!("city\n{}9\n1\n", "2\n".repeat(500)),
    );
    let output = orama
        .run(&["db", "import", "trip.csv", "--table", "trip"])
        .await
        .expect_code(1);
    assert!(
        output.stderr.contains("line 502: FOREIGN KEY"),
        "{output:?}"
    );
    // Rows may refer to later rows of the same file.
    write(
        &orama,
        "more.csv",
        "name,id,boss\na,30000,30001\nb,30001,1\n",
    );
    orama
        .ok(&["db", "import", "more.csv", "--table", "people"])
        .await;
}
