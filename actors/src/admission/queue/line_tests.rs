//! The order of a line, and its goodput on a simulated clock.

use std::collections::BTreeSet;
use std::time::Duration;

use proptest::prelude::*;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const WAIT_LIMIT: Duration = Duration::from_secs(30);
/// The patience of a client that outlasts every simulation.
const HOUR: Duration = Duration::from_secs(3_600);

fn push<T>(line: &mut Line<T>, patience: Option<&Arc<Patience>>, value: T, now: Instant) -> Key {
    let timing = Timing {
        since: now,
        deadline: now + WAIT_LIMIT,
    };
    line.push(patience, timing, value, now)
}

fn clients_gave_up(count: u32, age: Duration, now: Instant) -> Arc<Patience> {
    let patience = Arc::new(Patience::default());
    for _ in 0..count {
        patience.gave_up(age, now);
    }
    patience
}

/// The order in which three waiters that arrived at `since` are served after `age`.
fn order(patience: &Arc<Patience>, since: Instant, age: Duration) -> String {
    let mut line = Line::default();
    for name in ['a', 'b', 'c'] {
        push(&mut line, Some(patience), name, since);
    }
    let served = std::iter::from_fn(|| line.pop(since + age));
    served.map(|next| next.value).collect()
}

#[test]
fn newest_goes_first_only_while_the_oldest_is_at_risk() {
    let now = Instant::now();
    let patience = clients_gave_up(3, SECOND, now);
    assert_eq!(order(&patience, now, SECOND / 2), "cba");
    assert_eq!(order(&patience, now, SECOND / 10), "abc", "a short queue");
    assert_eq!(order(&patience, now, 2 * SECOND), "abc", "proved patient");
    let later = now + 10 * SECOND;
    assert_eq!(order(&patience, later, SECOND / 2), "abc", "expired");
    let few = clients_gave_up(2, SECOND, now);
    assert_eq!(order(&few, now, SECOND / 2), "abc");
}

#[test]
fn waiter_is_not_overtaken_near_its_deadline() {
    let now = Instant::now();
    let patience = clients_gave_up(3, WAIT_LIMIT, now);
    assert_eq!(order(&patience, now, SECOND / 2), "cba");
    assert_eq!(order(&patience, now, WAIT_LIMIT * 4 / 5), "abc");
}

struct Client {
    arrives: Duration,
    patience: Duration,
}

/// Poisson arrivals at `load` times the capacity. One client in `patient_every` never leaves, and the others leave
/// after a second.
fn arrivals(seed: u64, cost: Duration, load: f64, count: u64, patient_every: u64) -> Vec<Client> {
    let mut arrives = Duration::ZERO;
    let client = |number: u64| {
        let random = xxh3_64_with_seed(&number.to_le_bytes(), seed);
        let uniform = ((random >> 11) + 1) as f64 / (1_u64 << 53) as f64;
        arrives += cost.mul_f64(uniform.ln().abs() / load);
        let is_patient = number.is_multiple_of(patient_every);
        Client {
            arrives,
            patience: if is_patient { HOUR } else { SECOND },
        }
    };
    (1..=count).map(client).collect()
}

/// Runs the clients through one CPU, which stops working for a client that leaves. Returns the clients that got their
/// response, in order, each with the time at which it started.
fn simulate(clients: &[Client], cost: Duration, learns: bool) -> Vec<(usize, Duration)> {
    let start = Instant::now();
    let patience = Arc::new(Patience::default());
    let give_up = |number: usize, now: Duration| {
        if learns {
            patience.gave_up(clients[number].patience, start + now);
        }
    };
    let mut line = Line::default();
    let mut leaving = BTreeSet::new();
    let mut served = Vec::new();
    let mut arrived = 0;
    let mut now = Duration::ZERO;
    loop {
        while let Some(client) = clients.get(arrived).filter(|client| client.arrives <= now) {
            let key = push(&mut line, Some(&patience), arrived, start + client.arrives);
            leaving.insert((client.arrives + client.patience, key));
            arrived += 1;
        }
        while let Some(&(at, key)) = leaving.first()
            && at <= now
        {
            leaving.pop_first();
            if let Some(number) = line.remove(key) {
                give_up(number, at);
            }
        }
        let Some(next) = line.pop(start + now) else {
            match clients.get(arrived) {
                Some(client) => now = client.arrives,
                None => return served,
            }
            continue;
        };
        let client = &clients[next.value];
        let leaves = client.arrives + client.patience;
        if now + cost <= leaves {
            served.push((next.value, now));
            now += cost;
        } else {
            now = leaves;
            give_up(next.value, now);
        }
    }
}

/// The share of the capacity that is served in time, between second 10 and the last arrival.
fn goodput(clients: &[Client], cost: Duration, learns: bool) -> f64 {
    let window = 10 * SECOND..clients.last().unwrap().arrives;
    let served = simulate(clients, cost, learns);
    let count = served.iter().filter(|(_, at)| window.contains(at)).count();
    (cost * count as u32).div_duration_f64(window.end - window.start)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3))]

    #[test]
    fn overload_keeps_the_goodput_near_the_capacity(seed in any::<u64>()) {
        for (millis, load, count) in [(1, 1.3, 16_000), (1, 3.0, 36_000), (50, 1.3, 4_000), (50, 3.0, 4_000)] {
            let cost = Duration::from_millis(millis);
            let clients = arrivals(seed, cost, load, count, u64::MAX);
            let share = goodput(&clients, cost, true);
            prop_assert!(share > 0.9, "{} ms at {}: {}", millis, load, share);
            if load > 2.0 {
                let share = goodput(&clients, cost, false);
                prop_assert!(share < 0.3, "first in, first out: {}", share);
            }
        }
    }

    #[test]
    fn patient_burst_is_served_in_order(seed in any::<u64>()) {
        let cost = Duration::from_millis(10);
        let served = simulate(&arrivals(seed, cost, 10.0, 2_000, 1), cost, true);
        prop_assert!(served.iter().map(|(number, _)| *number).eq(0..2_000));
    }

    #[test]
    fn patient_clients_are_served_among_impatient_ones(seed in any::<u64>()) {
        let cost = Duration::from_millis(10);
        let clients = arrivals(seed, cost, 3.0, 9_000, 10);
        let mut patient = 0;
        for (number, started) in simulate(&clients, cost, true) {
            patient += usize::from(clients[number].patience == HOUR);
            prop_assert!(started - clients[number].arrives < 2 * SECOND);
        }
        prop_assert_eq!(patient, 900);
        prop_assert!(goodput(&clients, cost, true) > 0.9);
    }
}

proptest! {
    /// Group 0 has no clients, those of group 1 are patient, and those of groups 2 and 3 give up.
    #[test]
    fn functions_and_events_keep_their_places(groups in prop::collection::vec(0..4_usize, 0..60)) {
        let now = Instant::now();
        let patience = [0, 0, 3, 3].map(|count| clients_gave_up(count, SECOND, now));
        let mut line = Line::default();
        for (number, &group) in groups.iter().enumerate() {
            push(&mut line, Some(&patience[group]).filter(|_| group > 0), number, now);
        }
        for (place, &group) in groups.iter().enumerate() {
            let number = line.pop(now + SECOND / 2).unwrap().value;
            prop_assert_eq!(groups[number], group);
            prop_assert!(group > 1 || number == place);
        }
        prop_assert!(line.places.is_empty() && line.groups.is_empty());
    }
}
