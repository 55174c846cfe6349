//! Queries every member for its invocation records, and lists the members that did not respond.

use std::collections::{BTreeMap, HashMap};
use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_cluster::{
    CallError, Callers, Cluster, Declined, Incoming, JournalError, JournalStore, Lane, SearchPage,
    Service, rpc,
};
use orama_proto::invocation::InvocationRecord;
use orama_proto::journal::{
    FunctionCalls, JOURNAL_VERSION, JournalQuery, JournalRange, JournalRequest, KeyUse,
    UsedResource,
};
use orama_proto::limits::LOGS_MAX;
use orama_proto::record::{self, RecordError};
use orama_proto::{FunctionName, Namespace, NodeId, Timestamp};
use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::Journal;
use super::pages::{merge, read, trim, undecodable, write};
use crate::keyed_semaphore::KeyedSemaphore;

/// How long a member may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for a member's statistics. It is short, since listing functions waits for them.
const CALLS_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a member may take to delete records.
const DELETE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a reader waits until earlier records are on disk.
pub(crate) const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// The flush timeout for a peer's request, which must complete before the peer times out.
const PEER_FLUSH_TIMEOUT: Duration = Duration::from_millis(1_200);
/// The maximum number of concurrent queries. This bounds memory, since a query holds a response from each member.
const CONCURRENT_QUERIES: usize = 4;
/// The maximum number of peer requests that are handled concurrently. Further requests wait until their deadline.
const CONCURRENT_RESPONSES: usize = 4;
/// How long a query waits for a permit. After that it returns only this node's records.
const GATHER_PERMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// The time limit of one search. Searches run one at a time, so they use at most one core.
const SEARCH_TIME: Duration = Duration::from_millis(200);

/// Collects records from other nodes, and handles their requests.
pub(crate) struct Gather {
    journal: Journal,
    store: JournalStore,
    /// A namespace's searches wait here, so that they do not queue ahead of other namespaces for the node's permits.
    namespace_permits: KeyedSemaphore<Namespace>,
    query_permits: Semaphore,
    response_permits: Semaphore,
    search_permit: Semaphore,
}

impl Gather {
    pub(crate) fn new(journal: Journal, store: JournalStore) -> Self {
        Self {
            journal,
            store,
            namespace_permits: KeyedSemaphore::new(CONCURRENT_QUERIES / 2),
            query_permits: Semaphore::new(CONCURRENT_QUERIES),
            response_permits: Semaphore::new(CONCURRENT_RESPONSES),
            search_permit: Semaphore::new(1),
        }
    }

    /// Serves requests from other nodes until this is dropped.
    pub(crate) fn serve(self: &Arc<Self>, cluster: &Cluster) {
        if let Some(mesh) = cluster.mesh() {
            // Accept any peer, because a worker may still send records after it has left the cluster.
            let handler = rpc::handler(self, Callers::AnyPeer, Self::handle);
            mesh.serve(Service::Journal, handler);
        }
    }

    /// The newest records of all members, newest first, and the names of
    /// members whose records are missing.
    pub(crate) async fn logs(
        &self,
        cluster: &Cluster,
        mut query: JournalQuery,
    ) -> Result<(SearchPage, Vec<String>), JournalError> {
        query.limit = query.limit.min(LOGS_MAX);
        let share = self.namespace_permits.for_key(&query.namespace);
        let _share_permit = share.acquire().await;
        if cluster.is_worker() {
            // A worker sends its records to a member, which is queried below.
            self.journal.flush(FLUSH_TIMEOUT).await;
        }
        let limit = query.limit;
        if cluster.mesh().is_none() || cluster.others().is_empty() {
            return Ok((self.search_local(query, FLUSH_TIMEOUT).await?, Vec::new()));
        }
        let Some(_permit) =
            acquire_permit(&self.query_permits, Instant::now() + GATHER_PERMIT_TIMEOUT).await
        else {
            // Returns at least this node's records, and names the other members as silent.
            let mut silent: Vec<String> = cluster.others().into_iter().map(|m| m.name).collect();
            silent.sort();
            return Ok((self.search_local(query, FLUSH_TIMEOUT).await?, silent));
        };
        let request = encode(&JournalRequest::search(query.clone()))?;
        let remote = call_others(cluster, request, RESPONSE_TIMEOUT, read);
        let (local, (mut responses, silent)) =
            futures::join!(self.search_local(query, FLUSH_TIMEOUT), remote);
        responses.push(trim(local?));
        Ok((merge(responses, limit), silent))
    }

