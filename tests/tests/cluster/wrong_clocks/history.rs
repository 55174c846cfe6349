//! Point-in-time recovery across a jump of the clock.

use std::time::Duration;

use orama_cluster::data_dir::clock_file;
use orama_proto::clock::TrustedTime;

use super::*;

async fn exec(shop: &Tenant, sql: &str) {
    Database::for_tenant(shop).exec(sql, vec![]).await.done();
}

async fn orders(shop: &Tenant) -> Value {
    let database = Database::for_tenant(shop);
    database.value("SELECT count(*) FROM orders", vec![]).await
}

/// Returns the true time before the write. Until a member has probed the others again, it keeps their previous time.
async fn write_in_the_future(shop: &Tenant) -> Timestamp {
    orama_tests::eventually(async || {
        let before = Timestamp::now();
        exec(shop, "INSERT INTO dates VALUES (unixepoch())").await;
        let database = Database::for_tenant(shop);
        let date = database.value("SELECT max(n) FROM dates", vec![]).await;
        let is_ahead = date.as_u64().unwrap() > Timestamp::now().secs() + 600;
        is_ahead.then_some(before).ok_or(date.to_string())
    })
    .await
}

/// Returns the time that undoes the restore.
async fn restore(shop: &Tenant, at: Value) -> Value {
    let body = json!({"at": at});
    orama_tests::eventually(async || {
        let path = "/v1/rqlite/history/restore";
        let restored = shop.json(Method::POST, path, &body).await;
        // A restore is rejected if the cluster's time jumps while it runs.
        if restored.text().contains("clocks differ; nothing changed") {
            return Err(restored.text().to_owned());
        }
        Ok(restored.expect(200).json()["undo_at"].clone())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_and_its_undo_are_exact_after_a_write_in_the_future() {
    for members in [1, 3] {
        let clock = Clock::default();
        let mut cluster = start(members, &clock, "10m").await;
        let shop = cluster.node(0).tenant("shop").await;
        exec(&shop, "CREATE TABLE orders (n)").await;
        exec(&shop, "CREATE TABLE dates (n)").await;
        clock.set_ahead(2 * HOUR);
        let before_the_jump = write_in_the_future(&shop).await;
        clock.set_ahead(0);
        for n in 0..10 {
            exec(&shop, &format!("INSERT INTO orders VALUES ({n})")).await;
        }
        let before_the_mistake = Timestamp::now();
        exec(&shop, "DELETE FROM orders WHERE n < 3").await;
        for i in 0..members {
            cluster.stop(i).await;
            cluster.start_node(i).await;
        }
        let shop = cluster.node(0).client_for(&shop);

        let undo = restore(&shop, json!(before_the_mistake)).await;
        assert_eq!(orders(&shop).await, 10);
        let redo = restore(&shop, undo).await;
        assert_eq!(orders(&shop).await, 7);

        // The write from the future may have come before or after this time.
        assert_ambiguous(&shop, before_the_jump).await;

        // A restore that is itself dated in the future is undone too.
        clock.set_ahead(2 * HOUR);
        let undo = restore(&shop, redo).await;
        clock.set_ahead(0);
        exec(&shop, "DELETE FROM orders").await;
        restore(&shop, undo).await;
        assert_eq!(orders(&shop).await, 7);
        restore(&shop, json!(before_the_mistake)).await;
        assert_eq!(orders(&shop).await, 10);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_written_while_the_clock_is_behind_has_its_true_date() {
    for members in [1, 3] {
        let clock = Clock::default();
        let mut cluster = start(members, &clock, "1s").await;
        let shop = cluster.node(0).tenant("shop").await;
        exec(&shop, "CREATE TABLE orders (n)").await;
        for i in 0..members {
            let stored = || clock_file::read(cluster.node(i).data_dir());
            let is_established = || stored().is_some_and(|it| it.is_established);
            until("the clock is established", async || is_established()).await;
        }
        // From now on a jump must not settle, however slow this machine is.
        for i in 0..members {
            cluster.stop(i).await;
            let node = cluster.node_mut(i);
            node.reconfigure(|builder| builder.env("ORAMA_CLOCK_SETTLE_TIME", "10m"));
            cluster.start_node(i).await;
        }
        let shop = cluster.node(0).client_for(&shop);
        let before_the_jump = Timestamp::now();
        clock.set_ahead(-400 * DAY);
        await_log(cluster.node(0), "the clock has jumped back").await;
        exec(&shop, "INSERT INTO orders VALUES (unixepoch())").await;
        clock.set_ahead(0);
        let database = Database::for_tenant(&shop);
        let written_at = database.value("SELECT n FROM orders", vec![]).await;
        assert!(written_at.as_u64().unwrap() + 60 >= before_the_jump.secs());
        restore(&shop, json!(before_the_jump)).await;
        assert_eq!(orders(&shop).await, 0);
    }
}

async fn assert_ambiguous(shop: &Tenant, at: Timestamp) {
    let body = json!({"at": at});
    let refused = shop
        .json(Method::POST, "/v1/rqlite/history/restore", &body)
        .await;
    assert!(refused.expect(400).text().contains("is ambiguous"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_with_a_clock_that_is_behind_misdates_nothing() {
    let clock = Clock::default();
    let mut cluster = start(1, &clock, "10m").await;
    let shop = cluster.node(0).tenant("shop").await;
    exec(&shop, "CREATE TABLE orders (n)").await;
    let before_the_mistake = Timestamp::now();
    exec(&shop, "INSERT INTO orders VALUES ('mistake')").await;
    cluster.stop(0).await;
    let during_the_outage = Timestamp::now();
    // The stored time is older than the last write.
    let trusted = TrustedTime {
        time: before_the_mistake.minus(Duration::from_secs(20)),
        is_established: true,
    };
    clock_file::write(cluster.node(0).data_dir(), trusted).unwrap();
    clock.set_ahead(-400 * DAY);
    cluster.start_node(0).await;
    let shop = cluster.node(0).client_for(&shop);
    exec(&shop, "INSERT INTO orders VALUES ('after the start')").await;
    clock.set_ahead(0);
    assert_ambiguous(&shop, during_the_outage).await;
    restore(&shop, json!(before_the_mistake)).await;
    assert_eq!(orders(&shop).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_during_a_small_jump_is_not_lost_by_a_later_time() {
    let clock = Clock::default();
    let cluster = start(1, &clock, "10m").await;
    let shop = cluster.node(0).tenant("shop").await;
    exec(&shop, "CREATE TABLE orders (n)").await;
    clock.set_ahead(70);
    exec(&shop, "INSERT INTO orders VALUES (1)").await;
    // Its date is less than a minute ahead after this correction.
    clock.set_ahead(30);
    assert_ambiguous(&shop, Timestamp::now()).await;
    exec(&shop, "INSERT INTO orders VALUES (2)").await;
    let after_both = Timestamp(Timestamp::now().0 + 30_000_000);
    exec(&shop, "DELETE FROM orders").await;
    restore(&shop, json!(after_both)).await;
    assert_eq!(orders(&shop).await, 2);
}
