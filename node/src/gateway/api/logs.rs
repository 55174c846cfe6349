//! Searches and deletes invocation logs.

use std::ops::RangeInclusive;
use std::time::Duration;

use orama_proto::api::{LogsDeleted, LogsResponse};
use orama_proto::http::logged_prefix;
use orama_proto::id::trace_named;
use orama_proto::invocation::{InvocationStatus, first_id_at};
use orama_proto::journal::{HttpFilter, JournalQuery, JournalRange, OriginFilter};
use orama_proto::limits::{LOGS_DEFAULT, LOGS_MAX, LOGS_TEXT_MAX_BYTES};
use orama_proto::quantities::{parse_duration, parse_duration_with_unit};
use orama_proto::{ApiError, FunctionName, Namespace, RequestId, Timestamp};

use super::functions::not_found;
use super::older_clis::replace_unknown_triggers;
use super::{Api, HttpResult};
use crate::gateway::path::{self, FunctionRef};
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

/// The longest request or record id in a query.
const ID_MAX_CHARS: usize = 128;

impl Api {
    pub(super) async fn search_logs(&self, call: &Call) -> HttpResult {
        let query_string = call.request.query_string();
        let mut query = search(query_string, call.namespace()?)?;
        query.function = function(query_string)?;
        let mut page = self.platform.logs().query(query).await?;
        replace_unknown_triggers(&call.request, &mut page.invocations);
        respond::ok(&page)
    }

    pub(super) async fn delete_logs(&self, call: &Call) -> HttpResult {
        let query_string = call.request.query_string();
        let range = JournalRange {
            namespace: call.namespace()?,
            function: function(query_string)?,
            from: id_bound(query_string, "since")?,
            before: id_bound(query_string, "before")?,
        };
        let is_unfiltered =
            range.function.is_none() && range.from.is_none() && range.before.is_none();
        if is_unfiltered && !path::flag(query_string, "all")? {
            return Err(ApiError::validation(
                "say which logs to delete with function, since or before; all=1 deletes all of the namespace",
            ));
        }
        super::audited::name_resource(query_string);
        let (deleted, silent) = self.platform.logs().delete(range).await?;
        respond::ok(&LogsDeleted { deleted, silent })
    }

    pub(super) async fn function_logs(&self, call: &Call) -> HttpResult {
        let namespace = call.namespace()?;
        let name = FunctionRef::without_version(call.capture(0))?;
        let query_string = call.request.query_string();
        let mut query = search(query_string, namespace.clone())?;
        query.function = Some(name.clone());
        let wasm_only = path::flag(query_string, "wasm_only")?;
        let page = self.platform.logs().query(query).await?;
        let mut invocations = page.invocations;
        replace_unknown_triggers(&call.request, &mut invocations);
        // Returns 404 only if there are no records, so that the logs of a deleted function stay readable.
        let is_unknown = || self.platform.meta().versions(&namespace, &name).is_none();
        if invocations.is_empty() && is_unknown() {
            self.await_consistency(call).await?;
            if is_unknown() {
                return Err(not_found(&name, None));
            }
        }
        let logs: Vec<_> = invocations
            .iter()
            .flat_map(|record| record.wasm_logs.iter().rev())
            .cloned()
            .collect();
        let (count, invocations) = if wasm_only {
            (logs.len(), Vec::new())
        } else {
            (invocations.len(), invocations)
        };
        respond::ok(&LogsResponse {
            name: name.into(),
            namespace: namespace.into(),
            count,
            invocations,
            logs,
            silent: page.silent,
            next: page.next,
            since: page.since,
        })
    }
}

fn function(query: &str) -> Result<Option<FunctionName>, ApiError> {
    let name = path::query(query, "function")?;
    name.map(|name| FunctionRef::without_version(&name))
        .transpose()
}

