//! nginx and Caddy in front of a cluster, with the settings of the manual.

use std::fs;
use std::net::SocketAddr;

use orama_tests::cluster::{Cluster, free_port};
use orama_tests::eventually;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

const GUIDE: &str = include_str!("../../../../docs/operations/load-balancer.md");
const TOOLS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../.build");

pub(super) struct Proxy {
    pub(super) address: SocketAddr,
    _process: Child,
    _dir: TempDir,
}

/// The guide's last block in this language, with the addresses of the cluster.
fn settings(language: &str, cluster: &Cluster) -> String {
    let (_, rest) = GUIDE.rsplit_once(&format!("```{language}")).unwrap();
    let (block, _) = rest.split_once("```").unwrap();
    let settings = (0..3).fold(block.to_owned(), |text, i| {
        text.replace(
            &format!("{}:6001", cluster.name(i)),
            &cluster.node(i).addr().to_string(),
        )
    });
    assert_ne!(settings, block);
    settings
}

impl Proxy {
    pub(super) async fn nginx(cluster: &Cluster) -> Self {
        let address = free_port();
        let temp_paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|kind| format!("{kind}_temp_path temp;"))
            .concat();
        let config = format!(
            "daemon off; master_process off; pid nginx.pid; events {{}} http {{ access_log off; {temp_paths} {} \
             server {{ listen {address}; location / {{ proxy_pass http://orama; proxy_http_version 1.1; }} }} }}",
            settings("nginx", cluster)
        );
        Self::start(
            "nginx",
            &["-p", ".", "-e", "stderr", "-c", "config"],
            &config,
            address,
        )
        .await
    }

    pub(super) async fn caddy(cluster: &Cluster) -> Self {
        let address = free_port();
        let config = format!(
            "{{\nadmin off\nauto_https off\n}}\nhttp://{address} {{\nbind {}\n{}}}\n",
            address.ip(),
            settings("caddyfile", cluster)
        );
        Self::start(
            "caddy",
            &["run", "--adapter", "caddyfile", "--config", "config"],
            &config,
            address,
        )
        .await
    }

    async fn start(program: &str, arguments: &[&str], config: &str, address: SocketAddr) -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("config"), config).unwrap();
        let path = std::env::var("PATH").unwrap();
        let process = Command::new(program)
            .args(arguments)
            .env_clear()
            .env(
                "PATH",
                format!("{TOOLS}/nginx/usr/sbin:{TOOLS}/caddy/usr/bin:{path}"),
            )
            .env("HOME", dir.path())
            .current_dir(&dir)
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        eventually(async || {
            TcpStream::connect(address)
                .await
                .map_err(|error| error.to_string())
        })
        .await;
        Self {
            address,
            _process: process,
            _dir: dir,
        }
    }
}
