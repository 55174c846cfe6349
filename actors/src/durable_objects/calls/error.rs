//! Why a guest gets no id, or cannot start a call. Nothing has reached the object.

use orama_proto::NameError;
use orama_proto::durable_objects::InvalidObjectId;
use orama_proto::limits::{DURABLE_MESSAGE_MAX_BYTES, MIB};

use crate::durable_objects::classes::ClassError;
use crate::durable_objects::ids::IdError;
use crate::runtime::operations::Failed;

#[derive(Debug, thiserror::Error)]
pub(super) enum RequestError {
    #[error("Durable Objects cannot be used while the module initialises")]
    NoCaller,
    /// Has only a column, because the parser's message may quote the tenant's data.
    #[error("the JSON argument is invalid at column {0}")]
    InvalidJson(usize),
    #[error(transparent)]
    FunctionName(#[from] NameError),
    #[error("the name of the Durable Object class is too long")]
    ClassNameTooLong,
    #[error(transparent)]
    Class(#[from] ClassError),
    #[error("the kind of a Durable Object ID must be 0, 1 or 2")]
    UnknownIdKind,
    #[error(transparent)]
    MalformedId(#[from] InvalidObjectId),
    #[error(transparent)]
    ForeignId(#[from] IdError),
    #[error("the instance must be 16 hexadecimal digits")]
    InvalidInstance,
    #[error("the serialized arguments have {0} bytes, the limit is {limit} MiB", limit = DURABLE_MESSAGE_MAX_BYTES / MIB)]
    MessageTooLarge(usize),
    #[error("a WebSocket upgrade cannot have a streamed body")]
    UpgradeWithBody,
    #[error(
        "deadlock: the Durable Object takes one event at a time, and is itself waiting for this call. The call has not run"
    )]
    Deadlock,
    /// The caller's own arguments or memory.
    #[error(transparent)]
    Caller(#[from] Failed),
}
