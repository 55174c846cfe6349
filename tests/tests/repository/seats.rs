//! The seat booking example in two browsers on different nodes, while the third node, which owns the show, is killed.

use std::path::Path;
use std::process::Command;

use orama_tests::browser::{Browser, Tab};
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::Database;
use orama_tests::{Node, Orama, Tenant, eventually};
use serde_json::{Value, json};

const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};
const ADA: &str = "Ada";
/// Markup in a name must stay text.
const BOB: &str = "<b>Bob</b>";
const SOCKETS: &str = "orama_durable_object_sockets";
const CONNECTION: &str = "document.querySelector('#connection').textContent";
/// The text on each seat that a page does not show as free.
const MAP: &str =
    "Object.fromEntries([...document.querySelectorAll('.seat:not([data-state=free])')]
    .map(seat => [seat.id, seat.querySelector('bdi').textContent]))";
/// Withholds the response to the page's next successful request, until `loseResponse()` fails that request.
const WITHHOLD_RESPONSE: &str = "const realFetch = fetch;
    const lost = new Promise((_, reject) => window.loseResponse = () => reject(new TypeError('lost')));
    window.fetch = async (...args) => {
        const response = await realFetch(...args);
        if (!response.ok) return response;
        window.fetch = realFetch;
        window.isWithheld = true;
        return lost;
    };";

async fn deploy(tenant: &Tenant) {
    let orama = Orama::for_tenant(tenant);
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/seats");
    let project = orama.home().join("seats");
    let mut copy = Command::new("cp");
    copy.arg("-r").arg(example).arg(&project);
    assert!(copy.status().unwrap().success());
    orama.ok_in(project, &["deploy"]).await;
}

/// What the object itself has stored: the name on each sold seat.
async fn sold_seats(tenant: &Tenant) -> Value {
    eventually(async || {
        let path = "/v1/invoke/shop/seats/api/shows/hamlet/seats";
        let reply = tenant.get(path).await;
        if reply.status != 200 {
            return Err(format!("{reply:?}"));
        }
        Ok(reply.json()["sold"].take())
    })
    .await
}

/// The node that owns the only object.
async fn owner_of_show(cluster: &Cluster) -> usize {
    eventually(async || {
        for i in cluster.running() {
            let shards = cluster.node(i).metric("orama_durable_object_shards_owned");
            if shards.await > 0.0 {
                return Ok(i);
            }
        }
        Err("no node owns the show".to_owned())
    })
    .await
}

async fn visit(browser: &Browser, node: &Node, name: &str) -> Tab {
    let url = format!("http://ns-shop.localhost:{}/", node.addr().port());
    let mut tab = browser.open(&url).await;
    tab.until(CONNECTION, json!("Live")).await;
    tab.fill("#name", name).await;
    tab
}

/// Books those of the seats that the page shows as free, without waiting for the outcomes.
async fn book(tab: &mut Tab, seats: &[&str]) {
    let script = format!(
        "{}.every(seat => {{
            document.querySelector(`#${{seat}} input`).click();
            document.querySelector('#booking button').click();
            return true;
        }})",
        json!(seats)
    );
    assert_eq!(tab.value(&script).await, true);
}

/// Waits until a page knows the outcome of all its bookings, and returns the seats that it shows as its own.
async fn own_seats(tab: &mut Tab) -> Vec<String> {
    let pending = "document.querySelectorAll('[data-state=pending]').length";
    tab.until(pending, json!(0)).await;
    let seats = "[...document.querySelectorAll('[data-state=mine]')].map(seat => seat.id)";
    serde_json::from_value(tab.value(seats).await).unwrap()
}