    /// Deletes records on all members. Returns how many, and the names of members that may still have them.
    pub(crate) async fn delete(
        &self,
        cluster: &Cluster,
        range: JournalRange,
    ) -> Result<(u64, Vec<String>), JournalError> {
        let request = encode(&JournalRequest::Delete(range.clone()))?;
        let remote = call_others(cluster, request, DELETE_TIMEOUT, decode::<u64>);
        let (local, (remote, silent)) = futures::join!(self.delete_local(range), remote);
        Ok((local? + remote.iter().sum::<u64>(), silent))
    }

    /// The invocation statistics of a namespace's functions for the last day, summed over all members. Also returns the
    /// names of members that did not respond.
    pub(crate) async fn calls(
        &self,
        cluster: &Cluster,
        namespace: &Namespace,
    ) -> Result<(HashMap<FunctionName, FunctionCalls>, Vec<String>), JournalError> {
        let request = encode(&JournalRequest::CallsWithErrors(namespace.clone()))?;
        let remote = call_others(cluster, request, CALLS_TIMEOUT, decode);
        let (mut responses, silent): (Vec<Vec<_>>, _) = remote.await;
        responses.push(self.journal.calls(namespace));
        let mut merged: HashMap<FunctionName, FunctionCalls> = HashMap::new();
        for (name, calls) in responses.into_iter().flatten() {
            merged.entry(name).or_default().add(calls);
        }
        Ok((merged, silent))
    }

    /// The bytes of records of each namespace on all members together, and the names of members that did not
    /// respond.
    pub(crate) async fn sizes(
        &self,
        cluster: &Cluster,
    ) -> Result<(BTreeMap<Namespace, u64>, Vec<String>), JournalError> {
        let request = encode(&JournalRequest::Sizes)?;
        let remote = call_others(cluster, request, CALLS_TIMEOUT, decode);
        let (local, (remote, silent)) = futures::join!(self.local_sizes(), remote);
        let remote: Vec<BTreeMap<Namespace, u64>> = remote;
        let mut merged = local?;
        for (namespace, bytes) in remote.into_iter().flatten() {
            *merged.entry(namespace).or_insert(0) += bytes;
        }
        Ok((merged, silent))
    }

    /// When a namespace last used its functions, secrets and files on any member, and the names of members that did
    /// not respond.
    pub(crate) async fn uses(
        &self,
        cluster: &Cluster,
        namespace: &Namespace,
    ) -> Result<(HashMap<UsedResource, Timestamp>, Vec<String>), JournalError> {
        let request = encode(&JournalRequest::Uses(namespace.clone()))?;
        let remote = call_others(cluster, request, CALLS_TIMEOUT, decode);
        let (local, (mut responses, silent)) = futures::join!(self.local_uses(namespace), remote);
        responses.push(local?);
        let mut merged: HashMap<UsedResource, Timestamp> = HashMap::new();
        for (resource, at) in responses.into_iter().flatten() {
            let last = merged.entry(resource).or_insert(at);
            *last = at.max(*last);
        }
        Ok((merged, silent))
    }

