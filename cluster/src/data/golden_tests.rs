//! The encodings of log entries and messages of data groups must not change.

use std::collections::BTreeSet;
use std::time::Duration;

use orama_proto::durable_objects::{ClassId, ObjectId, ObjectKey};
use orama_proto::sql::{
    CommitCheck, DatabaseId, OpDone, OpKind, ReadLevel, ReadOptions, Rows, SavepointOp, SqlCode,
    SqlError, SqlHint, SqlLimits, SqlOp, SqlOutcome, SqlRules, SqlTransaction, SqlValue,
    StatementStats,
};
use orama_proto::{GroupId, Namespace, NodeId, RequestId, Timestamp};
use serde_bytes::ByteBuf;

use super::command::{Command, Reply};
use super::wire::{
    self, Copied, CopyFor, Progress, Request, Response, TransactionCall, TransactionId,
};
use super::{DatabaseStatus, Expect, SqlQuery};
use crate::golden::{Golden, has_every_variant};

const GROUP: GroupId = GroupId(300);

fn database() -> DatabaseId {
    DatabaseId {
        namespace: Namespace::parse("acme").unwrap(),
        created_at: Timestamp(1_700_000_000_000_000),
    }
}

fn values() -> Vec<SqlValue> {
    vec![
        SqlValue::Null,
        SqlValue::Integer(-300),
        SqlValue::Real(0.5),
        SqlValue::Text("text".into()),
        SqlValue::Blob(vec![1, 2, 3]),
    ]
}

fn transaction() -> SqlTransaction {
    let op = |kind, args| SqlOp {
        kind,
        sql: "SELECT 1".into(),
        args,
    };
    SqlTransaction {
        database: database(),
        request_id: RequestId::from("r-1"),
        limits: SqlLimits {
            pages: 300,
            steps: 70_000,
        },
        ops: vec![op(OpKind::Exec, values()), op(OpKind::Query, vec![])],
    }
}

#[test]
fn transaction_samples_cover_every_variant() {
    has_every_variant(&values());
    // The platform's own statements have samples of their own.
    let own = &OpKind::Own;
    has_every_variant(transaction().ops.iter().map(|op| &op.kind).chain([own]));
    has_every_variant(done().iter().map(|done| &done.kind).chain([own]));
}

fn rows() -> Rows {
    Rows {
        columns: vec!["a".into(), "a:1".into()],
        json: b"[{\"a\":1}]".to_vec(),
        count: 1,
        truncated: true,
    }
}

fn done() -> Vec<OpDone> {
    let done = |kind, rows| OpDone {
        kind,
        rows_affected: 2,
        last_insert_id: -3,
        rows,
    };
    vec![done(OpKind::Exec, None), done(OpKind::Query, Some(rows()))]
}

fn error(code: SqlCode) -> SqlError {
    SqlError::new(code, "why")
}

fn rolled_back(error: SqlError) -> SqlOutcome {
    SqlOutcome::RolledBack {
        failed: 1,
        error,
        before: done(),
    }
}

fn register(expect: Expect) -> Command {
    Command::Register {
        key: "k".into(),
        value: "v".into(),
        expect,
    }
}

/// Encodes a command with a fixed stamp.
fn stamped(command: &Command, clock: u64, seed: [u8; 16]) -> Vec<u8> {
    let mut bytes = command.encode().unwrap();
    bytes[2..10].copy_from_slice(&clock.to_be_bytes());
    bytes[10..26].copy_from_slice(&seed);
    bytes
}

