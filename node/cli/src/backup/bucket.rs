//! Backup storage in an S3 bucket, such as `s3://backups/orama`.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::mpsc;
use std::time::Duration;

use futures::TryStreamExt;
use object_store::client::{HttpError, HttpErrorKind};
use object_store::path::Path;
use object_store::{BackoffConfig, Error, ObjectStore, ObjectStoreExt, RetryConfig};
use parking_lot::Mutex;
use tokio::runtime::Runtime;

use super::aws_settings::AwsSettings;
use super::{BACKUPS_DIR, KEY_CHECK_FILE};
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
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    name: String,
    prefix: Path,
    /// The names of all files. They are listed once, to avoid an existence request per chunk.
    cached_names: Mutex<Option<HashSet<String>>>,
    /// A separate runtime for requests, so that callers can block on them as on disk I/O.
    runtime: Option<Runtime>,
}

impl Drop for Bucket {
    fn drop(&mut self) {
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
        // This fails only when a provider is installed already.
        #[expect(deprecated, reason = "ring lacks post-quantum algorithms")]
        let _ = rustls::crypto::ring::default_provider().install_default();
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
        let store = builder
            .with_retry(RETRY)
            .build()
            .map_err(|error| failed(&error))?;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .map_err(|error| failed(&error))?;
        let mut opened = Self {
            store: Arc::new(store),
            name: bucket.to_owned(),
            prefix: Path::from(prefix),
            cached_names: Mutex::new(None),
            runtime: Some(runtime),
        };
        // Releases before 0.3.4 percent-encoded the prefix, and their backups stay there.
        if let Ok(literal) = Path::parse(prefix.trim_matches('/'))
            && literal != opened.prefix
        {
            let encoded = std::mem::replace(&mut opened.prefix, literal);
            if !opened.shows(opened.path(KEY_CHECK_FILE))?
                && opened.shows(below(&encoded, KEY_CHECK_FILE))?
            {
                opened.prefix = encoded;
            }
        }
        Ok(opened)
    }

    /// Whether an object exists and may be read. A policy may allow only one of the two forms of a prefix.
    fn shows(&self, path: Path) -> Result<bool> {
        self.block_on("cannot read", "", |store, _| {
            let path = path.clone();
            async move {
                match store.get(&path).await {
                    Ok(_) => Ok(true),
                    Err(Error::NotFound { .. } | Error::PermissionDenied { .. }) => Ok(false),
                    Err(error) => Err(error),
                }
            }
        })
    }

    /// The full name of a file, for messages.
    pub fn show(&self, name: &str) -> String {
        format!("s3://{}/{}", self.name, self.path(name))
    }

    fn path(&self, name: &str) -> Path {
        below(&self.prefix, name)
    }

    /// Runs a request on the other runtime and waits for it. A failure is a [`CliError::File`], as for a directory.
    fn block_on<T, F>(
        &self,
        action: &'static str,
        name: &str,
        request: impl Fn(Arc<dyn ObjectStore>, Path) -> F,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let failed =
            |reason: String| CliError::file(action, self.show(name))(std::io::Error::other(reason));
        let runtime = self
            .runtime
            .as_ref()
            .ok_or_else(|| failed("the command is ending".into()))?;
        let mut attempt = 1;
        loop {
            let (sender, receiver) = mpsc::sync_channel(1);
            let response = request(Arc::clone(&self.store), self.path(name));
            runtime.spawn(async move { sender.send(response.await).is_ok() });
            match receiver.recv().map_err(|error| failed(error.to_string()))? {
                Err(error) if attempt < STALL_ATTEMPTS && is_stall(&error) => attempt += 1,
                result => return result.map_err(|error| failed(summarize(&error))),
            }
        }
    }

    /// Reads a file; `None` when it does not exist.
    pub fn read(&self, name: &str) -> Result<Option<Vec<u8>>> {
        self.block_on("cannot read", name, |store, path| async move {
            match store.get(&path).await {
                Ok(found) => Ok(Some(found.bytes().await?.to_vec())),
                Err(Error::NotFound { .. }) => Ok(None),
                Err(error) => Err(error),
            }
        })
    }

    /// Whether a file exists.
    pub fn has(&self, name: &str) -> Result<bool> {
        let mut cached_names = self.cached_names.lock();
        let names = match cached_names.take() {
            Some(names) => names,
            None => self.list("")?.into_iter().map(|(name, _)| name).collect(),
        };
        Ok(cached_names.insert(names).contains(name))
    }

    /// Writes a file.
    pub fn write(&self, name: &str, bytes: Vec<u8>) -> Result<()> {
        let payload = object_store::PutPayload::from(bytes);
        self.block_on("cannot write", name, |store, path| {
            let payload = payload.clone();
            async move { store.put(&path, payload).await }
        })?;
        if let Some(cached_names) = &mut *self.cached_names.lock() {
            cached_names.insert(name.to_owned());
        }
        Ok(())
    }

    /// Deletes a file.
    pub fn delete(&self, name: &str) -> Result<()> {
        self.block_on("cannot delete", name, |store, path| async move {
            match store.delete(&path).await {
                // An earlier attempt may have deleted it.
                Err(Error::NotFound { .. }) => Ok(()),
                result => result,
            }
        })?;
        if let Some(cached_names) = &mut *self.cached_names.lock() {
            cached_names.remove(name);
        }
        Ok(())
    }

    /// The names of all files below a directory, with their sizes.
    pub fn list(&self, prefix: &str) -> Result<Vec<(String, u64)>> {
        let listed = self.block_on("cannot list", prefix, |store, path| async move {
            let objects = store.list(Some(&path));
            objects
                .map_ok(|object| (object.location, object.size))
                .try_collect::<Vec<_>>()
                .await
        })?;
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
