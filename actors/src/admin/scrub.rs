//! Erases the deleted rows of a namespace's database.

use std::time::{Duration, Instant};

use orama_cluster::DataError;
use orama_proto::sql::SqlOutcome;
use orama_proto::{ApiError, ErrorCode, Namespace, RequestId};

use super::Admin;
use crate::database::{api_error, write_failed};
use crate::errors::internal;

const SCRUB_TIMEOUT: Duration = Duration::from_secs(300);
/// The time in which a large commit of a Durable Object must make progress, or it counts as abandoned.
const STAGING_GRACE: Duration = Duration::from_secs(5);

impl Admin {
    /// Rewrites the database without its deleted rows and discards its history. Returns the time within which this node
    /// erases the rows from its other files.
    pub async fn scrub_database(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
    ) -> Result<Duration, ApiError> {
        let deadline = Instant::now() + SCRUB_TIMEOUT;
        let database = self.existing_database(namespace, deadline).await?;
        // The values of deleted Durable Objects are live rows until they are swept.
        let objects = &self.objects;
        let sweep = objects.sweep_with_staged(&database, STAGING_GRACE, deadline);
        let is_swept = sweep.await;
        if !is_swept.map_err(|error| api_error(&error))? {
            let message = "deleted Durable Objects are still being removed: run the scrub again";
            return Err(ApiError::new(ErrorCode::Conflict, message));
        }
        let data = self.cluster.data().clone();
        let request_id = request_id.clone();
        // A scrub has two steps. A separate task completes both even if the client disconnects.
        let scrub = tokio::spawn(async move { data.scrub(&database, &request_id, deadline).await });
        match scrub.await.map_err(|_| internal())? {
            Ok(SqlOutcome::Committed(_)) => Ok(self.cluster.erasure().deadline()),
            Ok(SqlOutcome::RolledBack { error, .. }) => Err(api_error(&error)),
            Err(DataError::Full(_)) => Err(ApiError::new(
                ErrorCode::StorageQuotaExceeded,
                "a replica lacks disk space for the scrub, which needs three times the size of the database plus \
                 64 MiB; nothing was changed",
            )),
            Err(error) => Err(api_error(&write_failed(error))),
        }
    }
}
