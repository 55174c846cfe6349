//! Push notifications of a namespace: its settings, the devices of its users, and sending.
//!
//! The settings are one sealed value in the metadata, which every node has in memory, so that a change affects
//! the next notification on any node. The devices are in the namespace's own database.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use orama_proto::api::push::{
    DeviceInfo, Notification, Provider, PushConfig, PushReport, RegisterDeviceRequest,
    SetPushConfigRequest,
};
use orama_proto::command::MetaCommand;
use orama_proto::credentials::SealedSlot;
use orama_proto::host_error::HostError;
use orama_proto::limits::{PUSH_CONFIG_MAX_BYTES, PUSH_DEVICES_PER_USER};
use orama_proto::sql::{OpDone, ReadOptions, SqlOp};
use orama_proto::{ApiError, Namespace, RequestId, SecretName, Timestamp, platform_sql};
use serde::Deserialize;
use zeroize::Zeroizing;

use super::{Delivery, Device, PushDefaults, PushSender, Sender, Services, Settings, check_token};
use crate::database::tables::{
    Headroom, committed, params, platform_op, platform_query, returned_row,
};
use crate::database::{self, Sql, SqlCaller};
use crate::hostfn::CallerContext;
use crate::metadata::Metadata;
use crate::outbound::Outbound;
use crate::secrets::vault::Vaults;
use crate::{errors, secrets};

/// The name of the setting in the metadata.
const SETTING: &str = "push";
/// The timeout of each request to the database.
const DATABASE_TIMEOUT: Duration = Duration::from_secs(10);

const REGISTER: &str = concat!(
    platform_sql!(INSERT_DEVICE),
    " (id, user, device, provider, token, platform, app_version, created_at, updated_at) \
    VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?8) \
    ON CONFLICT (user, device) DO UPDATE SET provider = excluded.provider, token = excluded.token, \
    platform = excluded.platform, app_version = excluded.app_version, updated_at = excluded.updated_at \
    RETURNING id"
);
/// A device that changes hands keeps its token, so the rows of its former owners are deleted.
const DELETE_FORMER_OWNERS: &str = "DELETE FROM _orama_devices \
    WHERE token = ?1 AND provider = ?2 AND (user, device) <> (?3, ?4)";
const DELETE_OLDEST: &str = "DELETE FROM _orama_devices WHERE id IN \
    (SELECT id FROM _orama_devices WHERE user = ?1 ORDER BY updated_at DESC, id LIMIT -1 OFFSET ?2)";
/// Omits devices that another user registered later, since releases before 0.2.4 kept the old rows.
const USER_DEVICES: &str = "SELECT id, device, provider, token, platform, app_version, created_at, updated_at \
    FROM _orama_devices AS own WHERE user = ?1 AND NOT EXISTS \
    (SELECT 1 FROM _orama_devices AS later WHERE later.token = own.token AND later.provider = own.provider \
    AND (later.updated_at, later.id) > (own.updated_at, own.id)) ORDER BY created_at, id";
const DELETE: &str = "DELETE FROM _orama_devices WHERE id = ?1 AND user = ?2";
/// The app may have registered the device again meanwhile. After a reinstallation on iOS, it has the same token.
const DELETE_UNREGISTERED: &str =
    "DELETE FROM _orama_devices WHERE id = ?1 AND token = ?2 AND updated_at = ?3";

/// A row of `_orama_devices`.
#[derive(Deserialize)]
struct Row {
    id: String,
    device: String,
    provider: Provider,
    token: String,
    platform: Option<String>,
    app_version: Option<String>,
    created_at: u64,
    updated_at: u64,
}

/// The push service of a node.
pub struct Push {
    pub(crate) meta: Metadata,
    pub(crate) outbound: Arc<Outbound>,
    pub(crate) vaults: Vaults,
    pub(crate) sql: Sql,
    pub(crate) sender: Sender,
    pub(crate) defaults: PushDefaults,
}

impl Push {
    async fn settings(&self, namespace: &Namespace) -> Result<Settings, ApiError> {
        let name = SecretName::parse(SETTING)?;
        let Some((entry, sealed)) = self
            .meta
            .sealed_value(namespace, SealedSlot::Setting, &name)
        else {
            return Ok(Settings::default());
        };
        let plaintext = self
            .vaults
            .open(&entry, &name, &sealed)
            .await
            .map_err(|e| secrets::api_error(&e))?;
        serde_json::from_slice(&plaintext)
            .map_err(|error| errors::unexpected(&format!("push settings cannot be read: {error}")))
    }

