//! The trigger type of the invocation, for guests with one handler per type.

use orama_proto::invocation::Trigger;
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::topology::Release;
use wasmtime::Caller;

use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};

pub(crate) const FAMILY: &[Import] = &[
    // The source of the invocation: 0 HTTP, 1 WebSocket frame, 2 message, 3 schedule, 4 another function, 5 a [workflow
    // run](#workflow-steps), 6 a batch from a queue, 7 the start of a Durable Object. With `ws_events`: 8 open, 9 frame, 10
    // close, with the inputs of `ws_open`, `ws_frame` and `ws_close`. Setting the HTTP status 101 then keeps the socket open.
    import!([no_effect, never: go rust js] get_trigger() -> u32 = trigger),
    // Ends the invocation with status 403 if its input comes from a caller without a key of the namespace. Call it before
    // you treat the input as an event.
    import!([no_effect, stops: go rust] check_event() = check_event).since(Release::V0_4),
];

const NOT_AN_EVENT: &str = "rejected a request without an API key, because the handler takes an Event. To serve such \
    requests, decode their input into a type of your own";

fn check_event(caller: &mut Caller<'_, Guest>) -> HostResult<()> {
    let guest = caller.data_mut();
    let namespace = &guest.function.namespace;
    if guest.kind.has_client_input(guest.trigger, guest.lineage)
        && guest.principal.is_outsider_of(namespace)
    {
        return Err(guest.reject_forged_event(NOT_AN_EVENT));
    }
    Ok(())
}

fn trigger(caller: &mut Caller<'_, Guest>) -> u32 {
    let guest = caller.data_mut();
    guest.event_guard.asked_for_trigger();
    let number = match guest.trigger {
        // An outsider's asynchronous invocation must not pass for a function's.
        Trigger::Function
            if guest.lineage.call_depth == 0
                && guest.principal.is_outsider_of(&guest.function.namespace) =>
        {
            0
        }
        Trigger::Http => 0,
        Trigger::Websocket if guest.kind == InvocationKind::SocketOpen => 8,
        Trigger::Websocket if guest.kind == InvocationKind::SocketMessage => 9,
        Trigger::Websocket if guest.kind == InvocationKind::SocketClose => 10,
        Trigger::Websocket => 1,
        Trigger::Pubsub => 2,
        Trigger::Cron => 3,
        Trigger::Function => 4,
        Trigger::Workflow => 5,
        Trigger::Queue => 6,
        Trigger::Object => 7,
    };
    // A web server may handle anything but a request or a frame without `web.Serve`.
    guest.is_starting_server &= number <= 1;
    number
}
