//! Tests of stored files: round trips, interrupted writes, corruption and formats.

use std::fs;
use std::os::unix::fs::FileExt;

use bytes::Bytes;
use orama_proto::file::CHUNK_BYTES;
use orama_proto::sql::DatabaseId;
use orama_proto::{Namespace, NodeId, Timestamp};
use prometheus::Registry;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;

use super::wire::{Request, RequestKind, Response, decode, encode};
use super::*;
use crate::data_dir::DataDir;
use crate::golden::{Golden, has_every_variant};
use crate::membership::ClusterOptions;

fn database() -> DatabaseId {
    DatabaseId {
        namespace: Namespace::parse("shop").unwrap(),
        created_at: Timestamp(7),
    }
}

async fn single_node(dir: &Path) -> (Cluster, Files) {
    let data = DataDir::open(&dir.join("node")).unwrap();
    let options = ClusterOptions::default();
    let cluster = Cluster::start(&data, options, &Registry::new())
        .await
        .unwrap();
    let files = Files::open(&dir.join("files"), cluster.clone()).unwrap();
    (cluster, files)
}

async fn store(files: &Files, content: &[u8]) -> FileId {
    let mut writer = files.write().await.unwrap();
    // The writes are unaligned, as they are from a network.
    for chunk in content.chunks(70_001) {
        writer.write(Bytes::copy_from_slice(chunk)).await.unwrap();
    }
    let (id, bytes) = writer.finish(&database()).await.unwrap();
    assert_eq!(bytes, content.len() as u64);
    id
}

#[tokio::test(flavor = "multi_thread")]
async fn files_are_read_in_chunks_and_corruption_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let (cluster, files) = single_node(dir.path()).await;
    let local = vec![cluster.node_id()];
    for bytes in [0, 1, CHUNK_BYTES, CHUNK_BYTES + 1, 3 * CHUNK_BYTES + 5] {
        let content: Vec<u8> = (0..bytes).map(|at| (at % 251) as u8).collect();
        let id = store(&files, &content).await;
        let file = files.read(&database(), id, local.clone()).await.unwrap();
        assert_eq!(file.bytes(), bytes as u64);
        let mut read = Vec::new();
        for (chunk, from, until) in file.range(0, file.bytes()) {
            read.extend_from_slice(&file.chunk(chunk).await.unwrap()[from..until]);
        }
        assert_eq!(read, content);
    }
    let content = vec![7; 2 * CHUNK_BYTES];
    let id = store(&files, &content).await;
    let file = files.read(&database(), id, local.clone()).await.unwrap();
    let parts: Vec<_> = file
        .range(CHUNK_BYTES as u64 - 2, CHUNK_BYTES as u64 + 3)
        .collect();
    assert_eq!(parts, [(0, CHUNK_BYTES - 2, CHUNK_BYTES), (1, 0, 3)]);
    let on_disk = fs::OpenOptions::new()
        .write(true)
        .open(files.path(&database(), id));
    on_disk.unwrap().write_all_at(b"x", 5).unwrap();
    assert_eq!(file.chunk(0).await, Err(FileError::Missing));
    assert_eq!(file.chunk(1).await.unwrap().len(), CHUNK_BYTES);
    // Storing the file again repairs it.
    assert_eq!(store(&files, &content).await, id);
    files.close(&database(), id);
    assert!(file.chunk(0).await.is_ok());
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_writes_and_deletions_leave_no_files() {
    let dir = tempfile::tempdir().unwrap();
    let (cluster, files) = single_node(dir.path()).await;
    let temporary = || fs::read_dir(files.dir().join(TEMPORARY)).unwrap().count();
    let mut writer = files.write().await.unwrap();
    writer.write(vec![1; 3 * CHUNK_BYTES].into()).await.unwrap();
    assert_eq!(temporary(), 1);
    drop(writer);
    let deleted = async {
        while temporary() > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), deleted)
        .await
        .unwrap();
    let id = store(&files, b"kept").await;
    assert!(files.list(Duration::from_secs(60)).unwrap()[0].1.is_empty());
    assert!(
        !files
            .delete(&database(), id, Duration::from_secs(60))
            .unwrap()
    );
    let listed = files.list(Duration::ZERO).unwrap();
    assert_eq!(listed, [(database().to_string(), HashSet::from([id]))]);
    assert!(files.delete(&database(), id, Duration::ZERO).unwrap());
    let missing = files.read(&database(), id, vec![cluster.node_id()]).await;
    assert!(matches!(missing, Err(FileError::Missing)));
    // Temporary files from a crash are removed at the next start.
    fs::write(files.dir().join(TEMPORARY).join("9"), "half").unwrap();
    Files::open(files.dir(), cluster.clone()).unwrap();
    assert_eq!(temporary(), 0);
    cluster.shutdown().await;
}

