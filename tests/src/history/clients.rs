//! Register clients that choose keys, operations and pauses at random, for any implementation of registers.

use std::collections::HashMap;
use std::fmt::Debug;
use std::hash::Hash;
use std::time::Duration;

use tokio::sync::watch;

use super::{Action, Outcome, Recorder};
use crate::Rng;

/// A register is replaced after this many operations, so that its history stays short enough to check.
const OPERATIONS_PER_REGISTER: u64 = 100;

/// Registers that are reached through several nodes.
pub trait Subject: Sync {
    /// Identifies a register.
    type Key: Clone + Debug + Eq + Hash + Send + Sync;

    /// Where operations are recorded.
    fn recorder(&self) -> &Recorder;
    /// How many nodes there are.
    fn nodes(&self) -> usize;
    /// Picks one of the registers in use.
    fn pick(&self, rng: &mut Rng) -> Self::Key;
    /// Performs and records one operation through one node.
    fn perform(
        &self,
        client: &str,
        node: usize,
        key: &Self::Key,
        action: Action,
    ) -> impl Future<Output = Outcome> + Send;
}

/// Runs one client until `stop` is true. Each operation goes through a random node.
pub async fn client<S: Subject>(
    subject: &S,
    name: &str,
    mut rng: Rng,
    pause: Duration,
    stop: watch::Receiver<bool>,
) {
    let recorder = subject.recorder();
    // The last values that this client saw, so that its swaps have a chance to succeed.
    let mut last_values: HashMap<S::Key, Option<String>> = HashMap::new();
    while !*stop.borrow() {
        let key = subject.pick(&mut rng);
        let action = match rng.below(10) {
            0..4 => Action::Read,
            4..7 => Action::Write(recorder.fresh_value(name)),
            _ => Action::Swap {
                expected: last_values.get(&key).cloned().unwrap_or_default(),
                new: recorder.fresh_value(name),
            },
        };
        let node = rng.below(subject.nodes() as u64) as usize;
        let outcome = subject.perform(name, node, &key, action.clone()).await;
        let failed = matches!(outcome, Outcome::Failed | Outcome::Unknown);
        match (action, outcome) {
            (Action::Read, Outcome::Value(value)) => last_values.insert(key, value),
            (Action::Write(new) | Action::Swap { new, .. }, Outcome::Done) => {
                last_values.insert(key, Some(new))
            }
            _ => last_values.remove(&key),
        };
        // A connection to a stopped node fails at once, so back off to avoid a busy loop.
        let pause = if failed { pause * 4 } else { pause };
        tokio::time::sleep(pause.mul_f64(0.5 + rng.below(100) as f64 / 100.0)).await;
    }
}

/// Reads each key through each node, retrying until it succeeds. These reads let the checker detect an acknowledged
/// write that was lost.
pub async fn final_reads<S: Subject>(subject: &S, keys: Vec<S::Key>, nodes: &[usize]) {
    for key in keys {
        for node in nodes {
            let mut tries = 0;
            while !matches!(
                subject.perform("final", *node, &key, Action::Read).await,
                Outcome::Value(_)
            ) {
                tries += 1;
                assert!(tries < 40, "n{} cannot read {key:?}", node + 1);
                tokio::time::sleep(Duration::from_millis(250)).await;
            }
        }
    }
}

/// A rotating set of registers. Each has a location `P`, such as its data group.
#[derive(Debug)]
pub struct Rotation<P> {
    /// The location, number and operation count of each register in use.
    live: Vec<(P, u64, u64)>,
    all: Vec<(P, u64)>,
}

impl<P: Copy> Rotation<P> {
    /// Creates one register in each location, numbered from 1.
    pub fn new(locations: impl IntoIterator<Item = P>) -> Self {
        let all: Vec<_> = locations.into_iter().zip(1..).collect();
        assert!(!all.is_empty());
        Self {
            live: all.iter().map(|(location, n)| (*location, *n, 0)).collect(),
            all,
        }
    }

    /// Picks a random register, and replaces it once it has been used often enough.
    pub fn pick(&mut self, rng: &mut Rng) -> (P, u64) {
        let at = rng.below(self.live.len() as u64) as usize;
        let (location, number, used) = self.live[at];
        self.live[at].2 += 1;
        if used >= OPERATIONS_PER_REGISTER {
            let next = self.all.len() as u64 + 1;
            self.live[at] = (location, next, 0);
            self.all.push((location, next));
        }
        (location, number)
    }

    /// Every register that was ever in use.
    pub fn all(&self) -> &[(P, u64)] {
        &self.all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registers_are_replaced_before_their_history_gets_long() {
        let mut rotation = Rotation::new(['a', 'b']);
        let mut rng = Rng::new(1);
        let mut used: HashMap<(char, u64), u64> = HashMap::new();
        for _ in 0..1_000 {
            *used.entry(rotation.pick(&mut rng)).or_default() += 1;
        }
        assert!(
            used.values()
                .all(|times| *times <= OPERATIONS_PER_REGISTER + 1),
            "{used:?}"
        );
        let all_are_listed = used.keys().all(|key| rotation.all().contains(key));
        assert!(all_are_listed && used.len() >= 10, "{used:?}");
    }
}
