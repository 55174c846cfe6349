//! `commitWith`: adds the tenant's statements and queue messages to an object's open turn.

use std::sync::Arc;

use orama_proto::ApiError;
use orama_proto::host_error::HostError;
use orama_proto::limits::{
    DURABLE_ATTACHED_MAX_BYTES, DURABLE_ATTACHED_OPS_MAX, KIB, SQL_BODY_MAX_BYTES,
};
use orama_proto::sql::SqlError;
use serde::Deserialize;
use wasmtime::Caller;

use super::host::{return_all, state};
use super::{Broken, ObjectState};
use crate::database::attached_statements;
use crate::durable_objects::store::{AttachedSize, Attachment};
use crate::events::Events;
use crate::hostfn::CallerContext;
use crate::hostfn::bytes::bytes;
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::slices::wait_in_session;

const STATEMENTS: u32 = 0;
const MESSAGES: u32 = 1;

pub(crate) const FAMILY: &[Import<Arc<Events>>] = &[
    // Adds work to the commit of a Durable Object's turn. Kind 0 is statements for the namespace's database,
    // `[{"sql","args"}]`. Kind 1 is messages, `{"queue","messages":[[body, delay]]}`. Empty on success, else an error.
    import!([own_state, in_result: go rust js_extended] bytes durable_commit_with(kind: u32, json: Slice) = commit_with(events)),
];

/// Why nothing was added. The guest gets the text, and continues.
#[derive(Debug, thiserror::Error)]
enum Rejected {
    #[error("only a Durable Object can use it")]
    NotAnObject,
    #[error("the request is not valid: {0}")]
    Invalid(String),
    #[error(transparent)]
    Statements(#[from] SqlError),
    #[error("{}", .0.message)]
    Messages(ApiError),
    #[error(
        "a turn or transaction can add at most {DURABLE_ATTACHED_OPS_MAX} statements and {} KiB; a send counts as two statements",
        DURABLE_ATTACHED_MAX_BYTES / KIB
    )]
    TurnTooLarge,
}

#[derive(Deserialize)]
struct SendRequest {
    queue: String,
    messages: Vec<(String, u32)>,
}

async fn commit_with(
    mut caller: Caller<'_, Guest>,
    events: Arc<Events>,
    kind: u32,
    json: Slice,
) -> HostResult {
    let Ok(state) = state(&mut caller) else {
        return reject(&mut caller, Rejected::NotAnObject).await;
    };
    let attachments = match read(&mut caller, &events, kind, json).await {
        Ok(attachments) => attachments,
        Err(rejected) => return reject(&mut caller, rejected).await,
    };
    if wait_in_session(&mut caller, state.attach_to_turn(attachments)).await? {
        return Ok(0);
    }
    let rejected_writes = &state.metrics.rejected_writes;
    rejected_writes.with_label_values(&["commit_with"]).inc();
    reject(&mut caller, Rejected::TurnTooLarge).await
}

async fn reject(caller: &mut Caller<'_, Guest>, rejected: Rejected) -> HostResult {
    let text = rejected.to_string();
    let error = match rejected {
        Rejected::NotAnObject | Rejected::Invalid(_) => HostError::invalid(&text),
        Rejected::Statements(error) => HostError::from(&error),
        Rejected::Messages(error) => error.into(),
        Rejected::TurnTooLarge => HostError::too_large(&text),
    };
    caller.data_mut().set_last_error(error);
    return_all(caller, text.as_bytes()).await
}

async fn read(
    caller: &mut Caller<'_, Guest>,
    events: &Events,
    kind: u32,
    json: Slice,
) -> Result<Vec<Attachment>, Rejected> {
    let json = bytes(caller, json, SQL_BODY_MAX_BYTES)
        .map_err(|error| Rejected::Invalid(error.message))?;
    match kind {
        STATEMENTS => {
            let ops = attached_statements(&json)?;
            Ok(ops.into_iter().map(Attachment::Statement).collect())
        }
        MESSAGES => {
            let request: SendRequest = serde_json::from_slice(&json)
                .map_err(|error| Rejected::Invalid(error.to_string()))?;
            let context = CallerContext::from_guest(caller.data()).ok_or(Rejected::NotAnObject)?;
            let prepared = events.prepare_send(&context, &request.queue, &request.messages);
            let send = wait_in_session(caller, Box::pin(prepared)).await;
            Ok(vec![Attachment::Send(send.map_err(Rejected::Messages)?)])
        }
        _ => Err(Rejected::Invalid(format!("{kind} is not a kind"))),
    }
}

impl ObjectState {
    /// Waits like a ticket that was taken before the open turn. A new ticket would wait behind those of that turn.
    pub(super) async fn confirm_sealed(&self) -> Result<(), Broken> {
        self.wait_until(|turns| !turns.overlay.is_committing())
            .await;
        self.lease.confirm().await.map_err(|_| Broken::Lost)?;
        self.lock_intact().map(drop)
    }

    /// Returns `false` if the turn would have too many attachments.
    async fn attach_to_turn(&self, attachments: Vec<Attachment>) -> HostResult<bool> {
        let added = AttachedSize::of(&attachments);
        let attached = self.inner.lock().turns.overlay.open().attached();
        if !attached.plus(added).fits_one_commit() {
            return Ok(false);
        }
        // Some seals cannot wait, so the turn must always fit beside the sealed ones.
        if !self.inner.lock().turns.has_room_for(added) {
            self.metrics.backpressure.inc();
            self.wait_until(|turns| turns.has_room_for(added)).await;
        }
        self.write(|overlay| overlay.attach(attachments))?;
        Ok(true)
    }
}
