//! Signed public URLs for files.
//!
//! Nothing is stored for them. A URL contains the file's id, media type and expiry, signed with the cluster's keys.
//! Every node can therefore verify it, and its response never changes.

use std::sync::Arc;

use orama_proto::api::storage::{FileUrl, FileUrlRequest};
use orama_proto::credentials::Signed;
use orama_proto::{ApiError, Namespace, Timestamp};

use super::url_signature::{self, UrlKey};
use super::{Storage, StorageError};
use crate::database::SqlCaller;
use crate::metadata::{Provenance, Standing};
use crate::{errors, media_type};

/// The longest TTL of an expiring URL: ten years.
const TTL_MAX_SECS: u64 = 10 * 365 * 86_400;

/// Returns the cluster's current keys for URLs, newest first.
pub(super) type UrlKeys = Box<dyn Fn() -> Arc<[UrlKey]> + Send + Sync>;

/// The signed fields of a public URL.
#[derive(Debug, Clone, Copy)]
pub struct PublicUrl<'a> {
    pub namespace: &'a Namespace,
    pub cid: &'a str,
    pub content_type: &'a str,
    /// The expiry, in seconds since the epoch.
    pub until: Option<u64>,
}

impl Storage {
    /// Creates a public URL for a file of the caller's namespace. `issuer` is the id of the API key that asks for it,
    /// if one does.
    pub async fn public_url(
        &self,
        caller: SqlCaller<'_>,
        issuer: Option<&str>,
        request: FileUrlRequest,
    ) -> Result<FileUrl, StorageError> {
        let until = match request.expires_in.unwrap_or(0) {
            0 => None,
            // Rounds up to the next whole second.
            seconds @ ..=TTL_MAX_SECS => Some(Timestamp::now().secs() + seconds + 1),
            _ => {
                let rule = format!("a public URL expires within {TTL_MAX_SECS} seconds, or never");
                return Err(StorageError::Invalid(rule));
            }
        };
        let record = self.status(caller, &request.cid).await?;
        let content_type = match request.content_type.as_deref() {
            None | Some("") => media_type::from_file_name(&record.name).to_owned(),
            Some(requested) => media_type::parse(requested).ok_or_else(|| {
                let rule = "a file's type is written like image/png, without parameters";
                StorageError::Invalid(rule.into())
            })?,
        };
        let namespace = caller.namespace;
        let cid = record.cid.as_str();
        let url = PublicUrl {
            namespace,
            cid,
            content_type: &content_type,
            until,
        };
        let signature = self
            .signature(url, issuer)
            .map_err(|error| StorageError::Unsigned(Box::new(error)))?;
        let encoded_type = content_type.replace('+', "%2B");
        let expiry_param = until.map_or(String::new(), |until| format!("&until={until}"));
        Ok(FileUrl {
            path: format!(
                "/v1/files/{namespace}/{cid}?type={encoded_type}{expiry_param}&signature={signature}"
            ),
            content_type,
            expires_at: until.map(|until| Timestamp(until * 1_000_000)),
        })
    }

    /// Checks a URL's signature and expiry, and that it was not revoked.
    pub fn check_public_url(
        &self,
        url: PublicUrl<'_>,
        signature: &str,
    ) -> Result<(), StorageError> {
        let provenance = url_signature::verify(&(self.0.url_keys)(), url, signature)?;
        let revocations = self.0.cluster.meta().revocations(url.namespace);
        match provenance.standing(&revocations, Signed::Urls) {
            Standing::Valid => {}
            Standing::Revoked => return Err(StorageError::Address("this URL was revoked")),
            Standing::Ahead => return Err(StorageError::UnknownSignature),
        }
        match url.until {
            Some(until) if until <= Timestamp::now().secs() => {
                Err(StorageError::Address("this URL has expired"))
            }
            _ => Ok(()),
        }
    }

    fn signature(&self, url: PublicUrl<'_>, issuer: Option<&str>) -> Result<String, ApiError> {
        // The signing key is taken before the API key is checked, so a revoked key gets no URL from a later rotation.
        let keys = (self.0.url_keys)();
        let key = keys.first().ok_or_else(errors::no_signing_key)?;
        let meta = self.0.cluster.meta();
        let provenance = Provenance::now(meta, url.namespace, Signed::Urls, issuer)?;
        Ok(key.sign(url, &provenance))
    }
}
