//! The audit policy of a route: which action the audit log records, or why it records nothing.

use std::collections::BTreeSet;

use orama_proto::audit::{NODE_REGISTER, NODE_REMOVE};

use super::routes::ROUTES;

pub(crate) const REJECTED: &str = "auth.reject";
pub(crate) const SCHEMA_CHANGE: &str = "database.schema";
pub(crate) const MIGRATION: &str = "database.migrate";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Audit {
    /// Records each metadata change, atomically with the change. A request that changes nothing is not recorded.
    Change(&'static str),
    /// Records only the first metadata change of a request that makes many.
    FirstChange(&'static str),
    /// Records every request.
    Request(&'static str),
    /// Records requests up to a rate limit.
    Sampled(&'static str),
    /// Records a request if its SQL changes the schema.
    Schema,
    /// Not recorded, because the route is read-only.
    Read,
    /// Not recorded although the route changes state. The string gives the reason.
    Exempt(&'static str),
}

impl Audit {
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
    let audits = ROUTES.iter().map(|route| route.audit);
    audits.filter_map(Audit::action).chain(others).collect()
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
        for route in ROUTES.iter() {
            let audit = route.audit;
            let pattern = route.pattern;
            let name = format!("{} {pattern}", route.method);
            let is_read = route.method == Method::GET || reads_with_a_body.contains(&pattern);
            assert!(is_read || audit.description().is_some(), "{name}");
            let is_export = pattern.starts_with("/v1/admin/backup") || pattern.ends_with("/export");
            assert!(!is_export || audit.action().is_some(), "{name}");
            // Audited routes must require a key, or anonymous callers and end users could fill the log.
            let needs_key = matches!(
                route.policy,
                Policy::Owner | Policy::Key(_) | Policy::Admin | Policy::Operator(_)
            );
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
