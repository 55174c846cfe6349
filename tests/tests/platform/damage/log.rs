//! Damage to data without a second copy: the Raft log and its snapshots.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use orama_tests::{Node, Rng, Tenant, seed};

use super::{State, assert_clean_failure, corrupt_bytes, files_under, populate, state};

fn copy_dir(from: &Path, to: &Path) {
    let status = Command::new("cp")
        .arg("-a")
        .arg(from)
        .arg(to)
        .status()
        .unwrap();
    assert!(status.success());
}

/// Starts the node on damaged copies of its data directory. It must either fail with a clear error or serve all data.
/// Returns the number of failed starts.
async fn try_damages(
    node: &mut Node,
    tenant: &Tenant,
    before: &State,
    words: &[&str],
    damages: impl Iterator<Item = Box<dyn FnOnce(&Path) -> String>>,
) -> usize {
    let pristine = node.scratch().join("pristine");
    copy_dir(node.data_dir(), &pristine);
    let mut failed = 0;
    let mut served = 0;
    for damage in damages {
        std::fs::remove_dir_all(node.data_dir()).unwrap();
        copy_dir(&pristine, node.data_dir());
        let description = damage(node.data_dir());
        match node.try_start_again().await {
            Ok(_) => {
                served += 1;
                assert_eq!(
                    &state(tenant).await,
                    before,
                    "{description}: the node must serve everything or fail to start"
                );
                // A node that starts must also accept writes.
                tenant.set_secret("AFTER", "damage").await;
                node.kill();
            }
            Err(failure) => {
                failed += 1;
                println!("{description}: failed to start");
                assert_clean_failure(&failure, words);
            }
        }
    }
    println!("damaged starts: {failed} failed, {served} served everything");
    // The undamaged copy starts, so the damage caused the failures.
    std::fs::remove_dir_all(node.data_dir()).unwrap();
    copy_dir(&pristine, node.data_dir());
    node.start_again().await;
    assert_eq!(&state(tenant).await, before);
    failed
}

/// The log segment that is being written.
fn newest_segment(dir: &Path) -> PathBuf {
    let segments = files_under(&dir.join("raft/log"));
    let written = segments.into_iter().filter(|path| {
        let bytes = std::fs::read(path).unwrap();
        // The first sector is the header. A preallocated segment has nothing else.
        bytes.len() > 512 && bytes[512..].iter().any(|byte| *byte != 0)
    });
    written.max().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_log_never_loses_data_silently() {
    let mut node = Node::builder()
        .allow_error("log")
        .allow_error("corrupt")
        .start()
        .await;
    let tenant = populate(&node, "logs").await;
    let before = state(&tenant).await;
    node.kill();
    let mut rng = Rng::new(seed());
    let damages = (0..24).map(|n| {
        let mut rng = rng.fork();
        let damage: Box<dyn FnOnce(&Path) -> String> = Box::new(move |dir| {
            let file = newest_segment(dir);
            // Remove the state directory, which could otherwise mask lost log entries.
            if n % 2 == 0 {
                std::fs::remove_dir_all(dir.join("state")).unwrap();
            }
            if n == 22 {
                std::fs::write(&file, vec![0u8; 4096]).unwrap();
                return "an overwritten log".into();
            }
            if n == 23 {
                let length = file.metadata().unwrap().len();
                std::fs::OpenOptions::new()
                    .write(true)
                    .open(&file)
                    .unwrap()
                    .set_len(length / 3)
                    .unwrap();
                return "a log cut to a third".into();
            }
            format!(
                "bytes {:?} of the log",
                corrupt_bytes(&file, &mut rng, 1 + n % 4)
            )
        });
        damage
    });
    let words = ["log", "corrupt", "damage", "checksum"];
    try_damages(&mut node, &tenant, &before, &words, damages).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_snapshot_never_loses_data_silently() {
    let mut node = Node::builder()
        .env("ORAMA_SNAPSHOT_EVERY", "200")
        .allow_error("snapshot")
        .allow_error("corrupt")
        .start()
        .await;
    let tenant = populate(&node, "snaps").await;
    // Enough changes for two snapshots: the log is compacted up to the older one.
    let snapshots = node.data_dir().join("snapshots");
    let mut changes = 0;
    while snapshot_files(&snapshots).len() < 2 {
        let batch = (0..64).map(|n| {
            let tenant = &tenant;
            async move {
                tenant
                    .set_secret(&format!("FILLER_{n}"), &format!("{changes}"))
                    .await;
            }
        });
        futures::future::join_all(batch).await;
        changes += 64;
        assert!(changes < 20_000, "no two snapshots after {changes} changes");
    }
    // Wait for the compaction that follows a snapshot.
    tokio::time::sleep(Duration::from_millis(500)).await;
    println!(
        "two snapshots after {changes} changes: {:?}",
        snapshot_files(&snapshots)
    );
    let before = state(&tenant).await;
    node.stop().await;
    let mut rng = Rng::new(seed());
    let damages = (0..8).map(|n| {
        let mut rng = rng.fork();
        let damage: Box<dyn FnOnce(&Path) -> String> = Box::new(move |dir| {
            if n > 0 {
                std::fs::remove_dir_all(dir.join("state")).unwrap();
            }
            let mut files = snapshot_files(&dir.join("snapshots"));
            // Damage either the newest snapshot or all of them.
            if n < 4 {
                files = files.split_off(files.len() - 1);
            }
            for file in &files {
                match n {
                    2 | 6 => std::fs::write(file, "").unwrap(),
                    3 | 7 => std::fs::remove_file(file).unwrap(),
                    _ => drop(corrupt_bytes(file, &mut rng, 1 + n)),
                }
            }
            format!("damage {n} to {files:?}")
        });
        damage
    });
    let failed = try_damages(&mut node, &tenant, &before, &["snapshot"], damages).await;
    assert!(
        failed >= 4,
        "a compacted log needs an intact snapshot: {failed}"
    );
}

fn snapshot_files(dir: &Path) -> Vec<std::path::PathBuf> {
    let mut files = files_under(dir);
    files.retain(|file| file.extension().is_some_and(|it| it == "snap"));
    files
}
