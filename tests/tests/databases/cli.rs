//! `orama db`: table output, JSON output, import and export.

use std::process::Stdio;

use orama_tests::{Node, Orama, Tenant};
use serde_json::json;
use tokio::io::AsyncWriteExt;

/// Pipes lines into `orama db shell`, and returns its stdout, stderr and exit code.
async fn shell(orama: &Orama, lines: &str) -> (String, String, i32) {
    let mut child = orama
        .command(orama.home(), &["db", "shell"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("a shell");
    let mut stdin = child.stdin.take().expect("its stdin");
    stdin.write_all(lines.as_bytes()).await.expect("lines");
    drop(stdin);
    let result = child.wait_with_output().await.expect("the shell exits");
    (
        String::from_utf8(result.stdout).expect("UTF-8"),
        String::from_utf8(result.stderr).expect("UTF-8"),
        result.status.code().unwrap_or(-1),
    )
}

async fn tenant(node: &Node, namespace: &str) -> (Tenant, Orama) {
    let tenant = node.tenant(namespace).await;
    let orama = Orama::for_tenant(&tenant);
    (tenant, orama)
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_show_tables_and_counts() {
    let node = Node::start().await;
    let (_tenant, orama) = tenant(&node, "people").await;
    let create = "CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT, v)";
    let output = orama.ok(&["db", "exec", create]).await;
    assert!(output.contains("0 rows affected"), "{output}");
    let insert = "INSERT INTO t(name, v) VALUES(?, ?), (?, ?)";
    let output = orama
        .ok(&["db", "exec", insert, "Ada", "-1.5", "7 of 9", "null"])
        .await;
    assert!(
        output.contains("2 rows affected, last insert id 2"),
        "{output}"
    );
    let output = orama
        .ok(&["db", "query", "SELECT * FROM t ORDER BY id"])
        .await;
    let lines: Vec<&str> = output.lines().collect();
    assert_eq!(
        lines[..4],
        [
            "id  name       v",
            "--  ------  ----",
            " 1  Ada     -1.5",
            " 2  7 of 9  NULL"
        ]
    );
    assert!(lines[4].starts_with("(2 rows, "), "{output}");
    let body = orama
        .json(&[
            "db",
            "query",
            "SELECT name FROM t WHERE id = ?",
            "1",
            "--level",
            "weak",
        ])
        .await;
    assert_eq!(body["items"], json!([{"name": "Ada"}]));
    let exact = orama
        .json(&[
            "db",
            "query",
            "SELECT ? AS n, typeof(?) AS t",
            "--args",
            "[9223372036854775807, \"7\"]",
        ])
        .await;
    assert_eq!(exact["items"], json!([{"n": i64::MAX, "t": "text"}]));

    // Errors have the right exit codes and messages.
    let output = orama
        .run(&["db", "query", "SELECT * FROM nowhere"])
        .await
        .expect_code(1);
    assert!(output.stderr.contains("nowhere"), "{output:?}");
    let output = orama
        .run(&["db", "query", "DELETE FROM t"])
        .await
        .expect_code(1);
    assert!(output.stderr.contains("/v1/rqlite/exec"), "{output:?}");
    orama.run(&["db", "query"]).await.expect_code(2);
    orama
        .run(&["db", "query", "SELECT 1", "--level", "some"])
        .await
        .expect_code(2);
    orama
        .run(&["db", "query", "SELECT 1", "--args", "{}"])
        .await
        .expect_code(2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shell_runs_a_script_up_to_its_first_error() {
    let node = Node::start().await;
    let (_tenant, orama) = tenant(&node, "shell").await;
    let (out, err, code) = shell(
        &orama,
        "-- a comment\n\
         CREATE TABLE t(a); CREATE TABLE log(a);\n\
         CREATE TRIGGER tr AFTER INSERT ON t BEGIN\n  INSERT INTO log VALUES(new.a);\nEND;\n\
         WITH x(a) AS (VALUES(1), (2))\n  INSERT INTO t SELECT a FROM x;\n\
         SELECT count(*) AS n FROM log;\n\
         .tables\n.schema t\n.timer on\nSELECT 1 AS last\n",
    )
    .await;
    assert_eq!((code, err.as_str()), (0, ""), "{out}");
    assert!(out.contains("n\n-\n2\n(1 row)\n"), "{out}");
    assert!(out.contains("log   table\nt     table\n"), "{out}");
    assert!(out.contains("CREATE TABLE t(a);\n"), "{out}");
    assert!(out.contains("CREATE TRIGGER tr"), "{out}");
    assert!(out.contains("last\n----\n   1\n(1 row, "), "{out}");
    for (script, words, expected) in [
        ("SELECT 1;\n\nSELEC;\nSELECT 2;\n", "syntax", 1),
        ("SELECT 1;\n\n.unknown\nSELECT 2;\n", ".unknown", 2),
    ] {
        let (out, err, code) = shell(&orama, script).await;
        assert_eq!(code, expected, "{err}");
        assert!(err.contains(words) && err.contains("line 3"), "{err}");
        assert_eq!(out.matches("(1 row)").count(), 1, "{out}");
    }
    let (out, err, code) = shell(&orama, "SELECT 1;\n.quit\nSELECT 2;\n").await;
    assert_eq!((code, err.as_str()), (0, ""), "{out}");
    assert_eq!(out.matches("(1 row)").count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn export_and_import_round_trip() {
    let node = Node::start().await;
    let (_tenant, orama) = tenant(&node, "source").await;
    let mut script = String::from(
        "CREATE TABLE parent(id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT);\n\
         CREATE TABLE child(id INTEGER PRIMARY KEY, parent REFERENCES parent(id), data BLOB, r REAL);\n\
         CREATE INDEX by_parent ON child(parent);\n\
         CREATE VIEW names AS SELECT name FROM parent;\n",
    );
    for n in 0..250 {
        script.push_str(&format!(
            "INSERT INTO parent(name) VALUES('it''s; {n}\nline');\n"
        ));
        script.push_str(&format!(
            "INSERT INTO child VALUES({n}, {}, x'00ff', {n}.5);\n",
            n + 1
        ));
    }
    let file = orama.home().join("in.sql");
    std::fs::write(&file, &script).unwrap();
    let output = orama.ok(&["db", "import", "in.sql"]).await;
    assert!(
        output.contains("Imported 504 statement(s) in 6 transaction(s)."),
        "{output}"
    );

    let output = orama.ok(&["db", "export", "out.db"]).await;
    assert!(output.contains("out.db"), "{output}");
    let bytes = std::fs::read(orama.home().join("out.db")).unwrap();
    assert!(bytes.starts_with(b"SQLite format 3\0"));
    orama.run(&["db", "export", "out.db"]).await.expect_code(2);
    orama.ok(&["db", "export", "out.db", "--force"]).await;
    orama.ok(&["db", "export", "out.sql"]).await;
    for file in ["out.db", "out.sql"] {
        let permissions = orama.home().join(file).metadata().unwrap().permissions();
        assert_eq!(
            std::os::unix::fs::PermissionsExt::mode(&permissions) & 0o077,
            0,
            "{file}"
        );
    }
    let text = std::fs::read_to_string(orama.home().join("out.sql")).unwrap();
    assert!(
        text.contains("CREATE TABLE parent") && !text.contains("_orama_"),
        "{text}"
    );

    let sums = "SELECT (SELECT count(*) FROM parent) AS p, (SELECT count(*) FROM child) AS c, \
                (SELECT sum(r) FROM child) AS r, (SELECT max(seq) FROM sqlite_sequence) AS s, \
                (SELECT count(*) FROM names WHERE name LIKE '%' || char(10) || 'line') AS v";
    let before = orama.json(&["db", "query", sums]).await;
    assert_eq!(before["items"][0]["p"], 250);
    for (name, file) in [("from-db", "out.db"), ("from-sql", "out.sql")] {
        let (_, target) = tenant(&node, name).await;
        let path = orama.home().join(file).display().to_string();
        target.ok(&["db", "import", &path]).await;
        let after = target.json(&["db", "query", sums]).await;
        assert_eq!(after["items"], before["items"], "{file}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn importing_a_sqlite3_dump_affects_only_its_own_tables() {
    let node = Node::start().await;
    let (_tenant, orama) = tenant(&node, "counters").await;
    let file = |name: &str, text: &str| std::fs::write(orama.home().join(name), text).unwrap();
    let jobs = "CREATE TABLE jobs(id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO jobs VALUES(3); DELETE FROM jobs;";
    file("jobs.sql", jobs);
    orama.ok(&["db", "import", "jobs.sql"]).await;
    let dump = "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n\
        CREATE TABLE people(id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT);\n\
        INSERT INTO people VALUES(7,'a');\n\
        DELETE FROM sqlite_sequence;\nINSERT INTO sqlite_sequence VALUES('people',9);\nCOMMIT;\n";
    file("people.sql", dump);
    orama.ok(&["db", "import", "people.sql"]).await;
    let counters = "SELECT name, seq FROM sqlite_sequence ORDER BY name";
    let counters = orama.json(&["db", "query", counters]).await;
    let expected = json!([{"name": "jobs", "seq": 3}, {"name": "people", "seq": 9}]);
    assert_eq!(counters["items"], expected);

    file(
        "search.sql",
        "CREATE TABLE before(a);\nCREATE VIRTUAL TABLE found USING fts4(text);\n",
    );
    let rejected = orama.run(&["db", "import", "search.sql"]).await;
    assert!(rejected.stderr.contains("virtual tables"), "{rejected:?}");
    let tables = "SELECT count(*) AS n FROM sqlite_master WHERE name = 'before'";
    let tables = orama.json(&["db", "query", tables]).await;
    assert_eq!(tables["items"], json!([{"n": 0}]));
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_database_can_be_exported_and_imported() {
    let node = Node::start().await;
    let (_tenant, orama) = tenant(&node, "unwritten").await;
    for file in ["empty.db", "empty.sql"] {
        orama.ok(&["db", "export", file]).await;
        let path = orama.home().join(file);
        assert!(std::fs::metadata(&path).unwrap().len() > 0, "{file}");
        let output = orama.ok(&["db", "import", file]).await;
        assert!(output.contains("Imported 0 statement(s)"), "{output}");
        // Plain SQLite can open the export too.
        let conn = rusqlite::Connection::open_in_memory().unwrap();
        match file {
            "empty.db" => {
                let conn = rusqlite::Connection::open(&path).unwrap();
                conn.execute_batch("CREATE TABLE t(a)").unwrap();
            }
            _ => conn
                .execute_batch(&std::fs::read_to_string(&path).unwrap())
                .unwrap(),
        }
    }
    let tables = orama
        .json(&[
            "db",
            "query",
            "SELECT count(*) AS n FROM sqlite_master WHERE type = 'table' AND name = 't'",
        ])
        .await;
    assert_eq!(tables["items"], json!([{"n": 0}]));
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_import_reports_the_line_and_the_applied_statements() {
    let node = Node::start().await;
    let (_tenant, orama) = tenant(&node, "failing").await;
    let mut script = String::from("CREATE TABLE t(a INTEGER PRIMARY KEY);\n");
    for n in 1..120 {
        script.push_str(&format!("INSERT INTO t VALUES({n});\n"));
    }
    script.push_str("INSERT INTO t VALUES(1);\nINSERT INTO t VALUES(1000);\n");
    std::fs::write(orama.home().join("a.sql"), &script).unwrap();
    let output = orama.run(&["db", "import", "a.sql"]).await.expect_code(1);
    for part in ["line 121", "UNIQUE", "100 statement(s) before", "line 101"] {
        assert!(output.stderr.contains(part), "{part}: {output:?}");
    }
    let rows = orama
        .json(&["db", "query", "SELECT max(a) AS m FROM t"])
        .await;
    assert_eq!(rows["items"], json!([{"m": 99}]));
    for (name, content, words) in [
        ("b.sql", &b"SELECT '\xff';"[..], "UTF-8"),
        ("c.db", b"no such file", "c.db"),
        ("d.csv", b"a,b", ".sql"),
    ] {
        std::fs::write(orama.home().join(name), content).unwrap();
        let output = orama.run(&["db", "import", name]).await;
        assert!(
            output.code != 0 && output.stderr.contains(words),
            "{output:?}"
        );
    }
    orama
        .run(&["db", "import", "nowhere.sql"])
        .await
        .expect_code(1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_among_merged_rows_names_its_line_and_can_be_resumed() {
    let node = Node::start().await;
    let (_tenant, orama) = tenant(&node, "merged").await;
    // The rows fill more than one transaction.
    let write = |duplicate: u32| {
        let mut dump = "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n\
            CREATE TABLE t(a INTEGER PRIMARY KEY, b);\n"
            .to_owned();
        for line in 4..2000 {
            let id = if line == duplicate { 4 } else { line };
            dump += &format!("INSERT INTO t VALUES({id},'{line:600}');\n");
        }
        std::fs::write(orama.home().join("a.sql"), dump + "COMMIT;\n").unwrap();
    };
    write(1900);
    let output = orama.run(&["db", "import", "a.sql"]).await.expect_code(1);
    let error = output.stderr;
    assert!(
        error.contains("line 1900: ") && error.contains("UNIQUE"),
        "{error}"
    );
    let (_, advice) = error.split_once("--from ").unwrap();
    let from = advice.split(|c: char| !c.is_ascii_digit()).next().unwrap();
    write(0);
    let resumed = orama.json(&["db", "import", "a.sql", "--from", from]).await;
    assert_eq!(resumed["transactions"], 1);
    let query = "SELECT count(*) AS n FROM t WHERE a = CAST(b AS INTEGER)";
    let rows = orama.json(&["db", "query", query]).await;
    assert_eq!(rows["items"], json!([{"n": 1996}]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dump_waits_for_a_rate_limit_and_its_triggers_see_each_row() {
    let node = Node::start().await;
    let (_tenant, orama) = tenant(&node, "limited").await;
    let mut dump = "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n\
        CREATE TABLE t(a INTEGER PRIMARY KEY AUTOINCREMENT);\nCREATE TABLE seen(n);\n"
        .to_owned();
    dump += &"INSERT INTO t VALUES(NULL);\n".repeat(11_000);
    dump += "INSERT INTO seen VALUES(changes());\n\
        CREATE TRIGGER note AFTER INSERT ON t BEGIN INSERT INTO seen SELECT seq FROM sqlite_sequence; END;\n";
    dump += &"INSERT INTO t VALUES(NULL);\n".repeat(3);
    std::fs::write(orama.home().join("a.sql"), dump + "COMMIT;\n").unwrap();
    let limit = async |requests| {
        let limits = Some(json!({"limits": {"requests": requests}}));
        let path = "/v1/admin/namespaces/limited/limits";
        node.admin(reqwest::Method::PATCH, path, limits)
            .await
            .expect(200);
    };
    limit("2/s").await;
    let import = orama.run(&["db", "import", "a.sql"]).await.expect_code(0);
    assert!(import.stdout.contains("3 transaction(s)"), "{import:?}");
    limit("1000/s").await;
    let query = "SELECT group_concat(n) AS seen FROM seen";
    let rows = orama.json(&["db", "query", query]).await;
    assert_eq!(rows["items"], json!([{"seen": "1,11000,11001,11002"}]));

    // Now the trigger is in the database, and not in the file.
    let inserts = "INSERT INTO t VALUES(NULL);\n".repeat(4);
    let dump = format!(
        "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\nDELETE FROM seen;\n{inserts}COMMIT;\n"
    );
    std::fs::write(orama.home().join("b.sql"), dump).unwrap();
    orama.ok(&["db", "import", "b.sql"]).await;
    let rows = orama.json(&["db", "query", query]).await;
    assert_eq!(rows["items"], json!([{"seen": "11003,11004,11005,11006"}]));
}
