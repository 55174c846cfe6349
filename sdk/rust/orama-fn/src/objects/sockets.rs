//! The WebSockets that an object has accepted.

use super::messages::{split_u32, Message};
use super::values::{pack, unpack, FromJson};
use super::Object;
use crate::durable::text;
use crate::frames::{BINARY, CLOSE, TEXT};
use crate::host::{self, call, check_success, take_if_found, take_result};
use crate::{object, Error, Json, Result};

const NO_STATUS: u16 = 1005;

/// A WebSocket of an object. It stays open while the object hibernates, so keep what belongs to it in its tags and its
/// attachment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ObjectSocket(pub(super) u32);

/// A message of an [`ObjectSocket`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SocketMessage {
    /// A text message.
    Text(String),
    /// A binary message.
    Binary(Vec<u8>),
}

#[derive(Debug, PartialEq)]
pub(super) enum SocketEvent {
    Message(ObjectSocket, SocketMessage),
    Close(ObjectSocket, u16, String),
}

impl SocketEvent {
    pub(super) fn parse(data: &[u8]) -> Option<Self> {
        let (id, message) = split_u32(data)?;
        let socket = ObjectSocket(id);
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        Some(match message {
            [TEXT, data @ ..] => Self::Message(socket, SocketMessage::Text(text(data))),
            [BINARY, data @ ..] => Self::Message(socket, SocketMessage::Binary(data.to_vec())),
            [CLOSE] => Self::Close(socket, NO_STATUS, String::new()),
            [CLOSE, high, low, reason @ ..] => {
                Self::Close(socket, u16::from_be_bytes([*high, *low]), text(reason))
            }
            _ => return None,
        })
    }
}

impl Object {
    /// The object's sockets, or those with a tag, oldest first.
    pub fn sockets(&self, tag: Option<&str>) -> Vec<ObjectSocket> {
        let has_tag = u32::from(tag.is_some());
        let tag = tag.unwrap_or_default();
        let ids = take_result(call!(durable_socket_list(tag; has_tag)));
        let ids = ids.chunks(4).filter_map(split_u32);
        ids.map(|(id, _)| ObjectSocket(id)).collect()
    }

    /// Makes the platform reply to the first text with the second on all of the object's sockets, without waking the
    /// object. Each has up to 2,048 bytes. `None` turns it off.
    pub fn set_auto_response(&self, pair: Option<(&str, &str)>) -> Result<()> {
        let pair = pair.map(|(request, response)| {
            object! { "request": request, "response": response }
        });
        let configuration = object! { "autoResponse": pair, "eventTimeout": Json::Null };
        let configuration = configuration.to_string();
        check_success(
            "set auto response",
            call!(durable_socket_configure(configuration)),
        )
    }
}

impl ObjectSocket {
    /// Sends a text. It leaves once the object's earlier writes are committed. A closed socket drops it.
    pub fn send_text(self, text: impl AsRef<str>) -> Result<()> {
        self.send("send", TEXT, text.as_ref().as_bytes())
    }

    /// Like [`Self::send_text`], for a binary message.
    pub fn send_binary(self, data: impl AsRef<[u8]>) -> Result<()> {
        self.send("send", BINARY, data.as_ref())
    }

    /// Closes the socket after the messages sent so far. The reason has up to 123 bytes.
    pub fn close(self, code: u16, reason: &str) -> Result<()> {
        let payload = [&code.to_be_bytes(), reason.as_bytes()].concat();
        self.send("close", CLOSE, &payload)
    }

    fn send(self, call: &str, kind: u8, data: &[u8]) -> Result<()> {
        // SAFETY: the platform reads the data before it returns, and nothing else.
        let status =
            unsafe { host::durable_socket_send(self.0, kind.into(), data.as_ptr(), data.len()) };
        let problem = match status {
            0 => return Ok(()),
            2 => "the message exceeds the limit of 32 MiB",
            3 => "the node has no memory for the message",
            _ => "the close code or the reason is not valid",
        };
        Err(host::failure_with_message(call, problem))
    }

    /// The tags that the socket was accepted with.
    pub fn tags(self) -> Vec<String> {
        let tags = |message: Message| message.head["tags"].items().iter().map(text).collect();
        self.describe().ok().flatten().map(tags).unwrap_or_default()
    }

    /// The value of [`Self::set_attachment`].
    pub fn attachment<T: FromJson>(self) -> Result<Option<T>> {
        let message = self
            .describe()?
            .filter(|message| !message.payload.is_empty());
        let value = message
            .map(|message| unpack("the attachment", &message.payload))
            .transpose();
        value.map_err(|problem| Error::new("attachment", problem))
    }

    /// Keeps a value with the socket, as JSON of up to 16 KiB.
    pub fn set_attachment(self, value: impl Into<Json>) -> Result<()> {
        let packed = pack("set attachment", &value.into())?;
        // SAFETY: the platform reads the data before it returns, and nothing else.
        let success = unsafe { host::durable_socket_attach(self.0, packed.as_ptr(), packed.len()) };
        check_success("set attachment", success)
    }

    fn describe(self) -> Result<Option<Message>> {
        // SAFETY: it takes no pointer.
        let description = unsafe { host::durable_socket_describe(self.0) };
        let description = take_if_found("attachment", description)?;
        Ok(description.and_then(|description| Message::parse(&description).ok()))
    }
}
