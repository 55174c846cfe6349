//! `/v1/durable-objects/*`: lists, reads, exports, imports and deletes Durable Objects.

use actix_web::HttpResponse;
use actix_web::body::SizedStream;
use actix_web::dev::Payload;
use actix_web::http::StatusCode;
use actix_web::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use futures::stream;
use orama_actors::durable_objects::admin::{
    ClassName, IMPORT_MEMORY_BYTES, ObjectAddress, ObjectAdmin, ObjectFilter,
};
use orama_actors::reports::audit::AuditScope;
use orama_proto::ApiError;
use orama_proto::durable_objects::ObjectKey;

use super::admin::message;
use super::database::exported_file;
use super::parameters::durable_objects::{
    AFTER_KEY, AFTER_OBJECT, CONFIRM, ID, LIMIT, NAME, PREFIX,
};
use super::{Api, HttpResult};
use crate::gateway::path::FunctionRef;
use crate::gateway::pipeline::Call;
use crate::gateway::{body, download, respond};

fn class_name(call: &Call) -> Result<ClassName, ApiError> {
    Ok(ClassName {
        function: FunctionRef::without_version(call.capture(0))?,
        class: call.capture(1).to_owned(),
    })
}

/// Finds the object that a request addresses. The audit log gets its id, because a name may be personal data.
async fn find_object(admin: &ObjectAdmin<'_>, call: &Call) -> Result<ObjectKey, ApiError> {
    let address = match (call.get(&ID)?, call.get(&NAME)?) {
        (Some(id), None) => ObjectAddress::Id(id),
        (None, Some(name)) => ObjectAddress::Name(name),
        _ => return Err(ApiError::validation("give either id or name")),
    };
    let key = admin.find(&class_name(call)?, &address).await?;
    AuditScope::describe(|record| record.detail("object", key.id));
    Ok(key)
}

impl Api {
    async fn object_admin(&self, call: &Call) -> Result<ObjectAdmin<'_>, ApiError> {
        let objects = self.platform.durable_objects();
        ObjectAdmin::open(objects, self.platform.meta(), call.namespace()?).await
    }

    pub(super) async fn durable_classes(&self, call: &Call) -> HttpResult {
        let admin = self.object_admin(call).await?;
        respond::ok(&admin.classes().await?)
    }

    pub(super) async fn delete_durable_class(&self, call: &Call) -> HttpResult {
        let name = class_name(call)?;
        let is_confirmed = call.get(&CONFIRM)?.is_some_and(|it| it == name.class);
        let admin = self.object_admin(call).await?;
        admin.delete_class(&name, is_confirmed).await?;
        message("Class deleted")
    }

    pub(super) async fn durable_objects(&self, call: &Call, filter: ObjectFilter) -> HttpResult {
        let after = call.get(&AFTER_OBJECT)?;
        let limit = call.get(&LIMIT)?;
        let admin = self.object_admin(call).await?;
        respond::ok(&admin.list(&class_name(call)?, filter, after, limit).await?)
    }

    pub(super) async fn delete_durable_object(&self, call: &Call) -> HttpResult {
        let admin = self.object_admin(call).await?;
        let key = find_object(&admin, call).await?;
        respond::ok(&admin.delete(key).await?)
    }

    pub(super) async fn retry_durable_alarm(&self, call: &Call) -> HttpResult {
        let admin = self.object_admin(call).await?;
        let key = find_object(&admin, call).await?;
        admin.retry_alarm(key).await?;
        message("Alarm scheduled")
    }

    pub(super) async fn durable_object_keys(&self, call: &Call) -> HttpResult {
        let prefix = call.get(&PREFIX)?.unwrap_or_default();
        let after = call.get(&AFTER_KEY)?;
        let limit = call.get(&LIMIT)?;
        let admin = self.object_admin(call).await?;
        let key = find_object(&admin, call).await?;
        respond::ok(&admin.keys(key, &prefix, after.as_deref(), limit).await?)
    }

    pub(super) async fn export_object_archive(&self, call: &Call) -> HttpResult {
        let admin = self.object_admin(call).await?;
        let key = find_object(&admin, call).await?;
        let export = admin.export_archive(key).await?;
        Ok(exported_file(
            export,
            "application/x-tar",
            &format!("{}.tar", key.id),
        ))
    }

    pub(super) async fn import_object_archive(&self, mut call: Call) -> HttpResult {
        let mut payload = call.body.take();
        let result = self.import_from(&call, &mut payload).await;
        body::drain(&mut payload).await;
        result
    }

    async fn import_from(&self, call: &Call, payload: &mut Payload) -> HttpResult {
        let headers = call.request.headers();
        body::reject_encoding(headers)?;
        let admin = self.object_admin(call).await?;
        let key = find_object(&admin, call).await?;
        let name = call.get(&NAME)?;
        let limit = usize::try_from(admin.archive_max_bytes()).unwrap_or(usize::MAX);
        let archive = body::stream(headers, payload, limit, "the archive")?;
        let namespace = call.namespace()?;
        let _memory = self
            .platform
            .bodies()
            .for_namespace(&namespace)
            .take(IMPORT_MEMORY_BYTES)
            .await?;
        respond::ok(
            &admin
                .import_archive(&class_name(call)?, key, name, archive)
                .await?,
        )
    }

    pub(super) async fn export_durable_object(&self, call: &Call) -> HttpResult {
        let admin = self.object_admin(call).await?;
        let key = find_object(&admin, call).await?;
        let export = admin.export(key).await?;
        let bytes = export.bytes();
        let chunks = stream::try_unfold(export, |mut export| async move {
            let chunk = export.next_chunk().await?;
            Ok::<_, ApiError>(chunk.map(|chunk| (chunk, export)))
        });
        let body = SizedStream::new(bytes, chunks);
        let mut response = HttpResponse::with_body(StatusCode::OK, body).map_into_boxed_body();
        download::set(&mut response, CONTENT_TYPE, "application/vnd.sqlite3");
        let file = format!("attachment; filename=\"{}.db\"", key.id);
        download::set(&mut response, CONTENT_DISPOSITION, &file);
        Ok(response)
    }
}
