//! Which files of a folder run, and in which order.

use orama_tests::Node;

use super::project::Project;

const LOG: &str = "SELECT group_concat(name, ' ' ORDER BY rowid) FROM log";
const UNDO: &str = "DROP TABLE log;";

fn logs(name: &str) -> String {
    format!("CREATE TABLE IF NOT EXISTS log(name); INSERT INTO log VALUES('{name}');\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn each_tools_folder_runs_its_up_parts_in_its_order() {
    let node = Node::start().await;
    let project = Project::new(&node, "shop").await;
    let goose = ("-- +goose Up\n", "-- +goose Down\nDROP TABLE log;");
    let dbmate = ("-- migrate:up\n", "-- migrate:down\nDROP TABLE log;");
    let sql_migrate = ("-- +migrate Up\n", "-- +migrate Down\nDROP TABLE log;");
    let plain = ("", "");
    for ((up, down), expected, left_out) in [
        (
            plain,
            "1_a.sql 2_b.sql 10_c.sql 20240101120000_d.sql 20240102_e.sql",
            "1_a_down.sql 2_b.rollback.sql",
        ),
        (
            goose,
            "2_f.sql 10_g.sql 20240102_h.sql 20240101120000_i.sql",
            "schema.sql 2_f_test.go",
        ),
        (dbmate, "10_j.sql 2_k.sql", ""),
        (sql_migrate, "2_l.sql 10_m.sql", ""),
        (
            plain,
            "2_n.up.sql 10_o.sqlite3.up.sql",
            "2_n.down.sql 10_o.up.sql 10_o.postgres.up.sql",
        ),
        (
            plain,
            "20170101000000_p/up.sql 2017-02-01-000000_q/up.sql",
            "20170101000000_p/down.sql",
        ),
        (plain, "9-r/up.sql 10-s/up.sql", ""),
        (plain, "V2__t.sql U3__u.sql V10__v.sql", "U2__t.sql"),
    ] {
        for name in expected.split(' ') {
            project.write(name, &format!("{up}{}{down}", logs(name)));
        }
        for name in left_out.split_whitespace() {
            project.write(name, UNDO);
        }
        assert_eq!(project.migrate().await, expected);
        assert_eq!(project.value(LOG).await, expected);
        assert_eq!(project.migrate().await, "");
        project.import("DELETE FROM log;").await;
        project.clear();
    }

    project.write(
        "meta/_journal.json",
        r#"{"entries": [{"tag": "wise_owl"}, {"tag": "calm_cat"}]}"#,
    );
    for name in ["wise_owl.sql", "calm_cat.sql"] {
        project.write(name, &logs(name));
    }
    assert_eq!(project.migrate().await, "wise_owl.sql calm_cat.sql");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_migration_that_is_a_program_stops_the_run_until_it_is_marked() {
    let node = Node::start().await;
    let project = Project::new(&node, "shop").await;
    project.write("1_a.sql", &format!("-- +goose Up\n{}", logs("a")));
    project.write("2_b.go", "package migrations");
    project.rejects("2_b.go is a program").await;
    let mark = |file| ["db", "migrate", "--mark-applied", file];
    project.orama.run(&mark("2_c.go")).await.expect_code(2);
    assert_eq!(
        project.orama.ok(&mark("migrations/2_b.go")).await,
        "Marked as applied: 2_b.go\n"
    );
    assert_eq!(project.migrate().await, "1_a.sql");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renamed_file_does_not_run_again() {
    let node = Node::start().await;
    let project = Project::new(&node, "shop").await;
    for (name, text) in [("1_a.sql", "a"), ("2_b.sql", "twice"), ("3_c.sql", "twice")] {
        project.write(name, &logs(text));
    }
    project.migrate().await;
    project.rename("1_a.sql", "0_first.sql");
    project.rename("2_b.sql", "02_b.sql");
    project.rename("3_c.sql", "03_c.sql");
    assert_eq!(project.migrate().await, "");
    // The old name is forgotten, so the same statements are a new migration.
    project.write("04_again.sql", &logs("a"));
    assert_eq!(project.migrate().await, "04_again.sql");

    project.rename("02_b.sql", "5_b.sql");
    project.rename("03_c.sql", "6_c.sql");
    project.rejects("--mark-applied").await;
    project.rename("5_b.sql", "002_b.sql");
    project.write("002_b.sql", &logs("edited"));
    project.rejects("002_b.sql has changed").await;
    assert_eq!(project.value(LOG).await, "a twice twice a");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_file_stays_one_without_the_file_that_it_undoes() {
    let node = Node::start().await;
    let project = Project::new(&node, "shop").await;
    project.write("1_log_up.sql", &logs("a"));
    project.migrate().await;
    project.clear();
    project.write("1_log_down.sql", UNDO);
    project.write("archive/up.sql", UNDO);
    project.write("2_more.sql", "CREATE TABLE more(name);");
    assert_eq!(project.migrate().await, "2_more.sql");
    project.write("rollback_2.sql", UNDO);
    project
        .rejects("rollback_2.sql may undo the other file with its number")
        .await;
}
