//! The estimate is never too low, and not too high for typical SQL.

mod columns;
mod random;

use super::*;

fn views(texts: &[(&str, &str)]) -> Views {
    let to_owned = |(name, text): &(&str, &str)| ((*name).to_owned(), (*text).to_owned());
    Views::new(&texts.iter().map(to_owned).collect::<Vec<_>>())
}

#[test]
fn each_view_reference_adds_its_text_length() {
    let one = "CREATE VIEW one AS SELECT 1";
    let two = "CREATE VIEW Two AS SELECT * FROM one, 'ONE' -- one";
    let odd = "CREATE VIEW x AS SELECT [two].a FROM main.[two]";
    let views = views(&[("one", one), ("Two", two), ("odd \"]", odd)]);
    let weight = |sql: &str| views.expanded(sql) as usize - sql.len();
    // The name in a view's own text copies nothing.
    assert_eq!(weight("SELECT * FROM one"), one.len());
    assert_eq!(weight("SELECT one.a FROM main . one"), one.len());
    let two = two.len() + 2 * one.len();
    assert_eq!(weight("SELECT * FROM \"Two\" /* two */"), two);
    assert_eq!(weight("SELECT * FROM \"odd \"\"]\""), odd.len() + two);
    assert_eq!(weight("SELECT three, oneone, 1one FROM x"), 0);
}

/// How often a statement names the view `v`.
fn view_references(sql: &str) -> usize {
    let view = "CREATE VIEW v AS SELECT 1";
    let known = views(&[("v", view)]);
    (known.expanded(sql) as usize - sql.len()) / view.len()
}

#[test]
fn names_count_in_every_table_position() {
    for name in ["v", "V", "'v'", "\"v\"", "[V]", "`v`"] {
        for (sql, expected) in [
            ("SELECT * FROM {}", 1),
            (
                "SELECT * FROM{}",
                usize::from(!name.starts_with(['v', 'V'])),
            ),
            ("SELECT * FROM main.{}", 1),
            ("SELECT * FROM main . {} AS a, {}", 2),
            ("SELECT * FROM a, {}, {} b, c, {}", 3),
            ("SELECT * FROM a AS b NOT INDEXED, {}", 1),
            (
                "SELECT * FROM a JOIN {} ON (a.x = 1), {} LEFT JOIN {} USING (y)",
                3,
            ),
            ("SELECT * FROM a JOIN b ON a.x IN (1, 2), {}", 1),
            (
                "SELECT * FROM a NATURAL LEFT OUTER JOIN {} CROSS JOIN {}",
                2,
            ),
            ("SELECT * FROM ({}), ({}, a), ((({}))), (a, (b JOIN {}))", 4),
            ("SELECT * FROM json_each(1, 2), {}", 1),
            ("SELECT (SELECT 1 FROM a WHERE x), 2 FROM b, {}", 1),
            ("SELECT 1 FROM (SELECT 1 FROM b WHERE c), {}", 1),
            ("SELECT 1 FROM b, (VALUES (1, 2)), {}", 1),
            (
                "SELECT 1 FROM (WITH c AS (SELECT 1 ORDER BY 1) SELECT 1), {}",
                1,
            ),
            ("SELECT 1 WHERE 1 IN {} OR 2 NOT IN main.{}", 2),
            ("SELECT 1 FROM \"where\", {}", 1),
            ("SELECT 1 FROM [select] AS 'values', {}", 1),
            ("SELECT 1 FROM a ORDER BY 1 IN {}", 1),
            ("INSERT INTO {} VALUES (1)", 1),
            ("REPLACE INTO {} SELECT 1 FROM {}", 2),
            ("DELETE FROM {} WHERE x", 1),
            ("UPDATE {} SET a = 1 FROM {}, {}", 3),
            ("UPDATE OR IGNORE {} SET a = (SELECT 1 FROM {})", 2),
            (
                "CREATE TRIGGER t AFTER INSERT ON u BEGIN UPDATE OR ROLLBACK {} SET a = 1; END",
                1,
            ),
            // Unusual tokens and whitespace must not hide a name.
            ("SELECT 1 FROM a JOIN b ON :where, {}", 1),
            (
                "SELECT 1 FROM a JOIN b ON @select AND $values AND #set, {}",
                1,
            ),
            ("SELECT 1 FROM a JOIN b ON :a::b(where((((), {}", 1),
            ("SELECT ?1FROM a, {}", 1),
            ("SELECT ?1FROM a JOIN b ON x'00', {}", 1),
            ("SELECT 1 FROM \u{feff}{}, \u{feff} {}", 2),
            ("SELECT 1 FROM \x0b{}, a \x0b,\x0b {}", 2),
            ("SELECT 1 FROM/* ' */{}, -- ' (\n{}", 2),
            ("SELECT 1 FROM a, x'2c', {}", 1),
        ] {
            let sql = sql.replace("{}", name);
            assert_eq!(view_references(&sql), expected, "{sql}");
        }
    }
}

