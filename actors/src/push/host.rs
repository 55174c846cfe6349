//! `push_send` and `push_send_v2`: send notifications to the devices of a user.

use std::sync::Arc;

use async_trait::async_trait;
use orama_proto::api::push::{Notification, PushReport};
use orama_proto::host_error::HostError;
use orama_proto::limits::{KIB, PUSH_MESSAGE_MAX_BYTES};
use wasmtime::Caller;

use crate::hostfn::CallerContext;
use crate::hostfn::bytes::{return_bytes, text, warn};
use crate::hostfn::last_error::fail;
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::slices;

/// The longest name of a user, in bytes.
const USER_MAX_BYTES: usize = KIB;

/// Sends push notifications for guests. Unit tests fake it.
#[async_trait]
pub trait PushSender: Send + Sync + 'static {
    /// Sends a notification to the devices of a user.
    async fn push(
        &self,
        context: &CallerContext,
        user: &str,
        notification: &Notification,
    ) -> Result<PushReport, HostError>;
}

pub(crate) const FAMILY: &[Import<Arc<dyn PushSender>>] = &[
    // Sends a [push notification](../guides/push-notifications.md) to a user's devices.
    import!([waits, last_error] async push_send(user: Slice, message: Slice) -> u32 = send(sender)),
    // Like `push_send`, and returns a delivery report.
    import!([waits, in_result: go rust js] bytes push_send_v2(user: Slice, message: Slice) = send_and_report(sender)),
];

/// Returns 1 when no device failed, also when there is none or push is not set up.
async fn send(
    mut caller: Caller<'_, Guest>,
    sender: Arc<dyn PushSender>,
    user: Slice,
    message: Slice,
) -> HostResult<u32> {
    let args = [user, message];
    let report = deliver(&mut caller, &*sender, "push_send", args).await;
    Ok(u32::from(report.ok))
}

async fn send_and_report(
    mut caller: Caller<'_, Guest>,
    sender: Arc<dyn PushSender>,
    user: Slice,
    message: Slice,
) -> HostResult {
    let args = [user, message];
    let report = deliver(&mut caller, &*sender, "push_send_v2", args).await;
    // A report can always be serialized.
    let report = serde_json::to_vec(&report).unwrap_or_default();
    return_bytes(&mut caller, &report).await
}

/// Sends the notification, and logs failures for the function's author.
async fn deliver(
    caller: &mut Caller<'_, Guest>,
    sender: &dyn PushSender,
    function: &str,
    args: [Slice; 2],
) -> PushReport {
    let report = match read(caller, args) {
        Ok((context, user, notification)) => {
            let delivery = sender.push(&context, &user, &notification);
            slices::wait(caller, delivery).await
        }
        Err(problem) => Err(problem),
    };
    if let Ok(PushReport {
        error: Some(note), ..
    }) = &report
    {
        warn(caller, &format!("{function}: {note}"));
    }
    let report = report.unwrap_or_else(|error| {
        let report = PushReport {
            error: Some(error.message.clone()),
            ..PushReport::default()
        };
        fail(caller, function, error);
        report
    });
    for result in &report.results {
        let reason = match (&result.message, result.success) {
            (Some(message), _) => message,
            (None, false) => "no reason given",
            (None, true) => continue,
        };
        let device = &result.device_id;
        warn(caller, &format!("{function}: device {device:?}: {reason}"));
        if !report.ok && !result.success {
            let error = HostError::unavailable(format!("device {device:?}: {reason}"));
            // A provider may have accepted the notification and lost its response.
            caller
                .data_mut()
                .set_last_error(error.with_unknown_outcome());
        }
    }
    report
}

fn read(
    caller: &mut Caller<'_, Guest>,
    [user, message]: [Slice; 2],
) -> Result<(CallerContext, String, Notification), HostError> {
    let context = CallerContext::from_guest(caller.data()).ok_or_else(|| {
        HostError::invalid("notifications cannot be sent while the module initialises")
    })?;
    let user = text(caller, "the user", user, USER_MAX_BYTES)?;
    let message = text(caller, "the message", message, PUSH_MESSAGE_MAX_BYTES)?;
    let notification = serde_json::from_str(&message).map_err(|error| {
        HostError::invalid(format!(
            "the message must be JSON such as {{\"title\":\"Hello\"}}: {error}"
        ))
    })?;
    Ok((context, user, notification))
}
