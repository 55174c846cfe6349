//! Fetches machine code from members, so that a cluster compiles each module once.
//!
//! The code runs unchecked. So it comes only from members, which hold every key anyway, and only from their own cache.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use orama_cluster::{CallError, Callers, Cluster, Declined, Incoming, Lane, Mesh, Rpc, Service};
use orama_proto::gather::Program;
use orama_proto::limits::MIB;
use orama_proto::topology::Member;
use orama_proto::{ContentId, NodeId};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use tokio::sync::Semaphore;

use super::Modules;
use super::member_compiler::{self, NotPrepared};
use crate::runtime::cache::{Cache, Check, CodeName};

const RPC: Rpc<Request, Response> = Rpc::new(Service::MachineCode, 1);
const RELEASE: &str = env!("CARGO_PKG_VERSION");
const OFFER_TIMEOUT: Duration = Duration::from_secs(5);
const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);
const CHUNK_BYTES: usize = MIB;
/// Half of the bulk lane's slots to a peer. Raft snapshots need the others.
const DOWNLOADS_MAX: usize = 2;
const BUSY_RETRY_DELAY: Duration = Duration::from_millis(20);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Code {
    Module(ContentId),
    Engine(ContentId),
    Snapshot(Program),
}

impl Code {
    pub(super) fn snapshot(program: &Program) -> Self {
        Self::Snapshot(program.clone())
    }

    fn name(&self) -> CodeName {
        match self {
            Self::Module(cid) => CodeName::module(cid),
            Self::Engine(id) => CodeName::engine(id),
            Self::Snapshot(program) => CodeName::snapshot(program),
        }
    }

