//! Searching all functions of a namespace.

use orama_proto::timing::Timing;

use super::*;

/// 3,000 records of three functions. Every hundredth record mentions customer 4711.
fn shop() -> (Fixture, Vec<InvocationRecord>) {
    let fixture = fixture();
    let mut all = Vec::new();
    for i in 0..3_000 {
        let function = ["order", "mailer", "stock"][i as usize % 3];
        let mut row = with_logs(record("shop", function, T0 + i / 4, i), 10);
        if i % 100 == 7 {
            row.wasm_logs[0].message = format!("customer 4711, order {i}");
            row.status = InvocationStatus::Error;
        }
        all.push(row);
    }
    // Batches of several functions, as the journal writes them.
    for batch in all.chunks(150) {
        fixture.store.append(batch).unwrap();
    }
    fixture
        .store
        .append(&[record("other", "order", T0, 1)])
        .unwrap();
    all.reverse();
    (fixture, all)
}

/// Collects all pages of a search with a time limit of zero.
fn pages(store: &JournalStore, mut query: JournalQuery) -> (usize, Vec<InvocationRecord>) {
    let mut count = 0;
    let mut records = Vec::new();
    loop {
        let found = store.search(&query, Duration::ZERO).unwrap();
        count += 1;
        records.extend(found.records);
        match found.next {
            Some(next) => {
                assert!(
                    query.before.is_none_or(|before| next < before),
                    "the cursor must advance"
                );
                query.before = Some(next);
            }
            None => return (count, records),
        }
    }
}

#[test]
fn pagination_reaches_every_record_under_any_time_limit() {
    let (fixture, all) = shop();
    let everything = || JournalQuery::new(Namespace::parse("shop").unwrap());
    let found = fixture.store.search(&everything(), NO_TIME_LIMIT).unwrap();
    assert_eq!(found.records, all[..LOGS_MAX]);
    assert_eq!(found.next.as_ref(), Some(&all[LOGS_MAX - 1].id));
    let since = found.since.unwrap();
    assert!((at(0)..at(200)).contains(&since), "{since}");
    let (count, records) = pages(&fixture.store, everything());
    assert!(count > 20 && records == all, "{count} pages");

    let mut rare = everything();
    rare.text = Some("customer 4711".into());
    let (count, records) = pages(&fixture.store, rare.clone());
    let is_match = |row: &&InvocationRecord| row.status == InvocationStatus::Error;
    assert!(count > 20 && records.iter().eq(all.iter().filter(is_match)));
    let found = fixture.store.search(&rare, NO_TIME_LIMIT).unwrap();
    assert!(found.records == records && found.next.is_none());
}

#[test]
fn each_filter_returns_only_matching_records() {
    let (fixture, all) = shop();
    let find = |change: &dyn Fn(&mut JournalQuery)| {
        let mut query = JournalQuery::new(Namespace::parse("shop").unwrap());
        change(&mut query);
        let found = fixture.store.search(&query, NO_TIME_LIMIT).unwrap().records;
        found.iter().map(|row| row.version).collect::<Vec<_>>()
    };
    let expected = |is_match: &dyn Fn(&InvocationRecord) -> bool| {
        let rows = all.iter().filter(|row| is_match(row)).take(LOGS_MAX);
        rows.map(|row| row.version).collect::<Vec<_>>()
    };
    let failed = find(&|query| query.statuses = vec![InvocationStatus::Error]);
    assert_eq!(failed, expected(&|row| row.version % 100 == 7));
    assert_eq!(find(&|query| query.version = Some(12)), [12]);
    assert_eq!(find(&|query| query.text = Some("order 107".into())), [107]);
    let between = find(&|query| {
        query.after = Some(first_id_at(T0 + 10));
        query.before = Some(first_id_at(T0 + 20));
    });
    assert_eq!(
        between,
        expected(&|row| (at(10)..at(20)).contains(&row.started_at))
    );
    assert!(find(&|query| query.after = Some(first_id_at(T0 + 9_000))).is_empty());
}

#[test]
fn the_duration_filter_counts_queue_time_and_reads_records_without_timing() {
    let fixture = fixture();
    let row = |counter, duration_ms: u64, queue_us: Option<u64>| InvocationRecord {
        duration_ms,
        timing: queue_us.map(|queue_us| Timing {
            queue_us,
            cpu_us: duration_ms * 1_000,
            ..Timing::default()
        }),
        ..record("shop", "order", T0 + counter, counter)
    };
    let rows = [
        row(0, 500, None),
        row(1, 499, None),
        row(2, 1, Some(499_000)),
        row(3, 1, Some(498_999)),
        row(4, 9_000, Some(0)),
    ];
    for batch in rows.chunks(2) {
        fixture.store.append(batch).unwrap();
    }
    let mut query = JournalQuery::new(Namespace::parse("shop").unwrap());
    query.slower_than = Some(Duration::from_millis(500));
    query.limit = 1;
    let (_, found) = pages(&fixture.store, query);
    assert!(found.iter().eq([&rows[4], &rows[2], &rows[0]]), "{found:?}");
}

#[test]
fn a_trace_query_finds_all_related_requests() {
    let fixture = fixture();
    let request = RequestId::random();
    let event = request.cause(None);
    let ids = [
        request.clone(),
        event.clone(),
        event.cause(None),
        RequestId::random(),
    ];
    let functions = ["order", "mailer", "stock", "order"];
    let rows: Vec<_> = (0..4)
        .map(|i| InvocationRecord {
            request_id: ids[i].clone(),
            ..record("shop", functions[i], T0 + i as u64, i as u64)
        })
        .collect();
    fixture.store.append(&rows).unwrap();
    let mut query = JournalQuery::new(Namespace::parse("shop").unwrap());
    query.trace = event.trace();
    let found = fixture.store.query(&query).unwrap();
    assert!(found.iter().rev().eq(&rows[..3]));
    query.trace = ids[3].trace();
    assert_eq!(fixture.store.query(&query).unwrap(), rows[3..]);
}
