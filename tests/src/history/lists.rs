//! A linearizability checker for append-only lists, with unique elements and reads of the whole list.
//!
//! The longest list that was read gives each element's position, which fixes the order of operations: an append is at
//! its element's position, and a read follows the last element it saw. The history is linearizable if and only if this
//! order agrees with real time.

use std::collections::{BTreeMap, HashMap};

/// An operation on a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListAction {
    /// Appended this element, acknowledged.
    Appended(String),
    /// Tried to append this element; whether it happened is unknown.
    Tried(String),
    /// The append of this element was rejected.
    Rejected(String),
    /// Read the list.
    Read(Vec<String>),
}

/// One operation. Times are nanoseconds of one clock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListEvent {
    /// The list.
    pub key: String,
    /// The client's name, for failure messages.
    pub client: String,
    /// The operation and its result.
    pub action: ListAction,
    /// When it was sent.
    pub start: u64,
    /// When the response arrived, or the client gave up.
    pub end: u64,
}

/// Returns the violations of linearizability, each prefixed with its list's key.
pub fn check(history: &[ListEvent]) -> Vec<String> {
    let mut keys: BTreeMap<&str, Vec<&ListEvent>> = BTreeMap::new();
    for op in history {
        keys.entry(&op.key).or_default().push(op);
    }
    let found = keys.into_iter().flat_map(|(key, ops)| {
        let violations = check_key(&ops);
        violations
            .into_iter()
            .map(move |text| format!("{key}: {text}"))
    });
    found.collect()
}

/// Formats an operation, abbreviating the result of a read.
fn describe(op: &ListEvent) -> String {
    let action = match &op.action {
        ListAction::Read(list) => format!(
            "read {} elements, the last {:?}",
            list.len(),
            list.last().map_or("", String::as_str)
        ),
        other => format!("{other:?}"),
    };
    format!(
        "[{:.3} ms .. {:.3} ms] {}: {action}",
        op.start as f64 / 1e6,
        op.end as f64 / 1e6,
        op.client
    )
}

