//! `get_trigger`: the trigger type of the invocation, for guests with one handler per type.

use orama_proto::invocation::Trigger;
use wasmtime::Caller;

use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};

pub(crate) const FAMILY: &[Import] = &[
    // The source of the invocation: 0 HTTP, 1 WebSocket frame, 2 message, 3 schedule, 4 another function, 5 a [workflow
    // run](#workflow-steps), 6 a batch from a queue, 7 the start of a Durable Object.
    import!([no_effect: go rust js] get_trigger() -> u32 = trigger),
];

fn trigger(caller: &mut Caller<'_, Guest>) -> u32 {
    match caller.data().trigger {
        Trigger::Http => 0,
        Trigger::Websocket => 1,
        Trigger::Pubsub => 2,
        Trigger::Cron => 3,
        Trigger::Function => 4,
        Trigger::Workflow => 5,
        Trigger::Queue => 6,
        Trigger::Object => 7,
    }
}
