//! The steps that add, stop and remove members.

use std::time::{Duration, Instant};

use orama_tests::disk_faults::Area;
use orama_tests::{PATIENCE, eventually};
use serde_json::json;

use super::{MEMBERS_MIN, Turnover};

/// How long a leaving member must have said that it waits before the new members' disks recover. The outcome must not
/// depend on this time, which only gives a wrong removal the chance to happen.
const HOLD_BACK: Duration = Duration::from_secs(2);
/// The disks also recover after this time, so that a leave that waits without saying so finishes too.
const HOLD_BACK_MAX: Duration = Duration::from_secs(20);
/// The areas that hold a new member back, each with a word by which a leaving member says so.
const KINDS: [(Area, &str); 3] = [
    (Area::DatabaseCopies, "rebuild"),
    (Area::Blobs, "module"),
    (Area::Files, "file"),
];

impl Turnover {
    /// Adds a member that cannot store a random choice of kinds for now.
    pub(super) async fn join(&mut self) {
        let mut areas = KINDS.map(|(area, _)| area).to_vec();
        areas.retain(|_| self.rng.below(2) == 0);
        self.join_held_back(&areas).await;
    }

    async fn join_held_back(&mut self, areas: &[Area]) {
        let new = self.cluster.add_later();
        let name = self.cluster.name(new);
        self.log(&format!("  {name} joins, and cannot write {areas:?}"));
        for area in areas.iter().filter(|it| **it != Area::DatabaseCopies) {
            self.faults.fail(self.cluster.node(new), *area);
        }
        self.cluster.start_node(new).await;
        // A member needs the databases of its first groups to be ready, so this fault holds back only later ones.
        if areas.contains(&Area::DatabaseCopies) {
            self.faults
                .fail(self.cluster.node(new), Area::DatabaseCopies);
        }
        self.members.push(new);
    }

    /// Chooses a member to remove. If the cluster is too small for that, another joins first.
    pub(super) async fn spare_member(&mut self) -> usize {
        let member = self.rng.pick(&self.members);
        if self.members.len() == MEMBERS_MIN {
            self.join().await;
        }
        member
    }

    /// Stops sending requests to a member, and returns another to ask instead.
    fn take_out(&mut self, member: usize) -> usize {
        self.members.retain(|other| *other != member);
        self.rng.pick(&self.members)
    }

    pub(super) async fn leave(&mut self, member: usize) {
        self.log(&format!("  {} leaves", self.cluster.name(member)));
        let via = self.take_out(member);
        self.cluster.begin_leave(via, member);
        self.hold_back(via, member).await;
        self.cluster.await_left(via, member).await;
    }

    /// Keeps each kind of disk fault until the member has left, or until that kind has visibly held it back.
    async fn hold_back(&self, via: usize, member: usize) {
        let began = Instant::now();
        let mut waiting_since = began;
        while let Some(member) = self.cluster.member(via, member).await {
            if member.waiting_for.is_empty() {
                waiting_since = Instant::now();
            }
            if began.elapsed() > HOLD_BACK_MAX {
                self.faults.heal_all();
                return;
            }
            if waiting_since.elapsed() > HOLD_BACK {
                let reasons = member.waiting_for.join(", ");
                self.log(&format!("  it waits for {reasons}"));
                for (area, word) in KINDS {
                    if reasons.contains(word) {
                        self.faults.heal(area);
                    }
                }
                waiting_since = Instant::now();
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    pub(super) async fn interrupted_leave(&mut self) {
        let member = self.spare_member().await;
        let name = self.cluster.name(member);
        let via = self.take_out(member);
        self.await_permission(via, member).await;
        self.cluster.begin_leave(via, member);
        eventually(async || match self.cluster.member(via, member).await {
            Some(member) if member.state == "active" => Err(format!("{name} is not leaving")),
            _ => Ok(()),
        })
        .await;
        tokio::time::sleep(Duration::from_millis(self.rng.below(500))).await;
        self.log(&format!("  {name} is killed while it leaves, and restarts"));
        self.cluster.kill(member);
        // It may have been removed just in time, and then fails to start.
        self.cluster.node(member).allow_error("removed");
        self.cluster.spawn(member);
        self.hold_back(via, member).await;
        eventually(async || match self.cluster.member(via, member).await {
            Some(member) => Err(format!("{name} waits for {:?}", member.waiting_for)),
            None => Ok(()),
        })
        .await;
        let node = self.cluster.node_mut(member);
        node.terminate();
        node.wait(PATIENCE).await;
    }

    /// Returns as soon as the CLI says that a member may be stopped. The disks recover only if it refuses.
    async fn await_permission(&self, via: usize, member: usize) {
        let output = self.cluster.status_without(via, member).await;
        self.log(&format!("  {}", output.all().trim()));
        if output.code != 0 {
            self.faults.heal_all();
            self.cluster.await_may_stop(via, member).await;
        }
    }

    /// Stops or kills a member once that is allowed, and verifies that everything works without it. Returns a member
    /// that still runs.
    async fn take_down(&mut self, member: usize) -> usize {
        let name = self.cluster.name(member);
        let via = self.take_out(member);
        self.await_permission(via, member).await;
        if self.rng.below(3) == 0 {
            self.log(&format!("  {name} is stopped"));
            self.cluster.stop(member).await;
        } else {
            self.log(&format!("  {name} is killed during writes"));
            let delay = Duration::from_millis(self.rng.below(20));
            let writes = self.namespaces.iter_mut().map(|namespace| {
                namespace.connect(self.cluster.node(via));
                async move {
                    for _ in 0..3 {
                        namespace.write().await;
                    }
                }
            });
            let writes = futures::future::join_all(writes);
            let kill = async {
                tokio::time::sleep(delay).await;
                self.cluster.kill(member);
                // A write may need a replica that waits for its disk.
                self.faults.heal_all();
            };
            tokio::join!(writes, kill);
        }
        self.verify(via).await;
        via
    }

    pub(super) async fn outage(&mut self) {
        let member = self.rng.pick(&self.members);
        self.take_down(member).await;
        self.cluster.start_node(member).await;
        self.members.push(member);
    }

    pub(super) async fn replace_disk(&mut self) {
        let member = self.rng.pick(&self.members);
        self.take_down(member).await;
        self.log("  it returns with an empty disk");
        self.cluster.wipe(member);
        self.cluster.start_node(member).await;
        self.members.push(member);
    }

    pub(super) async fn remove_dead(&mut self) {
        let member = self.spare_member().await;
        let via = self.take_down(member).await;
        self.log("  it is removed");
        let response = self.cluster.remove_dead(via, member, json!({})).await;
        assert_eq!(response.lost, [""; 0]);
    }

    /// Replaces all members with new ones, which get no database copy or module until a leave waits for it.
    pub(super) async fn replace_all(&mut self) {
        for member in self.members.clone() {
            if self.members.len() == MEMBERS_MIN {
                let areas = [Area::DatabaseCopies, Area::Blobs];
                self.join_held_back(&areas).await;
            }
            self.leave(member).await;
        }
    }
}
