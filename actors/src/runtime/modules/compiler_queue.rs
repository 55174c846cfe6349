//! The order of compilations: first those that a caller waits for, and otherwise by arrival.

use std::collections::HashMap;
use std::sync::Arc;

use orama_proto::ContentId;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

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
}

impl CompilerQueue {
    pub(super) fn new(at_once: usize) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(at_once)),
            awaited: Counts::default(),
            queued: Counts::default(),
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
        loop {
            let permit = permit(&self.permits).await?;
            if !self.must_yield(module) {
                return Ok(permit);
            }
            drop(permit);
            tokio::task::yield_now().await;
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
