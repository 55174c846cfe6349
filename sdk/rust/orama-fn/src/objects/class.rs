//! A class: its constructor and handlers, and which of them an event runs.

use std::fmt::Display;
use std::time::{Duration, SystemTime};

use super::messages::{self, Event, Message, Reply, UNKNOWN_MESSAGE};
use super::sockets::SocketEvent;
use super::values::{pack, unpack};
use super::{http, FromJson, Object, ObjectRequest, ObjectSocket, SocketMessage};
use crate::durable::text;
use crate::error::describe;
use crate::frames;
use crate::{object, Json, Response};

type Outcome<T = ()> = Result<T, String>;
type Handler<T, Input, Output = ()> = Box<dyn Fn(&mut T, Input) -> Outcome<Output>>;
type MethodHandler<T> = Handler<T, Vec<Json>, Json>;
type FetchHandler<T> = Box<dyn Fn(&mut T, &mut ObjectRequest) -> Outcome<Response>>;
pub(super) type EventHandler<'a> = Box<dyn FnMut(&Event<'_>) -> Outcome<Reply> + 'a>;

/// A run of the alarm handler.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Alarm {
    /// The time that the alarm was set to.
    pub scheduled_time: SystemTime,
    /// The number of earlier runs that failed.
    pub retry_count: u32,
}

/// A function that takes `&mut T` and up to four arguments that are [`FromJson`], and returns a `Result` whose value
/// converts to [`Json`]. A missing argument is `null`, and additional ones are ignored.
pub trait Method<T, Parameters>: 'static {
    /// Converts the arguments and calls the function.
    fn call(&self, instance: &mut T, arguments: Vec<Json>) -> Result<Json, String>;
}

macro_rules! methods {
    ($(($($type:ident $number:literal),*))*) => {
        $(impl<T, F, R, E, $($type: FromJson),*> Method<T, ($($type,)*)> for F
        where
            F: Fn(&mut T, $($type),*) -> Result<R, E> + 'static,
            R: Into<Json>,
            E: Display,
        {
            // The variant without arguments does not read them.
            #[allow(unused_mut, unused_variables)]
            fn call(&self, instance: &mut T, mut arguments: Vec<Json>) -> Result<Json, String> {
                let result = self(instance, $(argument::<$type>(&mut arguments, $number)?),*);
                result.map(Into::into).map_err(describe)
            }
        })*
    };
}
methods!(()(A 1)(A 1, B 2)(A 1, B 2, C 3)(A 1, B 2, C 3, D 4));

fn argument<A: FromJson>(arguments: &mut [Json], number: usize) -> Outcome<A> {
    let value = arguments.get_mut(number - 1).map(std::mem::take);
    let fault = if value.is_some() {
        "has the wrong type"
    } else {
        "is missing"
    };
    A::from_json(value.unwrap_or_default())
        .map_err(|problem| format!("argument {number} {fault}: {problem}"))
}

/// A class of Durable Objects whose instances have the type `T`. Pass it to [`serve`](super::serve).
#[must_use]
pub struct Class<T> {
    name: String,
    new: Box<dyn Fn(Object) -> Outcome<T>>,
    methods: Vec<(String, MethodHandler<T>)>,
    fetch: Option<FetchHandler<T>>,
    alarm: Option<Handler<T, Alarm>>,
    message: Option<Handler<T, (ObjectSocket, SocketMessage)>>,
    close: Option<Handler<T, (ObjectSocket, u16, String)>>,
}

impl<T> Class<T> {
    /// `new` creates the instance before its first event, and again after it was idle, moved or reset. An error resets
    /// the object.
    pub fn new<E: Display>(name: &str, new: impl Fn(Object) -> Result<T, E> + 'static) -> Self {
        Self {
            name: name.to_owned(),
            new: Box::new(move |object| new(object).map_err(describe)),
            methods: Vec::new(),
            fetch: None,
            alarm: None,
            message: None,
            close: None,
        }
    }

    /// Adds a method for [`Stub::call`](super::Stub::call) and the stubs of other languages.
    pub fn method<Parameters>(mut self, name: &str, method: impl Method<T, Parameters>) -> Self {
        let handler = move |instance: &mut T, arguments| method.call(instance, arguments);
        self.methods.push((name.to_owned(), Box::new(handler)));
        self
    }

    /// Handles HTTP requests. An error from [`fail`](crate::fail) becomes a response.
    pub fn fetch<E: Display>(
        mut self,
        handler: impl Fn(&mut T, &mut ObjectRequest) -> Result<Response, E> + 'static,
    ) -> Self {
        self.fetch = Some(Box::new(move |instance, request| {
            handler(instance, request).map_err(describe)
        }));
        self
    }