    /// Each member's last uses of the API keys of one namespace or of all, and the members whose uses are missing.
    pub(super) async fn key_uses(
        &self,
        cluster: &Cluster,
        namespace: Option<&Namespace>,
    ) -> Result<(Vec<KeyUse>, Vec<String>), JournalError> {
        let request = encode(&JournalRequest::KeyUses(namespace.cloned()))?;
        let remote = call_others(cluster, request, RESPONSE_TIMEOUT, decode::<Vec<KeyUse>>);
        let (local, (remote, silent)) =
            futures::join!(self.local_key_uses(namespace.cloned()), remote);
        let mut uses = local?;
        uses.extend(remote.into_iter().flatten());
        Ok((uses, silent))
    }

    async fn local_key_uses(
        &self,
        namespace: Option<Namespace>,
    ) -> Result<Vec<KeyUse>, JournalError> {
        let journal = self.journal.clone();
        let store = self.store.clone();
        blocking(move || {
            journal.write_uses()?;
            store.key_uses(namespace.as_ref())
        })
        .await
    }

    async fn local_uses(
        &self,
        namespace: &Namespace,
    ) -> Result<Vec<(UsedResource, Timestamp)>, JournalError> {
        let journal = self.journal.clone();
        let store = self.store.clone();
        let namespace = namespace.clone();
        blocking(move || {
            journal.write_uses()?;
            store.uses(&namespace)
        })
        .await
    }

    async fn local_sizes(&self) -> Result<BTreeMap<Namespace, u64>, JournalError> {
        let store = self.store.clone();
        blocking(move || store.sizes()).await
    }

    async fn delete_local(&self, range: JournalRange) -> Result<u64, JournalError> {
        if !self.journal.flush(FLUSH_TIMEOUT).await {
            let why = "records that are not written yet could not be deleted";
            return Err(JournalError::Storage(why.to_owned()));
        }
        let store = self.store.clone();
        blocking(move || store.delete(&range)).await
    }

    async fn search_local(
        &self,
        query: JournalQuery,
        timeout: Duration,
    ) -> Result<SearchPage, JournalError> {
        if !self.journal.flush(timeout).await {
            tracing::warn!("the journal is behind; the query returns only the records on disk");
        }
        let _permit = self.search_permit.acquire().await;
        let store = self.store.clone();
        blocking(move || store.search(&query, SEARCH_TIME)).await
    }

    /// Writes records of a worker. Returns how many, when they are on disk.
    async fn store_records(&self, records: &[ByteBuf]) -> Result<u64, String> {
        for bytes in records {
            let record = InvocationRecord::decode(bytes);
            self.journal.record(record.map_err(|e| e.to_string())?);
        }
        if self.journal.flush(PEER_FLUSH_TIMEOUT).await {
            Ok(records.len() as u64)
        } else {
            // The worker may safely resend them, because a duplicate replaces the stored record.
            Err("the journal is behind".to_owned())
        }
    }

    async fn handle(self: Arc<Self>, incoming: Incoming) -> Result<Bytes, Declined> {
        let _permit = acquire_permit(&self.response_permits, incoming.deadline)
            .await
            .ok_or_else(|| Declined("too many concurrent journal queries".into()))?;
        let log_and_decline = |error| {
            // Log the cause here, because the requesting node only lists this node as unresponsive.
            tracing::error!(%error, "a peer's journal request failed");
            Declined("its journal cannot be used".to_owned())
        };
        let search = async |query| {
            let page = self.search_local(query, PEER_FLUSH_TIMEOUT).await;
            page.map(trim).map_err(log_and_decline)
        };
        let reply = match record::decode(JOURNAL_VERSION, &incoming.body)? {
            JournalRequest::Search(query) => write(&search(query).await?),
            JournalRequest::SearchHttp(query, http) => {
                write(&search(JournalQuery { http, ..query }).await?)
            }
            JournalRequest::SearchSlow(mut query, http, time) => {
                query.http = http;
                query.slower_than = Some(time);
                write(&search(query).await?)
            }
            JournalRequest::SearchOrigin(mut query, http, slower_than, origin) => {
                query.http = http;
                query.slower_than = slower_than;
                query.origin = origin;
                write(&search(query).await?)
            }
            JournalRequest::Delete(range) => {
                let deleted = self.delete_local(range).await.map_err(log_and_decline)?;
                record::encode(JOURNAL_VERSION, &deleted)
            }
            JournalRequest::Sizes => {
                let sizes = self.local_sizes().await.map_err(log_and_decline)?;
                record::encode(JOURNAL_VERSION, &sizes)
            }
            JournalRequest::Keep(records) => {
                let count = self.store_records(&records).await.map_err(Declined)?;
                record::encode(JOURNAL_VERSION, &count)
            }
            JournalRequest::Uses(namespace) => {
                let uses = self.local_uses(&namespace).await.map_err(log_and_decline)?;
                record::encode(JOURNAL_VERSION, &uses)
            }
            JournalRequest::KeyUses(namespace) => {
                let uses = self.local_key_uses(namespace).await;
                record::encode(JOURNAL_VERSION, &uses.map_err(log_and_decline)?)
            }
            JournalRequest::NoteUses(uses) => {
                self.journal.note_uses(uses);
                record::encode(JOURNAL_VERSION, &())
            }
            JournalRequest::Retired => return Err(Declined("the request is retired".into())),
            JournalRequest::CallsWithErrors(namespace) => {
                record::encode(JOURNAL_VERSION, &self.journal.calls(&namespace))
            }
        };
        Ok(reply?.into())
    }
}

