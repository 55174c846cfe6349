use futures::FutureExt;

use super::*;
use crate::database::local_engine::Fate;
use crate::database::tables::platform_op;

/// Lets `count` entries pass, before one meets this fate.
fn after(count: usize, fate: Fate) -> impl Iterator<Item = Fate> {
    std::iter::repeat_n(Fate::Applied, count).chain([fate])
}

#[tokio::test]
async fn entry_with_an_unknown_outcome_is_applied_once() {
    // The large commit has two batches, an entry that publishes them, and one that merges them.
    let cases = [(3, 0), (1000, 0), (1000, 1), (1000, 2), (1000, 3)];
    for (pages, position) in cases {
        for fate in [Fate::ReplyLost, Fate::Delayed] {
            let mut db = Fixture::new().await;
            db.engine.plan(after(position, fate));
            db.commit(&fill_pages(pages, 1)).await.unwrap();
            assert_eq!(db.value_rows().await, u64::from(pages));

            db.engine.plan([fate]);
            db.commit(&clear()).await.unwrap();
            assert_eq!(db.row, None);
            db.engine.apply_delayed();
            assert_eq!(db.load().await, None, "{pages} {position} {fate:?}");
        }
    }
}

#[tokio::test]
async fn crash_leaves_all_of_a_large_commit_or_nothing() {
    for (applied_entries, byte) in [(1, 1), (2, 1), (3, 2)] {
        let mut db = Fixture::new().await;
        db.commit(&fill_pages(1000, 1)).await.unwrap();
        db.engine.plan(after(applied_entries, Fate::Stuck));
        assert!(db.commit(&fill_pages(1000, 2)).now_or_never().is_none());

        let storage = db.load().await.unwrap().storage;
        let pages = db
            .store
            .pages(&db.database, storage, 0, 1000, 0)
            .await
            .unwrap();
        assert_eq!(pages.len(), 1000);
        assert!(pages.values().all(|page| page[0] == byte));

        // Staged rows are swept only once they have expired.
        db.sweep().await;
        assert_eq!(db.value_rows().await > 1000, byte == 1);
        let expire = platform_op("UPDATE _orama_actor_orphans SET expires = 1", Vec::new());
        db.store.write(&db.database, vec![expire]).await.unwrap();
        db.sweep().await;
        assert_eq!(db.value_rows().await, 1000);
    }
}

#[tokio::test]
async fn scrub_deletes_staged_rows_before_they_expire() {
    let mut db = Fixture::new().await;
    db.engine.plan(after(1, Fate::Stuck));
    assert!(db.commit(&fill_pages(1000, 1)).now_or_never().is_none());
    assert!(db.value_rows().await > 0);

    let deadline = Instant::now() + Duration::from_secs(60);
    let store = &db.store;
    let sweep = store.sweep_with_staged(&db.database, Duration::ZERO, deadline);
    assert!(sweep.await.unwrap());
    assert_eq!(db.value_rows().await, 0);
}

#[tokio::test]
async fn swept_batches_are_not_published() {
    let mut db = Fixture::new().await;
    let store = db.store.clone();
    let database = db.database.clone();
    db.engine.plan(after(1, Fate::Delayed));
    let sweep_meanwhile = async {
        let expire = platform_op("UPDATE _orama_actor_orphans SET expires = 1", Vec::new());
        store.write(&database, vec![expire]).await.unwrap();
        let deadline = Instant::now() + Duration::from_secs(60);
        store.sweep(&database, deadline).await.unwrap();
    };
    let changes = fill_pages(1000, 1);
    let (result, ()) = futures::join!(db.commit(&changes), sweep_meanwhile);
    assert_eq!(result, Err(CommitError::Fenced));
    assert_eq!(db.load().await, None);
}
