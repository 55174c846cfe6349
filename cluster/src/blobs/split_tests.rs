//! Scripts that share their engine, and archives that share their files, on real files.

use std::fs;
use std::path::PathBuf;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::layout::Split;
use super::*;

/// A module with a data section of this byte, and a script section.
fn script(engine: u8, source: &[u8]) -> (ContentId, Vec<u8>) {
    let files = [b"\x0corama.script runtime orama:source-map.js\0", source].concat();
    let mut module = b"\0asm\x01\0\0\0".to_vec();
    for (id, content) in [(11, &[engine; 1000][..]), (0, &files)] {
        let size = u16::try_from(content.len()).unwrap();
        module.extend([
            id,
            size.to_le_bytes()[0] | 0x80,
            (size << 1).to_le_bytes()[1],
        ]);
        module.extend(content);
    }
    (ContentId::of(&module), module)
}

fn open() -> (tempfile::TempDir, Arc<Files>) {
    let dir = tempfile::tempdir().unwrap();
    let store = BlobStore::open(dir.path(), &prometheus::Registry::new()).unwrap();
    (dir, store.files)
}

fn shared_parts(dir: &tempfile::TempDir) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir.path().join("shared")).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn a_shared_part_stays_as_long_as_a_blob_needs_it() {
    let (dir, files) = open();
    let scripts = [script(1, b"a"), script(1, b"longer"), script(2, b"a")];
    for (cid, bytes) in &scripts {
        assert!(files.put(*cid, bytes).unwrap());
        assert!(!files.put(*cid, bytes).unwrap());
        assert!(fs::metadata(files.path(*cid)).unwrap().len() < 200);
    }
    let (kept_cid, bytes) = &scripts[1];
    files
        .sweep(&HashSet::new(), Duration::from_secs(3600))
        .unwrap();
    assert_eq!(shared_parts(&dir).len(), 2);
    assert_eq!(files.sweep(&[*kept_cid].into(), Duration::ZERO).unwrap(), 2);
    assert_eq!(shared_parts(&dir).len(), 1);
    assert_eq!(files.get(*kept_cid).unwrap(), bytes);
    files.sweep(&HashSet::new(), Duration::ZERO).unwrap();
    assert!(shared_parts(&dir).is_empty());
}

#[test]
fn a_concurrent_sweep_keeps_the_shared_part_of_a_put() {
    let (_dir, files) = open();
    let scripts: Vec<_> = (0..30).map(|engine| script(engine, b"a")).collect();
    let keep = scripts.iter().map(|(cid, _)| *cid).collect();
    std::thread::scope(|scope| {
        let puts = scope.spawn(|| {
            for (cid, bytes) in &scripts {
                files.put(*cid, bytes).unwrap();
            }
        });
        while !puts.is_finished() {
            files.sweep(&keep, Duration::ZERO).unwrap();
        }
    });
    for (cid, bytes) in &scripts {
        assert_eq!(files.get(*cid).unwrap(), bytes);
    }
}

#[test]
fn storing_one_blob_repairs_the_shared_part_for_all_blobs() {
    let (dir, files) = open();
    let (a, a_bytes) = script(1, b"a");
    let (b, b_bytes) = script(1, b"b");
    files.put(a, &a_bytes).unwrap();
    files.put(b, &b_bytes).unwrap();
    let shared = shared_parts(&dir).remove(0);

    fs::write(&shared, "damaged").unwrap();
    assert!(matches!(files.get(a), Err(BlobError::Corrupt { .. })));
    assert!(matches!(
        files.verify_and_refresh(b),
        Err(BlobError::Missing(_))
    ));
    assert_eq!(files.size(b).unwrap(), None);
    files.put(b, &b_bytes).unwrap();
    assert_eq!(files.get(a).unwrap(), a_bytes);

    // The put of a new script also detects and repairs the damage.
    fs::write(&shared, "damaged").unwrap();
    let (c, c_bytes) = script(1, b"c");
    files.put(c, &c_bytes).unwrap();
    assert_eq!(files.get(a).unwrap(), a_bytes);
}

#[test]
fn a_blob_that_looks_like_a_split_file_is_read_as_it_is() {
    let (_dir, files) = open();
    let (cid, bytes) = script(1, b"a");
    files.put(cid, &bytes).unwrap();
    let lookalike = fs::read(files.path(cid)).unwrap();
    let cid = ContentId::of(&lookalike);
    files.put(cid, &lookalike).unwrap();
    assert_eq!(files.get(cid).unwrap(), lookalike);
}

