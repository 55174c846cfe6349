//! Parameters of queries and headers that lines of the table name.

use super::{Parameter, query};

pub(super) const OF_INVOKE: &[Parameter] = &[
    query("namespace", "The function's, when no credential says it."),
    LATER,
    REPEATABLE,
];
pub(super) const LATER: Parameter = query(
    "async",
    "1 answers 202 at once; the result is kept for a day at `/v1/invocations/{id}`.",
);
pub(super) const REPEATABLE: Parameter = Parameter {
    place: "header",
    name: "Idempotency-Key",
    meaning: "Any text: running the request twice does no harm. It is run again when its node is lost.",
};
const LIMIT: Parameter = query("limit", "Invocations at most, 1 to 500; 50 when absent.");
const LOGS_AFTER: Parameter = query("after", "Only what came after the record of this id.");
const SINCE: Parameter = query(
    "since",
    "Only what ended since then: a time such as `2026-01-31T18:00:00Z`, or how long ago, such as `12h`.",
);
const BEFORE: Parameter = query(
    "before",
    "Only what ended before then: a time as in `since`, or `next` of the page before.",
);
const REQUEST: Parameter = query("request_id", "Only the attempts of one request or event.");
const TRACE: Parameter = query(
    "trace",
    "Only what one request led to: its id, that of an event, a trace id, or a `traceparent`.",
);
const STATUS: Parameter = query(
    "status",
    "`success`, `error`, `timeout`, or `failed` for both.",
);
const VERSION: Parameter = query("version", "Only this version of a function.");
const TEXT: Parameter = query("text", "Only with this text in a log line or in the error.");
pub(super) const OF_LOGS: &[Parameter] = &[
    LIMIT,
    LOGS_AFTER,
    SINCE,
    BEFORE,
    REQUEST,
    TRACE,
    STATUS,
    VERSION,
    TEXT,
    query(
        "wasm_only",
        "1 leaves out the invocations and answers their lines.",
    ),
];
const FUNCTION: Parameter = query("function", "Only this function.");
pub(super) const OF_SEARCH: &[Parameter] = &[
    FUNCTION, LIMIT, LOGS_AFTER, SINCE, BEFORE, REQUEST, TRACE, STATUS, VERSION, TEXT,
];
pub(super) const CALLS: Parameter = query(
    "calls",
    "1 says of each function how often it was called in the last day, how often it failed, and how long it took.",
);
pub(super) const SETTINGS: Parameter = query(
    "settings",
    "1 answers all settings, with the values of environment variables and the triggers that were deployed.",
);
pub(super) const IF_VERSION: Parameter = query(
    "if_version",
    "Deploys only if this version is the newest, or with 0 if there is no such function. Otherwise 409.",
);
pub(super) const OF_DELETION: &[Parameter] = &[
    FUNCTION,
    SINCE,
    BEFORE,
    query(
        "all",
        "1, when there is no other parameter: all of the namespace.",
    ),
];
pub(super) const OF_DEAD_LETTERS: &[Parameter] = &[
    query(
        "since",
        "Only those that failed at this time or later, such as 2026-01-31T09:00:00Z.",
    ),
    query("until", "Only those that failed before this time."),
    query("error", "Only those whose error has this text in it."),
    query("input", "1 answers what the function got, too."),
    query("limit", "How many at most, 1 to 1,000; 100 when absent."),
    query("after", "The next page: `next` of the answer before."),
];
/// How fresh a read must be, unless the body says so.
pub(super) const OF_READS: &[Parameter] = &[
    query("level", "`linearizable`, `weak` or `none`."),
    query(
        "freshness",
        "With level `none`: how old the answer may be, such as `2s`.",
    ),
    query(
        "freshness_strict",
        "1, with `freshness`: a replica that has yet to apply what it has heard of does not answer.",
    ),
];

pub(super) const AFTER: Parameter = query(
    "after",
    "Only files behind this content id: the last one of the answer before.",
);
pub(super) const OF_PUBLIC_FILE: &[Parameter] = &[
    query("type", "The media type of the answer."),
    query("until", "When the address ends, in seconds since 1970."),
    query(
        "signature",
        "Shows that the namespace has made this address.",
    ),
];
pub(super) const USED: Parameter = query("used", "1 says when each was last used.");
pub(super) const BACKUP_KEY: Parameter = Parameter {
    place: "header",
    name: "Orama-Backup-Key",
    meaning: "32 bytes in base64, which the client derives from the key of its backup.",
};

/// Of a WebSocket: browsers cannot send headers with it.
const API_KEY: Parameter = query("api_key", "An API key, instead of a header.");
const TOKEN: Parameter = query("token", "A token, instead of a header; `jwt` is the same.");
pub(super) const OF_SUBSCRIBE: &[Parameter] = &[
    query("topic", "The topic."),
    query("presence", "`true`: others see who is there."),
    query("member_id", "With `presence`: who that is."),
    query("member_meta", "With `presence`: JSON that others see."),
    API_KEY,
    TOKEN,
];
pub(super) const OF_FUNCTION_SOCKET: &[Parameter] = &[
    query(
        "namespace",
        "The namespace of a public function, without a credential.",
    ),
    query(
        "pubsub_delivery",
        "`stamped`: messages of topics come as JSON that names the topic.",
    ),
    API_KEY,
    TOKEN,
];
