use orama_proto::limits::DURABLE_VALUE_MAX_BYTES;

use super::*;

#[tokio::test]
async fn values_of_any_size_replace_each_other() {
    let mut db = Fixture::new().await;
    let part = orama_cluster::ACTOR_PART_BYTES;
    let largest = DURABLE_VALUE_MAX_BYTES;
    let first = db.commit(&set("k", Some(value(5)))).await.unwrap();
    for bytes in [
        largest,
        part + 1,
        part,
        0,
        3 * part,
        largest,
        largest - part,
    ] {
        db.commit(&set("k", Some(value(bytes)))).await.unwrap();
        assert!(db.get("k").await == Some(value(bytes)), "{bytes}");
        assert_eq!(db.load().await, db.row);
    }
    let last = db.commit(&set("k", Some(value(5)))).await.unwrap();
    assert_eq!(last.bytes, first.bytes);
    assert_eq!(db.value_rows().await, 1);

    assert_eq!(db.commit(&set("k", None)).await.unwrap().bytes, 0);
    assert_eq!((db.load().await, db.row), (None, None));
}

#[tokio::test]
async fn zero_pages_have_no_rows() {
    for count in [3, 2500] {
        let mut db = Fixture::new().await;
        db.commit(&fill_pages(count, 1)).await.unwrap();
        db.commit(&fill_pages(count - 1, 0)).await.unwrap();
        let storage = db.load().await.unwrap().storage;
        let pages = db.store.pages(&db.database, storage, count - 3, 32, 0);
        let numbers: Vec<u32> = pages.await.unwrap().into_keys().collect();
        assert_eq!(numbers, [count - 1]);

        let usage = db.commit(&fill_pages(count, 0)).await.unwrap();
        assert_eq!((usage.bytes, db.value_rows().await), (0, 0));
        assert_eq!(db.load().await, None);
    }
}

#[tokio::test]
async fn clearing_frees_the_share_at_once() {
    for (count, orphaned) in [(3, 0), (500, 500)] {
        let mut db = Fixture::new().await;
        db.commit(&fill_pages(count, 1)).await.unwrap();
        let changes = Changes {
            clear: true,
            ..set("k", Some(value(1)))
        };
        assert!(db.commit(&changes).await.unwrap().bytes < 1000);
        assert_eq!(db.value_rows().await, 1 + orphaned);
        db.sweep().await;
        assert_eq!(db.value_rows().await, 1);
        assert_eq!(db.get("k").await, Some(value(1)));
    }
}

#[tokio::test]
async fn commit_needs_the_token_and_the_previous_commit() {
    let mut db = Fixture::new().await;
    let changes = set("k", Some(value(1)));
    db.commit(&changes).await.unwrap();
    let outdated = db.row.clone();
    db.commit(&changes).await.unwrap();
    for previous in [outdated, None] {
        db.row = previous;
        assert_eq!(db.commit(&changes).await, Err(CommitError::Conflict));
    }

    db.row = db.load().await;
    let claims = [(db.key.id.shard(), TOKEN)];
    db.store.release(&db.database, &claims).await.unwrap();
    assert_eq!(db.commit(&changes).await, Err(CommitError::Fenced));
    let outdated_claim = db.claim(Some(TOKEN), 8).await;
    assert!(matches!(outdated_claim, Err(ClaimError::Taken)));
    let index = db.claim(None, 8).await.unwrap();
    let table = db
        .store
        .shards(&db.database, local(index), None)
        .await
        .unwrap();
    assert_eq!(table.claims[63].unwrap().node, NodeId(u64::MAX));
    let large = fill_pages(1000, 1);
    assert_eq!(db.commit(&large).await, Err(CommitError::Fenced));
    assert_eq!(db.value_rows().await, 1);
}

#[tokio::test]
async fn full_namespace_can_fail_over_and_delete() {
    let mut db = Fixture::with_limit(2 << 20).await;
    let usage = db.commit(&fill_pages(2500, 1)).await.unwrap();
    assert!(!db.store.has_room(&db.database, usage, 0));
    db.claim(Some(TOKEN), TOKEN).await.unwrap();
    assert_eq!(db.commit(&clear()).await.unwrap().bytes, 0);
}

#[tokio::test]
async fn commit_beyond_the_reserve_leaves_nothing() {
    let mut db = Fixture::with_limit(1 << 20).await;
    let result = db.commit(&fill_pages(16_000, 1)).await;
    assert_eq!(result, Err(CommitError::Full));
    db.sweep().await;
    assert_eq!((db.load().await, db.value_rows().await), (None, 0));
}

#[tokio::test]
async fn an_earlier_shard_table_is_reused_only_until_the_next_entry() {
    let db = Fixture::new().await;
    let read = async |earlier: Option<&ShardTable>| {
        db.store
            .shards(&db.database, linearizable(), earlier)
            .await
            .unwrap()
    };
    let token = |table: &ShardTable| table.claims[63].map(|claim| claim.token);
    let mut earlier = read(None).await;
    assert_eq!(token(&earlier), Some(TOKEN));
    // No row has this token, so it shows that the rows were not read.
    earlier.claims[63].as_mut().unwrap().token = -1;
    assert_eq!(token(&read(Some(&earlier)).await), Some(-1));
    db.claim(Some(TOKEN), 8).await.unwrap();
    assert_eq!(token(&read(Some(&earlier)).await), Some(8));
    db.store
        .release(&db.database, &[(db.key.id.shard(), 8)])
        .await
        .unwrap();
    assert_eq!(token(&read(Some(&earlier)).await), None);
}
