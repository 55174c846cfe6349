//! `orama dev --nodes N`: runs each node of a local cluster as a child process, so that any of them can be killed.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, ensure};
use futures::future::try_join_all;
use orama_cli::child_node::ChildNode;
use orama_proto::node_settings::{Flags, SETTINGS};
use rustix::process::{Pid, Signal, kill_process};
use tokio::signal::unix::{SignalKind, signal};

use super::announce::announce;
use super::signals::StopSignals;
use super::watch::{Watched, print_line};
use super::{dev, environment, stored_secret};
use crate::config::{ADMIN_TOKEN, CLUSTER_SECRET, Config, MASTER_KEY, Secret};

/// The distance between the ports of two nodes.
const PORT_STEP: u16 = 10;

/// How one node is started.
struct Launch {
    name: String,
    flags: BTreeMap<&'static str, String>,
    secrets: Vec<(&'static str, Secret)>,
    log: PathBuf,
}

impl Launch {
    fn start(&self) -> anyhow::Result<ChildNode> {
        ChildNode::start(&self.log, |command| {
            for (name, value) in &self.flags {
                command.arg(format!("--{}={value}", name.replace('_', "-")));
            }
            for (name, secret) in &self.secrets {
                command.env(name, secret.expose().as_str());
            }
        })
    }
}

pub(super) async fn run(
    mut config: Config,
    flags: &Flags,
    count: u16,
    watched: Option<Watched>,
) -> anyhow::Result<()> {
    let mut signals = StopSignals::new()?;
    let mut dir = config.settings.data_dir.clone();
    if flags.get("data_dir").is_none() && environment("ORAMA_DATA_DIR").is_none() {
        // A single node keeps its data.
        dir = dir.components().collect();
        dir.as_mut_os_string().push("-cluster");
    }
    let _lock = claim_directory(&dir, count)?;
    let launches = plan(&mut config, flags, &dir, count)?;
    let admin_token = config.admin_token.context(ADMIN_TOKEN)?;
    let mut nodes = launches
        .iter()
        .map(Launch::start)
        .collect::<Result<Vec<_>, _>>()?;
    let result = tokio::select! {
        _ = signals.next() => Ok(()),
        result = supervise(&launches, &mut nodes, &dir, &admin_token, watched) => result,
    };
    tokio::select! {
        _ = signals.next() => {}
        () = stop(&mut nodes) => {}
    }
    result
}

/// Locks a directory that is new, or belongs to a cluster of this size.
fn claim_directory(dir: &Path, count: u16) -> anyhow::Result<File> {
    let shown = dir.display();
    ensure!(
        !dir.join("FORMAT").exists(),
        "{shown} belongs to a single node: choose another --data-dir"
    );
    let create = |dir: &Path| {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(dir);
        created.with_context(|| format!("cannot create {}", dir.display()))
    };
    create(dir)?;
    let lock = File::open(dir)?;
    lock.try_lock()
        .with_context(|| format!("another `orama dev` uses {shown}"))?;
    let existing = (1..u16::MAX)
        .take_while(|number| dir.join(format!("n{number}")).exists())
        .count();
    ensure!(
        existing == 0 || existing == usize::from(count),
        "{shown} belongs to a cluster of {existing} nodes: use --nodes {existing}, or another --data-dir"
    );
    (1..=count).try_for_each(|number| create(&dir.join(format!("n{number}"))))?;
    Ok(lock)
}

/// Generates the secrets that the nodes do not find in their own settings.
fn missing_secrets(config: &mut Config, dir: &Path) -> anyhow::Result<Vec<(&'static str, Secret)>> {
    let lacks_master_key = config.master_key.is_none();
    let lacks_admin_token = config.admin_token.is_none();
    dev::fill_secrets(config, dir)?;
    let mut secrets = Vec::new();
    if lacks_master_key {
        secrets.push((MASTER_KEY, config.master_key.clone().context(MASTER_KEY)?));
    }
    if lacks_admin_token {
        secrets.push((
            ADMIN_TOKEN,
            config.admin_token.clone().context(ADMIN_TOKEN)?,
        ));
    }
    if config.links.is_none() {
        let file = dir.join("dev-cluster-secret");
        secrets.push((
            CLUSTER_SECRET,
            stored_secret::find_or_create(&file, dev::random_token)?,
        ));
    }
    Ok(secrets)
}

fn plan(config: &mut Config, given: &Flags, dir: &Path, count: u16) -> anyhow::Result<Vec<Launch>> {
    let secrets = missing_secrets(config, dir)?;
    // Free ports are chosen here, so that a restarted node has the same. They are held until all are chosen.
    let mut held = Vec::new();
    let mut address = |mut addr: SocketAddr, index: u16| {
        if addr.port() == 0 {
            let listener = TcpListener::bind(addr)?;
            addr = listener.local_addr()?;
            held.push(listener);
        } else {
            let port = addr.port().checked_add(index * PORT_STEP);
            addr.set_port(port.with_context(|| format!("too few ports follow {addr}"))?);
        }
        anyhow::Ok(addr)
    };
    let mut mesh = Vec::new();
    for _ in 0..count {
        let port = address((Ipv4Addr::LOCALHOST, 0).into(), 0)?.port();
        mesh.push(format!("/ip4/127.0.0.1/tcp/{port}"));
    }
    let mut launches = Vec::new();
    for (index, mesh_listen) in (0..count).zip(&mesh) {
        let name = format!("n{}", index + 1);
        let passed_on = SETTINGS
            .iter()
            .filter_map(|it| Some((it.name, given.get(it.name)?.to_owned())));
        let mut flags = BTreeMap::from_iter(passed_on);
        flags.extend(
            given
                .config
                .iter()
                .map(|file| ("config", file.display().to_string())),
        );
        flags.extend([
            ("node_name", name.clone()),
            ("data_dir", dir.join(&name).display().to_string()),
            ("http_addr", address(config.http_addr, index)?.to_string()),
            (
                "metrics_addr",
                address(config.metrics_addr, index)?.to_string(),
            ),
            ("mesh_listen", mesh_listen.clone()),
            ("join", mesh.join(",")),
            ("bootstrap_expect", count.to_string()),
        ]);
        if let Some(console) = config.console.as_ref().filter(|it| !it.may_change_port) {
            flags.insert("console_addr", address(console.addr, index)?.to_string());
        }
        if let Some(addr) = config.public_addr {
            flags.insert("public_addr", address(addr, index)?.to_string());
        }
        let site_port = if index == 0 {
            config.site_port
        } else {
            Some(0)
        };
        flags.extend(site_port.map(|port| ("site_port", port.to_string())));
        launches.push(Launch {
            log: dir.join(format!("{name}.log")),
            name,
            flags,
            secrets: secrets.clone(),
        });
    }
    Ok(launches)
}

/// Greets the user, reports nodes that exit, and restarts them on SIGUSR1. Returns only with an error.
async fn supervise(
    launches: &[Launch],
    nodes: &mut [ChildNode],
    dir: &Path,
    admin_token: &Secret,
    watched: Option<Watched>,
) -> anyhow::Result<()> {
    let mut restarts = signal(SignalKind::user_defined1())?;
    let mut exits = signal(SignalKind::child())?;
    let ready = try_join_all(nodes.iter_mut().map(ChildNode::ready)).await?;
    let urls = Vec::from_iter(ready.iter().map(|node| node.url.clone()));
    let watched = watched.map(|watched| (watched, Arc::default()));
    let development = dev::introduce(&ready[0], &urls[1..], dir, admin_token, watched).await?;
    announce(&development.greeting);
    let describe = |index: usize, node: &ChildNode| {
        let pid = node.process.id().unwrap_or_default();
        print_line(&format!(
            "  {}  {}  to kill it: kill -9 {pid}",
            launches[index].name, urls[index]
        ));
    };
    print_line("The cluster's nodes, whose logs are in its data directory:\n");
    for (index, node) in nodes.iter().enumerate() {
        describe(index, node);
    }
    let advice = format!(
        "To restart stopped nodes: kill -USR1 {}",
        std::process::id()
    );
    print_line(&format!("\n{advice}\n"));
    let mut developing = std::pin::pin!(futures::FutureExt::fuse(development.run()));
    loop {
        let should_restart = tokio::select! {
            () = &mut developing => false,
            _ = exits.recv() => false,
            _ = restarts.recv() => true,
        };
        for (index, (launch, node)) in launches.iter().zip(&mut *nodes).enumerate() {
            if node.process.id().is_some()
                && let Some(status) = node.process.try_wait()?
            {
                print_line(&format!(
                    "{} has stopped ({status}); see {}. {advice}",
                    launch.name,
                    launch.log.display()
                ));
            }
            if should_restart && node.process.id().is_none() {
                *node = launch.start()?;
                describe(index, node);
            }
        }
    }
}

async fn stop(nodes: &mut [ChildNode]) {
    let ids = nodes
        .iter()
        .filter_map(|node| Pid::from_raw(node.process.id()?.cast_signed()));
    // Errors are ignored, since a node may have just exited.
    for id in ids {
        let _ = kill_process(id, Signal::INT);
    }
    for node in nodes {
        let _ = node.process.wait().await;
    }
}
