//! `/v1/admin/backup` and `/v1/admin/restore`: the endpoints behind `orama backup` and `orama restore`.

use std::borrow::Cow;
use std::pin::pin;
use std::sync::Arc;

use actix_web::HttpResponse;
use bytes::Bytes;
use futures::{StreamExt, stream};
use orama_actors::admin::RestoreOptions;
use orama_actors::database::SqlCaller;
use orama_actors::invoke::Share;
use orama_actors::secrets::MasterKeys;
use orama_proto::api::{RestoredKeys, RestoredModule, RestoredNamespace};
use orama_proto::backup::{NamespaceRecord, decode_record};
use orama_proto::invocation::Principal;
use orama_proto::limits::{ASSETS_MAX_BYTES, MIB, SQL_BODY_MAX_BYTES};
use orama_proto::sealed::WrappedKey;
use orama_proto::sql::DatabaseId;
use orama_proto::{ApiError, ContentId, ErrorCode, Namespace};
use serde::de::DeserializeOwned;

use super::admin::message;
use super::database::database_file;
use super::parameters::backup::{DEFAULT_LIMITS, LOST_MODULES, UNLESS_VERSION};
use super::{Api, HttpResult};
use crate::gateway::credential::forbidden;
use crate::gateway::headers::{ORAMA_BACKUP_KEY, ORAMA_DATABASE_VERSION};
use crate::gateway::pipeline::Call;
use crate::gateway::routes::RouteKind;
use crate::gateway::{body, download, path, respond};

/// The key id and namespace name that represent the operator where a tenant is expected.
const OPERATOR: &str = "operator";

impl Api {
    pub(super) async fn backup_keys(&self, call: &Call) -> HttpResult {
        let admin = self.platform.admin();
        let keys = admin.backup_keys(&backup_key(call)?).await?;
        Ok(octets(keys.into()))
    }

    pub(super) async fn backup_module(&self, call: &Call) -> HttpResult {
        let module = ContentId::parse(call.capture(0))
            .map_err(|error| ApiError::validation(error.to_string()))?;
        Ok(octets(self.platform.admin().backup_module(module).await?))
    }

    pub(super) async fn backup_namespace(&self, call: &Call) -> HttpResult {
        let namespace = Namespace::parse(call.capture(0))?;
        let key = backup_key(call)?;
        let admin = self.platform.admin();
        let record = admin.backup_namespace(&namespace, &key).await?;
        Ok(octets(record.into()))
    }

    pub(super) async fn backup_database(&self, call: &Call) -> HttpResult {
        let namespace = Namespace::parse(call.capture(0))?;
        let caller = SqlCaller::new(&namespace, &call.request_id);
        let admin = self.platform.admin();
        // The version comes first. If it is the same at the next backup, so was the database in between.
        let version = admin.database_version(caller).await?;
        let known = call.get(&UNLESS_VERSION)?;
        let mut response = if known.as_deref() == Some(&version) {
            octets(Bytes::new())
        } else {
            database_file(admin.backup_database(caller).await?, &namespace)
        };
        download::set(&mut response, ORAMA_DATABASE_VERSION, &version);
        Ok(response)
    }

    pub(super) async fn backup_platform(&self) -> HttpResult {
        self.platform.usage().flush_cluster().await;
        let export = self.platform.admin().backup_platform_database().await?;
        Ok(database_file(export, &DatabaseId::platform().namespace))
    }

    pub(super) async fn restore_platform(&self, mut call: Call) -> HttpResult {
        let (body, _share) = self
            .large_body(&mut call, SQL_BODY_MAX_BYTES, OPERATOR)
            .await?;
        let admin = self.platform.admin();
        admin.restore_platform_database(decode(&body)?).await?;
        message("Rows restored")
    }

    pub(super) async fn restore_keys(&self, mut call: Call) -> HttpResult {
        let key = backup_key(&call)?;
        let body = call.read(MIB, "the record").await?;
        let wrapped: WrappedKey = decode(&body)?;
        self.reauthenticate(&call).await?;
        let request_id = &call.request_id;
        let admin = self.platform.admin();
        let valid = admin.restore_keys(request_id, &key, &wrapped).await?;
        respond::ok(&RestoredKeys { valid })
    }

