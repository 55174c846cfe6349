//! The push services of a namespace, with their credentials.

use std::fmt;
use std::time::Duration;

use orama_proto::Timestamp;
use orama_proto::api::push::{PushConfig, SetPushConfigRequest};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use zeroize::Zeroizing;

/// The URL of Expo's service.
const EXPO: &str = "https://exp.host/--/api/v2/push/send";

/// A secret string. It is zeroized on drop and redacted in `Debug` output.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Credential(Zeroizing<String>);

impl Credential {
    pub fn new(text: Zeroizing<String>) -> Self {
        Self(text)
    }

    /// Whether it is not empty.
    fn is_some(&self) -> bool {
        !self.0.is_empty()
    }

    /// This credential, or another one if this is empty.
    fn or(&self, other: &Self) -> Self {
        if self.is_some() { self } else { other }.clone()
    }

    /// The credential as an `Authorization` header.
    pub(super) fn bearer(&self) -> Option<(String, String)> {
        let header = || ("Authorization".to_owned(), format!("Bearer {}", *self.0));
        self.is_some().then(header)
    }
}

/// Writes the plaintext, so use it only for settings that are then encrypted.
impl Serialize for Credential {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Credential {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(|text| Self(Zeroizing::new(text)))
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credential(…)")
    }
}

/// The operator's push settings, for namespaces that have none of their own.
#[derive(Debug, Clone, Default)]
pub struct PushDefaults {
    /// The ntfy server.
    pub ntfy_url: Option<String>,
    /// The token of the ntfy server. It is sent to no other server.
    pub ntfy_token: Credential,
    /// The access token of Expo.
    pub expo_token: Credential,
    /// A URL to use in place of Expo's own.
    pub expo_url: Option<String>,
    /// The delay before fetching a receipt. Defaults to the 15 minutes that Expo recommends.
    pub receipt_delay: Option<Duration>,
}

/// The settings of a namespace as they are sealed. An empty text means that a setting is missing.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Settings {
    ntfy_base_url: String,
    ntfy_auth_token: Credential,
    expo_access_token: Credential,
    updated_at: Option<Timestamp>,
    updated_by: String,
}

impl Settings {
    /// Changes the fields that are given.
    pub(crate) fn change(&mut self, request: SetPushConfigRequest, now: Timestamp, author: &str) {
        if let Some(url) = request.ntfy_base_url {
            url.trim().clone_into(&mut self.ntfy_base_url);
        }
        for (field, token) in [
            (&mut self.ntfy_auth_token, request.ntfy_auth_token),
            (&mut self.expo_access_token, request.expo_access_token),
        ] {
            if let Some(token) = token.map(Zeroizing::new) {
                *field = Credential::new(Zeroizing::new(token.trim().to_owned()));
            }
        }
        self.updated_at = Some(now);
        author.clone_into(&mut self.updated_by);
    }

    /// The settings without credentials.
    pub(crate) fn redacted(&self, namespace: &str) -> PushConfig {
        let text = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
        PushConfig {
            namespace: namespace.to_owned(),
            ntfy_base_url: text(&self.ntfy_base_url),
            has_ntfy_auth_token: self.ntfy_auth_token.is_some(),
            has_expo_access_token: self.expo_access_token.is_some(),
            updated_at: self.updated_at,
            updated_by: text(&self.updated_by),
        }
    }
}

/// The services that a namespace can use now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Services {
    pub(super) ntfy: Option<Service>,
    /// Always available, because Expo needs no credential unless the project requires it.
    pub(super) expo: Service,
}

/// The address of a service, and its credential.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Service {
    pub(super) url: String,
    pub(super) token: Credential,
}

impl Services {
    /// Takes the namespace's own settings, and the node's where those are missing.
    pub(crate) fn resolve(settings: &Settings, defaults: &PushDefaults) -> Self {
        let token = &settings.ntfy_auth_token;
        let ntfy = match (&*settings.ntfy_base_url, &defaults.ntfy_url) {
            ("", None) => None,
            ("", Some(url)) => Some((url.clone(), token.or(&defaults.ntfy_token))),
            // The node's token is sent only to the node's server.
            (url, _) => Some((url.to_owned(), token.clone())),
        };
        let expo = settings.expo_access_token.or(&defaults.expo_token);
        Self {
            ntfy: ntfy.map(|(url, token)| Service { url, token }),
            expo: Service {
                url: defaults.expo_url.as_deref().unwrap_or(EXPO).to_owned(),
                token: expo,
            },
        }
    }

    /// Whether any service is configured.
    pub(crate) fn any(&self) -> bool {
        self.ntfy.is_some() || self.expo.token.is_some()
    }
}
