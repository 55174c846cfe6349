//! Queries every member for its invocation records, and lists the members that did not respond.

use std::collections::{BTreeMap, HashMap};
use std::future::Future;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use orama_cluster::mesh::BoxFuture;
use orama_cluster::{
    CallError, Cluster, Declined, Found, Handler, Incoming, JournalError, JournalStore, Lane,
    Service,
};
use orama_proto::gather::{GATHER_VERSION, GatherRequest};
use orama_proto::invocation::{InvocationRecord, RECORD_VERSION};
use orama_proto::journal::{
    FunctionCalls, JOURNAL_VERSION, JournalQuery, JournalRange, JournalRequest, Used,
};
use orama_proto::limits::LOGS_MAX;
use orama_proto::record::{self, RecordError};
use orama_proto::topology::Release;
use orama_proto::{FunctionName, Namespace, NodeId, Timestamp};
use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::Journal;
use super::pages::{merge, read, trim, write, write_older};

/// How long a member may take to answer.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a member may take to say how functions were called. This is short, since a list of functions waits for it.
const CALLS_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a member may take to delete records.
const DELETE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a reader waits until earlier records are on disk.
pub(crate) const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// The same for a request of another node, which must be answered before that node gives up.
const PEER_FLUSH_TIMEOUT: Duration = Duration::from_millis(1_200);
/// Queries that collect records at once. This bounds memory, since a query holds an answer of each member.
const GATHERS_AT_ONCE: usize = 4;
/// Requests of other nodes that are answered at once. The others wait until their sender has given up.
const CONCURRENT_RESPONSES: usize = 4;
/// How long a query waits until it may collect records. After that it returns only this node's.
const GATHER_PERMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long one request may search. A node searches for one request at a time, so that searching takes at most one
/// core from the functions, and none for long.
const SEARCH_TIME: Duration = Duration::from_millis(200);

/// Collects records from other nodes, and answers their requests.
pub(crate) struct Gather {
    journal: Journal,
    store: JournalStore,
    asking: Semaphore,
    answering: Semaphore,
    searching: Semaphore,
}

impl Gather {
    pub(crate) fn new(journal: Journal, store: JournalStore) -> Self {
        Self {
            journal,
            store,
            asking: Semaphore::new(GATHERS_AT_ONCE),
            answering: Semaphore::new(CONCURRENT_RESPONSES),
            searching: Semaphore::new(1),
        }
    }

    /// Answers other nodes for as long as this exists.
    pub(crate) fn serve(self: &Arc<Self>, cluster: &Cluster) {
        if let Some(mesh) = cluster.mesh() {
            mesh.serve(
                Service::Journal,
                Arc::new(RequestHandler(Arc::downgrade(self))),
            );
        }
    }

    /// The newest records of all members, newest first, and the names of
    /// members whose records are missing. While there are members of earlier releases, the query must be one that
    /// they understand ([`JournalQuery::for_older`]).
    pub(crate) async fn logs(
        &self,
        cluster: &Cluster,
        mut query: JournalQuery,
    ) -> Result<(Found, Vec<String>), JournalError> {
        query.limit = query.limit.min(LOGS_MAX);
        if cluster.is_worker() {
            // What it ran is on its way to a member, which is asked below.
            self.journal.flush(FLUSH_TIMEOUT).await;
        }
        let limit = query.limit;
        if cluster.mesh().is_none() || cluster.others().is_empty() {
            return Ok((self.here(query, FLUSH_TIMEOUT).await?, Vec::new()));
        }
        let Some(_place) =
            acquire_permit(&self.asking, Instant::now() + GATHER_PERMIT_TIMEOUT).await
        else {
            // Returns at least this node's records, and names the other members as silent.
            let mut silent: Vec<String> = cluster.others().into_iter().map(|m| m.name).collect();
            silent.sort();
            return Ok((self.here(query, FLUSH_TIMEOUT).await?, silent));
        };
        let older = query.for_older();
        let older = older.filter(|_| !cluster.topology().all_know(Release::LOGS));
        let request = match older {
            Some(older) => record::encode(GATHER_VERSION, &older),
            None => record::encode(JOURNAL_VERSION, &JournalRequest::Search(query.clone())),
        };
        let theirs = ask_others(
            cluster,
            request.map_err(unwritable)?,
            RESPONSE_TIMEOUT,
            |reply| read(reply, limit),
        );
        let (ours, (mut answers, silent)) = futures::join!(self.here(query, FLUSH_TIMEOUT), theirs);
        answers.push(trim(ours?));
        Ok((merge(answers, limit), silent))
    }

    /// Deletes records on all members. Returns how many, and the names of members that may still have them.
    pub(crate) async fn delete(
        &self,
        cluster: &Cluster,
        range: JournalRange,
    ) -> Result<(u64, Vec<String>), JournalError> {
        let request = record::encode(JOURNAL_VERSION, &JournalRequest::Delete(range.clone()));
        let theirs = ask_others(
            cluster,
            request.map_err(unwritable)?,
            DELETE_TIMEOUT,
            |reply| {
                record::decode::<u64>(JOURNAL_VERSION, &reply?).map_err(|error| {
                    CallError::Declined {
                        node: NodeId::default(),
                        why: error.to_string(),
                    }
                })
            },
        );
        let (ours, (theirs, silent)) = futures::join!(self.delete_here(range), theirs);
        Ok((ours? + theirs.iter().sum::<u64>(), silent))
    }

