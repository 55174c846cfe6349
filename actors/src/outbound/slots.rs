//! Limits the outbound requests and sockets that are open at once.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use orama_proto::Namespace;
use orama_proto::limits::{FETCHES_MAX, FETCHES_PER_NAMESPACE, KIB};
use prometheus::Registry;
use rustix::process::{Resource, getrlimit};
use tokio::time::timeout;

use super::{Failure, OpenResponse, Outbound};
use crate::runtime::operations::{BufferReservation, Frames};
use crate::tenant_limit::{Permit, TenantLimit};

/// Lasting connections get the open file limit divided by this, up to [`LASTING_MAX`].
const FILE_LIMIT_DIVISOR: u64 = 4;
const LASTING_MAX: u64 = 32_768;
/// A response that brings nothing for this long leaves the slots of requests.
const QUIET_AFTER: Duration = Duration::from_millis(100);
/// The memory of a quiet connection, and of its gzip decoder.
const CONNECTION_BYTES: usize = 32 * KIB;
const GUNZIP_BYTES: usize = 64 * KIB;
/// A quiet response that brings more at once is a request again.
const QUIET_BURST_MAX_BYTES: usize = 16 * KIB;
/// hyper's read buffer grows with the bursts up to this size.
const READ_BUFFER_MAX_BYTES: usize = 408 * KIB;

pub(super) struct Slots {
    /// The requests of functions.
    pub(super) requests: Arc<TenantLimit>,
    /// The node's own requests for a namespace, such as for OIDC keys and push.
    pub(super) platform: Arc<TenantLimit>,
    /// Sockets and quiet responses, whose buffers count as their invocation's memory.
    lasting: Arc<TenantLimit>,
}

impl Outbound {
    /// How near the requests and sockets of functions are to their limits.
    pub(crate) fn saturation(&self) -> f64 {
        self.slots
            .requests
            .saturation()
            .max(self.slots.lasting.saturation())
    }
}

impl Slots {
    pub(super) fn register(registry: &Registry) -> prometheus::Result<Self> {
        let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let lasting = (files / FILE_LIMIT_DIVISOR).min(LASTING_MAX) as usize;
        let requests =
            |name| TenantLimit::register(name, FETCHES_MAX, FETCHES_PER_NAMESPACE, registry);
        Ok(Self {
            requests: requests("outbound_requests")?,
            platform: requests("platform_requests")?,
            lasting: TenantLimit::register(
                "outbound_connections",
                lasting,
                lasting - lasting / 4,
                registry,
            )?,
        })
    }

    /// Exchanges the slot of a request for that of a lasting connection. Returns whether there was one.
    pub(super) fn make_lasting(&self, namespace: &Namespace, slot: &mut Permit) -> bool {
        self.lasting
            .try_acquire(namespace)
            .map(|lasting| *slot = lasting)
            .is_ok()
    }
}

/// Reads a streaming response, which holds the slot of a request only while its body flows.
pub(super) struct BodyReader<'a> {
    slots: &'a Slots,
    namespace: &'a Namespace,
    /// The bytes since the last pause.
    burst: usize,
    largest_burst: usize,
    /// Set while the response counts as a lasting connection.
    quiet_memory: Option<BufferReservation>,
}

impl<'a> BodyReader<'a> {
    pub(super) fn new(slots: &'a Slots, namespace: &'a Namespace) -> Self {
        Self {
            slots,
            namespace,
            burst: 0,
            largest_burst: 0,
            quiet_memory: None,
        }
    }

    pub(super) async fn chunk(
        &mut self,
        response: &mut OpenResponse,
        frames: &Frames,
    ) -> Result<Option<Bytes>, Failure> {
        if self.quiet_memory.is_some() && self.burst > QUIET_BURST_MAX_BYTES {
            response.slot = self.slots.requests.acquire(self.namespace).await;
            self.quiet_memory = None;
        }
        let chunk = match timeout(QUIET_AFTER, response.chunk()).await {
            Ok(chunk) => chunk?,
            Err(_) => {
                self.pause(response, frames);
                response.chunk().await?
            }
        };
        self.burst += chunk.as_ref().map_or(0, Bytes::len);
        Ok(chunk)
    }

    fn pause(&mut self, response: &mut OpenResponse, frames: &Frames) {
        self.largest_burst = self.largest_burst.max(std::mem::take(&mut self.burst));
        if self.quiet_memory.is_none() {
            let decoder = response.gunzip.as_ref().map_or(0, |_| GUNZIP_BYTES);
            let memory = frames
                .hold(CONNECTION_BYTES + decoder + self.largest_burst.min(READ_BUFFER_MAX_BYTES));
            self.quiet_memory = memory
                .ok()
                .filter(|_| self.slots.make_lasting(self.namespace, &mut response.slot));
        }
    }
}