fn check_key(ops: &[&ListEvent]) -> Vec<String> {
    let mut violations = Vec::new();
    let mut writers: HashMap<&str, &ListEvent> = HashMap::new();
    let mut longest: &[String] = &[];
    for op in ops {
        match &op.action {
            ListAction::Appended(element)
            | ListAction::Tried(element)
            | ListAction::Rejected(element) => {
                if writers.insert(element, op).is_some() {
                    return vec![format!("{element} was appended twice: the test is wrong")];
                }
            }
            ListAction::Read(list) if list.len() > longest.len() => longest = list,
            ListAction::Read(_) => {}
        }
    }
    let mut positions: HashMap<&str, usize> = HashMap::new();
    for (position, element) in longest.iter().enumerate() {
        if positions.insert(element, position).is_some() {
            violations.push(format!("{element} is in the list twice"));
        }
        match writers.get(element.as_str()) {
            None => violations.push(format!("{element} was seen but never appended")),
            Some(op) if matches!(op.action, ListAction::Rejected(_)) => {
                violations.push(format!(
                    "seen, though its writer was rejected: {}",
                    describe(op)
                ));
            }
            Some(_) => {}
        }
    }
    for op in ops {
        if let ListAction::Read(list) = &op.action
            && list.iter().zip(longest).any(|(a, b)| a != b)
        {
            violations.push(format!("two reads saw diverging lists: {}", describe(op)));
        }
    }
    if !violations.is_empty() {
        return violations;
    }
    // Positions are doubled, so that reads rank between appends. Acknowledged elements that were never read rank last.
    // An unacknowledged append that was never read may not have happened, so it has no rank.
    let rank = |op: &ListEvent| match &op.action {
        ListAction::Read(list) => Some(2 * list.len()),
        ListAction::Appended(element) => Some(
            positions
                .get(element.as_str())
                .map_or(usize::MAX, |p| 2 * p + 1),
        ),
        ListAction::Tried(element) => positions.get(element.as_str()).map(|p| 2 * p + 1),
        ListAction::Rejected(_) => None,
    };
    let mut order: Vec<(usize, &ListEvent)> = ops
        .iter()
        .filter_map(|op| rank(op).map(|rank| (rank, *op)))
        .collect();
    order.sort_by_key(|(rank, _)| *rank);
    let mut latest: Option<&ListEvent> = None;
    for group in order.chunk_by(|a, b| a.0 == b.0) {
        for (_, op) in group {
            // An append without a response may take effect long after the client gave up.
            let is_acknowledged = !matches!(op.action, ListAction::Tried(_));
            if let Some(predecessor) = latest
                && is_acknowledged
                && op.end < predecessor.start
            {
                violations.push(format!(
                    "the first had ended before the second began, and yet it comes later in the list: {} | {}",
                    describe(op),
                    describe(predecessor)
                ));
            }
        }
        for (_, op) in group {
            if latest.is_none_or(|predecessor| op.start > predecessor.start) {
                latest = Some(op);
            }
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    fn op(action: ListAction, start: u64, end: u64) -> ListEvent {
        ListEvent {
            key: "k".into(),
            client: "c".into(),
            action,
            start,
            end,
        }
    }
    fn add(element: &str, start: u64, end: u64) -> ListEvent {
        op(ListAction::Appended(element.into()), start, end)
    }
    fn tried(element: &str, start: u64, end: u64) -> ListEvent {
        op(ListAction::Tried(element.into()), start, end)
    }
    fn read(list: &str, start: u64, end: u64) -> ListEvent {
        let list = list.split_whitespace().map(str::to_owned).collect();
        op(ListAction::Read(list), start, end)
    }

    #[test]
    fn possible_histories_are_accepted() {
        let histories: &[&[ListEvent]] = &[
            &[],
            &[read("", 0, 1)],
            &[add("a", 0, 1), read("a", 2, 3)],
            // A read that is concurrent with the append may or may not see it.
            &[add("a", 0, 10), read("", 1, 2), read("a", 3, 4)],
            &[
                add("a", 0, 10),
                add("b", 0, 10),
                read("b", 1, 5),
                read("b a", 11, 12),
            ],
            // Appends with an unknown outcome may appear late, or never.
            &[
                tried("a", 0, 1),
                read("", 2, 3),
                add("b", 4, 5),
                read("b a", 6, 7),
            ],
            &[tried("a", 0, 1), add("b", 2, 3), read("b", 4, 5)],
            // Acknowledged and not read since.
            &[read("", 0, 1), add("a", 2, 3), add("b", 4, 5)],
            &[op(ListAction::Rejected("a".into()), 0, 1), read("", 2, 3)],
        ];
        for history in histories {
            assert_eq!(check(history), Vec::<String>::new(), "{history:?}");
        }
    }

    #[test]
    fn planted_anomalies_are_found() {
        let violations: &[(&str, &[ListEvent])] = &[
            ("never appended", &[read("x", 0, 1)]),
            ("twice", &[add("a", 0, 1), read("a a", 2, 3)]),
            (
                "rejected",
                &[op(ListAction::Rejected("a".into()), 0, 1), read("a", 2, 3)],
            ),
            // Two branches.
            (
                "diverging lists",
                &[
                    add("a", 0, 9),
                    add("b", 0, 9),
                    read("a", 1, 2),
                    read("b", 1, 2),
                ],
            ),
            // An acknowledged append is missing from a later read, with and without another append after it.
            (
                "comes later",
                &[add("a", 0, 1), add("b", 2, 3), read("b", 4, 5)],
            ),
            ("comes later", &[add("a", 0, 1), read("", 2, 3)]),
            // A stale read.
            (
                "comes later",
                &[
                    add("a", 0, 1),
                    add("b", 2, 3),
                    read("a b", 4, 5),
                    read("a", 6, 7),
                ],
            ),
            // The list's order contradicts real time.
            (
                "comes later",
                &[add("a", 0, 1), add("b", 2, 3), read("b a", 4, 5)],
            ),
            // Seen before it was sent.
            ("comes later", &[read("a", 0, 1), tried("a", 2, 3)]),
            // Once it has been read, an append with an unknown outcome must not disappear.
            (
                "comes later",
                &[tried("a", 0, 1), read("a", 2, 3), read("", 4, 5)],
            ),
            // An element disappears from the middle of the list.
            (
                "diverging lists",
                &[
                    add("a", 0, 1),
                    add("b", 2, 3),
                    read("a b", 4, 5),
                    add("c", 6, 7),
                    read("a c", 8, 9),
                    read("a c", 8, 9),
                    read("a b c", 8, 9),
                ],
            ),
        ];
        for (word, history) in violations {
            let found = check(history);
            assert!(
                found.iter().any(|text| text.contains(word)),
                "{word}: {history:?} -> {found:?}"
            );
        }
    }

    #[test]
    fn keys_are_checked_independently() {
        let mut other = read("b", 0, 9);
        other.key = "other".into();
        let mut writer = add("b", 0, 9);
        writer.key = "other".into();
        let history = [add("a", 0, 9), read("a", 1, 2), other, writer];
        assert_eq!(check(&history), Vec::<String>::new());
    }
}
