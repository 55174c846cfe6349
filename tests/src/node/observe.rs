//! Reads a node's metrics, memory use and log.

use super::Node;
use crate::eventually;

impl Node {
    /// `http://ADDRESS` of the port for metrics and probes.
    pub fn metrics_url(&self) -> &str {
        &self.metrics
    }
    /// The text of `/metrics`.
    pub async fn metrics_text(&self) -> String {
        let url = format!("{}/metrics", self.metrics);
        let response = self.http.get(url).send().await.expect("/metrics");
        assert_eq!(response.status(), 200);
        response.text().await.expect("/metrics")
    }
    /// Sums a metric over all labels. Panics if the metric is missing.
    pub async fn metric(&self, name: &str) -> f64 {
        let text = self.metrics_text().await;
        let values: Vec<f64> = text
            .lines()
            .filter(|line| {
                line.strip_prefix(name)
                    .is_some_and(|rest| rest.starts_with([' ', '{']))
            })
            .map(|line| {
                let value = line.rsplit(' ').next().unwrap_or_default();
                value
                    .parse()
                    .unwrap_or_else(|_| panic!("not a sample: {line}"))
            })
            .collect();
        assert!(!values.is_empty(), "no metric {name} in:\n{text}");
        values.iter().sum()
    }

    /// Waits until [`Self::metric`] has this value.
    pub async fn await_metric(&self, name: &str, expected: f64) {
        eventually(async || {
            let value = self.metric(name).await;
            let complaint = format!("{name} is {value}, not {expected}");
            (value == expected).then_some(()).ok_or(complaint)
        })
        .await;
    }

    /// Resident memory of the process, bytes.
    pub fn resident_bytes(&self) -> u64 {
        self.status_bytes("VmRSS:")
    }

    /// The resident memory without pages of files, which count once for each instance that maps them.
    pub fn anonymous_bytes(&self) -> u64 {
        self.status_bytes("RssAnon:")
    }

    fn status_bytes(&self, field: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid()))
            .expect("the node's status");
        let kib: u64 = status
            .lines()
            .find_map(|line| line.strip_prefix(field))
            .and_then(|rest| rest.split_whitespace().next())
            .and_then(|n| n.parse().ok())
            .expect("a size in the status");
        kib * 1024
    }

    /// The end of the log.
    pub fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(60)..].join("\n")
    }

    /// Returns the log's panics, and the ERROR lines that the test has not allowed.
    pub(super) fn unexpected_log_lines(&self) -> Vec<String> {
        let allowed = self.allowed.lock();
        let mut unexpected = Vec::new();
        for start in 1..=self.starts {
            for line in self.log_of(start).lines() {
                let panicked =
                    line.contains("panicked at") || line.contains("has overflowed its stack");
                let is_error = serde_json::from_str::<serde_json::Value>(line)
                    .is_ok_and(|entry| entry["level"] == "ERROR");
                let is_allowed = self.failed_starts.contains(&start)
                    || allowed.iter().any(|text| line.contains(text.as_str()));
                if panicked || (is_error && !is_allowed) {
                    unexpected.push(line.to_owned());
                }
            }
        }
        unexpected
    }
}
