//! A linearizability checker for a counter, such as the version number of a function. A deploy increments it and
//! returns the new value. Getting the function's details reads it.

/// An operation on a counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// An increment that was acknowledged with this version.
    Incremented(u64),
    /// An increment with an unknown outcome.
    Unknown,
    /// A read, which returns 0 before the first version.
    Read(u64),
}

/// One operation. Times are nanoseconds of one clock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VersionEvent {
    /// The client's name, for failure messages.
    pub client: String,
    /// The operation and its result.
    pub change: Change,
    /// When it was sent.
    pub start: u64,
    /// When the response arrived, or the client gave up.
    pub end: u64,
}

impl VersionEvent {
    fn value(&self) -> Option<u64> {
        match self.change {
            Change::Incremented(value) | Change::Read(value) => Some(value),
            Change::Unknown => None,
        }
    }
}

/// Returns the violations of linearizability.
///
/// The values determine the order of operations, so three checks suffice: the order agrees with real time, no version
/// was assigned twice, and there are never more versions than attempts.
pub fn check(history: &[VersionEvent]) -> Vec<String> {
    let mut violations = Vec::new();
    let mut by_end: Vec<&VersionEvent> = history.iter().filter(|v| v.value().is_some()).collect();
    let mut by_start = by_end.clone();
    by_end.sort_by_key(|v| v.end);
    by_start.sort_by_key(|v| v.start);
    let mut starts: Vec<u64> = history
        .iter()
        .filter(|v| !matches!(v.change, Change::Read(_)))
        .map(|v| v.start)
        .collect();
    starts.sort_unstable();

    // Compare each operation with the highest version among the operations that ended before it started.
    let mut ended = by_end.iter().peekable();
    let mut newest: Option<&VersionEvent> = None;
    for next in &by_start {
        while let Some(before) = ended.next_if(|v| v.end < next.start) {
            if newest.is_none_or(|n| before.value() > n.value()) {
                newest = Some(before);
            }
        }
        let (Some(before), value) = (newest, next.value()) else {
            continue;
        };
        let is_stale = match next.change {
            Change::Incremented(_) => value <= before.value(),
            _ => value < before.value(),
        };
        if is_stale {
            violations.push(format!(
                "it went back: {before:?} ended before {next:?} began"
            ));
        }
    }
    let mut increments: Vec<(u64, &VersionEvent)> = history
        .iter()
        .filter_map(|v| match v.change {
            Change::Incremented(value) => Some((value, v)),
            _ => None,
        })
        .collect();
    increments.sort_by_key(|(value, _)| *value);
    for pair in increments.windows(2) {
        if pair[0].0 == pair[1].0 {
            violations.push(format!(
                "given out twice: {:?} and {:?}",
                pair[0].1, pair[1].1
            ));
        }
    }
    for next in &by_end {
        let attempts = starts.partition_point(|start| *start <= next.end) as u64;
        if next.value().is_some_and(|value| value > attempts) {
            violations.push(format!(
                "more versions than attempts ({attempts}) before the end of {next:?}"
            ));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    fn op(change: Change, start: u64, end: u64) -> VersionEvent {
        VersionEvent {
            client: "c".into(),
            change,
            start,
            end,
        }
    }

    #[test]
    fn a_plain_history_is_accepted() {
        use Change::{Incremented, Read, Unknown};
        let history = [
            op(Read(0), 0, 1),
            op(Incremented(1), 2, 5),
            op(Read(1), 3, 4),
            op(Unknown, 6, 7),
            op(Read(1), 8, 9),
            op(Read(2), 10, 11),
            op(Incremented(4), 12, 20),
            op(Incremented(3), 12, 20),
            op(Read(4), 21, 22),
        ];
        assert_eq!(check(&history), Vec::<String>::new());
    }

    #[test]
    fn contradictions_are_found() {
        use Change::{Incremented, Read, Unknown};
        let violations: &[(&str, &[VersionEvent])] = &[
            ("back", &[op(Incremented(1), 0, 1), op(Read(0), 2, 3)]),
            (
                "back",
                &[op(Unknown, 0, 9), op(Read(1), 1, 2), op(Read(0), 3, 4)],
            ),
            (
                "back",
                &[
                    op(Incremented(2), 0, 1),
                    op(Unknown, 0, 1),
                    op(Incremented(1), 2, 3),
                ],
            ),
            (
                "twice",
                &[
                    op(Incremented(1), 0, 5),
                    op(Incremented(1), 1, 6),
                    op(Unknown, 0, 1),
                ],
            ),
            ("more", &[op(Read(1), 0, 1), op(Incremented(1), 2, 3)]),
            // One deploy that was applied twice.
            ("more", &[op(Incremented(2), 0, 1)]),
        ];
        for (word, history) in violations {
            let found = check(history);
            assert!(
                found.iter().any(|text| text.contains(word)),
                "{word}: {history:?} -> {found:?}"
            );
        }
    }
}
