//! Tests of merging responses, and of listing unresponsive members.

use orama_proto::Timestamp;
use orama_proto::invocation::{InvocationRecord, LogLevel, LogLine};
use orama_proto::journal::JournalPage;
use orama_proto::limits::KIB;

use super::super::handle::estimated_size;
use super::super::pages::{MERGED_MAX_BYTES, PAGE_MAX_BYTES};
use super::super::sample::record;
use super::*;

fn large_record(id: &str) -> InvocationRecord {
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

/// A node's response. With `has_more`, the node has older records too.
fn response(ids: &[&str], has_more: bool) -> SearchPage {
    SearchPage {
        records: ids.iter().map(|id| record(id)).collect(),
        next: ids.last().filter(|_| has_more).map(|id| (*id).to_owned()),
        since: None,
    }
}

fn ids(records: &[InvocationRecord]) -> Vec<&str> {
    records.iter().map(|r| r.id.as_str()).collect()
}

#[tokio::test]
async fn waiting_for_a_permit_stops_at_the_deadline() {
    let semaphore = Semaphore::new(1);
    let soon = || Instant::now() + Duration::from_millis(10);
    let first = acquire_permit(&semaphore, soon()).await;
    assert!(first.is_some());
    assert!(acquire_permit(&semaphore, soon()).await.is_none());
    drop(first);
    assert!(acquire_permit(&semaphore, soon()).await.is_some());
}

#[test]
fn merge_sorts_newest_first_and_removes_duplicates() {
    let responses = || {
        vec![
            response(&["9", "4", "1"], false),
            response(&[], false),
            response(&["8", "4", "3"], false),
        ]
    };
    let all = merge(responses(), 9);
    assert_eq!(ids(&all.records), ["9", "8", "4", "3", "1"]);
    assert_eq!(all.next, None);
    let first = merge(responses(), 2);
    assert_eq!(ids(&first.records), ["9", "8"]);
    assert_eq!(first.next.as_deref(), Some("8"));
    assert_eq!(merge(Vec::new(), 5), SearchPage::default());
}

#[test]
fn merging_truncated_responses_leaves_no_gap() {
    let responses = vec![
        response(&["9", "6"], true),
        response(&["8", "5", "2"], false),
        response(&["7", "3"], true),
    ];
    // The first node has more records below 6, so the other nodes' records below 6 are left out.
    let merged = merge(responses, 9);
    assert_eq!(ids(&merged.records), ["9", "8", "7", "6"]);
    assert_eq!(merged.next.as_deref(), Some("6"));
    // A node that found nothing may have searched only part of its journal.
    let empty_page = SearchPage {
        next: Some("5".into()),
        ..SearchPage::default()
    };
    let merged = merge(vec![response(&["9", "4"], false), empty_page], 9);
    assert_eq!(
        (ids(&merged.records), merged.next.as_deref()),
        (vec!["9"], Some("5"))
    );
}

#[test]
fn large_response_is_trimmed_to_a_frame_and_has_a_cursor() {
    let search_page = |records: Vec<InvocationRecord>| SearchPage {
        records,
        ..SearchPage::default()
    };
    let many = (0..100)
        .map(|i| large_record(&format!("{:03}", 999 - i)))
        .collect();
    let trimmed = trim(search_page(many));
    let count = trimmed.records.len();
    assert!((41..50).contains(&count) && trimmed.records[0].id == "999");
    assert_eq!(trimmed.next.as_ref(), Some(&trimmed.records[count - 1].id));
    let bytes = write(&trimmed).unwrap();
    assert!(bytes.len() <= PAGE_MAX_BYTES && bytes.len() < Lane::Calls.frame_max());
    assert_eq!(read(Ok(bytes.into())).unwrap(), trimmed);
    assert_eq!(trim(search_page(vec![large_record("1")])).next, None);
    // The merged response has a size limit too.
    let responses = (0..3)
        .map(|node| {
            let ids = (0..40).map(|i| format!("{i:02}{node}"));
            search_page(ids.rev().map(|id| large_record(&id)).collect())
        })
        .collect();
    let merged = merge(responses, LOGS_MAX).records;
    assert!(merged.iter().map(estimated_size).sum::<usize>() <= MERGED_MAX_BYTES);
    assert_eq!(merged[0].id, "392");
}

#[test]
fn records_of_an_unknown_version_are_skipped() {
    let records = ["2", "1"].map(|id| record(id).encode().unwrap());
    let mut page = JournalPage {
        records: records.map(Into::into).into(),
        next: None,
        since: None,
    };
    page.records[0][0] = u8::MAX;
    let bytes = record::encode(JOURNAL_VERSION, &page).unwrap();
    let response = read(Ok(bytes.into())).unwrap();
    assert_eq!(ids(&response.records), ["1"]);
    for garbage in [&b"\x01\xff\xff"[..], b"\x02\xff", b"\x03", b""] {
        let garbage = read(Ok(Bytes::from_static(garbage)));
        assert!(matches!(garbage, Err(CallError::Declined { .. })));
    }
}

#[tokio::test]
async fn unresponsive_members_are_listed() {
    let members = [
        (1, "one"),
        (2, "two"),
        (3, "three"),
        (4, "four"),
        (5, "five"),
    ]
    .map(|(id, name)| (NodeId(id), name.to_owned()));
    let (responses, silent) = gather(members.into(), |node| async move {
        match node.0 {
            1 => Ok(response(&["1"], false)),
            2 => Err(CallError::NotSent(node)),
            3 => Err(CallError::Deadline(node)),
            4 => Err(CallError::Declined {
                node,
                why: "its journal cannot be read".into(),
            }),
            _ => {
                // This member responds last.
                tokio::task::yield_now().await;
                Ok(response(&["2"], false))
            }
        }
    })
    .await;
    assert_eq!(silent, ["four", "three", "two"]);
    assert_eq!(ids(&merge(responses, 9).records), ["2", "1"]);
}
