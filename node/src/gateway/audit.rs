//! What the audit log records for each endpoint, or why it records nothing.

use std::collections::BTreeSet;

use orama_proto::audit::{NODE_REGISTER, NODE_REMOVE};

use super::routes::{Endpoint, ROUTES};

pub(crate) const REJECTED: &str = "auth.reject";
pub(crate) const SCHEMA_CHANGE: &str = "database.schema";
pub(crate) const MIGRATION: &str = "database.migrate";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Audit {
    /// Each change of the metadata has a record, atomically. A request that changes nothing has none.
    Change(&'static str),
    /// The first change of the metadata has a record, which stands for the many that follow.
    FirstChange(&'static str),
    /// Each request has a record.
    Request(&'static str),
    /// Each request has a record, up to a rate.
    Sampled(&'static str),
    /// A request has a record if its SQL changes the schema.
    Schema,
    /// It changes nothing.
    Read,
    /// It changes something, and has no record for this reason.
    Exempt(&'static str),
}

const APPLICATION: Audit = Audit::Exempt("application data, which changes at a high rate");
const INVOCATION: Audit = Audit::Exempt("invocations are in the function's logs");
const END_USER: Audit = Audit::Exempt("an end user's own session or device");
const UNPUBLISHED: Audit = Audit::Exempt("an upload has no effect until a deploy publishes it");
const RESTORE_PART: Audit = Audit::Exempt("part of a restore, whose start and end are recorded");

impl Audit {
    // rustfmt would wrap the groups of endpoints, one per line.
    #[rustfmt::skip]
    pub(crate) fn of(endpoint: Endpoint) -> Self {
        use Audit::{Change, Exempt, FirstChange, Read, Request, Sampled, Schema};
        use Endpoint as E;
        match endpoint {
            E::Deploy | E::PublishTogether => Change("function.deploy"),
            E::Rollback => Change("function.rollback"),
            E::Enable => Change("function.enable"),
            E::Disable => Change("function.disable"),
            E::DeleteFunction => Change("function.delete"),
            E::AddTrigger => Change("trigger.add"),
            E::DeleteTrigger => Change("trigger.delete"),
            E::SetSecret => Change("secret.set"),
            E::DeleteSecret => Change("secret.delete"),
            E::PutIssuer => Change("provider.set"),
            E::DeleteIssuer => Change("provider.delete"),
            E::SetWalletSettings => Change("wallets.set"),
            E::OpenTopic => Change("topic.allow"),
            E::CloseTopic => Change("topic.deny"),
            E::SetPushConfig => Change("push.set"),
            E::ClearPushConfig => Change("push.delete"),

            E::IssueToken => Sampled("token.exchange"),
            E::IssueUsersToken => Sampled("token.issue"),
            E::CreateToken => Request("token.issue"),
            E::ConsoleLink => Request("console.link"),
            E::DbExec | E::DbTransaction | E::DbCreateTable | E::DbDropTable => Schema,
            E::DbExport | E::DbExportPast => Request("database.export"),
            E::DbQueryPast => Sampled("database.read_past"),
            E::DbRestore => Request("database.restore"),
            E::DbScrub => Request("database.scrub"),
            E::DeleteLogs => Request("logs.delete"),
            E::RetryDeadLetters | E::RetryChosenDeadLetters => Request("dead_letters.retry"),
            E::DiscardDeadLetters | E::DiscardChosenDeadLetters => Request("dead_letters.discard"),
            E::DeleteResult | E::DeleteResults => Sampled("results.delete"),
            E::CancelInvocation => Sampled("invocation.cancel"),
            E::CancelRun => Sampled("run.cancel"),
            E::RetryRun => Sampled("run.retry"),
            E::DeleteRun => Sampled("run.delete"),
            E::CacheClear => Sampled("cache.clear"),
            E::Unpin => Sampled("file.delete"),
            E::FileUrl => Sampled("file.share"),

            E::CreateNamespace => Change("namespace.create"),
            E::DeleteNamespace => Change("namespace.delete"),
            E::PauseNamespace => Change("namespace.pause"),
            E::ResumeNamespace => Change("namespace.resume"),
            E::SuspendNamespace => Change("namespace.suspend"),
            E::UnsuspendNamespace => Change("namespace.unsuspend"),
            E::SetLimits => Change("limits.set"),
            E::CreateKey => Change("key.issue"),
            E::RevokeKey => Change("key.revoke"),
            E::AddDomain => Change("domain.add"),
            E::RemoveDomain => Change("domain.delete"),
            E::RotateMasterKey => Change("master_key.rotate"),
            E::DrainNode => Change("node.drain"),
            E::RemoveNode => Change("node.leave"),
            E::SetDataGroups => Change("group.add"),
            E::TransferGroup => Request("group.transfer"),

            E::BackupKeys => Request("backup.keys"),
            E::BackupPlatform => Request("backup.platform"),
            E::BackupNamespace => Request("namespace.backup"),
            E::BackupDatabase => Request("backup.database"),
            E::BackupFiles | E::BackupFile => Sampled("backup.file"),
            E::BackupModule => Sampled("backup.module"),
            E::RestoreKeys => Change("restore.keys"),
            E::RestorePlatform => Sampled("restore.platform"),
            E::RestoreNamespace => FirstChange("namespace.restore"),
            E::EndRestore => FirstChange("restore.done"),
            E::RestoreModule | E::RestoreTransaction | E::RestoreRows | E::RestoreFile => RESTORE_PART,

            E::Invoke | E::InvokeIn | E::Site | E::FunctionSocket | E::StartRun => INVOCATION,
            E::StoreModule | E::StorePages => UNPUBLISHED,
            E::Publish | E::PublishBatch | E::Subscribe | E::SendPush | E::Upload | E::Pin
            | E::CachePut | E::CacheDelete | E::CacheIncr | E::HostCall | E::SignalRun => APPLICATION,
            E::Challenge | E::SignIn | E::RefreshSession | E::LogOut
            | E::RegisterDevice | E::DeleteDevice => END_USER,
            E::SetRegister => Exempt("registers only hold values for consistency tests"),

            E::ListFunctions | E::GetFunction | E::GetModule | E::GetPages | E::Versions | E::Logs
            | E::SearchLogs | E::ListTriggers | E::DeadLetters | E::DeadLetter | E::Invocation | E::ListSecrets
            | E::CacheHealth | E::CacheGet | E::CacheGetMany | E::CacheScan
            | E::Download | E::FileStatus | E::ListFiles | E::PublicFile | E::PushConfig | E::PushDevices
            | E::ListNamespaces | E::Usage | E::ListKeys | E::ListDomains | E::MasterKeyStatus | E::Actors
            | E::Limits | E::OwnLimits | E::RequestRateLimit
            | E::ClusterStatus | E::GetRegister | E::GroupDatabases
            | E::DbQuery | E::DbFind | E::DbFindOne | E::DbSelect | E::DbSchema | E::DbStatements | E::DbHistory
            | E::DbRestorePreview
            | E::Presence | E::Topics | E::OpenTopics | E::WhoAmI | E::Jwks | E::WalletSettings | E::ListIssuers
            | E::OpenApi | E::Health | E::Version | E::Status | E::NetworkStatus | E::Peers
            | E::Stats | E::ClusterStats | E::Warnings | E::Queues | E::OwnKeys | E::ListRuns | E::GetRun
            | E::AuditLog | E::MonthlyUsage | E::OwnUsage => Read,
        }
    }

    pub(crate) fn action(self) -> Option<&'static str> {
        match self {
            Self::Change(action)
            | Self::FirstChange(action)
            | Self::Request(action)
            | Self::Sampled(action) => Some(action),
            Self::Schema | Self::Read | Self::Exempt(_) => None,
        }
    }

    /// The text for the HTTP reference.
    #[cfg(test)]
    pub(crate) fn description(self) -> Option<String> {
        Some(match self {
            Self::Read => return None,
            Self::Exempt(reason) => format!("no record ({reason})"),
            Self::Schema => format!("`{SCHEMA_CHANGE}` or `{MIGRATION}`, if the schema changes"),
            Self::Sampled(action) => format!("`{action}`, sampled"),
            Self::Change(action) | Self::FirstChange(action) | Self::Request(action) => {
                format!("`{action}`")
            }
        })
    }
}

/// Every action that a record can have.
pub(crate) fn actions() -> BTreeSet<&'static str> {
    let others = [
        REJECTED,
        SCHEMA_CHANGE,
        MIGRATION,
        NODE_REGISTER,
        NODE_REMOVE,
    ];
    let of_routes = ROUTES.iter().map(|route| Audit::of(route.endpoint));
    of_routes.filter_map(Audit::action).chain(others).collect()
}

#[cfg(test)]
mod tests {
    use actix_web::http::Method;

    use super::super::routes::Policy;
    use super::*;

    #[test]
    fn every_route_that_changes_something_has_an_audit_record_or_a_reason() {
        let reads_with_a_body = [
            "/v1/cache/get",
            "/v1/cache/mget",
            "/v1/cache/scan",
            "/v1/rqlite/query",
            "/v1/rqlite/find",
            "/v1/rqlite/find-one",
            "/v1/rqlite/select",
            "/v1/rqlite/history/preview",
        ];
        for route in ROUTES {
            let (audit, pattern) = (Audit::of(route.endpoint), route.pattern);
            let name = format!("{} {pattern}", route.method);
            let reads = route.method == Method::GET || reads_with_a_body.contains(&pattern);
            assert!(reads || audit.description().is_some(), "{name}");
            let exports = pattern.starts_with("/v1/admin/backup") || pattern.ends_with("/export");
            assert!(!exports || audit.action().is_some(), "{name}");
            // Otherwise anonymous callers or end users could fill the log.
            let needs_key = matches!(route.policy, Policy::Owner | Policy::Key(_) | Policy::Admin);
            assert!(needs_key || audit.action().is_none(), "{name}");
        }
    }

    #[test]
    fn the_manual_lists_every_audit_action() {
        let path = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../docs/operations/audit-log.md"
        );
        let page = std::fs::read_to_string(path).unwrap();
        let mut missing = actions();
        missing.retain(|action| !page.contains(&format!("`{action}`")));
        assert!(missing.is_empty(), "{missing:?}");
    }
}
