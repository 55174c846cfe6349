//! Streams the response of a forwarded invocation back to the origin node while the guest still runs.
//!
//! The call that forwarded the invocation stays open until the guest ends. Meanwhile the peer sends each part of the
//! response in a call of its own, to which the origin replies when its client has room for more.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_cluster::mesh::BoxFuture;
use orama_cluster::{CallError, Declined, Lane, Service};
use orama_proto::{ApiError, NodeId, record};
use parking_lot::Mutex;

use super::Shared;
use crate::errors;
use crate::invoke::InvokeOutput;
use crate::invoke::worker::Request;
use crate::runtime::{HttpExchange, ResponsePart};

/// All messages begin with the length of an empty head, which no `ForwardedInvoke` has.
const INVOCATION_MARK: [u8; 5] = [0, 0, 0, 0, 1];
const PART_MARK: [u8; 5] = [0, 0, 0, 0, 2];
/// An invocation whose client takes only a whole response. Only modules that need 0.4 are sent with it.
const WHOLE_INVOCATION_MARK: [u8; 5] = [0, 0, 0, 0, 3];
const PART_VERSION: u8 = 1;
/// Longer than the gateway waits for a client that does not read.
const PART_TIMEOUT: Duration = Duration::from_secs(300);
/// The pause before a part is sent again to an origin that had too many calls.
const BUSY_PAUSE: Duration = Duration::from_millis(20);

/// Names a forwarded invocation on its origin. It is random, so that a restarted origin does not reuse one.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Token([u8; 8]);

/// How the origin's client takes a response while the guest runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Delivery {
    Stream,
    Whole,
}

impl Delivery {
    fn mark(self) -> [u8; 5] {
        match self {
            Self::Stream => INVOCATION_MARK,
            Self::Whole => WHOLE_INVOCATION_MARK,
        }
    }
}

impl Token {
    pub(super) fn random() -> Self {
        Self(crate::secrets::vault::random::number().to_le_bytes())
    }

    /// Puts the token in front of the head of a forwarded invocation.
    pub(super) fn invocation(self, delivery: Delivery, head: &[u8], input: &[u8]) -> Vec<u8> {
        [&delivery.mark()[..], &self.0[..], head, input].concat()
    }

    /// Splits off the token of a forwarded invocation, if it has one.
    pub(super) fn split_invocation(body: &Bytes) -> (Option<(Self, Delivery)>, Bytes) {
        for delivery in [Delivery::Stream, Delivery::Whole] {
            if let Some((token, rest)) = Self::after(delivery.mark(), body) {
                return (Some((token, delivery)), body.slice_ref(rest));
            }
        }
        (None, body.clone())
    }

    fn after(mark: [u8; 5], body: &[u8]) -> Option<(Self, &[u8])> {
        let (token, rest) = body.strip_prefix(&mark)?.split_first_chunk()?;
        Some((Self(*token), rest))
    }
}

/// The clients of this node that wait for parts from a peer: one for each forwarded invocation at most.
#[derive(Default)]
pub(super) struct Relays(Mutex<HashMap<(NodeId, Token), Arc<HttpExchange>>>);

/// Accepts a peer's parts until it is dropped.
pub(super) struct Relay<'a> {
    relays: &'a Relays,
    key: (NodeId, Token),
}

impl Drop for Relay<'_> {
    fn drop(&mut self) {
        let http = self.relays.0.lock().remove(&self.key);
        // Abort a response that is still open. Only the peer's last part can complete it.
        if let Some(http) = http.filter(|http| http.has_begun()) {
            http.end(false);
        }
    }
}

impl Relays {
    pub(super) fn open(&self, peer: NodeId, token: Token, http: &Arc<HttpExchange>) -> Relay<'_> {
        let key = (peer, token);
        self.0.lock().insert(key, Arc::clone(http));
        Relay { relays: self, key }
    }
}

