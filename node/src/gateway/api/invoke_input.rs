//! Reads the body of an invocation, and decides which version gets it.

use std::sync::Arc;

use bytes::Bytes;
use orama_proto::function::FunctionVersion;
use orama_proto::{ApiError, ErrorCode, Namespace};

use super::{Api, canary};
use crate::gateway::batching::yield_to_ready_tasks;
use crate::gateway::body;
use crate::gateway::pipeline::Call;
use crate::gateway::upload::{self, Held};

/// What each stage of a request has learned about the version that will run. A later stage overrides an earlier one.
pub(super) struct Versions<'a> {
    /// From local metadata, when the request arrived. It may be a canary.
    resolved: Option<&'a FunctionVersion>,
    /// From the access check, which may have only now learned of the function. A canary is admitted by the rules of the
    /// stable version.
    pub(super) admitted: Option<Arc<FunctionVersion>>,
    /// From reading the body: the version that must run, whichever is stable by then.
    pub(super) pinned: Option<Arc<FunctionVersion>>,
}

impl<'a> Versions<'a> {
    pub(super) fn new(resolved: Option<&'a FunctionVersion>) -> Self {
        Self {
            resolved,
            admitted: None,
            pinned: None,
        }
    }

    pub(super) fn running(&self) -> Option<&FunctionVersion> {
        self.pinned
            .as_deref()
            .or(self.admitted.as_deref())
            .or(self.resolved)
    }
}

impl Api {
    /// Buffers the body or begins to stream it, and pins the version if that is necessary.
    pub(super) async fn read_input(
        &self,
        call: &mut Call,
        namespace: &Namespace,
        versions: &mut Versions<'_>,
        may_stream: bool,
    ) -> Result<(Bytes, Held), ApiError> {
        let bodies = self.platform.bodies().for_namespace(namespace);
        // Yields so that actix can buffer the body. A small body can then be read without starting a timer.
        yield_to_ready_tasks().await;
        let streaming_version = self
            .streaming_version(call, versions)
            .filter(|_| may_stream);
        let (input, held) = if streaming_version.is_some() {
            let may_queue = self.platform.invoker().is_busy();
            let begin = upload::begin(call, self.streamed_body_max_bytes, &bodies, may_queue);
            Box::pin(begin).await?
        } else {
            let read = call.read_counted(self.body_max_bytes, bodies).await;
            let (input, share) = read.map_err(|error| self.name_body_settings(error))?;
            (input, Held::Memory(share))
        };
        versions.pinned = match held {
            // A version that is deployed meanwhile might not be able to read a stream.
            Held::Upload(_) => streaming_version,
            // The canary may have been aborted during the upload.
            Held::Memory(_) => self.running_canary(versions),
        };
        Ok((input, held))
    }

    fn running_canary(&self, versions: &Versions<'_>) -> Option<Arc<FunctionVersion>> {
        let chosen = versions.resolved.filter(|it| it.is_canary())?;
        canary::still_running(&self.platform, chosen)
    }

    /// The version that runs, if it has `stream_request: true` and the body may be large.
    fn streaming_version(
        &self,
        call: &Call,
        versions: &Versions<'_>,
    ) -> Option<Arc<FunctionVersion>> {
        let admitted = versions.admitted.as_ref()?;
        if body::expected(call.request.headers(), usize::MAX) <= upload::BUFFERED_MAX_BYTES {
            return None;
        }
        let version = self
            .running_canary(versions)
            .unwrap_or_else(|| Arc::clone(admitted));
        version.spec.options.stream_request.then_some(version)
    }

    /// Adds to the 413 of a buffered body how the limit is raised.
    fn name_body_settings(&self, mut error: ApiError) -> ApiError {
        if error.code != ErrorCode::PayloadTooLarge {
            return error;
        }
        error.message += "; the node's --body-max-bytes sets it";
        if self.streamed_body_max_bytes > self.body_max_bytes {
            error.message += &format!(
                ", and a synchronous invocation of a function with `stream_request: true` may have {}",
                body::size(self.streamed_body_max_bytes)
            );
        }
        error
    }
}
