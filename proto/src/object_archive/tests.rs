use std::collections::BTreeMap;
use std::io::Cursor;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use super::*;

const PAGES: u8 = 6;
const MANIFEST: Manifest = Manifest {
    format: FORMAT,
    name: None,
    alarm: Some(5),
};

fn header() -> Vec<u8> {
    let mut page = b"SQLite format 3\0\x04\0\x01\x01".to_vec();
    page.resize(PAGE_BYTES, 0);
    page[31] = PAGES;
    page
}

fn archive(pages: &BTreeMap<u32, Vec<u8>>, keys: &BTreeMap<Vec<u8>, Vec<u8>>) -> Vec<u8> {
    let mut writer = ArchiveWriter::begin(Cursor::new(Vec::new()), &MANIFEST).unwrap();
    writer
        .database(PAGES.into(), pages.clone().into_iter().map(Ok))
        .unwrap();
    let parts = keys
        .iter()
        .flat_map(|(key, value)| value.chunks(3).map(|part| Ok((key.clone(), part.to_vec()))));
    writer.finish(parts).unwrap().into_inner()
}

fn items(mut archive: &[u8]) -> Result<Vec<Item>, ArchiveError> {
    let mut items = Vec::new();
    let mut keep = |item| {
        items.push(item);
        Ok(())
    };
    assert_eq!(read(&mut archive, &mut keep)?, MANIFEST);
    Ok(items)
}

fn value() -> impl Strategy<Value = Vec<u8>> {
    let json = r#"\x00 ?(null|1\.0|1e400|"\\ud800"|\{"b":1,\n?"a":\[\]\})\r?"#;
    prop_oneof![vec(any::<u8>(), 1..9), json.prop_map(String::into_bytes)]
}

proptest! {
    #[test]
    fn an_archive_returns_all_its_bytes_or_an_error(
        fills in btree_map(1..u32::from(PAGES), 1..=u8::MAX, 0..4),
        keys in btree_map(vec(any::<u8>(), 0..3), value(), 0..40),
        cut in any::<prop::sample::Index>(),
    ) {
        let mut pages = BTreeMap::from([(0, header())]);
        pages.extend(fills.into_iter().map(|(number, fill)| (number, vec![fill; PAGE_BYTES])));
        let archive = archive(&pages, &keys);
        let pages = pages.into_iter().map(|(number, page)| Item::Page { number, page });
        let expected = Vec::from_iter(pages.chain(keys.into_iter().map(|(key, value)| Item::Key { key, value })));
        prop_assert_eq!(&items(&archive).unwrap(), &expected);
        let cut = cut.index(archive.len());
        for length in [cut, cut / 512 * 512] {
            if let Ok(found) = items(&archive[..length]) {
                prop_assert_eq!(&found, &expected);
            }
        }
    }
}

#[test]
fn a_database_that_an_object_cannot_open_is_rejected() {
    for (offset, byte, words) in [
        (0, 0, "not a whole"),
        (16, 16, "page_size"),
        (18, 2, "journal_mode"),
        (31, 9, "not a whole"),
        (55, 3, "auto_vacuum"),
        (59, 2, "UTF-8"),
    ] {
        let mut page = header();
        page[offset] = byte;
        let error = items(&archive(&[(0, page)].into(), &BTreeMap::new())).unwrap_err();
        assert!(error.to_string().contains(words), "{offset}: {error}");
    }
}