    async fn device_rows(&self, caller: SqlCaller<'_>, user: &str) -> Result<Vec<Row>, ApiError> {
        let query = platform_query(USER_DEVICES, params![user]);
        let read = ReadOptions::default();
        let rows = self
            .sql
            .internal_rows(caller, query, read, Instant::now() + DATABASE_TIMEOUT);
        rows.await.map_err(|e| database::api_error(&e))
    }

    async fn write(&self, caller: SqlCaller<'_>, ops: Vec<SqlOp>) -> Result<Vec<OpDone>, ApiError> {
        let deadline = Instant::now() + DATABASE_TIMEOUT;
        let written = self
            .sql
            .execute_internal(caller, ops, Headroom::None, deadline);
        let results = written.await.and_then(|written| committed(written.outcome));
        results.map_err(|e| database::api_error(&e))
    }

    /// Sends a notification to the devices of a user, and deletes those that the service does not know any
    /// more.
    pub async fn send(
        &self,
        caller: SqlCaller<'_>,
        user: &str,
        notification: &Notification,
    ) -> Result<PushReport, ApiError> {
        let services = Services::resolve(&self.settings(caller.namespace).await?, &self.defaults);
        let devices: Vec<Device> = match &notification.push_token {
            Some(token) => vec![unregistered(token, notification.target_provider)?],
            None if user.is_empty() => return Err(ApiError::validation("user_id required")),
            None => {
                let mut rows = self.device_rows(caller, user).await?;
                rows.retain(|row| match notification.target_provider {
                    Some(target) => row.provider == target,
                    None => notification.exclude_provider.as_deref() != Some(row.provider.as_str()),
                });
                rows.into_iter().map(Device::from).collect()
            }
        };
        // Expo devices can be notified even if push is not configured.
        let is_expo = |device: &Device| device.provider == Provider::Expo;
        if !services.any() && !devices.iter().any(is_expo) {
            return Ok(PushReport {
                ok: true,
                error: Some(not_set_up(caller.namespace)),
                ..PushReport::default()
            });
        }
        let sent = self
            .sender
            .send(caller.namespace, &services, devices, notification);
        let (to_delete, results): (Vec<_>, Vec<_>) = sent
            .await
            .into_iter()
            .map(|Delivery { to_delete, result }| (to_delete, result))
            .unzip();
        self.forget(caller, to_delete.into_iter().flatten()).await;
        Ok(PushReport {
            ok: results
                .iter()
                .all(|result| result.success || result.unregistered),
            configured: true,
            devices_attempted: results.len(),
            devices_succeeded: results.iter().filter(|result| result.success).count(),
            results,
            error: None,
        })
    }

    async fn forget(&self, caller: SqlCaller<'_>, devices: impl Iterator<Item = Device>) {
        let ops: Vec<_> = devices
            .filter(|device| !device.id.is_empty())
            .map(|device| {
                platform_op(
                    DELETE_UNREGISTERED,
                    params![device.id, device.token, device.updated_at],
                )
            })
            .collect();
        if ops.is_empty() {
            return;
        }
        if let Err(error) = self.write(caller, ops).await {
            // The next notification will try again to delete them.
            tracing::warn!(namespace = %caller.namespace, %error, "failed to delete unregistered devices");
        }
    }

    /// The settings of a namespace, without credentials.
    pub async fn config(&self, namespace: &Namespace) -> Result<PushConfig, ApiError> {
        let settings = self.settings(namespace).await?;
        Ok(settings.redacted(namespace.as_str()))
    }

    /// Changes the settings that are given.
    pub async fn set_config(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
        request: SetPushConfigRequest,
        author: &str,
    ) -> Result<PushConfig, ApiError> {
        if let Some(url) = request.ntfy_base_url.as_deref().map(str::trim)
            && !url.is_empty()
        {
            let checked = self.outbound.check_base(url);
            let rejected =
                |reason| ApiError::validation(format!("ntfy_base_url rejected: {reason}"));
            checked.map_err(rejected)?;
        }
        // Catch up first, so that stale settings do not overwrite a change made through another node.
        self.meta.catch_up().await?;
        let mut settings = self.settings(namespace).await?;
        settings.change(request, Timestamp::now(), author);
        let name = SecretName::parse(SETTING)?;
        // Allocated with its final size, because a growing buffer would leave copies of the secrets in memory.
        let mut value = Zeroizing::new(Vec::with_capacity(2 * PUSH_CONFIG_MAX_BYTES));
        serde_json::to_writer(&mut *value, &settings).map_err(|error| {
            errors::unexpected(&format!("push settings cannot be written: {error}"))
        })?;
        let slot = SealedSlot::Setting;
        secrets::store_sealed(
            &self.meta,
            &self.vaults,
            request_id,
            namespace,
            slot,
            &name,
            &value,
        )
        .await?;
        self.meta.settle().await;
        Ok(settings.redacted(namespace.as_str()))
    }

