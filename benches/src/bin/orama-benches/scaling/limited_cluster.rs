//! A member and workers, each in a cgroup with a CPU quota, and functions with a known CPU time.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use orama_benches::load::Request;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Deploy, Node, Tenant, guests};

use crate::cluster::idle::cpu_seconds;

/// The period that Kubernetes uses, in microseconds.
const PERIOD: u64 = 100_000;

/// Rounds of [`guests::computes`] in a microsecond on this machine.
#[derive(Clone, Copy)]
pub(crate) struct Speed(f64);

pub(crate) async fn calibrate() -> anyhow::Result<Speed> {
    const ROUNDS: u32 = 50_000_000;
    let node = Node::start().await;
    let tenant = node.tenant("calibration").await;
    let module = guests::computes(ROUNDS, 0);
    tenant.deploy(Deploy::new("loop", &module)).await;
    tenant.invoke("loop", "").await.expect(200);
    // Use CPU time: on a busy machine, wall time would make the functions cheaper than their labels say.
    let before = cpu_seconds(node.pid())?;
    let mut seconds = 0.0_f64;
    let mut rounds = 0.0_f64;
    while seconds < 1.0 {
        tenant.invoke("loop", "").await.expect(200);
        rounds += f64::from(ROUNDS);
        seconds = cpu_seconds(node.pid())? - before;
    }
    Ok(Speed(rounds / (seconds * 1e6)))
}

/// A cgroup with its quota in percent of a core. It is removed when this is dropped.
struct Cgroup(PathBuf, u64);

impl Cgroup {
    fn new(name: &str, percent: u64) -> std::io::Result<Self> {
        let root = Path::new("/sys/fs/cgroup");
        let group = if root.join("cgroup.controllers").exists() {
            Self(root.join(name), percent)
        } else {
            Self(root.join("cpu").join(name), percent)
        };
        fs::create_dir(&group.0)?;
        group.limit(percent)?;
        Ok(group)
    }

    fn limit(&self, percent: u64) -> std::io::Result<()> {
        let version_2 = self.0.join("cpu.max");
        let quota = PERIOD * percent / 100;
        if version_2.exists() {
            fs::write(version_2, format!("{quota} {PERIOD}"))
        } else {
            fs::write(self.0.join("cpu.cfs_quota_us"), quota.to_string())
        }
    }

    /// A command that runs its arguments in the group.
    fn wrapper(&self) -> Vec<String> {
        let script = r#"echo $$ >"$0/cgroup.procs" && exec "$@""#;
        let words = ["sh", "-c", script, &self.0.to_string_lossy()];
        words.map(str::to_owned).into()
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.0) {
            eprintln!("{} is left behind: {error}", self.0.display());
        }
    }
}

pub(crate) struct LimitedCluster {
    pub(crate) nodes: Cluster,
    /// A client of the member.
    pub(crate) tenant: Tenant,
    // Declared after the nodes so that it is dropped after them: only an empty cgroup can be removed.
    groups: Vec<Cgroup>,
}

impl LimitedCluster {
    /// Starts a node for each quota, given in percent of a core. The first one is the member.
    pub(crate) async fn start(quotas: &[u64], args: &[&str]) -> anyhow::Result<Self> {
        let mut cluster = Self::of_members(1, quotas, args).await?;
        for _ in 1..quotas.len() {
            cluster.nodes.add_worker().await;
        }
        Ok(cluster)
    }

    /// Starts only the members. The other quotas are for workers that are added later.
    pub(crate) async fn of_members(
        members: usize,
        quotas: &[u64],
        args: &[&str],
    ) -> anyhow::Result<Self> {
        let name = |node| format!("orama-bench-{}-{node}", std::process::id());
        let groups: Result<Vec<_>, _> = quotas
            .iter()
            .enumerate()
            .map(|(node, percent)| Cgroup::new(&name(node), *percent))
            .collect();
        let groups = groups.context("cgroups cannot be created; this needs root")?;
        let options = Options {
            args: args.iter().map(|arg| (*arg).to_owned()).collect(),
            env: vec![("ORAMA_LOG".into(), "warn".into())],
            wrappers: groups.iter().map(Cgroup::wrapper).collect(),
            ..Options::default()
        };
        let nodes = match members {
            1 => Cluster::founder(options).await,
            _ => Cluster::start(members, options).await,
        };
        let tenant = nodes.node(0).tenant("shop").await;
        Ok(Self {
            nodes,
            tenant,
            groups,
        })
    }

    /// Runs `work` with the member's quota raised to a whole core.
    pub(crate) async fn with_fast_member(
        &self,
        work: impl Future<Output = ()>,
    ) -> std::io::Result<()> {
        let member = &self.groups[0];
        member.limit(100)?;
        work.await;
        member.limit(member.1)
    }

    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        let nodes = 0..self.nodes.len();
        nodes.map(|node| self.nodes.node(node).addr()).collect()
    }

    /// Deploys a function that computes and then waits. Returns the request that invokes it.
    pub(crate) async fn deploy(
        &self,
        name: &str,
        speed: Speed,
        micros: u64,
        wait_ms: u64,
    ) -> Request {
        let module = guests::computes((speed.0 * micros as f64) as u32, wait_ms);
        self.tenant.deploy(Deploy::new(name, &module)).await;
        invocation(&self.tenant, name)
    }
}

pub(crate) fn invocation(tenant: &Tenant, function: &str) -> Request {
    let path = format!("/v1/functions/{function}/invoke");
    Request::post(&path, &tenant.credential, b"{}")
}
