use super::Fate::{Aborted, Committed, Unknown};
use super::*;

/// In `steps`, `1+a` appends `a` to list 1, and `1=ab` reads the elements `a` and `b` from it.
fn at(start: u64, end: u64, fate: Fate, steps: &str) -> Transaction {
    let parse = |step: &str| {
        let key = step[..1].parse().unwrap();
        match &step[1..2] {
            "+" => Step::Append(key, step[2..].to_owned()),
            _ => Step::Read(key, step[2..].chars().map(String::from).collect()),
        }
    };
    Transaction {
        name: format!("{fate:?}"),
        steps: steps.split(' ').map(parse).collect(),
        fate,
        start,
        end,
    }
}

/// Committed transactions that all overlap in time.
fn concurrent(transactions: &[&str]) -> Vec<Transaction> {
    let all = transactions.iter().map(|steps| at(0, 9, Committed, steps));
    all.collect()
}

/// Transactions of which each ends before the next begins.
fn sequential(transactions: &[(Fate, &str)]) -> Vec<Transaction> {
    let starts = (0..).step_by(2);
    let all = transactions.iter().zip(starts);
    all.map(|((fate, steps), start)| at(start, start + 1, *fate, steps))
        .collect()
}

#[track_caller]
fn expect_cycle(history: &[Transaction], expected: &[&str]) {
    let found = check(history).join("\n");
    let dependencies: Vec<&str> = found
        .lines()
        .filter_map(|line| line.strip_prefix("    precedes by "))
        .collect();
    assert_eq!(dependencies, expected, "{found}");
}

#[test]
fn possible_histories_are_accepted() {
    let histories = [
        Vec::new(),
        concurrent(&["1=a 2=b", "1= 1+a 1=a 2+b", "1= 2="]),
        concurrent(&["1+a 1+b", "1+c", "1=cab"]),
        // Nobody has read these appends.
        concurrent(&["1= 1+a", "1+b", "1="]),
        // An aborted transaction sees its own appends, and nobody else does.
        sequential(&[
            (Committed, "1+a"),
            (Aborted, "1+b 1=ab"),
            (Committed, "1+c 1=ac"),
        ]),
        // Write skew, of which one side was rejected.
        vec![at(0, 9, Committed, "1= 2+a"), at(0, 9, Aborted, "2= 1+b")],
        // An unknown commit appears late, or never.
        sequential(&[(Unknown, "1+a"), (Committed, "1="), (Committed, "1=a")]),
        sequential(&[(Unknown, "1+a 1=a"), (Committed, "1+b"), (Committed, "1=b")]),
    ];
    for history in histories {
        assert_eq!(check(&history), Vec::<String>::new(), "{history:?}");
    }
}

#[test]
fn anomalies_of_isolation_are_cycles() {
    let dirty_write = concurrent(&["1+a 2+b", "1+c 2+d", "1=ac", "2=db"]);
    expect_cycle(&dirty_write, &["ww(1)", "ww(2)"]);
    let circular_reads = concurrent(&["1+a 2=b", "2+b 1=a"]);
    expect_cycle(&circular_reads, &["wr(1)", "wr(2)"]);
    let intermediate_read = concurrent(&["1+a 1+b", "1=a"]);
    expect_cycle(&intermediate_read, &["wr(1)", "rw(1)"]);
    let lost_update = concurrent(&["1= 1+a", "1= 1+b", "1=ab"]);
    expect_cycle(&lost_update, &["ww(1)", "rw(1)"]);
    let write_skew = concurrent(&["1= 2+a", "2= 1+b"]);
    expect_cycle(&write_skew, &["rw(1)", "rw(2)"]);
    let long_fork = concurrent(&["1+a", "2+b", "1=a 2=", "1= 2=b"]);
    expect_cycle(&long_fork, &["wr(1)", "rw(2)", "wr(2)", "rw(1)"]);
}

#[test]
fn every_transaction_must_read_a_consistent_and_recent_state() {
    for fate in [Committed, Aborted, Unknown] {
        let read_skew = [at(0, 9, Committed, "1+a 2+b"), at(0, 9, fate, "1= 2=b 3+c")];
        expect_cycle(&read_skew, &["wr(2)", "rw(1)"]);
        let stale = sequential(&[(Committed, "1+a"), (Committed, "2+b"), (fate, "1=")]);
        expect_cycle(&stale, &["time", "rw(1)"]);
        let too_early = sequential(&[(fate, "1=a"), (Committed, "1+a")]);
        expect_cycle(&too_early, &["time", "wr(1)"]);
    }
}

#[test]
fn commits_are_whole_final_and_in_the_order_of_time() {
    let reordered = sequential(&[(Committed, "1+a"), (Committed, "1+b"), (Committed, "1=ba")]);
    expect_cycle(&reordered, &["time", "ww(1)"]);
    let half = sequential(&[(Unknown, "1+a 2+b"), (Committed, "1=a 2=")]);
    expect_cycle(&half, &["wr(1)", "rw(2)"]);
    let undone = sequential(&[(Unknown, "1+a"), (Committed, "1=a"), (Committed, "1=")]);
    expect_cycle(&undone, &["wr(1)", "time", "rw(1)"]);
}

#[test]
fn impossible_lists_are_found() {
    let histories = [
        ("never appended", concurrent(&["1=a"])),
        ("aborted", sequential(&[(Aborted, "1+a"), (Aborted, "1=a")])),
        (
            "twice",
            sequential(&[(Unknown, "1+a"), (Committed, "1=aa")]),
        ),
        ("out of order", concurrent(&["1+a 1+b", "1=ba"])),
        ("diverge", concurrent(&["1+a", "1+b", "1=a", "1=b"])),
        ("own appends", concurrent(&["1+a 1="])),
        ("own future", concurrent(&["1=a 1+a"])),
    ];
    for (words, history) in histories {
        let found = check(&history).join("\n");
        assert!(found.contains(words), "{words}: {found}");
    }
}
