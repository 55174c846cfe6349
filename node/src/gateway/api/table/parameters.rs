//! Query parameters and headers that the route table refers to.

use crate::gateway::routes::{Parameter, flag, header, integer, query};

pub(super) const INVOKE_PARAMS: &[Parameter] = &[
    query(
        "namespace",
        "The function's namespace, if the request has no credential.",
    ),
    ASYNC,
    DELAY,
    AT,
    INVOCATION_ID,
    KEY,
    REPEATABLE,
    CANARY,
];
pub(super) const INVOKE_IN_PARAMS: &[Parameter] =
    &[ASYNC, DELAY, AT, INVOCATION_ID, KEY, REPEATABLE, CANARY];
const CANARY: Parameter = header(
    "Orama-Canary",
    "During a canary release, `1` selects the canary and `0` the stable version.",
);
const ASYNC: Parameter = flag(
    "async",
    "`1` invokes asynchronously and returns 202. The result is kept for a day at `/v1/invocations/{id}`.",
);
const DELAY: Parameter = header(
    "Orama-Delay",
    "With `async` and an API key: runs after this duration, such as `30s` or `3d`, at most `366d`.",
);
const AT: Parameter = header(
    "Orama-At",
    "Instead of `Orama-Delay`: runs at this time, such as `2026-01-31T09:00:00Z`.",
);
const INVOCATION_ID: Parameter = header(
    "Orama-Invocation-Id",
    "With `async` and an API key: the function accepts this id once. A repeat returns the first invocation.",
);
const KEY: Parameter = header(
    "Orama-Key",
    "With `async` and an API key: the function's invocations with the same key run one at a time, in order.",
);
const REPEATABLE: Parameter = header(
    "Idempotency-Key",
    "Any value. Marks the request as safe to run twice, so it is retried if the node that runs it fails.",
);
const LIMIT: Parameter = integer(
    "limit",
    "Maximum number of invocations, 1 to 500. Default: 50.",
);
const LOGS_AFTER: Parameter = query("after", "Only invocations after the record with this id.");
const SINCE: Parameter = query(
    "since",
    "Only invocations that ended since this time: a timestamp (`2026-01-31T18:00:00Z`) or an age (`12h`).",
);
const BEFORE: Parameter = query(
    "before",
    "Only invocations that ended before this time (same formats as `since`), or the previous page's `next`.",
);
const REQUEST: Parameter = query("request_id", "Only the attempts of one request or event.");
const TRACE: Parameter = query(
    "trace",
    "Only invocations in one trace. Takes a request id, an event id, a trace id, or a `traceparent`.",
);
const STATUS: Parameter = query(
    "status",
    "`success`, `error`, `timeout`, `failed` (errors and timeouts), or an HTTP status such as `404` or `5xx`. Commas separate alternatives.",
);
const METHOD: Parameter = query(
    "method",
    "Only this HTTP method, or this method of an object or a service.",
);
const PATH: Parameter = query(
    "path",
    "Only paths with this prefix. An object's path is `CLASS/ID`, and that of a service's method is its entrypoint.",
);
const VERSION: Parameter = integer("version", "Only this version of a function.");
const TEXT: Parameter = query(
    "text",
    "Only invocations with this text in a log line or in the error.",
);
const LOGS_NODE: Parameter = query(
    "node",
    "Only invocations that ran on the node with this name.",
);
const LOGS_USER: Parameter = query("user", "Only invocations whose caller is this end user.");
const SLOWER_THAN: Parameter = query(
    "slower_than",
    "Only invocations whose total time, including the queue, is at least this, such as `500ms` or `2s`.",
);
pub(super) const LOG_PARAMS: &[Parameter] = &[
    LIMIT,
    LOGS_AFTER,
    SINCE,
    BEFORE,
    REQUEST,
    TRACE,
    STATUS,
    VERSION,
    TEXT,
    METHOD,
    PATH,
    SLOWER_THAN,
    LOGS_NODE,
    LOGS_USER,
    flag(
        "wasm_only",
        "`1` returns only the log lines, without the invocation records.",
    ),
];
const FUNCTION: Parameter = query("function", "Only this function.");
pub(super) const LOG_SEARCH_PARAMS: &[Parameter] = &[
    FUNCTION,
    LIMIT,
    LOGS_AFTER,
    SINCE,
    BEFORE,
    REQUEST,
    TRACE,
    STATUS,
    VERSION,
    TEXT,
    METHOD,
    PATH,
    SLOWER_THAN,
    LOGS_NODE,
    LOGS_USER,
];
pub(super) const URLS: Parameter = flag("urls", "`1` adds the URLs of each function.");
pub(super) const CALLS: Parameter = flag(
    "calls",
    "`1` adds each function's invocation count, failure count and duration over the last day.",
);
pub(super) const SETTINGS: Parameter = flag(
    "settings",
    "`1` returns all settings, including environment variable values and the deployed triggers.",
);
pub(super) const IF_VERSION: Parameter = integer(
    "if_version",
    "Deploys only if this is the latest version (`0`: only if the function does not exist). Otherwise returns 409.",
);
pub(super) const LOG_DELETION_PARAMS: &[Parameter] = &[
    FUNCTION,
    SINCE,
    BEFORE,
    flag(
        "all",
        "`1`, without other parameters, deletes all logs of the namespace.",
    ),
];
pub(super) const NEXT_PAGE: Parameter = query(
    "after",
    "Pagination cursor: `next` from the previous response.",
);
pub(super) const DEAD_LETTER_PARAMS: &[Parameter] = &[
    query(
        "since",
        "Only dead letters that failed since this time: a timestamp (`2026-01-31T18:00:00Z`) or an age (`12h`).",
    ),
    query("until", "Only dead letters that failed before this time."),
    query("error", "Only dead letters whose error contains this text."),
    flag("input", "`1` includes the function's input."),
    integer(
        "limit",
        "Maximum number of dead letters, 1 to 1,000. Default: 100.",
    ),
    NEXT_PAGE,
];
pub(super) const RUN_PARAMS: &[Parameter] = &[
    FUNCTION,
    query(
        "status",
        "`running`, `sleeping`, `completed`, `failed` or `cancelled`.",
    ),
    integer("limit", "Maximum number of runs, 1 to 1,000. Default: 100."),
    NEXT_PAGE,
];
/// Read consistency. Fields in the body take precedence.
pub(super) const CONSISTENCY_PARAMS: &[Parameter] = &[
    query(
        "level",
        "Read consistency: `linearizable`, `weak` or `none`.",
    ),
    query(
        "freshness",
        "With level `none`: the maximum staleness of the result, such as `2s`.",
    ),
    flag(
        "freshness_strict",
        "`1`, with `freshness`: a replica does not serve the read until it has applied the writes that it knows of.",
    ),
];