    /// How the functions of a namespace were called in the last day on all members, and the names of members that did
    /// not answer.
    pub(crate) async fn calls(
        &self,
        cluster: &Cluster,
        namespace: &Namespace,
    ) -> Result<(HashMap<FunctionName, FunctionCalls>, Vec<String>), JournalError> {
        let request = JournalRequest::Calls(namespace.clone());
        let request = record::encode(JOURNAL_VERSION, &request).map_err(unwritable)?;
        let theirs = ask_others(cluster, request, CALLS_TIMEOUT, decode);
        let (mut answers, silent): (Vec<Vec<_>>, _) = theirs.await;
        answers.push(self.journal.calls(namespace));
        let mut all: HashMap<FunctionName, FunctionCalls> = HashMap::new();
        for (name, calls) in answers.into_iter().flatten() {
            all.entry(name).or_default().add(calls);
        }
        Ok((all, silent))
    }

    /// The bytes of records of each namespace on all members together, and the names of members that did not
    /// answer.
    pub(crate) async fn sizes(
        &self,
        cluster: &Cluster,
    ) -> Result<(BTreeMap<Namespace, u64>, Vec<String>), JournalError> {
        let request = record::encode(JOURNAL_VERSION, &JournalRequest::Sizes);
        let theirs = ask_others(cluster, request.map_err(unwritable)?, CALLS_TIMEOUT, decode);
        let (ours, (theirs, silent)) = futures::join!(self.sizes_here(), theirs);
        let theirs: Vec<BTreeMap<Namespace, u64>> = theirs;
        let mut all = ours?;
        for (namespace, bytes) in theirs.into_iter().flatten() {
            *all.entry(namespace).or_insert(0) += bytes;
        }
        Ok((all, silent))
    }

    /// When a namespace last used its functions, secrets and files on any member, and the names of members that did
    /// not answer.
    pub(crate) async fn uses(
        &self,
        cluster: &Cluster,
        namespace: &Namespace,
    ) -> Result<(HashMap<Used, Timestamp>, Vec<String>), JournalError> {
        let request = JournalRequest::Uses(namespace.clone());
        let request = record::encode(JOURNAL_VERSION, &request).map_err(unwritable)?;
        let theirs = ask_others(cluster, request, CALLS_TIMEOUT, decode);
        let (ours, (mut answers, silent)) = futures::join!(self.uses_here(namespace), theirs);
        answers.push(ours?);
        let mut all: HashMap<Used, Timestamp> = HashMap::new();
        for (used, at) in answers.into_iter().flatten() {
            let last = all.entry(used).or_insert(at);
            *last = at.max(*last);
        }
        Ok((all, silent))
    }

    async fn uses_here(
        &self,
        namespace: &Namespace,
    ) -> Result<Vec<(Used, Timestamp)>, JournalError> {
        let (journal, store) = (self.journal.clone(), self.store.clone());
        let namespace = namespace.clone();
        blocking(move || {
            journal.write_uses()?;
            store.uses(&namespace)
        })
        .await
    }

    async fn sizes_here(&self) -> Result<BTreeMap<Namespace, u64>, JournalError> {
        let store = self.store.clone();
        blocking(move || store.sizes()).await
    }

    async fn delete_here(&self, range: JournalRange) -> Result<u64, JournalError> {
        if !self.journal.flush(FLUSH_TIMEOUT).await {
            let why = "records that are not written yet could not be deleted";
            return Err(JournalError::Storage(why.to_owned()));
        }
        let store = self.store.clone();
        blocking(move || store.delete(&range)).await
    }

    async fn here(&self, query: JournalQuery, within: Duration) -> Result<Found, JournalError> {
        if !self.journal.flush(within).await {
            tracing::warn!("the journal is behind; the query returns only the records on disk");
        }
        let _turn = self.searching.acquire().await;
        let store = self.store.clone();
        blocking(move || store.search(&query, SEARCH_TIME)).await
    }

    /// Writes records of a worker. Returns how many, when they are on disk.
    async fn keep(&self, records: &[ByteBuf]) -> Result<u64, String> {
        for bytes in records {
            let record = record::decode::<InvocationRecord>(RECORD_VERSION, bytes);
            self.journal.record(record.map_err(|e| e.to_string())?);
        }
        match self.journal.flush(PEER_FLUSH_TIMEOUT).await {
            true => Ok(records.len() as u64),
            // It may send them again: a record that is there already is replaced.
            false => Err("the journal is behind".to_owned()),
        }
    }

