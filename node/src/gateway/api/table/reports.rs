//! Routes for logs, statistics, usage and the audit log.

use orama_proto::api::stats::{ClusterStats, Stats};
use orama_proto::api::usage::UsageReport;
use orama_proto::api::{LogsDeleted, LogsPage, LogsResponse, UsageList};
use orama_proto::audit::AuditPage;

use super::*;
use parameters::reports::{MINUTES, STATS_NAMESPACE, USAGE_AFTER, USAGE_NAMESPACE, USAGE_PERIOD};
use parameters::{FUNCTION, audit, logs};

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    on(GET, "/v1/functions/{function}/logs", READ, Audit::Read, LimitClass::Report)
        .calls("Logs", handler!(|api, call| api.function_logs(&call).await))
        .with(logs::OF_FUNCTION)
        .returns("Lists the invocations of a function with their log lines.", &[(200, json::<LogsResponse>)]),
    on(GET, "/v1/usage/{month}", READ, Audit::Read, LimitClass::Report)
        .calls("OwnUsage", handler!(|api, call| api.own_usage(&call).await))
        .strict()
        .with(&[&USAGE_PERIOD])
        .returns("Reports what the namespace used in a month.", &[(200, json::<UsageReport>)]),
    on(GET, "/v1/stats", READ, Audit::Read, LimitClass::Report)
        .calls("Stats", handler!(|api, call| api.own_stats(&call).await))
        .strict()
        .with(&[&FUNCTION, &MINUTES])
        .returns("Returns the namespace's requests, errors, latency and CPU time for each minute of the last hour.", &[(200, json::<Stats>)]),
    on(GET, "/v1/logs", READ, Audit::Read, LimitClass::Report)
        .calls("SearchLogs", handler!(|api, call| api.search_logs(&call).await))
        .strict()
        .with(logs::SEARCH)
        .returns("Searches the invocation logs of all functions in the namespace.", &[(200, json::<LogsPage>)]),
    on(DELETE, "/v1/logs", Owner, Audit::Request("logs.delete"), LimitClass::Standard)
        .calls("DeleteLogs", handler!(|api, call| api.delete_logs(&call).await))
        .strict()
        .with(logs::DELETION)
        .returns("Deletes invocation logs.", &[(200, json::<LogsDeleted>)]),
    on(GET, "/v1/audit", OwnerOrAdmin, Audit::Read, LimitClass::Management)
        .calls("AuditLog", handler!(|api, call| api.audit_log(&call).await))
        .strict()
        .with(audit::SEARCH)
        .returns("Lists audit records, newest first: those of the key's namespace, or all of them for the operator.", &[(200, json::<AuditPage>)]),

    on(GET, "/v1/admin/usage", OPERATOR_READ, Audit::Read, LimitClass::Standard)
        .calls("Usage", handler!(|api, call| api.usage(&call).await))
        .returns("Returns the disk usage of each namespace.", &[(200, json::<UsageList>)]),
    on(GET, "/v1/admin/usage/{month}", OPERATOR_READ, Audit::Read, LimitClass::Standard)
        .calls("MonthlyUsage", handler!(|api, call| api.monthly_usage(&call).await))
        .strict()
        .with(&[&USAGE_PERIOD, &USAGE_NAMESPACE, &USAGE_AFTER])
        .returns("Reports what namespaces used in a month, including deleted namespaces.", &[(200, json::<UsageReport>)]),
    on(GET, "/v1/admin/stats", OPERATOR_READ, Audit::Read, LimitClass::Standard)
        .calls("ClusterStats", handler!(|api, call| api.cluster_stats(&call).await))
        .strict()
        .with(&[&STATS_NAMESPACE, &MINUTES])
        .returns("Returns the traffic and the nodes' load for each minute of the last hour, and the busiest namespaces.", &[(200, json::<ClusterStats>)]),
];