/// Parses all search parameters except `function`.
fn search(query: &str, namespace: Namespace) -> Result<JournalQuery, ApiError> {
    let limit = number(query, "limit")?
        .map_or(Ok(LOGS_DEFAULT), usize::try_from)
        .unwrap_or(LOGS_MAX)
        .clamp(1, LOGS_MAX);
    let mut statuses = Vec::new();
    let mut http = HttpFilter {
        method: path::query(query, "method")?.map(String::from),
        path_prefix: path::query(query, "path")?.map(|path| logged_prefix(&path).to_owned()),
        statuses: Vec::new(),
    };
    let names = path::query(query, "status")?;
    for name in names.iter().flat_map(|names| names.split(',')) {
        match name {
            "success" => statuses.push(InvocationStatus::Success),
            "error" => statuses.push(InvocationStatus::Error),
            "timeout" => statuses.push(InvocationStatus::Timeout),
            "failed" => statuses.extend([InvocationStatus::Error, InvocationStatus::Timeout]),
            _ => http.statuses.push(http_statuses(name)?),
        }
    }
    let text = path::query(query, "text")?.map(std::borrow::Cow::into_owned);
    if let Some(text) = &text
        && !(1..=LOGS_TEXT_MAX_BYTES).contains(&text.len())
    {
        return Err(ApiError::validation(format!(
            "text must have 1 to {LOGS_TEXT_MAX_BYTES} bytes"
        )));
    }
    let trace = path::query(query, "trace")?.map(|id| {
        trace_named(&id).ok_or_else(|| {
            ApiError::validation(
                "trace must be the id of a request or event, a trace id of 32 digits, or a traceparent",
            )
        })
    });
    Ok(JournalQuery {
        limit,
        after: id(query, "after")?.max(id_bound(query, "since")?),
        before: id_bound(query, "before")?,
        request_id: id(query, "request_id")?.map(|id| RequestId::from(id.as_str())),
        trace: trace.transpose()?,
        statuses,
        version: number(query, "version")?,
        text,
        http,
        slower_than: slower_than(query)?,
        origin: OriginFilter {
            node: path::query(query, "node")?.map(String::from),
            user: path::query(query, "user")?.map(String::from),
        },
        ..JournalQuery::new(namespace)
    })
}

/// The duration needs a unit, because a bare number might be meant as seconds or as milliseconds.
fn slower_than(query: &str) -> Result<Option<Duration>, ApiError> {
    let invalid =
        || ApiError::validation("slower_than must be a duration with a unit, such as 500ms or 2s");
    let text = path::query(query, "slower_than")?;
    text.map(|text| parse_duration_with_unit(&text).ok_or_else(invalid))
        .transpose()
}

/// Parses a status such as `404`, or a class such as `5xx`.
fn http_statuses(name: &str) -> Result<RangeInclusive<u16>, ApiError> {
    match ["00", "99"].map(|digits| name.replace("xx", digits).parse::<u16>()) {
        [Ok(first @ 100..600), Ok(last @ 100..600)] => Ok(first..=last),
        _ => Err(ApiError::validation(
            "status must be success, error, timeout, failed, or an HTTP status such as 404 or 5xx",
        )),
    }
}

pub(super) fn number(query: &str, name: &str) -> Result<Option<u64>, ApiError> {
    let invalid = |_| ApiError::validation(format!("{name} must be a whole number"));
    let text = path::query(query, name)?;
    text.map(|text| text.parse().map_err(invalid)).transpose()
}

fn id(query: &str, name: &str) -> Result<Option<String>, ApiError> {
    match path::query(query, name)? {
        Some(text) if text.is_empty() || text.chars().count() > ID_MAX_CHARS => Err(
            ApiError::validation(format!("{name} must have 1 to {ID_MAX_CHARS} characters")),
        ),
        found => Ok(found.map(std::borrow::Cow::into_owned)),
    }
}