/// Asserts that each booking has one row and one message, and that there are no others. A booking is a seat and a
/// name, and they are sorted.
async fn assert_rows_and_messages(tenant: &Tenant, bookings: &[(String, &str)]) {
    eventually(async || {
        let reply = tenant.get("/v1/queues").await;
        let is_drained = reply.status == 200 && reply.json()["queues"] == json!([]);
        is_drained.then_some(()).ok_or(format!("{reply:?}"))
    })
    .await;
    // A row or a confirmation without its counterpart has nulls.
    let sql = "SELECT seat, name, text FROM bookings
        FULL JOIN confirmations ON confirmations.show = bookings.show AND booking_id = id
        ORDER BY seat";
    let rows = Database::for_tenant(tenant).query(sql, vec![]).await.done();
    let expected = bookings.iter().map(|(seat, name)| {
        let text = format!("{name} has seat {seat}.");
        json!({"seat": seat, "name": name, "text": text})
    });
    assert_eq!(rows, Vec::from_iter(expected));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_seat_is_sold_twice_while_the_owner_is_killed() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let options = Options {
        args: ["--base-domain", "localhost"].map(String::from).into(),
        ..Options::default()
    };
    let (mut cluster, adas_browser, bobs_browser) = tokio::join!(
        Cluster::start(3, options),
        Browser::start(),
        Browser::start()
    );
    cluster.converged(THREE_NODES).await;
    let shop = cluster.node(0).tenant("shop").await;
    deploy(&shop).await;
    assert_eq!(sold_seats(&shop).await, json!({}));
    let owner = owner_of_show(&cluster).await;
    let adas_node = (owner + 1) % 3;
    let bobs_node = (owner + 2) % 3;
    let shop = cluster.node(adas_node).client_for(&shop);
    let (mut ada, mut bob) = tokio::join!(
        visit(&adas_browser, cluster.node(adas_node), ADA),
        visit(&bobs_browser, cluster.node(bobs_node), BOB)
    );

    // Each sees the other's booking. Ada's is committed, but she does not learn that from this owner.
    book(&mut bob, &["A2"]).await;
    ada.until(MAP, json!({"A2": BOB})).await;
    ada.value(WITHHOLD_RESPONSE).await;
    book(&mut ada, &["A1"]).await;
    ada.until("window.isWithheld", json!(true)).await;
    bob.until(MAP, json!({"A1": ADA, "A2": BOB})).await;

    // Both want the same row. The owner dies after the first outcome, with other bookings in flight.
    cluster.node(owner).await_metric(SOCKETS, 2.0).await;
    let row = ["B1", "B2", "B3", "B4", "B5", "B6", "B7", "B8"];
    tokio::join!(book(&mut ada, &row), book(&mut bob, &row));
    let has_outcome =
        "document.querySelector('[id^=B]:is([data-state=mine], [data-state=sold])') !== null";
    bob.until(has_outcome, json!(true)).await;
    cluster.kill(owner);

    // They continue while the show has no owner. Only a new socket can show them the other's seat in row D.
    ada.value("loseResponse()").await;
    tokio::join!(
        book(&mut ada, &["C1", "C2", "D1"]),
        book(&mut bob, &["C2", "C1", "D2"])
    );

    // Each seat belongs to exactly one of them.
    let mut bookings = Vec::new();
    for (tab, name) in [(&mut ada, ADA), (&mut bob, BOB)] {
        bookings.extend(own_seats(tab).await.into_iter().map(|seat| (seat, name)));
    }
    bookings.sort();
    let seats = Vec::from_iter(bookings.iter().map(|(seat, _)| seat.as_str()));
    let wanted = [&["A1", "A2"][..], &row, &["C1", "C2", "D1", "D2"]].concat();
    assert_eq!(seats, wanted, "{bookings:?}");
    assert_eq!(bookings[0].1, ADA);

    let map: Value = bookings.iter().cloned().collect();
    assert_eq!(sold_seats(&shop).await, map);
    for tab in [&mut ada, &mut bob] {
        tab.until(MAP, map.clone()).await;
        tab.until(CONNECTION, json!("Live")).await;
    }
    assert_rows_and_messages(&shop, &bookings).await;
}
