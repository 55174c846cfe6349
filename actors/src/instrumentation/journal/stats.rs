//! Invocation counts, failures and durations of each function over the last day.
//!
//! The statistics are in memory and begin when the node starts. The journal's actor updates them, so that
//! invocations do not contend for a lock.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use orama_proto::invocation::{InvocationRecord, InvocationStatus};
use orama_proto::journal::FunctionCalls;
use orama_proto::{FunctionName, Namespace, Timestamp};
use parking_lot::Mutex;

const HOURS: usize = 24;
/// The maximum number of functions with statistics. At this limit, functions that were idle for a day are evicted.
const FUNCTIONS_MAX: usize = 10_000;

/// The statistics of one function in one hour.
#[derive(Clone, Copy, Default)]
struct Hour {
    /// The hours since 1970.
    epoch_hour: u64,
    calls: FunctionCalls,
}

#[derive(Default)]
struct Function {
    /// Indexed by the hour of the day.
    hours: [Hour; HOURS],
}

/// The statistics of all functions that ran here.
#[derive(Default)]
pub(super) struct InvocationStats {
    functions: Mutex<HashMap<(Namespace, FunctionName), Function>>,
    /// The hour of the last search for idle functions. Functions become idle only when the hour changes.
    searched_hour: AtomicU64,
}

impl InvocationStats {
    pub(super) fn count(&self, records: &[InvocationRecord]) {
        let mut functions = self.functions.lock();
        for record in records {
            let epoch_hour = hour_of(record.completed_at);
            let key = (record.namespace.clone(), record.function.clone());
            if functions.len() >= FUNCTIONS_MAX && !functions.contains_key(&key) {
                if self.searched_hour.fetch_max(epoch_hour, Ordering::Relaxed) < epoch_hour {
                    functions.retain(|_, function| function.last_day(epoch_hour).count > 0);
                }
                if functions.len() >= FUNCTIONS_MAX {
                    continue;
                }
            }
            functions.entry(key).or_default().count(record, epoch_hour);
        }
    }

    pub(super) fn remove(&self, namespace: &Namespace) {
        self.functions
            .lock()
            .retain(|(owner, _), _| owner != namespace);
    }

    /// The functions of a namespace that were called in the last day.
    pub(super) fn for_namespace(
        &self,
        namespace: &Namespace,
    ) -> Vec<(FunctionName, FunctionCalls)> {
        let now = hour_of(Timestamp::now());
        let functions = self.functions.lock();
        let matching = functions
            .iter()
            .filter(|((owner, _), _)| owner == namespace);
        let calls = matching.map(|((_, name), function)| (name.clone(), function.last_day(now)));
        calls.filter(|(_, calls)| calls.count > 0).collect()
    }
}

impl Function {
    fn count(&mut self, record: &InvocationRecord, epoch_hour: u64) {
        let has_failed = record.status != InvocationStatus::Success;
        let micros = record.completed_at.0.saturating_sub(record.started_at.0);
        if let Some(hour) = self.hours.get_mut(epoch_hour as usize % HOURS) {
            if hour.epoch_hour != epoch_hour {
                *hour = Hour {
                    epoch_hour,
                    ..Hour::default()
                };
            }
            hour.calls.add(FunctionCalls {
                count: 1,
                failed: has_failed.into(),
                errors: (has_failed || record.response_status() >= Some(500)).into(),
                total_ms: micros / 1_000,
                slowest_ms: micros / 1_000,
            });
        }
    }

    fn last_day(&self, now: u64) -> FunctionCalls {
        let mut calls = FunctionCalls::default();
        let hours = self
            .hours
            .iter()
            .filter(|hour| hour.epoch_hour + HOURS as u64 > now);
        hours.for_each(|hour| calls.add(hour.calls));
        calls
    }
}

fn hour_of(at: Timestamp) -> u64 {
    at.secs() / 3_600
}

#[cfg(test)]
mod tests {
    use super::super::sample;
    use super::*;

    #[test]
    fn statistics_cover_the_last_24_hours() {
        let stats = InvocationStats::default();
        let now = Timestamp::now().0;
        let invocation = |hours: u64, seconds: u64, status| InvocationRecord {
            started_at: Timestamp(now - hours * 3_600_000_000 - seconds * 1_000_000),
            completed_at: Timestamp(now - hours * 3_600_000_000),
            status,
            ..sample::record("1")
        };
        stats.count(&[
            invocation(30, 9, InvocationStatus::Error),
            invocation(23, 2, InvocationStatus::Success),
            invocation(1, 3, InvocationStatus::Timeout),
            invocation(0, 1, InvocationStatus::Success),
        ]);
        let namespace = Namespace::parse("ns").unwrap();
        let expected = FunctionCalls {
            count: 3,
            failed: 1,
            errors: 1,
            total_ms: 6_000,
            slowest_ms: 3_000,
        };
        assert_eq!(
            stats.for_namespace(&namespace),
            [(FunctionName::parse("f").unwrap(), expected)]
        );
        assert!(
            stats
                .for_namespace(&Namespace::parse("other").unwrap())
                .is_empty()
        );

        let many = (0..300).map(|n| InvocationRecord {
            function: FunctionName::parse(&format!("f{n}")).unwrap(),
            ..invocation(0, 1, InvocationStatus::Success)
        });
        stats.count(&many.collect::<Vec<_>>());
        assert_eq!(stats.for_namespace(&namespace).len(), 301);
    }

    #[test]
    fn full_table_admits_new_functions_once_others_are_idle() {
        let stats = InvocationStats::default();
        let invocation = |number: usize, hour: u64| InvocationRecord {
            function: FunctionName::parse(&format!("f{number}")).unwrap(),
            completed_at: Timestamp(hour * 3_600_000_000),
            ..sample::record("1")
        };
        let too_many = (0..FUNCTIONS_MAX + 10).map(|number| invocation(number, 1));
        stats.count(&too_many.collect::<Vec<_>>());
        assert_eq!(stats.functions.lock().len(), FUNCTIONS_MAX);
        stats.count(&[invocation(FUNCTIONS_MAX, 25)]);
        assert_eq!(stats.functions.lock().len(), 1);
    }
}
