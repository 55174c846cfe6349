//! Generated migrations give the rows that SQLite gives, or change nothing.

use orama_tests::{Node, Rng, size};
use rusqlite::Connection;

use super::project::Project;

const TABLES: [&str; 3] = ["a", "b", "c"];
const OFF: &str = "PRAGMA foreign_keys=OFF";
const ON: &str = "PRAGMA foreign_keys=ON";

/// Three tables, each of which refers to the one before. `@` stands for the case's own suffix of names.
struct Schema {
    actions: [&'static str; 2],
}

impl Schema {
    fn columns(&self, table: usize) -> String {
        let reference = match table {
            0 => String::new(),
            _ => format!(
                "REFERENCES {}@ ON DELETE {}",
                TABLES[table - 1],
                self.actions[table - 1]
            ),
        };
        format!("(id INTEGER PRIMARY KEY, parent {reference})")
    }

    fn setup(&self) -> String {
        let create = |(at, name)| {
            format!(
                "CREATE TABLE {name}@{}; INSERT INTO {name}@ VALUES(1, 1), (2, 2), (3, 2);",
                self.columns(at)
            )
        };
        TABLES.into_iter().enumerate().map(create).collect()
    }

    fn script(&self, rng: &mut Rng) -> Vec<String> {
        let mut script = Vec::new();
        for _ in 0..rng.between(2, 6) {
            let at = rng.pick(&[0, 0, 1, 2]);
            let table = TABLES[at];
            let id = rng.between(1, 4);
            match rng.below(10) {
                0 | 1 => script.push(OFF.to_owned()),
                2 | 3 => script.push(ON.to_owned()),
                4 | 5 => script.push(format!("DELETE FROM {table}@ WHERE id = {id}")),
                6 => script.push(format!("INSERT INTO {table}@(parent) VALUES({id})")),
                _ => script.extend([
                    format!("CREATE TABLE new@{}", self.columns(at)),
                    format!("INSERT INTO new@ SELECT * FROM {table}@"),
                    format!("DROP TABLE {table}@"),
                    format!("ALTER TABLE new@ RENAME TO {table}@"),
                ]),
            }
        }
        script
    }
}

fn rows_query(tables: impl Iterator<Item = &'static str>) -> String {
    let rows = tables.map(|table| {
        format!("(SELECT json_group_array(json_array(id, parent) ORDER BY id) FROM {table}@)")
    });
    format!("SELECT {}", Vec::from_iter(rows).join(" || "))
}

/// Runs a script on SQLite, outside a transaction so that its PRAGMAs work. Returns the rows, and whether a
/// `DROP TABLE` has changed another table.
fn reference(setup: &str, script: &[String]) -> rusqlite::Result<(String, bool)> {
    let sqlite = Connection::open_in_memory()?;
    let run = |sql: &str| sqlite.execute_batch(&sql.replace('@', ""));
    let rows =
        |query: &str| sqlite.query_row(&query.replace('@', ""), [], |row| row.get::<_, String>(0));
    run(&format!("{ON}; {setup}"))?;
    let mut last_pragma = ON;
    let mut was_off = false;
    let mut has_cascaded = false;
    for sql in script {
        if sql.starts_with("PRAGMA") {
            last_pragma = sql;
            was_off |= sql == OFF;
        }
        let Some(dropped) = sql.strip_prefix("DROP TABLE ") else {
            run(sql)?;
            continue;
        };
        let others = rows_query(
            TABLES
                .into_iter()
                .filter(|table| !dropped.starts_with(table)),
        );
        let before = rows(&others)?;
        run(&format!(
            "{}; {sql}; {last_pragma}",
            if was_off { OFF } else { ON }
        ))?;
        has_cascaded |= rows(&others)? != before;
    }
    Ok((rows(&rows_query(TABLES.into_iter()))?, has_cascaded))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_generated_migration_gives_sqlites_rows_or_changes_nothing() {
    let mut rng = Rng::new(orama_tests::seed());
    let node = Node::start().await;
    let project = Project::new(&node, "generated").await;
    for case in 0..size(40, 300) {
        let schema = Schema {
            actions: [(); 2].map(|()| rng.pick(&["CASCADE", "CASCADE", "SET NULL", "NO ACTION"])),
        };
        let script = schema.script(&mut rng);
        let named = |sql: &str| sql.replace('@', &case.to_string());
        let text = named(&script.join(";\n"));
        let setup = format!("{case}_setup.sql");
        project.write(&setup, &named(&schema.setup()));
        project.migrate().await;
        let query = named(&rows_query(TABLES.into_iter()));
        let before = project.value(&query).await;

        project.write(
            &format!("{case}_test.sql"),
            &format!("SELECT {case};\n{text}"),
        );
        let expected = reference(&schema.setup(), &script);
        let output = project.orama.run(&["db", "migrate"]).await;
        let context = format!("{:?}\n{text}\n{output:?}", schema.actions);
        assert_eq!(
            output.code == 0,
            matches!(expected, Ok((_, false))),
            "{context}"
        );
        if output.code != 0 {
            assert_eq!(project.value(&query).await, before, "{context}");
            let allowed = project
                .orama
                .run(&["db", "migrate", "--allow-data-loss"])
                .await;
            assert_eq!(allowed.code == 0, expected.is_ok(), "{context}");
        }
        if let Ok((rows, _)) = expected {
            assert_eq!(project.value(&query).await, rows, "{context}");
        }
        project.clear();
    }
}
