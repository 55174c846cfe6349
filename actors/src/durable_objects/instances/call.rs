//! A call to an object, and the parts of its reply.

use std::sync::Arc;

use bytes::Bytes;
use orama_proto::RequestId;
use orama_proto::durable_objects::ObjectKey;
use orama_proto::sql::DatabaseId;
use tokio::sync::mpsc;

use super::{CallerState, Chain, Depth, Generation};
use crate::durable_objects::store::StagedObject;
use crate::invoke::nested::CallFailure;
use crate::runtime::SocketEnd;

/// A call to an object of this node.
pub(crate) struct ObjectCall {
    pub(crate) database: DatabaseId,
    pub(crate) key: ObjectKey,
    /// The name from which the id was derived, if the stub has it.
    pub(crate) name: Option<String>,
    /// `fetch` or the RPC method, for the record.
    pub(crate) label: String,
    /// The event's own id, which the caller has derived from its id with [`RequestId::cause`].
    pub(crate) request_id: RequestId,
    pub(crate) depth: Depth,
    pub(crate) chain: Chain,
    /// Where the caller's previous call is, unless the caller knows that it has started.
    pub(crate) follows: Option<Generation>,
    /// The instance that sent the stub's last reply.
    pub(crate) instance: Option<u64>,
    pub(crate) message: Bytes,
    pub(crate) body: Option<mpsc::Receiver<BodyPart>>,
    /// Needs room for one part. If it closes without a final part, the outcome is unknown.
    pub(crate) reply: mpsc::Sender<ReplyPart>,
    pub(crate) caller: Arc<CallerState>,
}

/// A part of a streamed request body. The body is broken if its channel closes before `End`.
pub(crate) enum BodyPart {
    Data(Bytes),
    End,
}

/// A part of a reply. All but `Data` and a `Head` with a body are final.
pub(crate) enum ReplyPart {
    Head {
        instance: u64,
        /// Whether the instance was aborted, which breaks the stub.
        was_reset: bool,
        message: Bytes,
        /// Whether `Data` parts follow, and then `End` or `Failed`.
        has_body: bool,
        /// The client's end of a WebSocket. Such a reply has no body.
        socket: Option<SocketEnd>,
    },
    Data(Bytes),
    End,
    /// The call has not run and none of its body was read, because the shard moved. The caller sends it again.
    NotStarted,
    Failed(CallFailure),
}

/// Why a call did not enter the object's mailbox. It has not run.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Rejected {
    #[error("this node does not own the object's shard")]
    NotOwner,
    #[error("the object's class does not exist")]
    UnknownClass,
    #[error(transparent)]
    Failed(#[from] CallFailure),
}

/// An administrator's change to an object, which its owner makes.
#[derive(Clone)]
pub(crate) enum Maintenance {
    Delete,
    Import(StagedObject),
    RetryAlarm,
}
