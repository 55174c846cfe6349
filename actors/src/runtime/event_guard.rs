//! Keeps a handler of events from acting on a request that only looks like an event.
//!
//! An event is a compiled function's ordinary input, which any caller can imitate. So a guest with such input from a
//! caller without a key must ask what started it, or who calls it, before it has an effect or a result.

use orama_proto::invocation::LogLevel;
use orama_proto::invocation_kind::InvocationKind;

use super::failure::Stop;
use super::guest::Guest;

const FORBIDDEN: i32 = 403;
/// All that the caller learns.
const RESPONSE: &[u8] = b"\nthis input is not accepted from this caller\n";
const HAS_NOT_ASKED: &str = "rejected a request without an API key, because its input looks like an event and the \
    function has a trigger. To serve such requests, first check the trigger (fn.Trigger or trigger()) or the caller";

/// Whether a guest still has to ask.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum EventGuard {
    #[default]
    Open,
    /// A compiled function has not asked yet.
    Program,
    /// A new instance of a compiled function has not called its SDK's `ServeObjects` yet, which asks too.
    Objects,
    /// A script's engine has not chosen the handler yet, for which it asks too.
    Engine,
    /// A script has not asked yet.
    Script,
}

impl EventGuard {
    pub(crate) fn asked_for_trigger(&mut self) {
        *self = match self {
            Self::Engine => Self::Script,
            Self::Objects => Self::Program,
            Self::Open | Self::Program | Self::Script => Self::Open,
        };
    }

    /// A script's engine asks only for a `fetch` handler, except in a service call.
    pub(crate) fn asked_for_request(&mut self, kind: InvocationKind) {
        let is_script = matches!(self, Self::Engine | Self::Script);
        if !is_script || kind != InvocationKind::ServiceCall {
            *self = Self::Open;
        }
    }
}

impl Guest {
    /// Stops a guest that is about to act, and has not asked.
    pub(crate) fn check_event_guard(&mut self) -> wasmtime::Result<()> {
        self.has_acted = true;
        // The top level of a script has no input.
        if matches!(self.event_guard, EventGuard::Open | EventGuard::Engine) {
            return Ok(());
        }
        Err(self.reject_forged_event(HAS_NOT_ASKED))
    }

    /// Ends the invocation with 403. Only the function's log has the cause.
    pub(crate) fn reject_forged_event(&mut self, cause: &str) -> wasmtime::Error {
        self.event_guard = EventGuard::Open;
        self.log.push_bytes(LogLevel::Warn, cause.as_bytes());
        self.stderr.write(RESPONSE, &mut self.log);
        Stop::Exit(FORBIDDEN).into()
    }
}
