//! The table of the audit log, and its retention.
//!
//! Records are limited per pool. A pool holds the records of one actor in one namespace, and the actor's sampled
//! records have a pool of their own. So a flood only displaces the older records of its own pool.

use std::collections::BTreeSet;

use orama_cluster::SqlQuery;
use orama_proto::audit::AuditRecord;
use orama_proto::sql::{SqlOp, SqlValue};
use orama_proto::{Namespace, Timestamp};
use serde::Deserialize;

use crate::database::tables::{IntoSqlValue, exec_op, params, platform_query};

const RETENTION_MICROS: u64 = 400 * 24 * 3600 * 1_000_000;
const POOL_MAX: u64 = 10_000;
const SAMPLED_POOL_MAX: u64 = 1_000;
/// Above this, the largest pools are trimmed to a common size.
const TOTAL_MAX: u64 = 250_000;

const SCHEMA: [&str; 3] = [
    "CREATE TABLE IF NOT EXISTS audit (id TEXT PRIMARY KEY, sequence INTEGER NOT NULL, at INTEGER NOT NULL, \
     namespace TEXT NOT NULL, born INTEGER NOT NULL, pool TEXT NOT NULL, actor TEXT NOT NULL, \
     actor_label TEXT NOT NULL, action TEXT NOT NULL, resource TEXT NOT NULL, error TEXT NOT NULL, \
     ip TEXT NOT NULL, user_agent TEXT NOT NULL, request_id TEXT NOT NULL, metadata TEXT NOT NULL) WITHOUT ROWID",
    "CREATE INDEX IF NOT EXISTS audit_sequence ON audit (sequence)",
    "CREATE INDEX IF NOT EXISTS audit_pool ON audit (namespace, born, pool, sequence)",
];
/// `sequence` increases in insertion order, so a client that tails the log misses no late record. It also tracks the
/// timestamp, so restored records sort correctly among the records of a new cluster.
const INSERT: &str = "INSERT OR IGNORE INTO audit VALUES (?1, \
    max(?2, (SELECT coalesce(max(sequence), 0) + 1 FROM audit)), \
    ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13, ?14)";
/// Keeps the newest `?4` records of a pool.
const TRIM: &str = "DELETE FROM audit WHERE namespace = ?1 AND born = ?2 AND pool = ?3 AND sequence <= (\
    SELECT sequence FROM audit WHERE namespace = ?1 AND born = ?2 AND pool = ?3 \
    ORDER BY sequence DESC LIMIT 1 OFFSET ?4)";
const EXPIRE: &str = "DELETE FROM audit WHERE at < ?";
/// Selects only the largest pools, because listing all could exceed a query's row limit.
pub(super) const POOLS: &str = "SELECT namespace, born, pool, count(*) AS records, \
    (SELECT count(*) FROM audit) AS total FROM audit GROUP BY 1, 2, 3 ORDER BY 4 DESC LIMIT 10000";
const SELECT: &str = "SELECT id, sequence, namespace, actor, actor_label, action, resource, error, ip, \
    user_agent, request_id, metadata, iif(error = '', 'success', 'failure') AS result, \
    strftime('%Y-%m-%dT%H:%M:%S', at / 1000000, 'unixepoch') || printf('.%06dZ', at % 1000000) AS created_at \
    FROM audit WHERE true";

/// Which records to read.
#[derive(Debug, Default)]
pub struct AuditQuery {
    pub namespace: Option<Namespace>,
    /// Whether the records of deleted namespaces with that name are hidden.
    pub is_tenant_query: bool,
    /// An action, or its part before the dot.
    pub action: Option<String>,
    /// An actor or its label.
    pub principal: Option<String>,
    pub resource: Option<String>,
    pub request_id: Option<String>,
    pub failed: Option<bool>,
    pub since: Option<Timestamp>,
    pub until: Option<Timestamp>,
    pub before: Option<u64>,
    /// Also reverses the order to oldest first.
    pub after: Option<u64>,
    pub limit: usize,
}

#[derive(Deserialize)]
pub(super) struct Pool {
    namespace: String,
    born: u64,
    pool: String,
    records: u64,
    /// The records of all pools.
    total: u64,
}

#[derive(Deserialize)]
pub(super) struct Restored {
    pub(super) born: u64,
}

