//! Timestamps, as they are stored and sent.

use std::borrow::Cow;
use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ::time::OffsetDateTime;
use ::time::format_description::well_known::Rfc3339;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::clock;

/// Microseconds since the Unix epoch, UTC. RFC 3339 text in JSON, a number in binary records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// The current time: that of the machine's clock, unless the node [knows better](crate::clock).
    pub fn now() -> Self {
        Self::from_duration(clock::now())
    }
    /// The current time, without a jump forward that may still be corrected. Whatever deletes data by age uses this.
    pub fn settled() -> Self {
        Self::from_duration(clock::settled())
    }
    /// The time of the machine's clock, for comparing it with other clocks.
    pub fn of_machine() -> Self {
        Self::from_duration(clock::machine())
    }
    pub(crate) fn from_duration(since_epoch: Duration) -> Self {
        Self(u64::try_from(since_epoch.as_micros()).unwrap_or(u64::MAX))
    }
    /// Whether this time is so far after `now` that it was read from a wrong clock.
    pub fn is_far_ahead_of(self, now: Self) -> bool {
        Duration::from_micros(self.0.saturating_sub(now.0)) > clock::JUMP_MIN
    }
    /// The age of a file by the settled time. It is zero for a modification time in the future.
    pub fn age_of_file(modified: SystemTime) -> Duration {
        let now = clock::settled().min(clock::machine());
        now.saturating_sub(modified.duration_since(UNIX_EPOCH).unwrap_or_default())
    }
    /// The time `age` before now, but not before the epoch.
    pub fn ago(age: Duration) -> Self {
        Self::now().minus(age)
    }
    /// The time `age` before this one, but not before the epoch.
    #[must_use]
    pub fn minus(self, age: Duration) -> Self {
        Self(self.0.saturating_sub(Self::from_duration(age).0))
    }

    /// Whole seconds since the epoch.
    pub fn secs(self) -> u64 {
        self.0 / 1_000_000
    }
    pub fn parse(text: &str) -> Option<Self> {
        let at = OffsetDateTime::parse(text, &Rfc3339).ok()?;
        u64::try_from(at.unix_timestamp_nanos() / 1_000)
            .ok()
            .map(Self)
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nanos = i128::from(self.0) * 1_000;
        let text = OffsetDateTime::from_unix_timestamp_nanos(nanos)
            .ok()
            .and_then(|at| at.format(&Rfc3339).ok());
        // Years past 9999 have no RFC 3339 form; show the number rather than fail.
        match text {
            Some(text) => f.write_str(&text),
            None => write!(f, "{}us", self.0),
        }
    }
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            serializer.serialize_u64(self.0)
        }
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            let text = String::deserialize(deserializer)?;
            Self::parse(&text).ok_or_else(|| serde::de::Error::custom("expected an RFC 3339 time"))
        } else {
            u64::deserialize(deserializer).map(Self)
        }
    }
}

impl JsonSchema for Timestamp {
    fn inline_schema() -> bool {
        true
    }
    fn schema_name() -> Cow<'static, str> {
        "Timestamp".into()
    }
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "string", "format": "date-time"})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_rfc_3339_and_reads_back() {
        let at = Timestamp(1_708_972_800_123_456);
        let json = serde_json::to_string(&at).unwrap();
        assert_eq!(json, "\"2024-02-26T18:40:00.123456Z\"");
        assert_eq!(serde_json::from_str::<Timestamp>(&json).unwrap(), at);
    }
}
