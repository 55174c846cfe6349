//! Control messages on the heartbeat lane: the hello exchange, pings, and the agreement on which of two duplicate
//! links to close.

use libp2p::Multiaddr;
use orama_proto::ClusterId;
use orama_proto::record::{self, RecordError};
use serde::{Deserialize, Serialize};

const VERSION: u8 = 1;
/// The size limit of a name, version or address.
const TEXT_MAX: usize = 256;
const ADDRESSES_MAX: usize = 16;
/// The size limit of an encoded message.
const MESSAGE_MAX: usize = 8 << 10;

/// A control message between the meshes of two nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum ControlMessage {
    /// Describes the sender. The response is that of a ping.
    Hello(Hello),
    /// The response is a random id of the peer's process.
    Ping,
    /// Tells the peer to start no more calls on this link, because there is a newer link. The response is one byte: 1
    /// if the peer has no call in flight on the link.
    Retire,
    /// Tells a node of another cluster that the sender expected a member of its own at this address. The response is
    /// empty.
    ExpectedMember,
    /// Tells the peer that another process with its key is running. The response is empty.
    AlreadyRunning,
}

/// A node's description of itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Hello {
    pub(super) name: String,
    pub(super) version: String,
    pub(super) addresses: Vec<String>,
    pub(super) cluster: Option<ClusterId>,
}

impl ControlMessage {
    pub(super) fn encode(&self) -> Result<Vec<u8>, RecordError> {
        record::encode(VERSION, self)
    }

    /// Decodes a hello. The peer's description of itself is truncated to its limits, because operators see it.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let message = record::decode_at_most::<Self, MESSAGE_MAX>(VERSION, bytes)?;
        Ok(match message {
            Self::Hello(hello) => Self::Hello(hello.bounded()),
            other => other,
        })
    }
}

impl Hello {
    /// Truncates the fields to their limits. Both the sender and the receiver do this.
    pub(super) fn bounded(mut self) -> Self {
        for text in [&mut self.name, &mut self.version] {
            text.retain(|c| !c.is_control());
            text.truncate(text.floor_char_boundary(TEXT_MAX));
        }
        self.addresses
            .retain(|address| address.len() <= TEXT_MAX && address.parse::<Multiaddr>().is_ok());
        self.addresses.truncate(ADDRESSES_MAX);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello() -> Hello {
        Hello {
            name: "a".into(),
            version: "1".into(),
            addresses: vec!["/ip4/127.0.0.1/tcp/1".into()],
            cluster: Some(ClusterId(7)),
        }
    }

    #[test]
    fn control_messages_round_trip() {
        for message in [
            ControlMessage::Hello(hello()),
            ControlMessage::Ping,
            ControlMessage::Retire,
        ] {
            let bytes = message.encode().unwrap();
            assert_eq!(ControlMessage::decode(&bytes).unwrap(), message);
        }
    }

    #[test]
    fn oversized_hello_fields_are_truncated() {
        let long = Hello {
            name: "ä\n".repeat(1000),
            addresses: [
                vec!["nonsense".to_owned(), "/ip4/1.2.3.4/tcp/9999999".to_owned()],
                vec!["/ip4/1.2.3.4/tcp/1".to_owned(); 100],
            ]
            .concat(),
            ..hello()
        };
        let hello = long.bounded();
        assert_eq!(hello.name, "ä".repeat(128));
        assert_eq!(hello.addresses.len(), ADDRESSES_MAX);
        let largest = Hello {
            addresses: vec![format!("/dns4/{}/tcp/1", "a".repeat(TEXT_MAX - 13)); 100],
            ..hello
        };
        let largest = largest.bounded();
        assert_eq!(largest.addresses.len(), ADDRESSES_MAX);
        assert!(ControlMessage::Hello(largest).encode().unwrap().len() < MESSAGE_MAX);
    }

    proptest::proptest! {
        #[test]
        fn decoding_arbitrary_bytes_does_not_panic(bytes: Vec<u8>) {
            let _ = ControlMessage::decode(&bytes);
            let _ = ControlMessage::decode(&[&[VERSION], &bytes[..]].concat());
        }
    }
}
