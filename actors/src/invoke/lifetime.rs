//! Host functions with which a guest outlives its response, its client (`compatibility: workers`), or its
//! invocation (`reuse: true`).

use std::sync::Arc;

use orama_proto::topology::Release;
use wasmtime::Caller;

use crate::runtime::guest::{Guest, Stdout};
use crate::runtime::import::{Import, import};
use crate::runtime::waits::WaitKind;
use crate::runtime::{HttpExchange, ResponsePart, next_invocation, operations};

pub(crate) const FAMILY: &[Import] = &[
    // 1 if the function has `compatibility: workers`, else 0. Engines before 0.4 choose their mode by it.
    import!([no_effect, never: retired] get_compatibility() -> u32 = compatibility),
    // With 1, sends the response or stdout now, and later failures are only logged. With 0, aborts a streaming
    // response. Needs [`compatibility: workers`](#http-responses).
    import!([no_effect, never: js] finish_response(is_complete: u32) = finish),
    // Makes the response or the stdout of a [command](#command) final, and sends it to an HTTP client now. Later output
    // and failures are only logged.
    import!([no_effect, never: go] send_response() = send).since(Release::V0_4),
    // The descriptor of an operation that ends when the client disconnects, or 0 if there is no client. Needs
    // [`compatibility: workers`](#http-responses).
    import!([ticket, in_result: js] http_disconnect_start() -> u32 = disconnect),
    // The descriptor of an operation that ends when `stream_http_response` can take 32 KiB without blocking, or 0 if it
    // can now. Needs [`compatibility: workers`](#http-responses).
    import!([ticket, in_result: js] http_writable_start() -> u32 = writable),
    // Ends the invocation of a [command](#command), and waits for the next. 0 without `reuse: true`.
    import!([waits, never: go rust] async next_invocation(exit_code: u32) -> u32 = next_invocation),
];

fn compatibility(caller: &mut Caller<'_, Guest>) -> u32 {
    u32::from(caller.data().is_workers())
}

/// The HTTP exchange, if the function has `compatibility: workers` and the response can be streamed.
fn client(guest: &Guest) -> Option<Arc<HttpExchange>> {
    let http = guest.http_request.as_ref()?;
    (http.streams() && guest.is_workers()).then(|| Arc::clone(http))
}

/// With 0, aborts a streaming response in place of sending it.
fn finish(caller: &mut Caller<'_, Guest>, is_complete: u32) {
    let guest = caller.data_mut();
    if !guest.is_workers() || !can_respond(guest) {
        return;
    }
    let client = client(guest);
    if is_complete != 0 {
        respond(guest, client);
    } else if let Some(client) = client.filter(|client| client.has_begun()) {
        client.end(false);
    }
}

fn send(caller: &mut Caller<'_, Guest>) -> wasmtime::Result<()> {
    let guest = caller.data_mut();
    guest.check_event_guard()?;
    let is_final = guest.http.is_some() || can_respond(guest);
    if is_final && !guest.has_responded && !guest.kind.is_in_object() {
        let client = guest.client.clone();
        respond(guest, client.filter(|it| it.takes_early_response()));
        if let Stdout::Result(output) = &mut guest.stdout {
            guest.final_output = Some(std::mem::take(output));
            guest.send_stdout_to_log();
        }
    }
    Ok(())
}

/// A reactor cannot, because its result is only known when it returns.
fn can_respond(guest: &Guest) -> bool {
    !guest.has_responded && matches!(guest.stdout, Stdout::Result(_))
}

/// Makes the response final and sends it, so that nothing that the guest does afterwards can fail it.
fn respond(guest: &mut Guest, client: Option<Arc<HttpExchange>>) {
    guest.has_responded = true;
    let Some(client) = client else {
        return;
    };
    if client.has_begun() {
        return client.end(true);
    }
    let (head, body) = match (&mut guest.http, &mut guest.stdout) {
        (Some(response), _) => {
            response.sent += response.body.len() as u64;
            let body = std::mem::take(&mut response.body);
            (Some(response.head.clone()), body)
        }
        (None, Stdout::Result(output)) => (None, std::mem::take(&mut output.bytes)),
        (None, Stdout::Log(_)) => (None, Vec::new()),
    };
    client.push(ResponsePart::Whole {
        head,
        body: guest.account.hand_over(body),
        duration_ms: u64::try_from(guest.started.elapsed().as_millis()).unwrap_or(u64::MAX),
    });
}

/// An operation without frames that ends when the client disconnects. Returns 0 if there is no such client.
fn disconnect(caller: &mut Caller<'_, Guest>) -> u32 {
    let guest = caller.data_mut();
    let Some(client) = client(guest).filter(|_| !guest.has_responded) else {
        return 0;
    };
    operations::start_as(guest, WaitKind::Other, |_| async move {
        client.disconnected().await;
        Ok(())
    })
}

/// Starts an operation that completes when more of the body can be written. Returns 0 if that is already possible.
fn writable(caller: &mut Caller<'_, Guest>) -> u32 {
    let guest = caller.data_mut();
    let Some(client) = client(guest).filter(|client| !client.is_writable()) else {
        return 0;
    };
    operations::start_as(guest, WaitKind::Other, |_| async move {
        if !client.writable().await {
            // The client disconnected. Stay pending, because the `disconnect` operation reports this.
            std::future::pending::<()>().await;
        }
        Ok(())
    })
}
