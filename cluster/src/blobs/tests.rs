//! Tests of the blob store on real files.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::SystemTime;

use prometheus::Registry;

use super::small_disk::SmallDisk;
use super::*;

struct Fixture {
    dir: tempfile::TempDir,
    store: BlobStore,
    registry: Registry,
}

fn fixture() -> Fixture {
    let dir = tempfile::tempdir().unwrap();
    let registry = Registry::new();
    let store = BlobStore::open(dir.path(), &registry).unwrap();
    Fixture {
        dir,
        store,
        registry,
    }
}

impl Fixture {
    fn file(&self, cid: ContentId) -> PathBuf {
        self.store.files.path(cid)
    }
    fn age(&self, cid: ContentId, secs: u64) {
        let file = File::options().write(true).open(self.file(cid)).unwrap();
        file.set_modified(SystemTime::now() - Duration::from_secs(secs))
            .unwrap();
    }
    fn names(&self, sub: &str) -> Vec<String> {
        let mut names: Vec<_> = fs::read_dir(self.dir.path().join(sub))
            .unwrap()
            .map(|e| e.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    }
    fn counter(&self, name: &str) -> f64 {
        let families = self.registry.gather();
        let family = families.iter().find(|f| f.name() == name).unwrap();
        family
            .get_metric()
            .iter()
            .map(|m| m.get_counter().get_value())
            .sum()
    }
}

#[tokio::test]
async fn stored_blobs_are_read_back() {
    let fixture = fixture();
    for bytes in [
        Bytes::new(),
        Bytes::from_static(b"x"),
        vec![7; 3_000_000].into(),
    ] {
        let cid = fixture.store.put(bytes.clone()).await.unwrap();
        assert_eq!(cid, ContentId::of(&bytes));
        assert_eq!(fixture.store.get(cid).await.unwrap(), bytes);
        assert!(fixture.store.contains(cid).await);
        let name = cid.to_string();
        let path = fixture.dir.path().join(&name[name.len() - 2..]).join(&name);
        assert_eq!(fs::read(path).unwrap(), bytes);
    }
    assert_eq!(fixture.names("tmp"), Vec::<String>::new());
    let absent = ContentId::of(b"absent");
    assert!(!fixture.store.contains(absent).await);
    assert!(matches!(fixture.store.get(absent).await, Err(BlobError::Missing(c)) if c == absent));
}

#[tokio::test]
async fn reopening_keeps_blobs_and_removes_temporary_files() {
    let fixture = fixture();
    let cid = fixture
        .store
        .put(Bytes::from_static(b"kept"))
        .await
        .unwrap();
    fs::write(fixture.dir.path().join("tmp/0"), b"half a bl").unwrap();
    let reopened = BlobStore::open(fixture.dir.path(), &Registry::new()).unwrap();
    assert_eq!(reopened.get(cid).await.unwrap(), "kept");
    assert_eq!(fixture.names("tmp"), Vec::<String>::new());
    // The crashed writer's temporary name can be used again.
    reopened
        .put(Bytes::from_static(b"half a blob"))
        .await
        .unwrap();
}

#[tokio::test]
async fn a_corrupt_blob_is_detected_counted_and_set_aside() {
    let fixture = fixture();
    let cid = fixture.store.put(vec![1; 10_000].into()).await.unwrap();
    let mut corrupt = fs::read(fixture.file(cid)).unwrap();
    corrupt[5_000] ^= 1;
    fs::write(fixture.file(cid), &corrupt).unwrap();
    let found = match fixture.store.get(cid).await {
        Err(BlobError::Corrupt { found, .. }) => found,
        other => panic!("{other:?}"),
    };
    assert_eq!(found, ContentId::of(&corrupt));
    assert!(matches!(
        fixture.store.get(cid).await,
        Err(BlobError::Missing(_))
    ));
    let aside = fixture.names("corrupt");
    assert_eq!(aside.len(), 1);
    assert!(aside[0].starts_with(&format!("{cid}.")), "{aside:?}");
    let aside_path = fixture.dir.path().join("corrupt").join(&aside[0]);
    assert_eq!(fs::read(aside_path).unwrap(), corrupt);
    assert_eq!(fixture.counter("orama_blob_corrupt_total"), 1.0);
    // Deploying the same bytes again repairs the blob.
    assert_eq!(
        fixture.store.put(vec![1; 10_000].into()).await.unwrap(),
        cid
    );
    assert_eq!(fixture.store.get(cid).await.unwrap(), vec![1; 10_000]);
}

#[tokio::test]
async fn a_put_replaces_a_corrupt_file() {
    let fixture = fixture();
    let good = Bytes::from_static(b"the module");
    let cid = fixture.store.put(good.clone()).await.unwrap();
    for corrupt in [&b"the moduel"[..], b"the mod", b""] {
        fs::write(fixture.file(cid), corrupt).unwrap();
        assert_eq!(fixture.store.put(good.clone()).await.unwrap(), cid);
        assert_eq!(fixture.store.get(cid).await.unwrap(), good);
    }
    assert_eq!(fixture.counter("orama_blob_corrupt_total"), 3.0);
}

#[tokio::test]
async fn only_the_newest_corrupt_files_are_kept() {
    let fixture = fixture();
    for i in 0..CORRUPT_KEPT + 4 {
        fs::write(
            fixture.dir.path().join(format!("corrupt/old.{}", 100 + i)),
            "",
        )
        .unwrap();
    }
    let cid = fixture.store.put(Bytes::from_static(b"a")).await.unwrap();
    fs::write(fixture.file(cid), b"b").unwrap();
    fixture.store.get(cid).await.unwrap_err();
    let aside = fixture.names("corrupt");
    assert_eq!(aside.len(), CORRUPT_KEPT);
    assert!(aside.iter().any(|n| n.starts_with(&cid.to_string())));
    assert!(!aside.contains(&"old.104".to_owned()) && aside.contains(&"old.105".to_owned()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn concurrent_puts_of_the_same_bytes_write_once() {
    let fixture = fixture();
    let tasks: Vec<_> = (0..64)
        .map(|i| {
            let store = fixture.store.clone();
            let bytes = Bytes::from(vec![(i % 3) as u8; 50_000]);
            tokio::spawn(async move {
                let cid = store.put(bytes.clone()).await.unwrap();
                assert_eq!(store.get(cid).await.unwrap(), bytes);
            })
        })
        .collect();
    for task in tasks {
        task.await.unwrap();
    }
    assert_eq!(fixture.names("tmp"), Vec::<String>::new());
    // Each of the three blobs was written only once.
    assert_eq!(fixture.counter("orama_blob_written_bytes_total"), 150_000.0);
}

#[tokio::test]
async fn a_cancelled_put_leaves_no_partial_file() {
    let fixture = fixture();
    let bytes = Bytes::from(vec![9; 4_000_000]);
    let cid = ContentId::of(&bytes);
    let mut put = Box::pin(fixture.store.put(bytes));
    assert!(futures::poll!(put.as_mut()).is_pending());
    drop(put);
    // The put releases its permit when it finishes, even without a caller.
    let all_permits = fixture
        .store
        .permits
        .acquire_many(BLOB_CONCURRENCY as u32)
        .await
        .unwrap();
    drop(all_permits);
    assert_eq!(fixture.names("tmp"), Vec::<String>::new());
    assert_eq!(fixture.store.get(cid).await.unwrap().len(), 4_000_000);
}

#[tokio::test]
async fn an_oversized_blob_is_rejected_and_an_oversized_file_is_corrupt() {
    let fixture = fixture();
    let result = fixture.store.put(vec![0; BLOB_MAX_BYTES + 1].into()).await;
    assert!(
        matches!(result, Err(BlobError::Io { source, .. }) if source.kind() == io::ErrorKind::FileTooLarge)
    );
    let cid = fixture.store.put(Bytes::from_static(b"x")).await.unwrap();
    let file = File::options().write(true).open(fixture.file(cid)).unwrap();
    file.set_len(BLOB_MAX_BYTES as u64 * 100).unwrap();
    assert!(matches!(
        fixture.store.get(cid).await,
        Err(BlobError::Corrupt { .. })
    ));
}

#[tokio::test]
async fn a_put_on_a_full_disk_fails_and_leaves_no_file() {
    let Some(disk) = SmallDisk::mount(1024) else {
        return;
    };
    let store = BlobStore::open_with(disk.path(), 0, &Registry::new()).unwrap();
    let small = store.put(vec![1; 100_000].into()).await.unwrap();
    let big = Bytes::from(vec![2; 2_000_000]);
    let cid = ContentId::of(&big);
    for _ in 0..3 {
        assert!(matches!(store.put(big.clone()).await, Err(BlobError::Full(c)) if c == cid));
        assert_eq!(fs::read_dir(disk.path().join("tmp")).unwrap().count(), 0);
        assert!(!store.contains(cid).await);
    }
    // The existing blob is intact, and a smaller blob still fits.
    assert_eq!(store.get(small).await.unwrap().len(), 100_000);
    store.put(vec![3; 500_000].into()).await.unwrap();
}

#[tokio::test]
async fn a_sweep_removes_old_unreferenced_blobs() {
    let fixture = fixture();
    let mut cids = Vec::new();
    for text in ["wanted", "young", "old", "future"] {
        cids.push(
            fixture
                .store
                .put(Bytes::from_static(text.as_bytes()))
                .await
                .unwrap(),
        );
    }
    fixture.age(cids[0], 7200);
    fixture.age(cids[2], 7200);
    let ahead = SystemTime::now() + Duration::from_secs(86_400);
    let file = File::options()
        .write(true)
        .open(fixture.file(cids[3]))
        .unwrap();
    file.set_modified(ahead).unwrap();
    fs::write(fixture.dir.path().join("stray"), "not ours").unwrap();
    let keep = HashSet::from([cids[0]]);
    let hour = Duration::from_secs(3600);
    assert_eq!(fixture.store.sweep(keep.clone(), hour).await.unwrap(), 1);
    assert_eq!(fixture.store.sweep(keep, hour).await.unwrap(), 0);
    for (i, exists) in [true, true, false, true].into_iter().enumerate() {
        assert_eq!(fixture.store.contains(cids[i]).await, exists, "{i}");
    }
    assert!(fixture.dir.path().join("stray").exists());
    assert_eq!(fixture.counter("orama_blob_swept_total"), 1.0);
}

#[tokio::test]
async fn a_put_resets_the_age_of_a_blob() {
    let fixture = fixture();
    let bytes = Bytes::from_static(b"deployed, deleted, deployed again");
    let cid = fixture.store.put(bytes.clone()).await.unwrap();
    fixture.age(cid, 7200);
    fixture.store.put(bytes.clone()).await.unwrap();
    let swept = fixture
        .store
        .sweep(HashSet::new(), Duration::from_secs(3600))
        .await;
    assert_eq!(swept.unwrap(), 0);
    assert_eq!(fixture.store.get(cid).await.unwrap(), bytes);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_concurrent_sweep_never_undoes_a_put() {
    let fixture = fixture();
    let bytes = Bytes::from_static(b"contested");
    for _ in 0..100 {
        let cid = fixture.store.put(bytes.clone()).await.unwrap();
        fixture.age(cid, 7200);
        let sweep = fixture
            .store
            .sweep(HashSet::new(), Duration::from_secs(3600));
        let (swept, put) = tokio::join!(sweep, fixture.store.put(bytes.clone()));
        swept.unwrap();
        assert_eq!(fixture.store.get(put.unwrap()).await.unwrap(), bytes);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_puts_respect_the_disk_reserve() {
    let Some(disk) = SmallDisk::mount(96 << 10) else {
        return;
    };
    let free = || {
        let stat = rustix::fs::statvfs(disk.path()).unwrap();
        stat.f_bavail * stat.f_frsize
    };
    let store = BlobStore::open(disk.path(), &Registry::new()).unwrap();
    let mut puts = tokio::task::JoinSet::new();
    for n in 0..8 {
        let store = store.clone();
        puts.spawn(async move { store.put(vec![n; 6 << 20].into()).await });
    }
    let mut min_free = u64::MAX;
    let mut stored = 0;
    while let Some(result) = puts.join_next().await {
        min_free = min_free.min(free());
        match result.unwrap() {
            Ok(_) => stored += 1,
            Err(error) => assert!(matches!(error, BlobError::Full(_)), "{error}"),
        }
    }
    assert_eq!(stored, 5, "five blobs fit above the reserve");
    assert!(
        min_free >= orama_sql::disk::BULK_RESERVED_BYTES,
        "{min_free} bytes left"
    );
}

#[tokio::test]
async fn transient_open_error_does_not_set_a_blob_aside() {
    let fixture = fixture();
    let bytes = Bytes::from_static(b"module");
    let cid = fixture.store.put(bytes.clone()).await.unwrap();
    let file = fixture.file(cid);
    // The symlink loop simulates a transient error, such as a lack of file descriptors.
    let elsewhere = file.with_extension("elsewhere");
    fs::rename(&file, &elsewhere).unwrap();
    std::os::unix::fs::symlink(&file, &file).unwrap();
    let rejected = fixture.store.put(bytes.clone()).await;
    assert!(
        matches!(rejected, Err(BlobError::Io { .. })),
        "{rejected:?}"
    );
    assert!(fixture.names("corrupt").is_empty());
    fs::rename(&elsewhere, &file).unwrap();
    assert_eq!(fixture.store.get(cid).await.unwrap(), bytes);
}
