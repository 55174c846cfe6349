//! The encoding of a data group's log entries and their replies.
//!
//! ```text
//! version ‖ kind ‖ clock (8, big endian, microseconds) ‖ seed (16) ‖ body (bincode)
//! ```
//!
//! The clock and seed have a fixed offset, so the leader writes them without decoding the rest. The version selects the
//! SQL rules of a transaction. The proposer writes the oldest version, which every leader can read, and the leader
//! replaces it with the cluster's current version.

use orama_proto::Timestamp;
use orama_proto::record;
use orama_proto::sql::{DatabaseId, SqlOutcome, SqlRules, SqlTransaction, Stamp};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::Expect;

/// Version of an entry that is proposed, and of transactions under the first rules.
pub(super) const VERSION: u8 = 2;
/// The rules of a transaction by its version, counted from [`VERSION`]. The rest of the entry is the same.
const RULES: [SqlRules; SqlRules::NEWEST as usize + 1] = [
    SqlRules::First,
    SqlRules::DefinedRowids,
    SqlRules::OwnTables,
    SqlRules::Files,
    SqlRules::PushTokens,
    SqlRules::EventCounts,
    SqlRules::LargeSorts,
    SqlRules::CallUsage,
    SqlRules::ArrayRows,
    SqlRules::Search,
    SqlRules::CheckedRestores,
    SqlRules::Sessions,
    SqlRules::Objects,
    SqlRules::DurableObjects,
    SqlRules::Adoption,
    SqlRules::Migrations,
    SqlRules::KeptCounters,
    SqlRules::DeclaredTypes,
    SqlRules::Cascades,
    SqlRules::Interactive,
];
/// Version of a reply.
const REPLY_VERSION: u8 = 2;
const KIND_REGISTER: u8 = 1;
pub(super) const KIND_TRANSACTION: u8 = 2;
const KIND_DROP: u8 = 3;
/// Bytes of clock and seed.
pub(super) const STAMP: std::ops::Range<usize> = 2..26;
/// No body is larger: an entry has at most 1 MiB.
const DECODE_LIMIT: usize = 2 << 20;

pub(super) fn config() -> impl bincode::config::Config {
    bincode::config::standard().with_limit::<DECODE_LIMIT>()
}

/// A command that a data group replicates.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Command {
    /// Sets a register if it has the expected value.
    Register {
        key: String,
        value: String,
        expect: Expect,
    },
    /// Changes a database.
    Transaction(SqlTransaction),
    /// Deletes a database.
    Drop(DatabaseId),
}

/// An entry cannot be decoded, perhaps because a newer release wrote it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum CommandError {
    #[error("it is shorter than a command")]
    Short,
    #[error("it has version {0}, this binary reads {VERSION} to {newest}", newest = version(SqlRules::NEWEST))]
    Version(u8),
    #[error("it is of the unknown kind {0}")]
    Kind(u8),
    #[error("{0}")]
    Body(String),
}

impl Command {
    /// The entry, not stamped yet.
    pub(super) fn encode(&self) -> Result<Vec<u8>, CommandError> {
        match self {
            Self::Register { key, value, expect } => entry(KIND_REGISTER, &(key, value, expect)),
            Self::Transaction(transaction) => Self::encode_transaction(transaction),
            Self::Drop(id) => entry(KIND_DROP, id),
        }
    }

    /// Encodes a transaction without taking it from the caller.
    pub(super) fn encode_transaction(
        transaction: &SqlTransaction,
    ) -> Result<Vec<u8>, CommandError> {
        entry(KIND_TRANSACTION, transaction)
    }

    /// Decodes an entry and the leader's stamp.
    pub(super) fn decode(bytes: &[u8]) -> Result<(Self, Stamp), CommandError> {
        let (head, body) = bytes
            .split_at_checked(STAMP.end)
            .ok_or(CommandError::Short)?;
        let rules = rules(head[0])?;
        let command = match head[1] {
            KIND_REGISTER => {
                let (key, value, expect) = self::body(body)?;
                Self::Register { key, value, expect }
            }
            KIND_TRANSACTION => Self::Transaction(self::body(body)?),
            KIND_DROP => Self::Drop(self::body(body)?),
            other => return Err(CommandError::Kind(other)),
        };
        let mut clock = [0; 8];
        clock.copy_from_slice(&head[2..10]);
        let mut seed = [0; 16];
        seed.copy_from_slice(&head[10..26]);
        let stamp = Stamp {
            clock: Timestamp(u64::from_be_bytes(clock)),
            seed,
            rules,
        };
        Ok((command, stamp))
    }
}

