//! Calls through a third node, for peers whose own link is down or degraded.
//!
//! A call makes two hops at most, and is sent once. The caller learns whether it may have been handled, as with a
//! direct call.

use std::sync::Arc;
use std::time::Instant;

use bytes::{BufMut, Bytes, BytesMut};
use orama_proto::NodeId;

use super::shared::Shared;
use super::{BoxFuture, CallError, Declined, Incoming, Lane, Service};

/// The header's size: hop (1 byte), service (1 byte) and node ID (8 bytes).
const HEADER_BYTES: usize = 10;

// The first byte of a relay's response. If the target declines, so does the relay.
const DONE: u8 = 0;
const NOT_SENT: u8 = 1;
const BUSY: u8 = 2;
const DEADLINE: u8 = 3;
const LOST: u8 = 4;

#[derive(Debug, Clone, Copy)]
pub(super) enum Hop {
    /// The header names the target.
    ToRelay = 0,
    /// The header names the caller.
    ToTarget = 1,
}

pub(super) fn encode(hop: Hop, service: Service, node: NodeId, body: &[u8]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(HEADER_BYTES + body.len());
    bytes.put_slice(&[hop as u8, service as u8]);
    bytes.put_u64_le(node.0);
    bytes.put_slice(body);
    bytes.freeze()
}

pub(super) fn decode(bytes: &Bytes) -> Option<(Hop, Service, NodeId, Bytes)> {
    let [hop, service, node @ ..] = *bytes.first_chunk::<HEADER_BYTES>()?;
    let hop = *[Hop::ToRelay, Hop::ToTarget].get(usize::from(hop))?;
    let service = Service::from_wire(service)?;
    let node = u64::from_le_bytes(node);
    Some((hop, service, NodeId(node), bytes.slice(HEADER_BYTES..)))
}

pub(super) fn fits(lane: Lane, body: &[u8]) -> bool {
    body.len() + HEADER_BYTES <= lane.frame_max()
}

pub(super) async fn call(
    shared: &Shared,
    [relay, to]: [NodeId; 2],
    lane: Lane,
    service: Service,
    body: Bytes,
    deadline: Instant,
) -> Result<Bytes, CallError> {
    let request = encode(Hop::ToRelay, service, to, &body);
    let response = shared.call_directly(relay, lane, Service::Relay, request, deadline);
    let response = match response.await {
        Ok(response) => response,
        Err(CallError::Declined { why, .. }) => return Err(CallError::Declined { node: to, why }),
        Err(error) => outcome(&error),
    };
    match response.first().copied() {
        Some(DONE) => Ok(response.slice(1..)),
        Some(NOT_SENT) => Err(CallError::NotSent(to)),
        Some(BUSY) => Err(CallError::Busy(to)),
        Some(DEADLINE) => Err(CallError::Deadline(to)),
        _ => Err(CallError::Lost(to)),
    }
}

fn outcome(error: &CallError) -> Bytes {
    Bytes::from_static(match error {
        CallError::Busy(_) => &[BUSY],
        CallError::Deadline(_) => &[DEADLINE],
        _ if error.maybe_handled() => &[LOST],
        _ => &[NOT_SENT],
    })
}

/// Handles a relayed call, as the relay or as the target. `None` rejects it as `Busy`.
pub(super) fn serve(
    shared: &Arc<Shared>,
    lane: Lane,
    incoming: Incoming,
) -> Option<BoxFuture<'static, Result<Bytes, Declined>>> {
    let Incoming { from, deadline, .. } = incoming;
    let (hop, service, node, body) = decode(&incoming.body)?;
    // Accept only nodes passed to `keep_connected`. A removed node may still know the cluster secret, and could
    // impersonate a member.
    if !shared.rediallers.lock().contains_key(&from) {
        return None;
    }
    if let Hop::ToTarget = hop {
        let relayed = Incoming {
            from: node,
            deadline,
            body,
        };
        return shared.dispatch(service, relayed);
    }
    let shared = Arc::clone(shared);
    Some(Box::pin(async move {
        let request = encode(Hop::ToTarget, service, from, &body);
        let response = shared.call_directly(node, lane, Service::Relay, request, deadline);
        match response.await {
            Ok(response) => Ok([&[DONE], &response[..]].concat().into()),
            Err(CallError::Declined { why, .. }) => Err(Declined(why)),
            Err(error) => Ok(outcome(&error)),
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn exactly_the_valid_relay_messages_round_trip(hop in 0u8..3, service in 0u8..25, rest: Vec<u8>) {
            let bytes = Bytes::from([&[hop, service], &rest[..]].concat());
            let is_valid = hop < 2 && Service::from_wire(service).is_some() && bytes.len() >= HEADER_BYTES;
            let encoded = decode(&bytes).map(|(hop, service, node, body)| encode(hop, service, node, &body));
            assert_eq!(encoded, is_valid.then_some(bytes));
        }
    }
}