fn trim(namespace: &str, born: u64, pool: &str, keep: u64) -> SqlOp {
    exec_op(TRIM, params![namespace, born, pool, keep])
}

/// Stores records, each with whether it is sampled. Records that are stored already are ignored.
pub(super) fn insert(records: &[(&AuditRecord, bool)]) -> Vec<SqlOp> {
    let mut statements = SCHEMA.map(|sql| exec_op(sql, Vec::new())).to_vec();
    let mut pools = BTreeSet::new();
    for (record, is_sampled) in records {
        let namespace = record.namespace.as_ref().map_or("", Namespace::as_str);
        let (pool, keep) = if *is_sampled {
            (format!("{} sampled", record.actor), SAMPLED_POOL_MAX)
        } else {
            (record.actor.clone(), POOL_MAX)
        };
        let details = Some(&record.details).filter(|details| !details.is_empty());
        let metadata = details.and_then(|details| serde_json::to_string(details).ok());
        let args = params![
            &record.id,
            record.at,
            namespace,
            record.namespace_created_at,
            &pool,
            &record.actor,
            &record.label,
            &record.action,
            &record.resource,
            &record.error,
            &record.ip,
            &record.user_agent,
            &record.request_id,
            metadata.unwrap_or_default(),
        ];
        statements.push(exec_op(INSERT, args));
        pools.insert((namespace, record.namespace_created_at.0, pool, keep));
    }
    for (namespace, born, pool, keep) in pools {
        statements.push(trim(namespace, born, &pool, keep));
    }
    statements
}

/// Deletes expired records, and trims the largest pools if the total is over its limit.
pub(super) fn prune(pools: &[Pool], now: Timestamp) -> Vec<SqlOp> {
    let Some(total) = pools.first().map(|pool| pool.total) else {
        return Vec::new();
    };
    let excess = total.saturating_sub(TOTAL_MAX);
    let freed = |keep: u64| -> u64 { pools.iter().map(|p| p.records.saturating_sub(keep)).sum() };
    let sizes: Vec<u64> = (1..=POOL_MAX).collect();
    let keep = sizes.partition_point(|keep| freed(*keep) >= excess) as u64;
    let large = pools.iter().filter(|pool| pool.records > keep);
    let trims = large.map(|pool| trim(&pool.namespace, pool.born, &pool.pool, keep));
    let expire = exec_op(EXPIRE, params![now.0.saturating_sub(RETENTION_MICROS)]);
    std::iter::once(expire).chain(trims).collect()
}

/// Finds the namespaces that descend, by restores, from the one that was created at `first`.
pub(super) fn restored_from(namespace: &Namespace, first: Timestamp) -> SqlQuery {
    let sql = "SELECT born FROM restored_namespaces WHERE namespace = ? AND first_born = ? \
        ORDER BY born DESC LIMIT 1000";
    platform_query(sql, params![namespace, first])
}

/// Reads one record more than the limit, which shows whether there is another page. If `creation_times` is not empty,
/// only namespaces that were created at those times match.
pub(super) fn select(query: &AuditQuery, creation_times: &[Timestamp]) -> SqlQuery {
    let conditions = [
        condition("namespace = ?", query.namespace.as_ref()),
        condition("instr(action || '.', ? || '.') = 1", query.action.as_ref()),
        // The last value is the actor up to its colon, so that `operator` also matches `operator:NAME`.
        condition(
            "? IN (actor, actor_label, substr(actor, 1, instr(actor || ':', ':') - 1))",
            query.principal.as_ref(),
        ),
        condition("resource = ?", query.resource.as_ref()),
        condition("request_id = ?", query.request_id.as_ref()),
        condition("(error != '') = ?", query.failed),
        condition("at >= ?", query.since),
        condition("at < ?", query.until),
        condition("sequence < ?", query.before),
        condition("sequence > ?", query.after),
    ];
    let mut sql = SELECT.to_owned();
    let mut args = Vec::new();
    for (test, value) in conditions.into_iter().flatten() {
        sql += &format!(" AND {test}");
        args.push(value);
    }
    if !creation_times.is_empty() {
        sql += &format!(
            " AND born IN ({})",
            vec!["?"; creation_times.len()].join(", ")
        );
        args.extend(creation_times.iter().map(|born| born.into_sql_value()));
    }
    let order = if query.after.is_some() { "ASC" } else { "DESC" };
    sql += &format!(" ORDER BY sequence {order} LIMIT {}", query.limit + 1);
    SqlQuery { sql, args }
}

