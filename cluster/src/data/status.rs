//! Collects the state of databases, and the statistics of their statements, from all replicas.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use orama_proto::sql::{DatabaseId, StatementStats};
use orama_proto::{GroupId, NodeId, boxed_future};
use serde::{Deserialize, Serialize};

use super::wire::{self, Request, Response};
use super::{DataError, DataGroups};

/// A database on one replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseStatus {
    pub database: DatabaseId,
    pub node: NodeId,
    /// Index of the last entry applied to it.
    pub applied: u64,
    /// Hash of all effects up to there, in hexadecimal digits.
    pub hash: String,
    /// Bytes of its files.
    pub bytes: u64,
    /// Why it is fenced, if it is.
    pub fenced: Option<String>,
}

impl DataGroups {
    /// The databases of a group on every replica that responds within `wait`.
    ///
    /// # Errors
    /// `NoGroup`.
    #[boxed_future]
    pub async fn databases(
        &self,
        group: GroupId,
        wait: Duration,
    ) -> Result<Vec<DatabaseStatus>, DataError> {
        self.check_group(group)?;
        let mut all = self.databases_here(group).await.unwrap_or_default();
        let request = Request::Databases { group };
        for response in self.call_replicas(group, &request, wait).await {
            if let Response::Databases(databases) = response {
                all.extend(databases);
            }
        }
        all.sort_by(|a, b| (&a.database, a.node).cmp(&(&b.database, b.node)));
        Ok(all)
    }

    /// A database's statement statistics from all replicas that respond within `wait`, by descending total time.
    #[boxed_future]
    pub async fn statements(&self, database: &DatabaseId, wait: Duration) -> Vec<StatementStats> {
        let Ok(group) = self.group_of(database) else {
            return Vec::new();
        };
        let mut parts = self.statements_here(group, database).unwrap_or_default();
        let request = Request::Statements {
            group,
            database: database.clone(),
        };
        for response in self.call_replicas(group, &request, wait).await {
            if let Response::Statements(statements) = response {
                parts.extend(statements);
            }
        }
        let mut all = BTreeMap::<String, StatementStats>::new();
        for part in parts {
            let total = all.entry(part.sql.clone()).or_default();
            total.add(&part);
            total.sql = part.sql;
        }
        let mut all: Vec<StatementStats> = all.into_values().collect();
        all.sort_by_key(|statement| std::cmp::Reverse(statement.micros));
        all
    }

    pub(super) fn statements_here(
        &self,
        group: GroupId,
        database: &DatabaseId,
    ) -> Option<Vec<StatementStats>> {
        let databases = self.replica(group)?.machine.databases()?;
        Some(databases.statements(database))
    }

    /// Calls all other replicas concurrently, and returns the responses that arrive in time.
    pub(super) async fn call_replicas(
        &self,
        group: GroupId,
        request: &Request,
        wait: Duration,
    ) -> Vec<Response> {
        let deadline = Instant::now() + wait;
        let Ok(body) = wire::encode(request) else {
            return Vec::new();
        };
        let nodes = self.peers_with_replica(group).into_iter();
        let calls = nodes.map(|node| self.call_node(node, body.clone(), deadline));
        let responses = futures::future::join_all(calls).await.into_iter();
        let log_failure = |error| tracing::debug!(%group, %error, "a replica did not respond");
        let received = responses.filter_map(|response| response.map_err(log_failure).ok());
        received.collect()
    }

    pub(super) async fn databases_here(&self, group: GroupId) -> Option<Vec<DatabaseStatus>> {
        let listed = self.replica(group)?.list_databases().await?;
        let node = self.0.node;
        let status = listed.into_iter().map(|info| DatabaseStatus {
            database: info.id,
            node,
            applied: info.mark.applied,
            hash: format!("{:032x}", info.mark.hash),
            bytes: info.bytes,
            fenced: info.fenced,
        });
        Some(status.collect())
    }
}
