//! Starting, stopping, moving and wiping the nodes of a cluster.

use std::time::Duration;

use super::{Cluster, JoinMode, Options, SECRET, Slot, SmallDisk};
use crate::node::{Node, StartFailure};

impl Cluster {
    /// Starts a single-node cluster that other nodes can join.
    pub async fn founder(options: Options) -> Self {
        Self::start(1, options).await
    }

    /// Creates a node without starting it, and returns its index.
    pub(super) fn prepare(&mut self, join_mode: JoinMode) -> usize {
        let i = self.len();
        self.links.add();
        let disk = self
            .options
            .small_disks
            .iter()
            .find(|(node, _)| *node == i)
            .map(|(_, mib)| SmallDisk::new(self.home.path().join(format!("disk-{}", i + 1)), *mib));
        let data_dir = match &disk {
            Some(disk) => disk.path().join("data"),
            None => self.home.path().join(self.name(i)),
        };
        let mut builder = Node::builder()
            .data_dir(data_dir)
            .env("ORAMA_MASTER_KEY", &self.master_key)
            .env("ORAMA_CLUSTER_SECRET", SECRET)
            .env("ORAMA_NODE_NAME", self.name(i))
            .ready_within(self.options.ready_within);
        for (name, value) in &self.options.env {
            builder = builder.env(name, value);
        }
        if self.options.eager_readiness {
            builder = builder.eager_readiness();
        }
        if let Some(program) = &self.options.program {
            builder = builder.binary(program);
        }
        for text in &self.options.allowed {
            builder = builder.allow_error(text);
        }
        let proxy = self.options.latency.as_ref().map(|latency| {
            let proxy = latency.proxy(self.links.own_address(), self.links.socket(i));
            format!("/ip4/{}/tcp/{}", proxy.ip(), proxy.port())
        });
        self.slots.push(Slot {
            proxy,
            node: builder.prepare(),
            join_mode,
            disk,
        });
        i
    }

    /// A node's command-line arguments, with the current addresses of its peers.
    fn arguments(&self, i: usize) -> Vec<String> {
        let mut args = vec!["--mesh-listen".into(), self.links.multiaddr(i)];
        if let JoinMode::Bootstrap(count) = self.slots[i].join_mode {
            args.extend(["--bootstrap-expect".into(), count.to_string()]);
        }
        if self.slots[i].join_mode == JoinMode::Worker {
            args.push("--worker".into());
        }
        for other in (0..self.len()).filter(|other| *other != i) {
            let proxy = self.slots[other].proxy.clone();
            args.extend([
                "--join".into(),
                proxy.unwrap_or_else(|| self.links.multiaddr(other)),
            ]);
        }
        if let Some(proxy) = &self.slots[i].proxy {
            args.extend(["--mesh-advertise".into(), proxy.clone()]);
        }
        args.extend(self.options.args.iter().cloned());
        args
    }

    /// Starts a stopped node without waiting for it.
    pub fn spawn(&mut self, i: usize) {
        let args = self.arguments(i);
        let mut wrapper = self.links.wrapper(i);
        let host = self.links.host(i);
        wrapper.extend(self.options.wrappers.get(i).into_iter().flatten().cloned());
        let node = &mut self.slots[i].node;
        node.reconfigure(|builder| builder.args(args).wrapper(wrapper).host(&host));
        node.spawn();
    }
    /// Waits until a starting node is ready. Fails the test if it exits or times out.
    pub async fn await_ready(&mut self, i: usize) -> Duration {
        let name = self.name(i);
        match self.slots[i].node.await_ready().await {
            Ok(startup_time) => startup_time,
            Err(failure) => panic!(
                "{name} did not become ready ({:?}); its log:\n{}",
                failure.status, failure.stderr
            ),
        }
    }
    /// Waits until a starting node fails.
    pub async fn await_start_failure(&mut self, i: usize) -> StartFailure {
        let result = self.slots[i].node.await_ready().await;
        result.expect_err("the node became ready")
    }
    /// Starts a stopped node and waits until it is ready.
    pub async fn start_node(&mut self, i: usize) -> Duration {
        self.spawn(i);
        self.await_ready(i).await
    }
    /// Starts a node. Returns an error if it exits before it is ready.
    pub async fn try_start_node(&mut self, i: usize) -> Result<Duration, StartFailure> {
        self.spawn(i);
        self.slots[i].node.await_ready().await
    }

    /// Adds a member, waits until it is ready, and returns its index.
    pub async fn add(&mut self) -> usize {
        let i = self.prepare(JoinMode::Join);
        self.start_node(i).await;
        i
    }
    /// Adds a worker, waits until it is ready, and returns its index.
    pub async fn add_worker(&mut self) -> usize {
        let i = self.spawn_worker();
        self.await_ready(i).await;
        i
    }
    /// Adds a worker and does not wait for it.
    pub fn spawn_worker(&mut self) -> usize {
        let i = self.add_worker_later();
        self.spawn(i);
        i
    }
    /// Prepares a worker that joins the cluster once it is started.
    pub fn add_worker_later(&mut self) -> usize {
        self.prepare(JoinMode::Worker)
    }
    /// Prepares a node that joins the cluster once it is started.
    pub fn add_later(&mut self) -> usize {
        self.prepare(JoinMode::Join)
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self, i: usize) {
        self.slots[i].node.kill();
    }
    /// Sends SIGTERM, and asserts exit code 0.
    pub async fn stop(&mut self, i: usize) {
        self.slots[i].node.stop().await;
    }
    /// Sends SIGKILL to all running nodes.
    pub fn kill_all(&mut self) {
        for i in self.running() {
            self.kill(i);
        }
    }

    /// Gives a stopped node another mesh address for its next start.
    pub fn change_address(&mut self, i: usize) {
        assert!(!self.node(i).is_running(), "only a stopped node can move");
        self.links.change_address(i);
        self.apply_faults();
    }
    /// Kills all nodes and restarts them at new addresses.
    pub async fn restart_all_at_new_addresses(&mut self) {
        self.kill_all();
        for i in 0..self.len() {
            self.change_address(i);
        }
        self.start_all().await;
    }
    /// Starts all nodes, which must be stopped, and waits until they are ready.
    pub async fn start_all(&mut self) {
        for i in 0..self.len() {
            self.spawn(i);
        }
        for i in 0..self.len() {
            self.await_ready(i).await;
        }
    }
    /// Deletes the data directory of a stopped node. On its next start, it joins with its old name and a new identity.
    pub fn wipe(&mut self, i: usize) {
        assert!(!self.node(i).is_running(), "only a stopped node is wiped");
        std::fs::remove_dir_all(self.node(i).data_dir()).expect("emptying the data directory");
        self.slots[i].join_mode = JoinMode::Join;
    }
}
