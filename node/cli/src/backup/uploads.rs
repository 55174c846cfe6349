//! Writes objects to a bucket, with a checksum if it demands one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use object_store::path::Path;
use object_store::{Error, ObjectStore, PutMode, PutPayload};

/// The end of the message with which a bucket with a default retention period rejects an upload without a checksum.
const CHECKSUM_REQUIRED: &str = "is required for Put Object requests with Object Lock parameters";

#[derive(Clone)]
pub struct Uploads {
    store: Arc<dyn ObjectStore>,
    /// Only for buckets that demand it, because not every service accepts the header.
    with_checksums: Arc<dyn ObjectStore>,
    needs_checksums: Arc<AtomicBool>,
}

impl Uploads {
    pub fn new(store: Arc<dyn ObjectStore>, with_checksums: Arc<dyn ObjectStore>) -> Self {
        Self {
            store,
            with_checksums,
            needs_checksums: Arc::default(),
        }
    }

    /// The client for all other requests.
    pub fn store(&self) -> &Arc<dyn ObjectStore> {
        &self.store
    }

    pub async fn put(&self, path: &Path, payload: PutPayload, mode: PutMode) -> Result<(), Error> {
        if !self.needs_checksums.load(Ordering::Relaxed) {
            match self
                .store
                .put_opts(path, payload.clone(), mode.clone().into())
                .await
            {
                Err(error) if error.to_string().contains(CHECKSUM_REQUIRED) => {
                    self.needs_checksums.store(true, Ordering::Relaxed);
                }
                result => return result.map(drop),
            }
        }
        let put = self.with_checksums.put_opts(path, payload, mode.into());
        put.await.map(drop)
    }
}