#[test]
fn golden_entries() {
    let mut golden = Golden::open("entries");
    let seed = *b"0123456789abcdef";
    let commands = [
        ("register", register(Expect::Anything)),
        ("register-absent", register(Expect::Absent)),
        ("register-value", register(Expect::Value("w".into()))),
        ("transaction", Command::Transaction(transaction())),
        ("drop", Command::Drop(database())),
    ];
    // Commands have a custom encoding, so their variants are counted here.
    let kinds = commands.iter().map(|(_, command)| match command {
        Command::Register { .. } => 0,
        Command::Transaction(_) => 1,
        Command::Drop(_) => 2,
    });
    assert_eq!(kinds.collect::<BTreeSet<_>>(), BTreeSet::from([0, 1, 2]));
    has_every_variant(commands.iter().filter_map(|(_, it)| match it {
        Command::Register { expect, .. } => Some(expect),
        _ => None,
    }));
    for (sample, command) in commands {
        let written = stamped(&command, 1_800_000_000_000_000, seed);
        golden.holds(sample, &written, |bytes| {
            let (command, stamp) = Command::decode(bytes).unwrap();
            stamped(&command, stamp.clock.0, stamp.seed)
        });
    }
    let newer = |clock, seed| {
        let mut bytes = stamped(&Command::Transaction(transaction()), clock, seed);
        bytes[0] = 3;
        bytes
    };
    let written = newer(1_800_000_000_000_000, seed);
    golden.holds("transaction-defined-rowids", &written, |bytes| {
        let (command, stamp) = Command::decode(bytes).unwrap();
        assert_eq!(command, Command::Transaction(transaction()));
        assert_eq!(stamp.rules, SqlRules::DefinedRowids);
        newer(stamp.clock.0, stamp.seed)
    });
    for (version, rules, sample) in [
        (4, SqlRules::OwnTables, "transaction-own-tables"),
        (5, SqlRules::Files, "transaction-files"),
        (6, SqlRules::PushTokens, "transaction-push-tokens"),
        (7, SqlRules::EventCounts, "transaction-event-counts"),
        (8, SqlRules::LargeSorts, "transaction-large-sorts"),
        (9, SqlRules::CallUsage, "transaction-call-usage"),
        (10, SqlRules::ArrayRows, "transaction-array-rows"),
        (11, SqlRules::Search, "transaction-search"),
        (
            12,
            SqlRules::CheckedRestores,
            "transaction-checked-restores",
        ),
        (13, SqlRules::Sessions, "transaction-sessions"),
        (14, SqlRules::Objects, "transaction-objects"),
        (15, SqlRules::DurableObjects, "transaction-durable-objects"),
        (16, SqlRules::Adoption, "transaction-adoption"),
        (17, SqlRules::Migrations, "transaction-migrations"),
        (18, SqlRules::KeptCounters, "transaction-kept-counters"),
        (19, SqlRules::DeclaredTypes, "transaction-declared-types"),
        (20, SqlRules::Cascades, "transaction-cascades"),
        (21, SqlRules::Interactive, "transaction-interactive"),
    ] {
        let mut transaction = transaction();
        transaction.ops[0].kind = OpKind::Own;
        let command = Command::Transaction(transaction);
        let mut written = stamped(&command, 1_800_000_000_000_000, seed);
        written[0] = version;
        golden.holds(sample, &written, |bytes| {
            let (command, stamp) = Command::decode(bytes).unwrap();
            assert_eq!(stamp.rules, rules);
            let mut written = stamped(&command, stamp.clock.0, stamp.seed);
            written[0] = version;
            written
        });
    }
}

#[test]
fn golden_replies_to_entries() {
    let mut golden = Golden::open("entry-replies");
    let codes = [
        SqlCode::TooManyStatements,
        SqlCode::PayloadTooLarge,
        SqlCode::DeadlineExceeded,
        SqlCode::Unavailable,
        SqlCode::ConstraintViolation,
        SqlCode::InvalidArgument,
        SqlCode::StorageQuotaExceeded,
        SqlCode::Internal,
        SqlCode::OutcomeUnknown,
        SqlCode::Stale,
    ];
    has_every_variant(&codes);
    let failed = codes.map(|code| {
        let outcome = rolled_back(error(code));
        (format!("failed-{code:?}"), Reply::Outcome(outcome))
    });
    let hints = [SqlHint::Execute, SqlHint::Query, SqlHint::Transaction];
    has_every_variant(&hints);
    let hinting = hints.map(|hint| {
        let outcome = rolled_back(error(SqlCode::InvalidArgument).with_hint(hint));
        (format!("hint-{hint:?}"), Reply::Outcome(outcome))
    });
    let others = [
        ("done", Reply::Done),
        ("differs", Reply::Differs(Some("w".into()))),
        ("full", Reply::Full),
        ("too-long", Reply::TooLong),
        ("committed", Reply::Outcome(SqlOutcome::Committed(done()))),
        ("not-known", Reply::NotKnown),
    ]
    .map(|(sample, reply)| (sample.to_owned(), reply));
    let replies: Vec<_> = failed.into_iter().chain(hinting).chain(others).collect();
    has_every_variant(replies.iter().map(|(_, it)| it));
    has_every_variant(replies.iter().filter_map(|(_, it)| match it {
        Reply::Outcome(outcome) => Some(outcome),
        _ => None,
    }));
    for (sample, reply) in replies {
        golden.holds(&sample, &reply.encode().unwrap(), |bytes| {
            Reply::decode(bytes).unwrap().encode().unwrap()
        });
    }
}

