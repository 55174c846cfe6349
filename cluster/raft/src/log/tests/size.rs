//! Tests of the log's disk usage.

use super::*;
use crate::log::files::Files;

#[tokio::test]
async fn compaction_bounds_the_log_and_preserves_idle_groups() {
    let backend = Backend::default();
    let log = open_with(&backend, SMALL).unwrap();
    let mut idle = log.group(GroupId(1)).unwrap();
    let mut expected = BTreeMap::new();
    for i in 0..20 {
        let e = entry(1, i, 200);
        append(&mut idle, vec![e.clone()]).await.unwrap();
        expected.insert(i, e);
    }
    idle.save_vote(&RaftVote::new(6, 6)).await.unwrap();
    idle.purge(position(1, 2).into()).await.unwrap();
    expected.retain(|i, _| *i > 2);
    let mut busy = log.group(GroupId(2)).unwrap();
    let mut largest = 0;
    for i in 0..600 {
        append(&mut busy, vec![entry(1, i, 700)]).await.unwrap();
        if i >= 10 {
            busy.purge(position(1, i - 10).into()).await.unwrap();
        }
        let disk_bytes: usize = backend.0.lock().cached.values().map(Vec::len).sum();
        largest = largest.max(disk_bytes as u64);
    }
    // About 13 KiB are live. The bound is twice that, plus the slack and the segments at both ends.
    let bound = 2 * (13 << 10) + SMALL.slack + 3 * SMALL.largest;
    assert!(largest <= bound, "{largest} bytes, not {bound}");
    assert!(*backend.0.lock().cached.keys().next().unwrap() > 10);
    assert_eq!(read_all(&mut idle).await, expected);
    for image in [backend.synced(), {
        log.close().await.unwrap();
        backend.0.lock().cached.clone()
    }] {
        let log = open_with(&Backend::from_image(image), SMALL).unwrap();
        let mut idle = log.group(GroupId(1)).unwrap();
        assert_eq!(read_all(&mut idle).await, expected);
        assert_eq!(idle.ends().0, Some(position(1, 2)));
        let vote = idle.read_vote().await.unwrap();
        assert_eq!(vote, Some(RaftVote::new(6, 6)));
        append(&mut idle, vec![entry(2, 20, 5)]).await.unwrap();
        assert_eq!(
            read_all(&mut log.group(GroupId(2)).unwrap()).await.len(),
            10
        );
    }
}

#[tokio::test]
async fn oversized_batch_gets_its_own_segment() {
    let backend = Backend::default();
    let log = open_with(&backend, SMALL).unwrap();
    let mut group = log.group(GROUP).unwrap();
    append(&mut group, vec![entry(1, 0, 10), entry(1, 1, 100 << 10)])
        .await
        .unwrap();
    append(&mut group, vec![entry(1, 2, 10)]).await.unwrap();
    let log = open_with(&Backend::from_image(backend.synced()), SMALL).unwrap();
    assert_eq!(read_all(&mut log.group(GROUP).unwrap()).await.len(), 3);
}

#[tokio::test]
async fn preallocated_segment_is_reused_after_reopening() {
    let sizes = Sizes {
        preallocate: true,
        ..SMALL
    };
    let backend = Backend::default();
    let log = open_with(&backend, sizes).unwrap();
    let mut group = log.group(GROUP).unwrap();
    append(&mut group, vec![entry(1, 0, 2500)]).await.unwrap();
    log.close().await.unwrap();
    assert_eq!(backend.list().unwrap(), [1, 2], "segment 2 is preallocated");
    let log = open_with(&backend, sizes).unwrap();
    let mut group = log.group(GROUP).unwrap();
    for i in 1..4 {
        append(&mut group, vec![entry(1, i, 1200)]).await.unwrap();
    }
    log.close().await.unwrap();
    assert_eq!(read_all(&mut group).await.len(), 4);
    assert!(backend.0.lock().creations <= 3, "a segment was recreated");
}

#[tokio::test]
async fn full_disk_fails_appends_only_when_a_new_segment_is_needed() {
    for preallocate in [false, true] {
        let sizes = Sizes {
            preallocate,
            ..SMALL
        };
        let backend = Backend::default();
        let log = open_with(&backend, sizes).unwrap();
        let mut group = log.group(GROUP).unwrap();
        backend.0.lock().full = true;
        let mut appended = 0;
        let error = loop {
            match append(&mut group, vec![entry(1, appended, 100)]).await {
                Ok(()) => appended += 1,
                Err(error) => break error,
            }
        };
        assert!(appended >= 4, "{appended} entries");
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!(log.halt().get(), Some(&Halt::Full));
        let image = Backend::from_image(backend.synced());
        let reopened = open_with(&image, sizes).unwrap();
        let recovered = read_all(&mut reopened.group(GROUP).unwrap()).await;
        assert_eq!(recovered.len() as u64, appended);
    }
}

#[tokio::test]
async fn opening_after_a_crash_makes_the_last_frame_durable() {
    let backend = Backend::default();
    let (engine, appender) = engine(&backend, SMALL).unwrap();
    let log = RaftLog::start(engine, appender, &metrics()).unwrap();
    append(&mut log.group(GROUP).unwrap(), vec![entry(1, 0, 10)])
        .await
        .unwrap();
    // The page cache holds a frame that never reached the disk.
    let cached = backend.synced();
    let mut on_disk = cached.clone();
    let file = on_disk.get_mut(&1).unwrap();
    file[512..].fill(0);
    let backend = Backend::from_image(on_disk);
    backend.0.lock().cached = cached;
    drop(open_with(&backend, SMALL).unwrap());
    let mut random = Random(3);
    let image = backend.0.lock().image_after_power_loss(&mut random);
    let log = open_with(&Backend::from_image(image), SMALL).unwrap();
    assert_eq!(read_all(&mut log.group(GROUP).unwrap()).await.len(), 1);
}
