//! Reads the bodies of API requests, which must not be compressed.

use bytes::Bytes;
use orama_actors::invoke::Share;
use orama_proto::ApiError;
use orama_proto::limits::JSON_BODY_MAX_BYTES;
use serde::de::DeserializeOwned;

use super::Api;
use crate::gateway::body::reject_encoding;
use crate::gateway::json_body::parse_json;
use crate::gateway::pipeline::Call;

impl Call {
    pub(super) async fn read_uncompressed(&mut self, limit: usize) -> Result<Bytes, ApiError> {
        reject_encoding(self.request.headers())?;
        self.read(limit, "the request body").await
    }

    /// Parses the body. Errors call it `name`.
    pub(super) async fn json<T: DeserializeOwned>(&mut self, name: &str) -> Result<T, ApiError> {
        parse_json(name, &self.read_uncompressed(JSON_BODY_MAX_BYTES).await?)
    }
}

impl Api {
    /// Reads a body, which counts against the memory for all bodies.
    pub(super) async fn counted_body(
        &self,
        call: &mut Call,
        limit: usize,
    ) -> Result<(Bytes, Option<Share>), ApiError> {
        reject_encoding(call.request.headers())?;
        let namespace = call.namespace()?;
        let bodies = self.platform.bodies().for_namespace(&namespace);
        call.read_counted(limit, bodies).await
    }
}
