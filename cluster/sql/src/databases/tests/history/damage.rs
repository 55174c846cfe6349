//! A damaged database keeps its history.

use super::super::checked_copies::zero_middle_page;
use super::super::damage::live_files;
use super::*;

#[test]
fn a_damaged_base_is_dropped_and_the_history_survives_the_rebuild() {
    let mut fixture = Fixture::new(HistoryOptions::default());
    fixture.clock -= 10 * HOUR;
    let fill = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c LIMIT 500) \
        INSERT INTO t SELECT n, hex(randomblob(50)) FROM c";
    let filled_at = fixture.write(&[CREATE, fill]);
    let contents = fixture.now();
    fixture.restart(HistoryOptions::default());
    zero_middle_page(&live_files(&fixture.dir)[0]);
    fixture.clock += 7 * HOUR;
    let last = fixture.write(&["CREATE TABLE later (n)"]);
    let histories = fixture.databases.histories();
    histories.maintain(Timestamp::now());
    assert!(fixture.databases.is_damaged(&fixture.id));
    histories.maintain(Timestamp(last.0 + 100 * HOUR));
    assert_eq!(fixture.files(".base").len(), 1);
    assert_eq!(fixture.at(after(last)).unwrap(), contents);

    let intact = fixture.root.path().join("past.db");
    fixture
        .databases
        .replace(&fixture.id, Some(&intact))
        .unwrap();
    assert!(!fixture.databases.is_damaged(&fixture.id));
    fixture.write(&["DELETE FROM t"]);
    assert_eq!(fixture.at(after(filled_at)).unwrap(), contents);
}

#[test]
fn the_history_survives_a_rebuild_after_a_fence() {
    let mut fixture = Fixture::new(HistoryOptions::default());
    let created_at = fixture.write(&[CREATE]);
    let contents = fixture.now();
    let last = fixture.write(&["CREATE TABLE later (n)"]);
    fixture.at(after(last)).unwrap();
    let intact = fixture.root.path().join("past.db");
    fixture
        .databases
        .fence(&fixture.id, "a read found damage")
        .unwrap();
    fixture
        .databases
        .replace(&fixture.id, Some(&intact))
        .unwrap();
    fixture.write(&["DROP TABLE t"]);
    assert_eq!(fixture.at(after(created_at)).unwrap(), contents);
}
