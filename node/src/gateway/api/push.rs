//! Push notifications: settings of the namespace, devices of its users, and sending.

use std::collections::BTreeSet;

use orama_proto::api::push::{
    DeviceList, PushReport, PushStatus, RegisterDeviceRequest, RegisterDeviceResponse,
    SendPushRequest, SetPushConfigRequest,
};
use orama_proto::invocation::Principal;
use orama_proto::limits::{PUSH_CONFIG_MAX_BYTES, PUSH_DEVICE_MAX_BYTES, PUSH_SEND_MAX_BYTES};
use orama_proto::{ApiError, ErrorCode, Namespace};
use serde::de::DeserializeOwned;

use super::storage::caller;
use super::{Api, HttpResult};
use crate::gateway::credential::unauthorized;
use crate::gateway::json_body::{parse_flattened_json, parse_json};
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

impl Api {
    pub(super) async fn push_config(&self, call: &Call) -> HttpResult {
        self.await_consistency(call).await?;
        respond::ok(&self.platform.push().config(&call.namespace()?).await?)
    }

    pub(super) async fn set_push_config(&self, mut call: Call) -> HttpResult {
        let namespace = call.namespace()?;
        let request: SetPushConfigRequest = read(&mut call, PUSH_CONFIG_MAX_BYTES).await?;
        let updated_by = call.principal.wallet();
        let push = self.platform.push();
        let update = push.set_config(&call.request_id, &namespace, request, updated_by);
        respond::ok(&update.await?)
    }

    pub(super) async fn clear_push_config(&self, call: &Call) -> HttpResult {
        let namespace = call.namespace()?;
        let push = self.platform.push();
        push.clear_config(&call.request_id, &namespace).await?;
        done("cleared")
    }

    pub(super) async fn push_devices(&self, call: &Call) -> HttpResult {
        let (namespace, user) = user(call)?;
        let push = self.platform.push();
        let devices = push.devices(caller(call, namespace), user).await?;
        respond::ok(&DeviceList { devices })
    }

    pub(super) async fn register_device(&self, mut call: Call) -> HttpResult {
        let request: RegisterDeviceRequest = read(&mut call, PUSH_DEVICE_MAX_BYTES).await?;
        let device_id = request.device_id.clone();
        let (namespace, user) = user(&call)?;
        let push = self.platform.push();
        let registered = push.register_device(caller(&call, namespace), user, request);
        respond::ok(&RegisterDeviceResponse {
            status: "ok".into(),
            id: registered.await?,
            device_id,
        })
    }

    pub(super) async fn delete_device(&self, call: &Call) -> HttpResult {
        let (namespace, user) = user(call)?;
        let push = self.platform.push();
        push.delete_device(caller(call, namespace), user, call.capture(0))
            .await?;
        done("ok")
    }

    pub(super) async fn send_push(&self, mut call: Call) -> HttpResult {
        let namespace = call.namespace()?;
        let body = call.read_uncompressed(PUSH_SEND_MAX_BYTES).await?;
        let request: SendPushRequest = parse_flattened_json("request", &body)?;
        let push = self.platform.push();
        let caller = caller(&call, &namespace);
        let sent = push.send(caller, &request.user_id, &request.notification);
        let report = sent.await?;
        match failure(&report) {
            Some(error) => Err(error),
            None => respond::ok(&PushStatus {
                status: "ok".into(),
                devices: Some(report.devices_succeeded),
                notes: notes(report),
            }),
        }
    }
}

async fn read<T: DeserializeOwned>(call: &mut Call, limit: usize) -> Result<T, ApiError> {
    let body = call.read_uncompressed(limit).await?;
    parse_json("request", &body)
}

fn done(status: &str) -> HttpResult {
    respond::ok(&PushStatus {
        status: status.into(),
        devices: None,
        notes: Vec::new(),
    })
}

/// The distinct messages about fields that push services omitted.
fn notes(report: PushReport) -> Vec<String> {
    let results = report.results.into_iter().filter(|result| result.success);
    let notes: BTreeSet<String> = results.filter_map(|result| result.message).collect();
    notes.into_iter().collect()
}

/// The namespace, and the user whose devices the request is about.
fn user(call: &Call) -> Result<(&Namespace, &str), ApiError> {
    match &*call.principal {
        Principal::Jwt {
            namespace, subject, ..
        } => Ok((namespace, subject)),
        // The route's policy has already rejected other callers.
        _ => Err(unauthorized(
            "devices belong to users: send an end user's token",
        )),
    }
}

/// The error for the client when not all devices got the notification.
fn failure(report: &PushReport) -> Option<ApiError> {
    if !report.configured {
        let reason = report.error.clone().unwrap_or_default();
        return Some(ApiError::new(ErrorCode::ServiceUnavailable, reason));
    }
    let failed = report
        .results
        .iter()
        .filter(|result| !result.success && !result.unregistered);
    let failures: Vec<_> = failed
        .map(|result| {
            let reason = result.message.as_deref().unwrap_or_default();
            format!("{:?}: {reason}", result.device_id)
        })
        .collect();
    (!failures.is_empty()).then(|| {
        let failed = failures.len();
        let attempted = report.devices_attempted;
        let text = format!(
            "{failed} of {attempted} devices did not get the notification. {}",
            failures.join("; ")
        );
        ApiError::new(ErrorCode::UpstreamFailed, text)
    })
}
