//! Bounds the requests to a bucket that are in flight together.

use std::collections::VecDeque;

use super::store::CHUNK_BYTES;

const REQUESTS_MAX: usize = 64;
/// No more than in one full chunk, so that a slow link meets the timeout of a request as it would without overlap.
const BYTES_MAX: u64 = CHUNK_BYTES as u64;

/// Requests in the order in which they began, each with the bytes that it carries.
pub struct Window<T> {
    requests: VecDeque<(T, u64)>,
    bytes: u64,
}

impl<T> Default for Window<T> {
    fn default() -> Self {
        Self {
            requests: VecDeque::new(),
            bytes: 0,
        }
    }
}

impl<T> Window<T> {
    pub fn has_room(&self, bytes: u64) -> bool {
        self.requests.is_empty()
            || (self.requests.len() < REQUESTS_MAX && self.bytes + bytes <= BYTES_MAX)
    }

    pub fn push(&mut self, request: T, bytes: u64) {
        self.bytes += bytes;
        self.requests.push_back((request, bytes));
    }

    /// Removes the oldest request.
    pub fn pop(&mut self) -> Option<T> {
        let (request, bytes) = self.requests.pop_front()?;
        self.bytes -= bytes;
        Some(request)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn requests_end_in_order_and_only_a_lone_one_exceeds_the_bytes(
            sizes in prop::collection::vec(prop_oneof![50 => 0..1_000_u64, 1 => 0..2 * BYTES_MAX], 0..400),
        ) {
            let mut window = Window::default();
            let mut ended = Vec::new();
            for (number, bytes) in sizes.iter().enumerate() {
                while !window.has_room(*bytes) {
                    ended.extend(window.pop());
                }
                window.push(number, *bytes);
                let in_flight = &sizes[ended.len()..=number];
                prop_assert!(in_flight.len() <= REQUESTS_MAX);
                prop_assert!(in_flight.len() == 1 || in_flight.iter().sum::<u64>() <= BYTES_MAX);
            }
            ended.extend(std::iter::from_fn(|| window.pop()));
            prop_assert_eq!(ended, Vec::from_iter(0..sizes.len()));
        }
    }
}
