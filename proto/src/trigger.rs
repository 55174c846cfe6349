//! Triggers, which invoke functions for pub/sub messages and on cron schedules.

use serde::{Deserialize, Serialize};

use crate::{FunctionName, Namespace, Timestamp};

/// What starts a function. It is stored as text, because other releases may parse patterns and schedules
/// differently, and the stored bytes must be the same on all nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TriggerSource {
    /// A message on a topic, or on one that a pattern matches: see [`crate::TopicPattern`].
    Topic(String),
    /// A cron expression of five or six fields. It is in UTC unless it has a time zone prefix such as
    /// `CRON_TZ=Europe/Berlin`.
    Schedule(String),
}

/// The prefixes of a time zone in a cron expression. The second is an older cron syntax.
pub const ZONE_PREFIXES: [&str; 2] = ["CRON_TZ=", "TZ="];

impl TriggerSource {
    /// The text as it was written.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Topic(text) | Self::Schedule(text) => text,
        }
    }

    /// A schedule in a time zone. Fails if the expression already names a time zone.
    pub fn schedule_in(zone: &str, cron: &str) -> Result<Self, String> {
        if has_zone(cron) {
            Err(format!("the expression {cron:?} names a time zone already"))
        } else {
            Ok(Self::Schedule(format!("{}{zone} {cron}", ZONE_PREFIXES[0])))
        }
    }
}

fn has_zone(cron: &str) -> bool {
    let cron = cron.trim_start();
    ZONE_PREFIXES.iter().any(|prefix| cron.starts_with(prefix))
}

/// A trigger to create.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewTrigger {
    /// A UUID that the proposer chooses.
    pub id: String,
    pub source: TriggerSource,
}

/// A trigger. It belongs to the function's name and not to a version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriggerRecord {
    pub id: String,
    pub namespace: Namespace,
    /// The function that it starts.
    pub function: FunctionName,
    pub source: TriggerSource,
    pub created_at: Timestamp,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedule_takes_one_time_zone() {
        let berlin = TriggerSource::schedule_in("Europe/Berlin", "0 3 * * *").unwrap();
        assert_eq!(berlin.as_str(), "CRON_TZ=Europe/Berlin 0 3 * * *");
        assert!(TriggerSource::schedule_in("UTC", berlin.as_str()).is_err());
    }
}
