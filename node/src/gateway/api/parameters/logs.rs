//! Parameters of the routes that search and delete invocation logs.

use std::ops::RangeInclusive;
use std::time::Duration;

use orama_proto::ApiError;
use orama_proto::id::trace_named;
use orama_proto::invocation::{InvocationStatus, first_id_at};
use orama_proto::limits::{LOGS_DEFAULT, LOGS_MAX, LOGS_TEXT_MAX_BYTES};
use orama_proto::quantities::parse_duration_with_unit;

use super::FUNCTION;
use crate::gateway::routes::value_types::{Flag, Integer, Label, PageSize, Parsed, Text, time};
use crate::gateway::routes::{Parameters, Query, query};

/// The longest request or record id in a query.
const ID_MAX_CHARS: usize = 128;

pub(crate) const LIMIT: Query<PageSize> = query(
    "limit",
    PageSize {
        default: LOGS_DEFAULT,
        max: LOGS_MAX,
    },
    "The maximum number of invocations.",
);
pub(crate) const AFTER: Query<Parsed<String>> = query(
    "after",
    Parsed(id),
    "Only invocations after the record with this id.",
);
pub(crate) const SINCE: Query<Parsed<String>> = query(
    "since",
    Parsed(id_bound),
    "Only invocations that ended since this time: a timestamp (`2026-01-31T18:00:00Z`) or an age (`12h`).",
);
pub(crate) const BEFORE: Query<Parsed<String>> = query(
    "before",
    Parsed(id_bound),
    "Only invocations that ended before this time (same formats as `since`), or the previous page's `next`.",
);
pub(crate) const REQUEST_ID: Query<Parsed<String>> = query(
    "request_id",
    Parsed(id),
    "Only the attempts of one request or event.",
);
pub(crate) const TRACE: Query<Parsed<u64>> = query(
    "trace",
    Parsed(trace),
    "Only invocations in one trace. Takes a request id, an event id, a trace id, or a `traceparent`.",
);
pub(crate) const STATUS: Query<Parsed<Statuses>> = query(
    "status",
    Parsed(statuses),
    "`success`, `error`, `timeout`, `failed` (errors and timeouts), or an HTTP status such as `404` or `5xx`. Commas separate alternatives.",
);
pub(crate) const VERSION: Query<Integer> =
    query("version", Integer, "Only this version of a function.");
pub(crate) const TEXT: Query<Parsed<String>> = query(
    "text",
    Parsed(search_text),
    "Only invocations with this text in a log line or in the error, or with this request ID.",
);
pub(crate) const METHOD: Query<Text> = query(
    "method",
    Text,
    "Only this HTTP method, or this method of an object or a service.",
);
pub(crate) const PATH: Query<Text> = query(
    "path",
    Text,
    "Only paths with this prefix. An object's path is `CLASS/ID`, and that of a service's method is its entrypoint.",
);
pub(crate) const SLOWER_THAN: Query<Parsed<Duration>> = query(
    "slower_than",
    Parsed(duration),
    "Only invocations whose total time, including the queue, is at least this, such as `500ms` or `2s`.",
);
pub(crate) const NODE: Query<Text> = query(
    "node",
    Text,
    "Only invocations that ran on the node with this name.",
);
pub(crate) const USER: Query<Text> = query(
    "user",
    Text,
    "Only invocations whose caller is this end user.",
);
pub(crate) const WASM_ONLY: Query<Flag> = query(
    "wasm_only",
    Flag,
    "`1` returns only the log lines, without the invocation records.",
);
pub(crate) const ALL: Query<Flag> = query(
    "all",
    Flag,
    "`1`, without other parameters, deletes all logs of the namespace.",
);

pub(crate) const OF_FUNCTION: Parameters = &[
    &LIMIT,
    &AFTER,
    &SINCE,
    &BEFORE,
    &REQUEST_ID,
    &TRACE,
    &STATUS,
    &VERSION,
    &TEXT,
    &METHOD,
    &PATH,
    &SLOWER_THAN,
    &NODE,
    &USER,
    &WASM_ONLY,
];
pub(crate) const SEARCH: Parameters = &[
    &FUNCTION,
    &LIMIT,
    &AFTER,
    &SINCE,
    &BEFORE,
    &REQUEST_ID,
    &TRACE,
    &STATUS,
    &VERSION,
    &TEXT,
    &METHOD,
    &PATH,
    &SLOWER_THAN,
    &NODE,
    &USER,
];
pub(crate) const DELETION: Parameters = &[&FUNCTION, &SINCE, &BEFORE, &ALL];

/// The alternatives of the parameter `status`.
#[derive(Debug, Default)]
pub(crate) struct Statuses {
    pub(crate) invocation: Vec<InvocationStatus>,
    pub(crate) http: Vec<RangeInclusive<u16>>,
}

fn statuses(label: &Label, names: &str) -> Result<Statuses, ApiError> {
    let mut invocation = Vec::new();
    let mut http = Vec::new();
    for name in names.split(',') {
        match name {
            "success" => invocation.push(InvocationStatus::Success),
            "error" => invocation.push(InvocationStatus::Error),
            "timeout" => invocation.push(InvocationStatus::Timeout),
            "failed" => invocation.extend([InvocationStatus::Error, InvocationStatus::Timeout]),
            _ => http.push(http_statuses(label, name)?),
        }
    }
    Ok(Statuses { invocation, http })
}

/// Parses a status such as `404`, or a class such as `5xx`.
fn http_statuses(label: &Label, name: &str) -> Result<RangeInclusive<u16>, ApiError> {
    match ["00", "99"].map(|digits| name.replace("xx", digits).parse::<u16>()) {
        [Ok(first @ 100..600), Ok(last @ 100..600)] => Ok(first..=last),
        _ => {
            Err(label
                .must_be("success, error, timeout, failed, or an HTTP status such as 404 or 5xx"))
        }
    }
}

fn search_text(label: &Label, text: &str) -> Result<String, ApiError> {
    if (1..=LOGS_TEXT_MAX_BYTES).contains(&text.len()) {
        Ok(text.into())
    } else {
        Err(ApiError::validation(format!(
            "{} must have 1 to {LOGS_TEXT_MAX_BYTES} bytes",
            label.name
        )))
    }
}

fn trace(label: &Label, text: &str) -> Result<u64, ApiError> {
    trace_named(text).ok_or_else(|| {
        label.must_be("the id of a request or event, a trace id of 32 digits, or a traceparent")
    })
}

/// The duration needs a unit, because a bare number might be meant as seconds or as milliseconds.
fn duration(label: &Label, text: &str) -> Result<Duration, ApiError> {
    parse_duration_with_unit(text)
        .ok_or_else(|| label.must_be("a duration with a unit, such as 500ms or 2s"))
}

fn id(label: &Label, text: &str) -> Result<String, ApiError> {
    if (1..=ID_MAX_CHARS).contains(&text.chars().count()) {
        Ok(text.into())
    } else {
        Err(ApiError::validation(format!(
            "{} must have 1 to {ID_MAX_CHARS} characters",
            label.name
        )))
    }
}

/// Converts a time to the lowest record id of that time. Ids sort by time, so a pagination cursor is accepted too.
fn id_bound(label: &Label, text: &str) -> Result<String, ApiError> {
    let is_id = uuid::Uuid::parse_str(text).is_ok_and(|id| id.get_version_num() == 7);
    if is_id && text.len() == 36 {
        return Ok(text.to_lowercase());
    }
    Ok(first_id_at(time(label, text)?.0 / 1_000))
}
