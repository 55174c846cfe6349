//! Deleted data leaves the log, the snapshots, sled and the files that were set aside.

use orama_proto::SecretName;
use orama_proto::sealed::SealedValue;

use super::*;
use crate::ClusterOptions;

const DELETED_ROW: &str = "rowofadeletedtenant";
const DELETED_SECRET: &str = "SECRET_OF_A_DELETED_TENANT";
const SCRUBBED_ROW: &str = "rowthatwasscrubbed";
const KEPT_ROW: &str = "rowthatstays";

/// The files under a directory that contain one of the markers, one per line.
fn files_with(dir: &Path, markers: &[&str]) -> String {
    let mut grep = std::process::Command::new("grep");
    // Its exit code is ignored, because the node may delete files meanwhile.
    let found = grep.arg("-rlaF").arg(markers.join("\n")).arg(dir).output();
    String::from_utf8(found.unwrap().stdout).unwrap()
}

async fn wait_until_erased(site: &TestNode, markers: &[&str]) {
    let deadline = soon(90);
    // Require two clean searches in a row, because a search misses a file that is being renamed.
    let mut clean = 0;
    while clean < 2 {
        let found = files_with(site.dir.path(), markers);
        assert!(Instant::now() < deadline, "{found}");
        clean = if found.is_empty() { clean + 1 } else { 0 };
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
}

fn options(site: &TestNode, join: &[&TestNode], expect: u32) -> ClusterOptions {
    ClusterOptions {
        data_groups: 1,
        erasure_deadline: Duration::from_secs(2),
        replace_after: Duration::from_secs(600),
        ..site.options(join, expect)
    }
}

async fn delete(node: &Cluster, id: &DatabaseId) {
    let namespace = id.namespace.clone();
    change(node, MetaCommand::DeleteNamespace { namespace }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_data_is_erased_from_an_idle_cluster_and_from_a_node_that_was_down() {
    let sites = ["a", "b", "c"].map(TestNode::new);
    let [a, b, c] = &sites;
    let start =
        |site, join| async move { TestNode::start(site, options(site, join, 3)).await.unwrap() };
    let seeds = [[b, c], [a, c], [a, b]];
    let (one, two, three) = tokio::join!(
        start(a, &seeds[0][..]),
        start(b, &seeds[1][..]),
        start(c, &seeds[2][..])
    );
    settled(&one, 3).await;
    let all = [&one, &two, &three];
    let deleted = namespace(&all, "gone").await;
    let surviving = namespace(&all, "stays").await;
    let secret = MetaCommand::PutSecret {
        namespace: deleted.namespace.clone(),
        name: SecretName::parse(DELETED_SECRET).unwrap(),
        value: SealedValue::flag(),
    };
    change(&one, secret).await;
    for (id, row) in [(&deleted, DELETED_ROW), (&surviving, SCRUBBED_ROW)] {
        write(&one, id, "CREATE TABLE t(a)").await;
        write(
            &one,
            id,
            &format!("INSERT INTO t VALUES ('{row}'), ('{KEPT_ROW}')"),
        )
        .await;
    }
    // An earlier erasure puts all markers into both snapshots.
    delete(&one, &namespace(&all, "first").await).await;
    one.data()
        .scrub(&surviving, &rid(), soon(60))
        .await
        .unwrap();
    let has_marker = |site: &TestNode, dir: &str, marker| {
        !files_with(&site.dir.path().join(dir), &[marker]).is_empty()
    };
    for site in &sites {
        until("the markers are in the snapshots and in sled", || {
            has_marker(site, "snapshots", DELETED_SECRET)
                && has_marker(site, "state", DELETED_SECRET)
                && has_marker(site, "databases/00000001/backups", DELETED_ROW)
        })
        .await;
    }
    write(
        &one,
        &deleted,
        &format!("INSERT INTO t VALUES ('{DELETED_ROW}')"),
    )
    .await;
    read(&three, &deleted, "SELECT 1", at(ReadLevel::Linearizable)).await;
    three.shutdown().await;
    drop(three);
    for aside in [
        "state.damaged/db",
        "snapshots/00000001-1.damaged",
        "databases/00000001/damaged/gone.1.db",
    ] {
        let path = c.dir.path().join(aside);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, DELETED_ROW).unwrap();
    }

    write(
        &one,
        &surviving,
        &format!("DELETE FROM t WHERE a = '{SCRUBBED_ROW}'"),
    )
    .await;
    one.data()
        .scrub(&surviving, &rid(), soon(60))
        .await
        .unwrap();
    delete(&one, &deleted).await;
    let markers = [DELETED_ROW, DELETED_SECRET, SCRUBBED_ROW];
    wait_until_erased(a, &markers).await;
    wait_until_erased(b, &markers).await;

    let three = start(c, &seeds[2][..]).await;
    wait_until_erased(c, &markers).await;
    replicas_agree(&three, GroupId(1), 3).await;
    let rows = read(
        &three,
        &surviving,
        "SELECT a FROM t",
        at(ReadLevel::Linearizable),
    )
    .await;
    assert_eq!(rows, format!("[{{\"a\":\"{KEPT_ROW}\"}}]"));
    stop(vec![one, two, three]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erasure_that_cannot_finish_is_overdue_and_continues_after_a_restart() {
    let site = TestNode::new("a");
    let standalone = || ClusterOptions {
        links: None,
        ..options(&site, &[], 0)
    };
    let node = site.start(standalone()).await.unwrap();
    let deleted = namespace(&[&node], "gone").await;
    let surviving = namespace(&[&node], "stays").await;
    for (id, row) in [(&deleted, DELETED_ROW), (&surviving, KEPT_ROW)] {
        write(&node, id, "CREATE TABLE t(a)").await;
        write(&node, id, &format!("INSERT INTO t VALUES ('{row}')")).await;
    }
    // Block the erasure with a directory, on which deleting a snapshot file fails.
    let obstacle = site.dir.path().join("snapshots/00000001-1.damaged");
    std::fs::create_dir(&obstacle).unwrap();
    delete(&node, &deleted).await;
    until("the database is dropped", || {
        node.data().undropped().is_empty()
    })
    .await;
    let deadline = soon(60);
    while node.status(soon(2)).await.nodes[0].erasure_overdue != ["log and snapshots"] {
        assert!(
            Instant::now() < deadline,
            "the overdue erasure is not reported"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let progress = site.dir.path().join("erased-raft");
    until("the metadata is erased nevertheless", || {
        std::fs::read_to_string(&progress).is_ok_and(|text| !text.starts_with("0 0 0"))
    })
    .await;
    node.shutdown().await;
    drop(node);

    std::fs::remove_dir(obstacle).unwrap();
    let leftover = site.dir.path().join("snapshots/00000001-2.damaged");
    std::fs::write(leftover, DELETED_ROW).unwrap();
    // As if the node had been killed in the middle of rewriting sled.
    let old = site.dir.path().join("state.old");
    std::fs::rename(site.dir.path().join("state"), &old).unwrap();
    std::fs::write(old.join("page"), DELETED_ROW).unwrap();
    std::fs::remove_file(progress).unwrap();
    let node = site.start(standalone()).await.unwrap();
    wait_until_erased(&site, &[DELETED_ROW]).await;
    until("the old state is deleted", || !old.exists()).await;
    until("nothing is overdue", || node.erasure().overdue().is_empty()).await;
    node.shutdown().await;
    drop(node);

    // What is left suffices to rebuild the metadata and the databases.
    std::fs::remove_dir_all(site.dir.path().join("state")).unwrap();
    std::fs::remove_file(site.dir.path().join("databases/00000001/group.db")).unwrap();
    let node = site.start(standalone()).await.unwrap();
    assert!(node.meta().namespace(&surviving.namespace).is_some());
    let rows = read(
        &node,
        &surviving,
        "SELECT a FROM t",
        at(ReadLevel::Linearizable),
    )
    .await;
    assert!(rows.contains(KEPT_ROW), "{rows}");
    node.shutdown().await;
}
