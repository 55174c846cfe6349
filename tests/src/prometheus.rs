//! A real Prometheus with the repository's alert rules.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::{Node, PATIENCE, http_client};

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

pub struct Prometheus {
    url: String,
    http: reqwest::Client,
    targets: PathBuf,
    _process: tokio::process::Child,
}

impl Prometheus {
    pub async fn start(nodes: &[&Node]) -> Self {
        let mut install = Command::new(root().join("scripts/install-promtool.sh"));
        let installed = install.arg("prometheus").output().unwrap();
        assert!(installed.status.success(), "{installed:?}");
        let program = String::from_utf8(installed.stdout).unwrap();

        let dir = nodes[0].scratch();
        let targets = dir.join("targets.json");
        std::fs::write(&targets, "[]").unwrap();
        let config = json!({
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [root().join("deploy/prometheus/rules.yaml")],
            "scrape_configs": [{"job_name": "any", "file_sd_configs": [{"files": [targets], "refresh_interval": "1s"}]}],
        });
        std::fs::write(dir.join("prometheus.yaml"), config.to_string()).unwrap();
        let log = dir.join("prometheus.log");
        let process = tokio::process::Command::new(program.trim())
            .current_dir(dir)
            .args([
                "--config.file=prometheus.yaml",
                "--storage.tsdb.path=prometheus",
                "--web.listen-address=127.0.0.1:0",
            ])
            .stdout(Stdio::null())
            .stderr(std::fs::File::create(&log).unwrap())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let deadline = Instant::now() + PATIENCE;
        loop {
            let log = std::fs::read_to_string(&log).unwrap();
            let listening = log.lines().find(|line| line.contains("\"Listening on\""));
            if let Some((_, address)) = listening.and_then(|line| line.split_once("address="))
                && log.contains("Server is ready")
            {
                let prometheus = Self {
                    targets,
                    url: format!("http://{address}/api/v1/query"),
                    http: http_client(),
                    _process: process,
                };
                prometheus.scrape(nodes);
                return prometheus;
            }
            assert!(Instant::now() < deadline, "{log}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Sets the scrape targets. Call it again after a node restarts, because the node's port changes.
    pub fn scrape(&self, nodes: &[&Node]) {
        let targets = (1..).zip(nodes).map(|(n, node)| {
            let address = node.metrics_url().trim_start_matches("http://");
            json!({"targets": [address], "labels": {"instance": format!("n{n}")}})
        });
        std::fs::write(&self.targets, Value::from_iter(targets).to_string()).unwrap();
    }

    /// The series of a valid query.
    pub async fn query(&self, query: &str) -> Vec<Value> {
        let url = reqwest::Url::parse_with_params(&self.url, [("query", query)]).unwrap();
        let response = self.http.get(url).send().await.unwrap();
        let body: Value = response.json().await.unwrap();
        assert_eq!(body["status"], "success", "{query}: {body}");
        body["data"]["result"].as_array().unwrap().clone()
    }
}
