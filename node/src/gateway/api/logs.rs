//! Searches and deletes invocation logs.

use orama_proto::api::{LogsDeleted, LogsResponse};
use orama_proto::http::logged_prefix;
use orama_proto::journal::{HttpFilter, JournalQuery, JournalRange, OriginFilter};
use orama_proto::{ApiError, Namespace, RequestId};

use super::functions::not_found;
use super::parameters::FUNCTION;
use super::parameters::logs::{
    AFTER, ALL, BEFORE, LIMIT, METHOD, NODE, PATH, REQUEST_ID, SINCE, SLOWER_THAN, STATUS, TEXT,
    TRACE, USER, VERSION, WASM_ONLY,
};
use super::{Api, HttpResult};
use crate::gateway::path::FunctionRef;
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

impl Api {
    pub(super) async fn search_logs(&self, call: &Call) -> HttpResult {
        let mut query = search(call.request.query_string(), call.namespace()?)?;
        query.function = call.get(&FUNCTION)?;
        let page = self.platform.logs().query(query).await?;
        respond::ok(&page)
    }

    pub(super) async fn delete_logs(&self, call: &Call) -> HttpResult {
        let range = JournalRange {
            namespace: call.namespace()?,
            function: call.get(&FUNCTION)?,
            from: call.get(&SINCE)?,
            before: call.get(&BEFORE)?,
        };
        let is_unfiltered =
            range.function.is_none() && range.from.is_none() && range.before.is_none();
        if is_unfiltered && !call.get(&ALL)? {
            return Err(ApiError::validation(
                "say which logs to delete with function, since or before; all=1 deletes all of the namespace",
            ));
        }
        super::audited::name_resource(call.request.query_string());
        let (deleted, silent) = self.platform.logs().delete(range).await?;
        respond::ok(&LogsDeleted { deleted, silent })
    }

    pub(super) async fn function_logs(&self, call: &Call) -> HttpResult {
        let namespace = call.namespace()?;
        let name = FunctionRef::without_version(call.capture(0))?;
        let mut query = search(call.request.query_string(), namespace.clone())?;
        query.function = Some(name.clone());
        let wasm_only = call.get(&WASM_ONLY)?;
        let page = self.platform.logs().query(query).await?;
        let invocations = page.invocations;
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

/// Parses all search parameters except `function`.
fn search(query: &str, namespace: Namespace) -> Result<JournalQuery, ApiError> {
    let statuses = STATUS.read(query)?.unwrap_or_default();
    Ok(JournalQuery {
        limit: LIMIT.read(query)?,
        after: AFTER.read(query)?.max(SINCE.read(query)?),
        before: BEFORE.read(query)?,
        request_id: REQUEST_ID
            .read(query)?
            .map(|id| RequestId::from(id.as_str())),
        trace: TRACE.read(query)?,
        statuses: statuses.invocation,
        version: VERSION.read(query)?,
        text: TEXT.read(query)?,
        http: HttpFilter {
            method: METHOD.read(query)?,
            path_prefix: PATH
                .read(query)?
                .map(|path| logged_prefix(&path).to_owned()),
            statuses: statuses.http,
        },
        slower_than: SLOWER_THAN.read(query)?,
        origin: OriginFilter {
            node: NODE.read(query)?,
            user: USER.read(query)?,
        },
        ..JournalQuery::new(namespace)
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use orama_proto::Timestamp;
    use orama_proto::invocation::first_id_at;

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
    }

    #[test]
    fn status_of_an_upgrade_can_be_searched() {
        let query = parse("status=101,1xx").unwrap();
        assert_eq!(query.http.statuses, [101..=101, 100..=199]);
        assert!(parse("status=0xx").is_err());
    }

    #[test]
    fn times_are_converted_to_record_id_bounds() {
        let at = |text: &str| SINCE.read(&format!("since={text}")).unwrap().unwrap();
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
