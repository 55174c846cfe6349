//! Messages between nodes about publishing and subscribing.

use orama_mesh::{Rpc, Service};
use orama_proto::{Namespace, Topic};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::origin::Position;

pub(super) const VERSION: u8 = 1;
pub(super) const RPC: Rpc<Request, Response> = Rpc::new(Service::PubSub, VERSION);

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Requests the positions of buckets, both now and the given number of milliseconds ago.
    Positions(Vec<(u32, u64)>),
    /// Requests a bucket's frames with these numbers.
    Frames { bucket: u32, from: u64, until: u64 },
    /// Reports the positions of the caller's buckets. The response is empty.
    Ends { epoch: u64, ends: Vec<(u32, u64)> },
    /// Requests the topics of a namespace that have subscribers on the node.
    Topics(Namespace),
    /// Like `Ends`, and the caller publishes nothing more.
    Stopping { epoch: u64, ends: Vec<(u32, u64)> },
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Response {
    Positions {
        epoch: u64,
        positions: Vec<Position>,
    },
    /// The first frame may have a higher number than requested, if earlier frames were evicted.
    Frames {
        epoch: u64,
        frames: Vec<ByteBuf>,
    },
    Done,
    Topics(Vec<Topic>),
}
