use orama_proto::durable_objects::Shard;
use orama_proto::sql::SqlValue;

use super::super::{entries, inspect, merge, objects, sweeper, values};
use super::*;

#[tokio::test]
async fn keys_are_listed_in_batches_without_pages() {
    let mut db = Fixture::new().await;
    let mut changes = fill_pages(2, 1);
    for (key, bytes) in [("", 0), ("a", 5), ("b", 600_000), ("c", 2000), ("d", 1)] {
        changes.keys.insert(key.into(), Some(value(bytes)));
    }
    db.commit(&changes).await.unwrap();
    let storage = db.load().await.unwrap().storage;
    for (start, end, reverse, limit, keys, more) in [
        ("", None, false, 9, &["", "a", "b"][..], true),
        ("c", None, false, 9, &["c", "d"][..], false),
        ("", None, true, 2, &["d", "c"][..], true),
        ("", Some("b"), true, 9, &["a", ""][..], false),
        ("e", None, false, 9, &[][..], false),
    ] {
        let range = KeyRange {
            start: start.as_bytes(),
            end: end.map(str::as_bytes),
        };
        let listing = db
            .store
            .list(&db.database, storage, range, reverse, limit, 0)
            .await
            .unwrap();
        let entry = |key: &&'static str| {
            let key = Bytes::from(*key);
            let value = changes.keys[&key].clone().unwrap();
            (key, value)
        };
        let expected: Vec<_> = keys.iter().map(entry).collect();
        assert!(listing.entries == expected, "{keys:?}");
        assert_eq!(listing.more, more, "{keys:?}");
    }
}

#[tokio::test]
async fn due_alarms_are_paged_and_limited_to_the_given_shards() {
    let mut db = Fixture::new().await;
    for (number, due) in [(1, 10), (2, 10), (3, 20), (4, 90)] {
        db.key.id.0[1] = number;
        db.row = None;
        let alarm = Alarm {
            time: 5,
            due,
            attempts: 1,
        };
        let changes = Changes {
            alarm: Some(Some(alarm)),
            ..Changes::default()
        };
        db.commit(&changes).await.unwrap();
        assert_eq!(db.load().await.unwrap().alarm, Some(alarm));
    }
    let mut found = Vec::new();
    let mut after = None;
    loop {
        let due = db
            .store
            .due_alarms(&db.database, 20, &[Shard(63)], 1, after)
            .await
            .unwrap();
        assert_eq!(due.next_due, Some(90));
        found.extend(due.objects.iter().map(|alarm| alarm.key.id.0[1]));
        after = due.more;
        if after.is_none() {
            break;
        }
    }
    found.sort_unstable();
    assert_eq!(found, [1, 2, 3]);
    let other = db.store.due_alarms(&db.database, 20, &[Shard(0)], 9, None);
    assert!(other.await.unwrap().objects.is_empty());

    let class = db.key.class;
    let first = db
        .store
        .objects(&db.database, class, 0, None, 3)
        .await
        .unwrap();
    let rest = db
        .store
        .objects(&db.database, class, 0, Some(first[2].id), 3);
    assert_eq!(rest.await.unwrap().len(), 1);
}

#[tokio::test]
async fn export_notices_a_later_commit() {
    let mut db = Fixture::new().await;
    db.commit(&fill_pages(3, 1)).await.unwrap();
    let row = db
        .store
        .inspect(&db.database, db.key)
        .await
        .unwrap()
        .unwrap();
    let pages = db.store.export_pages(&db.database, db.key, &row, 1).await;
    assert_eq!(pages.unwrap().unwrap().len(), 2);
    db.commit(&fill_pages(1, 2)).await.unwrap();
    let pages = db.store.export_pages(&db.database, db.key, &row, 1).await;
    assert!(pages.unwrap().is_none());
}

#[tokio::test]
async fn large_tables_are_never_scanned_or_sorted() {
    #[derive(Deserialize)]
    struct Step {
        detail: String,
    }
    let db = Fixture::new().await;
    for sql in [
        entries::GUARD,
        entries::INSERT_OBJECT,
        entries::DELETE,
        inspect::OBJECTS,
        merge::DELETE_REPLACED,
        merge::MOVE,
        objects::LOAD,
        objects::DUE,
        objects::NEXT_DUE,
        sweeper::DELETE_OBJECTS,
        sweeper::DELETE_VALUES,
        values::KEYS,
        values::PAGES,
        values::ASCENDING,
        values::DESCENDING,
    ] {
        let parameters = (1..10).filter(|it| sql.contains(&format!("?{it}")));
        let query = SqlQuery {
            sql: format!("EXPLAIN QUERY PLAN {sql}"),
            args: parameters.map(SqlValue::Integer).collect(),
        };
        let plan = db.store.rows::<Step>(&db.database, query, local(0)).await;
        for Step { detail } in plan.unwrap() {
            let is_one_row = ["_orama_actor_usage", "CONSTANT ROW"].map(|it| detail.contains(it));
            let scans = detail.starts_with("SCAN") && !is_one_row.contains(&true);
            assert!(!scans && !detail.contains("B-TREE"), "{sql}: {detail}");
        }
    }
}
