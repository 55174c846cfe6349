//! `/v1/host-calls`: host functions for the tests of a function, which run on its developer's machine.

use orama_proto::limits::{FILE_CALL_MAX_BYTES, MIB};

use super::{Api, HttpResult};
use crate::gateway::credential::forbidden;
use crate::gateway::json_body::parse_json;
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

/// The body size limit. It fits the largest argument in base64, plus the other arguments.
const BODY_MAX_BYTES: usize = FILE_CALL_MAX_BYTES / 3 * 4 + MIB;
/// How the names begin of the namespaces that tests create for themselves.
const TEST_NAMESPACES: [&str; 2] = ["unit-test-", "vitest-"];

impl Api {
    pub(super) async fn host_call(&self, mut call: Call) -> HttpResult {
        let namespace = call.namespace()?;
        let (body, _share) = self.counted_body(&mut call, BODY_MAX_BYTES).await?;
        // SDKs before 0.4 send a test's calls to ORAMA_API_URL, which may be production.
        if !TEST_NAMESPACES
            .iter()
            .any(|prefix| namespace.as_str().starts_with(prefix))
        {
            return Err(forbidden(
                "unit tests may not use a deployed namespace: run `orama function init-tests`, and begin each test \
                 with fntest.Start or Test::start",
            ));
        }
        let request = parse_json("host call", &body)?;
        drop(body);
        self.reauthenticate_signer(&call).await?;
        let host = self.platform.host_for_tests();
        let response = Box::pin(host.call(&call.request_id, &namespace, call.principal, request));
        respond::ok(&response.await?)
    }
}
