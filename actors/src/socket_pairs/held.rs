//! The ends that a guest holds, by handle.

use orama_proto::host_error::{HostError, HostErrorCode};
use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::runtime::guest::Guest;
use crate::runtime::{CloseFrame, SocketEnd, SocketReceiver, SocketSender};

/// The most ends that a guest holds. An object's accepted sockets are not among them.
const HELD_MAX: usize = 1_000;
/// Handles stay below this, so that they are positive in every language.
const HANDLE_LIMIT: u32 = 1 << 30;

type Offered = Mutex<Option<SocketEnd>>;

struct Entry {
    sender: SocketSender,
    /// `None` once the end is accepted.
    receiver: Option<SocketReceiver>,
}

pub(super) struct Held {
    ends: HashMap<u32, Entry>,
    /// By the descriptor of the call that may bring an end.
    offers: HashMap<u32, Weak<Offered>>,
    next: u32,
}

impl Default for Held {
    fn default() -> Self {
        Self {
            ends: HashMap::new(),
            offers: HashMap::new(),
            // A reused instance may still have a handle of an earlier invocation.
            next: rand::random_range(1..HANDLE_LIMIT),
        }
    }
}

impl Held {
    pub(super) fn of(guest: &mut Guest) -> &mut Self {
        guest.host_state.get_or_default()
    }

    /// Returns the handle of the first end. The others get the next numbers.
    fn insert<const N: usize>(&mut self, ends: [SocketEnd; N]) -> Option<u32> {
        if self.ends.len() + N > HELD_MAX {
            return None;
        }
        let is_free = |held: &Self| {
            let mut handles = (held.next..).take(N);
            handles.all(|handle| handle < HANDLE_LIMIT && !held.ends.contains_key(&handle))
        };
        while !is_free(self) {
            self.next = self.next % HANDLE_LIMIT + 1;
        }
        let first = self.next;
        for SocketEnd { sender, receiver } in ends {
            let receiver = Some(receiver);
            self.ends.insert(self.next, Entry { sender, receiver });
            self.next += 1;
        }
        Some(first)
    }

    pub(super) fn sender(&self, handle: u32) -> Option<SocketSender> {
        Some(self.ends.get(&handle)?.sender.clone())
    }

    pub(super) fn accept(&mut self, handle: u32) -> Option<SocketReceiver> {
        self.ends.get_mut(&handle)?.receiver.take()
    }

    pub(super) fn release(&mut self, handle: u32) {
        if let Some(entry) = self.ends.remove(&handle) {
            // The guest lives on, so this is no reset.
            let vanished = CloseFrame::new(CloseFrame::ABNORMAL, "");
            entry.sender.close_on_drop(vanished);
        }
    }

    pub(super) fn take_offered(&mut self, descriptor: u32) -> Option<SocketEnd> {
        self.offers.remove(&descriptor)?.upgrade()?.lock().take()
    }
}

/// Gives ends to a guest, and returns the first of their consecutive handles. `None` if it holds too many.
pub(super) fn hold<const N: usize>(guest: &mut Guest, ends: [SocketEnd; N]) -> Option<u32> {
    if guest.gate.is_some() {
        for end in &ends {
            let frame = CloseFrame::new(CloseFrame::RESTART, "the Durable Object was reset");
            end.sender.close_on_drop(frame);
        }
    }
    let handle = Held::of(guest).insert(ends);
    if handle.is_none() {
        let message = "the function holds too many WebSockets";
        guest.set_last_error(HostError::new(HostErrorCode::RateLimited, message));
    }
    handle
}

/// Removes an end that the guest holds and has not accepted.
pub(crate) fn take(guest: &mut Guest, handle: u32) -> Option<SocketEnd> {
    let held = Held::of(guest);
    let receiver = held.accept(handle)?;
    let sender = held.ends.remove(&handle)?.sender;
    sender.close_on_drop(CloseFrame::new(CloseFrame::ABNORMAL, ""));
    Some(SocketEnd { sender, receiver })
}

/// Lets the task of an operation give an end to its guest. An end that the guest has not taken is dropped with the last
/// clone, so the task must stay pending until the guest closes the descriptor.
#[derive(Clone, Default)]
pub(crate) struct SocketOffer(Arc<Offered>);

impl SocketOffer {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    /// Lets `websocket_take` find the end by the operation's descriptor.
    pub(crate) fn register(&self, guest: &mut Guest, descriptor: u32) {
        let offers = &mut Held::of(guest).offers;
        offers.retain(|_, offer| offer.strong_count() > 0);
        offers.insert(descriptor, Arc::downgrade(&self.0));
    }

    pub(crate) fn put(&self, end: SocketEnd) {
        *self.0.lock() = Some(end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::{SocketMessage, socket_pair};

    #[tokio::test]
    async fn released_end_is_not_a_reset() {
        let (end, mut peer) = socket_pair("shop");
        let reset = CloseFrame::new(CloseFrame::RESTART, "");
        end.sender.close_on_drop(reset);
        let mut held = Held::default();
        let handle = held.insert([end]).unwrap();
        held.release(handle);
        let vanished = SocketMessage::Close(CloseFrame::new(CloseFrame::ABNORMAL, ""));
        assert_eq!(peer.receiver.receive().await, vanished);
    }

    #[test]
    fn handles_are_consecutive_unique_and_bounded() {
        let mut held = Held {
            next: HANDLE_LIMIT - 3,
            ..Held::default()
        };
        let mut insert = || held.insert(<[SocketEnd; 2]>::from(socket_pair("shop")));
        assert_eq!(insert(), Some(HANDLE_LIMIT - 3));
        assert_eq!(insert(), Some(1));
        while insert().is_some() {}
        assert_eq!(held.ends.len(), HELD_MAX);
    }
}
