//! The expansion of column expressions.

use super::*;

fn weight(views: &[(&str, &str)], sql: &str) -> u64 {
    super::views(views).expanded(sql)
}

/// Views `v0` to `v{levels}`, of texts with `{p}` for the view before.
fn chain(levels: usize, first: &str, text: &str) -> Views {
    let mut texts = vec![("v0".to_owned(), format!("CREATE VIEW v0{first}"))];
    for n in 1..=levels {
        let text = text.replace("{p}", &format!("v{}", n - 1));
        texts.push((format!("v{n}"), format!("CREATE VIEW v{n}{text}")));
    }
    Views::new(&texts)
}

#[test]
fn exponential_columns_exceed_the_limit() {
    for (text, query) in [
        (" AS SELECT a + a AS a FROM {p}", "a"),
        (" AS SELECT a + a a FROM {p}", "a"),
        ("(a) AS SELECT a + a FROM {p}", "a"),
        ("(a, b) AS SELECT a + a, 1 FROM {p}", "a"),
        (" AS SELECT a || \"a\" AS \"a\" FROM {p} WHERE 1", "[A]"),
        (" AS SELECT p.a + p.'a' AS 'a' FROM {p} AS p", "a"),
        (" AS SELECT * FROM (SELECT a + a AS a FROM {p})", "a"),
        (
            " AS SELECT 1 AS b, a + a AS a FROM {p} UNION ALL SELECT 1, 2 FROM t",
            "a",
        ),
        (
            " AS SELECT 1 AS a FROM t UNION ALL SELECT a + a FROM {p}",
            "a",
        ),
        (
            " AS WITH c(a) AS (SELECT a + a FROM {p}) SELECT a FROM c",
            "a",
        ),
        (
            " AS WITH c AS (SELECT a + a AS b FROM {p}) SELECT b AS a FROM c",
            "a",
        ),
        (" AS SELECT (SELECT a + a) AS a FROM {p}", "a"),
        (
            " AS SELECT (SELECT b + b FROM (SELECT a AS b FROM t)) AS a FROM {p}",
            "a",
        ),
        (
            " AS SELECT CASE WHEN a THEN a END AS a FROM {p} ORDER BY 1",
            "a",
        ),
        (" AS SELECT (a IS DISTINCT FROM a) AS a FROM {p}", "a"),
    ] {
        let views = chain(40, " AS SELECT a FROM t", text);
        assert!(
            views.expanded(&format!("SELECT {query} FROM v40")) > EXPANDED_MAX,
            "{text}"
        );
        assert!(
            views.expanded(&format!("SELECT {query} FROM v3")) < EXPANDED_MAX,
            "{text}"
        );
    }
    let nested = |levels: usize| {
        let mut sql = "SELECT a FROM t".to_owned();
        for _ in 0..levels {
            sql = format!("SELECT a + a AS a FROM ({sql})");
        }
        sql
    };
    assert!(weight(&[], &nested(8)) < EXPANDED_MAX / 100);
    assert!(weight(&[], &nested(25)) > EXPANDED_MAX);
    assert!(weight(&[], &nested(DEEP)) > EXPANDED_MAX);
    let cte_chain = |levels: usize| {
        let links: Vec<String> = (1..levels)
            .map(|n| format!("c{n} AS (SELECT a + a AS a FROM c{})", n - 1))
            .collect();
        format!(
            "WITH c0 AS (SELECT a FROM t), {} SELECT a FROM c{}",
            links.join(","),
            levels - 1
        )
    };
    assert!(weight(&[], &cte_chain(8)) < EXPANDED_MAX / 100);
    assert!(weight(&[], &cte_chain(25)) > EXPANDED_MAX);
}

const DEEP: usize = 5000;

/// An outer SELECT is copied for each arm of a UNION ALL.
#[test]
fn union_arms_multiply_the_outer_select() {
    let parts = vec!["SELECT a FROM t"; 100].join(" UNION ALL ");
    let view = format!("CREATE VIEW v AS {parts}");
    let long = vec!["a"; 10_000].join("+");
    let views = [("v", view.as_str())];
    assert!(weight(&views, &format!("SELECT {long} FROM v")) > EXPANDED_MAX);
    assert!(weight(&views, &format!("SELECT {long} FROM ({parts})")) > EXPANDED_MAX);
    assert!(weight(&views, &format!("SELECT {long} FROM t")) < 2 * long.len() as u64);
    assert!(weight(&views, "SELECT a FROM v WHERE a > 1 ORDER BY a") < 10_000);
    // A join multiplies the arms.
    assert!(weight(&views, "SELECT 1 FROM v a, v b, v c") > EXPANDED_MAX);
}