    /// Runs at the time of [`Object::set_alarm`]. After an error it is retried.
    pub fn alarm<E: Display>(
        mut self,
        handler: impl Fn(&mut T, Alarm) -> Result<(), E> + 'static,
    ) -> Self {
        self.alarm = Some(Box::new(move |instance, alarm| {
            handler(instance, alarm).map_err(describe)
        }));
        self
    }

    /// Handles a message of an accepted socket. An error is logged, and the socket stays open.
    pub fn message<E: Display>(
        mut self,
        handler: impl Fn(&mut T, ObjectSocket, SocketMessage) -> Result<(), E> + 'static,
    ) -> Self {
        self.message = Some(Box::new(move |instance, (socket, message)| {
            handler(instance, socket, message).map_err(describe)
        }));
        self
    }

    /// Runs when the peer has closed a socket, with the code and the reason. The code is 1006 if the peer has vanished.
    pub fn close<E: Display>(
        mut self,
        handler: impl Fn(&mut T, ObjectSocket, u16, &str) -> Result<(), E> + 'static,
    ) -> Self {
        self.close = Some(Box::new(move |instance, (socket, code, reason)| {
            handler(instance, socket, code, &reason).map_err(describe)
        }));
        self
    }

    pub(super) fn handle(&self, instance: &mut T, event: &Event<'_>) -> Outcome<Reply> {
        match event.kind {
            frames::CALL_EVENT => return self.handle_call(instance, event),
            frames::ALARM_EVENT => self.handle_alarm(instance, event.message)?,
            frames::SOCKET_EVENT => self.handle_socket(instance, event.message)?,
            _ => return Err(UNKNOWN_MESSAGE.into()),
        }
        Ok(Reply::default())
    }

    fn lacks(&self, what: &str) -> String {
        format!("the class {} has no {what}", self.name)
    }

    fn handle_call(&self, instance: &mut T, event: &Event<'_>) -> Outcome<Reply> {
        let message = Message::parse(event.message)?;
        match message.head["type"].as_str() {
            Some("call") => self.call_method(instance, &message),
            Some("get") => Err("an object in Rust has no properties: call a method".into()),
            Some("request") => {
                let handler = self
                    .fetch
                    .as_ref()
                    .ok_or_else(|| self.lacks("fetch handler"))?;
                http::serve(event, message, |request| handler(instance, request))
            }
            _ => Err(UNKNOWN_MESSAGE.into()),
        }
    }

    fn call_method(&self, instance: &mut T, message: &Message) -> Outcome<Reply> {
        let path: Vec<String> = message.head["path"].items().iter().map(text).collect();
        let name = path.join(".");
        let method = self.methods.iter().find(|(known, _)| *known == name);
        let (_, method) = method.ok_or_else(|| self.lacks(&format!("method {name:?}")))?;
        let result = method(instance, unpack("an argument", &message.payload)?)?;
        Ok(Reply {
            message: messages::write(&object! { "type": "value" }, &pack("result", &result)?)?,
            socket: None,
        })
    }

    fn handle_alarm(&self, instance: &mut T, message: &[u8]) -> Outcome {
        let Some(handler) = &self.alarm else {
            return Err(self.lacks("alarm handler, so the alarm waits"));
        };
        let alarm = Json::parse(message)?;
        let milliseconds = u64::from_json(alarm["scheduledTime"].clone())?;
        let alarm = Alarm {
            scheduled_time: SystemTime::UNIX_EPOCH + Duration::from_millis(milliseconds),
            retry_count: u32::from_json(alarm["retryCount"].clone())?,
        };
        handler(instance, alarm)
    }

    fn handle_socket(&self, instance: &mut T, message: &[u8]) -> Outcome {
        match SocketEvent::parse(message).ok_or(UNKNOWN_MESSAGE)? {
            SocketEvent::Message(socket, message) => match &self.message {
                Some(handler) => handler(instance, (socket, message)),
                None => Err(self.lacks("message handler")),
            },
            SocketEvent::Close(socket, code, reason) => match &self.close {
                Some(handler) => handler(instance, (socket, code, reason)),
                None => Ok(()),
            },
        }
    }
}

/// A [`Class`] of any type.
pub trait AnyClass {
    fn name(&self) -> &str;
    #[doc(hidden)]
    fn has_alarm_handler(&self) -> bool;
    fn construct(&self, object: Object) -> Outcome<EventHandler<'_>>;
}

impl<T> AnyClass for Class<T> {
    fn name(&self) -> &str {
        &self.name
    }

    fn has_alarm_handler(&self) -> bool {
        self.alarm.is_some()
    }

    fn construct(&self, mut object: Object) -> Outcome<EventHandler<'_>> {
        object.has_alarm_handler = self.alarm.is_some();
        let mut instance = (self.new)(object)?;
        Ok(Box::new(move |event| self.handle(&mut instance, event)))
    }
}
