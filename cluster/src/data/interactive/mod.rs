//! Interactive transactions. The node of the invocation has a [`Transaction`], which sends each statement to the leader.
//! The leader runs it on a private connection (`host`), and proposes all of them as one entry.

mod host;
mod open;

use std::time::{Duration, Instant};

use orama_mesh::CallError;
use orama_proto::backoff::Backoff;
use orama_proto::limits::{SQL_INTERACTIVE_MAX_SECS, SQL_WRITE_MAX_SECS};
use orama_proto::sql::{DatabaseId, SqlError, SqlLimits, SqlOp, SqlTransaction};
use orama_proto::{GroupId, NodeId, RequestId};

use super::wire::{self, Progress, Request, Response, TransactionCall, TransactionId};
use super::{DataError, DataGroups, Written, net};
pub(super) use open::OpenTransactions;

/// How long a transaction may stay open after it got the lock.
const LIFETIME: Duration = Duration::from_secs(SQL_INTERACTIVE_MAX_SECS);
/// How long a transaction waits for the lock, and for room among the open ones.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(4);
/// How long the first statement looks for a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY_FIRST: Duration = Duration::from_millis(1);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(50);

/// Why a transaction has ended. It changed nothing, unless its commit fails with [`DataError::Unknown`].
#[derive(Debug, thiserror::Error)]
pub enum TransactionError {
    #[error(transparent)]
    Data(#[from] DataError),
    /// A statement has failed in a way that ends it, or it has reached a limit of the leader.
    #[error(transparent)]
    Rejected(SqlError),
    #[error("the transaction was open for more than {SQL_INTERACTIVE_MAX_SECS} s")]
    TooLong,
    #[error("the node that ran the transaction does not respond")]
    Lost,
}

/// An interactive transaction, which begins with its first statement. Dropping it rolls it back, and after an error or a
/// cancelled call nothing else may be done with it.
pub struct Transaction {
    groups: DataGroups,
    database: DatabaseId,
    request_id: RequestId,
    limits: SqlLimits,
    takes_lock: bool,
    host: Option<Host>,
    has_written: bool,
}

/// Where a transaction runs.
#[derive(Clone, Copy)]
struct Host {
    group: GroupId,
    node: NodeId,
    id: TransactionId,
    /// No later than when it got the lock.
    began_at: Instant,
}

impl DataGroups {
    /// Prepares a transaction. One that cannot write needs no lock.
    pub fn transaction(
        &self,
        database: DatabaseId,
        request_id: RequestId,
        limits: SqlLimits,
        takes_lock: bool,
    ) -> Transaction {
        Transaction {
            groups: self.clone(),
            database,
            request_id,
            limits,
            takes_lock,
            host: None,
            has_written: false,
        }
    }

    /// Makes a call on the node that runs a transaction. It joins no burst, because other writes wait for it.
    async fn call_host(
        &self,
        host: Host,
        call: TransactionCall,
        deadline: Instant,
    ) -> Result<Result<Response, DataError>, CallError> {
        let Host { node, id, .. } = host;
        if node == self.0.node {
            return Ok(self.host_call(id, call, deadline).await);
        }
        let body = wire::encode(&Request::Transaction { id, call });
        let body = body.map_err(|_| CallError::NotSent(node))?;
        if let Some(bursts) = &self.0.bursts {
            bursts.flush();
        }
        Box::pin(self.call_node(node, body, deadline)).await.map(Ok)
    }
}

impl Transaction {
    /// When it got the lock or its snapshot; `None` before its first statement.
    pub fn began_at(&self) -> Option<Instant> {
        self.host.map(|host| host.began_at)
    }

    pub fn has_expired(&self) -> bool {
        self.began_at().is_some_and(|at| at.elapsed() >= LIFETIME)
    }

    /// Runs ops up to the first that fails.
    pub async fn run(
        &mut self,
        ops: Vec<SqlOp>,
        deadline: Instant,
    ) -> Result<Progress, TransactionError> {
        let progress = match self.host {
            None => Box::pin(self.begin(ops, deadline)).await,
            Some(_) if self.has_expired() => Err(TransactionError::TooLong),
            Some(host) => {
                let deadline = deadline.min(host.began_at + LIFETIME);
                let call = TransactionCall::Run(ops);
                match self.groups.call_host(host, call, deadline).await {
                    Ok(Ok(Response::Progress(progress))) => Ok(progress),
                    _ if self.has_expired() => Err(TransactionError::TooLong),
                    Ok(Ok(Response::Rejected(error))) => Err(TransactionError::Rejected(error)),
                    _ => Err(TransactionError::Lost),
                }
            }
        }?;
        self.has_written = progress.has_written;
        Ok(progress)
    }

