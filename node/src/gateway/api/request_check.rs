//! Checks a request against its route before the handler runs, so that no part of it is ignored.

use orama_proto::ApiError;
use orama_proto::limits::JSON_BODY_MAX_BYTES;

use crate::gateway::credential::forbidden;
use crate::gateway::pipeline::Call;
use crate::gateway::{body, path};

impl Call {
    pub(super) async fn check(&mut self) -> Result<(), ApiError> {
        if self.route.takes_any_input() {
            return Ok(());
        }
        if self.route.kind.is_socket() {
            // Its body is the client's frames.
            return self.check_query();
        }
        if let Err(error) = self.check_query() {
            body::drain(&mut self.body).await;
            return Err(error);
        }
        if !self.route.takes_body() {
            let mut body = self.read_uncompressed(JSON_BODY_MAX_BYTES).await?.to_vec();
            body.retain(|byte| !byte.is_ascii_whitespace());
            // Clients send these where they have no body.
            if !matches!(&body[..], b"" | b"{}" | b"[]" | b"null") {
                return Err(ApiError::validation("this endpoint takes no request body"));
            }
        }
        Ok(())
    }

    fn check_query(&self) -> Result<(), ApiError> {
        let query = self.request.query_string();
        self.route.check_query(query)?;
        let target = if self.route.pattern.starts_with("/v1/admin/namespaces/{") {
            Some(self.capture(0))
        } else {
            self.principal.namespace().map(|own| own.as_str())
        };
        if !self.route.declares("namespace")
            && let Some(target) = target
            && path::query(query, "namespace")?
                .is_some_and(|named| !named.is_empty() && named != target)
        {
            return Err(forbidden(
                "the parameter namespace differs from the namespace of the credential or the path",
            ));
        }
        Ok(())
    }
}
