//! Finds and calls objects.

use std::fmt;
use std::io::Read;

use super::http::{SocketEnd, SWITCHING_PROTOCOLS};
use super::messages::{self, Message};
use super::values::{pack, unpack, Arguments, FromJson};
use crate::descriptor::{self, Operation};
use crate::durable::text;
use crate::host::{self, call, take_result};
use crate::{object, Error, Json};

// The kinds of `durable_id`.
const UNIQUE: u32 = 0;
const FROM_NAME: u32 = 1;
const FROM_TEXT: u32 = 2;

/// An object is not told a longer name.
const NAME_MAX_BYTES: usize = 1024;

/// A failed call of a Durable Object.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CallError {
    /// The error's class in JavaScript, such as `TypeError`.
    pub name: String,
    /// A human-readable description.
    pub message: String,
    /// True if the object's handler returned or threw the error.
    pub remote: bool,
    /// True for a temporary failure. Unless the message says otherwise, the call may have run.
    pub retryable: bool,
    /// True if the object or its node has too much work. Do not retry at once.
    pub overloaded: bool,
    /// True if the object was reset. The stub then fails every call, so get a new one.
    pub reset: bool,
}

impl CallError {
    pub(super) fn local(message: impl Into<String>) -> Self {
        Self {
            name: "Error".into(),
            message: message.into(),
            ..Self::default()
        }
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for CallError {}

impl From<Error> for CallError {
    fn from(error: Error) -> Self {
        Self::local(error.to_string())
    }
}

/// Lets `?` work where the error type is `String`.
impl From<CallError> for String {
    fn from(error: CallError) -> Self {
        error.message
    }
}

/// The Durable Objects of a class, in any language.
#[derive(Debug, Clone, Copy)]
pub struct Objects<'a> {
    function: Option<&'a str>,
    class: &'a str,
}

impl<'a> Objects<'a> {
    /// A class of this function.
    pub const fn new(class: &'a str) -> Self {
        Self {
            function: None,
            class,
        }
    }

    /// A class of another function of the namespace.
    pub const fn of(function: &'a str, class: &'a str) -> Self {
        Self {
            function: Some(function),
            class,
        }
    }

    /// A stub for the object with this name, which exists from its first call.
    pub fn named(self, name: &str) -> Result<Stub, CallError> {
        let mut stub = self.stub(FROM_NAME, name)?;
        stub.name = (name.len() <= NAME_MAX_BYTES).then(|| name.to_owned());
        Ok(stub)
    }

    /// A stub for a new object. Store its id to find the object again.
    pub fn unique(self) -> Result<Stub, CallError> {
        self.stub(UNIQUE, "")
    }

    /// A stub for the object with an id from [`Stub::id`] or [`Object::id`](super::Object::id).
    pub fn with_id(self, id: &str) -> Result<Stub, CallError> {
        self.stub(FROM_TEXT, id)
    }

    fn stub(self, kind: u32, input: &str) -> Result<Stub, CallError> {
        let binding = object! { "function": self.function, "class": self.class }.to_string();
        // SAFETY: the platform reads each argument before it returns, and nothing else.
        let result = take_result(unsafe {
            host::durable_id(
                binding.as_ptr(),
                binding.len(),
                kind,
                input.as_ptr(),
                input.len(),
            )
        });
        match result.as_slice() {
            // 2 says that the class takes only JSON, which is all that Rust sends.
            [0 | 2, id @ ..] => Ok(Stub {
                function: self.function.map(str::to_owned),
                class: self.class.to_owned(),
                id: String::from_utf8_lossy(id).into_owned(),
                name: None,
                instance: None,
                broken: None,
            }),
            [_, problem @ ..] => Err(CallError::local(String::from_utf8_lossy(problem))),
            [] if cfg!(target_family = "wasm") => Err(host::failure("stub").into()),
            [] => Err(CallError::local(
                "Durable Objects are not available in native tests: deploy the function to a node",
            )),
        }
    }
}

/// Calls one Durable Object, from a function or from another object. A call to an object in Go or Rust that is itself
/// waiting for this call fails at once.
#[derive(Debug, Clone)]
pub struct Stub {
    function: Option<String>,
    class: String,
    id: String,
    name: Option<String>,
    /// The instance that replied last.
    instance: Option<u64>,
    broken: Option<CallError>,
}

impl Stub {
    /// The object's id.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Calls a method and waits for its result: `let booked: bool = seats.call("book", ("ada", 3))?`.
    pub fn call<T: FromJson>(
        &mut self,
        method: &str,
        arguments: impl Arguments,
    ) -> Result<T, CallError> {
        let head = object! { "type": "call", "path": [method], "json": true };
        let arguments = pack(method, &Json::Array(arguments.into_list()))?;
        let message = messages::write(&head, &arguments).map_err(CallError::local)?;
        let (reply, _) = self.send(method, &message, false)?;
        unpack(&format!("the result of {method}"), &reply.payload).map_err(CallError::local)
    }

    /// Returns the reply with its whole body, and the socket that came with it.
    pub(super) fn send(
        &mut self,
        label: &str,
        message: &[u8],
        is_upgrade: bool,
    ) -> Result<(Message, Option<SocketEnd>), CallError> {
        if let Some(error) = &self.broken {
            return Err(error.clone());
        }
        let request = object! {
            "function": self.function.as_deref(),
            "class": &self.class,
            "id": &self.id,
            "name": self.name.as_deref(),
            "label": label,
            "instance": self.instance.map(|instance| format!("{instance:016x}")),
            "upgrade": is_upgrade,
        };
        let request = request.to_string();
        let failed = |error: std::io::Error| CallError::local(error.to_string());
        descriptor::seal_turn().map_err(failed)?;
        let descriptor = call!(durable_call_start(request, message));
        let mut operation = Operation::new(descriptor).map_err(failed)?;
        let reply = receive(&mut operation, &mut self.instance).inspect_err(|error| {
            if error.reset {
                self.broken = Some(error.clone());
            }
        })?;
        let has_socket = reply.head["status"] == SWITCHING_PROTOCOLS.into();
        // SAFETY: it takes no pointer.
        let handle = has_socket.then(|| unsafe { host::websocket_take(descriptor) });
        Ok((reply, handle.filter(|handle| *handle != 0).map(SocketEnd)))
    }
}

/// Reads a reply: the id of the object's instance, whether it was reset, and a message.
pub(super) fn receive(
    frames: &mut impl Read,
    instance: &mut Option<u64>,
) -> Result<Message, CallError> {
    let frame = messages::read_frame(frames)?.unwrap_or_default();
    let Some((id, [was_reset, message @ ..])) = frame.split_first_chunk() else {
        return Err(CallError::local(
            "the call to the Durable Object ended without a reply, so its outcome is unknown",
        ));
    };
    *instance = Some(u64::from_be_bytes(*id));
    let mut message = Message::parse(message).map_err(CallError::local)?;
    if message.head["type"].as_str() == Some("error") {
        return Err(CallError {
            name: text(&message.head["name"]),
            message: text(&message.head["message"]),
            remote: *was_reset == 0,
            reset: *was_reset != 0,
            ..CallError::default()
        });
    }
    if message.head["body"].as_str() == Some("stream") {
        // A response that is too large is not the client's fault.
        let body = messages::read_body(frames);
        crate::error::forget();
        message.payload = body?;
    }
    Ok(message)
}
