//! Reads the messages of a WebSocket client, and rejects an oversized message as soon as its frame header arrives. The
//! stream of actix-ws checks the length only after the whole frame, and keeps every fragment of an unfinished message
//! in a separate buffer.

use std::sync::Arc;

use actix_http::ws::{OpCode, Parser, ProtocolError};
use actix_web::dev::Payload;
use actix_ws::{AggregatedMessage, CloseCode, CloseReason};
use bytes::BytesMut;
use futures::{Stream, StreamExt, stream};
use orama_actors::invoke::{Bodies, Share};
use orama_cluster::Resync;

use super::{FRAGMENT_BYTES, close_reason};

/// A message with its memory reservation. Keep the reservation until the message is dropped.
pub(crate) type Received = (AggregatedMessage, Option<Share>);

/// The messages of a client.
pub(super) struct Messages {
    payload: Payload,
    /// The maximum size of one message.
    limit: usize,
    /// Bytes that are not parsed yet: at most a frame, and the beginning of the next one.
    buffer: BytesMut,
    /// The kind and the data of a message whose last frame has not arrived.
    unfinished: Option<(OpCode, BytesMut)>,
    /// The memory reservation for the message that is being received.
    share: Option<Share>,
    resync: Arc<Resync>,
}

impl Messages {
    pub(super) fn new(payload: Payload, limit: usize, resync: Arc<Resync>) -> Self {
        Self {
            payload,
            limit,
            buffer: BytesMut::new(),
            unfinished: None,
            share: None,
            resync,
        }
    }

    /// All messages until the connection ends. After an invalid one, the stream ends with the reason for
    /// closing.
    pub(super) fn received(
        self,
        bodies: Bodies<'_>,
    ) -> impl Stream<Item = Result<Received, CloseReason>> {
        stream::unfold(Some((self, bodies)), |state| async move {
            let (mut messages, bodies) = state?;
            let next = messages.next(&bodies).await?;
            let state = next.is_ok().then_some((messages, bodies));
            Some((next, state))
        })
    }

    async fn next(&mut self, bodies: &Bodies<'_>) -> Option<Result<Received, CloseReason>> {
        loop {
            if let Err(reason) = self.reserve_memory(bodies).await {
                return Some(Err(reason));
            }
            let message = match self.parse_frame() {
                Ok(Some((is_final, kind, data))) => {
                    self.handle_frame(is_final, kind, data.unwrap_or_default())
                }
                Ok(None) => {
                    // A connection error also ends the stream.
                    let chunk = self.payload.next().await?.ok()?;
                    // The client's credential may have been revoked during a pause.
                    if let Err(error) = self.resync.wait().await {
                        return Some(Err(close_reason(CloseCode::Again, &error.to_string())));
                    }
                    if self.buffer.is_empty() {
                        self.buffer = chunk.into();
                    } else {
                        self.buffer.extend_from_slice(&chunk);
                    }
                    continue;
                }
                Err(_) => Err(protocol_error()),
            };
            if let Some(message) = message.transpose() {
                return Some(message);
            }
        }
    }

    /// Takes the next frame from the buffer, if it is complete.
    fn parse_frame(&mut self) -> Result<Option<(bool, OpCode, Option<BytesMut>)>, ProtocolError> {
        let length = payload_length(&self.buffer).unwrap_or(0);
        let is_large = length > FRAGMENT_BYTES;
        // The parser would allocate the announced length at once.
        if is_large && self.buffer.len() < length {
            return Ok(None);
        }
        let frame = Parser::parse(&mut self.buffer, true, self.limit)?;
        if is_large && frame.is_some() {
            // The rest shares the frame's allocation, and would keep it while the socket is idle.
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        Ok(frame)
    }

    /// Checks the length in the incoming frame's header, and reserves memory. Only bytes that have arrived are counted,
    /// so a client cannot reserve memory just by announcing a large message.
    async fn reserve_memory(&mut self, bodies: &Bodies<'_>) -> Result<(), CloseReason> {
        let Some(length) = payload_length(&self.buffer) else {
            return Ok(());
        };
        let earlier_bytes = match &self.unfinished {
            Some((_, data)) if !is_control(&self.buffer) => data.len(),
            _ => 0,
        };
        if earlier_bytes.saturating_add(length) > self.limit {
            return Err(close_reason(CloseCode::Size, "the message is too long"));
        }
        let received = earlier_bytes + length.min(self.buffer.len());
        let reserved = bodies.extend(&mut self.share, received).await;
        reserved.map_err(|_| {
            let text = "the node has no memory for this message; try again";
            close_reason(CloseCode::Again, text)
        })
    }

    /// Parses a complete frame. Returns the message that ends with it.
    fn handle_frame(
        &mut self,
        is_final: bool,
        kind: OpCode,
        data: BytesMut,
    ) -> Result<Option<Received>, CloseReason> {
        let control = match kind {
            OpCode::Ping if is_final => AggregatedMessage::Ping(data.freeze()),
            OpCode::Pong if is_final => AggregatedMessage::Pong(data.freeze()),
            OpCode::Close if is_final => {
                let reason = Parser::try_parse_close_payload(&data);
                AggregatedMessage::Close(reason.map_err(|_| protocol_error())?)
            }
            _ => return self.handle_data_frame(is_final, kind, data),
        };
        Ok(Some((control, None)))
    }

    fn handle_data_frame(
        &mut self,
        is_final: bool,
        kind: OpCode,
        data: BytesMut,
    ) -> Result<Option<Received>, CloseReason> {
        let (kind, data) = match (self.unfinished.take(), kind) {
            (None, OpCode::Text | OpCode::Binary) => (kind, data),
            (Some((kind, mut partial)), OpCode::Continue) => {
                partial.extend_from_slice(&data);
                (kind, partial)
            }
            _ => return Err(protocol_error()),
        };
        if !is_final {
            self.unfinished = Some((kind, data));
            return Ok(None);
        }
        let data = data.freeze();
        let message = match kind {
            OpCode::Text => AggregatedMessage::Text(
                data.try_into()
                    .map_err(|_| close_reason(CloseCode::Invalid, "the text is not UTF-8"))?,
            ),
            _ => AggregatedMessage::Binary(data),
        };
        Ok(Some((message, self.share.take())))
    }
}

fn protocol_error() -> CloseReason {
    close_reason(CloseCode::Protocol, "this is not the WebSocket protocol")
}

/// The length of a frame's data, as soon as its header has arrived (RFC 6455, section 5.2).
fn payload_length(frame: &[u8]) -> Option<usize> {
    let length = match frame.get(1)? & 0x7f {
        126 => u16::from_be_bytes(*frame.get(2..)?.first_chunk()?).into(),
        127 => u64::from_be_bytes(*frame.get(2..)?.first_chunk()?),
        short => short.into(),
    };
    Some(usize::try_from(length).unwrap_or(usize::MAX))
}

/// Whether a frame is a ping, a pong or a close, which may come between the frames of a message.
fn is_control(frame: &[u8]) -> bool {
    frame.first().is_some_and(|first| first & 0x08 != 0)
}