    /// Tries replicas until the leader has run the first ops. That has no effect, so it can be repeated.
    async fn begin(
        &mut self,
        ops: Vec<SqlOp>,
        deadline: Instant,
    ) -> Result<Progress, TransactionError> {
        let group = self.groups.group_of(&self.database)?;
        let gives_up_at = deadline.min(Instant::now() + LEADER_TIMEOUT);
        let mut backoff = Backoff::new(RETRY_DELAY_FIRST, RETRY_DELAY_MAX);
        let mut last_error = DataError::Unavailable(group);
        loop {
            if let Some(node) = self.presumed_leader(group) {
                match self.begin_on(group, node, ops.clone(), deadline).await {
                    Ok(Response::Progress(progress)) => return Ok(progress),
                    Ok(Response::Rejected(error)) => return Err(TransactionError::Rejected(error)),
                    Ok(Response::Leader(leader)) => self.groups.note_leader(group, leader),
                    Ok(Response::Busy(delay)) | Err(DataError::Busy(delay)) => {
                        return Err(DataError::Busy(delay).into());
                    }
                    Ok(Response::Fenced(why)) | Err(DataError::Fenced(why)) => {
                        last_error = DataError::Fenced(why);
                    }
                    Ok(Response::Full) | Err(DataError::Full(_)) => {
                        last_error = DataError::Full(group);
                    }
                    _ => self.groups.note_leader(group, None),
                }
                self.end();
            }
            let pause = backoff.next_delay();
            if Instant::now() + pause >= gives_up_at {
                return Err(last_error.into());
            }
            tokio::time::sleep(pause).await;
        }
    }

    fn presumed_leader(&self, group: GroupId) -> Option<NodeId> {
        match self.groups.serving_replica(group) {
            Some(replica) => replica.group.leader(),
            None => self.groups.peers_leader_first(group).first().copied(),
        }
    }

    async fn begin_on(
        &mut self,
        group: GroupId,
        node: NodeId,
        ops: Vec<SqlOp>,
        deadline: Instant,
    ) -> Result<Response, DataError> {
        let mut id = TransactionId([0; 16]);
        getrandom::fill(&mut id.0).map_err(|_| DataError::Unavailable(group))?;
        let began_at = Instant::now();
        let host = self.host.insert(Host {
            group,
            node,
            id,
            began_at,
        });
        let call = TransactionCall::Begin {
            group,
            first: SqlTransaction {
                database: self.database.clone(),
                request_id: self.request_id.clone(),
                limits: self.limits,
                ops,
            },
            takes_lock: self.takes_lock,
        };
        let deadline = deadline.min(began_at + QUEUE_TIMEOUT + LIFETIME);
        let call = self.groups.call_host(*host, call, deadline);
        let response = match self.groups.serving_replica(group) {
            Some(replica) if node != self.groups.0.node => {
                replica.group.while_leading(node, call).await
            }
            _ => call.await,
        };
        if let Ok(Ok(Response::Progress(progress))) = &response {
            host.began_at += progress.waited;
        }
        response.unwrap_or(Err(DataError::Unavailable(group)))
    }

    /// Commits it with further ops that the digest does not cover. Returns `None` if it has not written, and so needs no
    /// entry.
    pub async fn commit(
        mut self,
        last_ops: Vec<SqlOp>,
        deadline: Instant,
    ) -> Result<Option<Written>, TransactionError> {
        if self.has_expired() {
            return Err(TransactionError::TooLong);
        }
        let Some(host) = self.host.filter(|_| self.has_written) else {
            return Ok(None);
        };
        let started = Instant::now();
        let deadline = deadline.min(started + Duration::from_secs(SQL_WRITE_MAX_SECS));
        let call = TransactionCall::Commit(last_ops);
        let response = match self.groups.call_host(host, call, deadline).await {
            Ok(Ok(Response::Rejected(error))) => return Err(TransactionError::Rejected(error)),
            Ok(response) => response.and_then(|it| net::outcome(it, host.group)),
            // It is never sent again: an increment that reads nothing would commit twice.
            Err(error) if error.maybe_handled() => Err(DataError::Unknown(host.group)),
            Err(_) => return Err(TransactionError::Lost),
        };
        self.host = None;
        let result = response.and_then(|response| match response {
            Response::Written { index, outcome } => Ok(Written { index, outcome }),
            _ => Err(DataError::Unknown(host.group)),
        });
        self.groups.count_write(&result, started);
        Ok(Some(result?))
    }

    /// Lets other writes go ahead. The transaction still commits if they do not change its results.
    pub fn release_lock(&mut self) {
        if let Some(host) = self.host
            && std::mem::take(&mut self.takes_lock)
        {
            self.notify(host, TransactionCall::ReleaseLock);
        }
    }

    /// Whether it has the lock, as far as this node knows.
    pub fn holds_lock(&self) -> bool {
        self.takes_lock && self.host.is_some()
    }

    fn end(&mut self) {
        if let Some(host) = self.host.take() {
            self.notify(host, TransactionCall::RollBack);
        }
    }

    /// Sends a call whose loss the leader's time limits make up for.
    fn notify(&self, host: Host, call: TransactionCall) {
        let groups = self.groups.clone();
        if host.node == groups.0.node {
            match call {
                TransactionCall::ReleaseLock => groups.0.transactions.release_lock(host.id),
                _ => groups.0.transactions.roll_back(host.id),
            }
        } else if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let deadline = Instant::now() + LIFETIME;
            runtime.spawn(async move { groups.call_host(host, call, deadline).await });
        }
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        self.end();
    }
}
