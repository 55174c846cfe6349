//! Parameters of the audit log. Empty filters are ignored, because clients of the Orama Network may send them.

use orama_proto::audit::{PAGE_DEFAULT, PAGE_MAX};
use orama_proto::{Namespace, Timestamp};

use super::NAMESPACE_NAME;
use crate::gateway::routes::value_types::{
    Integer, OneOf, PageSize, Parsed, Text, UnlessEmpty, time,
};
use crate::gateway::routes::{Parameters, Query, query};

pub(crate) const NAMESPACE: Query<UnlessEmpty<Parsed<Namespace>>> = query(
    "namespace",
    UnlessEmpty(NAMESPACE_NAME),
    "Only this namespace.",
);
pub(crate) const ACTION: Query<UnlessEmpty<Text>> = query(
    "action",
    UnlessEmpty(Text),
    "Only this action, such as `secret.delete`, or its part before the dot.",
);
pub(crate) const PRINCIPAL: Query<UnlessEmpty<Text>> = query(
    "principal",
    UnlessEmpty(Text),
    "Only this actor: the id or label of an API key, `operator:NAME`, or `operator` for all operators.",
);
pub(crate) const RESOURCE: Query<UnlessEmpty<Text>> =
    query("resource", UnlessEmpty(Text), "Only this resource.");
pub(crate) const FAILED: Query<UnlessEmpty<OneOf<bool>>> = query(
    "result",
    UnlessEmpty(OneOf(&[("success", false), ("failure", true)])),
    "`success` or `failure`.",
);
pub(crate) const REQUEST_ID: Query<UnlessEmpty<Text>> =
    query("request_id", UnlessEmpty(Text), "Only this request.");
pub(crate) const SINCE: Query<UnlessEmpty<Parsed<Timestamp>>> = query(
    "since",
    UnlessEmpty(Parsed(time)),
    "Only records since this time: a timestamp (`2026-01-31T18:00:00Z`) or an age (`12h`).",
);
pub(crate) const UNTIL: Query<UnlessEmpty<Parsed<Timestamp>>> = query(
    "until",
    UnlessEmpty(Parsed(time)),
    "Only records before this time.",
);
pub(crate) const BEFORE: Query<Integer> =
    query("before", Integer, "Only records with a lower `sequence`.");
pub(crate) const AFTER: Query<Integer> = query(
    "after",
    Integer,
    "Only records with a higher `sequence`, oldest first.",
);
pub(crate) const LIMIT: Query<PageSize> = query(
    "limit",
    PageSize {
        default: PAGE_DEFAULT as usize,
        max: PAGE_MAX as usize,
    },
    "The maximum number of records.",
);
pub(crate) const SEARCH: Parameters = &[
    &NAMESPACE,
    &ACTION,
    &PRINCIPAL,
    &RESOURCE,
    &FAILED,
    &REQUEST_ID,
    &SINCE,
    &UNTIL,
    &BEFORE,
    &AFTER,
    &LIMIT,
];