    pub(super) async fn restore_with_new_keys(&self, mut call: Call) -> HttpResult {
        let body = call.read(MIB, "the record").await?;
        let key_issuer: [u8; 32] = decode(&body)?;
        self.reauthenticate(&call).await?;
        let admin = self.platform.admin();
        admin
            .restore_with_new_keys(&call.request_id, key_issuer)
            .await?;
        message("The cluster shares no key with the backup")
    }

    pub(super) async fn restore_module(&self, mut call: Call) -> HttpResult {
        // Asset archives are restored as modules, and may be larger.
        let (module, _share) = self
            .large_body(&mut call, ASSETS_MAX_BYTES, OPERATOR)
            .await?;
        let module_id = self.platform.admin().restore_module(module).await?;
        let cid = module_id.to_string();
        respond::ok(&RestoredModule { cid })
    }

    pub(super) async fn restore_namespace(&self, mut call: Call) -> HttpResult {
        let namespace = Namespace::parse(call.capture(0))?;
        let key = backup_key(&call)?;
        let limit = self.platform.restore_max_bytes();
        if let Some(bytes) = body::content_length(call.request.headers()).filter(|it| *it > limit) {
            return Err(ApiError::new(
                ErrorCode::PayloadTooLarge,
                format!(
                    "the namespace's versions and secrets have {bytes} bytes, and this node has the memory for {limit}; \
                     raise its --memory-limit"
                ),
            ));
        }
        let (body, _share) = self
            .large_body(&mut call, limit, namespace.as_str())
            .await?;
        let record: NamespaceRecord = decode(&body)?;
        let options = RestoreOptions {
            with_default_limits: call.get(&DEFAULT_LIMITS)?,
            lost_modules: call.get(&LOST_MODULES)?.unwrap_or(0),
        };
        self.reauthenticate(&call).await?;
        let actor = self.actor(&call);
        let admin = self.platform.admin();
        let restored =
            admin.restore_namespace(&call.request_id, &namespace, &key, record, &actor, options);
        let api_key = restored.await?;
        respond::created(&RestoredNamespace {
            namespace: namespace.into(),
            api_key: api_key.map(|key| key.as_str().to_owned()),
            // Without it, the CLI of 0.3.23 would send rows.
            accepts_database_file: true,
        })
    }

    pub(super) async fn restore_database_file(&self, mut call: Call) -> HttpResult {
        let namespace = Namespace::parse(call.capture(0))?;
        let headers = call.request.headers();
        body::reject_encoding(headers)?;
        let announced_bytes = body::content_length(headers).unwrap_or(0) as u64;
        let caller = SqlCaller::new(&namespace, &call.request_id);
        let file = stream::try_unfold(&mut call.body, |payload| async {
            let next = tokio::time::timeout(body::READ_TIMEOUT, payload.next())
                .await
                .map_err(|_| body::too_slow(body::READ_TIMEOUT))?
                .transpose()
                .map_err(|error| body::broken(&error))?;
            Ok(next.map(|bytes| (bytes, payload)))
        });
        let admin = self.platform.admin();
        let restored = admin
            .restore_database(caller, announced_bytes, pin!(file))
            .await;
        // The CLI sees an error only once it has sent the whole file, whatever its size.
        while let Ok(Some(Ok(_))) =
            tokio::time::timeout(body::DRAIN_IDLE_TIMEOUT, call.body.next()).await
        {}
        restored.and_then(|()| message("Database restored"))
    }

    pub(super) async fn end_restore(&self, call: &Call) -> HttpResult {
        let namespace = Namespace::parse(call.capture(0))?;
        let admin = self.platform.admin();
        admin.end_restore(&call.request_id, &namespace).await?;
        message("Namespace restored; it is paused")
    }

    pub(super) async fn pause(&self, call: &Call) -> HttpResult {
        let namespace = Namespace::parse(call.capture(0))?;
        self.platform.admin().pause(&namespace).await?;
        message("Namespace paused")
    }

