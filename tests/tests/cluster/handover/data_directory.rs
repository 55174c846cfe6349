//! Everything in a member's data directory is declared, so that no new kind of data is forgotten when a member leaves.

use std::path::Path;

use orama_cluster::membership::stored::DATA_DIRECTORY;
use orama_tests::Acknowledged;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::sql::Database;

/// How an entry appears in [`DATA_DIRECTORY`]. SQLite's side files belong to their database.
fn declared_name(name: &str) -> &str {
    let is_group = name.len() == 8 && name.chars().all(|digit| digit.is_ascii_hexdigit());
    if is_group {
        return "*";
    }
    name.trim_end_matches("-wal").trim_end_matches("-shm")
}

/// The entries below `dir` that no row covers. `prefix` is the directory's own path in the rows.
fn undeclared(dir: &Path, prefix: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in dir.read_dir().unwrap() {
        let entry = entry.unwrap();
        let name = entry.file_name().into_string().unwrap();
        let path = format!("{prefix}{}", declared_name(&name));
        let below = format!("{path}/");
        let rows = || DATA_DIRECTORY.iter().map(|(row, _)| *row);
        if rows().any(|row| row.starts_with(&below)) {
            found.extend(undeclared(&entry.path(), &below));
        } else if rows().all(|row| row != path) {
            found.push(path);
        }
    }
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn every_entry_of_the_data_directory_is_declared() {
    let options = Options {
        env: vec![("ORAMA_SNAPSHOT_EVERY".into(), "2".into())],
        ..Options::default()
    };
    let mut cluster = Cluster::founder(options).await;
    cluster.add().await;
    let mut shop = Acknowledged::create(cluster.node(0), "shop").await;
    shop.deploy("site").await;
    shop.upload().await;
    shop.scrub().await;
    shop.write().await;
    shop.restore().await;
    shop.verify().await;
    let database = Database::for_tenant(&shop.client);
    database.export().await.expect(200);

    for i in [1, 0] {
        // A running node has temporary files.
        cluster.stop(i).await;
        let undeclared = undeclared(cluster.node(i).data_dir(), "");
        assert_eq!(undeclared, [""; 0], "add them to DATA_DIRECTORY");
    }
}
