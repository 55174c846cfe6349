//! Deletes expired runs and invocation ids, pins the function versions that runs use, and unpins the others.

use orama_cluster::meta::pin_setting;
use orama_proto::command::MetaCommand;
use orama_proto::sealed::SealedValue;
use orama_proto::sql::{DatabaseId, SqlValue};
use orama_proto::{ApiError, FunctionName, Namespace, RequestId, Timestamp};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::Workflows;
use crate::database;
use crate::database::tables::{params, platform_op};
use crate::errors;

/// A query of a batch of rows, and the statement that changes them.
macro_rules! in_batches {
    ($change:literal, $select:literal) => {
        ($select, concat!($change, " WHERE rowid IN (", $select, ")"))
    };
}

#[derive(Deserialize)]
struct UsedVersion {
    function: FunctionName,
    version: u64,
}

impl Workflows {
    /// Keeps deploys from pruning a version.
    pub(super) async fn pin(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        version: u64,
    ) -> Result<(), ApiError> {
        let name = pin_setting(function, version)
            .filter(|name| self.meta.setting(namespace, name).is_none());
        let Some(name) = name else {
            return Ok(());
        };
        let command = MetaCommand::PutSetting {
            namespace: namespace.clone(),
            name,
            value: SealedValue::flag(),
        };
        let pinned = self.meta.propose(&RequestId::random(), command).await;
        pinned.map(drop).map_err(errors::propose)
    }

    /// Sweeps one database. A failure is only logged, because the next sweep tries again.
    pub(in crate::events) async fn sweep_runs(&self, database: &DatabaseId) {
        if let Err(error) = self.try_sweep_runs(database).await {
            tracing::debug!(namespace = %database.namespace, %error, "workflow runs were not swept");
        }
    }

    async fn try_sweep_runs(&self, database: &DatabaseId) -> Result<(), ApiError> {
        let namespace = &database.namespace;
        let now = Timestamp::now().0;
        let delete_ids = in_batches!(
            "DELETE FROM _orama_invocation_ids",
            "SELECT rowid FROM _orama_invocation_ids WHERE expires < ?1 LIMIT 1000"
        );
        self.run_in_batches(database, delete_ids, params![Timestamp::settled()])
            .await?;
        self.delete_expired_runs(database).await?;

        // Read the pins before the runs, so that a version that is pinned in between stays pinned.
        let mut unused_pins = self.meta.pinned_versions(namespace);
        let sql = "SELECT DISTINCT function, version FROM _orama_runs WHERE status IN ('running', 'sleeping', 'failed')";
        let used: Vec<UsedVersion> = self.queue.api_rows(namespace, sql, Vec::new()).await?;
        for UsedVersion { function, version } in used {
            let deployed = self.meta.function(namespace, &function, Some(version));
            if deployed.is_some() {
                self.pin(namespace, &function, version).await?;
                unused_pins.retain(|pin| (&pin.0, pin.1) != (&function, version));
                continue;
            }
            // The version was deleted. Wake its runs, so that they fail now and not up to a year later.
            let wake = in_batches!(
                "UPDATE _orama_timers SET due = ?1",
                "SELECT id FROM _orama_timers WHERE due > ?1 AND kind = 'workflow' AND function = ?2 AND version = ?3 \
                 LIMIT 1000"
            );
            let args = params![now, function.as_str(), version];
            self.run_in_batches(database, wake, args).await?;
        }
        for (function, version) in unused_pins {
            // Keep the current version pinned, since the next run would only pin it again.
            let current = self.meta.resolve(namespace, &function, None);
            if current.is_none_or(|current| current.version != version)
                && let Some(name) = pin_setting(&function, version)
            {
                let namespace = namespace.clone();
                let command = MetaCommand::DeleteSetting { namespace, name };
                let unpinned = self.meta.propose(&RequestId::random(), command).await;
                unpinned.map_err(errors::propose)?;
            }
        }
        Ok(())
    }

    /// Runs a statement of `in_batches!` until no row is left. Without any row, nothing is written.
    async fn run_in_batches(
        &self,
        database: &DatabaseId,
        (select, change): (&'static str, &'static str),
        args: Vec<SqlValue>,
    ) -> Result<(), ApiError> {
        let namespace = &database.namespace;
        loop {
            let rows: Vec<IgnoredAny> =
                self.queue.api_rows(namespace, select, args.clone()).await?;
            if rows.is_empty() || !self.queue.exists(database) {
                return Ok(());
            }
            let ops = vec![platform_op(change, args.clone())];
            let committed = self.queue.commit_in(database, ops).await;
            committed.map_err(|error| database::api_error(&error))?;
        }
    }

    /// Fails the runs of deleted versions in the background, without waiting for the next sweep.
    pub(crate) fn function_deleted(&self, namespace: &Namespace) {
        if let Some(database) = self.queue.database_of(namespace)
            && !self.meta.pinned_versions(namespace).is_empty()
        {
            let workflows = self.clone();
            self.runtime
                .spawn(async move { workflows.sweep_runs(&database).await });
        }
    }
}
