//! The power of two choices: of two members drawn at random, the less loaded. If every node took the least
//! loaded of all, they would all choose the same one.

use std::cmp::Ordering;

/// The load of a member that may be chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Load {
    /// Functions that run there, including those sent since its report.
    pub(super) busy: u32,
    /// Functions that may run there at once; not 0.
    pub(super) capacity: u32,
    /// The median duration of its recent invocations.
    pub(super) latency_us: u32,
}

impl Load {
    /// Compares by the share of the capacity in use, then by latency.
    fn compare(&self, other: &Self) -> Ordering {
        let share = |a: &Self, b: &Self| u64::from(a.busy) * u64::from(b.capacity);
        share(self, other)
            .cmp(&share(other, self))
            .then(self.latency_us.cmp(&other.latency_us))
    }
}

/// Chooses one of the members; `None` when there is none. `draw(n)` returns a random number below `n`.
pub(super) fn two_choices<T>(
    mut eligible: Vec<(Load, T)>,
    mut draw: impl FnMut(usize) -> usize,
) -> Option<T> {
    let count = eligible.len();
    if count == 0 {
        return None;
    }
    let first = draw(count);
    if count == 1 {
        return Some(eligible.swap_remove(first).1);
    }
    let other = draw(count - 1);
    // Skips the first, so that the two differ and every pair is equally likely.
    let second = if other >= first { other + 1 } else { other };
    let better = match eligible[second].0.compare(&eligible[first].0) {
        Ordering::Less => second,
        // If both have the same load, the first one is a random choice too.
        Ordering::Equal | Ordering::Greater => first,
    };
    Some(eligible.swap_remove(better).1)
}

pub(super) fn random_below(n: usize) -> usize {
    // The bias of the remainder is 2^-50 for any cluster.
    usize::try_from(crate::secrets::vault::random::number() % (n.max(1) as u64)).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(busy: u32, capacity: u32, latency_us: u32) -> Load {
        Load {
            busy,
            capacity,
            latency_us,
        }
    }

    #[test]
    fn less_loaded_of_two_members_is_chosen() {
        let draw = |_| 0;
        assert_eq!(two_choices(Vec::<(Load, u8)>::new(), draw), None);
        assert_eq!(two_choices(vec![(load(9, 1, 0), 'a')], draw), Some('a'));
        for start in 0..2 {
            let pair = vec![(load(3, 4, 1), 'a'), (load(5, 8, 9), 'b')];
            assert_eq!(
                two_choices(pair, |n| start.min(n - 1)),
                Some('b'),
                "5/8 is less than 3/4"
            );
            let pair = vec![(load(2, 4, 5), 'a'), (load(1, 2, 4), 'b')];
            assert_eq!(
                two_choices(pair, |n| start.min(n - 1)),
                Some('b'),
                "equal share, quicker"
            );
        }
    }

    #[test]
    fn equally_loaded_members_are_chosen_uniformly() {
        let mut counts = [0_u32; 5];
        for _ in 0..5_000 {
            let equal = (0..5).map(|i| (load(0, 4, 0), i)).collect();
            counts[two_choices(equal, random_below).unwrap()] += 1;
        }
        assert!(
            counts.iter().all(|n| (800..1_200).contains(n)),
            "{counts:?}"
        );
        assert!((0..1_000).all(|_| random_below(3) < 3) && random_below(0) == 0);
    }

    /// With two choices, the fullest member stays near the average even after many placements. With one random
    /// choice it would be far above.
    #[test]
    fn load_is_balanced_over_many_draws() {
        const NODES: usize = 50;
        const PLACED: u32 = 5_000;
        let fullest = |choose: &dyn Fn(&[u32]) -> usize| {
            let mut busy = [0_u32; NODES];
            for _ in 0..PLACED {
                busy[choose(&busy)] += 1;
            }
            busy.into_iter().max().unwrap()
        };
        let max_with_two = fullest(&|busy| {
            let all = busy
                .iter()
                .enumerate()
                .map(|(i, b)| (load(*b, 1_000, 0), i))
                .collect();
            two_choices(all, random_below).unwrap()
        });
        let max_with_one = fullest(&|_| random_below(NODES));
        let average = PLACED / NODES as u32;
        assert!(
            max_with_two <= average + 6,
            "the fullest has {max_with_two} of {average}"
        );
        assert!(
            max_with_one > max_with_two,
            "one choice: {max_with_one}, two choices: {max_with_two}"
        );
    }
}