pub(super) const AFTER: Parameter = query(
    "after",
    "Pagination cursor: the last content id of the previous response.",
);
pub(super) const PUBLIC_FILE_PARAMS: &[Parameter] = &[
    query("type", "The media type of the response."),
    query("until", "When the URL expires, in Unix seconds."),
    query(
        "signature",
        "The signature, which proves that the namespace created this URL.",
    ),
];
pub(super) const LEVEL: Parameter = query(
    "level",
    "Read consistency of the metadata: `linearizable` or `none`.",
);
pub(super) const USED: Parameter = flag("used", "`1` includes when each item was last used.");
pub(super) const FILE_LIST_PARAMS: &[Parameter] = &[
    query(
        "prefix",
        "Only files whose name starts with this text, which may be empty. Sorts the files by name.",
    ),
    integer(
        "limit",
        "With `prefix`: the maximum number of files, 1 to 1,000. Default: 1,000.",
    ),
    query(
        "after",
        "Pagination cursor: the last content id of the previous response, or its `next` with `prefix`.",
    ),
    USED,
];
const MINUTES: Parameter = integer("minutes", "The length of the period, 1 to 60. Default: 60.");
pub(super) const STATS_PARAMS: &[Parameter] = &[FUNCTION, MINUTES];
pub(super) const CLUSTER_STATS_PARAMS: &[Parameter] = &[
    query("namespace", "Only the traffic of this namespace."),
    MINUTES,
];
pub(super) const USAGE_PERIOD: Parameter = query(
    "by",
    "The time that one row covers: `month`, `day` or `hour`. Default: `month`.",
);
pub(super) const USAGE_PARAMS: &[Parameter] = &[
    USAGE_PERIOD,
    query("namespace", "Only namespaces with this name."),
    NEXT_PAGE,
];
pub(super) const BACKUP_KEY: Parameter = header(
    "Orama-Backup-Key",
    "32 bytes in base64, which the client derives from its backup key.",
);

/// For WebSockets, where browsers cannot send headers.
const API_KEY: Parameter = query("api_key", "An API key, instead of a header.");
const TOKEN: Parameter = query("token", "A token, instead of a header; `jwt` is an alias.");
pub(super) const SUBSCRIBE_PARAMS: &[Parameter] = &[
    query("topic", "The topic.").required(),
    query(
        "presence",
        "`true` enables presence: other subscribers see this member.",
    ),
    query("member_id", "With `presence`: the member's id."),
    query(
        "member_meta",
        "With `presence`: JSON metadata that other subscribers see.",
    ),
    API_KEY,
    TOKEN,
];
pub(super) const FUNCTION_SOCKET_PARAMS: &[Parameter] = &[
    query(
        "namespace",
        "The namespace of a public function, if the request has no credential.",
    ),
    query(
        "pubsub_delivery",
        "`stamped`: pub/sub messages arrive wrapped in JSON that names the topic.",
    ),
    API_KEY,
    TOKEN,
];
pub(super) const AUDIT_PARAMS: &[Parameter] = &[
    query("namespace", "Only this namespace."),
    query(
        "action",
        "Only this action, such as `secret.delete`, or its part before the dot.",
    ),
    query(
        "principal",
        "Only this actor: the id or label of an API key, `operator:NAME`, or `operator` for all operators.",
    ),
    query("resource", "Only this resource."),
    query("result", "`success` or `failure`."),
    query("request_id", "Only this request."),
    query(
        "since",
        "Only records since this time: a timestamp (`2026-01-31T18:00:00Z`) or an age (`12h`).",
    ),
    query("until", "Only records before this time."),
    query("before", "Only records with a lower `sequence`."),
    query(
        "after",
        "Only records with a higher `sequence`, oldest first.",
    ),
    integer("limit", "Maximum number of records, 1 to 200. Default: 50."),
];