#[test]
fn golden_data_requests() {
    let mut golden = Golden::open("data-asks");
    let query = || SqlQuery {
        sql: "SELECT ?".into(),
        args: values(),
    };
    let read = |level| Request::Query {
        group: GROUP,
        database: database(),
        queries: vec![query()],
        read: ReadOptions {
            level,
            freshness: Some(Duration::from_millis(1500)),
            strict: true,
            at_least: 300,
        },
    };
    let copy = |copy_for| Request::Copy {
        group: GROUP,
        database: database(),
        copy_for,
    };
    let get = Request::Get {
        group: GROUP,
        key: "k".into(),
    };
    let set = Request::Set {
        group: GROUP,
        key: "k".into(),
        value: "v".into(),
        expect: Expect::Value("w".into()),
    };
    let execute = Request::Execute {
        group: GROUP,
        transaction: transaction(),
    };
    let hashes = Request::Hashes {
        group: GROUP,
        of: vec![(database(), 300)],
    };
    let chunk = Request::Chunk {
        token: 1 << 100,
        offset: 300,
    };
    let own = Request::QueryOwn {
        group: GROUP,
        database: database(),
        queries: vec![query()],
        read: ReadOptions::default(),
    };
    let statements = Request::Statements {
        group: GROUP,
        database: database(),
    };
    let history = Request::History {
        group: GROUP,
        database: database(),
    };
    let past = |purpose| Request::Past {
        group: GROUP,
        database: database(),
        at: Timestamp(300),
        purpose,
    };
    let restore = wire::PointInTimeOperation::Restore {
        tables: vec!["t".into()],
        limits: SqlLimits {
            pages: 300,
            steps: 301,
        },
    };
    let fetch = Request::FetchRestoreFile {
        group: GROUP,
        database: database(),
        file: orama_sql::RestoreFile {
            sum: 1 << 99,
            expires: Timestamp(300),
            version: 2,
        },
        token: 1 << 100,
        bytes: 8192,
    };
    let rewrite_space = Request::RewriteSpace {
        group: GROUP,
        database: database(),
    };
    let interactive = |call| Request::Transaction {
        id: TransactionId([7; 16]),
        call,
    };
    let begin = TransactionCall::Begin {
        group: GROUP,
        first: transaction(),
        takes_lock: true,
    };
    let check = CommitCheck {
        clock: Timestamp(300),
        seed: [7; 16],
        digest: [8; 32],
    };
    let savepoints = [
        SavepointOp::Create,
        SavepointOp::RollBack,
        SavepointOp::Release,
    ];
    let savepoints = TransactionCall::Run(savepoints.map(SavepointOp::op).into());
    let requests = [
        ("interactive-begin", interactive(begin)),
        ("interactive-run", interactive(savepoints)),
        (
            "interactive-commit",
            interactive(TransactionCall::Commit(vec![check.op()])),
        ),
        (
            "interactive-release-lock",
            interactive(TransactionCall::ReleaseLock),
        ),
        (
            "interactive-roll-back",
            interactive(TransactionCall::RollBack),
        ),
        ("rewrite-space", rewrite_space),
        ("history", history),
        ("past-export", past(wire::PointInTimeOperation::Export)),
        (
            "past-query",
            past(wire::PointInTimeOperation::Query(Vec::new())),
        ),
        ("past-restore", past(restore)),
        ("fetch-restore-file", fetch),
        ("query-own", own),
        ("statements", statements),
        ("get", get),
        ("set", set),
        ("execute", execute),
        ("query-none", read(ReadLevel::None)),
        ("query-weak", read(ReadLevel::Weak)),
        ("query-linearizable", read(ReadLevel::Linearizable)),
        ("query-session-start", read(ReadLevel::SessionStart)),
        ("query-session", read(ReadLevel::Session)),
        ("leader", Request::Leader { group: GROUP }),
        ("databases", Request::Databases { group: GROUP }),
        ("hashes", hashes),
        ("retired", Request::Retired),
        ("copy-for-client", copy(CopyFor::Client)),
        ("copy-for-replica", copy(CopyFor::Replica(300))),
        ("copy-for-backup", copy(CopyFor::Backup)),
        (
            "copy-for-object",
            copy(CopyFor::Object {
                key: ObjectKey {
                    class: ClassId(7),
                    id: ObjectId([3; 32]),
                },
                max_bytes: 300,
            }),
        ),
        ("piece", chunk),
        ("release", Request::Release { token: 1 << 100 }),
    ];
    has_every_variant(requests.iter().map(|(_, it)| it));
    has_every_variant(requests.iter().filter_map(|(_, it)| match it {
        Request::Query { read, .. } => Some(&read.level),
        _ => None,
    }));
    has_every_variant(requests.iter().filter_map(|(_, it)| match it {
        Request::Copy { copy_for, .. } => Some(copy_for),
        _ => None,
    }));
    for (sample, request) in requests {
        golden.holds(sample, &wire::encode(&request).unwrap(), |bytes| {
            wire::encode(&wire::read_request(bytes).unwrap())
                .unwrap()
                .to_vec()
        });
    }
}