/// A test with its argument, if the query filters by it.
fn condition(test: &str, value: Option<impl IntoSqlValue>) -> Option<(&str, SqlValue)> {
    value.map(|value| (test, value.into_sql_value()))
}

/// Selects one row if any namespace of this name has a record.
pub(super) fn select_any_record(namespace: &Namespace) -> SqlQuery {
    let sql = "SELECT born FROM audit WHERE namespace = ? LIMIT 1";
    platform_query(sql, params![namespace])
}

#[cfg(test)]
mod tests {
    use rusqlite::types::Value;
    use rusqlite::{Connection, params_from_iter};

    use super::*;

    fn run(db: &Connection, statements: Vec<SqlOp>) {
        for SqlOp { sql, args, .. } in statements {
            let args = args.into_iter().map(|value| match value {
                SqlValue::Integer(number) => Value::Integer(number),
                SqlValue::Text(text) => Value::Text(text),
                _ => Value::Null,
            });
            let mut statement = db.prepare(&sql).unwrap();
            statement.execute(params_from_iter(args)).unwrap();
        }
    }

    fn add(db: &Connection, namespace: &str, actor: &str, sampled: bool, times: &[u64]) {
        let record = |at: &u64| AuditRecord {
            id: format!("{namespace} {actor} {sampled} {at}"),
            at: Timestamp(*at),
            namespace: Namespace::parse(namespace).ok(),
            actor: actor.into(),
            ..AuditRecord::default()
        };
        let records: Vec<_> = times.iter().map(record).collect();
        let records: Vec<_> = records.iter().map(|record| (record, sampled)).collect();
        run(db, insert(&records));
    }

    fn pools(db: &Connection) -> Vec<Pool> {
        let mut statement = db.prepare(POOLS).unwrap();
        let rows = statement.query_map([], |row| {
            let number = |index| row.get::<_, i64>(index).map(i64::unsigned_abs);
            Ok(Pool {
                namespace: row.get(0)?,
                born: number(1)?,
                pool: row.get(2)?,
                records: number(3)?,
                total: number(4)?,
            })
        });
        rows.unwrap().map(Result::unwrap).collect()
    }

    fn sizes(db: &Connection) -> Vec<u64> {
        pools(db).iter().map(|pool| pool.records).collect()
    }

    #[test]
    fn a_flood_displaces_only_its_own_oldest_records_and_old_records_expire() {
        let db = Connection::open_in_memory().unwrap();
        add(&db, "shop", "operator", false, &[1, 2, 3]);
        add(&db, "blog", "key", false, &[1, 2]);
        add(&db, "blog", "key", false, &[1, 2]);
        let flood: Vec<u64> = (100..110 + POOL_MAX).collect();
        add(&db, "shop", "key", false, &flood);
        add(&db, "shop", "key", true, &flood[..1_500]);
        assert_eq!(sizes(&db), [POOL_MAX, SAMPLED_POOL_MAX, 3, 2]);

        // The flood has lost its records from 100 to 109.
        run(&db, prune(&pools(&db), Timestamp(RETENTION_MICROS + 3)));
        assert_eq!(sizes(&db), [POOL_MAX, SAMPLED_POOL_MAX, 1]);
        run(&db, prune(&pools(&db), Timestamp(RETENTION_MICROS + 111)));
        assert_eq!(sizes(&db), [POOL_MAX - 1, SAMPLED_POOL_MAX]);
    }

    #[test]
    fn largest_pools_are_trimmed_equally_above_the_total_limit() {
        let db = Connection::open_in_memory().unwrap();
        let times: Vec<u64> = (1..=100).collect();
        for (namespace, count) in [("aa", 100), ("bb", 60), ("cc", 10)] {
            add(&db, namespace, "key", false, &times[..count]);
        }
        let mut found = pools(&db);
        found[0].total = TOTAL_MAX + 60;
        run(&db, prune(&found, Timestamp(0)));
        assert_eq!(sizes(&db), [50, 50, 10]);
    }
}