/// Converts a time to the lowest record id of that time. Ids sort by time, so a pagination cursor is accepted too.
fn id_bound(query: &str, name: &str) -> Result<Option<String>, ApiError> {
    let Some(text) = path::query(query, name)? else {
        return Ok(None);
    };
    let is_id = uuid::Uuid::parse_str(&text).is_ok_and(|id| id.get_version_num() == 7);
    if is_id && text.len() == 36 {
        return Ok(Some(text.to_lowercase()));
    }
    Ok(Some(first_id_at(time(&text, name)?.0 / 1_000)))
}

/// Parses the parameter `name` as a time, a day or an age.
pub(super) fn time(text: &str, name: &str) -> Result<Timestamp, ApiError> {
    // An age needs a unit, because a bare number might be meant as a Unix timestamp.
    let time = parse_duration(text).filter(|_| text.ends_with(|c: char| c.is_alphabetic()));
    let day = || Timestamp::parse(&format!("{text}T00:00:00Z"));
    let at = Timestamp::parse(text)
        .or_else(day)
        .or_else(|| time.map(Timestamp::ago));
    at.ok_or_else(|| {
        ApiError::validation(format!(
            "{name} must be a time such as 2026-01-31T18:00:00Z, a day such as 2026-01-31, or an age \
             such as 12h"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(query: &str) -> Result<JournalQuery, String> {
        search(query, Namespace::parse("shop").unwrap()).map_err(|error| error.message)
    }

    #[test]
    fn limit_is_clamped_and_invalid_parameters_are_rejected() {
        let limit = |query| parse(query).map(|query| query.limit);
        assert_eq!(limit(""), Ok(50));
        assert_eq!(limit("limit=7"), Ok(7));
        assert_eq!(limit("limit=0"), Ok(1));
        assert_eq!(limit("limit=501"), Ok(500));
        assert_eq!(limit("limit=18446744073709551615"), Ok(500));
        for bad in [
            "limit=",
            "limit=x",
            "limit=-1",
            "limit=1.5",
            "after=",
            "text=",
            "status=bad",
            "version=v1",
            "since=",
            "since=yesterday",
            "before=1700000000",
            "since=12",
            "slower_than=",
            "slower_than=500",
            "slower_than=-1s",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
        assert!(path::flag("wasm_only=1", "wasm_only").unwrap());
        assert!(path::flag("wasm_only=yes", "wasm_only").is_err());
    }

    #[test]
    fn status_of_an_upgrade_can_be_searched() {
        let query = parse("status=101,1xx").unwrap();
        assert_eq!(query.http.statuses, [101..=101, 100..=199]);
        assert!(parse("status=0xx").is_err());
    }

    #[test]
    fn times_are_converted_to_record_id_bounds() {
        let at = |text: &str| {
            id_bound(&format!("since={text}"), "since")
                .unwrap()
                .unwrap()
        };
        let day = first_id_at(1_769_817_600_000);
        assert_eq!(at("2026-01-31"), day);
        assert_eq!(at("2026-01-31T00:00:00Z"), day);
        assert_eq!(at("2026-01-31T01:00:00%2B01:00"), day);
        assert_eq!(at(&day), day);
        let now = Timestamp::now().0 / 1_000;
        let ago = at("2h");
        assert!(ago >= first_id_at(now - 7_200_000) && ago < first_id_at(now - 7_100_000));
    }

    #[test]
    fn search_filters_are_parsed_from_the_query() {
        let query =
            parse("after=a&request_id=r%31&status=failed&version=3&text=order+4711").unwrap();
        assert_eq!(query.after.as_deref(), Some("a"));
        assert_eq!(query.request_id, Some(RequestId::from("r1")));
        assert_eq!(query.text.as_deref(), Some("order 4711"));
        assert_eq!((query.version, query.statuses.len()), (Some(3), 2));
        let id = RequestId::random();
        assert_eq!(parse(&format!("trace={id}")).unwrap().trace, id.trace());
        assert!(parse("trace=r1").is_err());
        let slow = parse("slower_than=1.5s").unwrap();
        assert_eq!(slow.slower_than, Some(Duration::from_millis(1_500)));
    }
}
