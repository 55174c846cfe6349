//! What real buckets do: Object Lock, lifecycle rules and latency.

use std::time::Duration;

use orama_tests::{Node, Orama};

use super::mock_s3::{Fault, MockS3};
use super::{operator, upload};

const LOCATION: &str = "s3://backups/orama";
const KEY_CHECK: &str = "orama/orama-backup";
const BACKUP: [&str; 2] = ["backup", LOCATION];
const VERIFY: [&str; 3] = ["backup", "verify", LOCATION];

fn cli(s3: &MockS3, node: &Node) -> Orama {
    s3.for_cli(operator(node))
        .env("AWS_ACCESS_KEY_ID", "key")
        .env("AWS_SECRET_ACCESS_KEY", "secret")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_with_object_lock_gets_checksums() {
    let s3 = MockS3::start();
    s3.enable_object_lock();
    let node = Node::start().await;
    upload(&node.tenant("shop").await, "a.txt", b"a".to_vec()).await;
    let orama = cli(&s3, &node);
    orama.ok(&BACKUP).await;
    assert_eq!(s3.take_rejected_uploads(), 1, "only the first upload");
    // This run's first uploads overlap.
    upload(&node.tenant("blog").await, "b.txt", b"b".to_vec()).await;
    orama.ok(&["backup", LOCATION, "--keep", "1"]).await;
    assert_eq!(orama.json(&VERIFY).await["backups"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_key_check_file_the_other_files_check_the_key() {
    let s3 = MockS3::start();
    let node = Node::start().await;
    node.tenant("shop").await;
    let orama = cli(&s3, &node);
    let wrong_key = cli(&s3, &node).env("ORAMA_BACKUP_KEY", "A".repeat(43) + "=");
    let expire =
        |prefix: &str| s3.with_objects(|all| all.retain(|key, _| !key.starts_with(prefix)));
    let has_key_check = || s3.with_objects(|all| all.contains_key(KEY_CHECK));
    let assert_refused = async |orama: &Orama, args: &[&str], why: &str| {
        let refused = orama.run(args).await;
        assert!(refused.stderr.contains(why), "{refused:?}");
        assert!(!has_key_check());
    };
    // Some services refuse to read a missing object.
    s3.fail(|line| (line == "GET /backups/orama/orama-backup").then_some(Fault::Status(403)));
    orama.ok(&BACKUP).await;
    s3.fail(|_| None);

    expire(KEY_CHECK);
    assert_eq!(orama.json(&VERIFY).await["backups"], 1);
    assert_refused(&wrong_key, &VERIFY, "different key").await;
    assert_refused(&wrong_key, &BACKUP, "different key").await;
    s3.with_objects(|all| all.insert("orama/pieces/photo.jpg".into(), vec![1]));
    assert_refused(&orama, &BACKUP, "other files, such as pieces/photo.jpg").await;
    expire("orama/pieces/photo.jpg");
    orama.ok(&BACKUP).await;
    assert!(has_key_check());

    expire(KEY_CHECK);
    expire("orama/backups/");
    assert_refused(&orama, &VERIFY, "has no backups").await;
    assert_refused(&wrong_key, &BACKUP, "different key").await;
    orama.ok(&BACKUP).await;
    assert_eq!(orama.json(&VERIFY).await["backups"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_partial_if_a_piece_expires_while_it_runs() {
    let s3 = MockS3::start();
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let content = vec![7; 54_321];
    upload(&shop, "old.bin", content.clone()).await;
    let orama = cli(&s3, &node);
    orama.ok(&BACKUP).await;

    // The file's piece is deleted after the next backup has listed it.
    upload(&shop, "new.txt", b"new".to_vec()).await;
    let is_old_file =
        move |piece: &Vec<u8>| (content.len()..content.len() + 100).contains(&piece.len());
    s3.on_next_upload(move |all| all.retain(|_, piece| !is_old_file(piece)));
    let partial = orama.run(&BACKUP).await.expect_code(9);
    assert!(
        partial.stderr.contains("is missing") && partial.stderr.contains("old.bin"),
        "{partial:?}"
    );
    let listed = orama.ok(&["backup", "list", LOCATION]).await;
    assert!(listed.contains("when it ended"), "{listed:?}");
    orama.ok(&BACKUP).await;
    assert_eq!(orama.json(&VERIFY).await["backups"], 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_for_small_files_overlap_within_a_bound() {
    const FILES: usize = 80;
    let s3 = MockS3::start();
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    for n in 0..FILES {
        upload(&shop, &format!("{n}.txt"), n.to_string().into_bytes()).await;
    }
    let orama = cli(&s3, &node).env("AWS_ENDPOINT_URL", s3.url("http"));
    s3.set_latency(Duration::from_millis(100));
    let assert_overlaps = async |args: &[&str]| {
        s3.take_peak();
        orama.ok(args).await;
        let peak = s3.take_peak();
        assert!(
            (2..=64).contains(&peak),
            "{peak} requests at once in {args:?}"
        );
    };
    assert_overlaps(&BACKUP).await;
    assert_overlaps(&VERIFY).await;
    assert_overlaps(&["restore", LOCATION, "--namespace", "shop", "--as", "copy"]).await;
    node.tenant("blog").await;
    for name in ["shop", "copy"] {
        orama.ok(&["namespace", "delete", name, "--force"]).await;
    }
    orama.ok(&BACKUP).await;
    assert_overlaps(&["backup", "prune", LOCATION, "--keep", "1"]).await;
    assert!(s3.with_objects(|all| all.len()) < FILES / 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_without_the_key_check_file_is_read_but_not_pruned() {
    let node = Node::start().await;
    node.tenant("shop").await;
    let orama = operator(&node);
    let dir = node.scratch().join("backups");
    let location = dir.to_str().unwrap();
    orama.ok(&["backup", location]).await;
    std::fs::remove_file(dir.join("orama-backup")).unwrap();
    orama.ok(&["backup", "verify", location]).await;
    let prune = ["backup", "prune", location, "--keep", "1"];
    let refused = orama.run(&prune).await.expect_code(1);
    assert!(
        refused.stderr.contains("readers lock that file"),
        "{refused:?}"
    );
    orama.ok(&["backup", location]).await;
    orama.ok(&prune).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_command_at_a_time_writes_to_a_bucket() {
    const LOCK: &str = "orama/lock";
    let s3 = MockS3::start();
    let node = Node::start().await;
    node.tenant("shop").await;
    let orama = cli(&s3, &node);
    orama.ok(&BACKUP).await;
    assert_eq!(s3.with_objects(|objects| objects[LOCK].len()), 0);

    let mut renewals = 0_u64;
    let mut renew = || {
        renewals += 1;
        s3.with_objects(|objects| objects.insert(LOCK.into(), renewals.to_le_bytes().into()));
    };
    renew();
    let other_command = async {
        loop {
            tokio::time::sleep(Duration::from_millis(100)).await;
            renew();
        }
    };
    let rejected = tokio::select! {
        output = orama.run(&BACKUP) => output.expect_code(1),
        () = other_command => unreachable!(),
    };
    assert!(rejected.stderr.contains("another command"), "{rejected:?}");
    assert_eq!(orama.json(&VERIFY).await["backups"], 1);
}
