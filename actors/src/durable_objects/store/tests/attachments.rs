//! Commits with the tenant's statements.

use orama_proto::limits::DURABLE_ATTACHED_OPS_MAX;
use serde_json::json;

use super::super::entries::SHARD_RETRIES_MAX;
use super::*;
use crate::database::attached_statements;
use crate::database::local_engine::Fate;
use crate::database::tables::{committed, params, platform_op};
use crate::events::SendOps;

const SCHEMA: &str = "CREATE TABLE log (n); CREATE TABLE seats (id INTEGER PRIMARY KEY); INSERT INTO seats VALUES (1); \
    CREATE TABLE tickets (seat REFERENCES seats DEFERRABLE INITIALLY DEFERRED); CREATE TABLE traps (n); \
    CREATE TRIGGER trap AFTER INSERT ON traps BEGIN SELECT RAISE(ROLLBACK, 'trapped'); END";
const LOG: &str = "INSERT INTO log VALUES (1)";
/// Numbers of pages for a commit without a row, one that is a single entry, and one that is staged.
const SIZES: [u32; 3] = [0, 3, 1000];

fn statements(sql: &str) -> Vec<SqlOp> {
    attached_statements(json!([{"sql": sql}]).to_string().as_bytes()).unwrap()
}

fn with(mut changes: Changes, sql: &str) -> Changes {
    let ops = statements(sql).into_iter();
    changes.attachments.extend(ops.map(Attachment::Statement));
    changes
}

impl Fixture {
    async fn with_tables(max_bytes: u64) -> Self {
        let db = Self::with_limit(max_bytes).await;
        db.run(statements(SCHEMA)).await;
        db
    }

    async fn run(&self, ops: Vec<SqlOp>) {
        let written = self.store.write(&self.database, ops).await.unwrap();
        committed(written.outcome).unwrap();
    }

    async fn logged(&self) -> u64 {
        self.number("SELECT count(*) AS number FROM log").await
    }

