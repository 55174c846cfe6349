//! Lets one command at a time write to a bucket, by conditional writes of the object `lock`.
//!
//! Its holder rewrites the object regularly. So a lock that stays the same for a while belongs to a command that was
//! killed, whatever the clocks of the two machines say. A released lock is empty, because backups need no right to delete.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use object_store::path::Path;
use object_store::{Error, ObjectStoreExt, PutMode, UpdateVersion};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::uploads::Uploads;

const RENEW_INTERVAL: Duration = Duration::from_secs(5);
/// Longer than the S3 client retries a request.
const ABANDONED_AFTER: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub struct BucketLock {
    is_lost: Arc<AtomicBool>,
    release: oneshot::Sender<()>,
    renewals: JoinHandle<()>,
}

struct LockObject {
    uploads: Uploads,
    path: Path,
}

impl LockObject {
    /// Its content, and the mode of a write that replaces exactly that.
    async fn read(&self) -> Result<(Vec<u8>, PutMode), Error> {
        let found = match self.uploads.store().get(&self.path).await {
            Err(Error::NotFound { .. }) => return Ok((Vec::new(), PutMode::Create)),
            found => found?,
        };
        let mode = PutMode::Update(UpdateVersion {
            e_tag: found.meta.e_tag.clone(),
            version: None,
        });
        Ok((found.bytes().await?.to_vec(), mode))
    }

    /// Writes `new` if the content is `old`. Returns whether the content is `new` afterwards.
    async fn replace(&self, old: &[u8], new: &[u8]) -> Result<bool, Error> {
        let (content, mode) = self.read().await?;
        if content != old {
            return Ok(content == new);
        }
        let put = |mode| self.uploads.put(&self.path, new.to_vec().into(), mode);
        match put(mode).await {
            // A service without conditional writes leaves only the moment since the read unprotected.
            Err(error) if error.to_string().contains("501 Not Implemented") => {
                put(PutMode::Overwrite).await?
            }
            // The S3 client may have repeated a write that took effect.
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => {
                return Ok(self.read().await?.0 == new);
            }
            result => result?,
        }
        Ok(true)
    }
}

fn new_content() -> Vec<u8> {
    uuid::Uuid::new_v4().to_string().into_bytes()
}

impl BucketLock {
    /// Returns `None` if a running command has the lock.
    pub async fn acquire(uploads: Uploads, path: Path) -> Result<Option<Self>, Error> {
        let object = LockObject { uploads, path };
        let (mut found, _) = object.read().await?;
        let since = Instant::now();
        while !found.is_empty() && since.elapsed() < ABANDONED_AFTER {
            sleep(POLL_INTERVAL).await;
            let (later, _) = object.read().await?;
            if later != found && !later.is_empty() {
                return Ok(None);
            }
            found = later;
        }
        let content = new_content();
        if !object.replace(&found, &content).await? {
            return Ok(None);
        }
        let is_lost = Arc::<AtomicBool>::default();
        let (release, released) = oneshot::channel();
        let renewals = tokio::spawn(renew(object, content, released, Arc::clone(&is_lost)));
        Ok(Some(Self {
            is_lost,
            release,
            renewals,
        }))
    }

    /// Whether another command has taken over, because this one was paused or cut off.
    pub fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Relaxed)
    }

    pub async fn release(self) {
        drop(self.release);
        // A lock that stays only delays the next command.
        let _ = tokio::time::timeout(RENEW_INTERVAL, self.renewals).await;
    }
}

async fn renew(
    object: LockObject,
    mut content: Vec<u8>,
    mut released: oneshot::Receiver<()>,
    is_lost: Arc<AtomicBool>,
) {
    let mut next = new_content();
    while tokio::time::timeout(RENEW_INTERVAL, &mut released)
        .await
        .is_err()
    {
        match object.replace(&content, &next).await {
            Ok(true) => content = std::mem::replace(&mut next, new_content()),
            Ok(false) => return is_lost.store(true, Ordering::Relaxed),
            // The command's own requests report a service that stays unavailable.
            Err(_) => {}
        }
    }
    let _ = object.replace(&content, b"").await;
}
