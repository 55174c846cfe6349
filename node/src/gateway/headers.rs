//! The headers that clients of the platform use.

use actix_web::http::header::{HeaderName, HeaderValue};

/// Defines names of headers. With `exposed`, it also defines the lists that let other origins read them.
macro_rules! headers {
    (exposed $($(#[$meta:meta])* $name:ident = $text:literal,)*) => {
        headers! { $($(#[$meta])* $name = $text,)* }
        /// The platform's response headers.
        pub(super) const EXPOSE_PLATFORM: HeaderValue =
            HeaderValue::from_static(concat!("x-request-id" $(, ", ", $text)*));
        /// The platform's response headers, and all headers that a function sets.
        pub(super) const EXPOSE_ALL: HeaderValue =
            HeaderValue::from_static(concat!("x-request-id" $(, ", ", $text)*, ", *"));
    };
    ($($(#[$meta:meta])* $name:ident = $text:literal,)*) => {
        $($(#[$meta])* pub(super) const $name: HeaderName = HeaderName::from_static($text);)*
    };
}

headers! {
    /// How the body is compressed.
    CONTENT_ENCODING = "content-encoding",
    /// An API key or token after its scheme.
    AUTHORIZATION = "authorization",
    /// An API key.
    X_API_KEY = "x-api-key",
    /// The requested part of a file.
    RANGE = "range",
    /// The version of the file that a range is meant for.
    IF_RANGE = "if-range",
    /// The key with which a node encrypts the keys in a backup.
    ORAMA_BACKUP_KEY = "orama-backup-key",
    /// The version of an exported database, which changes with every write.
    ORAMA_DATABASE_VERSION = "orama-database-version",
    /// Says that the request may safely run twice.
    IDEMPOTENCY_KEY = "idempotency-key",
    /// The options of an asynchronous invocation.
    ORAMA_DELAY = "orama-delay",
    ORAMA_AT = "orama-at",
    ORAMA_INVOCATION_ID = "orama-invocation-id",
    ORAMA_KEY = "orama-key",
    /// Lets a tester pick the canary or the stable version.
    ORAMA_CANARY = "orama-canary",
    /// In a response, the platform's request id. In a request, the client's own id, which is only logged.
    X_REQUEST_ID = "x-request-id",
    /// The trace that the request belongs to (W3C Trace Context).
    TRACEPARENT = "traceparent",
}

headers! {
    exposed
    /// The duration of an invocation.
    X_DURATION_MS = "x-duration-ms",
    /// The name of the node that ran the function.
    X_ORAMA_NODE = "x-orama-node",
    /// Seconds until a rejected request should be retried.
    RETRY_AFTER = "retry-after",
    /// The part of a file in the response.
    CONTENT_RANGE = "content-range",
    /// The name of a file.
    CONTENT_DISPOSITION = "content-disposition",
    /// The content id of a file.
    ETAG = "etag",
    /// The methods that a path supports.
    ALLOW = "allow",
}
