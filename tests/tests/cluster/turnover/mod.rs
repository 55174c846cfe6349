//! Random sequences of deploys, writes, restores, joins, leaves and kills, which end with none of the first members
//! left. Nothing that was acknowledged may be lost, as long as the operator does only what Orama says is safe.
//!
//! `ORAMA_TEST_SEED` repeats a sequence, and `ORAMA_TURNOVER_STEPS` sets its length.

mod members;

use std::time::Instant;

use orama_tests::cluster::Cluster;
use orama_tests::disk_faults::{Area, DiskFaults};
use orama_tests::{Acknowledged, Rng, seed, setting};

const NAMESPACES: [&str; 3] = ["shop", "blog", "chat"];
const FUNCTIONS: [&str; 2] = ["site", "api"];
/// With two groups, a fourth member causes rebalancing.
const DATA_GROUPS: u32 = 2;
/// Fewer members cannot spare one.
const MEMBERS_MIN: usize = 3;
const MEMBERS_MAX: usize = 5;

#[derive(Debug, Clone, Copy)]
enum Step {
    Write,
    Deploy,
    Upload,
    Restore,
    Scrub,
    Join,
    Leave,
    /// A leaving member is killed and started again.
    InterruptedLeave,
    /// A member is stopped or killed, and started again.
    Outage,
    /// A member is killed, and returns under its name with an empty disk.
    ReplaceDisk,
    /// A member is killed and removed.
    RemoveDead,
}

/// A step that is listed twice is twice as likely.
const STEPS: [Step; 15] = [
    Step::Write,
    Step::Deploy,
    Step::Deploy,
    Step::Upload,
    Step::Restore,
    Step::Restore,
    Step::Scrub,
    Step::Join,
    Step::Leave,
    Step::Leave,
    Step::InterruptedLeave,
    Step::Outage,
    Step::Outage,
    Step::ReplaceDisk,
    Step::RemoveDead,
];

struct Turnover {
    cluster: Cluster,
    /// New members are often slow to receive some kind of data, as they would be if there were a lot of it.
    faults: DiskFaults,
    rng: Rng,
    /// The running members, by their index in the cluster.
    members: Vec<usize>,
    namespaces: Vec<Acknowledged>,
    began: Instant,
}

impl Turnover {
    /// Starts three members, with data of every kind in every namespace.
    async fn start(rng: Rng) -> Self {
        let began = Instant::now();
        let faults = DiskFaults::default();
        let cluster = Cluster::start(MEMBERS_MIN, faults.options(DATA_GROUPS)).await;
        let mut namespaces = Vec::new();
        for name in NAMESPACES {
            let mut namespace = Acknowledged::create(cluster.node(0), name).await;
            namespace.deploy(FUNCTIONS[0]).await;
            namespace.upload().await;
            namespace.restore().await;
            namespaces.push(namespace);
        }
        Self {
            members: cluster.running(),
            cluster,
            faults,
            rng,
            namespaces,
            began,
        }
    }

    fn log(&self, text: &str) {
        println!("{:>6.1} s  {text}", self.began.elapsed().as_secs_f64());
    }

    async fn take(&mut self, step: Step) {
        match step {
            Step::Write => self.any_namespace().write().await,
            Step::Deploy => {
                let name = self.rng.pick(&FUNCTIONS);
                self.faults.heal(Area::Blobs);
                self.any_namespace().deploy(name).await;
            }
            Step::Upload => {
                self.faults.heal(Area::Files);
                self.any_namespace().upload().await;
            }
            Step::Restore => {
                let changes = self.rng.pick(&[1, 2, 3]);
                self.faults.heal(Area::DatabaseCopies);
                let namespace = self.any_namespace();
                namespace.write().await;
                let reply = namespace.try_restore(changes).await;
                self.log(&format!("  {changes} changes back: {reply:?}"));
            }
            Step::Scrub => {
                self.faults.heal(Area::DatabaseCopies);
                self.any_namespace().scrub().await;
            }
            Step::Join if self.members.len() < MEMBERS_MAX => self.join().await,
            Step::Join | Step::Leave => {
                let member = self.spare_member().await;
                self.leave(member).await;
            }
            Step::InterruptedLeave => self.interrupted_leave().await,
            Step::Outage => self.outage().await,
            Step::ReplaceDisk => self.replace_disk().await,
            Step::RemoveDead => self.remove_dead().await,
        }
    }

    /// A random namespace, connected to a random member.
    fn any_namespace(&mut self) -> &mut Acknowledged {
        let via = self.rng.pick(&self.members);
        let index = self.rng.below(NAMESPACES.len() as u64) as usize;
        let name = self.cluster.name(via);
        self.log(&format!("  {} through {name}", NAMESPACES[index]));
        let namespace = &mut self.namespaces[index];
        namespace.connect(self.cluster.node(via));
        namespace
    }

    /// Verifies every namespace through one member.
    async fn verify(&mut self, via: usize) {
        self.log(&format!("  verifying through {}", self.cluster.name(via)));
        // A node serves a static asset only from its own disk.
        self.faults.heal_all();
        for namespace in &mut self.namespaces {
            namespace.connect(self.cluster.node(via));
            namespace.verify().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes; `./check --full` runs it"]
async fn nothing_is_lost_while_all_members_are_replaced() {
    let mut turnover = Turnover::start(Rng::new(seed())).await;
    for number in 1..=setting("ORAMA_TURNOVER_STEPS", 20) {
        let step = turnover.rng.pick(&STEPS);
        turnover.log(&format!("step {number}: {step:?}"));
        turnover.take(step).await;
    }
    turnover.log("replacing every member");
    turnover.replace_all().await;
    for via in turnover.members.clone() {
        turnover.verify(via).await;
    }
    turnover.log("done");
}
