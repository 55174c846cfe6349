//! The kinds of the frames and events that guests read. The SDKs' constants are generated from this file, by
//! `tests/tests/repository/host_functions.rs`.

/// The last frame of an operation that failed. Its data is the message.
pub(crate) const FAILURE: u8 = 0;
/// The head of a response, or the reply to a call.
pub(crate) const HEAD: u8 = 1;
/// A part of a body.
pub(crate) const CHUNK: u8 = 2;
/// Why the platform could not complete a call, as JSON.
pub(crate) const CALL_FAILURE: u8 = 3;
/// The trailers of a response, as JSON.
pub(crate) const TRAILERS: u8 = 4;
/// Why a connection could not be made: a little-endian `u16` with WASI's error number.
pub(crate) const ERROR_NUMBER: u8 = 5;

/// A text message of a WebSocket.
pub(crate) const TEXT: u8 = 2;
/// A binary message of a WebSocket.
pub(crate) const BINARY: u8 = 3;
/// The end of a WebSocket: empty, or a big-endian code and a reason.
pub(crate) const CLOSE: u8 = 4;

/// An object's mailbox may have events.
pub(crate) const DOORBELL: u8 = 1;
/// The callers of these events of an object have given up. Each is a little-endian `u32`.
pub(crate) const CALLERS_LEFT: u8 = 2;

/// The event of a call to an object.
pub(crate) const CALL_EVENT: u8 = 1;
/// The event of an object's alarm.
pub(crate) const ALARM_EVENT: u8 = 2;
/// The event of an object's WebSocket.
pub(crate) const SOCKET_EVENT: u8 = 3;