    /// Deletes the settings of a namespace, if there are any.
    pub async fn clear_config(
        &self,
        request_id: &RequestId,
        namespace: &Namespace,
    ) -> Result<(), ApiError> {
        let command = MetaCommand::DeleteSetting {
            namespace: namespace.clone(),
            name: SecretName::parse(SETTING)?,
        };
        self.meta.change(request_id, command).await
    }

    /// Registers a device of a user, or updates it. Returns its id.
    pub async fn register_device(
        &self,
        caller: SqlCaller<'_>,
        user: &str,
        request: RegisterDeviceRequest,
    ) -> Result<String, ApiError> {
        #[derive(Deserialize)]
        struct Registered {
            id: String,
        }
        if request.device_id.is_empty() {
            return Err(ApiError::validation("device_id required"));
        }
        check_token(request.provider, &request.token).map_err(ApiError::validation)?;
        let provider = request.provider.as_str();
        let owner_args = params![&request.token, provider, user, &request.device_id];
        let register_args = params![
            uuid::Uuid::new_v4().to_string(),
            user,
            request.device_id,
            provider,
            request.token,
            request.platform,
            request.app_version,
            Timestamp::now(),
        ];
        let ops = vec![
            platform_op(REGISTER, register_args),
            platform_op(DELETE_FORMER_OWNERS, owner_args),
            platform_op(DELETE_OLDEST, params![user, PUSH_DEVICES_PER_USER]),
        ];
        let results = self.write(caller, ops).await?;
        let registered = returned_row::<Registered>(&results, 0);
        Ok(registered.map_err(|e| database::api_error(&e))?.id)
    }

    /// The devices of a user, oldest first.
    pub async fn devices(
        &self,
        caller: SqlCaller<'_>,
        user: &str,
    ) -> Result<Vec<DeviceInfo>, ApiError> {
        let rows = self.device_rows(caller, user).await?;
        Ok(rows.into_iter().map(DeviceInfo::from).collect())
    }

    pub async fn delete_device(
        &self,
        caller: SqlCaller<'_>,
        user: &str,
        id: &str,
    ) -> Result<(), ApiError> {
        let ops = vec![platform_op(DELETE, params![id, user])];
        let results = self.write(caller, ops).await?;
        if results.first().is_some_and(|op| op.rows_affected > 0) {
            Ok(())
        } else {
            Err(ApiError::not_found("Device not found"))
        }
    }
}

/// Deletes the devices that Expo's receipts report as unregistered.
pub(crate) async fn follow_receipts(push: Arc<Push>) {
    loop {
        for (namespace, device) in push.sender.read_receipts().await {
            let request_id = RequestId::random();
            let caller = SqlCaller::new(&namespace, &request_id);
            push.forget(caller, std::iter::once(device)).await;
        }
    }
}

#[async_trait]
impl PushSender for Push {
    async fn push(
        &self,
        context: &CallerContext,
        user: &str,
        notification: &Notification,
    ) -> Result<PushReport, HostError> {
        let caller = SqlCaller::new(context.namespace(), &context.request_id);
        let sent = self.send(caller, user, notification).await;
        sent.map_err(HostError::from)
    }
}

impl From<Row> for Device {
    fn from(row: Row) -> Self {
        Self {
            id: row.id,
            device_id: row.device,
            provider: row.provider,
            token: row.token,
            updated_at: row.updated_at,
            is_android: row
                .platform
                .is_some_and(|it| it.eq_ignore_ascii_case("android")),
        }
    }
}

impl From<Row> for DeviceInfo {
    fn from(row: Row) -> Self {
        Self {
            id: row.id,
            device_id: row.device,
            provider: row.provider,
            platform: row.platform,
            app_version: row.app_version,
            created_at: Timestamp(row.created_at),
            updated_at: Timestamp(row.updated_at),
        }
    }
}

/// A device that a function names by its token, without having registered it.
fn unregistered(token: &str, provider: Option<Provider>) -> Result<Device, ApiError> {
    let is_expo = token.starts_with("ExponentPushToken[") || token.starts_with("ExpoPushToken[");
    let provider = provider.unwrap_or(if is_expo {
        Provider::Expo
    } else {
        Provider::Ntfy
    });
    check_token(provider, token).map_err(ApiError::validation)?;
    Ok(Device {
        id: String::new(),
        device_id: String::new(),
        provider,
        token: token.to_owned(),
        updated_at: 0,
        is_android: false,
    })
}

fn not_set_up(namespace: &Namespace) -> String {
    format!(
        "push notifications are not set up for namespace {namespace:?}: PUT /v1/push/config with \
         ntfy_base_url or expo_access_token, or `orama push config set`; only devices of Expo need neither"
    )
}
