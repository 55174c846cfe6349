//! Runs the program as an object: one event, and then the end of its turn.

use std::io::{self, Write};

use super::class::{AnyClass, EventHandler};
use super::messages::{self, Event, Reply};
use super::storage::{self, Object};
use crate::descriptor::{Operation, SEAL_TURN};
use crate::durable::text;
use crate::frames;
use crate::host::{self, call, take_result};
use crate::{log_error, Json};

const TRIGGER_OBJECT: u32 = 7;
/// An outcome of `durable_reply`.
const NO_ALARM_HANDLER: u32 = 2;

/// Runs the program as a Durable Object if the platform has started it as one, and then never returns. In an ordinary
/// invocation it returns at once. So call it first in `main`: `objects::serve(&[&counter, &room])`.
pub fn serve(classes: &[&dyn AnyClass]) {
    if call!(get_trigger()) != TRIGGER_OBJECT {
        return;
    }
    let Ok(mut mailbox) = Operation::new(call!(durable_mailbox_start())) else {
        abort("the mailbox cannot be opened");
    };
    SEAL_TURN.set(Some(seal_turn));
    let description = Json::parse(&take_result(call!(durable_self()))).unwrap_or_default();
    let name = text(&description["class"]);
    let Some(class) = classes.iter().find(|class| class.name() == name) else {
        abort(&format!("the class {name} was not passed to `serve`"));
    };
    let construct = || construct(*class, &description);
    let mut handler = (description["constructFirst"] == Json::from(true)).then(construct);
    loop {
        let data = take_result(call!(durable_next_event()));
        let event = Event::parse(&data);
        if let Some(event) = &event {
            run(*class, handler.get_or_insert_with(construct), event);
        }
        // Nothing runs between events, so the object is idle and may hibernate.
        seal(true);
        if event.is_none() && !matches!(messages::read_frame(&mut mailbox), Ok(Some(_))) {
            abort("the mailbox has closed");
        }
    }
}

fn construct<'a>(class: &'a dyn AnyClass, description: &Json) -> EventHandler<'a> {
    let handler = class
        .construct(Object::new(description))
        .unwrap_or_else(|problem| abort(&problem));
    seal(false);
    handler
}

fn run(class: &dyn AnyClass, handler: &mut EventHandler<'_>, event: &Event<'_>) {
    let result = handler(event);
    // Neither buffered output nor a failure that was handled may reach the next event.
    let _ = io::stdout().flush();
    crate::error::forget();
    let outcome = if event.kind == frames::ALARM_EVENT && !class.has_alarm_handler() {
        NO_ALARM_HANDLER
    } else {
        u32::from(result.is_err())
    };
    let Reply { message, socket } = result.unwrap_or_else(|problem| {
        log_error(&format!("the handler failed: {problem}"));
        let mut reply = Reply::default();
        if event.kind == frames::CALL_EVENT {
            reply.message = messages::write_error(&problem);
        }
        reply
    });
    let start = message.as_ptr();
    // SAFETY: the platform reads the message before it returns, and nothing else.
    unsafe {
        match socket {
            Some(socket) => host::durable_reply_socket(event.number, start, message.len(), socket),
            None => host::durable_reply(event.number, outcome, start, message.len()),
        }
    }
}

fn seal(is_idle: bool) {
    // SAFETY: it takes no pointer.
    unsafe { host::durable_seal(is_idle.into()) }
}

fn seal_turn() -> io::Result<()> {
    if storage::in_transaction() {
        let problem = "a transaction cannot wait for anything outside its object";
        return Err(io::Error::other(problem));
    }
    seal(false);
    Ok(())
}

pub(super) fn abort(reason: &str) -> ! {
    log_error(&format!("the Durable Object was reset: {reason}"));
    let message = messages::write_error(reason);
    call!(durable_abort(message));
    unreachable!("the platform stops an object that aborts");
}
