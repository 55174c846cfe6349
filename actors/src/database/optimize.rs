//! Accepts `PRAGMA optimize`, which Cloudflare recommends after a schema change, and does nothing for it.
//!
//! SQLite decides what to analyze from the queries that a connection has run, which differ between replicas. The
//! statement is replaced before it enters the log, so replicas of every release apply the same thing.

use orama_cluster::{first_word, sql_statements};
use orama_proto::sql::is_optimize_pragma;

/// Has the same result as the PRAGMA.
const NO_ROWS: &str = "SELECT NULL AS optimize WHERE 0";

pub(super) fn rewrite(sql: &mut String) {
    if first_word(sql).eq_ignore_ascii_case("pragma") && is_only_optimize(sql) {
        NO_ROWS.clone_into(sql);
    }
}

fn is_only_optimize(sql: &str) -> bool {
    let mut statements = sql_statements(sql);
    let first = statements.next();
    first.is_some_and(|first| is_optimize_pragma(first.sql)) && statements.next().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_optimize_pragma_is_replaced() {
        for (text, is_replaced) in [
            ("PRAGMA optimize", true),
            ("-- why\npragma main . OPTIMIZE = 0x10002; -- done", true),
            ("PRAGMA optimize(-1) /* debug */", true),
            ("PRAGMA optimize; DELETE FROM t", false),
            ("PRAGMA optimizer", false),
            ("PRAGMA other.optimize", false),
            ("PRAGMA table_info(optimize)", false),
            ("SELECT 'PRAGMA optimize'", false),
        ] {
            let mut sql = text.to_owned();
            rewrite(&mut sql);
            assert_eq!(sql, if is_replaced { NO_ROWS } else { text });
        }
    }
}
