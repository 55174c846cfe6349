//! Signed URLs, which give access to a stored file without a credential.

use actix_web::http::header::{CONTENT_SECURITY_POLICY, X_FRAME_OPTIONS};
use orama_actors::media_type;
use orama_actors::storage::{self, PublicUrl, StorageError};
use orama_cluster::files::Verification;
use orama_proto::api::storage::FileUrlRequest;
use orama_proto::limits::JSON_BODY_MAX_BYTES;
use orama_proto::{Namespace, Timestamp};

use super::parameters::storage::{MEDIA_TYPE, SIGNATURE, UNTIL};
use super::storage::{caller, file_response};
use super::{Api, HttpResult};
use crate::gateway::json_body::parse_json;
use crate::gateway::pipeline::Call;
use crate::gateway::{download, respond};

impl Api {
    pub(super) async fn file_url(&self, mut call: Call) -> HttpResult {
        let body = call.read(JSON_BODY_MAX_BYTES, "the request body").await?;
        let request: FileUrlRequest = parse_json("url", &body)?;
        self.reauthenticate_signer(&call).await?;
        super::audited::name_resource(&request.cid);
        let namespace = call.namespace()?;
        let storage = self.platform.storage();
        let url = storage.public_url(caller(&call, &namespace), call.principal.key_id(), request);
        respond::ok(&url.await.map_err(storage::api_error)?)
    }

    pub(super) async fn public_file(&self, call: &Call) -> HttpResult {
        let namespace = Namespace::parse(call.capture(0))?;
        let cid = call.capture(1);
        let content_type = call.get(&MEDIA_TYPE)?.unwrap_or_default();
        let signature = call.get(&SIGNATURE)?.unwrap_or_default();
        let until = call.get(&UNTIL)?;
        let url = PublicUrl {
            namespace: &namespace,
            cid,
            content_type: &content_type,
            until,
        };
        let storage = self.platform.storage();
        let check = || storage.check_public_url(url, &signature);
        let mut checked = check();
        if matches!(checked, Err(StorageError::UnknownSignature)) {
            self.platform.meta().catch_up().await?;
            checked = check();
        }
        checked.map_err(storage::api_error)?;
        self.check_metadata_is_current()?;
        let opened = storage.open(caller(call, &namespace), cid).await;
        let (mut record, file) = opened.map_err(storage::api_error)?;
        storage.record_read(&namespace, &record);
        // The name may be another user's.
        if record.has_several_names() {
            record.name.clear();
        }

        let cache_control = match until.map(|until| until.saturating_sub(Timestamp::now().secs())) {
            None => "public, max-age=31536000, immutable".to_owned(),
            Some(remaining) => format!("private, max-age={remaining}, immutable"),
        };
        // Other hosts are shared with other tenants, so a document is only downloaded there.
        let is_passive = media_type::is_passive(&content_type);
        let is_inline = is_passive || call.host_namespace.as_ref() == Some(&namespace);
        let disposition = if is_inline { "inline" } else { "attachment" };
        let mut response = file_response(
            call,
            &record,
            file,
            Verification::Fast,
            &media_type::header(&content_type),
            &cache_control,
            disposition,
        );
        download::set(&mut response, X_FRAME_OPTIONS, "SAMEORIGIN");
        // It may be an upload, so it gets an origin of its own, without scripts and forms.
        if !is_passive {
            download::set(&mut response, CONTENT_SECURITY_POLICY, "sandbox");
        }
        Ok(response)
    }
}