    pub(super) async fn resume(&self, call: &Call) -> HttpResult {
        let namespace = Namespace::parse(call.capture(0))?;
        let admin = self.platform.admin();
        admin.resume(&call.request_id, &namespace).await?;
        message(if self.platform.meta().is_suspended(&namespace) {
            "Namespace resumed, but it stays suspended until `orama namespace unsuspend`"
        } else {
            "Namespace resumed"
        })
    }

    /// Rejects a request to a namespace that is being restored. A restored copy then stays offline for everybody but
    /// its own API keys and the admin token.
    pub(super) fn check_online(&self, call: &Call) -> Result<(), ApiError> {
        let meta = self.platform.meta();
        let principal = &*call.principal;
        let requested = named_namespace(call);
        let caller_namespace = principal.namespace().map(Namespace::as_str);
        let key_namespace = caller_namespace.filter(|_| principal.end_user().is_none());
        let host = call.host_namespace.as_ref().map(Namespace::as_str);
        for name in [requested.as_deref(), caller_namespace, host]
            .into_iter()
            .flatten()
        {
            if *principal == Principal::Admin || Some(name) == key_namespace {
                if meta.is_restoring(name) {
                    let text = format!("namespace {name} is being restored; try again");
                    return Err(ApiError::new(ErrorCode::ServiceUnavailable, text).after(5.0));
                }
            } else if meta.is_offline(name) {
                return Err(forbidden(&format!(
                    "namespace {name} is offline after a restore, and accepts only its own API keys until it is resumed"
                )));
            }
        }
        Ok(())
    }

    /// Turns an operator's call into a call by the owner of the namespace in its path.
    pub(super) async fn as_owner(&self, mut call: Call) -> Result<Call, ApiError> {
        let namespace = self.existing_namespace(&call).await?;
        call.captures.remove(0);
        call.principal = Arc::new(Principal::ApiKey {
            namespace,
            key_id: OPERATOR.to_owned(),
        });
        Ok(call)
    }

    /// Like [`Self::as_owner`], but only while the namespace is being restored, because these calls change its data.
    pub(super) async fn as_restorer(&self, call: Call) -> Result<Call, ApiError> {
        let call = self.as_owner(call).await?;
        let admin = self.platform.admin();
        admin.must_be_restoring(&call.namespace()?).await?;
        Ok(call)
    }

    /// Reads a large body, which counts against the memory for uploads.
    pub(super) async fn large_body(
        &self,
        call: &mut Call,
        limit: usize,
        owner: &str,
    ) -> Result<(Bytes, Option<Share>), ApiError> {
        body::reject_encoding(call.request.headers())?;
        let owner = Namespace::parse(owner)?;
        call.read_counted(limit, self.uploads.for_namespace(&owner))
            .await
    }
}

/// The namespace that a request names in its path or query. It may differ from the credential's namespace.
pub(super) fn named_namespace(call: &Call) -> Option<Cow<'_, str>> {
    match call.route.kind {
        RouteKind::InvokeIn | RouteKind::PublicFile => Some(call.capture(0).into()),
        RouteKind::Invoke | RouteKind::FunctionSocket => {
            path::query(call.request.query_string(), "namespace").ok()?
        }
        _ => None,
    }
}

/// Parses the request's backup key, which is never stored or logged.
fn backup_key(call: &Call) -> Result<MasterKeys, ApiError> {
    let header = call
        .request
        .headers()
        .get(ORAMA_BACKUP_KEY)
        .and_then(|value| value.to_str().ok());
    let key = header.and_then(|text| MasterKeys::parse(text).ok());
    key.ok_or_else(|| {
        ApiError::validation("the header Orama-Backup-Key must be 32 bytes in base64")
    })
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    decode_record(body)
        .map_err(|error| ApiError::validation(format!("the body is not a backup record: {error}")))
}

fn octets(bytes: Bytes) -> HttpResponse {
    respond::bytes("application/octet-stream", bytes)
}
