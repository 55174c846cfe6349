//! The part of an exchange that only a WebSocket upgrade has: the client's end of the socket, and the ends that keep
//! the guest running after its response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use orama_proto::http::HttpHead;

use super::{HttpExchange, ResponsePart, State};
use crate::runtime::{CloseFrame, SocketEnd, SocketSender};

const SWITCHING_PROTOCOLS: u16 = 101;

/// Called for each failure of a handler of the socket.
type FailureListener = Arc<dyn Fn() + Send + Sync>;

#[derive(Default)]
pub(super) struct Upgrade {
    /// The client's end, from the response until it is taken.
    end: Option<SocketEnd>,
    /// The senders of the ends that the guest has accepted and still reads.
    accepted: BTreeMap<u64, SocketSender>,
    accepted_total: u64,
    /// When the guest last stopped reading an end.
    released_at: Option<Instant>,
    /// When the client's socket closed, or the platform closed the accepted ends.
    closed_at: Option<Instant>,
    has_new_message: bool,
    /// Whether the caller has asked for the current version, and not for a certain one.
    follows_deploys: bool,
    failure_listener: Option<FailureListener>,
}

impl State {
    /// The client's end, if the client leaves without having read the response.
    pub(super) fn take_unclaimed_socket(&mut self) -> Option<SocketEnd> {
        self.first.as_ref()?;
        self.upgrade.as_mut()?.end.take()
    }
}

/// Keeps a guest running past its timeout, until dropped.
pub(crate) struct AcceptedSocket {
    http: Arc<HttpExchange>,
    key: u64,
}

impl AcceptedSocket {
    /// Notes a message for the guest, which renews its CPU time.
    pub(crate) fn received(&self) {
        self.http.with_upgrade(|it| it.has_new_message = true);
    }
}

impl Drop for AcceptedSocket {
    fn drop(&mut self) {
        self.http.with_upgrade(|upgrade| {
            upgrade.released_at = Some(Instant::now());
            upgrade.accepted.remove(&self.key)
        });
    }
}

impl HttpExchange {
    /// For a client that asks for a WebSocket. It takes any other response in parts.
    pub fn upgrade(request: Option<Arc<str>>) -> Arc<Self> {
        let state = State {
            upgrade: Some(Box::default()),
            ..State::default()
        };
        Arc::new(Self {
            request,
            streams: true,
            is_upgrade: true,
            state: state.into(),
            ..Self::default()
        })
    }

    pub fn is_upgrade(&self) -> bool {
        self.is_upgrade
    }

    /// Notes that the caller wants the current version, so a deploy before the guest starts closes its socket too.
    pub fn follow_deploys(&self) {
        self.with_upgrade(|upgrade| upgrade.follows_deploys = true);
    }

    pub(in crate::runtime) fn follows_deploys(&self) -> bool {
        self.with_upgrade(|upgrade| upgrade.follows_deploys) == Some(true)
    }

    pub fn on_failure(&self, listener: FailureListener) {
        self.with_upgrade(|upgrade| upgrade.failure_listener = Some(listener));
    }

    pub(crate) fn failure_listener(&self) -> Option<FailureListener> {
        self.with_upgrade(|upgrade| upgrade.failure_listener.clone())?
    }

    fn with_upgrade<T>(&self, change: impl FnOnce(&mut Upgrade) -> T) -> Option<T> {
        self.state.lock().upgrade.as_deref_mut().map(change)
    }

    /// Sends the whole response: a head with status 101, and the client's end of a socket. If the client has left, or
    /// has not asked for a socket, the other end reads a Close with 1006.
    pub(crate) fn switch_protocols(&self, headers: Vec<(String, String)>, end: SocketEnd) {
        let vanished = CloseFrame::new(CloseFrame::ABNORMAL, "");
        end.sender.close_on_drop(vanished);
        self.with_upgrade(|upgrade| upgrade.end = Some(end));
        let status = SWITCHING_PROTOCOLS;
        self.push(ResponsePart::Head(HttpHead { status, headers }));
        self.end(true);
        if self.client_has_left() {
            self.socket_closed();
            drop(self.take_socket());
        }
    }

    /// The client's end, once the response has begun with status 101. It does not depend on the invocation.
    pub fn take_socket(&self) -> Option<SocketEnd> {
        self.with_upgrade(|upgrade| upgrade.end.take())?
    }