    /// The program of a snapshot.
    fn program(&self) -> Option<Program> {
        match self {
            Self::Module(_) | Self::Engine(_) => None,
            Self::Snapshot(program) => Some(program.clone()),
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Request {
    release: String,
    fingerprint: String,
    code: Code,
    /// Without one, the member offers the file.
    offset: Option<u64>,
}

#[derive(Serialize, Deserialize)]
enum Response {
    Incompatible,
    Missing,
    Offer(Check),
    Chunk(ByteBuf),
}

/// Why no member supplied the code. Of several reasons, the last in this order is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NotFetched {
    Off,
    Missing,
    Incompatible,
    Failed,
}

/// No member has supplied the code.
pub(super) struct MustCompile {
    /// Why a member has rejected the module. A worker still tries, because it may have more memory.
    pub(super) rejection: Option<String>,
}

pub(super) struct Sharing {
    cluster: Cluster,
    mesh: Mesh,
    downloads: Semaphore,
    /// Counts the times that deleted modules were erased.
    pub(super) erasures: AtomicU64,
}

impl Modules {
    /// From now on, fetches code before compiling it. A member also serves its own.
    pub(crate) fn share_with(self: &Arc<Self>, cluster: &Cluster) {
        let Some(mesh) = cluster.mesh() else {
            return;
        };
        self.sharing.get_or_init(|| Sharing {
            cluster: cluster.clone(),
            mesh: mesh.clone(),
            downloads: Semaphore::new(DOWNLOADS_MAX),
            erasures: AtomicU64::new(0),
        });
        if !cluster.is_worker() {
            // Accept any peer: this member may not know a new worker yet.
            RPC.serve(mesh, self, Callers::AnyPeer, respond);
        }
    }

    /// Copies code from the first member that has it into the cache. The caller holds the lock for loading it.
    pub(super) async fn fetch(self: &Arc<Self>, code: &Code) -> Result<(), NotFetched> {
        let sharing = self.sharing.get().ok_or(NotFetched::Off)?;
        let mut offers = FuturesUnordered::new();
        for member in sharing.cluster.linked() {
            if sharing.mesh.is_responsive(member.id) {
                offers.push(async move { (self.ask(sharing, &member, code).await, member) });
            }
        }
        let mut reason = NotFetched::Missing;
        while let Some((offer, member)) = offers.next().await {
            let check = match offer {
                Ok(check) => check,
                Err(why) => {
                    reason = reason.max(why);
                    continue;
                }
            };
            match self.download(sharing, member.id, code, check).await {
                Ok(()) => {
                    self.metrics.code_fetched.inc();
                    return Ok(());
                }
                Err(error) => {
                    tracing::warn!(name = %code.name(), member = member.name, %error, "failed to fetch compiled code");
                    reason = NotFetched::Failed;
                }
            }
        }
        Err(reason)
    }

    /// The last attempt, since a member may have compiled the code while this node waited for its own compiler. A
    /// worker also asks the members to compile `module`, which `code` belongs to.
    pub(super) async fn fetch_before_compiling(
        self: &Arc<Self>,
        code: &Code,
        module: ContentId,
    ) -> Result<(), MustCompile> {
        let mut fetched = self.fetch(code).await;
        let mut rejection = None;
        if let Some(sharing) = self.sharing.get().filter(|it| it.cluster.is_worker()) {
            for member in member_compiler::in_order(&sharing.cluster, module) {
                if fetched.is_ok() {
                    break;
                }
                let prepared = match self.ask(sharing, &member, code).await {
                    // Only a member with the same release and CPU features says that it lacks the code.
                    Err(NotFetched::Missing) => {
                        let program = code.program();
                        member_compiler::prepare(&sharing.mesh, member.id, module, program).await
                    }
                    Ok(_) => Ok(()),
                    Err(_) => continue,
                };
                // Also after a failure: a script that the member rejects has still made it compile the engine.
                fetched = self.fetch(code).await;
                match prepared {
                    Ok(()) if fetched == Err(NotFetched::Failed) => {}
                    // The other members would come to the same result.
                    Ok(()) => break,
                    Err(NotPrepared::Rejected(why)) => {
                        rejection = Some(format!("on member {}: {why}", member.name));
                        break;
                    }
                    Err(error) => {
                        tracing::warn!(name = %code.name(), member = member.name, %error, "a member has not compiled a module for this worker");
                    }
                }
            }
        }
        let reason = match fetched {
            Ok(()) => return Ok(()),
            Err(NotFetched::Off) => return Err(MustCompile { rejection }),
            Err(NotFetched::Missing) => "missing",
            Err(NotFetched::Incompatible) => "incompatible",
            Err(NotFetched::Failed) => "failed",
        };
        self.metrics
            .code_not_fetched
            .with_label_values(&[reason])
            .inc();
        Err(MustCompile { rejection })
    }

    fn request(&self, code: &Code, offset: Option<u64>) -> Request {
        Request {
            release: RELEASE.to_owned(),
            fingerprint: self.cache.fingerprint.clone(),
            code: code.clone(),
            offset,
        }
    }

    async fn ask(
        &self,
        sharing: &Sharing,
        member: &Member,
        code: &Code,
    ) -> Result<Check, NotFetched> {
        let request = self.request(code, None);
        match RPC
            .call(
                &sharing.mesh,
                member.id,
                &request,
                Instant::now() + OFFER_TIMEOUT,
            )
            .await
        {
            Ok(Response::Offer(check)) => Ok(check),
            Ok(Response::Missing) => Err(NotFetched::Missing),
            Ok(Response::Incompatible) => Err(NotFetched::Incompatible),
            Ok(Response::Chunk(_)) | Err(_) => Err(NotFetched::Failed),
        }
    }

    async fn download(
        self: &Arc<Self>,
        sharing: &Sharing,
        member: NodeId,
        code: &Code,
        check: Check,
    ) -> io::Result<()> {
        let erasures = sharing.erasures.load(Ordering::SeqCst);
        let _permit = sharing.downloads.acquire().await;
        let length = check.length;
        let mut download = self
            .on_disk(move |cache| cache.begin_download(length))
            .await?;
        let mut offset = 0;
        while offset < length {
            let chunk =
                fetch_chunk(&sharing.mesh, member, &self.request(code, Some(offset))).await?;
            offset += chunk.len() as u64;
            download = self
                .on_disk(move |_| download.append(&chunk).map(|()| download))
                .await?;
        }
        let name = code.name();
        self.on_disk(move |cache| cache.install(&name, &download, &check))
            .await?;
        if sharing.erasures.load(Ordering::SeqCst) != erasures {
            let name = code.name();
            self.on_disk(move |cache| cache.remove(&name)).await?;
            return Err(io::Error::other(
                "deleted modules were erased meanwhile, and it may be one of them",
            ));
        }
        Ok(())
    }

    async fn on_disk<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Cache) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let modules = Arc::clone(self);
        tokio::task::spawn_blocking(move || work(&modules.cache)).await?
    }
}

async fn fetch_chunk(mesh: &Mesh, member: NodeId, request: &Request) -> io::Result<ByteBuf> {
    let deadline = Instant::now() + CHUNK_TIMEOUT;
    loop {
        match RPC
            .call_on(Lane::Bulk, mesh, member, request, deadline)
            .await
        {
            Ok(Response::Chunk(chunk)) if !chunk.is_empty() => return Ok(chunk),
            Ok(_) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Err(CallError::Busy(_)) if Instant::now() < deadline => {
                tokio::time::sleep(BUSY_RETRY_DELAY).await
            }
            Err(error) => return Err(io::Error::other(error)),
        }
    }
}

async fn respond(modules: Arc<Modules>, call: Incoming<Request>) -> Result<Response, Declined> {
    let request = call.body;
    if request.release != RELEASE || request.fingerprint != modules.cache.fingerprint {
        return Ok(Response::Incompatible);
    }
    let name = request.code.name();
    let response = modules.on_disk(move |cache| match request.offset {
        None => Ok(cache
            .offer(&name)?
            .map_or(Response::Missing, Response::Offer)),
        Some(offset) => Ok(Response::Chunk(
            cache.read_chunk(&name, offset, CHUNK_BYTES)?.into(),
        )),
    });
    response.await.map_err(|error| {
        tracing::warn!(name = %request.code.name(), %error, "compiled code cannot be sent to another node");
        Declined(error.to_string())
    })
}
