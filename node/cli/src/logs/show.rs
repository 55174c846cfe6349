//! Invocations and their log lines as text.

use orama_proto::Timestamp;
use orama_proto::invocation::{InvocationRecord, LogLevel, LogLine};

use super::timing;
use crate::error::Result;
use crate::output::{Output, printable};

/// Warns that the invocations of unresponsive nodes are missing, if there are such nodes.
pub fn warn_of_silent_nodes(out: &mut Output, silent: &[String]) {
    if !silent.is_empty() {
        out.warn(format_args!(
            "these nodes did not respond, so their invocations are missing: {}",
            printable(&silent.join(", "))
        ));
    }
}

/// Sorts records by the time that they are printed with. A node orders them by their end.
pub fn sort_by_start(records: &mut [InvocationRecord]) {
    records.sort_by(|a, b| (a.started_at, &a.id).cmp(&(b.started_at, &b.id)));
}

/// Prints an invocation with its log, and the name of its function when there are several.
pub fn print(out: &mut Output, record: &InvocationRecord, with_name: bool) -> Result<()> {
    let attempt = match record.attempt {
        0 | 1 => String::new(),
        n => format!(" attempt={n}"),
    };
    let name = if with_name {
        format!("{} ", record.function)
    } else {
        String::new()
    };
    let key = match &record.key_id {
        Some(id) => format!(" key={}", printable(id)),
        None => String::new(),
    };
    out.line(format!(
        "[{}] {:<7}  {name}request={} duration={}ms version={}{attempt} trigger={} input={}B output={}B memory={}MB{key}{}{}",
        format_timestamp(record.started_at),
        record.status.as_str(),
        printable(record.request_id.as_str()),
        record.duration_ms,
        record.version,
        record.trigger_type.as_str(),
        record.input_size,
        record.output_size,
        record.memory_used_mb,
http_fields(record), origin_fields(record),
    ))?;
    for line in lines(record) {
        out.line(format!("    {line}"))?;
    }
    Ok(())
}

/// An invocation with the beginning of its error.
pub(super) fn summary(record: &InvocationRecord) -> String {
    let error = record
        .error_message
        .lines()
        .next()
        .map(|line| format!(": {line}"));
    printable(&format!(
        "[{}] {} {} request={}{}{}{}",
        format_timestamp(record.started_at),
        record.status.as_str(),
        record.function,
        record.request_id,
        http_fields(record),
        origin_fields(record),
        error.unwrap_or_default()
    ))
}

/// The socket event, node and end user, each after a space.
fn origin_fields(record: &InvocationRecord) -> String {
    let event = record.socket_event.map(|event| format!(" event={event}"));
    let node = record.node.as_ref().map(|node| format!(" node={node}"));
    let user = record.end_user().map(|user| format!(" user={user:?}"));
    printable(&[event, node, user].map(Option::unwrap_or_default).concat())
}

/// The response status, method and path of a request or a call, each after a space.
pub(super) fn http_fields(record: &InvocationRecord) -> String {
    let Some(http) = &record.http else {
        return String::new();
    };
    let status = http.status.map(|status| format!(" status={status}"));
    let path = http.path.as_ref().map(|path| format!(" path={path}"));
    let [status, path] = [status, path].map(Option::unwrap_or_default);
    printable(&format!("{status} method={}{path}", http.method))
}

/// The time split, the error and the log lines of an invocation.
pub fn lines(record: &InvocationRecord) -> Vec<String> {
    let mut lines = Vec::new();
    lines.extend(record.timing.as_ref().and_then(timing::line));
    if !record.error_message.is_empty() {
        lines.push(format!("error: {}", indented(&record.error_message)));
    }
    // Drop trailing log lines that the error message already quotes, such as an uncaught exception.
    let quoted = record
        .error_message
        .lines()
        .rev()
        .filter(|line| !line.is_empty());
    let logged = record.wasm_logs.iter().rev();
    let repeated = logged.zip(quoted).take_while(|(line, quoted)| {
        let prefix = quoted.strip_suffix(&line.message);
        line.level == LogLevel::Error
            && prefix.is_some_and(|prefix| prefix.is_empty() || prefix.ends_with(": "))
    });
    let unquoted_lines = &record.wasm_logs[..record.wasm_logs.len() - repeated.count()];
    lines.extend(unquoted_lines.iter().map(log_line));
    if record.dropped_log_lines > 0 {
        lines.push(format!(
            "({} further line(s) were over the limit and not kept)",
            record.dropped_log_lines
        ));
    }
    lines
}

pub fn log_line(line: &LogLine) -> String {
    let level = match line.level {
        LogLevel::Info => "info",
        LogLevel::Warn => "warn",
        LogLevel::Error => "error",
    };
    format!(
        "[{}] {level}: {}",
        format_timestamp(line.timestamp),
        indented(&line.message)
    )
}

/// Indents the continuation lines of a message.
fn indented(text: &str) -> String {
    printable(without_colors(text).trim_end()).replace('\n', "\n        ")
}

/// Removes the SGR sequences with which loggers color their output.
fn without_colors(text: &str) -> String {
    let mut parts = text.split("\x1b[");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let command = part.trim_start_matches(|c| matches!(c, '0'..='9' | ';' | ':'));
        match command.strip_prefix('m') {
            Some(rest) => plain.push_str(rest),
            None => plain.extend(["\x1b[", part]),
        }
    }
    plain
}

pub fn format_timestamp(at: Timestamp) -> String {
    Timestamp(at.0 / 1_000 * 1_000).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colors_are_dropped_and_other_sequences_escaped() {
        assert_eq!(indented("a \x1b[1;32m200\x1b[0m\x1b[m 2ms"), "a 200 2ms");
        assert_eq!(indented("\x1b[2Jm\x1b[3"), r"\u{1b}[2Jm\u{1b}[3");
        assert_eq!(indented("\x1b\x1b[0m[2J"), r"\u{1b}[2J");
    }
}
