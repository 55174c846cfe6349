//! The entries of a namespace's KV stores and R2 buckets.

use std::time::Instant;

use actix_web::dev::Payload;
use futures::{StreamExt, TryStreamExt, stream};
use orama_actors::storage::{ListObjects, PutObject, api_error};
use orama_proto::ApiError;
use orama_proto::api::kv_and_r2::{NewObjects, ObjectDeleted, ObjectsStored, StoreList};
use orama_proto::limits::SQL_BODY_MAX_BYTES;
use tokio::time::timeout;

use super::parameters::storage::{
    CURSOR, DELIMITER, EXPIRES, KEY, KEY_LIMIT, KEY_PREFIX, METADATA, STORE, USAGE,
};
use super::storage::caller;
use super::{Api, HttpResult};
use crate::gateway::download::Download;
use crate::gateway::json_body::parse_json;
use crate::gateway::multipart::STALL_TIMEOUT;
use crate::gateway::pipeline::Call;
use crate::gateway::{body, respond};

impl Api {
    pub(super) async fn list_stores(&self, call: &Call) -> HttpResult {
        let storage = self.platform.storage();
        let namespace = call.namespace()?;
        let stores = storage
            .list_stores(caller(call, &namespace))
            .await
            .map_err(api_error)?;
        let usage = if call.get(&USAGE)? {
            let usage = storage.store_usage(caller(call, &namespace), &stores);
            Some(usage.await.map_err(api_error)?)
        } else {
            None
        };
        respond::ok(&StoreList { stores, usage })
    }

    pub(super) async fn list_objects(&self, call: &Call) -> HttpResult {
        let storage = self.platform.storage();
        let namespace = call.namespace()?;
        let list = ListObjects {
            store: call.get(&STORE)?,
            prefix: call.get(&KEY_PREFIX)?.unwrap_or_default(),
            delimiter: call.get(&DELIMITER)?.unwrap_or_default(),
            after: String::new(),
            cursor: call.get(&CURSOR)?.unwrap_or_default(),
            limit: Some(call.get(&KEY_LIMIT)? as u64),
        };
        let page = storage.list_objects(caller(call, &namespace), &list).await;
        respond::ok(&page.map_err(api_error)?)
    }

    pub(super) async fn get_object(&self, call: &Call) -> HttpResult {
        let storage = self.platform.storage();
        let namespace = call.namespace()?;
        let store = call.get(&STORE)?;
        let key = call.get(&KEY)?;
        let caller = caller(call, &namespace);
        let found = storage.find_object(caller, &store, &key, true).await;
        let Some((info, inline)) = found.map_err(api_error)? else {
            return Err(ApiError::not_found(format!("{store} has no such key")));
        };
        let download = Download {
            tag: &format!("\"{}\"", info.etag),
            bytes: info.size,
            content_type: "application/octet-stream",
            cache_control: "no-store",
        };
        Ok(download.to_response(call, |from, until| {
            if inline.is_empty() {
                let chunks = storage.read_object(caller, info.version, from..until);
                return chunks.map_err(api_error).boxed_local();
            }
            stream::iter([Ok(inline.slice(from as usize..until as usize))]).boxed_local()
        }))
    }

    pub(super) async fn put_object(&self, mut call: Call) -> HttpResult {
        let mut content = std::mem::replace(&mut call.body, Payload::None);
        let response = self.write_object(&call, &mut content).await;
        body::drain(&mut content).await;
        response
    }

    async fn write_object(&self, call: &Call, content: &mut Payload) -> HttpResult {
        body::reject_encoding(call.request.headers())?;
        let storage = self.platform.storage();
        let namespace = call.namespace()?;
        let put = PutObject {
            store: call.get(&STORE)?,
            key: call.get(&KEY)?,
            metadata: call.get(&METADATA)?.unwrap_or_default(),
            expires: call.get(&EXPIRES)?,
            condition: None,
            checksum: None,
        };
        put.check_metadata().map_err(api_error)?;
        let mut writer = storage
            .put_object(caller(call, &namespace), put)
            .map_err(api_error)?;
        let started = Instant::now();
        let mut received = 0;
        loop {
            let bytes = match timeout(STALL_TIMEOUT, content.next()).await {
                Ok(None) => return respond::ok(&writer.finish().await.map_err(api_error)?),
                Ok(Some(bytes)) if !body::is_too_slow(started, received) => bytes,
                _ => return Err(ApiError::validation("the upload is too slow")),
            };
            let bytes = bytes.map_err(|error| body::broken(&error))?;
            received += bytes.len() as u64;
            writer.write(bytes).await.map_err(api_error)?;
            writer.take_slot().await.map_err(api_error)?;
        }
    }

    pub(super) async fn put_objects(&self, mut call: Call) -> HttpResult {
        let body = call.read(SQL_BODY_MAX_BYTES, "the request body").await?;
        let NewObjects { objects } = parse_json("objects", &body)?;
        let namespace = call.namespace()?;
        let store = call.get(&STORE)?;
        let stored = objects.len();
        let storage = self.platform.storage();
        let written = storage.put_objects(caller(&call, &namespace), &store, objects);
        written.await.map_err(api_error)?;
        respond::ok(&ObjectsStored { stored })
    }

    pub(super) async fn delete_object(&self, call: &Call) -> HttpResult {
        let storage = self.platform.storage();
        let namespace = call.namespace()?;
        let store = call.get(&STORE)?;
        // The key is left out, because it may be tenant data.
        super::audited::name_resource(&store.to_string());
        let keys = [call.get(&KEY)?];
        let deleted = storage.delete_objects(caller(call, &namespace), &store, &keys);
        deleted.await.map_err(api_error)?;
        let status = "ok".into();
        respond::ok(&ObjectDeleted { status })
    }
}
