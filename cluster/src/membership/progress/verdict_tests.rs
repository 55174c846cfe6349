use std::ops::Range;

use proptest::prelude::*;

use super::*;

const TICK: Duration = Duration::from_millis(100);
/// Members exchange reports every five ticks.
const EXCHANGE: u32 = 5;

/// Each member's disk hangs during its range of ticks. Returns the ticks in which each was impaired.
fn impaired_ticks(hangs: &[Range<u32>], silent: usize) -> Vec<Vec<u32>> {
    let start = Instant::now();
    let mut judges = Vec::from_iter(hangs.iter().map(|_| Judge::default()));
    let mut reports = vec![Some(ProgressReport::default()); hangs.len()];
    reports.extend(vec![None; silent]);
    let mut exchanged = reports.clone();
    let mut impaired = vec![Vec::new(); hangs.len()];
    for tick in 0..1_000 {
        if tick % EXCHANGE == 0 {
            exchanged.clone_from(&reports);
        }
        for (node, hang) in hangs.iter().enumerate() {
            let delay = hang.contains(&tick).then(|| Delay {
                time: TICK * (tick - hang.start),
                cause: Cause::DiskHung,
            });
            let report =
                judges[node].judge(start + TICK * tick, delay, SyncTimes::default(), &exchanged);
            impaired[node].extend(report.is_impaired.then_some(tick));
            reports[node] = Some(report);
        }
    }
    impaired
}

#[test]
fn one_member_is_impaired_after_three_seconds_and_returns_ten_after_its_fault() {
    let impaired = impaired_ticks(&[0..200, 310..400, 0..20], 0);
    // The third member's delay of two seconds raises the limit, until it is forgotten.
    assert_eq!(impaired[0], Vec::from_iter(77..299));
    assert_eq!(impaired[1], Vec::from_iter(341..499));
    assert!(impaired[2].is_empty());
}

#[test]
fn nobody_is_impaired_without_a_healthy_quorum() {
    assert!(impaired_ticks(&[0..500, 0..0], 1)[0].is_empty());
    assert!(impaired_ticks(&[0..500, 0..0], 0)[0].is_empty());
    let impaired = impaired_ticks(&[0..900, 400..900, 0..0], 0);
    assert!(impaired[0].last() < Some(&500) && impaired[1].is_empty());
}

#[test]
fn a_steadily_slow_disk_counts_only_beside_faster_ones() {
    let cause = |own_ms, others_ms| {
        let own = Duration::from_millis(own_ms);
        let members = [own_ms, others_ms, others_ms].map(|ms| {
            Some(ProgressReport {
                sync_time: Duration::from_millis(ms),
                ..ProgressReport::default()
            })
        });
        let syncs = SyncTimes {
            median: own,
            high: own,
        };
        Judge::default()
            .judge(Instant::now(), None, syncs, &members)
            .cause
    };
    assert_eq!(cause(300, 5), Some(Cause::DiskSlow));
    assert_eq!(cause(200, 5), None);
    assert_eq!(cause(900, 300), None);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// Probes notice the start and the end of a fault up to a second apart.
    #[test]
    fn a_shared_fault_sheds_nobody(length in 20..600u32, lags in prop::collection::vec((0..10u32, 0..10u32), 1..6)) {
        let hangs = Vec::from_iter(lags.iter().map(|(first, last)| *first..length + last));
        prop_assert!(impaired_ticks(&hangs, 0).iter().all(Vec::is_empty));
    }
}
