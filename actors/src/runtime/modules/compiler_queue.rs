//! The order of compilations: first those that a caller waits for, and otherwise by arrival.

use std::collections::HashMap;
use std::sync::Arc;

use orama_proto::ContentId;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use super::permit;
use crate::runtime::error::ModuleError;

/// Counts the guards of each module.
#[derive(Default)]
struct Counts(Mutex<HashMap<ContentId, usize>>);

pub(crate) struct CountGuard<'a> {
    counts: &'a Counts,
    module: ContentId,
}

impl Counts {
    fn add(&self, module: ContentId) -> CountGuard<'_> {
        *self.0.lock().entry(module).or_default() += 1;
        CountGuard {
            counts: self,
            module,
        }
    }
}

impl Drop for CountGuard<'_> {
    fn drop(&mut self) {
        let mut counts = self.counts.0.lock();
        if let Some(count @ 2..) = counts.remove(&self.module) {
            counts.insert(self.module, count - 1);
        }
    }
}

pub(crate) struct CompilerQueue {
    permits: Arc<Semaphore>,
    awaited: Counts,
    queued: Counts,
    arrivals: Notify,
}

impl CompilerQueue {
    pub(super) fn new(at_once: usize) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(at_once)),
            awaited: Counts::default(),
            queued: Counts::default(),
            arrivals: Notify::new(),
        }
    }

    /// Lets a module pass the others while the guard exists, even if it is queued already.
    pub(crate) fn prioritize(&self, module: ContentId) -> CountGuard<'_> {
        self.awaited.add(module)
    }

    /// The number of callers that wait for a module.
    pub(crate) fn callers(&self) -> usize {
        self.awaited.0.lock().values().sum()
    }

    /// Waits for a compiler. A snapshot has no `module`, since no caller needs it.
    pub(super) async fn acquire(
        &self,
        module: Option<ContentId>,
    ) -> Result<OwnedSemaphorePermit, ModuleError> {
        let _queued = module.map(|module| self.queued.add(module));
        self.arrivals.notify_waiters();
        loop {
            let permit = permit(&self.permits).await?;
            if !self.must_yield(module) {
                return Ok(permit);
            }
            drop(permit);
            tokio::task::yield_now().await;
        }
    }

    /// Completes when no caller waits for this compilation, while it delays one that a caller waits for.
    pub(super) async fn superseded(&self, module: Option<ContentId>) {
        loop {
            let arrival = self.arrivals.notified();
            if self.must_yield(module) {
                return;
            }
            arrival.await;
        }
    }

    fn must_yield(&self, module: Option<ContentId>) -> bool {
        let awaited = self.awaited.0.lock();
        !module.is_some_and(|module| awaited.contains_key(&module))
            && self
                .queued
                .0
                .lock()
                .keys()
                .any(|other| awaited.contains_key(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_work_without_a_caller_is_superseded() {
        use futures::FutureExt;
        let queue = CompilerQueue::new(1);
        let older = ContentId::of(b"older");
        let newer = ContentId::of(b"newer");
        let _running = queue.acquire(Some(older)).await.unwrap();
        let older_caller = queue.prioritize(older);
        let mut snapshot = std::pin::pin!(queue.superseded(None));
        assert!(snapshot.as_mut().now_or_never().is_none());
        let _newer_caller = queue.prioritize(newer);
        let mut waiting = std::pin::pin!(queue.acquire(Some(newer)));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert!(snapshot.now_or_never().is_some());
        assert!(queue.superseded(Some(older)).now_or_never().is_none());
        drop(older_caller);
        assert!(queue.superseded(Some(older)).now_or_never().is_some());
    }

    #[tokio::test]
    async fn an_awaited_module_passes_earlier_work() {
        let queue = CompilerQueue::new(1);
        let awaited = ContentId::of(b"awaited");
        let running = queue.acquire(None).await.unwrap();
        let order = Mutex::new(Vec::new());
        let compile = async |module| {
            let _permit = queue.acquire(module).await.unwrap();
            order.lock().push(module);
        };
        let caller_arrives = async {
            let guard = queue.prioritize(awaited);
            drop(running);
            guard
        };
        let prefetched = Some(ContentId::of(b"prefetched"));
        let _ = futures::join!(
            compile(None),
            compile(prefetched),
            compile(Some(awaited)),
            caller_arrives
        );
        assert_eq!(order.lock()[0], Some(awaited));
        assert!(queue.awaited.0.lock().is_empty() && queue.queued.0.lock().is_empty());
    }
}