impl Shared {
    /// Passes a response part to its client. Returns `None` for any other message.
    pub(super) fn receive_part(
        &self,
        from: NodeId,
        body: &[u8],
    ) -> Option<BoxFuture<'static, Result<Bytes, Declined>>> {
        let (token, part) = Token::after(PART_MARK, body)?;
        let part = record::decode::<ResponsePart>(PART_VERSION, part).ok();
        // Under the lock, so that no part arrives after the origin has given up on the peer.
        let relays = self.relays.0.lock();
        let found = relays.get(&(from, token)).zip(part);
        let http = found.map(|(http, part)| {
            if !http.has_begun()
                && let members = self.peer_loads.members()
                && let Some(peer) = members.iter().find(|peer| peer.id == from)
            {
                http.set_peer(&peer.name);
            }
            http.push(part);
            Arc::clone(http)
        });
        drop(relays);
        Some(Box::pin(async move {
            match http {
                Some(http) if http.writable().await => Ok(Bytes::new()),
                _ => Err(Declined("no client waits for this response".to_owned())),
            }
        }))
    }

    /// Runs a forwarded invocation and sends its parts to the origin. `cancelled` resolves when the origin no longer
    /// waits, which the guest sees as a disconnect of its client.
    pub(super) async fn run_relayed(
        &self,
        (origin, token): (NodeId, Token),
        (request, http): (&Request, &HttpExchange),
        cancelled: impl Future<Output = ()>,
        run: impl Future<Output = Result<InvokeOutput, ApiError>>,
    ) -> Result<InvokeOutput, ApiError> {
        let relaying = async {
            let is_delivered = tokio::select! {
                biased;
                () = cancelled => false,
                is_delivered = self.send_parts(origin, token, http) => is_delivered,
            };
            http.leave();
            is_delivered
        };
        let running = async {
            let result = tokio::select! {
                biased;
                () = http.abandoned() => None,
                result = run => Some(result),
            };
            http.end(matches!(result, Some(Ok(_))));
            result
        };
        let (is_delivered, result) = futures::future::join(relaying, running).await;
        let lost = || errors::node_lost(&self.name, &request.id, &request.function.name);
        result.filter(|_| is_delivered).ok_or_else(lost)?
    }

    /// Returns whether the origin got every part.
    async fn send_parts(&self, origin: NodeId, token: Token, http: &HttpExchange) -> bool {
        loop {
            let part = http.next().await;
            // The guest ended without streaming, so its whole result goes in the reply to the forwarding call.
            if !http.has_begun() {
                return true;
            }
            let (Some(peers), Ok(encoded)) = (&self.peers, record::encode(PART_VERSION, &part))
            else {
                return false;
            };
            let body = Bytes::from([&PART_MARK[..], &token.0[..], &encoded[..]].concat());
            drop(encoded);
            let deadline = Instant::now() + PART_TIMEOUT;
            loop {
                let call = peers.call(origin, Lane::Calls, Service::Invoke, body.clone(), deadline);
                match call.await {
                    Ok(_) => break,
                    Err(CallError::Busy(_)) => tokio::time::sleep(BUSY_PAUSE).await,
                    Err(_) => return false,
                }
            }
            if matches!(part, ResponsePart::Whole { .. } | ResponsePart::End { .. }) {
                return true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use orama_proto::forward::ForwardedInvoke;
    use orama_proto::http::HttpHead;

    use super::*;

    #[test]
    fn wire_format_is_stable_and_rejected_by_older_releases() {
        let body = Bytes::from(Token(*b"12345678").invocation(Delivery::Stream, b"head", b"input"));
        assert_eq!(body, &b"\0\0\0\0\x0112345678headinput"[..]);
        assert!(ForwardedInvoke::decode(&body).is_err());
        let (token, rest) = Token::split_invocation(&body);
        assert_eq!(
            (token.unwrap().0.0, &rest[..]),
            (*b"12345678", &b"headinput"[..])
        );
        let whole = Token(*b"12345678").invocation(Delivery::Whole, b"head", b"");
        assert_eq!(whole, b"\0\0\0\0\x0312345678head");
        let (token, _) = Token::split_invocation(&whole.into());
        assert_eq!(token.unwrap().1, Delivery::Whole);
        for length in 0..13 {
            assert!(Token::split_invocation(&body.slice(..length)).0.is_none());
        }
        let head = HttpHead {
            status: 200,
            headers: vec![("a".into(), "b".into())],
        };
        let whole = ResponsePart::Whole {
            head: None,
            body: Bytes::from_static(b"hi"),
            duration_ms: 5,
        };
        for (part, bytes) in [
            (whole, &b"\x01\x00\x00\x02hi\x05"[..]),
            (ResponsePart::Head(head), &b"\x01\x01\xc8\x01\x01a\x01b"[..]),
            (ResponsePart::Body("hi".into()), &b"\x01\x02\x02hi"[..]),
            (
                ResponsePart::End { is_complete: true },
                &b"\x01\x03\x01"[..],
            ),
        ] {
            assert_eq!(record::encode(PART_VERSION, &part).unwrap(), bytes);
            let decoded: ResponsePart = record::decode(PART_VERSION, bytes).unwrap();
            assert_eq!(decoded, part);
        }
    }
}
