//! A frame: messages of one bucket that a node publishes together, with their numbers.
//!
//! ```text
//! version 1 | origin 8 | epoch 8 | first 8 | bucket 4 | count 4 | messages
//! message: time 8 | lengths 1, 2, 4 | namespace | topic | data
//! ```
//!
//! Events and broadcasts have a suffix after the namespace, which no valid namespace contains.
//! `@` and the namespace's creation time, in 16 hexadecimal digits, may precede that suffix.
//!
//! Numbers are little-endian. The header identifies a frame uniquely. Messages are read without copying, so topics
//! without local subscribers cost no copy.

use std::io::Write;

use bytes::{Buf, Bytes};
use orama_proto::{Namespace, NodeId, Timestamp, Topic};

use super::{Message, MessageKind};
use orama_mesh::gossip::ID_BYTES;

const VERSION: u8 = 1;
/// The size of a message's header.
const MESSAGE_HEADER_BYTES: usize = 15;
/// The size of a namespace's creation time, with its `@`.
const BINDING_BYTES: usize = 17;

/// The length of a message's namespace with its suffixes.
fn namespace_len(namespace: &Namespace, kind: MessageKind) -> usize {
    let binding = namespace.binding().map_or(0, |_| BINDING_BYTES);
    namespace.as_str().len() + binding + kind_suffix(kind).len()
}

/// The namespace suffix that encodes a message's kind.
const fn kind_suffix(kind: MessageKind) -> &'static str {
    match kind {
        MessageKind::Plain => "",
        MessageKind::Event => "!",
        MessageKind::Broadcast => "*",
    }
}

/// Consecutive messages of one bucket. An empty frame announces that all messages before `first` exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Frame {
    /// The node on which they were published.
    pub(super) origin: NodeId,
    /// Identifies one run of that node.
    pub(super) epoch: u64,
    pub(super) bucket: u32,
    /// The number of the first message.
    pub(super) first: u64,
    pub(super) count: u32,
    messages: Bytes,
}

/// A message that shares the memory of its frame.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FrameMessage {
    pub(super) at: Timestamp,
    namespace: Bytes,
    topic: Bytes,
    pub(super) data: Bytes,
}

impl FrameMessage {
    /// The namespace's name, its creation time if the publisher has sent it, and the message's kind.
    pub(super) fn namespace(&self) -> (&str, Option<Timestamp>, MessageKind) {
        let text = std::str::from_utf8(&self.namespace).unwrap_or_default();
        let suffixed = [MessageKind::Event, MessageKind::Broadcast]
            .into_iter()
            .find_map(|kind| {
                let namespace = text.strip_suffix(kind_suffix(kind))?;
                Some((namespace, kind))
            });
        let (bound, kind) = suffixed.unwrap_or((text, MessageKind::Plain));
        let (name, digits) = bound.split_once('@').unwrap_or((bound, ""));
        (
            name,
            u64::from_str_radix(digits, 16).ok().map(Timestamp),
            kind,
        )
    }
    pub(super) fn topic(&self) -> &str {
        std::str::from_utf8(&self.topic).unwrap_or_default()
    }
}

impl Frame {
    /// The number after its last message.
    pub(super) fn end(&self) -> u64 {
        self.first.saturating_add(u64::from(self.count))
    }

    pub(super) fn size(&self) -> usize {
        ID_BYTES + self.messages.len()
    }

    /// Decodes a frame. Returns `None` if it is malformed or has another version.
    pub(super) fn decode(mut bytes: Bytes) -> Option<Self> {
        if bytes.len() < ID_BYTES || bytes.get_u8() != VERSION {
            return None;
        }
        let frame = Self {
            origin: NodeId(bytes.get_u64_le()),
            epoch: bytes.get_u64_le(),
            first: bytes.get_u64_le(),
            bucket: bytes.get_u32_le(),
            count: bytes.get_u32_le(),
            messages: bytes,
        };
        let is_complete = frame.messages().count() == frame.count as usize;
        is_complete.then_some(frame)
    }

