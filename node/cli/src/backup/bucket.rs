//! Backup storage in an S3 bucket, such as `s3://backups/orama`.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::mpsc;
use std::time::Duration;

use futures::{FutureExt, StreamExt, TryStreamExt};
use object_store::aws::Checksum;
use object_store::client::{HttpError, HttpErrorKind};
use object_store::path::Path;
use object_store::{BackoffConfig, Error, ObjectStore, ObjectStoreExt, PutMode, RetryConfig};
use parking_lot::Mutex;
use tokio::runtime::Runtime;

use super::aws_settings::AwsSettings;
use super::bucket_lock::BucketLock;
use super::uploads::Uploads;
use super::window::Window;
use super::{BACKUPS_DIR, KEY_CHECK_FILE, LOCK_FILE};
use crate::error::{CliError, Result};

/// Retries connection errors, 429 and 5xx for 30 s. `max_retries` is set so high that only the timeout applies.
const RETRY: RetryConfig = RetryConfig {
    retry_timeout: Duration::from_secs(30),
    max_retries: 300,
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(100),
        max_backoff: Duration::from_secs(1),
        base: 2.0,
    },
};
/// Attempts for a stalled request. We retry these ourselves because the S3 client does not: one timeout exhausts its
/// retry budget, and it never retries a timed-out delete.
const STALL_ATTEMPTS: u32 = 3;
/// S3 reports a stalled upload as a 400 with this code. The S3 client exposes the response only as text.
const REQUEST_TIMEOUT: &str = "<Code>RequestTimeout</Code>";

/// A key prefix within a bucket.
///
/// Uploads and deletions can be queued. Every other request waits for them first, and fails if one of them has failed.
pub struct Bucket {
    uploads: Uploads,
    lock: Option<BucketLock>,
    queued: Mutex<Result<Window<Request<()>>, Failure>>,
    name: String,
    prefix: Path,
    /// The names and sizes of all files. They are listed once, to avoid an existence request per chunk.
    listing: Mutex<Option<HashMap<String, u64>>>,
    /// A separate runtime for requests, so that callers can block on them as on disk I/O.
    runtime: Option<Runtime>,
}

#[derive(Clone)]
pub struct Failure {
    action: &'static str,
    shown: String,
    reason: String,
}

/// A [`CliError::File`], as for a directory.
impl From<Failure> for CliError {
    fn from(failure: Failure) -> Self {
        Self::file(failure.action, failure.shown)(std::io::Error::other(failure.reason))
    }
}

/// A request in flight.
pub struct Request<T> {
    action: &'static str,
    shown: String,
    response: mpsc::Receiver<Result<T, Error>>,
}

impl<T> Request<T> {
    pub fn wait(self) -> Result<T, Failure> {
        let reason = match self.response.recv() {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(error)) => summarize(&error),
            Err(_) => "the command is ending".to_owned(),
        };
        Err(Failure {
            action: self.action,
            shown: self.shown,
            reason,
        })
    }
}