    /// Commits changes that a statement must fail, and returns its error.
    async fn fail(&mut self, changes: &Changes) -> SqlError {
        match self.commit(changes).await {
            Err(CommitError::Attachment(AttachmentError::Statement(error))) => error,
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn statements_with_an_unknown_outcome_are_applied_once() {
    // The third entry of the large commit publishes it. The second of the empty one deletes its row.
    for (pages, position) in [(0, 0), (0, 1), (3, 0), (1000, 0), (1000, 2)] {
        for fate in [Fate::ReplyLost, Fate::Delayed] {
            let case = format!("{pages} {position} {fate:?}");
            let mut db = Fixture::with_tables(256 << 20).await;
            let passing = std::iter::repeat_n(Fate::Applied, position);
            db.engine.plan(passing.chain([fate]));
            db.commit(&with(fill_pages(pages, 1), LOG)).await.unwrap();
            assert_eq!(db.logged().await, 1, "{case}");
            assert_eq!(db.row.is_some(), pages > 0, "{case}");
            assert_eq!(db.load().await.is_some(), pages > 0, "{case}");

            db.engine.plan([fate]);
            db.commit(&with(clear(), LOG)).await.unwrap();
            db.engine.apply_delayed();
            assert_eq!(db.logged().await, 2, "{case}");
            assert_eq!(db.load().await, None, "{case}");
        }
    }
}

#[tokio::test]
async fn failed_statement_leaves_nothing_and_names_its_cause() {
    let endless =
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT count(*) FROM n";
    let cases = [
        ("INSERT INTO seats VALUES (1)", "UNIQUE"),
        ("INSERT OR ROLLBACK INTO seats VALUES (1)", "UNIQUE"),
        ("INSERT OR FAIL INTO seats VALUES (2), (1)", "UNIQUE"),
        ("INSERT INTO traps VALUES (1)", "trapped"),
        ("INSERT INTO tickets VALUES (9)", "FOREIGN KEY"),
    ];
    let mut db = Fixture::with_tables(256 << 20).await;
    for pages in SIZES {
        for (sql, cause) in cases {
            let error = db.fail(&with(with(fill_pages(pages, 1), LOG), sql)).await;
            assert!(error.message.contains(cause), "{sql}: {error}");
        }
    }
    let error = db.fail(&with(fill_pages(3, 1), endless)).await;
    assert_eq!(error.code, SqlCode::DeadlineExceeded);

    db.sweep().await;
    assert_eq!(db.load().await, None);
    assert_eq!(db.value_rows().await, 0);
    assert_eq!(db.logged().await, 0);
    assert_eq!(db.number("SELECT count(*) AS number FROM seats").await, 1);
}

#[tokio::test]
async fn statements_have_only_the_rights_of_the_tenant() {
    let mut db = Fixture::with_tables(256 << 20).await;
    for sql in [
        "DELETE FROM _orama_actor_shards",
        "INSERT INTO log SELECT key FROM _orama_actor_classes",
        "CREATE TRIGGER spy AFTER INSERT ON _orama_actors BEGIN SELECT 1; END",
        "CREATE TABLE child (parent REFERENCES _orama_actors ON DELETE CASCADE)",
        "COMMIT",
        "RELEASE entry",
    ] {
        let error = db.fail(&with(fill_pages(1, 1), sql)).await;
        assert_eq!(error.code, SqlCode::InvalidArgument, "{sql}");
    }

    let rowid =
        "INSERT OR IGNORE INTO seats VALUES (1); INSERT INTO log VALUES (last_insert_rowid())";
    db.commit(&with(fill_pages(1, 1), rowid)).await.unwrap();
    assert_eq!(db.number("SELECT n AS number FROM log").await, 0);
}

#[tokio::test]
async fn statements_of_the_platform_fire_no_trigger_of_the_tenant() {
    let mut db = Fixture::with_tables(256 << 20).await;
    db.commit(&with(fill_pages(1, 1), LOG)).await.unwrap();
    let storage = db.row.as_ref().unwrap().storage.0;
    // A generated column gives existing rows a parent without reading it.
    let schema = format!(
        "ALTER TABLE log ADD COLUMN parent AS ({storage}) REFERENCES _orama_actors ON DELETE CASCADE; \
         CREATE TRIGGER spy BEFORE DELETE ON log BEGIN SELECT RAISE(ABORT, 'fired'); END"
    );
    let error = db.fail(&with(clear(), &schema)).await;
    assert!(error.message.contains("are reserved"), "{error}");

    let ordinary = with(clear(), "CREATE TABLE child (seat REFERENCES seats)");
    db.commit(&ordinary).await.unwrap();
}

#[tokio::test]
async fn statements_cannot_use_the_reserve_of_the_platform() {
    let mut db = Fixture::with_tables(1 << 20).await;
    let large = "INSERT INTO log VALUES (zeroblob(600000)), (zeroblob(600000))";
    let error = db.fail(&with(fill_pages(1, 1), large)).await;
    assert_eq!(error.code, SqlCode::StorageQuotaExceeded);
    db.commit(&fill_pages(2000, 1)).await.unwrap();
}

#[tokio::test]
async fn largest_attachments_commit_beside_many_rows() {
    let mut db = Fixture::with_tables(256 << 20).await;
    let many = vec![LOG; DURABLE_ATTACHED_OPS_MAX].join(";");
    db.commit(&with(fill_pages(700, 1), &many)).await.unwrap();
    assert_eq!(db.logged().await, DURABLE_ATTACHED_OPS_MAX as u64);
}

#[tokio::test]
async fn violation_by_a_send_means_a_full_queue() {
    let mut db = Fixture::with_tables(256 << 20).await;
    for pages in SIZES {
        let mut changes = fill_pages(pages, 1);
        changes.attachments.push(Attachment::Send(SendOps {
            add: platform_op("UPDATE _orama_actor_usage SET bytes = NULL", Vec::new()),
            release: platform_op("SELECT 1", Vec::new()),
        }));
        let result = db.commit(&with(changes, LOG)).await;
        assert_eq!(
            result,
            Err(CommitError::Attachment(AttachmentError::QueueFull))
        );
    }
}

#[tokio::test]
async fn token_is_given_up_while_an_earlier_attempt_could_still_succeed() {
    let mut db = Fixture::with_tables(256 << 20).await;
    db.engine.plan([Fate::Delayed]);
    let taken = with(fill_pages(1, 1), "INSERT INTO seats VALUES (1)");
    assert_eq!(db.commit(&taken).await, Err(CommitError::Fenced));

    // A statement that never ends in time is not sent for ever.
    db.engine.plan([Fate::Delayed; 20]);
    let slow = with(fill_pages(1, 1), LOG);
    assert_eq!(db.commit(&slow).await, Err(CommitError::Fenced));
}

/// The committer relies on this when it counts the failed run of an alarm.
#[tokio::test]
async fn a_commit_after_slow_statements_rejects_their_late_attempts() {
    let mut db = Fixture::with_tables(256 << 20).await;
    db.commit(&fill_pages(1, 1)).await.unwrap();
    db.engine.plan([Fate::Delayed; 4]);
    let slow = with(fill_pages(1, 2), LOG);
    assert_eq!(db.commit(&slow).await, Err(CommitError::Fenced));
    db.commit(&fill_pages(1, 3)).await.unwrap();
    db.engine.apply_delayed();
    assert_eq!(db.logged().await, 0);
}

#[tokio::test]
async fn records_of_retries_are_limited_until_the_next_claim() {
    const COUNT: &str = "SELECT count(*) AS number FROM _orama_actor_retries";
    let mut db = Fixture::new().await;
    let fill = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?2) \
        INSERT INTO _orama_actor_retries SELECT ?1, i FROM n";
    let args = params![db.key.id.shard().0, SHARD_RETRIES_MAX];
    db.run(vec![platform_op(fill, args)]).await;

    db.engine.plan([Fate::ReplyLost]);
    assert_eq!(db.commit(&fill_pages(1, 1)).await, Err(CommitError::Fenced));
    assert_eq!(db.number(COUNT).await, SHARD_RETRIES_MAX as u64);
    db.claim(Some(TOKEN), TOKEN + 1).await.unwrap();
    assert_eq!(db.number(COUNT).await, 0);
}
