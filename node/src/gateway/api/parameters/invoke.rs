//! Parameters of invocations, and of WebSockets to functions.

use orama_proto::Namespace;

use super::{API_KEY, NAMESPACE_NAME, TOKEN};
use crate::gateway::routes::value_types::{Flag, Parsed, Text};
use crate::gateway::routes::{Header, Parameters, Query, header, query};

pub(crate) const NAMESPACE: Query<Parsed<Namespace>> = query(
    "namespace",
    NAMESPACE_NAME,
    "The function's namespace, if the request has no credential.",
);
pub(crate) const ASYNC: Query<Flag> = query(
    "async",
    Flag,
    "`1` invokes asynchronously and returns 202. The result is kept for a day at `/v1/invocations/{id}`.",
);
const DELAY: Header = header(
    "Orama-Delay",
    "With `async` and an API key: runs after this duration, such as `30s` or `3d`, at most `366d`.",
);
const AT: Header = header(
    "Orama-At",
    "Instead of `Orama-Delay`: runs at this time, such as `2026-01-31T09:00:00Z`.",
);
const INVOCATION_ID: Header = header(
    "Orama-Invocation-Id",
    "With `async` and an API key: the function accepts this id once. A repeat returns the first invocation.",
);
const KEY: Header = header(
    "Orama-Key",
    "With `async` and an API key: the function's invocations with the same key run one at a time, in order.",
);
const REPEATABLE: Header = header(
    "Idempotency-Key",
    "Any value. Marks the request as safe to run twice, so it is retried if the node that runs it fails.",
);
const CANARY: Header = header(
    "Orama-Canary",
    "During a canary release, `1` selects the canary and `0` the stable version.",
);
pub(crate) const INVOCATION: Parameters = &[
    &NAMESPACE,
    &ASYNC,
    &DELAY,
    &AT,
    &INVOCATION_ID,
    &KEY,
    &REPEATABLE,
    &CANARY,
];
pub(crate) const INVOCATION_IN_NAMESPACE: Parameters = &[
    &ASYNC,
    &DELAY,
    &AT,
    &INVOCATION_ID,
    &KEY,
    &REPEATABLE,
    &CANARY,
];

pub(crate) const PUBSUB_DELIVERY: Query<Text> = query(
    "pubsub_delivery",
    Text,
    "`stamped`: pub/sub messages arrive wrapped in JSON that names the topic.",
);
pub(crate) const SOCKET: Parameters = &[&NAMESPACE, &PUBSUB_DELIVERY, &API_KEY, &TOKEN];
