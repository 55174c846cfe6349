//! The output gate of a Durable Object: no effect leaves the object before its earlier writes are durable.
//!
//! | Effect | How it is gated |
//! |---|---|
//! | An operation | It takes a ticket when it starts, and its task waits for it. The guest continues |
//! | Data for a running operation | Each write carries a ticket, which the task awaits before it sends the data |
//! | Any other host function | `import!` blocks the guest in [`pass`], if its row says `waits` |

use futures::future::BoxFuture;
use wasmtime::Caller;

use super::guest::Guest;
use super::import::HostResult;
use super::slices;

/// Resolves once the writes before its creation are committed, and the object is known to have had no other owner at
/// its creation. It is never ready before an earlier ticket of the same object.
pub(crate) type Ticket = BoxFuture<'static, Result<(), GateBroken>>;

/// The writes that a ticket waited for were discarded, or the object has another owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the Durable Object was reset before its writes were confirmed")]
pub(crate) struct GateBroken;

/// The turn cannot be sealed, because a synchronous transaction is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct InTransaction;

#[derive(Debug, thiserror::Error)]
#[error(
    "{0} cannot be called inside transactionSync(), because it waits until earlier writes are committed"
)]
struct CalledInTransaction(&'static str);

/// Issues the tickets of one object.
pub(crate) trait OutputGate: Send + Sync {
    /// A ticket that may need the current turn to end first, so the guest must not block on it.
    fn ticket(&self) -> Ticket;

    /// Seals the current turn, and returns a ticket that the guest can block on.
    fn seal_for_output(&self) -> Result<Ticket, InTransaction>;
}

/// A ticket, if the guest is an object.
pub(crate) fn ticket(guest: &Guest) -> Option<Ticket> {
    guest.gate.as_ref().map(|gate| gate.ticket())
}

/// Waits for the result of [`ticket`].
pub(crate) async fn released(ticket: Option<Ticket>) -> Result<(), GateBroken> {
    match ticket {
        Some(ticket) => ticket.await,
        None => Ok(()),
    }
}

/// Blocks an object until `function` may have an effect. An error stops the guest.
pub(crate) async fn pass(caller: &mut Caller<'_, Guest>, function: &'static str) -> HostResult<()> {
    let Some(gate) = &caller.data().gate else {
        return Ok(());
    };
    let ticket = gate
        .seal_for_output()
        .map_err(|InTransaction| CalledInTransaction(function))?;
    Ok(slices::wait(caller, ticket).await?)
}

type HostFuture<'a, T> = Box<dyn Future<Output = HostResult<T>> + Send + 'a>;
type HostCall<'a, T> = Box<dyn FnOnce(Caller<'a, Guest>) -> HostFuture<'a, T> + Send + 'a>;

/// Calls a host function after [`pass`].
pub(crate) fn behind<'a, T: 'a, F>(
    caller: Caller<'a, Guest>,
    function: &'static str,
    call: impl FnOnce(Caller<'a, Guest>) -> F + Send + 'a,
) -> HostFuture<'a, T>
where
    F: Future<Output = HostResult<T>> + Send + 'a,
{
    let boxed = move |caller: Caller<'a, Guest>| -> HostFuture<'a, T> { Box::new(call(caller)) };
    behind_boxed(caller, function, Box::new(boxed))
}

/// The part of [`behind`] that is compiled once for each result type, and not for each host function.
fn behind_boxed<'a, T: 'a>(
    mut caller: Caller<'a, Guest>,
    function: &'static str,
    call: HostCall<'a, T>,
) -> HostFuture<'a, T> {
    Box::new(async move {
        pass(&mut caller, function).await?;
        Box::into_pin(call(caller)).await
    })
}
