//! The operation of a call to a service or an object. Its frames are a reply, the chunks of its body, or a failure.

use bytes::Bytes;

use super::CallFailure;
use crate::runtime::frames::{CALL_FAILURE, CHUNK, HEAD};
use crate::runtime::guest::Guest;
use crate::runtime::operations::{self, Failed, Frames};

/// The instance of an object that sends a reply.
#[derive(Clone, Copy)]
pub(crate) struct Sender {
    pub(crate) instance: u64,
    pub(crate) was_reset: bool,
}

impl Sender {
    pub(crate) const SERVICE: Self = Self {
        instance: 0,
        was_reset: false,
    };
}

pub(crate) async fn send_message(
    frames: &Frames,
    sender: Sender,
    message: impl AsRef<[u8]>,
) -> Result<(), Failed> {
    let instance = sender.instance.to_le_bytes();
    let frame = [&instance[..], &[sender.was_reset.into()], message.as_ref()].concat();
    drop(message);
    frames.send(HEAD, frame).await
}

pub(crate) async fn send_chunk(frames: &Frames, chunk: Bytes) -> Result<(), Failed> {
    frames.send(CHUNK, chunk).await
}

/// Ends a call's operation with a failure.
pub(crate) async fn send_failure(frames: Frames, failure: CallFailure) -> Result<(), Failed> {
    // This type can always be serialized.
    let json = serde_json::to_vec(&failure).unwrap_or_default();
    frames.send(CALL_FAILURE, json).await
}

/// Starts the operation of a call that cannot be made, and returns its descriptor.
pub(crate) fn reject(guest: &mut Guest, failure: CallFailure) -> u32 {
    operations::start_ungated(guest, |frames| send_failure(frames, failure))
}
