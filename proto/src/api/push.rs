//! Push notifications: bodies of `/v1/push/*`, and the JSON that functions send and receive.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Timestamp;

/// The body of `PUT /v1/push/config`. An absent or null field is left unchanged; an empty string clears it.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetPushConfigRequest {
    /// The URL of the ntfy server, such as `https://ntfy.sh`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ntfy_base_url: Option<String>,
    /// The bearer token for that server, if it needs one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ntfy_auth_token: Option<String>,
    /// The access token for the Expo push service, for projects that require one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expo_access_token: Option<String>,
}

/// The push settings of a namespace, without credentials.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PushConfig {
    /// The namespace.
    pub namespace: String,
    /// The URL of the ntfy server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ntfy_base_url: Option<String>,
    /// Whether there is a token for that server.
    pub has_ntfy_auth_token: bool,
    /// Whether there is an access token for Expo.
    pub has_expo_access_token: bool,
    /// When the settings were last changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub updated_at: Option<Timestamp>,
    /// Who changed them last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub updated_by: Option<String>,
}

/// A push service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Provider {
    /// An ntfy server. A device's token is its ntfy topic.
    Ntfy,
    /// The Expo push service.
    Expo,
}

impl Provider {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ntfy => "ntfy",
            Self::Expo => "expo",
        }
    }
}

/// The body of `POST /v1/push/devices`.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RegisterDeviceRequest {
    /// The app's own id for the device. An existing device with this id is updated.
    pub device_id: String,
    /// The push service for the device.
    pub provider: Provider,
    /// The device's address at the service: an ntfy topic or an Expo push token.
    pub token: String,
    /// The operating system, such as `ios` or `android`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub platform: Option<String>,
    /// The version of the app.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app_version: Option<String>,
}

/// The response to `POST /v1/push/devices`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RegisterDeviceResponse {
    /// Always `ok`.
    pub status: String,
    /// The id for deleting the device.
    pub id: String,
    /// The app's own id for the device.
    pub device_id: String,
}

/// The response to a change that has no result.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PushStatus {
    /// `ok`, or `cleared` for settings that were removed.
    pub status: String,
    /// The parts of the notification that a push service omitted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// For a notification: the number of devices whose service accepted it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub devices: Option<usize>,
}

/// A device that gets notifications, without its token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeviceInfo {
    /// The id for deleting the device.
    pub id: String,
    /// The app's own id for the device.
    pub device_id: String,
    /// The push service for the device.
    pub provider: Provider,
    /// The operating system, such as `ios` or `android`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub platform: Option<String>,
    /// The version of the app.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app_version: Option<String>,
    /// When the device was first registered.
    pub created_at: Timestamp,
    /// When the device was last registered.
    pub updated_at: Timestamp,
}

/// The response to `GET /v1/push/devices`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DeviceList {
    /// The caller's own devices, oldest first.
    pub devices: Vec<DeviceInfo>,
}

/// A notification.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct Notification {
    /// The title.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub title: String,
    /// The text. ntfy accepts up to 4,096 bytes.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub body: String,
    /// Expo: the Android channel. ntfy: a tag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub channel: Option<String>,
    /// `high`, or `normal`, which may be delayed to save battery. By default, Expo sends `high` to iOS and `normal` to
    /// Android.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<String>,
    /// The badge count on the app's icon.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub badge: Option<u32>,
    /// The sound, such as `default`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sound: Option<String>,
    /// Arbitrary data for the app. ntfy has no field for it: the data is shown as the text if there is no `body`, and
    /// is otherwise omitted, with a note in the response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<Value>,
    /// Seconds for which the service keeps it for an offline device. ntfy has no expiry for a single message, so it does
    /// not keep one with at most 300 seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl: Option<u32>,
    /// ntfy: the URL that a tap opens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub click: Option<String>,
    /// Send only to devices of this provider.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_provider: Option<Provider>,
    /// Do not send to devices of this provider, unless it is the target. It may be one that Orama lacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exclude_provider: Option<String>,
    /// Expo: a later notification with the same id replaces this one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message_id: String,
    /// Send only to the device with this token, which need not be registered. This is for functions that store devices
    /// in their own table. `target_provider` selects the service; without it, the service is detected from the token's
    /// format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub push_token: Option<String>,
}

/// The body of `POST /v1/push/send`: a notification and its recipient.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SendPushRequest {
    /// The user: the `sub` claim of the user's tokens.
    pub user_id: String,
    /// The notification to send.
    #[serde(flatten)]
    pub notification: Notification,
}

/// The result of sending a notification.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PushReport {
    /// Whether no delivery failed. An unregistered device does not count as a failure.
    pub ok: bool,
    /// Whether any push service is configured.
    pub configured: bool,
    /// The number of devices that it was sent to.
    pub devices_attempted: usize,
    /// The number of devices whose service accepted it.
    pub devices_succeeded: usize,
    /// The result for each device.
    pub results: Vec<DeviceResult>,
    /// Why the notification was not sent to any device.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The result of sending a notification to one device.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeviceResult {
    /// The app's own id for the device.
    pub device_id: String,
    /// The push service of the device.
    pub provider: Provider,
    /// Whether the service accepted the notification.
    pub success: bool,
    /// The HTTP status of the service's last response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http_status: Option<u16>,
    /// A machine-readable code for the failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// A human-readable description of the failure, or of the parts that the service omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Whether the service reported the device as unregistered. Such a device is deleted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unregistered: bool,
}
