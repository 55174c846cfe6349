//! Limits of queries, functions and transactions.

use orama_proto::limits::LOGS_MAX;

use super::*;

#[test]
fn a_query_is_bounded_in_number_and_bytes() {
    let fixture = fixture();
    let small: Vec<_> = (0..LOGS_MAX as u64 + 50)
        .map(|i| record("aa", "small", T0 + i, i))
        .collect();
    fixture.store.append(&small).unwrap();
    assert_eq!(
        fixture
            .store
            .query(&query_for("aa", "small", usize::MAX))
            .unwrap()
            .len(),
        LOGS_MAX
    );
    let large = 200 * 1024;
    for i in 0..100 {
        let batch = [with_logs(record("aa", "large", T0 + i, i), large)];
        fixture.store.append(&batch).unwrap();
    }
    let found = fixture
        .store
        .query(&query_for("aa", "large", LOGS_MAX))
        .unwrap();
    assert!(
        (70..=QUERY_MAX_BYTES / large).contains(&found.len()),
        "{}",
        found.len()
    );
    assert_eq!(found[0].version, 99);
}

#[test]
fn heavy_logging_evicts_only_that_functions_oldest_records() {
    let fixture = fixture_with_limit(8 << 20);
    fixture
        .store
        .append(&[record("aa", "quiet", T0, 0)])
        .unwrap();
    assert!(fixture.store.has_grown(), "the limit may have been changed");
    fixture.store.prune(Timestamp(0)).unwrap();
    assert!(!fixture.store.has_grown());
    let mut peak_bytes = 0;
    for i in 0..60 {
        // Two heavy loggers share the space that the quiet function leaves.
        for function in ["loud", "noisy"] {
            let row = with_logs(record("aa", function, T0 + i, i), 250 * 1024);
            fixture.store.append(&[row]).unwrap();
        }
        if fixture.store.has_grown() {
            fixture.store.prune(Timestamp(0)).unwrap();
        }
        peak_bytes = peak_bytes.max(fixture.store.stats().unwrap().bytes);
    }
    assert!((7 << 20..9 << 20).contains(&peak_bytes), "{peak_bytes}");
    for function in ["loud", "noisy"] {
        let remaining = fixture.store.query(&query_for("aa", function, 99)).unwrap();
        assert!((14..=17).contains(&remaining.len()) && remaining[0].version == 59);
    }
    assert_eq!(
        fixture
            .store
            .query(&query_for("aa", "quiet", 9))
            .unwrap()
            .len(),
        1
    );
    // Freed pages are reused, so the file does not grow with the total written.
    assert!(fs::metadata(fixture.file()).unwrap().len() < 20 << 20);
}

#[test]
fn pruning_takes_more_than_one_transaction() {
    let fixture = fixture();
    let total = PRUNE_BATCH as u64 + 5_500;
    for function in ["f", "g"] {
        let rows: Vec<_> = (0..total)
            .map(|i| record("aa", function, T0 + i, i))
            .collect();
        fixture.store.append(&rows).unwrap();
    }
    let cutoff = at(total - 100);
    assert_eq!(fixture.store.prune(cutoff).unwrap(), 2 * (total - 100));
    assert_eq!(fixture.store.prune(cutoff).unwrap(), 0);
    for function in ["f", "g"] {
        let remaining = fixture
            .store
            .query(&query_for("aa", function, 200))
            .unwrap();
        assert_eq!((remaining.len(), remaining[99].version), (100, total - 100));
    }
    let stats = fixture.store.stats().unwrap();
    assert_eq!((stats.functions, stats.records), (2, 200));
}

#[test]
fn pruning_visits_every_function() {
    let fixture = fixture();
    for page in 0..5u64 {
        let rows: Vec<_> = (0..500)
            .map(|i| record("aa", &format!("f{}", page * 500 + i), T0, i))
            .collect();
        fixture.store.append(&rows).unwrap();
    }
    assert_eq!(fixture.store.stats().unwrap().functions, 2_500);
    assert_eq!(fixture.store.prune(at(1)).unwrap(), 2_500);
    assert_eq!(fixture.store.stats().unwrap(), JournalStats::default());
}

#[test]
fn the_oldest_last_used_times_are_evicted() {
    let fixture = fixture();
    let namespace = Namespace::parse("aa").unwrap();
    assert_eq!(fixture.store.uses(&namespace).unwrap(), []);
    let file = |n: usize| UsedResource::File(format!("{n:06}"));
    let secret = UsedResource::Secret(SecretName::parse("KEY").unwrap());
    let function = UsedResource::Function(FunctionName::parse("f").unwrap());
    let mut rows: Vec<_> = (0..uses::USES_MAX - 2)
        .map(|n| (namespace.clone(), file(n), at(n as u64)))
        .collect();
    rows.push((namespace.clone(), secret.clone(), at(1 << 40)));
    rows.push((namespace.clone(), function.clone(), at(1 << 40)));
    fixture.store.record_uses(&rows).unwrap();
    assert_eq!(
        fixture.store.uses(&namespace).unwrap().len(),
        uses::USES_MAX
    );
    // Use one file again, and add a new file.
    let more = [file(0), file(uses::USES_MAX)].map(|used| (namespace.clone(), used, at(1 << 41)));
    fixture.store.record_uses(&more).unwrap();
    let remaining = fixture.store.uses(&namespace).unwrap();
    assert_eq!(remaining.len(), uses::USES_MAX - uses::USES_MAX / 10);
    for used in [file(0), file(uses::USES_MAX), secret, function] {
        assert!(
            remaining.iter().any(|(resource, _)| *resource == used),
            "{used:?}"
        );
    }
    assert!(remaining.iter().all(|(resource, _)| *resource != file(1)));
    let other = Namespace::parse("aaa").unwrap();
    assert_eq!(fixture.store.uses(&other).unwrap(), []);
}
