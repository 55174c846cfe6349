//! Resolves the names of proxied requests. Behind a proxy, queries for public names often get no response at all.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::outbound::resolver::Lookup;
use crate::outbound::{Failure, Problem};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Each lookup occupies a thread until the resolver gives up. This also bounds the number of kept results.
const RUNNING_MAX: usize = 32;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the result of a slow lookup spares other requests the wait.
const SLOW_RESULT_TTL: Duration = Duration::from_secs(60);

#[derive(Debug, Clone)]
struct SharedLookup {
    deadline: Instant,
    addresses: watch::Receiver<Option<Vec<IpAddr>>>,
}

#[derive(Debug)]
pub(super) struct Lookups {
    by_name: Mutex<HashMap<String, SharedLookup>>,
    slots: Arc<Semaphore>,
}

impl Default for Lookups {
    fn default() -> Self {
        Self {
            by_name: Mutex::default(),
            slots: Arc::new(Semaphore::new(RUNNING_MAX)),
        }
    }
}

impl Lookups {
    /// The addresses of a host, or none if DNS gave none in time. Fails if DNS could not even be asked.
    pub(super) async fn resolve(
        self: &Arc<Self>,
        lookup: Lookup,
        host: &str,
    ) -> Result<Vec<IpAddr>, Failure> {
        if let Ok(address) = host.parse() {
            return Ok(vec![address]);
        }
        let known = self.by_name.lock().get(host).cloned();
        let mut shared = if let Some(shared) = known {
            shared
        } else {
            let slot = Arc::clone(&self.slots).acquire_owned();
            let Ok(Ok(slot)) = timeout(QUEUE_TIMEOUT, slot).await else {
                let text = format!("cannot check {host}: too many DNS lookups get no response");
                return Err(Failure::new(0, Problem::Failed(text)));
            };
            self.by_name
                .lock()
                .entry(host.to_owned())
                .or_insert_with(|| self.start(lookup, host.to_owned(), slot))
                .clone()
        };
        timeout_at(shared.deadline, shared.addresses.changed())
            .await
            .ok();
        Ok(shared.addresses.borrow().clone().unwrap_or_default())
    }

    fn start(
        self: &Arc<Self>,
        lookup: Lookup,
        host: String,
        slot: OwnedSemaphorePermit,
    ) -> SharedLookup {
        let deadline = Instant::now() + LOOKUP_TIMEOUT;
        let (sender, addresses) = watch::channel(None);
        let this = Arc::clone(self);
        tokio::spawn(async move {
            let resolved = lookup(host.clone()).await.unwrap_or_default();
            sender.send_replace(Some(resolved));
            drop(slot);
            if Instant::now() >= deadline {
                sleep(SLOW_RESULT_TTL).await;
            }
            this.by_name.lock().remove(&host);
        });
        SharedLookup {
            deadline,
            addresses,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outbound::tests::fake_lookup;

    const SILENT: Lookup = |_| Box::pin(std::future::pending());

    #[tokio::test]
    async fn silent_dns_gets_one_lookup_for_a_name_and_no_check_is_skipped() {
        let lookups = Arc::<Lookups>::default();
        for _ in 0..100 {
            assert!(
                lookups
                    .resolve(SILENT, "far.test")
                    .await
                    .unwrap()
                    .is_empty()
            );
        }
        assert_eq!(lookups.slots.available_permits(), RUNNING_MAX - 1);
        lookups.slots.forget_permits(RUNNING_MAX);
        let failure = lookups
            .resolve(fake_lookup, "closed.test")
            .await
            .unwrap_err();
        assert!(failure.to_string().contains("too many DNS lookups"));
    }
}
