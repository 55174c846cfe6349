//! The host function that queues a call to another function of the namespace.

use std::sync::Arc;

use orama_proto::api::events::InvokeOptions;
use wasmtime::Caller;

use crate::events::Events;
use crate::invoke::nested::host::{parse_call, record};
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::slices;

pub(crate) const FAMILY: &[Import<Arc<Events>>] = &[
    // Invokes another function asynchronously. 1 if the invocation was accepted.
    import!([waits, last_error: go rust js_blocking] async function_invoke_async(name: Slice, input: Slice) -> u32 = enqueue(events)),
];

async fn enqueue(
    mut caller: Caller<'_, Guest>,
    events: Arc<Events>,
    callee: Slice,
    input: Slice,
) -> HostResult<u32> {
    let queued = match parse_call(&mut caller, callee, input) {
        Ok((context, callee, input)) => {
            let options = InvokeOptions::default();
            let enqueue = Box::pin(events.enqueue_for_guest(&context, &callee, input, &options));
            slices::wait(&mut caller, enqueue).await
        }
        Err(error) => Err(error),
    };
    let queued = queued.map(|_| 1);
    Ok(record(&mut caller, "function_invoke_async", queued))
}