/// An archive with one file of each size. Only the first depends on the version.
fn site(version: u8, sizes: &[usize]) -> (ContentId, Vec<u8>) {
    let content = |index: usize| vec![if index == 0 { version } else { index as u8 }; sizes[index]];
    let files = (0..sizes.len()).map(|index| (format!("{index}.bin"), content(index)));
    let archive = orama_proto::asset_archive::pack(&files.collect()).unwrap();
    (ContentId::of(&archive), archive)
}

#[test]
fn a_file_is_stored_once_and_removed_with_its_last_archive() {
    let (dir, files) = open();
    let [whole, first, second] = [0, 1, 2].map(|version| site(version, &[5_000; 250]));
    // Releases before 0.3.9 stored archives whole.
    let path = files.path(whole.0);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, &whole.1).unwrap();

    files.put(first.0, &first.1).unwrap();
    let count = shared_parts(&dir).len();
    files.put(second.0, &second.1).unwrap();
    assert_eq!(shared_parts(&dir).len(), count + 1);
    files
        .sweep(&[whole.0, second.0].into(), Duration::ZERO)
        .unwrap();
    assert_eq!(shared_parts(&dir).len(), count);
    assert_eq!(files.get(whole.0).unwrap(), whole.1);
    assert_eq!(files.get(second.0).unwrap(), second.1);
    files.sweep(&HashSet::new(), Duration::ZERO).unwrap();
    assert!(shared_parts(&dir).is_empty());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn split_blob_serves_ranges_and_its_corruption_keeps_the_shared_file(
        source in prop::collection::vec(any::<u8>(), 0..200),
        offset in 900..1300_usize,
        len in 0..400_usize,
        damaged in any::<prop::sample::Index>(),
    ) {
        let (dir, files) = open();
        let (cid, bytes) = script(1, &source);
        files.put(cid, &bytes).unwrap();
        let expected: Vec<u8> = bytes.iter().copied().skip(offset).take(len).collect();
        prop_assert_eq!(files.read_at(cid, offset as u64, len).unwrap(), (expected, bytes.len() as u64));

        let mut own_file = fs::read(files.path(cid)).unwrap();
        *damaged.get_mut(&mut own_file) ^= 1;
        fs::write(files.path(cid), own_file).unwrap();
        let is_detected = matches!(files.get(cid), Err(BlobError::Corrupt { .. } | BlobError::Missing(_)));
        prop_assert!(is_detected);
        prop_assert_eq!(shared_parts(&dir).len(), 1);
        files.put(cid, &bytes).unwrap();
        prop_assert_eq!(files.get(cid).unwrap(), bytes);
    }

    #[test]
    fn pieces_serve_ranges_and_a_put_repairs_any_damage(
        mut sizes in prop::collection::vec(0..9_000_usize, 0..8),
        offset in 0..80_000_usize,
        len in 0..30_000_usize,
        is_in_table: bool,
        is_truncated: bool,
        damaged in any::<prop::sample::Index>(),
    ) {
        let (dir, files) = open();
        sizes.push(33_000);
        let (cid, bytes) = site(1, &sizes);
        files.put(cid, &bytes).unwrap();
        let expected: Vec<u8> = bytes.iter().copied().skip(offset).take(len).collect();
        prop_assert_eq!(files.read_at(cid, offset as u64, len).unwrap(), (expected, bytes.len() as u64));

        let path = if is_in_table { files.path(cid) } else { damaged.get(&shared_parts(&dir)).clone() };
        let mut content = fs::read(&path).unwrap();
        if is_truncated {
            content.truncate(damaged.index(content.len()));
        } else {
            *damaged.get_mut(&mut content) ^= 1;
        }
        fs::write(path, content).unwrap();
        prop_assert!(files.get(cid).is_err());
        prop_assert_eq!(files.size(cid).unwrap(), None);
        files.put(cid, &bytes).unwrap();
        prop_assert_eq!(files.get(cid).unwrap(), bytes);
    }

    #[test]
    fn malformed_modules_are_split_without_loss_or_not_at_all(
        changes in prop::collection::vec((prop_oneof![8..11_usize, 1011..1016_usize], any::<u8>()), 0..3),
        cut in 0..60_usize,
    ) {
        let (_, mut bytes) = script(1, &[7; 30]);
        for (at, byte) in changes {
            bytes[at] = byte;
        }
        bytes.truncate(bytes.len() - cut);
        if let Some(split) = Split::new(ContentId::of(&bytes), &bytes) {
            prop_assert_eq!(split.shared.len() + split.own.len(), bytes.len() + 126);
        }
    }
}
