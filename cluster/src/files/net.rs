//! Exchanges files with other nodes.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt;
use orama_proto::NodeId;
use orama_proto::file::FileId;
use orama_proto::sql::DatabaseId;
use serde_bytes::ByteBuf;
use tokio::sync::Semaphore;

use super::stored::{Index, StoredFile};
use super::wire::{self, Request, RequestKind, Response};
use super::{FileError, Files, Inner, Writer};
use orama_mesh::{CallError, Callers, Declined, Incoming, Lane, Service};

/// How long a node may take to send a file's index or one chunk.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long another node may take to fetch a whole file.
const COPY_TIMEOUT: Duration = Duration::from_secs(600);
/// The maximum number of concurrent chunk requests to a node. The bulk lane accepts no more.
const CHUNKS_IN_FLIGHT: usize = 3;
/// The delay before a chunk is requested again from a busy link.
const BUSY_RETRY_DELAY: Duration = Duration::from_millis(5);

impl Files {
    async fn call(
        &self,
        node: NodeId,
        database: &DatabaseId,
        id: FileId,
        kind: RequestKind,
    ) -> Result<Response, FileError> {
        let (lane, within) = match kind {
            RequestKind::Index => (Lane::Calls, REQUEST_TIMEOUT),
            RequestKind::Chunk(_) => (Lane::Bulk, REQUEST_TIMEOUT),
            RequestKind::Copy(_) => (Lane::Calls, COPY_TIMEOUT),
        };
        let database = database.clone();
        let unreachable = |why: String| {
            tracing::debug!(file = %id, %node, why, "a node did not respond to a file request");
            FileError::Missing
        };
        let mesh = self.0.cluster.mesh().ok_or(FileError::Missing)?;
        let body = wire::encode(&Request { database, id, kind }).map_err(unreachable)?;
        let deadline = Instant::now() + within;
        loop {
            let call = mesh.call(node, lane, Service::Files, body.clone(), deadline);
            let result = tokio::select! {
                result = call => result,
                () = mesh.turns_impaired(node) => return Err(unreachable("it is impaired".into())),
            };
            match result {
                Ok(response) => {
                    return match wire::decode(&response).map_err(unreachable)? {
                        Response::Missing => Err(FileError::Missing),
                        Response::Full => Err(FileError::Full),
                        response => Ok(response),
                    };
                }
                Err(CallError::Busy(_)) if Instant::now() + BUSY_RETRY_DELAY < deadline => {
                    tokio::time::sleep(BUSY_RETRY_DELAY).await;
                }
                Err(error) => return Err(unreachable(error.to_string())),
            }
        }
    }

    pub(super) async fn fetch_index(
        &self,
        node: NodeId,
        database: &DatabaseId,
        id: FileId,
    ) -> Result<Index, FileError> {
        match self.call(node, database, id, RequestKind::Index).await? {
            Response::Index { bytes, digests } => {
                Index::verified(id, bytes, &digests).ok_or(FileError::Missing)
            }
            _ => Err(FileError::Missing),
        }
    }

    pub(super) async fn fetch_chunk(
        &self,
        node: NodeId,
        database: &DatabaseId,
        id: FileId,
        chunk: u64,
    ) -> Result<Bytes, FileError> {
        let request_slots = {
            let mut request_slots = self.0.request_slots.lock();
            let new = || Arc::new(Semaphore::new(CHUNKS_IN_FLIGHT));
            Arc::clone(request_slots.entry(node).or_insert_with(new))
        };
        // The timeout starts after this wait, so many concurrent readers slow down instead of failing.
        let _permit = request_slots.acquire_owned().await;
        let kind = RequestKind::Chunk(chunk);
        match self.call(node, database, id, kind).await? {
            Response::Chunk(bytes) => Ok(bytes.into_vec().into()),
            _ => Err(FileError::Missing),
        }
    }

    /// Makes `node` fetch a copy of a file from `from`.
    pub async fn copy_to(
        &self,
        node: NodeId,
        database: &DatabaseId,
        id: FileId,
        from: NodeId,
    ) -> Result<(), FileError> {
        if node == self.0.cluster.node_id() {
            return self.ensure_local_copy(database, id, from).await;
        }
        let kind = RequestKind::Copy(from);
        match self.call(node, database, id, kind).await? {
            Response::Done => Ok(()),
            _ => Err(FileError::Missing),
        }
    }

