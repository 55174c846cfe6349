//! Tests of the counters, the cursors and the series.

use std::collections::{BTreeMap, HashSet};

use orama_proto::api::stats::Traffic;
use orama_proto::limits::MIB;
use prometheus::TextEncoder;
use proptest::prelude::*;

use super::busiest::{NAMED_MAX, REPLACED_MAX};
use super::tally::Sample;
use super::*;

fn ns(name: &str) -> Namespace {
    Namespace::parse(name).unwrap()
}

/// Metering in which everything exists, except for the namespaces and functions in `deleted`.
struct Fixture {
    metering: Metering,
    registry: Registry,
    deleted: Arc<Mutex<HashSet<&'static str>>>,
}

impl Fixture {
    fn new() -> Self {
        let deleted = Arc::new(Mutex::new(HashSet::new()));
        let removed = Arc::clone(&deleted);
        let metering = Metering::with_lookup(Box::new(move |namespace, function| {
            let removed = removed.lock();
            let exists = !removed.contains(namespace.as_str())
                && function.is_none_or(|f| !removed.contains(f.as_str()));
            exists.then_some(Timestamp(1))
        }));
        let registry = Registry::new();
        metrics::register(&metering, &registry).unwrap();
        Self {
            metering,
            registry,
            deleted,
        }
    }

    fn function(&self, namespace: &str, name: &str) -> FunctionAccount {
        let name = FunctionName::parse(name).unwrap();
        self.metering.function(&ns(namespace), &name)
    }

    fn scrape(&self) -> String {
        let families = self.registry.gather();
        TextEncoder::new().encode_to_string(&families).unwrap()
    }
}

fn succeed(account: &FunctionAccount, duration: Duration) {
    account.started();
    account.ended(false, duration, MIB, Duration::ZERO);
}

#[test]
fn every_cursor_gets_every_increment_once() {
    let fixture = Fixture::new();
    fixture.metering.add(&ns("shop"), Quantity::Requests, 7);
    let mut frequent_cursor = fixture.metering.cursor();
    let mut final_cursor = fixture.metering.cursor();
    let sum = |usage: Vec<(Namespace, Totals)>| -> u64 {
        usage
            .iter()
            .map(|(_, amounts)| amounts[Quantity::Requests])
            .sum()
    };
    let mut read_so_far = 0;
    std::thread::scope(|scope| {
        let add =
            || (0..5_000).for_each(|_| fixture.metering.add(&ns("shop"), Quantity::Requests, 1));
        let writers = [scope.spawn(add), scope.spawn(add)];
        while !writers.iter().all(|writer| writer.is_finished()) {
            read_so_far += sum(frequent_cursor.take());
            drop(fixture.metering.0.prune());
        }
    });
    assert_eq!(
        (
            read_so_far + sum(frequent_cursor.take()),
            sum(final_cursor.take())
        ),
        (10_000, 10_000)
    );
    assert!(frequent_cursor.take().is_empty());
    assert!(
        fixture
            .scrape()
            .contains("_requests_total{namespace=\"shop\"} 10007\n")
    );
}

#[test]
fn fractions_of_a_unit_add_up() {
    let fixture = Fixture::new();
    let account = fixture.function("shop", "f");
    let mut cursor = fixture.metering.cursor();
    let mut totals = Totals::default();
    for _ in 0..100 {
        account.used_cpu(Duration::from_nanos(250));
        account.ended(true, Duration::from_micros(30), MIB + 1, Duration::ZERO);
        cursor
            .take()
            .into_iter()
            .for_each(|(_, amounts)| totals += amounts);
    }
    assert_eq!(totals[Quantity::CpuMicros], 25);
    assert_eq!(totals[Quantity::MemoryMibMillis], 6);
    assert_eq!(totals[Quantity::FailedInvocations], 100);
}

