//! Sending snapshots to other replicas, and receiving malformed streams.

use proptest::prelude::*;

use super::*;
use crate::databases::manifest::Pairs;

fn saved_group(dir: &Path) -> (Databases, Pairs) {
    let databases = open(dir);
    for (n, name) in ["aa", "bb"].into_iter().enumerate() {
        write_ok(
            &databases,
            &id(name),
            n as u64 + 1,
            &["CREATE TABLE t (n)", "INSERT INTO t VALUES (1)"],
        );
    }
    databases
        .set_registers(3, &[("k".into(), "v".into())])
        .unwrap();
    let manifest = databases.save().unwrap();
    (databases, manifest)
}

fn body(databases: &Databases, manifest: &[manifest::Pair]) -> Vec<u8> {
    let mut body = Vec::new();
    databases.write_body(manifest, &mut body).unwrap();
    body
}

#[test]
fn snapshot_round_trips_to_another_replica() {
    let dir = tempfile::tempdir().unwrap();
    let (databases, mut manifest) = saved_group(&dir.path().join("a"));
    databases.fence(&id("bb"), "it differs").unwrap();
    manifest = {
        assert_eq!(
            databases.body_bytes(&manifest),
            body(&databases, &manifest).len() as u64
        );
        databases.save().unwrap()
    };
    let sent = body(&databases, &manifest);
    assert_eq!(databases.body_bytes(&manifest), sent.len() as u64);

    let other = open(&dir.path().join("b"));
    write_ok(&other, &id("cc"), 1, &["CREATE TABLE t (n)"]);
    let unpacked = other.unpack(&mut &sent[..]).unwrap();
    assert_eq!(
        run_read(&other, &id("cc"), "SELECT count(*) AS n FROM t").unwrap(),
        "[{\"n\":0}]"
    );
    // A local save in between keeps the unpacked files.
    let local_manifest = other.save().unwrap();
    other.keep(&[local_manifest]).unwrap();
    other.reset(&unpacked, Some(&floor(3))).unwrap();
    assert_eq!(
        run_read(&other, &id("aa"), "SELECT count(*) AS n FROM t").unwrap(),
        "[{\"n\":1}]"
    );
    let fenced = run_read(&other, &id("bb"), "SELECT 1").unwrap_err();
    assert!(fenced.contains("it differs"), "{fenced}");
    assert_eq!(other.list().len(), 2);
    assert_eq!(
        (other.register("k").as_deref(), other.registers_applied()),
        (Some("v"), 3)
    );
    assert_eq!(other.hash_at(&id("aa"), 1), databases.hash_at(&id("aa"), 1));
    other.keep(std::slice::from_ref(&unpacked)).unwrap();
    assert_eq!(
        files_ending(&layout::backups(&dir.path().join("b")), "").len(),
        1
    );
    // It can be passed on.
    assert_eq!(body(&other, &unpacked), sent);
}

#[test]
fn a_damaged_backup_is_named_and_not_sent() {
    let dir = tempfile::tempdir().unwrap();
    let live = dir.path().join("a");
    let (databases, manifest) = saved_group(&live);
    let path = files_ending(&layout::backups(&live), ".db").remove(1);
    let name = path.file_name().unwrap().to_string_lossy().into_owned();
    let intact = fs::read(&path).unwrap();
    for (case, bytes) in [
        ("flipped", {
            let mut b = intact.clone();
            b[4100] ^= 1;
            b
        }),
        ("cut", intact[..4096].to_vec()),
        ("longer", [&intact[..], &[0; 10]].concat()),
    ] {
        fs::write(&path, bytes).unwrap();
        let error = databases
            .write_body(&manifest, &mut Vec::new())
            .unwrap_err();
        assert!(error.to_string().contains(&name), "{case}: {error}");
        assert_eq!(error.kind(), ErrorKind::InvalidData, "{case}");
        let error = databases.saved(&manifest, &id("bb")).unwrap_err();
        assert!(error.to_string().contains(&name), "{case}: {error}");
        assert!(databases.saved(&manifest, &id("aa")).unwrap().is_some());
        let error = databases.reset(&manifest, None).unwrap_err();
        assert!(error.to_string().contains(&name), "{case}: {error}");
    }
    fs::remove_file(&path).unwrap();
    let error = databases
        .write_body(&manifest, &mut Vec::new())
        .unwrap_err();
    assert_eq!(error.kind(), ErrorKind::NotFound);
    assert_eq!(
        databases.list().len(),
        2,
        "the live databases are unaffected"
    );
    assert!(run_read(&databases, &id("bb"), "SELECT * FROM t").is_ok());
}