#[test]
fn golden_data_responses() {
    let mut golden = Golden::open("data-tells");
    let status = DatabaseStatus {
        database: database(),
        node: NodeId(300),
        applied: 301,
        hash: "ab".into(),
        bytes: 8192,
        fenced: Some("why".into()),
    };
    let written = Response::Written {
        index: 300,
        outcome: rolled_back(error(SqlCode::ConstraintViolation)),
    };
    let copied = Copied {
        token: 1 << 100,
        bytes: 8192,
        sum: 1 << 99,
        at: 300,
    };
    let used = StatementStats {
        sql: "SELECT ?".into(),
        runs: 300,
        micros: 301,
        longest_micros: 302,
        scanned: 303,
    };
    let transfer = Response::Transfer {
        token: 1 << 100,
        bytes: 8192,
    };
    let history = orama_proto::sql_history::DatabaseHistory {
        since: Some(Timestamp(300)),
        bytes: 8192,
        changes: vec![orama_proto::sql_history::HistoryChange {
            at: Timestamp(301),
            kind: orama_proto::sql_history::ChangeKind::Restore,
            rows_affected: 302,
            statement: "RESTORE".into(),
        }],
    };
    let progress = Progress {
        results: vec![Err(error(SqlCode::ConstraintViolation))],
        has_written: true,
        lost_lock: false,
        waited: Duration::from_millis(1500),
    };
    let responses = [
        ("progress", Response::Progress(progress)),
        ("history", Response::History(history)),
        ("before", Response::Before(Some(Timestamp(300)))),
        ("rejected", Response::Rejected(error(SqlCode::Internal))),
        ("ambiguous-time", Response::AmbiguousTime),
        ("future-time", Response::FutureTime),
        ("restored", Response::Restored(Timestamp(300))),
        ("value", Response::Value(Some("v".into()))),
        ("done", Response::Done),
        ("differs", Response::Differs(None)),
        ("leader", Response::Leader(Some(NodeId(7)))),
        ("registers", Response::Registers),
        ("unknown", Response::Unknown),
        ("full", Response::Full),
        ("written", written),
        (
            "rows",
            Response::Rows(vec![Ok(rows()), Err(error(SqlCode::Stale))]),
        ),
        ("session-rows", Response::SessionRows(vec![Ok(rows())], 300)),
        ("stale", Response::Stale("why".into())),
        ("fenced", Response::Fenced("why".into())),
        ("databases", Response::Databases(vec![status])),
        ("hashes", Response::Hashes(vec![Some(1 << 99), None])),
        ("retired", Response::Retired),
        ("copied", Response::Copied(copied)),
        ("no-database", Response::NoDatabase { at: 300 }),
        ("busy", Response::Busy(Duration::from_millis(1500))),
        ("statements", Response::Statements(vec![used])),
        ("piece", Response::Chunk(ByteBuf::from(vec![1, 2, 3]))),
        ("parcel", transfer),
    ];
    has_every_variant(responses.iter().map(|(_, it)| it));
    for (sample, response) in responses {
        golden.holds(sample, &wire::encode(&response).unwrap(), |bytes| {
            wire::encode(&wire::read_response(bytes).unwrap())
                .unwrap()
                .to_vec()
        });
    }
}