    async fn answer(&self, incoming: Incoming) -> Result<Bytes, Declined> {
        let declined = |error: &dyn std::fmt::Display| Declined(error.to_string());
        let _place = acquire_permit(&self.answering, incoming.deadline)
            .await
            .ok_or_else(|| Declined("too many concurrent journal queries".into()))?;
        let is_older = incoming.body.first() == Some(&GATHER_VERSION);
        let request = match is_older {
            true => record::decode::<GatherRequest>(GATHER_VERSION, &incoming.body)
                .map(|older| JournalRequest::Search(older.into())),
            false => record::decode(JOURNAL_VERSION, &incoming.body),
        };
        let failed = |error| {
            // The other node only reports this one as silent, so the reason is logged here.
            tracing::error!(%error, "a peer's journal request failed");
            Declined("its journal cannot be used".to_owned())
        };
        let reply = match request.map_err(|error| declined(&error))? {
            JournalRequest::Search(query) => {
                let limit = query.limit;
                let found = self.here(query, PEER_FLUSH_TIMEOUT).await;
                let found = trim(found.map_err(failed)?);
                match is_older {
                    true => write_older(&found, limit),
                    false => write(&found),
                }
            }
            JournalRequest::Delete(range) => {
                let deleted = self.delete_here(range).await.map_err(failed)?;
                record::encode(JOURNAL_VERSION, &deleted)
            }
            JournalRequest::Sizes => {
                let sizes = self.sizes_here().await.map_err(failed)?;
                record::encode(JOURNAL_VERSION, &sizes)
            }
            JournalRequest::Keep(records) => {
                let kept = self.keep(&records).await.map_err(Declined)?;
                record::encode(JOURNAL_VERSION, &kept)
            }
            JournalRequest::Uses(namespace) => {
                let uses = self.uses_here(&namespace).await.map_err(failed)?;
                record::encode(JOURNAL_VERSION, &uses)
            }
            JournalRequest::NoteUses(uses) => {
                self.journal.note_uses(uses);
                record::encode(JOURNAL_VERSION, &())
            }
            JournalRequest::Calls(namespace) => {
                record::encode(JOURNAL_VERSION, &self.journal.calls(&namespace))
            }
        };
        reply.map(Bytes::from).map_err(|error| declined(&error))
    }
}

fn unwritable(error: RecordError) -> JournalError {
    JournalError::Storage(error.to_string())
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, JournalError> + Send + 'static,
) -> Result<T, JournalError> {
    tokio::task::spawn_blocking(work)
        .await
        .unwrap_or_else(|error| Err(JournalError::Storage(error.to_string())))
}

/// Waits for a permit until the deadline.
async fn acquire_permit(places: &Semaphore, deadline: Instant) -> Option<SemaphorePermit<'_>> {
    let place = tokio::time::timeout_at(deadline.into(), places.acquire());
    place.await.ok()?.ok()
}

/// Holds the journal weakly, so that the mesh does not keep its file open.
struct RequestHandler(Weak<Gather>);

impl Handler for RequestHandler {
    fn call(&self, incoming: Incoming) -> BoxFuture<'static, Result<Bytes, Declined>> {
        let gather = self.0.upgrade();
        Box::pin(async move {
            match gather {
                Some(gather) => gather.answer(incoming).await,
                None => Err(Declined("the node is stopping".to_owned())),
            }
        })
    }
}

fn decode<T: DeserializeOwned>(reply: Result<Bytes, CallError>) -> Result<T, CallError> {
    record::decode(JOURNAL_VERSION, &reply?).map_err(|error| CallError::Declined {
        // The log has the node's name, so the id is not used.
        node: NodeId::default(),
        why: error.to_string(),
    })
}

/// Sends a request to all other members.
async fn ask_others<T>(
    cluster: &Cluster,
    request: Vec<u8>,
    within: Duration,
    read: impl Fn(Result<Bytes, CallError>) -> Result<T, CallError>,
) -> (Vec<T>, Vec<String>) {
    let Some(mesh) = cluster.mesh() else {
        return (Vec::new(), Vec::new());
    };
    let (body, deadline) = (Bytes::from(request), Instant::now() + within);
    let others = cluster.others().into_iter().map(|m| (m.id, m.name));
    gather(others.collect(), |node| {
        let asked = mesh.call(node, Lane::Calls, Service::Journal, body.clone(), deadline);
        let read = &read;
        async move { read(asked.await) }
    })
    .await
}

/// Asks all members at once. Returns their answers, and the sorted names of those that did not answer.
async fn gather<T, F, Fut>(members: BTreeMap<NodeId, String>, ask: F) -> (Vec<T>, Vec<String>)
where
    F: Fn(NodeId) -> Fut,
    Fut: Future<Output = Result<T, CallError>>,
{
    let mut asked: FuturesUnordered<_> = members
        .into_iter()
        .map(|(node, name)| {
            let asked = ask(node);
            async move { (name, asked.await) }
        })
        .collect();
    let (mut answers, mut silent) = (Vec::new(), Vec::new());
    while let Some((name, answer)) = asked.next().await {
        match answer {
            Ok(answer) => answers.push(answer),
            Err(error) => {
                tracing::debug!(member = name, %error, "a member's records are missing");
                silent.push(name);
            }
        }
    }
    silent.sort();
    (answers, silent)
}

#[cfg(test)]
#[path = "gather_tests.rs"]
mod tests;