    /// The frame's messages, in order.
    pub(super) fn messages(&self) -> impl Iterator<Item = FrameMessage> {
        let mut rest = self.messages.clone();
        std::iter::from_fn(move || {
            if rest.len() < MESSAGE_HEADER_BYTES {
                return None;
            }
            let at = Timestamp(rest.get_u64_le());
            let namespace_len = usize::from(rest.get_u8());
            let topic_len = usize::from(rest.get_u16_le());
            let data_len = rest.get_u32_le() as usize;
            if rest.len() < namespace_len + topic_len + data_len {
                rest.clear();
                return None;
            }
            Some(FrameMessage {
                at,
                namespace: rest.split_to(namespace_len),
                topic: rest.split_to(topic_len),
                data: rest.split_to(data_len),
            })
        })
    }
}

/// A frame that is being filled.
#[derive(Default)]
pub(super) struct FrameBuilder {
    bytes: Vec<u8>,
    count: u32,
}

impl FrameBuilder {
    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The frame's length if this message were added.
    pub(super) fn len_with(&self, namespace: &Namespace, message: &Message) -> usize {
        let names = namespace_len(namespace, message.kind) + message.topic.as_str().len();
        self.bytes.len().max(ID_BYTES) + MESSAGE_HEADER_BYTES + names + message.data.len()
    }

    pub(super) fn push(&mut self, namespace: &Namespace, message: &Message, at: Timestamp) {
        let topic = message.topic.as_str();
        let kind_suffix = kind_suffix(message.kind);
        if self.bytes.is_empty() {
            // The header is filled in when the frame is closed.
            self.bytes.resize(ID_BYTES, 0);
        }
        self.bytes.extend_from_slice(&at.0.to_le_bytes());
        // The limits on names and messages keep these casts from truncating.
        self.bytes
            .push(namespace_len(namespace, message.kind) as u8);
        self.bytes
            .extend_from_slice(&(topic.len() as u16).to_le_bytes());
        self.bytes
            .extend_from_slice(&(message.data.len() as u32).to_le_bytes());
        self.bytes.extend_from_slice(namespace.as_str().as_bytes());
        if let Some(created_at) = namespace.binding() {
            // Writing to a vector cannot fail.
            let _ = write!(self.bytes, "@{:016x}", created_at.0);
        }
        self.bytes.extend_from_slice(kind_suffix.as_bytes());
        self.bytes.extend_from_slice(topic.as_bytes());
        self.bytes.extend_from_slice(&message.data);
        self.count += 1;
    }

    /// Closes the frame and resets the builder. Returns the frame and its message count.
    pub(super) fn close(&mut self, source: (NodeId, u64), bucket: u32, first: u64) -> (Bytes, u32) {
        let Self { mut bytes, count } = std::mem::take(self);
        bytes.resize(bytes.len().max(ID_BYTES), 0);
        let (origin, epoch) = source;
        let head = [VERSION]
            .into_iter()
            .chain(origin.0.to_le_bytes())
            .chain(epoch.to_le_bytes())
            .chain(first.to_le_bytes())
            .chain(bucket.to_le_bytes())
            .chain(count.to_le_bytes());
        for (slot, byte) in bytes.iter_mut().zip(head) {
            *slot = byte;
        }
        (bytes.into(), count)
    }
}