/// Otherwise no snapshot could be sent until the database is written again.
#[test]
fn damaged_backup_is_replaced_by_the_next_save() {
    let dir = tempfile::tempdir().unwrap();
    let live = dir.path().join("a");
    let (databases, manifest) = saved_group(&live);
    let path = files_ending(&layout::backups(&live), ".db").remove(1);
    fs::write(&path, b"rotten").unwrap();
    assert!(databases.write_body(&manifest, &mut Vec::new()).is_err());
    let next = databases.save().unwrap();
    assert!(!body(&databases, &next).is_empty());
}

/// The tombstone register is far longer than any client's register.
#[test]
fn snapshot_includes_long_registers() {
    let dir = tempfile::tempdir().unwrap();
    let (databases, _) = saved_group(&dir.path().join("a"));
    let long = "d".repeat(100 << 10);
    databases
        .set_registers(4, &[("long".into(), long.clone())])
        .unwrap();
    let sent = body(&databases, &databases.save().unwrap());
    let other = open(&dir.path().join("b"));
    let unpacked = other.unpack(&mut &sent[..]).unwrap();
    other.reset(&unpacked, Some(&floor(4))).unwrap();
    assert_eq!(other.register("long"), Some(long));
}

/// Asserts that a stream is rejected and leaves no files.
fn rejected(databases: &Databases, live: &Path, body: &[u8]) -> String {
    let error = databases.unpack(&mut &body[..]).unwrap_err();
    assert!(
        files_ending(&layout::backups(live), "").is_empty(),
        "{error}"
    );
    error.to_string()
}

#[test]
fn hostile_bodies_are_rejected_and_leave_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (databases, manifest) = saved_group(&dir.path().join("a"));
    let good = body(&databases, &manifest);
    let live = dir.path().join("b");
    let other = open(&live);
    for cut in (0..good.len()).step_by(211).chain([good.len() - 1]) {
        rejected(&other, &live, &good[..cut]);
    }
    let longer = [&good[..], &[0]].concat();
    assert!(rejected(&other, &live, &longer).contains("after its end"));
    let mut huge = good.clone();
    huge[17..21].fill(0xff);
    assert!(rejected(&other, &live, &huge).contains("at most"));
    let mut version = good.clone();
    version[8] = 9;
    assert!(rejected(&other, &live, &version).contains("version 9"));
    let mut changed = good;
    let at = changed.len() - 5000;
    changed[at] ^= 1;
    assert!(rejected(&other, &live, &changed).contains("arrived damaged"));
    // A file of more bytes than any disk has.
    let oversized = group_db::Saved {
        serial: 1,
        applied: 5,
        hash: 1,
        bytes: u64::MAX,
        sum: 1,
    };
    let record = (id("aa"), manifest::Entry::Saved(oversized));
    let record = orama_proto::record::encode(1, &record).unwrap();
    let mut endless = [&b"ORAMASQL\x01"[..], &[0; 8], &[0; 4], &1_u32.to_be_bytes()].concat();
    endless.extend((record.len() as u32).to_be_bytes());
    endless.extend(record);
    endless.resize(endless.len() + 100_000, 7);
    let error = other.unpack(&mut &endless[..]).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::StorageFull);
    assert!(files_ending(&layout::backups(&live), "").is_empty());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn random_or_corrupt_streams_are_rejected(
        noise in proptest::collection::vec(any::<u8>(), 0..2000),
        flips in proptest::collection::vec((0.0..1.0_f64, 1..=255_u8), 0..4),
        has_signature in any::<bool>(),
    ) {
        thread_local! {
            static GOOD: (tempfile::TempDir, Vec<u8>, Databases) = {
                let dir = tempfile::tempdir().unwrap();
                let (databases, manifest) = saved_group(&dir.path().join("a"));
                let good = body(&databases, &manifest);
                let other = open(&dir.path().join("b"));
                (dir, good, other)
            };
        }
        GOOD.with(|(_, good, other)| {
            let mut hostile = if has_signature { b"ORAMASQL\x01".to_vec() } else { Vec::new() };
            hostile.extend(&noise);
            assert!(other.unpack(&mut &hostile[..]).is_err());
            let mut flipped = good.clone();
            for (at, bits) in &flips {
                let at = (at * flipped.len() as f64) as usize;
                flipped[at] ^= bits;
            }
            let unpacked = other.unpack(&mut &flipped[..]);
            assert_eq!(unpacked.is_ok(), flipped == *good);
            other.keep(&[]).unwrap();
        });
    }
}
