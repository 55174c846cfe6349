//! The old pages of a scrubbed database leave its file and its write-ahead log.

use super::*;

const MARKER: &str = "zqdeletedword";

fn has_marker(dir: &Path) -> bool {
    let files = files_ending(&layout::live(dir), "").into_iter();
    let mut contents = files.map(|file| std::fs::read(file).unwrap());
    contents.any(|bytes| String::from_utf8_lossy(&bytes).contains(MARKER))
}

#[test]
fn old_pages_are_erased_after_a_kill_and_without_waiting_for_other_databases() {
    let (dir, killed) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let databases = open(dir.path());
    let (busy, shop) = (id("busy"), id("shop"));
    write_ok(&databases, &busy, 1, &["CREATE TABLE t(a)"]);
    let insert = format!("INSERT INTO t VALUES ('{MARKER}')");
    write_ok(&databases, &shop, 2, &["CREATE TABLE t(a)", &insert]);
    write_ok(&databases, &shop, 3, &["DELETE FROM t"]);
    let mut scrub = transaction(&shop, &[crate::SCRUB.to_owned()]);
    scrub.ops[0].kind = OpKind::Own;
    let item = Item {
        index: 4,
        stamp: stamp(4),
        transaction: &scrub,
        needs_reply: true,
    };
    databases.apply(&shop, &[item]).unwrap().unwrap();
    let killed = killed.path().join("group");
    copy_dir(dir.path(), &killed);
    assert!(has_marker(&killed));

    let begin_read = |id| files::begin_read(&databases.table.get(id).unwrap().path).unwrap();
    let (_busy_read, shop_read) = (begin_read(&busy), begin_read(&shop));
    assert!(databases.truncate_scrubbed_logs().is_err());
    drop(shop_read);
    databases.truncate_scrubbed_logs().unwrap();
    assert!(!has_marker(dir.path()));

    open(&killed).truncate_scrubbed_logs().unwrap();
    assert!(!has_marker(&killed));
}
