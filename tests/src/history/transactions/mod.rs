//! A checker of strict serializability, for transactions that read several lists and append unique elements to them.
//!
//! The longest read of a list gives the order of its appends. That orders the transactions which read or append to it,
//! and so does real time. The history is strictly serializable if these dependencies have no cycle.
//!
//! A transaction that did not commit must still have read a consistent state, so it counts as read-only.

mod graph;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;

use graph::{Dependency, Graph};

/// One statement of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// The list with this key had these elements.
    Read(u64, Vec<String>),
    /// Appends an element to the list with this key.
    Append(u64, String),
}

/// Whether a transaction's appends took effect, as its client saw it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// The commit was acknowledged.
    Committed,
    /// It was rolled back or rejected.
    Aborted,
    /// It may commit at any time after its start, or never.
    Unknown,
}

/// One transaction. Times are nanoseconds of one clock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    /// Describes it in failure messages.
    pub name: String,
    /// All its appends, and the reads whose results are known.
    pub steps: Vec<Step>,
    /// Its result.
    pub fate: Fate,
    /// When it was sent.
    pub start: u64,
    /// When the response arrived, or the client gave up.
    pub end: u64,
}

impl Transaction {
    fn appends(&self) -> impl Iterator<Item = (u64, &str)> {
        self.steps.iter().filter_map(|step| match step {
            Step::Append(key, element) => Some((*key, element.as_str())),
            Step::Read(..) => None,
        })
    }
}

impl fmt::Display for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let start = self.start as f64 / 1e6;
        let end = self.end as f64 / 1e6;
        write!(f, "[{start:.3} ms .. {end:.3} ms] {}:", self.name)?;
        for step in &self.steps {
            match step {
                Step::Append(key, element) => write!(f, " append({key}, {element})")?,
                Step::Read(key, list) => {
                    let last = list.last().map_or("", String::as_str);
                    write!(f, " read({key}: {} up to {last:?})", list.len())?;
                }
            }
        }
        Ok(())
    }
}

/// A read, without the elements that its own transaction had appended.
struct Read<'a> {
    reader: usize,
    list: &'a [String],
}

/// Everything that the history says about one list. Transactions are indexes into the history.
#[derive(Default)]
struct List<'a> {
    /// The transaction that appends each element, and the element's position among that transaction's appends.
    writers: HashMap<&'a str, (usize, usize)>,
    reads: Vec<Read<'a>>,
    longest: &'a [String],
}

/// Returns the violations of strict serializability. Of all cycles, it reports one.
pub fn check(history: &[Transaction]) -> Vec<String> {
    let mut violations = Vec::new();
    let lists = collect_lists(history, &mut violations);
    for (key, list) in &lists {
        let found = list.check_elements(history);
        violations.extend(found.iter().map(|text| format!("list {key}: {text}")));
    }
    if violations.is_empty() {
        violations.extend(find_cycle(history, &lists));
    }
    violations
}

fn collect_lists<'a>(
    history: &'a [Transaction],
    violations: &mut Vec<String>,
) -> BTreeMap<u64, List<'a>> {
    let mut lists: BTreeMap<u64, List> = BTreeMap::new();
    for (index, transaction) in history.iter().enumerate() {
        let mut appended: HashMap<u64, Vec<String>> = HashMap::new();
        for step in &transaction.steps {
            let (Step::Append(key, _) | Step::Read(key, _)) = step;
            let list = lists.entry(*key).or_default();
            let own = appended.entry(*key).or_default();
            match step {
                Step::Append(_, element) => {
                    let earlier = list.writers.insert(element, (index, own.len()));
                    assert!(earlier.is_none(), "the test appended {element} twice");
                    own.push(element.clone());
                }
                Step::Read(_, elements) => match elements.strip_suffix(own.as_slice()) {
                    Some(before) => list.add_read(index, before),
                    None => violations.push(format!(
                        "list {key}: a read does not end with its own appends: {transaction}"
                    )),
                },
            }
        }
    }
    lists
}

