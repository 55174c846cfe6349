//! Migrations during an upgrade.

use std::fs;

use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::Database;
use orama_tests::{Orama, eventually, older_release, orama_binary};

const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};
const SHOP: &str = "CREATE TABLE users(id INTEGER PRIMARY KEY); CREATE TABLE orders(user REFERENCES users ON DELETE CASCADE);
    INSERT INTO users VALUES(1); INSERT INTO orders VALUES(1);";
const REBUILD: &str =
    "CREATE TABLE new(id INTEGER PRIMARY KEY); INSERT INTO new SELECT id FROM users;
    DROP TABLE users; ALTER TABLE new RENAME TO users;";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs release 0.3.15; `./check --full` runs it"]
async fn migrations_apply_and_lose_no_rows_before_and_after_the_gate_opens() {
    let options = Options {
        program: Some(older_release("0.3.15")),
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    cluster.converged(THREE_NODES).await;
    let shop = cluster.node(0).tenant("shop").await;
    let dir = tempfile::tempdir().unwrap();
    let command = ["db", "migrate", dir.path().to_str().unwrap()];
    fs::write(dir.path().join("0.sql"), SHOP).unwrap();
    Orama::for_tenant(&shop).ok(&command).await;
    let mut number = 0;
    for upgraded in 0..3 {
        cluster.stop(upgraded).await;
        cluster
            .node_mut(upgraded)
            .reconfigure(|builder| builder.binary(orama_binary()));
        cluster.start_node(upgraded).await;
        cluster.converged(THREE_NODES).await;
        for gateway in [0, 2] {
            let tenant = cluster.node(gateway).client_for(&shop);
            let orama = Orama::for_tenant(&tenant);
            number += 1;
            let file = dir.path().join(format!("{number}.sql"));
            fs::write(&file, REBUILD).unwrap();
            let words = if upgraded == 2 {
                "would delete"
            } else {
                "may delete"
            };
            eventually(async || {
                let error = orama.run(&command).await.expect_code(1).stderr;
                if error.contains(words) {
                    Ok(())
                } else {
                    Err(error)
                }
            })
            .await;
            let grandchild = "CREATE TABLE a(id PRIMARY KEY); CREATE TABLE b(id PRIMARY KEY REFERENCES a ON DELETE CASCADE);
                CREATE TABLE g(id REFERENCES b ON DELETE CASCADE); INSERT INTO a VALUES(1); INSERT INTO b VALUES(1);
                INSERT INTO g VALUES(1); DROP TABLE a; DROP TABLE b;";
            fs::write(&file, grandchild).unwrap();
            let output = orama.run(&command).await.expect_code(1);
            assert!(output.stderr.contains(words), "{output:?}");
            let scratch =
                "CREATE TABLE p(id PRIMARY KEY); CREATE TABLE c(p REFERENCES p ON DELETE CASCADE);
                INSERT INTO p VALUES(1); DROP TABLE p; DROP TABLE IF EXISTS c;";
            fs::write(
                &file,
                format!("{scratch} PRAGMA foreign_keys=OFF; PRAGMA foreign_keys=ON; {REBUILD}"),
            )
            .unwrap();
            let output = orama.run(&command).await.expect_code(0);
            let has_warning = output.stderr.contains("AUTOINCREMENT counter");
            assert_eq!(has_warning, upgraded < 2, "{output:?}");
            let script = orama.home().join("data.sql");
            fs::write(&script, "DROP TABLE IF EXISTS t; CREATE TABLE t(n);").unwrap();
            let output = orama.run(&["db", "import", script.to_str().unwrap()]).await;
            let has_warning = output
                .expect_code(0)
                .stderr
                .contains("AUTOINCREMENT counter");
            assert_eq!(has_warning, upgraded < 2);
            let orders = Database::for_tenant(&tenant)
                .value("SELECT count(*) FROM orders", Vec::new())
                .await;
            assert_eq!(orders, 1);
        }
        cluster.replicas_equal(upgraded, "shop", 3, false).await;
    }
}
