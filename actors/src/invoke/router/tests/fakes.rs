//! Fakes for an invoker: a function catalog, a blob store, and a secret store that blocks until the test releases it.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Instant;

use async_trait::async_trait;
use bytes::Bytes;
use orama_cluster::BlobError;
use orama_proto::function::{FunctionStatus, FunctionVersion};
use orama_proto::host_error::HostError;
use orama_proto::{ContentId, FunctionName, Namespace, SecretName};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use crate::invoke::worker::{Blobs, Catalog};
use crate::runtime::BoxFuture;
use crate::secrets::SecretStore;

/// The functions that a node knows.
#[derive(Default)]
pub(super) struct Functions {
    pub(super) known: Mutex<Vec<Arc<FunctionVersion>>>,
    /// Functions that other nodes acknowledged. They are known here once the metadata is confirmed.
    pub(super) unconfirmed: Mutex<Vec<Arc<FunctionVersion>>>,
    pub(super) no_leader: AtomicBool,
    pub(super) confirms: AtomicUsize,
}

impl Functions {
    fn find(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
        version: Option<u64>,
    ) -> Option<Arc<FunctionVersion>> {
        let known = self.known.lock();
        let all = known.iter().filter(|f| {
            f.namespace == *namespace && f.name == *name && version.is_none_or(|v| f.version == v)
        });
        all.max_by_key(|f| f.version).cloned()
    }
}

/// A shared handle, so that the test keeps one.
pub(super) struct Shared(pub(super) Arc<Functions>);

impl Catalog for Shared {
    fn resolve(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
        version: Option<u64>,
    ) -> Option<Arc<FunctionVersion>> {
        let found = self.0.find(namespace, name, version)?;
        (found.status == FunctionStatus::Active).then_some(found)
    }
    fn exists(&self, namespace: &Namespace, name: &FunctionName, version: Option<u64>) -> bool {
        self.0.find(namespace, name, version).is_some()
    }
    fn trigger_kinds(&self, _: &Namespace, _: &FunctionName) -> orama_cluster::meta::TriggerKinds {
        Default::default()
    }
    fn confirm(&self, _: Instant) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            self.0.confirms.fetch_add(1, Ordering::SeqCst);
            tokio::task::yield_now().await;
            if self.0.no_leader.load(Ordering::SeqCst) {
                return Err("no leader".to_owned());
            }
            let unconfirmed = std::mem::take(&mut *self.0.unconfirmed.lock());
            self.0.known.lock().extend(unconfirmed);
            Ok(())
        })
    }
}

/// Blocks a node's guests until the test opens it.
pub(super) struct Gate {
    pub(super) waiting: AtomicUsize,
    pub(super) open: Semaphore,
}

impl Gate {
    pub(super) fn open(&self) {
        self.open.add_permits(1_000);
    }
}

pub(super) struct Services(pub(super) Arc<Gate>);

#[async_trait]
impl SecretStore for Services {
    async fn secret(
        &self,
        _: &Namespace,
        _: &SecretName,
    ) -> Result<Option<Zeroizing<Vec<u8>>>, HostError> {
        self.0.waiting.fetch_add(1, Ordering::SeqCst);
        self.0.open.acquire().await.unwrap().forget();
        Ok(None)
    }
}

/// The modules of a test, which every node finds on its disk.
#[derive(Clone, Default)]
pub(super) struct Disk(pub(super) Arc<Mutex<HashMap<ContentId, Bytes>>>);

impl Blobs for Disk {
    fn ensure(&self, _: ContentId) -> BoxFuture<'_, Result<(), BlobError>> {
        Box::pin(std::future::ready(Ok(())))
    }
    fn get(&self, cid: ContentId) -> BoxFuture<'_, Result<Bytes, BlobError>> {
        let found = self.0.lock().get(&cid).cloned();
        Box::pin(std::future::ready(found.ok_or(BlobError::Missing(cid))))
    }
}
