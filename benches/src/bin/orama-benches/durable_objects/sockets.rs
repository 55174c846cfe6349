//! The memory of WebSockets in hibernating Durable Objects, compared with pub/sub subscribers.
//!
//! `DURABLE_OBJECTS_ROOMS` (500) is the number of rooms.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use orama_tests::setting;
use tokio::time::sleep;

use super::memory::{STARTS_METRIC, await_eviction, resident_mib};
use super::rooms::{Backend, Chat, NODES, Room};

const MEMBERS: usize = 10;
const ROOMS_AT_ONCE: usize = 8;
const OPEN_METRIC: &str = "orama_websockets_open";
const HIBERNATING_METRIC: &str = "orama_durable_object_hibernating_sockets";
/// A node returns its free heap pages to the kernel every 5 s.
const SETTLE_TIME: Duration = Duration::from_secs(7);

pub(crate) async fn section() -> anyhow::Result<String> {
    let count = setting("DURABLE_OBJECTS_ROOMS", 500).max(1) as usize;
    let sockets = count * MEMBERS;
    // Each kind has its own cluster, because it would reuse memory that the other has freed. Both run throughout,
    // because a process's share of the binary's pages depends on the number of processes.
    let objects = Chat::start().await?;
    let topics = Chat::start().await?;
    for chat in [&objects, &topics] {
        warm_up(chat, count).await.context("warming up")?;
    }
    let before = idle_mib([&objects, &topics]).await?;
    let mut object_rooms = open(&objects, Backend::Object, "room", count, MEMBERS).await?;
    let mut topic_rooms = open(&topics, Backend::Topic, "room", count, MEMBERS).await?;
    let after = idle_mib([&objects, &topics]).await?;

    let hibernating = objects.metric(HIBERNATING_METRIC).await;
    ensure!(
        hibernating == sockets as f64,
        "{hibernating} of {sockets} sockets hibernate"
    );
    let starts_before = objects.metric(STARTS_METRIC).await;
    exchange(&mut object_rooms).await.context("objects")?;
    exchange(&mut topic_rooms).await.context("topics")?;
    let starts = objects.metric(STARTS_METRIC).await - starts_before;
    ensure!(
        starts == count as f64,
        "waking {count} rooms started {starts} instances"
    );

    let mut text = format!(
        "## Memory of hibernating WebSockets\n\n\
         One cluster of {NODES} nodes gets {sockets} WebSockets in {count} [rooms](durable-objects/rooms/worker.js), \
         and another gets as many subscribers on {count} pub/sub topics. The members of a room are spread over all \
         nodes, and exchange one message. Memory is the sum of the nodes' proportional set sizes, {SETTLE_TIME:?} \
         after the last object was evicted. Afterwards, a message must wake each room and reach all of its members.\n\n\
         Growth is measured from the same state in both clusters: the nodes are fresh, have the Worker, and have \
         served {count} other rooms and {count} other topics with one client each, which has left. So it leaves out \
         the compiled Worker and the pool of instance memory, which do not grow with the sockets.\n\n\
         | {sockets} sockets | Before | After | Growth | Per socket |\n|---|---|---|---|---|\n"
    );
    let growth = [0, 1].map(|i| after[i] - before[i]);
    for (i, name) in ["Hibernating objects", "Pub/sub"].into_iter().enumerate() {
        writeln!(
            text,
            "| {name} | {:.0} MiB | {:.0} MiB | **{:.0} MiB** | {:.1} KiB |",
            before[i],
            after[i],
            growth[i],
            growth[i] * 1_024.0 / sockets as f64
        )?;
    }
    ensure!(
        growth.iter().all(|mib| *mib > 0.0),
        "the nodes' noise exceeds the memory of the sockets:\n{text}"
    );
    let ratio = growth[0] / growth[1];
    Ok(format!(
        "{text}\nA hibernating socket takes the memory of **{ratio:.2}** subscribers.\n"
    ))
}

/// Fills the caches that grow with the number of live objects, with few sockets.
async fn warm_up(chat: &Chat, count: usize) -> anyhow::Result<()> {
    for backend in [Backend::Object, Backend::Topic] {
        drop(open(chat, backend, "warm-up", count, 1).await?);
    }
    for i in 0..NODES {
        chat.cluster.node(i).await_metric(OPEN_METRIC, 0.0).await;
    }
    Ok(())
}

/// Opens rooms, each of which has then exchanged one message.
async fn open(
    chat: &Chat,
    backend: Backend,
    prefix: &str,
    count: usize,
    members: usize,
) -> anyhow::Result<Vec<Room>> {
    let opening = stream::iter(0..count).map(|number| async move {
        let name = format!("{prefix}-{number}");
        let mut room = chat.open(backend, &name, members, number).await?;
        room.exchange(0).await.context(name)?;
        anyhow::Ok(room)
    });
    opening.buffered(ROOMS_AT_ONCE).try_collect().await
}

async fn exchange(rooms: &mut [Room]) -> anyhow::Result<()> {
    for (number, room) in rooms.iter_mut().enumerate() {
        let exchanged = room.exchange(number).await;
        exchanged.with_context(|| format!("room {number}"))?;
    }
    Ok(())
}

/// The memory of each cluster when no object is live.
async fn idle_mib(chats: [&Chat; 2]) -> anyhow::Result<[f64; 2]> {
    for chat in chats {
        for i in 0..NODES {
            await_eviction(chat.cluster.node(i)).await?;
        }
    }
    sleep(SETTLE_TIME).await;
    let mut mib = [0.0; 2];
    for (sum, chat) in mib.iter_mut().zip(chats) {
        for i in 0..NODES {
            *sum += resident_mib(chat.cluster.node(i))?;
        }
    }
    Ok(mib)
}
