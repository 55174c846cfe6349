//! Corruption tests: every change to the log's files is either detected or harmless.

use super::*;
use crate::log::engine::Op;
use crate::log::frame::SECTOR;
use crate::log::record;

const GROUPS: [GroupId; 2] = [GroupId(1), GroupId(2)];

type Contents = Vec<(BTreeMap<u64, RaftEntry>, Option<Position>, Option<RaftVote>)>;

fn contents(engine: &Engine) -> Result<Contents, StorageFault> {
    let mut out = Vec::new();
    for group in GROUPS {
        let tail = engine.tail(group)?;
        let mut entries = BTreeMap::new();
        engine.visit(group, 0, u64::MAX, |entry, _| {
            entries.insert(entry.log_id.index, entry);
            true
        })?;
        out.push((entries, tail.purged, tail.vote.map(Into::into)));
    }
    Ok(out)
}

fn append_op(group: GroupId, entries: &[RaftEntry]) -> Op {
    let mut records = Vec::new();
    for entry in entries {
        record::put_entry(&mut records, group, entry).unwrap();
    }
    Op::Append {
        group,
        first: entries[0].log_id.index,
        records,
    }
}

/// Several segments with all kinds of records, and the offset where the last frame begins.
fn sample_log() -> (Backend, Engine, Appender, usize) {
    let backend = Backend::default();
    let (engine, mut appender) = engine(&backend, SMALL).unwrap();
    let mut vote = RaftVote::new(3, 1);
    vote.committed = true;
    for round in 0..6 {
        let a = GROUPS[0];
        let b = GROUPS[1];
        let ops = [
            append_op(a, &[entry(1, 2 * round, 300), entry(1, 2 * round + 1, 900)]),
            append_op(b, &[entry(2, round, 40)]),
            Op::Committed {
                group: a,
                at: position(1, round),
            },
        ];
        appender.commit(&ops).unwrap();
        let vote = (&vote).into();
        appender.commit(&[Op::Vote { group: b, vote }]).unwrap();
    }
    let more = [
        Op::Truncate {
            group: GROUPS[1],
            from: 4,
        },
        Op::Purge {
            group: GROUPS[0],
            upto: position(1, 4),
        },
    ];
    appender.commit(&more).unwrap();
    // The last frame's payload contains all-zero sectors.
    let mut zeros = entry(1, 12, 1200);
    zeros.payload = EntryPayload::Normal(Command(vec![0; 1200]));
    let last = [zeros, entry(1, 13, 1000)];
    let newest = *backend.0.lock().cached.keys().next_back().unwrap();
    let before = end_of(&backend.synced()[&newest]);
    appender.commit(&[append_op(GROUPS[0], &last)]).unwrap();
    let after = *backend.0.lock().cached.keys().next_back().unwrap();
    let last_frame_offset = if newest == after { before } else { SECTOR };
    (backend, engine, appender, last_frame_offset)
}

fn end_of(file: &[u8]) -> usize {
    let used = file.chunks(SECTOR).rposition(|s| s.iter().any(|b| *b != 0));
    used.map_or(0, |nth| (nth + 1) * SECTOR)
}

#[test]
fn every_flipped_byte_is_detected_or_harmless() {
    let (backend, first, mut appender, _) = sample_log();
    let expected = contents(&first).unwrap();
    let crash_image = backend.synced();
    appender.close(true).unwrap();
    assert!(crash_image.len() >= 2, "one segment is not enough");
    let newest = *crash_image.keys().next_back().unwrap();
    for (image, closed) in [(crash_image, false), (backend.synced(), true)] {
        let mut harmless = 0;
        for (&number, good) in &image {
            let end = end_of(good);
            for at in 0..good.len() {
                let mut bad = image.clone();
                bad.get_mut(&number).unwrap()[at] ^= 1 << (at % 8);
                match engine(&Backend::from_image(bad), SMALL) {
                    Err(e) => assert!(e.to_string().contains("damaged"), "{e}"),
                    Ok((reopened, _)) => {
                        let case = format!("closed {closed}: byte {at} of segment {number}");
                        assert!(at >= end && number == newest && !closed, "{case}");
                        assert_eq!(contents(&reopened).unwrap(), expected, "{case}");
                        harmless += 1;
                    }
                }
            }
        }
        assert_eq!(
            harmless > 0,
            !closed,
            "never written sectors may hold anything"
        );
    }
}

