//! Parameters of the routes about workflow runs.

use orama_proto::api::workflows::RunStatus;

use super::{FUNCTION, NEXT_PAGE};
use crate::gateway::routes::value_types::{Integer, OneOf, PageSize, Text};
use crate::gateway::routes::{Parameters, Query, query};

pub(crate) const RUN_ID: Query<Text> = query(
    "id",
    Text,
    "The run's id, unique in the namespace. Default: a generated id.",
);
pub(crate) const STATUS: Query<OneOf<RunStatus>> = query(
    "status",
    OneOf(&[
        ("running", RunStatus::Running),
        ("sleeping", RunStatus::Sleeping),
        ("completed", RunStatus::Completed),
        ("failed", RunStatus::Failed),
        ("cancelled", RunStatus::Cancelled),
    ]),
    "`running`, `sleeping`, `completed`, `failed` or `cancelled`.",
);
pub(crate) const LIMIT: Query<PageSize> = query(
    "limit",
    PageSize {
        default: 100,
        max: 1_000,
    },
    "The maximum number of runs.",
);
pub(crate) const AFTER: Query<Integer> = query("after", Integer, NEXT_PAGE);
pub(crate) const RUNS: Parameters = &[&FUNCTION, &STATUS, &LIMIT, &AFTER];
