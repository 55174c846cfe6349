//! The order that transactions must have, and the search for a cycle in it.

use std::collections::{HashMap, VecDeque};
use std::fmt;

/// Why one transaction precedes another. The number is a list's key.
#[derive(Debug, Clone, Copy)]
pub(super) enum Dependency {
    /// The second appended after the first's element.
    WriteWrite(u64),
    /// The second read the first's element.
    WriteRead(u64),
    /// The first did not read the second's element.
    ReadWrite(u64),
    /// The first ended before the second began.
    RealTime,
}

impl fmt::Display for Dependency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WriteWrite(key) => write!(f, "ww({key})"),
            Self::WriteRead(key) => write!(f, "wr({key})"),
            Self::ReadWrite(key) => write!(f, "rw({key})"),
            Self::RealTime => f.write_str("time"),
        }
    }
}

/// The first nodes are the transactions. The others are a chain of the moments at which they ended, so that real time
/// needs no edge for each pair.
pub(super) struct Graph {
    transactions: usize,
    edges: Vec<Vec<(usize, Dependency)>>,
}

impl Graph {
    /// Orders transactions by their starts and ends. A transaction without an end precedes no other.
    pub(super) fn in_real_time(times: &[(u64, Option<u64>)]) -> Self {
        let mut ends: Vec<(u64, usize)> = (0..times.len())
            .filter_map(|index| Some((times[index].1?, index)))
            .collect();
        ends.sort_unstable();
        let mut graph = Self {
            transactions: times.len(),
            edges: vec![Vec::new(); times.len() + ends.len()],
        };
        let moment = |position: usize| times.len() + position;
        for (position, (_, index)) in ends.iter().enumerate() {
            graph.add(*index, moment(position), Dependency::RealTime);
            if position > 0 {
                graph.add(moment(position - 1), moment(position), Dependency::RealTime);
            }
        }
        for (index, (start, _)) in times.iter().enumerate() {
            let ended = ends.partition_point(|(end, _)| end < start);
            if ended > 0 {
                graph.add(moment(ended - 1), index, Dependency::RealTime);
            }
        }
        graph
    }

    pub(super) fn add(&mut self, from: usize, to: usize, dependency: Dependency) {
        if from != to {
            self.edges[from].push((to, dependency));
        }
    }

    /// Returns the transactions of a cycle, each with the reason why it precedes the next.
    pub(super) fn cycle(&self) -> Option<Vec<(usize, Dependency)>> {
        // A topological sort leaves the nodes that are in a cycle, or follow one.
        let mut incoming = vec![0; self.edges.len()];
        for (to, _) in self.edges.iter().flatten() {
            incoming[*to] += 1;
        }
        let mut free: Vec<usize> = (0..incoming.len())
            .filter(|node| incoming[*node] == 0)
            .collect();
        while let Some(node) = free.pop() {
            for (to, _) in &self.edges[node] {
                incoming[*to] -= 1;
                if incoming[*to] == 0 {
                    free.push(*to);
                }
            }
        }
        (0..self.transactions)
            .filter(|node| incoming[*node] > 0)
            .find_map(|node| self.shortest_cycle_through(node))
    }

    fn shortest_cycle_through(&self, first: usize) -> Option<Vec<(usize, Dependency)>> {
        let mut reached_from = HashMap::new();
        let mut queue = VecDeque::from([first]);
        while !reached_from.contains_key(&first) {
            let node = queue.pop_front()?;
            for (to, dependency) in &self.edges[node] {
                reached_from.entry(*to).or_insert_with(|| {
                    queue.push_back(*to);
                    (node, *dependency)
                });
            }
        }
        let mut cycle = vec![reached_from[&first]];
        while let Some((node, _)) = cycle.last().filter(|(node, _)| *node != first) {
            cycle.push(reached_from[node]);
        }
        cycle.retain(|(node, _)| *node < self.transactions);
        cycle.reverse();
        Some(cycle)
    }
}
