//! Backpressure, and lists that need several steps.

use bytes::Bytes;
use orama_proto::limits::KIB;

use super::super::list::Listing;
use super::super::overlay::Overlay;
use super::super::turns::Turns;

fn key(number: u32) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

fn value(size: usize) -> Option<Bytes> {
    Some(vec![1; size].into())
}

fn everything(reverse: bool) -> Listing {
    Listing {
        start: Bytes::new(),
        end: None,
        reverse,
        limit: usize::MAX,
    }
}

#[test]
fn turn_waits_only_while_it_would_merge_into_a_large_commit() {
    let mut turns = Turns::new(Overlay::new(None));
    turns.overlay.write_key(key(1), value(600 * KIB));
    assert!(!turns.has_backpressure());
    turns.seal();
    assert!(!turns.has_backpressure(), "a turn that only reads");
    turns.overlay.write_key(key(2), value(1));
    assert!(turns.has_backpressure());
    turns.start_round().unwrap();
    assert!(!turns.has_backpressure());
}

#[test]
fn list_moves_past_a_long_range_of_deleted_keys() {
    for (reverse, kept) in [(false, 2500), (true, 0)] {
        let mut overlay = Overlay::new(None);
        for number in 0..=2500 {
            overlay.write_key(key(number), None);
        }
        overlay.write_key(key(kept), value(1));
        let mut listing = everything(reverse);
        let mut step = || listing.merge(overlay.runs(&listing));
        assert!(step().is_none());
        assert!(step().is_none());
        let batch = step().unwrap();
        assert_eq!(batch.entries.len(), 1);
        assert_eq!(batch.entries[0].0, key(kept));
        assert!(!batch.has_more);
    }
}

#[test]
fn batch_ends_after_a_mebibyte() {
    let mut overlay = Overlay::new(None);
    for number in 0..3 {
        overlay.write_key(key(number), value(600 * KIB));
    }
    let mut listing = everything(false);
    let batch = listing.merge(overlay.runs(&listing)).unwrap();
    assert_eq!(batch.entries.len(), 2);
    assert!(batch.has_more);
}