fn rules(version: u8) -> Result<SqlRules, CommandError> {
    let index = version.checked_sub(VERSION).map(usize::from);
    let rules = index.and_then(|index| RULES.get(index));
    rules.copied().ok_or(CommandError::Version(version))
}

fn version(rules: SqlRules) -> u8 {
    VERSION + rules as u8
}

/// The part of a group's state that a command changes.
pub(super) enum Target {
    Registers,
    Database(DatabaseId),
    /// The database, and the register with the tombstones.
    Drop(DatabaseId),
}

/// Reads the target from the first bytes of an entry. `None` means that [`Command::decode`] fails too.
pub(super) fn target(bytes: &[u8]) -> Option<Target> {
    let (head, body) = bytes.split_at_checked(STAMP.end)?;
    rules(head[0]).ok()?;
    let database = || Some(bincode::serde::decode_from_slice(body, config()).ok()?.0);
    match head[1] {
        KIND_REGISTER => Some(Target::Registers),
        KIND_TRANSACTION => database().map(Target::Database),
        KIND_DROP => database().map(Target::Drop),
        _ => None,
    }
}

fn entry<T: Serialize>(kind: u8, body: &T) -> Result<Vec<u8>, CommandError> {
    let mut out = Vec::with_capacity(256);
    out.extend_from_slice(&[VERSION, kind]);
    out.resize(STAMP.end, 0);
    bincode::serde::encode_into_std_write(body, &mut out, config())
        .map_err(|e| CommandError::Body(e.to_string()))?;
    Ok(out)
}

fn body<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CommandError> {
    let (value, used) = bincode::serde::decode_from_slice(bytes, config())
        .map_err(|e| CommandError::Body(e.to_string()))?;
    match bytes.len() - used {
        0 => Ok(value),
        left => Err(CommandError::Body(format!("{left} bytes follow its end"))),
    }
}

/// The leader's source of timestamps and random seeds. One system call serves many entries.
pub(super) struct Stamper {
    seeds: Mutex<Seeds>,
}

struct Seeds {
    bytes: [u8; Self::BYTES],
    next: usize,
    /// Entries stamped when the system gave no random bytes.
    fallbacks: u64,
}

impl Seeds {
    const BYTES: usize = 16 * 256;

    fn draw(&mut self, clock: Timestamp) -> [u8; 16] {
        let mut seed = [0; 16];
        if self.next == Self::BYTES {
            if getrandom::fill(&mut self.bytes).is_err() {
                // Derive a unique seed from the clock and a counter, so that no two entries get the same random
                // numbers.
                self.fallbacks += 1;
                return xxh3_128_with_seed(&clock.0.to_be_bytes(), self.fallbacks).to_be_bytes();
            }
            self.next = 0;
        }
        seed.copy_from_slice(&self.bytes[self.next..self.next + 16]);
        self.next += 16;
        seed
    }
}

impl Default for Stamper {
    fn default() -> Self {
        Self {
            seeds: Mutex::new(Seeds {
                bytes: [0; Seeds::BYTES],
                next: Seeds::BYTES,
                fallbacks: 0,
            }),
        }
    }
}

impl Stamper {
    /// Writes the clock and seed into an entry, and the rules into a transaction. Input that is too short is unchanged.
    pub(super) fn stamp(&self, command: &mut [u8], rules: SqlRules) {
        let Some(field) = command.get_mut(STAMP) else {
            return;
        };
        let clock = Timestamp::now();
        let seed = self.seeds.lock().draw(clock);
        let (clock_field, seed_field) = field.split_at_mut(8);
        clock_field.copy_from_slice(&clock.0.to_be_bytes());
        seed_field.copy_from_slice(&seed);
        if command[1] == KIND_TRANSACTION {
            command[0] = version(rules);
        }
    }
}

