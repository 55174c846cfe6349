//! An OpenTelemetry collector on loopback, which decodes what nodes export by OTLP/HTTP.

use std::collections::BTreeMap;
use std::io::Read;
use std::time::{Duration, Instant};

use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use prost::Message;

use crate::PATIENCE;
use crate::{RecordedRequest, Upstream};

/// A span. Ids are hexadecimal, and the parent of a root is empty.
#[derive(Debug, Clone)]
pub struct Span {
    pub trace: String,
    pub id: String,
    pub parent: String,
    pub name: String,
    /// Such as `SERVER`.
    pub kind: String,
    /// Start and end in microseconds since the epoch.
    pub time: std::ops::Range<u64>,
    /// Its own attributes and those of its resource.
    pub attributes: BTreeMap<String, String>,
}

/// A log record.
#[derive(Debug, Clone)]
pub struct Log {
    pub trace: String,
    pub span: String,
    pub severity: String,
    pub body: String,
}

pub struct Collector {
    server: Upstream,
    /// The requests so far, with uncompressed bodies.
    pub requests: Vec<RecordedRequest>,
    pub spans: Vec<Span>,
    pub logs: Vec<Log>,
}

impl Collector {
    pub async fn start() -> Self {
        Self {
            server: Upstream::start(|_| (200, String::new())).await,
            requests: Vec::new(),
            spans: Vec::new(),
            logs: Vec::new(),
        }
    }

    pub fn url(&self) -> &str {
        &self.server.url
    }

    /// Decodes requests until the condition holds.
    pub async fn until(&mut self, condition: impl Fn(&Self) -> bool) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            for request in self.server.take() {
                self.decode(request);
            }
            if condition(self) {
                return;
            }
            if Instant::now() > deadline {
                let mut traces: Vec<&str> = self.spans.iter().map(|span| &*span.trace).collect();
                traces.sort_unstable();
                traces.dedup();
                let trees: Vec<_> = traces.into_iter().map(|id| self.tree(id)).collect();
                panic!("the collector only got {trees:#?} and {:#?}", self.logs);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// The spans of a trace with this name.
    pub fn named(&self, trace: &str, name: &str) -> Vec<&Span> {
        let matches = |span: &&Span| span.trace == trace && span.name == name;
        self.spans.iter().filter(matches).collect()
    }

    /// The sorted paths from the root of a trace to each span, such as `a > b`. `wait for` spans are omitted, because
    /// they depend on the load of the machine.
    pub fn tree(&self, trace: &str) -> Vec<String> {
        let is_shown = |span: &&Span| span.trace == trace && !span.name.starts_with("wait for");
        let spans = self.spans.iter().filter(is_shown);
        let mut paths: Vec<String> = spans.map(|span| self.path(span)).collect();
        paths.sort();
        paths
    }

    fn path(&self, span: &Span) -> String {
        let is_parent = |other: &&Span| other.trace == span.trace && other.id == span.parent;
        match self.spans.iter().find(is_parent) {
            Some(parent) => format!("{} > {}", self.path(parent), span.name),
            None => span.name.clone(),
        }
    }

    fn decode(&mut self, mut request: RecordedRequest) {
        assert_eq!(request.header("content-type"), "application/x-protobuf");
        if request.header("content-encoding") == "gzip" {
            let compressed = std::mem::take(&mut request.bytes);
            let mut decoder = flate2::read::GzDecoder::new(&compressed[..]);
            decoder.read_to_end(&mut request.bytes).expect("gzip");
        }
        request.body = String::from_utf8_lossy(&request.bytes).into_owned();
        match request.line.as_str() {
            "POST /v1/traces" => self.decode_spans(&request.bytes),
            "POST /v1/logs" => self.decode_logs(&request.bytes),
            other => panic!("no OTLP request: {other}"),
        }
        self.requests.push(request);
    }

    fn decode_spans(&mut self, body: &[u8]) {
        let request = ExportTraceServiceRequest::decode(body).expect("spans");
        for group in request.resource_spans {
            let resource = group.resource.expect("a resource").attributes;
            for span in group.scope_spans.into_iter().flat_map(|scope| scope.spans) {
                let pair = |pair: &KeyValue| (pair.key.clone(), text(pair.value.clone()));
                self.spans.push(Span {
                    trace: hex(&span.trace_id),
                    id: hex(&span.span_id),
                    parent: hex(&span.parent_span_id),
                    kind: span.kind().as_str_name().replace("SPAN_KIND_", ""),
                    time: span.start_time_unix_nano / 1_000..span.end_time_unix_nano / 1_000,
                    attributes: resource.iter().chain(&span.attributes).map(pair).collect(),
                    name: span.name,
                });
            }
        }
    }

    fn decode_logs(&mut self, body: &[u8]) {
        let request = ExportLogsServiceRequest::decode(body).expect("logs");
        let groups = request.resource_logs.into_iter();
        let scopes = groups.flat_map(|group| group.scope_logs);
        for record in scopes.flat_map(|scope| scope.log_records) {
            self.logs.push(Log {
                trace: hex(&record.trace_id),
                span: hex(&record.span_id),
                severity: record.severity_text,
                body: text(record.body),
            });
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn text(value: Option<AnyValue>) -> String {
    match value.and_then(|value| value.value) {
        Some(Value::StringValue(text)) => text,
        Some(Value::IntValue(number)) => number.to_string(),
        other => panic!("an unexpected value: {other:?}"),
    }
}