#[test]
fn string_values_are_not_view_references() {
    for sql in [
        "INSERT INTO t VALUES (1, 'v'), ('v', \"v\"), ('v', 'v')",
        "INSERT INTO t (a, b) SELECT 'v', 'v' UNION ALL SELECT 'v', 'v'",
        "INSERT INTO t VALUES ('v') ON CONFLICT (a) DO UPDATE SET a = 'v', b = 'v'",
        "UPDATE t SET a = 'v', b = CASE WHEN c = 'v' THEN 'v' ELSE f('v', 'v') END WHERE d = 'v'",
        "SELECT 'v', f('v'), ('v') FROM t WHERE a IN ('v', 'v', 'v') GROUP BY 'v', 'v'",
        "SELECT * FROM t JOIN u ON t.a IN ('v', 'v') AND t.b = 'v' ORDER BY 'v', 'v'",
        "SELECT * FROM json_each('v', 'v') LIMIT 1",
        "WITH c(a, b) AS (VALUES ('v', 'v')) SELECT 1 FROM t WHERE (a, b) = ('v', 'v')",
        "SELECT x'00', :v, @v, $v, $a::b(v)",
    ] {
        assert_eq!(view_references(sql), 0, "{sql}");
    }
}

/// A parenthesis inside a token does not affect where a definition ends.
#[test]
fn definitions_end_where_sqlite_ends_them() {
    for body in [
        "SELECT :a((() x",
        "SELECT $a(() x",
        "SELECT @a::b((,() x",
        "SELECT '(' || \"(\" || [(] || `(` x",
    ] {
        for opening in [
            "c AS (",
            "'c' AS \x0b(",
            "\u{feff} [c] AS NOT MATERIALIZED \u{feff}(",
        ] {
            let long = "+ 1".repeat(1000);
            let sql = format!("WITH {opening}{body}{long}) SELECT 1 FROM c, c a, 'c', (`c`)");
            let expanded = Views::default().expanded(&sql) as usize;
            assert!(expanded > sql.len() + 4 * long.len(), "{sql}");
        }
    }
    let table = ";CREATE TABLE t(g0 INT, 'g1' AS (g0 + g0), [g2] INT AS (\"g1\" + t.'g1'))";
    let expanded = Views::default().expanded(table) as usize;
    assert!(expanded > table.len() + 4 * "g0 + g0".len(), "{expanded}");
}

#[test]
fn exponential_views_and_ctes_exceed_the_limit() {
    let texts: Vec<(String, String)> = (1..3000)
        .map(|n| {
            let text = format!(
                "CREATE VIEW v{n} AS SELECT * FROM v{} a, v{} b",
                n - 1,
                n - 1
            );
            (format!("v{n}"), text)
        })
        .collect();
    let views = Views::new(&texts);
    assert!(views.expanded("SELECT * FROM v10") < EXPANDED_MAX);
    assert!(views.expanded("SELECT * FROM v20") > EXPANDED_MAX);
    assert_eq!(views.expanded("SELECT * FROM v2999"), u64::MAX);

    let chain = |length: usize| {
        let links: Vec<String> = (1..length)
            .map(|n| {
                format!(
                    "c{n}(x) AS NOT MATERIALIZED (SELECT x FROM c{} UNION SELECT x FROM c{})",
                    n - 1,
                    n - 1
                )
            })
            .collect();
        format!(
            "WITH c0 AS (SELECT 1 x), {} SELECT * FROM c{}",
            links.join(", "),
            length - 1
        )
    };
    assert!(Views::default().expanded(&chain(10)) < EXPANDED_MAX);
    assert!(Views::default().expanded(&chain(30)) > EXPANDED_MAX);
    let recursive =
        "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT * FROM c";
    assert!(Views::default().expanded(recursive) < 1000);
}

#[test]
fn generated_columns_count_where_they_are_named() {
    for column_type in ["", "INT", "DECIMAL(10, 2) GENERATED ALWAYS"] {
        let table = |columns: usize| {
            let columns: Vec<String> = (1..columns)
                .map(|n| format!("g{n} {column_type} AS (g{} + g{}) STORED", n - 1, n - 1))
                .collect();
            format!(
                "CREATE TABLE t (g0 INT CHECK (g0 > 1), {})",
                columns.join(", ")
            )
        };
        assert!(Views::default().expanded(&table(5)) < 10_000);
        assert!(Views::default().expanded(&table(40)) > EXPANDED_MAX);
    }
}

#[test]
fn invalid_sql_does_not_panic_the_estimator() {
    for piece in [
        "a AS (",
        "(",
        ")",
        "'",
        "\"",
        "[",
        "/*",
        "--",
        "a(",
        "as",
        "\0",
        "é",
        "1.",
        "a AS (b) (",
    ] {
        for times in [1, 2, 40_000] {
            let text = piece.repeat(times);
            views(&[("a", &text)]).expanded(&text);
        }
    }
}
