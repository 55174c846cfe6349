//! Runs a cron schedule on demand: through the API, and through Wrangler's test URLs under `orama dev`.

use actix_web::HttpRequest;
use actix_web::http::header::{CACHE_CONTROL, HeaderValue, ORIGIN};
use actix_web::http::{Method, StatusCode};
use orama_actors::events::Tick;
use orama_actors::reports::audit::AuditScope;
use orama_proto::invocation::InvocationStatus;
use orama_proto::journal::JournalQuery;
use orama_proto::{ApiError, FunctionName, Namespace, RequestId, Scope, Timestamp};
use serde_json::json;

use super::parameters::FUNCTION;
use super::{Api, HttpResult};
use crate::gateway::credential::forbidden;
use crate::gateway::pipeline::{Call, host};
use crate::gateway::respond;
use crate::gateway::routes::value_types::{Integer, Text};
use crate::gateway::routes::{Query, query};

/// The path of `wrangler dev --test-scheduled`.
const OLD_TEST_PATH: &str = "/__scheduled";
const TEST_PATHS: [&str; 3] = [
    "/cdn-cgi/handler/scheduled",
    "/cdn-cgi/local/scheduled",
    OLD_TEST_PATH,
];
const FORMAT: Query<Text> = query("format", Text, "`json` returns the outcome as JSON.");
const CRON: Query<Text> = query("cron", Text, "The schedule that the function sees.");
const TIME: Query<Integer> = query("time", Integer, "The scheduled time, in Unix milliseconds.");

impl Api {
    pub(super) async fn run_trigger(&self, call: &Call) -> HttpResult {
        let namespace = call.namespace()?;
        let function = self.existing_function(call).await?;
        let triggers = self.platform.events().triggers();
        let tick = Tick {
            cron: triggers.schedule(&namespace, &function, call.capture(1))?,
            function: function.clone(),
            at: Timestamp::now(),
        };
        AuditScope::describe(|record| {
            record.resource = function.to_string();
            record.detail("trigger", call.capture(1));
            record.detail("source", &tick.cron);
        });
        let mut run = triggers.run(&call.request_id, &namespace, tick).await?;
        if call.principal.has_scope(Scope::Read) {
            let query = JournalQuery {
                function: Some(function),
                request_id: Some(call.request_id.clone()),
                ..JournalQuery::new(namespace)
            };
            // The function has run, so its outcome is returned even if the log cannot be read.
            let page = self.platform.logs().query(query).await.ok();
            let records = page.into_iter().flat_map(|page| page.invocations);
            // Later records are calls that the function made to itself.
            run.invocation = records.min_by_key(|record| record.started_at);
        }
        respond::ok(&run)
    }

    /// Whether this is a development node, and the request is for one of Wrangler's test URLs.
    pub(super) fn is_scheduled_url(&self, request: &HttpRequest) -> bool {
        self.dev_namespace.is_some()
            && TEST_PATHS.contains(&request.path())
            && request.method() != Method::OPTIONS
    }

    /// Takes Wrangler's parameters and returns its responses. They omit the error and the log, because the request has
    /// no credential.
    pub(super) async fn serve_scheduled_url(
        &self,
        request: &HttpRequest,
        host_namespace: Option<Namespace>,
        request_id: &RequestId,
    ) -> HttpResult {
        if !is_from_developer(request) {
            return Err(forbidden(
                "this URL works only on localhost, and not from other websites or machines",
            ));
        }
        let namespace = host_namespace
            .or_else(|| self.dev_namespace.clone())
            .ok_or_else(|| ApiError::not_found("no such endpoint"))?;
        self.platform.quotas().check_suspended(namespace.as_str())?;
        if self.platform.meta().is_offline(namespace.as_str()) {
            return Err(forbidden("the namespace is offline after a restore"));
        }
        let query = request.query_string();
        let is_json = FORMAT.read(query)?.as_deref() == Some("json");
        let tick = self.requested_tick(&namespace, query)?;
        let triggers = self.platform.events().triggers();
        let run = triggers.run(request_id, &namespace, tick).await?;
        let (status, outcome) = match run.status {
            InvocationStatus::Success => (StatusCode::OK, "ok"),
            InvocationStatus::Error | InvocationStatus::Timeout => {
                (StatusCode::INTERNAL_SERVER_ERROR, "exception")
            }
        };
        let text = |text: &'static str| respond::bytes("text/plain; charset=utf-8", text.into());
        let mut response = if is_json {
            respond::ok(&json!({"outcome": outcome}))?
        } else if request.path() == OLD_TEST_PATH && status.is_success() {
            text("Ran scheduled event")
        } else {
            text(outcome)
        };
        *response.status_mut() = status;
        let no_store = HeaderValue::from_static("no-store");
        response.headers_mut().insert(CACHE_CONTROL, no_store);
        Ok(response)
    }

