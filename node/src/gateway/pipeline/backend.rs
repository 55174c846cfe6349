//! What the pipeline needs of the node.

use std::sync::Arc;

use actix_web::HttpRequest;
use actix_web::http::Method;
use orama_actors::instrumentation::metering::Metering;
use orama_actors::instrumentation::telemetry::Span;
use orama_proto::function::FunctionVersion;
use orama_proto::invocation::Principal;
use orama_proto::{ApiError, ErrorCode, Namespace, RequestId};

use super::Call;
use crate::gateway::client_address::ClientAddress;
use crate::gateway::path::FunctionRef;
use crate::gateway::respond::HttpResult;
use crate::gateway::routes::Route;

/// Handles requests that the pipeline has authorized.
pub(crate) trait Backend: 'static {
    /// Checks a credential with local data, without waiting.
    fn authenticate(&self, credential: &str) -> Result<Principal, ApiError>;
    /// Checks a rejected credential again, after confirming that local metadata is current. This also accepts tokens of
    /// the namespace's OIDC providers.
    async fn authenticate_confirmed(
        &self,
        credential: &str,
        _namespace: Option<&Namespace>,
    ) -> Result<Principal, ApiError> {
        self.authenticate(credential)
    }
    /// The namespace that a custom domain points at.
    fn domain(&self, _name: &str) -> Option<Namespace> {
        None
    }
    /// Looks up a function, or the namespace's site function if no name is given. `None` unless it is public.
    fn public_function(
        &self,
        _: &Namespace,
        _: Option<FunctionRef>,
    ) -> Option<Arc<FunctionVersion>> {
        None
    }
    /// Records that the route's policy rejected a request.
    fn rejected(&self, _: &HttpRequest, _: &Route, _: ClientAddress, _: &RequestId, _: ErrorCode) {}
    /// Where requests and their bytes are counted.
    fn metering(&self) -> Option<&Metering> {
        None
    }
    /// Whether the current connection should be closed, so that its client reconnects to a less busy node.
    fn sheds_connection(&self) -> bool {
        false
    }
    /// Starts the span of a request, if it is sampled.
    fn trace(&self, _request_id: &mut RequestId, _method: &Method) -> Span {
        Span::default()
    }
    /// The text at `/` of a host without a site.
    fn welcome(&self) -> Option<&'static str> {
        None
    }
    /// Whether the request is for a URL that only `orama dev` has. Such URLs are not in the route table.
    fn is_test_url(&self, _request: &HttpRequest) -> bool {
        false
    }
    /// Serves such a URL, with the namespace that the host name selects.
    async fn serve_test_url(
        &self,
        _: &HttpRequest,
        _: Option<Namespace>,
        _: &RequestId,
    ) -> HttpResult {
        Err(ApiError::not_found("no such endpoint"))
    }
    async fn call(&self, call: Call) -> HttpResult;
}
