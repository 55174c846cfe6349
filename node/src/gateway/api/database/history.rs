//! `/v1/rqlite/history`: point-in-time recovery of the caller's database.

use orama_actors::reports::audit::AuditScope;
use orama_proto::api::database::DatabaseRestored;
use orama_proto::limits::SQL_BODY_MAX_BYTES;

use super::{Api, HttpResult, bodies, database_file, responses, to_api_error};
use crate::gateway::api::parameters::database::AT;
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

impl Api {
    pub(in crate::gateway::api) async fn db_history(&self, call: &Call) -> HttpResult {
        let namespace = call.namespace()?;
        respond::ok(&self.platform.admin().database_history(&namespace).await?)
    }

    pub(in crate::gateway::api) async fn db_query_past(&self, mut call: Call) -> HttpResult {
        let (body, _share) = self.counted_body(&mut call, SQL_BODY_MAX_BYTES).await?;
        let (at, query) = bodies::past_query(&body)?;
        AuditScope::describe(|record| record.detail("at", at));
        let admin = self.platform.admin();
        let namespace = call.namespace()?;
        let rows = admin.query_at(&namespace, at, query).await?;
        responses::items(rows.map_err(to_api_error)?, "items")
    }

    pub(in crate::gateway::api) async fn db_export_past(&self, call: &Call) -> HttpResult {
        let at = bodies::time(&call.get(&AT)?)?;
        AuditScope::describe(|record| record.detail("at", at));
        let namespace = call.namespace()?;
        let export = self.platform.admin().export_at(&namespace, at).await?;
        Ok(database_file(export, &namespace))
    }

    pub(in crate::gateway::api) async fn db_restore_preview(&self, mut call: Call) -> HttpResult {
        let (body, _share) = self.counted_body(&mut call, SQL_BODY_MAX_BYTES).await?;
        let (at, tables) = bodies::restore(&body)?;
        let admin = self.platform.admin();
        let namespace = call.namespace()?;
        let preview = admin.preview_restore((&namespace, &call.request_id), at, &tables);
        respond::ok(&preview.await?)
    }

    pub(in crate::gateway::api) async fn db_restore(&self, mut call: Call) -> HttpResult {
        let (body, _share) = self.counted_body(&mut call, SQL_BODY_MAX_BYTES).await?;
        let (at, tables) = bodies::restore(&body)?;
        AuditScope::describe(|record| {
            record.resource = tables.join(", ");
            record.detail("at", at);
        });
        let admin = self.platform.admin();
        let namespace = call.namespace()?;
        let undo_at = admin.restore_at(&namespace, at, tables.clone()).await?;
        AuditScope::describe(|record| record.detail("undo_at", undo_at));
        respond::ok(&DatabaseRestored {
            at,
            tables,
            undo_at,
        })
    }
}