impl<'a> List<'a> {
    fn add_read(&mut self, reader: usize, list: &'a [String]) {
        if list.len() > self.longest.len() {
            self.longest = list;
        }
        self.reads.push(Read { reader, list });
    }

    /// Finds the violations that leave the list without an order of its appends.
    fn check_elements(&self, history: &[Transaction]) -> Vec<String> {
        let mut violations = Vec::new();
        let mut seen = HashSet::new();
        let mut counts: HashMap<usize, usize> = HashMap::new();
        for element in self.longest {
            let Some(&(writer, position)) = self.writers.get(element.as_str()) else {
                violations.push(format!("{element} was never appended"));
                continue;
            };
            let transaction = &history[writer];
            let count = counts.entry(writer).or_default();
            if !seen.insert(element) {
                violations.push(format!("{element} was applied twice: {transaction}"));
            } else if transaction.fate == Fate::Aborted {
                violations.push(format!("{element} was aborted: {transaction}"));
            } else if position != *count {
                violations.push(format!("{element} is out of order: {transaction}"));
            }
            *count += 1;
        }
        for Read { reader, list } in &self.reads {
            let transaction = &history[*reader];
            if !self.longest.starts_with(list) {
                violations.push(format!("two reads diverge: {transaction}"));
            } else if list.iter().any(|it| self.writer(it) == Some(*reader)) {
                violations.push(format!("a read saw its own future: {transaction}"));
            }
        }
        violations
    }

    fn writer(&self, element: &str) -> Option<usize> {
        self.writers.get(element).map(|(writer, _)| *writer)
    }

    /// The transaction of each element of the longest read.
    fn order(&self) -> Vec<usize> {
        let writers = self.longest.iter().filter_map(|it| self.writer(it));
        writers.collect()
    }
}

fn find_cycle(history: &[Transaction], lists: &BTreeMap<u64, List>) -> Option<String> {
    let observed: HashSet<usize> = lists.values().flat_map(List::order).collect();
    let has_committed =
        |index: usize| history[index].fate == Fate::Committed || observed.contains(&index);

    // The committed appends that nobody has read follow the longest read, in an unknown order.
    let mut unread: HashMap<u64, Vec<usize>> = HashMap::new();
    for index in (0..history.len()).filter(|index| has_committed(*index)) {
        for (key, element) in history[index].appends() {
            if !lists[&key].longest.iter().any(|it| it == element) {
                unread.entry(key).or_default().push(index);
            }
        }
    }

    let times = history.iter().enumerate().map(|(index, transaction)| {
        // A commit without a response may take effect after the client gave up.
        let may_be_late = transaction.fate == Fate::Unknown && has_committed(index);
        let end = (!may_be_late).then_some(transaction.end);
        (transaction.start, end)
    });
    let mut graph = Graph::in_real_time(&times.collect::<Vec<_>>());
    for (key, list) in lists {
        let order = list.order();
        let unread = unread.remove(key).unwrap_or_default();
        let writers_after = |length: usize| order.get(length..=length).unwrap_or(&unread);
        for (position, writer) in order.iter().enumerate() {
            for next in writers_after(position + 1) {
                graph.add(*writer, *next, Dependency::WriteWrite(*key));
            }
        }
        for read in &list.reads {
            if let Some(writer) = order[..read.list.len()].last() {
                graph.add(*writer, read.reader, Dependency::WriteRead(*key));
            }
            for next in writers_after(read.list.len()) {
                graph.add(read.reader, *next, Dependency::ReadWrite(*key));
            }
        }
    }

    let lines: Vec<String> = graph
        .cycle()?
        .iter()
        .map(|(index, dependency)| format!("  {}\n    precedes by {dependency}", history[*index]))
        .collect();
    Some(format!("a cycle:\n{}\n  the first", lines.join("\n")))
}