/// The weight of typical SQL is close to its length.
#[test]
fn typical_statements_stay_far_below_the_limit() {
    let users = "CREATE VIEW active_users AS SELECT u.id, u.email, u.first || ' ' || u.last AS name,
        CASE WHEN u.deleted IS NULL THEN 'active' ELSE 'gone' END AS status,
        (SELECT count(*) FROM orders o WHERE o.user_id = u.id) AS orders FROM users u WHERE u.id > 0";
    let totals = "CREATE VIEW totals AS SELECT a.id, a.name, a.status, a.orders,
        sum(o.price * o.amount) AS total, avg(o.price) AS average,
        CASE WHEN sum(o.price) > 100 THEN 'gold' WHEN sum(o.price) > 10 THEN 'silver' ELSE 'none' END AS level
        FROM active_users a LEFT JOIN orders o ON o.user_id = a.id GROUP BY a.id, a.name, a.status, a.orders";
    let report = "CREATE VIEW report AS SELECT t.*, rank() OVER (ORDER BY t.total DESC) AS place,
        round(t.total / t.orders, 2) AS per_order FROM totals t WHERE t.status = 'active' AND t.level <> 'none'";
    let both = "CREATE VIEW both AS SELECT 'report' AS kind, id, name, total FROM report
        UNION ALL SELECT 'all', id, name, total FROM totals";
    let views = [
        ("active_users", users),
        ("totals", totals),
        ("report", report),
        ("both", both),
    ];
    for sql in [
        "SELECT * FROM report WHERE place <= 10 ORDER BY total DESC, name LIMIT 10",
        "SELECT r.id, r.name, r.level, b.kind FROM report r JOIN both b ON b.id = r.id WHERE b.total > r.average",
        "WITH top AS (SELECT * FROM report WHERE place < 100), s AS (SELECT level, sum(total) AS total, count(*) AS n FROM top GROUP BY level)
         SELECT s.level, s.total, s.n, s.total / s.n AS mean, (SELECT max(total) FROM top WHERE top.level = s.level) AS best FROM s ORDER BY mean",
        "INSERT INTO archive SELECT id, name, total FROM both WHERE kind = 'all' ON CONFLICT (id) DO UPDATE SET total = excluded.total",
    ] {
        let weight = weight(&views, sql);
        assert!(weight < EXPANDED_MAX / 4, "{weight} bytes: {sql}");
    }
    let rows = vec!["('active', 'totals', 1, x'00')"; 2800].join(", ");
    let insert = format!("INSERT INTO t(status, b, c, d) VALUES {rows}");
    assert_eq!(weight(&views, &insert), insert.len() as u64);
    let values = format!(
        "WITH c(id, a, b) AS (VALUES {rows}) UPDATE t SET a = c.a, b = c.b FROM c WHERE c.id = t.id"
    );
    assert!(weight(&views, &values) < 3 * values.len() as u64);
}

/// A column is expanded only where a subquery refers to it.
#[test]
fn report_with_subqueries_is_not_overestimated() {
    let report = "with months as (select strftime('%Y-%m', created_at) as month, sum(amount) as revenue
            from orders group by 1),
        growth as (select month, revenue, lag(revenue) over (order by month) as before from months),
        scored as (select month, revenue, round(100.0 * (revenue - before) / before, 1) as growth,
            case when revenue > before then 'up' when revenue < before then 'down' else 'same' end as trend
            from growth)
        select s.month, s.growth, s.trend,
            (select avg(growth) from scored x where x.trend = s.trend) as mean,
            (select count(*) from scored x where x.trend = s.trend) as same
        from scored s order by s.month";
    let weight = weight(&[], report);
    assert!(weight < 64 << 10, "{weight}");
    for (inner, is_exponential) in [
        ("SELECT a + a AS a", true),
        ("SELECT a + a AS b ORDER BY b + b", true),
        ("SELECT a AS b WHERE (SELECT b + b)", true),
        ("SELECT max(b) FROM (SELECT a + a AS b)", true),
        ("WITH w AS (SELECT a + a AS b) SELECT b FROM w", true),
        ("SELECT (SELECT (SELECT (SELECT a + a)))", true),
        ("SELECT 1 FROM t x WHERE x.id = 7", false),
    ] {
        let text = format!(" AS SELECT ({inner}) AS a FROM {{p}}");
        let views = chain(24, " AS SELECT a FROM t", &text);
        let weight = views.expanded("SELECT a FROM v24");
        assert_eq!(weight > EXPANDED_MAX, is_exponential, "{inner}: {weight}");
    }
}
