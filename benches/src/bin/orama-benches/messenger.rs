//! 10,000 users of `examples/messenger` in one group, on one node with 2 GiB.

use std::cell::Cell;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{anyhow, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use orama_benches::statistics::format_duration;
use orama_tests::{Node, Orama, Socket, Tenant};
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio::time::{interval_at, sleep};

use crate::cluster::idle::cpu_seconds;
use crate::websockets::resident_kib;

const USERS: u32 = 10_000;
const GROUP: &str = "user0/all";
const PING_INTERVAL: Duration = Duration::from_secs(25);
const WINDOW: Duration = Duration::from_secs(50);
const CONNECTING_AT_ONCE: usize = 32;

pub(crate) async fn section() -> anyhow::Result<String> {
    let node = Node::builder()
        .default_concurrency()
        .env("ORAMA_MEMORY_LIMIT", "2GiB")
        .env("ORAMA_MAX_CONNECTIONS", "16384")
        .env("ORAMA_LOG", "warn")
        .start()
        .await;
    let owner = node.tenant("chat").await;
    deploy(&owner).await?;
    let turns = Semaphore::new(CONNECTING_AT_ONCE);
    let connected = Cell::new(0);
    let pongs = Cell::new(0);
    let users = stream::iter(0..USERS)
        .map(async |number| {
            let turn = turns.acquire().await?;
            let mut socket = sign_in(&node, &owner, number).await?;
            drop(turn);
            connected.set(connected.get() + 1);
            ping_until_message(&mut socket, number, &pongs).await?;
            anyhow::Ok(socket)
        })
        .buffer_unordered(USERS as usize)
        .try_collect::<Vec<_>>();
    let measure = async {
        let started = Instant::now();
        while connected.get() < USERS {
            sleep(Duration::from_millis(100)).await;
        }
        let connecting = format_duration(started.elapsed());
        let cpu_before = cpu_seconds(node.pid())?;
        pongs.set(0);
        sleep(WINDOW).await;
        let cores = (cpu_seconds(node.pid())? - cpu_before) / WINDOW.as_secs_f64();
        let mib = resident_kib(node.pid())? / 1024.0;
        let cells = format!("{connecting} | {mib:.0} MiB | {} | {cores:.3}", pongs.get());
        let mut sender = sign_in(&node, &owner, 0).await?;
        let sent_at = Instant::now();
        sender
            .exchange(json!({"op": "send", "id": "1", "to": GROUP, "text": "hello"}).to_string())
            .await;
        anyhow::Ok((cells, sent_at))
    };
    let (sockets, (cells, sent_at)) = tokio::try_join!(users, measure)?;
    Ok(format!(
        "## Users of the messenger\n\n\
         One namespace on a node with `--memory-limit 2GiB --max-connections 16384`. Each user gets a token, connects, \
         syncs one group, and pings every {PING_INTERVAL:?}. Pongs and the node's CPU are counted for {WINDOW:?}.\n\n\
         | Users | All connected | Memory | Pongs | Cores | Message to all |\n|--:|--:|--:|--:|--:|--:|\n\
         | {} | {cells} | {} |\n",
        sockets.len(),
        format_duration(sent_at.elapsed())
    ))
}

async fn deploy(owner: &Tenant) -> anyhow::Result<()> {
    let orama = Orama::for_tenant(owner);
    let copied = Command::new("cp")
        .args(["-r", "--parents", "examples/messenger", "sdk/go"])
        .arg(orama.home())
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
        .status()?;
    ensure!(copied.success(), "the example cannot be copied");
    let example = orama.home().join("examples/messenger");
    orama.ok_in(&example, &["db", "migrate"]).await;
    orama
        .ok_in(&example, &["function", "deploy", "router"])
        .await;
    let members = format!(
        "INSERT INTO members WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT {USERS}) \
         SELECT '{GROUP}', 'user' || i FROM n"
    );
    orama.ok(&["db", "exec", &members]).await;
    Ok(())
}

async fn sign_in(node: &Node, owner: &Tenant, number: u32) -> anyhow::Result<Socket> {
    let user = node.user(owner, &format!("user{number}"), json!({})).await;
    let mut socket = Socket::open(&user, "router").await;
    let reply: Value = socket.exchange(r#"{"op":"sync"}"#).await.parse()?;
    ensure!(reply["result"][GROUP] == 0, "{reply}");
    Ok(socket)
}

async fn ping_until_message(
    socket: &mut Socket,
    number: u32,
    pongs: &Cell<u32>,
) -> anyhow::Result<()> {
    // Users who connect together ping at different times.
    let first = Instant::now() + PING_INTERVAL * (number % 1000) / 1000;
    let mut pings = interval_at(first.into(), PING_INTERVAL);
    loop {
        tokio::select! {
            _ = pings.tick() => socket.send("ping").await,
            frame = socket.next() => {
                let frame = frame.map_err(|code| anyhow!("closed with {code:?}"))?;
                if frame != "pong" {
                    ensure!(frame.contains("hello"), "{frame}");
                    return Ok(());
                }
                pongs.set(pongs.get() + 1);
            }
        }
    }
}