async fn read_range(
    file: &OpenFile,
    from: usize,
    until: usize,
    verification: Verification,
) -> Option<Vec<u8>> {
    let mut read = Vec::new();
    for (chunk, begin, end) in file.range(from as u64, until as u64) {
        read.extend_from_slice(&file.part(chunk, begin..end, verification).await.ok()?);
    }
    Some(read)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_range_fails_exactly_if_it_touches_damage() {
    const BLOCK: usize = stored::BLOCK_BYTES;
    let dir = tempfile::tempdir().unwrap();
    let (cluster, files) = single_node(dir.path()).await;
    let content = Vec::from_iter((0..CHUNK_BYTES + 2 * BLOCK + 9).map(|at| (at % 251) as u8));
    let id = store(&files, &content).await;
    let stored = files.stored(&database(), id).await.unwrap();
    let damaged_at = CHUNK_BYTES + BLOCK + 7;
    let edges = [
        1,
        CHUNK_BYTES,
        CHUNK_BYTES + BLOCK,
        CHUNK_BYTES + 2 * BLOCK,
        content.len() - 1,
    ]
    .map(|edge| [edge - 1, edge, edge + 1])
    .concat();
    for (checksums, verification, unit) in [
        (&stored.checksums[..], Verification::Fast, BLOCK),
        (&stored.checksums[..], Verification::Sha256, CHUNK_BYTES),
        (&[][..], Verification::Fast, CHUNK_BYTES),
    ] {
        let mut on_disk = content.clone();
        on_disk[damaged_at] ^= 1;
        stored.index.write(checksums, &mut on_disk).unwrap();
        fs::write(files.path(&database(), id), on_disk).unwrap();
        files.close(&database(), id);
        let file = files
            .read(&database(), id, vec![cluster.node_id()])
            .await
            .unwrap();
        for &from in &edges {
            for &until in edges.iter().filter(|until| from < **until) {
                let is_damaged = (from / unit..until.div_ceil(unit)).contains(&(damaged_at / unit));
                let expected = (!is_damaged).then(|| &content[from..until]);
                let read = read_range(&file, from, until, verification).await;
                assert!(
                    read.as_deref() == expected,
                    "{from}..{until}, {verification:?}"
                );
            }
        }
        assert_eq!(files.has_intact_copy(&database(), id).await, Ok(false));
    }
    cluster.shutdown().await;
}

fn reencode<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Vec<u8> {
    encode(&decode::<T>(bytes).unwrap()).unwrap().to_vec()
}

#[test]
fn golden_file_messages() {
    let mut golden = Golden::open("files");
    let id = FileId::from_chunks(&[[1; 32], [2; 32]], 2 << 20);
    let requests = [
        ("index", RequestKind::Index),
        ("piece", RequestKind::Chunk(3)),
        ("copy", RequestKind::Copy(NodeId(5))),
    ];
    has_every_variant(requests.iter().map(|(_, it)| it));
    for (sample, kind) in requests {
        let request = Request {
            database: database(),
            id,
            kind,
        };
        golden.holds(sample, &encode(&request).unwrap(), reencode::<Request>);
    }
    let responses = [
        (
            "told-index",
            Response::Index {
                bytes: 9,
                digests: ByteBuf::from([1; 32]),
            },
        ),
        ("told-piece", Response::Chunk(ByteBuf::from([1, 2]))),
        ("done", Response::Done),
        ("missing", Response::Missing),
        ("full", Response::Full),
    ];
    has_every_variant(responses.iter().map(|(_, it)| it));
    for (sample, response) in responses {
        golden.holds(sample, &encode(&response).unwrap(), reencode::<Response>);
    }
}

#[test]
fn golden_files_on_disk() {
    let mut golden = Golden::open("stored-file");
    let index = stored::Index {
        bytes: 5,
        digests: vec![orama_proto::file::sha256(b"hello")],
    };
    let checksums = Vec::from_iter(stored::checksums(b"hello"));
    for (sample, checksums) in [("file", Vec::new()), ("file-with-checksums", checksums)] {
        let mut written = b"hello".to_vec();
        index.write(&checksums, &mut written).unwrap();
        golden.holds(sample, &written, |bytes| {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("f");
            fs::write(&path, bytes).unwrap();
            let file = StoredFile::open(&path, index.id()).unwrap();
            let mut reencode = file.chunk(0).unwrap().to_vec();
            file.index.write(&file.checksums, &mut reencode).unwrap();
            reencode
        });
    }
}
