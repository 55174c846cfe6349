//! `/v1/host-calls`: host functions for the tests of a function, which run on its developer's machine.

use orama_proto::limits::{FILE_CALL_MAX_BYTES, MIB};

use super::{Api, HttpResult};
use crate::gateway::json_body::parse_json;
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

/// The body size limit. It fits the largest argument in base64, plus the other arguments.
const BODY_MAX_BYTES: usize = FILE_CALL_MAX_BYTES / 3 * 4 + MIB;

impl Api {
    pub(super) async fn host_call(&self, mut call: Call) -> HttpResult {
        let namespace = call.namespace()?;
        let (body, _share) = self.counted_body(&mut call, BODY_MAX_BYTES).await?;
        let request = parse_json("host call", &body)?;
        drop(body);
        self.reauthenticate_signer(&call).await?;
        let host = self.platform.host_for_tests();
        let response = Box::pin(host.call(&call.request_id, &namespace, call.principal, request));
        respond::ok(&response.await?)
    }
}
