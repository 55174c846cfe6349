//! Busy objects share the node's threads, wherever its hibernating rooms last ran.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use futures::future::join_all;
use orama_tests::Node;
use orama_tests::durable_objects::rooms::{Room, deploy};

const BUSY: usize = 8;

/// The clock ticks that each thread has spent in user mode.
fn cpu_ticks(node: &Node) -> BTreeMap<PathBuf, u32> {
    let threads = fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap();
    let read = |thread: fs::DirEntry| {
        let stat = fs::read_to_string(thread.path().join("stat")).ok()?;
        let ticks = stat.rsplit_once(") ")?.1.split(' ').nth(11)?;
        Some((thread.path(), ticks.parse().ok()?))
    };
    threads.flatten().filter_map(read).collect()
}

/// Gives each room the same work while no object is live, and returns the busiest thread's share of the CPU time.
async fn largest_share(node: &Node, rooms: &[Room]) -> f64 {
    node.await_metric("orama_durable_objects_live", 0.0).await;
    for room in rooms {
        room.messages().await;
    }
    let before = cpu_ticks(node);
    join_all(
        rooms
            .iter()
            .map(async |room| room.call("compute").await.unwrap()),
    )
    .await;
    let mut total = 0;
    let mut largest = 0;
    for (thread, ticks) in cpu_ticks(node) {
        let used = ticks - before.get(&thread).unwrap_or(&0);
        total += used;
        largest = largest.max(used);
    }
    println!("the busiest thread used {largest} of {total} ticks");
    f64::from(largest) / f64::from(total)
}

#[tokio::test(flavor = "multi_thread")]
async fn new_and_waking_objects_are_spread_over_the_threads() {
    let threads = std::thread::available_parallelism().unwrap().get();
    if threads == 1 {
        orama_proto::report_skipped!("the machine has one core");
        return;
    }
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    deploy(&shop, 1).await;
    // New objects go to the threads in turn, so the rooms that get a socket share one thread.
    let mut hibernating = Vec::new();
    let mut participants = Vec::new();
    for number in 0..BUSY * threads.min(8) {
        let room = Room::new(&shop, &format!("room-{number}"));
        if number % threads.min(8) == 0 {
            participants.push(room.join("ada").await);
            hibernating.push(room);
        } else {
            room.messages().await;
        }
    }
    let new = Vec::from_iter((0..BUSY).map(|number| Room::new(&shop, &format!("new-{number}"))));
    let measure = async {
        for rooms in [&new, &hibernating] {
            assert!(largest_share(&node, rooms).await < 0.75);
        }
    };
    // Reading responds to the node's pings.
    let frames = join_all(participants.iter_mut().map(|it| it.socket.next()));
    tokio::select! {
        () = measure => {}
        frames = frames => panic!("{frames:?}"),
    }
    for participant in &mut participants {
        participant.say("awake").await;
        assert_eq!(participant.receive().await.unwrap(), "awake");
    }
}