pub(super) fn encode(request: &JournalRequest) -> Result<Vec<u8>, JournalError> {
    record::encode(JOURNAL_VERSION, request).map_err(encode_error)
}

fn encode_error(error: RecordError) -> JournalError {
    JournalError::Storage(error.to_string())
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, JournalError> + Send + 'static,
) -> Result<T, JournalError> {
    tokio::task::spawn_blocking(work)
        .await
        .unwrap_or_else(|error| Err(JournalError::Storage(error.to_string())))
}

/// Waits for a permit until the deadline.
async fn acquire_permit(semaphore: &Semaphore, deadline: Instant) -> Option<SemaphorePermit<'_>> {
    let permit = tokio::time::timeout_at(deadline.into(), semaphore.acquire());
    permit.await.ok()?.ok()
}

fn decode<T: DeserializeOwned>(reply: Result<Bytes, CallError>) -> Result<T, CallError> {
    record::decode(JOURNAL_VERSION, &reply?).map_err(undecodable)
}

/// Sends a request to all other members.
async fn call_others<T>(
    cluster: &Cluster,
    request: Vec<u8>,
    timeout: Duration,
    read: impl Fn(Result<Bytes, CallError>) -> Result<T, CallError>,
) -> (Vec<T>, Vec<String>) {
    let Some(mesh) = cluster.mesh() else {
        return (Vec::new(), Vec::new());
    };
    let body = Bytes::from(request);
    let deadline = Instant::now() + timeout;
    let others = cluster.others().into_iter().map(|m| (m.id, m.name));
    gather(others.collect(), |node| {
        let pending = mesh.call(node, Lane::Calls, Service::Journal, body.clone(), deadline);
        let read = &read;
        async move { read(pending.await) }
    })
    .await
}

/// Calls all members concurrently. Returns their responses, and the sorted names of members that did not respond.
async fn gather<T, F, Fut>(members: BTreeMap<NodeId, String>, call: F) -> (Vec<T>, Vec<String>)
where
    F: Fn(NodeId) -> Fut,
    Fut: Future<Output = Result<T, CallError>>,
{
    let calls: Vec<Fut> = members.keys().copied().map(call).collect();
    let results = futures::future::join_all(calls).await;
    let mut responses = Vec::new();
    let mut silent = Vec::new();
    for (name, response) in members.into_values().zip(results) {
        match response {
            Ok(response) => responses.push(response),
            Err(error) => {
                tracing::debug!(member = name, %error, "a member's records are missing");
                silent.push(name);
            }
        }
    }
    silent.sort();
    (responses, silent)
}

#[cfg(test)]
#[path = "gather_tests.rs"]
mod tests;
