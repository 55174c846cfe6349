//! Runs host functions without a guest, for native tests of functions. Under `go test` and `cargo test`, the SDKs
//! forward each host call to a node, which returns the same result that a guest would get. They forward exactly the
//! functions that the `call_natively` of their family names in a string literal.
//!
//! Secrets are excluded, because their values never leave the cluster.

use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use orama_proto::api::host_call::{HostAnswer, HostCall};
use orama_proto::function::{FunctionSpec, FunctionStatus, FunctionVersion};
use orama_proto::invocation::{Lineage, Principal};
use orama_proto::{ApiError, ContentId, FunctionName, Namespace, RequestId, Timestamp};

use super::HostServices;
use crate::events::host::{pubsub, transaction};
use crate::hostfn::CallerContext;
use crate::hostfn::native::{self, NativeCall, NativeResult};
use crate::{auth, cache, database, storage};

/// The function name under which these calls run.
const CALLER: &str = "test";
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The host services that native tests can call.
pub struct HostForTests {
    services: HostServices,
    transactions: database::host::NativeTransactions,
}

impl HostForTests {
    pub fn new(services: &HostServices) -> Self {
        Self {
            services: services.clone(),
            transactions: Default::default(),
        }
    }

    /// Calls a host function in a namespace. Its failure is part of the response.
    ///
    /// # Errors
    /// `VALIDATION_FAILED` when an argument is not valid base64.
    pub async fn call(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        principal: Arc<Principal>,
        call: HostCall,
    ) -> Result<HostAnswer, ApiError> {
        let HostCall {
            function,
            bytes,
            numbers,
        } = call;
        let bytes: Result<Vec<_>, _> = bytes
            .into_iter()
            .map(|text| STANDARD.decode(text).map(Bytes::from))
            .collect();
        let bytes = bytes.map_err(|_| ApiError::validation("bytes must be in base64"))?;
        let context = CallerContext {
            sql_session: None,
            request_id: request_id.clone(),
            function: Arc::new(placeholder_function(namespace)?),
            principal,
            lineage: Lineage::ROOT,
            deadline: Instant::now() + CALL_TIMEOUT,
        };
        let call = NativeCall {
            context: &context,
            function: &function,
            bytes: &bytes,
            numbers: &numbers,
        };
        let response = Box::pin(self.dispatch(call)).await;
        Ok(response.unwrap_or_else(|reason| HostAnswer {
            warning: Some(format!("{function}: {reason}")),
            last_error: Some(reason),
            // Failures return 0, except in `storage_size`, where 0 is a valid size.
            ..native::number(if function == "storage_size" { -1 } else { 0 })
        }))
    }

    async fn dispatch(&self, call: NativeCall<'_>) -> NativeResult {
        if call.is_in(auth::host::FAMILY) {
            auth::host::call_natively(&self.services.end_users, call).await
        } else if call.is_in(cache::host::FAMILY) {
            cache::host::call_natively(&*self.services.cache, call).await
        } else if call.is_in(database::host::FAMILY) {
            database::host::call_natively(&*self.services.sql, &self.transactions, call).await
        } else if call.is_in(storage::host::FAMILY) {
            storage::host::call_natively(&self.services.files, call).await
        } else if call.is_in(pubsub::FAMILY) {
            pubsub::call_natively(&self.services.events, call).await
        } else if call.is_in(transaction::FAMILY) {
            transaction::call_natively(&self.services.events, call).await
        } else {
            Err(native::not_offered())
        }
    }
}

/// A placeholder function, on whose behalf the services are called.
fn placeholder_function(namespace: &Namespace) -> Result<FunctionVersion, ApiError> {
    Ok(FunctionVersion {
        function_id: String::new(),
        namespace: namespace.clone(),
        name: FunctionName::parse(CALLER)?,
        version: 0,
        wasm_cid: ContentId::of(b""),
        wasm_bytes: 0,
        spec: FunctionSpec::default(),
        status: FunctionStatus::Active,
        created_at: Timestamp(0),
        updated_at: Timestamp(0),
        created_by: String::new(),
        rolled_back_from: None,
    })
}
