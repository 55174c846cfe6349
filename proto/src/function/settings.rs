//! The single declaration of a function's optional settings.
//!
//! To add a `function.yaml` key, add a row to the `settings!` table. The manifest parser, the deploy form, the
//! stored options, the API responses and their schemas, `orama function versions` and `orama function download`
//! all derive from that table.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};

use super::{Origin, QueueConsumer};
use crate::asset_archive::AssetArchive;
use crate::asset_routing::AssetRouting;
use crate::durable_objects::{ClassMigrations, validate_classes};
use crate::manifest::{self, ManifestError};
use crate::rate_limit::RateLimit;
use crate::topology::Release;
use crate::yaml::Mapping;
use crate::{ApiError, FunctionName, Topic, limits};

/// Settings of Orama Network that are rejected rather than ignored, each with the reason.
pub(crate) const NOT_OFFERED: [(&str, &str); 2] = [
    (
        "ws_auth",
        "is not offered by this platform: a WebSocket client authenticates with a token or an API key",
    ),
    (
        "open_to_pending_devices",
        "is not offered by this platform, which has no device approval",
    ),
];

/// Generates [`KnownOptions`], [`DeployMetadata`] and their conversions from rows of the form
/// `key: Type, range RANGE, since RELEASE;`.
///
/// - The type implements [`manifest::FromYaml`], and its default means that the setting is absent.
/// - `range` bounds a number.
/// - `since` names the [`Release`] that every node must run before the setting can be deployed.
/// - The doc comment becomes the OpenAPI description. `#[in_options(..)]` and `#[in_metadata(..)]` add attributes
///   to the field in one of the two structs.
macro_rules! settings {
    ($(
        $(#[doc = $doc:literal])+
        $(#[in_options($($in_options:meta),+)])?
        $(#[in_metadata($($in_metadata:meta),+)])?
        $key:ident: $type:ty $(, range $range:expr)? $(, since $release:ident)?;
    )+) => {
        /// The optional settings of a version that this release knows.
        #[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
        #[serde(default)]
        pub struct KnownOptions {
            $(
                $(#[doc = $doc])+
                $($(#[$in_options])+)?
                #[serde(skip_serializing_if = "is_default")]
                pub $key: $type,
            )+
            /// The static assets that are served in front of the function.
            #[serde(skip_serializing_if = "Option::is_none")]
            #[schemars(skip)]
            pub pages: Option<AssetArchive>,
            /// Where the version comes from. Releases before 0.2.7 did not record it.
            #[serde(skip_serializing_if = "Option::is_none")]
            #[schemars(skip)]
            pub origin: Option<Origin>,
        }

        /// The `metadata` part of a deploy form. A form field of the same name takes precedence.
        #[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
        #[serde(default, deny_unknown_fields)]
        pub struct DeployMetadata {
            /// The function's name.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub name: Option<String>,
            /// The namespace. It must match the credential's namespace.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub namespace: Option<String>,
            /// The memory limit in MiB. 0 is rejected.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub memory_limit_mb: Option<u32>,
            /// The timeout in seconds; 0 means the default.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub timeout_seconds: Option<u32>,
            /// Whether the function can be invoked without authentication.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub is_public: Option<bool>,
            /// Whether only triggers, other functions and keys with the scope `admin` may invoke the function.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub is_internal: Option<bool>,
            /// The number of retries after a failed attempt.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub retry_count: Option<u32>,
            /// The delay before the first retry in seconds; 0 means the default.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub retry_delay_seconds: Option<u32>,
            /// Environment variables, which `get_env` returns.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub env_vars: Option<BTreeMap<String, String>>,
            /// The topics and patterns whose messages invoke the function. If absent, the existing topic triggers
            /// are kept; an empty list removes them.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub pubsub_topics: Option<Vec<String>>,
            /// The cron schedules that invoke the function. If absent, the existing schedules are kept; an empty
            /// list removes them.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub cron_expressions: Option<Vec<String>>,
            /// The changes to the function's Durable Object classes.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub class_migrations: Option<ClassMigrations>,
            /// This and the next two fields are read only to be rejected.
            #[serde(skip_serializing)]
            #[schemars(skip)]
            pub ws_auth: Option<Value>,
            #[serde(skip_serializing)]
            #[schemars(skip)]
            pub open_to_pending_devices: Option<Value>,
            #[serde(skip_serializing)]
            #[schemars(skip)]
            pub db_triggers: Option<Vec<Value>>,
            $(
                $(#[doc = $doc])+
                $($(#[$in_metadata])+)?
                #[serde(skip_serializing_if = "Option::is_none")]
                pub $key: Option<$type>,
            )+
        }

        impl KnownOptions {
            /// The keys in `function.yaml`.
            pub(crate) const KEYS: &[&str] = &[$(stringify!($key)),+];

            pub(crate) fn from_manifest(map: &Mapping) -> Result<Self, ManifestError> {
                Ok(Self {
                    $($key: manifest::setting(map, stringify!($key), [$($range,)? Range::ANY][0])?,)+
                    ..Self::default()
                })
            }

            /// Each `function.yaml` key with its value, and whether that value is the default.
            pub fn entries(&self) -> Vec<(&'static str, Value, bool)> {
                vec![$((stringify!($key), json!(self.$key), is_default(&self.$key))),+]
            }

            /// The release that every node must run before a version with these settings is deployed.
            pub fn since(&self) -> Release {
                let used: &[(bool, Release)] = &[$($((!is_default(&self.$key), Release::$release),)?)+];
                let releases = used.iter().filter_map(|(used, release)| used.then_some(*release));
                releases.fold(Release::OLDEST, Release::max)
            }

            pub(crate) fn validate(&self) -> Result<(), InvalidSetting> {
                $($($range.check(stringify!($key), self.$key).map_err(InvalidSetting::at(stringify!($key)))?;)?)+
                self.rate_limit.validate().map_err(InvalidSetting::at("rate_limit"))?;
                QueueConsumer::validate_all(&self.queue_consumers).map_err(InvalidSetting::at("queue_consumers"))?;
                let routing = self.asset_routing.iter().try_for_each(AssetRouting::validate);
                routing.map_err(InvalidSetting::at("asset_routing"))?;
                self.validate_protocols().map_err(InvalidSetting::at("ws_protocols"))?;
                self.validate_sockets()?;
                self.validate_args().map_err(InvalidSetting::at("args"))?;
                self.validate_callers().map_err(InvalidSetting::at("invocable_by"))?;
                validate_classes(&self.durable_objects).map_err(InvalidSetting::at("durable_objects"))?;
                self.validate_dlq_topic().map_err(InvalidSetting::at("dlq_topic"))
            }
        }

        impl DeployMetadata {
            /// Metadata with only the options that differ from their defaults.
            pub(crate) fn from_options(options: &KnownOptions) -> Self {
                let options = options.clone();
                Self {
                    $($key: (!is_default(&options.$key)).then_some(options.$key),)+
                    ..Self::default()
                }
            }

            /// The optional settings, which are not validated yet.
            pub fn options(&self) -> KnownOptions {
                KnownOptions {
                    $($key: Option::clone(&self.$key).unwrap_or_default(),)+
                    ..KnownOptions::default()
                }
            }
        }
    };
}

// The order of the rows is the order of the keys in the stored JSON text: add new rows at the end.
settings! {
    /// The dead-letter topic, which gets a notice for each event that the function failed to handle.
    dlq_topic: Option<String>;
    /// The maximum number of the function's events that run concurrently across the cluster. If absent, only the
    /// cluster's capacity limits them.
    concurrency: Option<u32>, range Range(1, limits::EVENT_CONCURRENCY_MAX, " events");
    /// Whether the function may set the status, headers and body of its HTTP response.
    raw_http_response: bool;
    /// If `false`, every invocation starts the program from the beginning instead of from a snapshot.
    #[in_options(schemars(skip))]
    snapshot: Option<bool>;
    /// Whether each WebSocket connection gets its own instance for as long as it is open.
    ws_persistent: bool;
    /// The idle timeout: a WebSocket is closed after this many seconds without a frame. If 0 or absent: never.
    ws_idle_timeout_sec: u32, range Range(0, limits::SOCKET_IDLE_MAX_SECS, "");
    /// The maximum size in bytes of a WebSocket frame from a client. If 0 or absent: the largest allowed.
    ws_max_frame_bytes: u32, range Range(0, limits::SOCKET_FRAME_MAX_BYTES as u32, "");
    /// The maximum number of a client's frames that are queued while a frame is handled. If 0 or absent: 64.
    ws_max_inflight_per_conn: u32, range Range(0, limits::SOCKET_QUEUE_MAX, "");
    /// The WebSocket subprotocols that the function supports. The client's first offer that is in this list is
    /// selected.
    #[in_metadata(serde(deserialize_with = "not_null"), schemars(with = "Vec<String>"))]
    ws_protocols: Vec<String>;
    /// Whether the function serves the requests to the namespace's host.
    site: bool;
    /// Whether the function is a Wrangler project. Its deploy does not replace another function's site, and it is a
    /// public site only if it has a `fetch` handler or static assets.
    wrangler: bool;
    /// The name of the D1 database that the namespace's database stands in for.
    d1_database: Option<String>;
    /// Whether the function may send a streaming response.
    stream: bool;
    /// Whether the function handles CORS itself: it responds to `OPTIONS` and sets its own CORS headers.
    own_cors: bool;
    /// The functions of the namespace that may invoke this function. Clients and other functions get 403, unless the
    /// caller has an API key with the `admin` scope. If empty or absent: no restriction.
    invocable_by: Vec<String>;
    /// Whether browsers get the static asset `index.html` where the function returns 404, as single-page apps need.
    spa: bool;
    /// Whether the static assets `_headers` and `_redirects` are applied as rules. Every new deploy applies them.
    asset_rules: bool;
    /// Limits on the requests of each caller and each client address, counted across the cluster.
    #[in_metadata(serde(deserialize_with = "crate::rate_limit::unless_off"))]
    rate_limit: RateLimit;
    /// Whose rules a JavaScript function follows for I/O and for the end of an invocation. A script that was built with
    /// 0.4 or later always gets `workers`.
    compatibility: Compatibility;
    /// Whether a public function authenticates its callers itself: it receives `Authorization` and `X-API-Key`.
    own_auth: bool;
    /// Whether an instance serves one invocation after another, and keeps its global variables between them.
    reuse: bool;
    /// The queues whose messages invoke the function. The CLI takes them from the configuration of a Wrangler project.
    queue_consumers: Vec<QueueConsumer>;
    /// If present, static assets follow Cloudflare's rules instead of `spa`.
    asset_routing: Option<AssetRouting>;
    /// Whether the platform sets the request header `CF-Connecting-IP` to the client's address.
    client_ip_header: bool;
    /// Whether a public site also gets `/health`, `/.well-known/jwks.json` and uncommon HTTP methods on its host.
    own_paths: bool;
    /// If `false`, the function's logs omit the paths of HTTP requests.
    log_paths: Option<bool>;
    /// How many seconds the replaced version still provides its static assets with a content hash. If absent: an hour
    /// for Wrangler projects and after a canary, otherwise 0.
    keep_hashed_assets_sec: Option<u32>, range Range(0, limits::ASSET_KEEP_MAX_SECS, " seconds");
    /// The consistency of the function's SQL reads that name no level.
    read_consistency: ReadConsistency;
    /// Closes older versions on nodes of 0.3.23. Later nodes always require an API key for them.
    private_versions: bool;
    /// Whether the function starts while a large request body is still arriving, and reads it as a stream.
    stream_request: bool;
    /// Whether an HTTP request lasts while its client is connected. The timeout then limits its CPU time.
    long_requests: bool;
    /// The Durable Object classes that the version serves. For a Wrangler project, the CLI takes them from its
    /// configuration.
    durable_objects: Vec<String>;
    /// Whether a KV read with `cacheTtl` skips the quorum, and may miss the writes of that many seconds.
    kv_local_reads: bool;
    /// How many seconds the function's completed and cancelled workflow runs are kept, whichever version ran them. If
    /// absent: seven days, as for failed runs.
    run_retention: Option<u32>, range Range(0, limits::RUN_RETENTION_MAX_SECS, " seconds");
    /// Whether the opening, each frame and the closing of a WebSocket invoke a handler, without an instance for the
    /// connection. The client gets only the frames that the function sends.
    ws_events: bool;
    /// A WebSocket frame to which the node replies with `ws_pong`, without invoking the function.
    ws_ping: Option<String>;
    /// The reply to `ws_ping`.
    ws_pong: Option<String>;
    /// The command-line arguments of a compiled function, after its name.
    args: Vec<String>, since V0_4;
}

/// The default consistency of a function's SQL reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ReadConsistency {
    /// Every read sees all writes that were acknowledged before it began.
    #[default]
    Linearizable,
    /// An invocation's first read is linearizable. Later reads see at least what it has read or written.
    Session,
}

/// The rules that a JavaScript function follows for I/O and for the end of an invocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Compatibility {
    /// I/O is serial, the response waits for `waitUntil`, and an unhandled rejection fails the invocation. Only
    /// scripts that were built before 0.4 have this mode.
    #[default]
    Orama,
    /// As in Cloudflare Workers: I/O is concurrent, `waitUntil` continues after the response, and an unhandled
    /// rejection is logged.
    Workers,
}

impl DeployMetadata {
    /// Rejects the settings of Orama Network that this platform does not offer, unless they are switched off.
    pub fn check_offered(&self) -> Result<(), ApiError> {
        if self
            .db_triggers
            .as_ref()
            .is_some_and(|list| !list.is_empty())
        {
            return Err(ApiError::validation(
                "db_triggers is not offered by this platform: publish a message in the transaction instead",
            ));
        }
        let values = [&self.ws_auth, &self.open_to_pending_devices];
        let is_on = |value: &Value| value.as_str() != Some("") && value.as_bool() != Some(false);
        let mut settings = NOT_OFFERED.into_iter().zip(values);
        match settings.find(|(_, value)| value.as_ref().is_some_and(is_on)) {
            Some(((key, reason), _)) => Err(ApiError::validation(format!("{key} {reason}"))),
            None => Ok(()),
        }
    }
}

impl KnownOptions {
    /// The maximum size of a WebSocket frame from a client.
    pub fn frame_max(&self) -> usize {
        match self.ws_max_frame_bytes {
            0 => limits::SOCKET_FRAME_MAX_BYTES,
            bytes => bytes as usize,
        }
    }

    /// The maximum number of queued frames of a WebSocket client.
    pub fn queue(&self) -> usize {
        match self.ws_max_inflight_per_conn {
            0 => limits::SOCKET_QUEUE,
            frames => frames as usize,
        }
    }

    /// Whether a WebSocket has open and close handlers.
    pub fn has_socket_handlers(&self) -> bool {
        self.ws_persistent || self.ws_events
    }

    fn validate_sockets(&self) -> Result<(), InvalidSetting> {
        let invalid = |key, text: String| Err(InvalidSetting::at(key)(ApiError::validation(text)));
        if self.ws_events && self.ws_persistent {
            return invalid(
                "ws_events",
                "ws_events and ws_persistent exclude each other".into(),
            );
        }
        let max = limits::SOCKET_PING_MAX_BYTES;
        for (key, own, other) in [
            ("ws_ping", &self.ws_ping, &self.ws_pong),
            ("ws_pong", &self.ws_pong, &self.ws_ping),
        ] {
            if own
                .as_ref()
                .is_some_and(|text| other.is_none() || !(1..=max).contains(&text.len()))
            {
                return invalid(
                    key,
                    format!("ws_ping and ws_pong must both be set, each to 1 to {max} bytes"),
                );
            }
        }
        Ok(())
    }

    fn validate_args(&self) -> Result<(), ApiError> {
        let bytes: usize = self.args.iter().map(|arg| arg.len() + 1).sum();
        if bytes > limits::ARGS_MAX_BYTES {
            return Err(ApiError::validation(format!(
                "args has {bytes} bytes, the limit is {}",
                limits::ARGS_MAX_BYTES
            )));
        }
        if self.args.iter().any(|arg| arg.contains('\0')) {
            return Err(ApiError::validation("args contains a NUL character"));
        }
        Ok(())
    }

    fn validate_protocols(&self) -> Result<(), ApiError> {
        // The characters of a token in HTTP (RFC 9110, section 5.6.2).
        let is_token_byte = |b: u8| b.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&b);
        let is_name = |name: &String| {
            (1..=limits::SOCKET_PROTOCOL_MAX_BYTES).contains(&name.len())
                && name.bytes().all(is_token_byte)
        };
        let invalid = self.ws_protocols.iter().find(|name| !is_name(name));
        if invalid.is_some() || self.ws_protocols.len() > limits::SOCKET_PROTOCOLS_MAX {
            return Err(ApiError::validation(format!(
                "ws_protocols must be up to {} names such as graphql-transport-ws, without spaces (got {:?})",
                limits::SOCKET_PROTOCOLS_MAX,
                invalid.map_or_else(|| self.ws_protocols.len().to_string(), String::clone)
            )));
        }
        Ok(())
    }

    fn validate_callers(&self) -> Result<(), ApiError> {
        if self.invocable_by.len() > limits::INVOCABLE_BY_MAX {
            return Err(ApiError::validation(format!(
                "invocable_by has {} names, the limit is {}",
                self.invocable_by.len(),
                limits::INVOCABLE_BY_MAX
            )));
        }
        for name in &self.invocable_by {
            FunctionName::parse(name)
                .map_err(|error| ApiError::validation(format!("invocable_by: {error}")))?;
        }
        Ok(())
    }

    fn validate_dlq_topic(&self) -> Result<(), ApiError> {
        match self.dlq_topic.as_deref().map(Topic::parse) {
            Some(Err(error)) => Err(ApiError::validation(format!("dlq_topic: {error}"))),
            Some(Ok(topic)) if topic.is_reserved() => Err(ApiError::validation(
                "dlq_topic: topics that begin with _orama/ are reserved for the platform",
            )),
            _ => Ok(()),
        }
    }
}

/// The error of one setting.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub(crate) struct InvalidSetting {
    /// The setting's key in `function.yaml`.
    pub key: &'static str,
    pub error: ApiError,
}

impl InvalidSetting {
    pub fn at(key: &'static str) -> impl FnOnce(ApiError) -> Self {
        move |error| Self { key, error }
    }
}

/// The inclusive bounds of a number, and its unit with a leading space.
#[derive(Clone, Copy, derive_more::Display)]
#[display("between {_0} and {_1}{_2}")]
pub(crate) struct Range(pub u32, pub u32, pub &'static str);

impl Range {
    pub const ANY: Self = Self(0, u32::MAX, "");
    pub const MEMORY: Self = Self(limits::MEMORY_MIN_MB, limits::MEMORY_MAX_MB, " MB");
    pub const TIMEOUT: Self = Self(
        limits::TIMEOUT_MIN_SECS,
        limits::TIMEOUT_MAX_SECS,
        " seconds",
    );
    pub const RETRIES: Self = Self(0, limits::RETRY_MAX, "");
    pub const RETRY_DELAY: Self = Self(1, limits::RETRY_DELAY_MAX_SECS, " seconds");

    pub fn contains(self, number: u32) -> bool {
        (self.0..=self.1).contains(&number)
    }

    /// Checks a number, if it is set.
    pub fn check(self, field: &str, given: impl Into<Option<u32>>) -> Result<(), ApiError> {
        match given.into().filter(|given| !self.contains(*given)) {
            Some(given) => Err(ApiError::validation(format!(
                "{field} must be {self} (got {given})"
            ))),
            None => Ok(()),
        }
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn not_null<'de, D: Deserializer<'de>>(value: D) -> Result<Option<Vec<String>>, D::Error> {
    Vec::deserialize(value).map(Some)
}