#[test]
fn only_the_last_frame_may_be_torn_and_only_by_whole_sectors() {
    let (backend, _, mut appender, last_frame_offset) = sample_log();
    let crash_image = backend.synced();
    appender.close(true).unwrap();
    let closed = backend.synced();
    let newest = *crash_image.keys().next_back().unwrap();
    let end = end_of(&crash_image[&newest]);
    let sectors = (end - last_frame_offset) / SECTOR;
    assert!(sectors >= 4);
    let (all, _) = engine(&Backend::from_image(crash_image.clone()), SMALL).unwrap();
    let all = contents(&all).unwrap();
    let mut without_last_frame = all.clone();
    without_last_frame[0].0.retain(|i, _| *i < 12);
    for lost_sectors in 1..(1u32 << sectors) {
        let tear = |image: &Image| {
            let mut image = image.clone();
            let file = image.get_mut(&newest).unwrap();
            for sector in (0..sectors).filter(|s| lost_sectors >> s & 1 == 1) {
                file[last_frame_offset + sector * SECTOR
                    ..last_frame_offset + (sector + 1) * SECTOR]
                    .fill(0);
            }
            (*file != crash_image[&newest] || image == closed).then_some(image)
        };
        // Losing an all-zero sector changes nothing.
        let Some(torn) = tear(&crash_image) else {
            continue;
        };
        let torn = Backend::from_image(torn);
        let (reopened, mut appender) = engine(&torn, SMALL).unwrap();
        assert_eq!(
            contents(&reopened).unwrap(),
            without_last_frame,
            "lost {lost_sectors:b}"
        );
        // The torn frame is erased, and the next frame takes its offset.
        assert_eq!(end_of(&torn.synced()[&newest]), last_frame_offset);
        let next = append_op(GROUPS[0], &[entry(7, 12, 3)]);
        appender.commit(&[next]).unwrap();
        let (reopened, _) = engine(&Backend::from_image(torn.synced()), SMALL).unwrap();
        let reopened = contents(&reopened).unwrap();
        assert_eq!(reopened[0].0[&12], entry(7, 12, 3));
        // After a clean close, the same missing sectors are corruption.
        if let Some(torn) = tear(&closed).filter(|t| *t != closed) {
            let error = engine(&Backend::from_image(torn), SMALL)
                .err()
                .unwrap_or_else(|| panic!("lost {lost_sectors:b}"));
            assert!(error.to_string().contains("damaged"), "{error}");
        }
    }
    // An earlier frame cannot be torn, because another frame follows it.
    for at in (SECTOR..last_frame_offset).step_by(SECTOR) {
        let mut bad = crash_image.clone();
        bad.get_mut(&newest).unwrap()[at..at + SECTOR].fill(0);
        if bad != crash_image {
            assert!(
                engine(&Backend::from_image(bad), SMALL).is_err(),
                "sector at {at}"
            );
        }
    }
}

#[test]
fn error_names_a_missing_truncated_or_swapped_segment() {
    let (backend, ..) = sample_log();
    let good = backend.synced();
    let numbers: Vec<_> = good.keys().copied().collect();
    let assert_rejected = |image: Image, case: &str| {
        let error = engine(&Backend::from_image(image), SMALL)
            .err()
            .unwrap_or_else(|| panic!("{case}"))
            .to_string();
        assert!(
            error.contains(".log") && error.contains("damaged"),
            "{case}: {error}"
        );
    };
    for &number in &numbers {
        let mut image = good.clone();
        image.remove(&number);
        assert_rejected(image, &format!("without segment {number}"));
        for keep in [
            0,
            100,
            SECTOR,
            good[&number].len() / 3,
            good[&number].len() - SECTOR,
        ] {
            let mut image = good.clone();
            image.get_mut(&number).unwrap().truncate(keep);
            assert_rejected(image, &format!("segment {number} cut to {keep}"));
        }
        let mut image = good.clone();
        let other = good[&numbers[usize::from(number == numbers[0])]].clone();
        image.insert(number, other);
        assert_rejected(image, &format!("another one in place of {number}"));
    }
    // A segment of another log with the same number.
    let (other_log, ..) = sample_log();
    let mut image = good.clone();
    image.insert(numbers[0], other_log.synced()[&numbers[0]].clone());
    assert_rejected(image, "a segment of another log");
}

#[tokio::test]
async fn corruption_after_opening_is_detected_on_read() {
    let backend = Backend::default();
    let (engine, mut appender) = engine(&backend, SMALL).unwrap();
    let entries: Vec<_> = (0..4).map(|i| entry(1, i, 100)).collect();
    appender.commit(&[append_op(GROUPS[0], &entries)]).unwrap();
    let location = engine.index.lock().groups[&GROUPS[0]].entry(2).unwrap();
    backend.0.lock().cached.get_mut(&1).unwrap()[location.offset as usize + 60] ^= 4;
    let error = engine.visit(GROUPS[0], 0, 9, |_, _| true).unwrap_err();
    assert!(error.to_string().contains("entry 2"), "{error}");
    engine.visit(GROUPS[0], 0, 2, |_, _| true).unwrap();
}
