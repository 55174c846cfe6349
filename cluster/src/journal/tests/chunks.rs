//! How records are split into chunks, and that queries are unaffected by it.

use super::*;
use crate::journal::chunk::{CHUNK_BYTES, CHUNK_RECORDS, CHUNK_SPAN_MS};

/// How many records each chunk of a function has.
fn sizes(fixture: &Fixture, ns: &str, function: &str) -> Vec<u64> {
    use redb::ReadableDatabase;
    let query = query_for(ns, function, 1);
    let prefix = tables::prefix(&query.namespace, &query.function.unwrap());
    let range = tables::newer_than(&prefix, None);
    let work = |db: &redb::Database| {
        let table = db.begin_read()?.open_table(tables::CHUNKS)?;
        let mut sizes = Vec::new();
        for row in table.range::<&[u8]>(tables::borrowed(&range))? {
            let (key, value) = row?;
            let entries = chunk::read(key.value(), value.value()).unwrap();
            assert_eq!(entries.len() as u64, chunk::count(value.value()));
            sizes.push(entries.len() as u64);
        }
        Ok(sizes)
    };
    fixture.store.inner.file.with(work).unwrap()
}

#[test]
fn a_batch_is_split_by_count_size_and_time() {
    let fixture = fixture();
    let many = CHUNK_RECORDS as u64 * 2 + 3;
    let mut batch: Vec<_> = (0..many).map(|i| record("aa", "many", T0, i)).collect();
    batch.extend((0..9).map(|i| with_logs(record("aa", "large", T0, i), CHUNK_BYTES / 3)));
    batch.extend((0..3).map(|i| with_logs(record("aa", "huge", T0, i), 2 * CHUNK_BYTES)));
    batch.extend((0..6).map(|i| record("aa", "slow", T0 + i * CHUNK_SPAN_MS, i)));
    let mut odd = record("aa", "odd", T0, 1);
    odd.id.insert(20, 'z');
    batch.extend([record("aa", "odd", T0, 0), odd, record("aa", "odd", T0, 2)]);
    fixture.store.append(&batch).unwrap();
    let full = CHUNK_RECORDS as u64;
    assert_eq!(sizes(&fixture, "aa", "many"), [full, full, 3]);
    assert_eq!(sizes(&fixture, "aa", "large"), [2, 2, 2, 2, 1]);
    assert_eq!(sizes(&fixture, "aa", "huge"), [1, 1, 1]);
    assert_eq!(sizes(&fixture, "aa", "slow"), [2, 2, 2]);
    assert_eq!(sizes(&fixture, "aa", "odd").iter().sum::<u64>(), 3);
    assert_eq!(fixture.store.stats().unwrap().records, batch.len() as u64);
    // redb rounds a chunk's page up to a power of two.
    const { assert!(CHUNK_BYTES + 512 < 64 * 1024) };
}

/// Three batches with interleaved records are appended in different orders.
#[test]
fn records_of_overlapping_chunks_are_returned_in_order() {
    for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0]] {
        let fixture = fixture();
        let all: Vec<_> = (0..90).map(|i| record("aa", "f", T0 + i / 3, i)).collect();
        for turn in order {
            let part: Vec<_> = all.iter().skip(turn).step_by(3).cloned().collect();
            fixture.store.append(&part).unwrap();
        }
        assert_eq!(sizes(&fixture, "aa", "f"), [30, 30, 30]);
        let newest: Vec<_> = all.iter().rev().cloned().collect();
        for limit in [1, 2, 29, 31, 90] {
            let found = fixture.store.query(&query_for("aa", "f", limit)).unwrap();
            assert_eq!(found, newest[..limit], "{order:?} {limit}");
        }
        for after in [0, 1, 44, 88, 89] {
            let mut query = query_for("aa", "f", 500);
            query.after = Some(all[after].id.clone());
            let found = fixture.store.query(&query).unwrap();
            assert_eq!(found, newest[..89 - after], "{order:?} {after}");
            query.request_id = Some(all[60].request_id.clone());
            let found = fixture.store.query(&query).unwrap();
            let is_match = |r: &&InvocationRecord| r.request_id == all[60].request_id;
            assert!(
                found
                    .iter()
                    .eq(newest[..89 - after].iter().filter(is_match))
            );
        }
        // Pruning is exact too: every chunk loses some records.
        assert_eq!(fixture.store.prune(at(13)).unwrap(), 39);
        assert_eq!(sizes(&fixture, "aa", "f").iter().sum::<u64>(), 51);
        assert_eq!(fixture.store.prune(at(20)).unwrap(), 21);
        let found = fixture.store.query(&query_for("aa", "f", 90)).unwrap();
        assert_eq!(found, newest[..30], "{order:?}");
    }
}

#[test]
fn a_record_repeated_in_another_batch_is_replaced() {
    let fixture = fixture();
    let all: Vec<_> = (0..200).map(|i| record("aa", "f", T0 + i / 2, i)).collect();
    fixture.store.append(&all[..120]).unwrap();
    let mut repeated: Vec<_> = all[50..].iter().step_by(3).cloned().collect();
    for record in &mut repeated {
        record.attempt = 7;
    }
    fixture.store.append(&repeated).unwrap();
    // The same record twice in one batch: the last one counts.
    let mut duplicate = all[3].clone();
    duplicate.attempt = 9;
    fixture
        .store
        .append(&[all[3].clone(), duplicate.clone()])
        .unwrap();
    let mut expected: std::collections::BTreeMap<_, _> = all[..120]
        .iter()
        .chain(&repeated)
        .map(|r| (r.id.clone(), r.clone()))
        .collect();
    expected.insert(duplicate.id.clone(), duplicate);
    let found = fixture.store.query(&query_for("aa", "f", 500)).unwrap();
    assert!(found.iter().eq(expected.values().rev()));
    let stats = fixture.store.stats().unwrap();
    assert_eq!(stats.records, expected.len() as u64);
    assert_eq!(
        sizes(&fixture, "aa", "f").iter().sum::<u64>(),
        stats.records
    );
    // The totals return to zero, so no duplicate was counted.
    fixture.store.prune(at(200)).unwrap();
    assert_eq!(fixture.store.stats().unwrap(), JournalStats::default());
}

#[test]
fn only_canonical_uuid_v7_ids_have_a_timestamp() {
    for ms in [0, 1, T0, (1 << 48) - 1] {
        let id = id(ms, 7);
        assert_eq!(tables::millis_of(id.as_bytes()), Some(ms));
        assert!(id >= first_id_at(ms) && (ms == 0 || first_id_at(ms) > first_id_at(ms - 1)));
        assert_eq!(tables::millis_of(first_id_at(ms).as_bytes()), Some(ms));
    }
    let good = id(T0, 7);
    let v4 = good.replacen("-7", "-4", 1);
    let dash = good.replacen('-', "0", 1);
    for odd in ["", "0-odd", &good[1..], &good.to_uppercase(), &v4, &dash] {
        assert_eq!(tables::millis_of(odd.as_bytes()), None, "{odd}");
    }
}
