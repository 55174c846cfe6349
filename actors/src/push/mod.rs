//! Push notifications to the devices of users. See OVERVIEW.md.

pub(crate) mod api;
mod deliver;
mod expo;
pub(crate) mod host;
mod metrics;
mod ntfy;
mod receipts;
mod services;
#[cfg(test)]
mod tests;

use orama_proto::api::push::Provider;
use orama_proto::limits::PUSH_TOKEN_MAX_BYTES;

pub use api::Push;
pub(crate) use deliver::{Delivery, Sender};
pub use host::PushSender;
pub use services::{Credential, PushDefaults};
pub(crate) use services::{Services, Settings};

/// The longest topic of ntfy.
const TOPIC_MAX_BYTES: usize = 64;

/// A device that a notification is sent to.
#[derive(Clone)]
pub(crate) struct Device {
    /// The id of the device's row; empty when it has none.
    pub(crate) id: String,
    /// The app's name for the device.
    pub(crate) device_id: String,
    pub(crate) provider: Provider,
    pub(crate) token: String,
    /// When the app last registered it, in microseconds.
    pub(crate) updated_at: u64,
    /// Whether the app has said so. Any other device may be an iPhone.
    pub(crate) is_android: bool,
}

/// Checks that a token is valid for a service.
pub(crate) fn check_token(provider: Provider, token: &str) -> Result<(), String> {
    // An ntfy token becomes a URL path segment, so it must have no special characters.
    let is_topic_byte = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'_';
    match provider {
        _ if token.is_empty() => Err("a device needs a token".into()),
        Provider::Ntfy if token.len() > TOPIC_MAX_BYTES || !token.bytes().all(is_topic_byte) => {
            let text =
                "the token of an ntfy device is its topic: up to 64 letters, digits, - and _";
            Err(text.into())
        }
        _ if token.len() > PUSH_TOKEN_MAX_BYTES => Err(format!(
            "the token has {} bytes, the limit is {PUSH_TOKEN_MAX_BYTES}",
            token.len()
        )),
        _ => Ok(()),
    }
}

/// The result of one attempt.
#[derive(Debug, PartialEq, Eq)]
enum Attempt {
    /// The service accepted the notification. Expo also returns the id of its receipt.
    Accepted(Option<String>),
    /// It failed, and another attempt may succeed.
    Retryable(DeliveryError),
    Rejected(DeliveryError),
    /// The service does not know the device any more.
    Unregistered(DeliveryError),
}

/// An error from a push service or from the network.
#[derive(Debug, Clone, PartialEq, Eq)]
struct DeliveryError {
    status: u16,
    reason: String,
    message: String,
}
