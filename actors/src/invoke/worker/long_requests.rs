//! Decides which invocations may last longer than their function's timeout. `runtime/time_limit.rs` has their limits.

use std::sync::Arc;
use std::time::Duration;

use orama_cluster::MetaStore;
use orama_proto::function::FunctionVersion;
use orama_proto::invocation_kind::Timeout;
use prometheus::Registry;

use super::invoke::Invoker;
use super::request::Request;
use crate::admission::quotas::Quotas;
use crate::runtime::{HttpExchange, LongRequests};

/// The node's rules for long requests. A deploy does not end those of the replaced version, but closes their sockets.
pub(crate) fn long_request_rules(
    max_duration: Duration,

    meta: MetaStore,
    quotas: Quotas,
    registry: &Registry,
) -> Result<Arc<LongRequests>, prometheus::Error> {
    let current_version = move |function: &FunctionVersion| {
        let namespace = &function.namespace;
        quotas.check_suspended(namespace.as_str()).ok()?;
        let (stable, canary) = meta.resolve_with_canary(namespace, &function.name, None);
        let own_canary = canary.filter(|canary| canary.version == function.version);
        Some(own_canary.or(stable)?.version)
    };
    LongRequests::new(max_duration, current_version, registry)
}

impl Invoker {
    /// The rules under which the request may pass its timeout, if it may.
    pub(super) fn long_requests_for(&self, request: &Request) -> Option<&Arc<LongRequests>> {
        let options = &request.function.spec.options;
        let http = request.http_request.as_deref();
        let has_streamed_body = || http.and_then(HttpExchange::body_progress).is_some();
        let is_long = options.long_requests || (options.stream_request && has_streamed_body());
        let is_upgrade = http.is_some_and(HttpExchange::is_upgrade);
        match request.kind.timeout() {
            Timeout::Request => (is_upgrade || is_long).then_some(&self.long_requests),
            Timeout::Run | Timeout::Step | Timeout::Event | Timeout::Turn => None,
        }
    }

    /// The longest wall time of one attempt of the request.
    pub(super) fn max_run_time(&self, request: &Request) -> Duration {
        let timeout = Duration::from_secs(u64::from(request.function.spec.timeout_seconds));
        let rules = self.long_requests_for(request);
        rules.map_or(timeout, |rules| rules.max_duration(timeout))
    }
}