    /// Makes a node replace its damaged or missing copy from another node. Only one repair of a copy runs at a time.
    pub(super) fn repair_copy(
        &self,
        node: NodeId,
        database: &DatabaseId,
        id: FileId,
        holders: &[NodeId],
    ) {
        let repair = (node, (database.clone(), id));
        if !self.0.repairing.lock().insert(repair.clone()) {
            return;
        }
        let files = self.clone();
        let mut others = holders.to_vec();
        others.retain(|other| *other != node);
        tokio::spawn(async move {
            let (_, (database, id)) = &repair;
            for from in others {
                if files.copy_to(node, database, *id, from).await.is_ok() {
                    tracing::info!(file = %id, %node, %from, "a damaged copy of a file was replaced");
                    break;
                }
            }
            files.0.repairing.lock().remove(&repair);
        });
    }

    /// Reads and verifies this node's whole copy of a file.
    ///
    /// # Errors
    /// [`FileError::Disk`] if the file cannot be opened for another reason than its absence or damage.
    pub async fn has_intact_copy(
        &self,
        database: &DatabaseId,
        id: FileId,
    ) -> Result<bool, FileError> {
        let path = self.path(database, id);
        let opened = tokio::task::spawn_blocking(move || StoredFile::open(&path, id)).await;
        if let Err(error) = opened.map_err(|error| FileError::Disk(error.to_string()))? {
            return match error.kind() {
                ErrorKind::NotFound | ErrorKind::InvalidData | ErrorKind::UnexpectedEof => {
                    Ok(false)
                }
                _ => Err(FileError::from_io(error)),
            };
        }
        let file = self
            .read(database, id, vec![self.0.cluster.node_id()])
            .await?;
        Ok(is_intact(&file).await)
    }

    /// Fetches a file from another node, unless this node has an intact copy.
    async fn ensure_local_copy(
        &self,
        database: &DatabaseId,
        id: FileId,
        from: NodeId,
    ) -> Result<(), FileError> {
        let files = self.clone();
        let owner = database.clone();
        let refreshed = tokio::task::spawn_blocking(move || files.refresh(&owner, id)).await;
        if matches!(refreshed, Ok(Ok(()))) && self.has_intact_copy(database, id).await == Ok(true) {
            return Ok(());
        }
        let file = self.read(database, id, vec![from]).await?;
        let mut writer: Writer = self.write().await?;
        let chunks = file.range(0, file.bytes()).map(|(chunk, ..)| {
            let file = file.clone();
            async move { file.chunk(chunk).await }
        });
        let mut chunks = futures::stream::iter(chunks).buffered(CHUNKS_IN_FLIGHT);
        for digest in file.digests() {
            let chunk = chunks.next().await.ok_or(FileError::Missing)??;
            writer.write_verified(chunk, *digest).await?;
        }
        let (written, _) = writer.finish(database).await?;
        if written == id {
            Ok(())
        } else {
            Err(FileError::Missing)
        }
    }

    async fn handle(&self, request: Request) -> Result<Response, FileError> {
        let Request { database, id, kind } = request;
        match kind {
            RequestKind::Index => {
                let file = self.stored(&database, id).await?;
                let digests = file.index.digests.as_flattened().to_vec();
                Ok(Response::Index {
                    bytes: file.index.bytes,
                    digests: ByteBuf::from(digests),
                })
            }
            RequestKind::Chunk(chunk) => {
                let bytes = self.read_local_chunk(&database, id, chunk).await?;
                Ok(Response::Chunk(ByteBuf::from(Vec::from(bytes))))
            }
            RequestKind::Copy(from) => {
                self.ensure_local_copy(&database, id, from).await?;
                Ok(Response::Done)
            }
        }
    }
}

/// Whether all chunks of a file can be read.
async fn is_intact(file: &super::OpenFile) -> bool {
    for (chunk, ..) in file.range(0, file.bytes()) {
        if file.chunk(chunk).await.is_err() {
            return false;
        }
    }
    true
}

pub(super) fn serve(inner: &Arc<Inner>) {
    if let Some(mesh) = inner.cluster.mesh() {
        let callers = Callers::Members(|inner: &Inner| inner.cluster.topology());
        wire::RPC.serve(mesh, inner, callers, respond);
    }
}

async fn respond(inner: Arc<Inner>, call: Incoming<Request>) -> Result<Response, Declined> {
    match Files(inner).handle(call.body).await {
        Ok(response) => Ok(response),
        Err(FileError::Full) => Ok(Response::Full),
        Err(FileError::Missing) => Ok(Response::Missing),
        Err(FileError::Disk(why)) => Err(Declined(why)),
    }
}