impl Drop for Bucket {
    fn drop(&mut self) {
        // Only a command that has failed leaves requests queued. The next run reuses what they write.
        let _ = self.flush();
        if let Some(lock) = self.lock.take() {
            let _ = self
                .spawn("cannot release", LOCK_FILE, lock.release().map(Ok))
                .wait();
        }
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

fn below(prefix: &Path, name: &str) -> Path {
    let name = Path::parse(name).unwrap_or_else(|_| Path::from(name));
    prefix.parts().chain(name.parts()).collect()
}

/// An error and its causes, outermost first.
fn causes(error: &Error) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
    let first: &(dyn std::error::Error + 'static) = error;
    std::iter::successors(Some(first), |&error| error.source())
}

/// Whether a request timed out, or lost its connection midway.
fn is_stall(error: &Error) -> bool {
    let http = causes(error).find_map(|cause| cause.downcast_ref::<HttpError>());
    matches!(
        http.map(HttpError::kind),
        Some(HttpErrorKind::Timeout | HttpErrorKind::Interrupted)
    ) || error.to_string().contains(REQUEST_TIMEOUT)
}

/// Shortens an error to one line with its root cause, such as an untrusted certificate. Of the XML body that S3
/// services add, only the message is kept.
fn summarize(error: &Error) -> String {
    let mut text = error.to_string();
    let root = causes(error).last().map(ToString::to_string);
    if let Some(root) = root.filter(|root| !text.contains(root.as_str())) {
        text = format!("{text}: {root}");
    }
    let Some((error, xml)) = text.split_once("<?xml") else {
        return text;
    };
    let message = xml
        .split_once("<Message>")
        .and_then(|(_, rest)| rest.split_once("</Message>"))
        .map_or("", |(message, _)| message);
    format!("{error}{message}")
}

impl Bucket {
    /// Opens `BUCKET/PREFIX`.
    ///
    /// # Errors
    /// When the AWS settings are invalid.
    pub fn open(location: &str) -> Result<Self> {
        orama_proto::tls::install_provider();
        let (bucket, prefix) = location.split_once('/').unwrap_or((location, ""));
        let failed =
            |error: &dyn std::fmt::Display| CliError::Failed(format!("s3://{location}: {error}"));
        let settings = AwsSettings::from_env()?;
        let mut builder = settings.builder()?.with_bucket_name(bucket);
        // Files are deleted one by one anyway, and not every service has `DeleteObjects`.
        builder = builder.with_disable_bulk_delete(true);
        if settings.needs_instance_role() {
            // Fetch credentials with few retries, to fail fast outside EC2, where there is no metadata service.
            let retry = RetryConfig {
                max_retries: 2,
                ..RETRY
            };
            let fail_fast = builder
                .clone()
                .with_retry(retry)
                .build()
                .map_err(|error| failed(&error))?;
            builder = builder.with_credentials(Arc::clone(fail_fast.credentials()));
        }
        let builder = builder.with_retry(RETRY);
        let store = builder.clone().build().map_err(|error| failed(&error))?;
        let with_checksums = builder
            .with_credentials(Arc::clone(store.credentials()))
            .with_checksum_algorithm(Checksum::SHA256)
            .build()
            .map_err(|error| failed(&error))?;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .map_err(|error| failed(&error))?;
        let mut opened = Self {
            uploads: Uploads::new(Arc::new(store), Arc::new(with_checksums)),
            lock: None,
            queued: Mutex::new(Ok(Window::default())),
            name: bucket.to_owned(),
            prefix: Path::from(prefix),
            listing: Mutex::new(None),
            runtime: Some(runtime),
        };
        // Releases before 0.3.4 percent-encoded the prefix, and their backups stay there.
        if let Ok(literal) = Path::parse(prefix.trim_matches('/'))
            && literal != opened.prefix
        {
            let encoded = std::mem::replace(&mut opened.prefix, literal);
            if !opened.has_backups(&opened.prefix)? && opened.has_backups(&encoded)? {
                opened.prefix = encoded;
            }
        }
        Ok(opened)
    }

    /// Keeps other commands from writing until the bucket is dropped. Returns false if one of them is running.
    pub fn lock(&mut self) -> Result<bool> {
        let uploads = self.uploads.clone();
        let acquire = move |_, path| BucketLock::acquire(uploads.clone(), path);
        self.lock = self.begin("cannot write", LOCK_FILE, acquire).wait()?;
        Ok(self.lock.is_some())
    }

    /// Whether a prefix has the key check file or a manifest. A policy may allow only one of the two forms of a prefix.
    fn has_backups(&self, prefix: &Path) -> Result<bool> {
        let key_check = below(prefix, KEY_CHECK_FILE);
        let manifests = below(prefix, BACKUPS_DIR);
        let request = self.begin("cannot read", "", move |store, _| {
            let key_check = key_check.clone();
            let manifests = manifests.clone();
            async move {
                match store.get(&key_check).await {
                    Ok(_) => Ok(true),
                    Err(Error::NotFound { .. }) => {
                        let first = store.list(Some(&manifests)).next().await;
                        Ok(first.transpose()?.is_some())
                    }
                    Err(Error::PermissionDenied { .. }) => Ok(false),
                    Err(error) => Err(error),
                }
            }
        });
        Ok(request.wait()?)
    }

    /// The full name of a file, for messages.
    pub fn show(&self, name: &str) -> String {
        format!("s3://{}/{}", self.name, self.path(name))
    }

    fn path(&self, name: &str) -> Path {
        below(&self.prefix, name)
    }

    /// Starts a request on the other runtime.
    fn begin<T, F>(
        &self,
        action: &'static str,
        name: &str,
        request: impl Fn(Arc<dyn ObjectStore>, Path) -> F + Send + 'static,
    ) -> Request<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let store = Arc::clone(self.uploads.store());
        let path = self.path(name);
        let attempts = async move {
            let mut attempt = 1;
            loop {
                let response = request(Arc::clone(&store), path.clone());
                match response.await {
                    Err(error) if attempt < STALL_ATTEMPTS && is_stall(&error) => attempt += 1,
                    result => return result,
                }
            }
        };
        self.spawn(action, name, attempts)
    }

    fn spawn<T: Send + 'static>(
        &self,
        action: &'static str,
        name: &str,
        request: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Request<T> {
        let (sender, response) = mpsc::sync_channel(1);
        if let Some(runtime) = &self.runtime {
            runtime.spawn(request.map(move |result| sender.send(result).is_ok()));
        }
        Request {
            action,
            shown: self.show(name),
            response,
        }
    }

    /// Runs `change` on the queued requests. A failure stays, so that no later request can overlook it.
    fn with_queued(
        &self,
        change: impl FnOnce(&mut Window<Request<()>>) -> Result<(), Failure>,
    ) -> Result<()> {
        let mut queued = self.queued.lock();
        let window = queued.as_mut().map_err(|failure| failure.clone())?;
        Ok(change(window).inspect_err(|failure| *queued = Err(failure.clone()))?)
    }

    fn queue(&self, bytes: u64, begin: impl FnOnce() -> Request<()>) -> Result<()> {
        if self.lock.as_ref().is_some_and(BucketLock::is_lost) {
            let lock = self.show(LOCK_FILE);
            return Err(CliError::Failed(format!(
                "another command has taken over {lock}, because this one was paused or cut off"
            )));
        }
        self.with_queued(|window| {
            while !window.has_room(bytes) {
                window.pop().map_or(Ok(()), Request::wait)?;
            }
            window.push(begin(), bytes);
            Ok(())
        })
    }

    /// Waits for the queued uploads and deletions.
    pub fn flush(&self) -> Result<()> {
        self.with_queued(|window| std::iter::from_fn(|| window.pop()).try_for_each(Request::wait))
    }

    /// Starts to read a file. The response is `None` when it does not exist.
    pub fn begin_read(&self, name: &str) -> Result<Request<Option<Vec<u8>>>> {
        self.flush()?;
        Ok(self.begin("cannot read", name, |store, path| async move {
            match store.get(&path).await {
                Ok(found) => Ok(Some(found.bytes().await?.to_vec())),
                Err(Error::NotFound { .. }) => Ok(None),
                Err(error) => Err(error),
            }
        }))
    }

    /// The size of a file; `None` when it does not exist.
    pub fn size(&self, name: &str) -> Result<Option<u64>> {
        let mut listing = self.listing.lock();
        let files = match listing.take() {
            Some(files) => files,
            None => self.list("")?.into_iter().collect(),
        };
        Ok(listing.insert(files).get(name).copied())
    }

    /// Refreshes [`Self::size`]. Returns whether a file that it knew is gone.
    pub fn list_again(&self) -> Result<bool> {
        let files: HashMap<String, u64> = self.list("")?.into_iter().collect();
        let mut listing = self.listing.lock();
        let mut known = listing.iter().flat_map(HashMap::keys);
        let has_lost = known.any(|name| !files.contains_key(name));
        *listing = Some(files);
        Ok(has_lost)
    }

    pub fn queue_write(&self, name: &str, bytes: Vec<u8>) -> Result<()> {
        let size = bytes.len() as u64;
        let payload = object_store::PutPayload::from(bytes);
        let uploads = self.uploads.clone();
        let put = move |_, path: Path| {
            let payload = payload.clone();
            let uploads = uploads.clone();
            async move { uploads.put(&path, payload, PutMode::Overwrite).await }
        };
        self.queue(size, || self.begin("cannot write", name, put))?;
        if let Some(listing) = &mut *self.listing.lock() {
            listing.insert(name.to_owned(), size);
        }
        Ok(())
    }

    pub fn queue_delete(&self, name: &str) -> Result<()> {
        let delete = |store: Arc<dyn ObjectStore>, path: Path| async move {
            match store.delete(&path).await {
                // An earlier attempt may have deleted it.
                Err(Error::NotFound { .. }) => Ok(()),
                result => result,
            }
        };
        self.queue(0, || self.begin("cannot delete", name, delete))?;
        if let Some(listing) = &mut *self.listing.lock() {
            listing.remove(name);
        }
        Ok(())
    }

    /// The names of all files below a directory, with their sizes.
    pub fn list(&self, prefix: &str) -> Result<Vec<(String, u64)>> {
        self.flush()?;
        let request = self.begin("cannot list", prefix, |store, path| async move {
            let objects = store.list(Some(&path));
            objects
                .map_ok(|object| (object.location, object.size))
                .try_collect::<Vec<_>>()
                .await
        });
        let listed = request.wait()?;
        let root = self.path("");
        let name = |(path, bytes): (Path, u64)| {
            let parts: Vec<String> = path
                .prefix_match(&root)?
                .map(|part| part.as_ref().to_owned())
                .collect();
            // Consoles and copy tools add an empty object for each folder. Only manifests are listed when empty.
            let is_manifest = matches!(&parts[..], [dir, _] if dir == BACKUPS_DIR);
            (bytes > 0 || is_manifest).then(|| (parts.join("/"), bytes))
        };
        Ok(listed.into_iter().filter_map(name).collect())
    }
}
