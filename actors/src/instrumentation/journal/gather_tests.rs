//! Merging answers, and naming the members that gave none.

use orama_proto::Timestamp;
use orama_proto::gather::GATHER_MAX_BYTES;
use orama_proto::invocation::{InvocationRecord, LogLevel, LogLine, RECORD_VERSION};
use orama_proto::journal::JournalPage;
use orama_proto::limits::KIB;

use super::super::handle::weight;
use super::super::pages::MERGED_MAX_BYTES;
use super::super::sample::record;
use super::*;

fn heavy(id: &str) -> InvocationRecord {
    let line = LogLine {
        level: LogLevel::Info,
        message: "x".repeat(16 * KIB),
        timestamp: Timestamp(0),
        is_from_platform: false,
    };
    InvocationRecord {
        wasm_logs: vec![line; 16],
        ..record(id)
    }
}

/// The answer of a node, which may have more than that.
fn answer(ids: &[&str], is_more: bool) -> Found {
    Found {
        records: ids.iter().map(|id| record(id)).collect(),
        next: ids.last().filter(|_| is_more).map(|id| (*id).to_owned()),
        since: None,
    }
}

fn ids(records: &[InvocationRecord]) -> Vec<&str> {
    records.iter().map(|r| r.id.as_str()).collect()
}

#[tokio::test]
async fn nobody_waits_for_a_turn_beyond_its_deadline() {
    let places = Semaphore::new(1);
    let soon = || Instant::now() + Duration::from_millis(10);
    let first = acquire_permit(&places, soon()).await;
    assert!(first.is_some());
    assert!(acquire_permit(&places, soon()).await.is_none());
    drop(first);
    assert!(acquire_permit(&places, soon()).await.is_some());
}

#[test]
fn the_newest_of_all_come_first_and_each_once() {
    let answers = || {
        vec![
            answer(&["9", "4", "1"], false),
            answer(&[], false),
            answer(&["8", "4", "3"], false),
        ]
    };
    let all = merge(answers(), 9);
    assert_eq!(ids(&all.records), ["9", "8", "4", "3", "1"]);
    assert_eq!(all.next, None);
    let first = merge(answers(), 2);
    assert_eq!(ids(&first.records), ["9", "8"]);
    assert_eq!(first.next.as_deref(), Some("8"));
    assert_eq!(merge(Vec::new(), 5), Found::default());
}

#[test]
fn a_cut_answer_leaves_no_hole() {
    let answers = vec![
        answer(&["9", "6"], true),
        answer(&["8", "5", "2"], false),
        answer(&["7", "3"], true),
    ];
    // Between 6 and 3 the first node had more: what the others have there is left out.
    let merged = merge(answers, 9);
    assert_eq!(ids(&merged.records), ["9", "8", "7", "6"]);
    assert_eq!(merged.next.as_deref(), Some("6"));
    // A node that found nothing may have searched a part only.
    let nothing = Found {
        next: Some("5".into()),
        ..Found::default()
    };
    let merged = merge(vec![answer(&["9", "4"], false), nothing], 9);
    assert_eq!(
        (ids(&merged.records), merged.next.as_deref()),
        (vec!["9"], Some("5"))
    );
}

#[test]
fn an_answer_fits_a_frame_and_says_where_it_ends() {
    let found = |records: Vec<InvocationRecord>| Found {
        records,
        ..Found::default()
    };
    let many = (0..100)
        .map(|i| heavy(&format!("{:03}", 999 - i)))
        .collect();
    let trimmed = trim(found(many));
    let count = trimmed.records.len();
    assert!((41..50).contains(&count) && trimmed.records[0].id == "999");
    assert_eq!(trimmed.next.as_ref(), Some(&trimmed.records[count - 1].id));
    let bytes = write(&trimmed).unwrap();
    assert!(bytes.len() <= GATHER_MAX_BYTES && bytes.len() < Lane::Calls.frame_max());
    assert_eq!(read(Ok(bytes.into()), LOGS_MAX).unwrap(), trimmed);
    assert_eq!(trim(found(vec![heavy("1")])).next, None);
    // The most there can be of gathered answers.
    let answers = (0..3)
        .map(|node| {
            let ids = (0..40).map(|i| format!("{i:02}{node}"));
            found(ids.rev().map(|id| heavy(&id)).collect())
        })
        .collect();
    let merged = merge(answers, LOGS_MAX).records;
    assert!(merged.iter().map(weight).sum::<usize>() <= MERGED_MAX_BYTES);
    assert_eq!(merged[0].id, "392");
}

#[test]
fn an_older_node_does_not_say_where_its_answer_ends() {
    let found = answer(&["3", "2", "1"], true);
    let bytes = Bytes::from(write_older(&found, 3).unwrap());
    assert_eq!(read(Ok(bytes.clone()), 3).unwrap(), found);
    assert_eq!(read(Ok(bytes), 9).unwrap().next, None);
    let cut = Bytes::from(write_older(&found, 9).unwrap());
    assert_eq!(read(Ok(cut), 9).unwrap(), found);
}

#[test]
fn what_another_version_wrote_is_passed_over() {
    let records = ["2", "1"].map(|id| record::encode(RECORD_VERSION, &record(id)).unwrap());
    let mut page = JournalPage {
        records: records.map(Into::into).into(),
        next: None,
        since: None,
    };
    page.records[0][0] = RECORD_VERSION + 1;
    let bytes = record::encode(JOURNAL_VERSION, &page).unwrap();
    let answer = read(Ok(bytes.into()), 9).unwrap();
    assert_eq!(ids(&answer.records), ["1"]);
    for garbage in [&b"\x01\xff\xff"[..], b"\x02\xff", b"\x03", b""] {
        let garbage = read(Ok(Bytes::from_static(garbage)), 9);
        assert!(matches!(garbage, Err(CallError::Declined { .. })));
    }
}

#[tokio::test]
async fn members_that_do_not_answer_are_named() {
    let members = [
        (1, "one"),
        (2, "two"),
        (3, "three"),
        (4, "four"),
        (5, "five"),
    ];
    let members = members.map(|(id, name)| (NodeId(id), name.to_owned()));
    let (answers, silent) = gather(members.into(), |node| async move {
        match node.0 {
            1 => Ok(answer(&["1"], false)),
            2 => Err(CallError::NotSent(node)),
            3 => Err(CallError::Deadline(node)),
            4 => Err(CallError::Declined {
                node,
                why: "its journal cannot be read".into(),
            }),
            _ => {
                // After all the others.
                tokio::task::yield_now().await;
                Ok(answer(&["2"], false))
            }
        }
    })
    .await;
    assert_eq!(silent, ["four", "three", "two"]);
    assert_eq!(ids(&merge(answers, 9).records), ["2", "1"]);
}
