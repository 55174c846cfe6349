//! No socket of a Durable Object silently misses a message, or sees one that is lost later.
//!
//! The quick run loses the room's owner once in each way, and deploys once. Longer runs add a worker, outages of other
//! nodes, aborts and drains.

use std::time::{Duration, Instant};

use orama_tests::cluster::{Cluster, Net, Options, Outage, in_private_network};
use orama_tests::durable_objects::rooms::{
    self, HIBERNATING, MEMBERS, Room, RoomWorkload, SOCKETS, await_sum, expect_restart,
};
use orama_tests::{Rng, Tenant, seed, setting, size};
use serde_json::json;

use super::{NODES, THREE_NODES};

#[derive(Debug, Clone, Copy)]
enum Fault {
    Owner(Outage),
    /// An outage of a member that only has clients.
    Bystander(Outage),
    Deploy,
    Abort,
    Drain,
}

fn shuffled_faults(cluster: &Cluster, is_long: bool, rng: &mut Rng) -> Vec<Fault> {
    let mut faults = vec![Fault::Deploy];
    faults.extend(cluster.outages().into_iter().map(Fault::Owner));
    if is_long {
        faults.extend(cluster.outages().into_iter().map(Fault::Bystander));
        faults.extend([Fault::Abort, Fault::Drain]);
    }
    for i in (1..faults.len()).rev() {
        faults.swap(i, rng.below(i as u64 + 1) as usize);
    }
    faults
}

struct Run {
    cluster: Cluster,
    shop: Tenant,
    room: Room,
    workload: RoomWorkload,
    clients_per_node: usize,
    version: u64,
}

impl Run {
    async fn inject(&mut self, fault: Fault) {
        let nodes = self.cluster.running();
        let owner = rooms::owner(&self.cluster).await;
        let bystander = (owner + 1) % NODES;
        let name = self.cluster.name(owner);
        println!("{fault:?} while {name} owns the room");
        let sockets = self.workload.open_sockets(&nodes);
        match fault {
            Fault::Owner(outage) => self.lose(owner, outage).await,
            Fault::Bystander(outage) => self.lose(bystander, outage).await,
            Fault::Deploy => {
                self.version += 1;
                rooms::deploy(&self.shop, self.version).await;
                self.workload.await_closed(&sockets).await;
            }
            Fault::Abort => {
                self.room.abort().await;
                self.workload.await_closed(&sockets).await;
            }
            Fault::Drain => {
                let drain = async |query: &str| {
                    let path = format!("/nodes/{name}/drain{query}");
                    let reply = self.cluster.operate(bystander, &path, json!({})).await;
                    reply.expect(200);
                };
                drain("").await;
                self.workload.await_closed(&sockets).await;
                drain("?undo=1").await;
            }
        }
        self.cluster.converged(THREE_NODES).await;
        self.workload.await_progress(&nodes).await;
    }

    /// The outage lasts until the other nodes' clients are served, and the room has only their sockets.
    async fn lose(&mut self, lost: usize, outage: Outage) {
        let mut others = self.cluster.running();
        others.retain(|node| *node != lost);
        let members = Vec::from_iter(MEMBERS.into_iter().filter(|node| *node != lost));
        let stranded = self.workload.open_sockets(&[lost]);
        self.workload.begin_outage(&mut self.cluster, lost, outage);
        self.workload.await_progress(&others).await;
        let clients = others.len() * self.clients_per_node;
        await_sum(&self.cluster, &members, SOCKETS, clients).await;
        if outage != Outage::Pause {
            self.workload.await_closed(&stranded).await;
        }
        self.cluster.end_outage(lost, outage).await;
    }
}

/// Nothing is sent, so only the owner's own checks can close the sockets of its clients.
async fn cut_off_a_hibernating_room(cluster: &mut Cluster, shop: &Tenant) {
    let participants = Room::new(shop, "quiet").join_on_all_nodes(cluster).await;
    let owner = rooms::owner(cluster).await;
    await_sum(cluster, &[owner], HIBERNATING, participants.len()).await;
    cluster.isolate(owner);
    expect_restart(participants).await;
    await_sum(cluster, &[owner], SOCKETS, 0).await;
    cluster.heal();
    cluster.converged(THREE_NODES).await;
}

async fn run(net: Net, length: Duration) {
    let mut rng = Rng::new(seed());
    let is_long = size(!length.is_zero(), true);
    let options = Options {
        net,
        ..Options::default()
    };
    let mut cluster = Cluster::start(NODES, options).await;
    cluster.converged(THREE_NODES).await;
    let shop = cluster.node(0).tenant("shop").await;
    rooms::deploy(&shop, 1).await;
    if is_long {
        cluster.add_worker().await;
    }
    if cluster.can_cut() {
        cut_off_a_hibernating_room(&mut cluster, &shop).await;
    }

    let room = Room::new(&shop, "busy");
    let clients_per_node = size(1, 3);
    let workload = RoomWorkload::start(&cluster, &room, clients_per_node, &mut rng);
    workload.await_progress(&cluster.running()).await;
    let mut run = Run {
        cluster,
        shop,
        room,
        workload,
        clients_per_node,
        version: 1,
    };
    let began = Instant::now();
    loop {
        for fault in shuffled_faults(&run.cluster, is_long, &mut rng) {
            run.inject(fault).await;
        }
        if began.elapsed() >= length {
            break;
        }
    }
    run.workload.finish().await;
}

#[test]
fn sockets_get_every_message_or_close() {
    let length = Duration::from_secs(setting("ORAMA_CHAOS_SECS", 0));
    in_private_network(|net| run(net, length));
}