/// The reply to the caller who proposed an entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Reply {
    /// A register was set, a database dropped, or the entry was applied here before.
    Done,
    /// The register has another value.
    Differs(Option<String>),
    /// The group has reached its limit of registers.
    Full,
    /// A register's key or value is too long, and the proposer did not check it.
    TooLong,
    /// The outcome of a transaction.
    Outcome(SqlOutcome),
    /// The transaction is in the log, but this replica did not run it and does not know the outcome: the database is
    /// fenced, or was copied from a replica that had already applied it.
    NotKnown,
}

impl Reply {
    pub(super) fn encode(&self) -> Result<Vec<u8>, String> {
        record::encode(REPLY_VERSION, self).map_err(|e| e.to_string())
    }
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, String> {
        record::decode(REPLY_VERSION, bytes).map_err(|e| e.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use orama_proto::sql::{OpKind, SqlLimits, SqlOp, SqlValue};
    use orama_proto::{Namespace, RequestId};

    fn database() -> DatabaseId {
        DatabaseId {
            namespace: Namespace::parse("acme").unwrap(),
            created_at: Timestamp(7),
        }
    }

    fn commands() -> Vec<Command> {
        let transaction = SqlTransaction {
            database: database(),
            request_id: RequestId::from("r"),
            limits: SqlLimits {
                pages: 9,
                steps: 10,
            },
            ops: vec![SqlOp {
                kind: OpKind::Exec,
                sql: "INSERT INTO t VALUES (?)".into(),
                args: vec![SqlValue::Real(0.5), SqlValue::Blob(vec![1])],
            }],
        };
        vec![
            Command::Register {
                key: "k".into(),
                value: "v".into(),
                expect: Expect::Value("w".into()),
            },
            Command::Transaction(transaction),
            Command::Drop(database()),
        ]
    }

    #[test]
    fn commands_round_trip_with_the_leaders_stamp() {
        let stamper = Stamper::default();
        let mut seeds = std::collections::HashSet::new();
        for command in commands() {
            let mut bytes = command.encode().unwrap();
            let (decoded, stamp) = Command::decode(&bytes).unwrap();
            assert_eq!((decoded, stamp.clock), (command.clone(), Timestamp(0)));
            let before = Timestamp::now();
            for _ in 0..300 {
                stamper.stamp(&mut bytes, SqlRules::NEWEST);
                let (decoded, stamp) = Command::decode(&bytes).unwrap();
                assert_eq!(decoded, command);
                let transaction = matches!(command, Command::Transaction(_));
                assert_eq!(stamp.rules == SqlRules::NEWEST, transaction);
                assert!(stamp.clock >= before && stamp.clock <= Timestamp::now());
                assert!(seeds.insert(stamp.seed), "a seed was used twice");
            }
        }
    }

    #[test]
    fn malformed_commands_are_rejected_with_a_specific_error() {
        let bytes = commands()[1].encode().unwrap();
        for cut in 0..bytes.len() {
            assert!(Command::decode(&bytes[..cut]).is_err(), "{cut}");
        }
        let mut longer = bytes.clone();
        longer.push(0);
        assert!(Command::decode(&longer).is_err());
        let mut other = bytes.clone();
        other[0] = 99;
        assert_eq!(Command::decode(&other), Err(CommandError::Version(99)));
        other[0] = VERSION;
        other[1] = 77;
        assert_eq!(Command::decode(&other), Err(CommandError::Kind(77)));
        let mut short = vec![1, 2, 3];
        Stamper::default().stamp(&mut short, SqlRules::NEWEST);
        assert_eq!(short, [1, 2, 3]);
    }

    #[test]
    fn replies_round_trip() {
        let outcome = Reply::Outcome(SqlOutcome::Committed(Vec::new()));
        for reply in [Reply::Done, Reply::NotKnown, outcome, Reply::Differs(None)] {
            assert_eq!(Reply::decode(&reply.encode().unwrap()).unwrap(), reply);
        }
    }
}
