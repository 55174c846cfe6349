//! Turns the log of an attempt into OpenTelemetry log records.

use opentelemetry_proto::tonic::collector::logs::v1::{
    ExportLogsServiceRequest, ExportLogsServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::AnyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::logs::v1::{LogRecord, ResourceLogs, ScopeLogs, SeverityNumber};
use opentelemetry_proto::tonic::resource::v1::Resource;
use orama_proto::invocation::{InvocationRecord, LogLevel, LogLine};
use orama_proto::{FunctionName, Namespace, RequestId};
use prost::Message;

use super::conventions::summary;
use super::queue::{Entry, Size};
use super::span::{attribute, nanos, scope, trace_id};

/// The lines of one attempt. The exporter's thread makes the records, which repeat the attributes for every line.
pub(super) struct AttemptLog {
    request_id: RequestId,
    namespace: Namespace,
    function: FunctionName,
    version: u64,
    lines: Vec<LogLine>,
}

impl AttemptLog {
    pub(super) fn from_record(record: &InvocationRecord) -> Self {
        let shortened = |level, message: &str, timestamp| LogLine {
            level,
            message: match summary(message) {
                prefix if prefix.len() < message.len() => format!("{prefix}: see `orama logs`"),
                full_text => full_text.to_owned(),
            },
            timestamp,
            is_from_platform: true,
        };
        let lines = record.wasm_logs.iter().map(|line| {
            if line.is_from_platform {
                shortened(line.level, &line.message, line.timestamp)
            } else {
                line.clone()
            }
        });
        let error = Some(&record.error_message)
            .filter(|error| !error.is_empty())
            .map(|error| shortened(LogLevel::Error, error, record.completed_at));
        Self {
            request_id: record.request_id.clone(),
            namespace: record.namespace.clone(),
            function: record.function.clone(),
            version: record.version,
            lines: lines.chain(error).collect(),
        }
    }

    fn records(self) -> impl Iterator<Item = LogRecord> {
        let parent = self.request_id.parent();
        let span_id = parent.map(|parent| parent.span_id().to_be_bytes());
        let template = LogRecord {
            trace_id: trace_id(&self.request_id).to_be_bytes().into(),
            span_id: span_id.map(Vec::from).unwrap_or_default(),
            flags: parent.map_or(0, |parent| parent.flags().into()),
            attributes: vec![
                attribute("orama.namespace", self.namespace.as_str()),
                attribute("faas.name", self.function.as_str()),
                attribute("faas.version", &self.version.to_string()),
                attribute("faas.invocation_id", self.request_id.as_str()),
            ],
            ..LogRecord::default()
        };
        self.lines.into_iter().map(move |line| {
            let (severity, name) = match line.level {
                LogLevel::Info => (SeverityNumber::Info, "INFO"),
                LogLevel::Warn => (SeverityNumber::Warn, "WARN"),
                LogLevel::Error => (SeverityNumber::Error, "ERROR"),
            };
            let value = Some(Value::StringValue(line.message));
            LogRecord {
                time_unix_nano: nanos(line.timestamp),
                observed_time_unix_nano: nanos(line.timestamp),
                severity_number: severity.into(),
                severity_text: name.to_owned(),
                body: Some(AnyValue { value }),
                ..template.clone()
            }
        })
    }
}

impl Entry for AttemptLog {
    fn size(&self) -> Size {
        let bytes = |line: &LogLine| size_of::<LogLine>() + line.message.len();
        Size {
            items: self.lines.len(),
            bytes: size_of::<Self>() + self.lines.iter().map(bytes).sum::<usize>(),
        }
    }

    fn encode(attempts: Vec<Self>, resource: Resource) -> Vec<u8> {
        let scope_logs = vec![ScopeLogs {
            scope: Some(scope()),
            log_records: attempts.into_iter().flat_map(Self::records).collect(),
            ..ScopeLogs::default()
        }];
        let resource_logs = vec![ResourceLogs {
            resource: Some(resource),
            scope_logs,
            ..ResourceLogs::default()
        }];
        ExportLogsServiceRequest { resource_logs }.encode_to_vec()
    }

    fn rejected(response: &[u8]) -> Option<(i64, String)> {
        let response = ExportLogsServiceResponse::decode(response).ok()?;
        let partial = response.partial_success?;
        Some((partial.rejected_log_records, partial.error_message))
    }
}
