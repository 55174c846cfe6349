//! Bodies and parameters of `/v1/usage` and `/v1/admin/usage/{month}`. All calendar arithmetic is in UTC.

use std::ops::Range;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use time::{Date, OffsetDateTime};

use crate::Timestamp;

/// Microseconds in an hour.
pub const HOUR_MICROS: u64 = 3_600_000_000;

/// A calendar month, counted from January 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{}-{:02}", 1970 + self.0 / 12, self.0 % 12 + 1)]
pub struct Month(pub u32);

impl Month {
    /// The month that contains a time.
    pub fn containing(at: Timestamp) -> Self {
        let at = OffsetDateTime::from_unix_timestamp(at.secs().cast_signed());
        let date = at.map_or(Date::MAX, OffsetDateTime::date);
        Self((date.year() - 1970).unsigned_abs() * 12 + u32::from(u8::from(date.month())) - 1)
    }

    /// The month's hours, counted from 1970.
    pub fn hours(self) -> Range<u64> {
        let year = 1970 + (self.0 / 12).cast_signed();
        let month = time::Month::January.nth_next((self.0 % 12) as u8);
        let first = Date::from_calendar_date(year, month, 1).unwrap_or(Date::MAX);
        let midnight = first.midnight().assume_utc();
        let start = midnight.unix_timestamp().unsigned_abs() / 3600;
        start..start + 24 * u64::from(month.length(year))
    }
}

impl FromStr for Month {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let number = |text: &str, digits: usize| {
            let is_plain = text.len() == digits && text.bytes().all(|b| b.is_ascii_digit());
            text.parse::<u32>().ok().filter(|_| is_plain)
        };
        let parts = text.split_once('-');
        match parts.map(|(year, month)| (number(year, 4), number(month, 2))) {
            Some((Some(year @ 1970..), Some(month @ 1..=12))) => {
                Ok(Self((year - 1970) * 12 + month - 1))
            }
            _ => Err("expected a year and a month, such as 2026-12"),
        }
    }
}

/// The time that one row of a usage report covers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum UsagePeriod {
    /// A calendar month.
    #[default]
    Month,
    /// A day in UTC.
    Day,
    /// An hour.
    Hour,
}

impl UsagePeriod {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Month => "month",
            Self::Day => "day",
            Self::Hour => "hour",
        }
    }
}

impl FromStr for UsagePeriod {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut all = [Self::Month, Self::Day, Self::Hour].into_iter();
        let found = all.find(|period| period.as_str() == text);
        found.ok_or("expected month, day or hour")
    }
}

/// The response to `GET /v1/usage/{month}` and `GET /v1/admin/usage/{month}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UsageReport {
    /// The month, such as `2026-12`.
    pub month: String,
    /// The time that one row covers.
    pub by: UsagePeriod,
    /// The rows, sorted by namespace and time. Periods without any usage are omitted.
    pub rows: Vec<UsageRow>,
    /// The value of `after` for the next page, if there may be one.
    pub next: Option<String>,
    /// The nodes that did not write their latest counts in time, which the report therefore omits.
    pub silent: Vec<String>,
}

/// What a namespace used in one period.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UsageRow {
    /// The namespace, which may have been deleted since.
    pub namespace: String,
    /// When the namespace was first created. It distinguishes namespaces that had the same name.
    pub created_at: Timestamp,
    /// The start of the period.
    pub start: Timestamp,
    #[serde(flatten)]
    pub counts: UsageCounts,
    /// The largest hourly sample of the database's size.
    pub database_bytes: u64,
    /// The largest hourly sample of the size of the stored files.
    pub file_bytes: u64,
    /// The largest hourly sample of the size of the modules and static assets.
    pub module_bytes: u64,
    /// The sum of the hourly samples of all three sizes.
    pub storage_byte_hours: u64,
}

/// The counters of a [`UsageRow`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UsageCounts {
    /// HTTP requests, including rejected ones.
    pub requests: u64,
    /// Invocations, including retries, nested calls, events and WebSocket frames.
    pub invocations: u64,
    /// Invocations that failed or timed out.
    pub failed_invocations: u64,
    /// The CPU time of functions, in microseconds.
    pub cpu_micros: u64,
    /// The memory of functions in MiB, multiplied by their duration in milliseconds.
    pub memory_mib_millis: u64,
    /// The time of SQL statements, in microseconds.
    pub sql_micros: u64,
    /// Published messages.
    pub messages: u64,
    /// Bytes received from clients.
    pub bytes_in: u64,
    /// Bytes sent to clients.
    pub bytes_out: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn month_hours_follow_the_calendar() {
        for (text, days) in [("2026-12", 31), ("2027-02", 28), ("2028-02", 29)] {
            let hours = text.parse::<Month>().unwrap().hours();
            let start = Timestamp(hours.start * HOUR_MICROS).to_string();
            assert_eq!(start, format!("{text}-01T00:00:00Z"));
            assert_eq!(hours.end - hours.start, days * 24);
        }
    }

    #[test]
    fn malformed_months_are_rejected() {
        let bad = "2026,2026-13,2026-00,2026-1,2026-+1,26-12,1969-12,2026-12-01,12-2026,december,";
        for text in bad.split(',') {
            assert!(text.parse::<Month>().is_err(), "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn every_time_is_in_its_month(micros in 0..253_402_300_800_000_000_u64) {
            let month = Month::containing(Timestamp(micros));
            assert!(month.hours().contains(&(micros / HOUR_MICROS)));
            assert_eq!(month.to_string().parse(), Ok(month));
        }

        #[test]
        fn only_canonical_months_parse(text in "[0-9+é]{3,5}-[0-9+-]{1,3}") {
            if let Ok(month) = text.parse::<Month>() {
                assert_eq!(month.to_string(), text);
            }
        }
    }
}
