//! Parameters of traffic statistics and usage reports.

use orama_actors::instrumentation::metering::HISTORY_MINUTES;
use orama_proto::Namespace;
use orama_proto::api::usage::UsagePeriod;

use super::{NAMESPACE_NAME, NEXT_PAGE};
use crate::gateway::routes::value_types::{InRange, OneOf, Parsed};
use crate::gateway::routes::{Query, query};

pub(crate) const MINUTES: Query<InRange> = query(
    "minutes",
    InRange {
        range: 1..=HISTORY_MINUTES,
        default: HISTORY_MINUTES,
    },
    "The length of the period.",
);
pub(crate) const STATS_NAMESPACE: Query<Parsed<Namespace>> = query(
    "namespace",
    NAMESPACE_NAME,
    "Only the traffic of this namespace.",
);

pub(crate) const USAGE_PERIOD: Query<OneOf<UsagePeriod>> = query(
    "by",
    OneOf(&[
        ("month", UsagePeriod::Month),
        ("day", UsagePeriod::Day),
        ("hour", UsagePeriod::Hour),
    ]),
    "The time that one row covers: `month`, `day` or `hour`. Default: `month`.",
);
pub(crate) const USAGE_NAMESPACE: Query<Parsed<Namespace>> = query(
    "namespace",
    NAMESPACE_NAME,
    "Only namespaces with this name.",
);
pub(crate) const USAGE_AFTER: Query<Parsed<Namespace>> = query("after", NAMESPACE_NAME, NEXT_PAGE);