#[test]
fn deletion_removes_series_but_cursors_still_get_the_final_usage() {
    let fixture = Fixture::new();
    let mut cursor = fixture.metering.cursor();
    let connection = fixture.metering.account("shop").unwrap();
    succeed(&fixture.function("shop", "cart"), Duration::ZERO);
    succeed(&fixture.function("blog", "feed"), Duration::ZERO);
    let text = fixture.scrape();
    assert!(text.contains("\"shop/cart\"") && text.contains("\"blog/feed\""));

    succeed(&fixture.function("shop", "cart"), Duration::ZERO);
    fixture.deleted.lock().extend(["shop", "feed"]);
    let text = fixture.scrape();
    assert!(!text.contains("shop") && !text.contains("feed") && text.contains("\"blog\""));
    let usage: BTreeMap<_, _> = cursor.take().into_iter().collect();
    assert_eq!(usage[&ns("shop")][Quantity::Invocations], 2);
    assert!(!connection.belongs_to("shop"));
    assert!(fixture.metering.account("shop").is_none() && fixture.metering.account("?").is_none());
    drop(connection);
    let text = fixture.scrape();
    assert!(text.contains("{of=\"namespaces\"} 0\n") && text.contains("{of=\"functions\"} 0\n"));
}

#[test]
fn a_running_function_does_not_count_for_the_next_namespace_of_its_name() {
    for starts_before_cleanup in [false, true] {
        let metering = Metering::default();
        let mut cursor = metering.cursor();
        let cart = FunctionName::parse("cart").unwrap();
        let account =
            |created_at| metering.function(&ns("shop").bound_to(Timestamp(created_at)), &cart);
        let old = account(1);
        let early = starts_before_cleanup.then(|| account(2));
        metering.close_accounts(&ns("shop"), Timestamp(1));
        succeed(&old, Duration::ZERO);
        assert!(cursor.take().is_empty());
        succeed(&early.unwrap_or_else(|| account(2)), Duration::ZERO);
        assert_eq!(cursor.take()[0].1[Quantity::Invocations], 1);
    }
}

#[test]
fn a_namespace_is_active_until_its_accounts_are_closed() {
    let metering = Metering::default();
    let shop = ns("shop").bound_to(Timestamp(1));
    let account = metering.function(&shop, &FunctionName::parse("cart").unwrap());
    succeed(&account, Duration::ZERO);
    assert_eq!(metering.active_namespaces(), [(ns("shop"), Timestamp(1))]);
    metering.close_accounts(&ns("shop"), Timestamp(1));
    assert_eq!(metering.active_namespaces(), []);
}

proptest! {
    /// The cleanup of a deleted namespace runs in the background, so it can come at any time, or never.
    #[test]
    fn the_history_of_a_name_is_that_of_its_current_namespace(steps in prop::collection::vec(0..6, 0..30)) {
        let current = Arc::new(Mutex::new(1));
        let looked_up = Arc::clone(&current);
        let metering = Metering::with_lookup(Box::new(move |_, _| Some(Timestamp(*looked_up.lock()))));
        let shop = ns("shop");
        let cart = FunctionName::parse("cart").unwrap();
        let selection = Selection { namespace: Some(shop.clone()), function: None, first_minute: 0 };
        let mut cursor = metering.cursor();
        let mut still_running = FunctionAccount::default();
        let mut expected = 0;
        for step in steps {
            let created_at = *current.lock();
            match step {
                0 => {
                    succeed(&metering.function(&shop, &cart), Duration::ZERO);
                    expected += 1;
                }
                1 => {
                    still_running = metering.function(&shop, &cart);
                    *current.lock() += 1;
                    expected = 0;
                }
                2 => succeed(&still_running, Duration::ZERO),
                3 => metering.close_accounts(&shop, Timestamp(created_at - 1)),
                4 => drop(cursor.take()),
                _ => {
                    let excerpt = metering.history(&selection);
                    let invocations = |counts| Traffic::from(counts).invocations;
                    let of_namespace: u64 = excerpt.minutes.into_values().map(invocations).sum();
                    let of_functions: u64 = excerpt.functions.iter().map(|(_, counts)| invocations(*counts)).sum();
                    prop_assert_eq!((of_namespace, of_functions), (expected, expected));
                }
            }
        }
    }
}

