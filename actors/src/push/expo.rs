//! Expo: sends a JSON message, and reads the ticket that says whether it was accepted.

use std::collections::HashMap;

use orama_proto::api::push::Notification;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::services::Service;
use super::{Attempt, DeliveryError};
use crate::outbound::{Request, Response};

/// The limit of Apple and Google. Expo accepts a larger message, and reports its loss only in the receipt.
const MESSAGE_MAX_BYTES: usize = 4_096;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Message<'a> {
    to: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    title: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    body: &'a str,
    /// Wakes an iOS app for a notification that shows nothing.
    #[serde(
        rename = "_contentAvailable",
        skip_serializing_if = "std::ops::Not::not"
    )]
    content_available: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<&'a Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sound: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    badge: Option<u32>,
    priority: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    channel_id: Option<&'a str>,
    #[serde(skip_serializing_if = "str::is_empty")]
    collapse_id: &'a str,
}

/// The receipts that exist, by the ids of their tickets.
#[derive(Deserialize)]
struct ReceiptsResponse {
    data: HashMap<String, Ticket>,
}

/// A ticket, or the errors of the whole request.
#[derive(Default, Deserialize)]
#[serde(default)]
struct TicketResponse {
    data: Ticket,
    errors: Vec<Ticket>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Ticket {
    id: String,
    status: String,
    code: String,
    message: String,
    details: Details,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Details {
    error: String,
}

pub(super) fn request(
    service: &Service,
    token: &str,
    notification: &Notification,
) -> Result<Request, DeliveryError> {
    let is_data_only = notification.title.is_empty()
        && notification.body.is_empty()
        && notification.data.is_some();
    let message = Message {
        to: token,
        title: &notification.title,
        body: &notification.body,
        content_available: is_data_only,
        ttl: notification.ttl,
        data: notification.data.as_ref(),
        sound: notification.sound.as_deref(),
        badge: notification.badge,
        priority: match notification.priority.as_deref() {
            Some(priority @ ("high" | "normal")) => priority,
            // High on iOS, and normal on Android.
            _ => "default",
        },
        // With a channel, Android would show an empty notification.
        channel_id: notification.channel.as_deref().filter(|_| !is_data_only),
        collapse_id: &notification.message_id,
    };
    let request = post(service, service.url.clone(), &message);
    let bytes = request.body.len();
    if bytes > MESSAGE_MAX_BYTES {
        return Err(DeliveryError {
            status: 0,
            reason: "MessageTooBig".into(),
            message: format!(
                "Expo delivers messages of up to {MESSAGE_MAX_BYTES} bytes, and this one has {bytes}"
            ),
        });
    }
    Ok(request)
}

/// Builds a request for receipts. Their endpoint is a sibling of the endpoint for notifications.
pub(super) fn receipts_request(service: &Service, ids: &[&str]) -> Request {
    let base_url = service.url.rsplit_once('/').map_or("", |(base, _)| base);
    let url = format!("{base_url}/getReceipts");
    post(service, url, &serde_json::json!({ "ids": ids }))
}

fn post(service: &Service, url: String, body: &impl Serialize) -> Request {
    let mut headers = vec![("Content-Type".to_owned(), "application/json".to_owned())];
    headers.extend(service.token.bearer());
    Request {
        method: "POST".into(),
        url,
        headers,
        // These can always be serialized.
        body: serde_json::to_vec(body).unwrap_or_default().into(),
    }
}

/// The receipts by the ids of their tickets; `None` when Expo returned an error.
pub(super) fn parse_receipts(response: &Response) -> Option<HashMap<String, Attempt>> {
    let parsed: ReceiptsResponse = serde_json::from_slice(&response.body).ok()?;
    let receipts = parsed.data.into_iter();
    let attempts = receipts.map(|(id, receipt)| (id, to_attempt(receipt, response.status)));
    Some(attempts.collect())
}

pub(super) fn parse_response(response: &Response) -> Attempt {
    let parsed: TicketResponse = serde_json::from_slice(&response.body).unwrap_or_default();
    let ticket = parsed.errors.into_iter().next().unwrap_or(parsed.data);
    to_attempt(ticket, response.status)
}

/// Interprets a ticket or a receipt.
fn to_attempt(ticket: Ticket, status: u16) -> Attempt {
    if status == 200 && ticket.status == "ok" {
        return Attempt::Accepted(Some(ticket.id).filter(|id| !id.is_empty()));
    }
    let reason = [ticket.details.error, ticket.code]
        .into_iter()
        .find(|reason| !reason.is_empty());
    let error = DeliveryError {
        status,
        reason: reason.unwrap_or_else(|| "refused".into()),
        message: match &*ticket.message {
            "" => format!("Expo responded with status {status}"),
            message => format!("Expo: {message}"),
        },
    };
    match (&*error.reason, status) {
        ("DeviceNotRegistered", _) => Attempt::Unregistered(error),
        ("MessageRateExceeded", _) | (_, 429 | 500..) => Attempt::Retryable(error),
        _ => Attempt::Rejected(error),
    }
}
