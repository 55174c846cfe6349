//! Scatter-gather requests between nodes: for journal records, for whether a change is visible, and for whether a
//! module is ready. Each message is a record of [`GATHER_VERSION`] (see [`crate::record`]).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::record::{self, RecordError};
use crate::{ContentId, FunctionName, Namespace, RequestId};

/// The wire version of everything in this module except [`Program`].
pub const GATHER_VERSION: u8 = 1;
/// The wire version of a [`Program`], which distinguishes it from a [`PrepareRequest`] to the same service. Since
/// release 0.2.9.
pub const SNAPSHOT_VERSION: u8 = 2;
/// The wire version of a [`Program`] with variables. Since release 0.3.21.
pub const SNAPSHOT_WITH_ENV_VERSION: u8 = 3;
/// The maximum bytes of records in one response. It is below the journal's own result limit, so that truncation can be
/// detected.
pub const GATHER_MAX_BYTES: usize = 12 << 20;

/// Asks a node for its records of a function. Releases before 0.3.0 send it while their topology lists a member of a
/// release before 0.2.6, even a dead one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatherRequest {
    pub namespace: Namespace,
    pub function: FunctionName,
    /// The maximum number of records. The newest are returned.
    pub limit: u32,
    /// Return only records after this record id.
    pub after: Option<String>,
    /// Return only records of this request.
    pub request_id: Option<RequestId>,
}

/// The records of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatherResponse {
    /// The records, newest first. Each is encoded as it is stored (`InvocationRecord::encode`), so that the
    /// receiver can skip individual records whose version it cannot read.
    pub records: Vec<ByteBuf>,
    /// Whether older records within the limit were left out because of [`GATHER_MAX_BYTES`].
    pub truncated: bool,
}

/// Asks a node to respond once it has applied the metadata up to `index`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VisibleRequest {
    /// An index in the metadata's log.
    pub index: u64,
}

/// The state of a node when it responded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VisibleResponse {
    /// The index up to which it has applied the metadata's log.
    pub applied: u64,
}

/// Asks a node to respond once it has stored, compiled and loaded a module, so that the module can run at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrepareRequest {
    pub module: ContentId,
}

/// A module as run by one function. Snapshots are per program, because a guest sees the function's name as its program
/// name, and may see its environment. As a request, it asks a node to respond once it has taken the snapshot or knows
/// that there will be none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    pub module: ContentId,
    pub function: FunctionName,
    /// The variables that the module gets through WASI.
    pub env: BTreeMap<String, String>,
}

impl Program {
    /// Encodes the request. Without variables, every release can read it.
    pub fn encode(&self) -> Result<Vec<u8>, RecordError> {
        if self.env.is_empty() {
            record::encode(SNAPSHOT_VERSION, &(self.module, &self.function))
        } else {
            record::encode(SNAPSHOT_WITH_ENV_VERSION, self)
        }
    }

    /// Returns `None` for another kind of request.
    pub fn decode(bytes: &[u8]) -> Result<Option<Self>, RecordError> {
        match bytes.first() {
            Some(&SNAPSHOT_VERSION) => {
                let (module, function) = record::decode(SNAPSHOT_VERSION, bytes)?;
                let env = BTreeMap::new();
                Ok(Some(Self {
                    module,
                    function,
                    env,
                }))
            }
            Some(&SNAPSHOT_WITH_ENV_VERSION) => {
                record::decode(SNAPSHOT_WITH_ENV_VERSION, bytes).map(Some)
            }
            _ => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_program_with_variables_needs_the_newer_version() {
        let mut program = Program {
            module: ContentId::of(b"module"),
            function: FunctionName::parse("f").unwrap(),
            env: BTreeMap::new(),
        };
        for version in [SNAPSHOT_VERSION, SNAPSHOT_WITH_ENV_VERSION] {
            let bytes = program.encode().unwrap();
            assert_eq!(bytes[0], version);
            assert_eq!(Program::decode(&bytes).unwrap().as_ref(), Some(&program));
            program.env.insert("KEY".into(), "value".into());
        }
    }

    #[test]
    fn messages_round_trip() {
        let request = GatherRequest {
            namespace: Namespace::parse("ns").unwrap(),
            function: FunctionName::parse("f").unwrap(),
            limit: 50,
            after: Some("a".into()),
            request_id: Some(RequestId::from("r")),
        };
        let bytes = record::encode(GATHER_VERSION, &request).unwrap();
        assert_eq!(
            record::decode::<GatherRequest>(GATHER_VERSION, &bytes).unwrap(),
            request
        );
        let reply = GatherResponse {
            records: vec![ByteBuf::from(vec![1, 2, 3])],
            truncated: true,
        };
        let bytes = record::encode(GATHER_VERSION, &reply).unwrap();
        assert_eq!(
            record::decode::<GatherResponse>(GATHER_VERSION, &bytes).unwrap(),
            reply
        );
    }
}