#[test]
fn durations_are_a_cumulative_histogram() {
    let fixture = Fixture::new();
    let account = fixture.function("shop", "f");
    for millis in [10, 11, 20_000] {
        succeed(&account, Duration::from_millis(millis));
    }
    account.failed_without_guest(Duration::ZERO);
    let text = fixture.scrape();
    for (series, rest) in [
        ("bucket", "\"success\",le=\"0.001\"} 0"),
        ("bucket", "\"success\",le=\"0.01\"} 1"),
        ("bucket", "\"success\",le=\"10\"} 2"),
        ("bucket", "\"success\",le=\"+Inf\"} 3"),
        ("sum", "\"success\"} 20.021"),
        ("count", "\"failed\"} 1"),
    ] {
        let line = format!("orama_function_seconds_{series}{{function=\"shop/f\",status={rest}\n");
        assert!(text.contains(&line), "{line}{text}");
    }
}

#[test]
fn newly_busy_function_replaces_a_quiet_series() {
    let fixture = Fixture::new();
    for number in 0..3 * NAMED_MAX {
        succeed(
            &fixture.function("quiet", &format!("f{number}")),
            Duration::ZERO,
        );
    }
    let series = |text: &str| text.matches("orama_function_seconds_count{").count();
    assert_eq!(series(&fixture.scrape()), 2 * (NAMED_MAX + 1));

    let flood = fixture.function("loud", "flood");
    let count = |function: &str, value: usize| {
        format!("seconds_count{{function=\"{function}\",status=\"success\"}} {value}\n")
    };
    (0..50).for_each(|_| succeed(&flood, Duration::ZERO));
    let text = fixture.scrape();
    assert!(text.contains(&count("loud/flood", 0)) && text.contains(&count("other", 250)));
    (0..50).for_each(|_| succeed(&flood, Duration::ZERO));
    let text = fixture.scrape();
    assert!(text.contains(&count("loud/flood", 50)) && text.contains(&count("other", 250)));
    assert_eq!(series(&text), 2 * (NAMED_MAX + 1));
}

fn requests(amount: u64) -> Sample {
    let mut sample = Sample::default();
    sample.totals[Quantity::Requests] = amount;
    sample
}

#[test]
fn scores_of_past_traffic_decay() {
    let mut busiest = Busiest::new();
    (0..NAMED_MAX).for_each(|key| busiest.add(&key, &requests(1_000_000)));
    let is_named = |busiest: &mut Busiest<usize>| {
        busiest.add(&NAMED_MAX, &requests(100));
        let series = busiest.scrape();
        series.iter().any(|(key, _)| *key == Some(NAMED_MAX))
    };
    assert!(!is_named(&mut busiest));
    (0..120).for_each(|_| busiest.decay());
    assert!(is_named(&mut busiest));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    /// Adds up the increases between scrapes, as `rate()` does.
    #[test]
    fn series_increases_add_up_to_total_usage(
        rounds in prop::collection::vec(prop::collection::vec((0..300_usize, 1..1_000_u64), 0..60), 1..20),
    ) {
        let mut busiest = Busiest::new();
        (0..NAMED_MAX).for_each(|key| busiest.add(&key, &requests(1)));
        let mut last: BTreeMap<_, _> = busiest.scrape().into_iter().collect();
        for round in rounds {
            round.iter().for_each(|(key, amount)| busiest.add(key, &requests(*amount)));
            busiest.decay();
            let current: BTreeMap<_, _> = busiest.scrape().into_iter().collect();
            prop_assert!(current.len() <= NAMED_MAX + REPLACED_MAX + 1);
            let mut increase = 0;
            for (key, sample) in &current {
                let value = sample.totals[Quantity::Requests];
                let before = last.get(key).map(|amounts| amounts.totals[Quantity::Requests]);
                // A new or reset series must start at 0.
                match before.filter(|before| *before <= value) {
                    Some(before) => increase += value - before,
                    None => prop_assert_eq!(value, 0),
                }
            }
            prop_assert_eq!(increase, round.iter().map(|(_, amount)| amount).sum::<u64>());
            last = current;
        }
    }
}