/// The bucket of a topic. It must be the same on every node and in every release.
pub(super) fn bucket_of(namespace: &str, topic: &Topic) -> u32 {
    let mut hash = xxhash_rust::xxh3::Xxh3Default::new();
    hash.update(namespace.as_bytes());
    hash.update(&[0]);
    hash.update(topic.as_str().as_bytes());
    // The remainder fits in a `u32`.
    (hash.digest() % super::BUCKETS as u64) as u32
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn message(topic: &str, data: Vec<u8>) -> Message {
        Message::new(Topic::parse(topic).unwrap(), data)
    }

    #[test]
    fn the_frame_encoding_is_stable() {
        let namespace = Namespace::parse("acme").unwrap();
        let mut builder = FrameBuilder::default();
        builder.push(&namespace, &message("t", vec![7, 8]), Timestamp(0x0102));
        let (bytes, count) = builder.close((NodeId(1), 2), 3, 4);
        let expected = [
            &[1][..],
            &[1, 0, 0, 0, 0, 0, 0, 0],
            &[2, 0, 0, 0, 0, 0, 0, 0],
            &[4, 0, 0, 0, 0, 0, 0, 0],
            &[3, 0, 0, 0],
            &[1, 0, 0, 0],
            &[2, 1, 0, 0, 0, 0, 0, 0],
            &[4, 1, 0, 2, 0, 0, 0],
            b"acmet\x07\x08",
        ]
        .concat();
        assert_eq!((&bytes[..], count), (&expected[..], 1));
        assert_eq!(bucket_of("acme", &Topic::parse("t").unwrap()), BUCKET);
    }

    #[test]
    fn the_message_kind_and_the_creation_time_round_trip() {
        let namespace = Namespace::parse("acme").unwrap().bound_to(Timestamp(0xab));
        let kinds = [
            MessageKind::Plain,
            MessageKind::Event,
            MessageKind::Broadcast,
        ];
        let mut builder = FrameBuilder::default();
        let mut length = 0;
        for kind in kinds {
            let message = Message {
                kind,
                ..message("t!", vec![1])
            };
            length = builder.len_with(&namespace, &message);
            builder.push(&namespace, &message, Timestamp(1));
        }
        let (bytes, _) = builder.close((NodeId(1), 2), 3, 4);
        assert_eq!(bytes.len(), length);
        let frame = Frame::decode(bytes).unwrap();
        let messages: Vec<FrameMessage> = frame.messages().collect();
        let found: Vec<_> = messages.iter().map(FrameMessage::namespace).collect();
        assert_eq!(
            found,
            kinds.map(|kind| ("acme", Some(Timestamp(0xab)), kind))
        );
        assert_eq!(messages[1].namespace, "acme@00000000000000ab!");
    }

    /// Changing the hash would break delivery between nodes during a rolling upgrade.
    const BUCKET: u32 = 10;

    proptest! {
        #[test]
        fn messages_round_trip(
            messages in proptest::collection::vec(("[a-z]{1,9}", any::<Vec<u8>>()), 0..9),
            first: u64,
        ) {
            let namespace = Namespace::parse("acme").unwrap();
            let mut builder = FrameBuilder::default();
            let mut length = ID_BYTES;
            for (topic, data) in &messages {
                let message = message(topic, data.clone());
                length = builder.len_with(&namespace, &message);
                builder.push(&namespace, &message, Timestamp(5));
            }
            let (bytes, count) = builder.close((NodeId(1), 2), 3, first);
            prop_assert_eq!(bytes.len(), length);
            let frame = Frame::decode(bytes).unwrap();
            prop_assert_eq!((frame.origin, frame.epoch, frame.bucket), (NodeId(1), 2, 3));
            prop_assert_eq!((frame.first, frame.count, count as usize), (first, count, messages.len()));
            let decoded: Vec<(String, Vec<u8>)> = frame
                .messages()
                .map(|m| (m.topic().to_owned(), m.data.to_vec()))
                .collect();
            prop_assert_eq!(decoded, messages);
        }

        #[test]
        fn decoding_arbitrary_bytes_never_panics(bytes: Vec<u8>) {
            for bytes in [bytes.clone(), [&[VERSION], &bytes[..]].concat()] {
                if let Some(frame) = Frame::decode(bytes.into()) {
                    prop_assert_eq!(frame.messages().count(), frame.count as usize);
                }
            }
        }
    }
}