    fn requested_tick(&self, namespace: &Namespace, query: &str) -> Result<Tick, ApiError> {
        let schedules = self.platform.events().triggers().schedules(namespace);
        let mut functions = Vec::from_iter(schedules.iter().map(|(function, _)| function.clone()));
        if functions.is_empty() {
            functions.extend(self.platform.meta().site(namespace));
        }
        if let Some(name) = FUNCTION.read(query)? {
            functions.retain(|function| *function == name);
        }
        let function = sole_function(functions)?;
        let own = Vec::from_iter(schedules.iter().filter(|(name, _)| *name == function));
        let cron = match (CRON.read(query)?, own.as_slice()) {
            (Some(cron), _) => cron,
            (None, [(_, cron)]) => cron.clone(),
            (None, _) => String::new(),
        };
        let millis = TIME.read(query)?;
        let at = millis.map_or_else(Timestamp::now, |ms| Timestamp(ms.saturating_mul(1_000)));
        Ok(Tick { function, cron, at })
    }
}

fn sole_function(mut functions: Vec<FunctionName>) -> Result<FunctionName, ApiError> {
    functions.sort_by(|a, b| a.as_str().cmp(b.as_str()));
    functions.dedup();
    match functions.as_slice() {
        [function] => Ok(function.clone()),
        [] => Err(ApiError::not_found(
            "found no function with a cron schedule",
        )),
        several => {
            let names = Vec::from_iter(several.iter().map(FunctionName::as_str)).join(", ");
            Err(ApiError::validation(format!(
                "several functions have a cron schedule; choose one with the parameter `function`: {names}"
            )))
        }
    }
}

/// Rejects other machines, and requests that another website makes through the developer's browser. `Sec-Fetch-Site`
/// reveals images and links, which send no `Origin`. Over HTTP, browsers send it only to local hosts, so even a site's
/// custom domain is rejected. That also prevents DNS rebinding.
fn is_from_developer(request: &HttpRequest) -> bool {
    let headers = request.headers();
    let peer = request.peer_addr();
    let is_this_machine = peer.is_some_and(|peer| peer.ip().to_canonical().is_loopback());
    let is_origin_allowed = |origin: &HeaderValue| {
        let parts = origin.to_str().ok().and_then(|text| text.split_once("://"));
        parts.is_some_and(|(_, host)| is_local(host))
    };
    let is_caller_allowed = match headers.get(ORIGIN) {
        Some(origin) => is_origin_allowed(origin),
        None => headers
            .get("sec-fetch-site")
            .is_none_or(|site| site != "cross-site"),
    };
    is_this_machine && is_local(host(request)) && is_caller_allowed
}

/// Whether a host, which may have a port, always means this machine.
fn is_local(host: &str) -> bool {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.parse::<u16>().is_ok() => name,
        _ => host,
    };
    matches!(name, "localhost" | "127.0.0.1" | "[::1]") || name.ends_with(".localhost")
}

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;

    use super::*;

    const LOOPBACK: &str = "127.0.0.1:1";

    fn allows(peer: &str, host: &str, header: (&str, &str)) -> bool {
        let request = TestRequest::get()
            .peer_addr(peer.parse().unwrap())
            .insert_header(("host", host));
        is_from_developer(&request.insert_header(header).to_http_request())
    }

    #[test]
    fn only_local_hosts_and_clients_are_served() {
        let typed = ("sec-fetch-site", "none");
        for host in ["localhost", "127.0.0.1:6001", "[::1]:6001", "a.localhost:1"] {
            assert!(allows(LOOPBACK, host, typed), "{host}");
        }
        for host in [
            "",
            "other.example:6001",
            "localhost.example",
            "notlocalhost",
        ] {
            assert!(!allows(LOOPBACK, host, typed), "{host}");
        }
        assert!(allows("[::ffff:127.0.0.1]:1", "localhost", typed));
        assert!(!allows("192.0.2.1:1", "localhost", typed));
    }

    #[test]
    fn other_websites_are_rejected() {
        for (header, is_allowed) in [
            (("origin", "http://localhost:5173"), true),
            (("origin", "https://other.example"), false),
            (("origin", "null"), false),
            (("sec-fetch-site", "same-origin"), true),
            (("sec-fetch-site", "cross-site"), false),
        ] {
            let result = allows(LOOPBACK, "localhost", header);
            assert_eq!(result, is_allowed, "{header:?}");
        }
    }
}