    /// Notes that the client's socket has closed. From now on the guest has only its timeout.
    pub fn socket_closed(&self) {
        self.with_upgrade(|upgrade| *upgrade.closed_at.get_or_insert_with(Instant::now));
    }

    /// Notes that the guest reads the end of `sender`. `None` unless this is an upgrade.
    pub(crate) fn accept_socket(self: &Arc<Self>, sender: &SocketSender) -> Option<AcceptedSocket> {
        let key = self.with_upgrade(|upgrade| {
            upgrade.accepted_total += 1;
            let key = upgrade.accepted_total;
            upgrade.accepted.insert(key, sender.clone());
            key
        })?;
        let http = Arc::clone(self);
        Some(AcceptedSocket { http, key })
    }

    /// Whether the guest has responded with a socket that is still open, and reads an accepted end.
    pub(in crate::runtime) fn serves_socket(&self) -> bool {
        let is_open = |it: &mut Upgrade| it.closed_at.is_none() && !it.accepted.is_empty();
        self.sent_status() == Some(SWITCHING_PROTOCOLS) && self.with_upgrade(is_open) == Some(true)
    }

    /// The last moment at which the guest [served a socket](Self::serves_socket).
    pub(in crate::runtime) fn served_socket_at(&self, now: Instant) -> Option<Instant> {
        if self.sent_status() != Some(SWITCHING_PROTOCOLS) {
            return None;
        }
        self.with_upgrade(|upgrade| {
            let read_until = if upgrade.accepted.is_empty() {
                upgrade.released_at?
            } else {
                now
            };
            Some(read_until.min(upgrade.closed_at.unwrap_or(now)))
        })?
    }

    /// Whether an accepted end has received a message since the last call.
    pub(in crate::runtime) fn take_new_message(&self) -> bool {
        self.with_upgrade(|it| std::mem::take(&mut it.has_new_message)) == Some(true)
    }

    /// Closes the accepted ends on behalf of the guest.
    pub(in crate::runtime) fn close_accepted(&self, frame: &CloseFrame) {
        self.socket_closed();
        let accepted = self.with_upgrade(|upgrade| upgrade.accepted.clone());
        for sender in accepted.unwrap_or_default().values() {
            sender.close(frame.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::runtime::{SocketMessage, StreamEnd, socket_pair};

    fn close_code(end: &mut SocketEnd) -> Option<u16> {
        match end.receiver.receive().now_or_never()? {
            SocketMessage::Close(frame) => Some(frame.code),
            _ => None,
        }
    }

    #[test]
    fn a_socket_outlives_its_exchange() {
        let http = HttpExchange::upgrade(None);
        let (client, mut server) = socket_pair("shop");
        http.switch_protocols(Vec::new(), client);
        let head = http.next().now_or_never();
        assert!(matches!(head, Some(ResponsePart::Head(head)) if head.status == 101));
        http.leave();
        assert_eq!(http.stream_end(), Some(StreamEnd::Complete));
        let client = http.take_socket().unwrap();
        drop(http);
        assert_eq!(close_code(&mut server), None);
        drop(client);
        assert_eq!(close_code(&mut server), Some(1006));
    }

    #[test]
    fn a_client_that_misses_the_response_has_vanished() {
        for leaves_first in [true, false] {
            let http = HttpExchange::upgrade(None);
            let (client, mut server) = socket_pair("shop");
            if leaves_first {
                http.leave();
            }
            http.switch_protocols(Vec::new(), client);
            if !leaves_first {
                http.leave();
            }
            assert_eq!(close_code(&mut server), Some(1006));
        }
    }

    #[test]
    fn a_guest_serves_a_socket_from_its_response_until_either_side_is_done() {
        for client_closes in [true, false] {
            let http = HttpExchange::upgrade(None);
            let (client, server) = socket_pair("shop");
            let accepted = http.accept_socket(&server.sender);
            assert!(!http.serves_socket());
            assert_eq!(http.served_socket_at(Instant::now()), None);
            http.switch_protocols(Vec::new(), client);
            assert!(http.serves_socket());
            let later = Instant::now() + std::time::Duration::from_secs(3600);
            assert_eq!(http.served_socket_at(later), Some(later));
            if client_closes {
                http.socket_closed();
            } else {
                drop(accepted);
            }
            assert!(!http.serves_socket());
            assert!(http.served_socket_at(later).unwrap() <= Instant::now());
        }
    }
}
