//! Invocations and their log lines as text.

use orama_proto::Timestamp;
use orama_proto::invocation::{InvocationRecord, LogLevel, LogLine};

use crate::error::CliError;
use crate::output::{Output, printable};

/// Names the nodes whose records are missing.
pub fn missing(silent: &[String]) -> Option<String> {
    (!silent.is_empty()).then(|| {
        format!(
            "these nodes did not respond, so their invocations are missing: {}",
            printable(&silent.join(", "))
        )
    })
}

/// Prints an invocation with its log, and the name of its function when there are several.
pub fn print(out: &mut Output, one: &InvocationRecord, with_name: bool) -> Result<(), CliError> {
    let attempt = match one.attempt {
        0 | 1 => String::new(),
        n => format!(" attempt={n}"),
    };
    let name = match with_name {
        true => format!("{} ", one.function),
        false => String::new(),
    };
    out.line(format!(
        "[{}] {:<7}  {name}request={} duration={}ms version={}{attempt} trigger={} input={}B output={}B memory={}MB",
        millis(one.started_at),
        one.status.as_str(),
        printable(one.request_id.as_str()),
        one.duration_ms,
        one.version,
        one.trigger_type.as_str(),
        one.input_size,
        one.output_size,
        one.memory_used_mb,
    ))?;
    for line in lines(one) {
        out.line(format!("    {line}"))?;
    }
    Ok(())
}

/// What went wrong in an invocation, and what it logged.
pub fn lines(one: &InvocationRecord) -> Vec<String> {
    let mut lines = Vec::new();
    if !one.error_message.is_empty() {
        lines.push(format!("error: {}", indented(&one.error_message)));
    }
    // The error message quotes the end of stderr, such as an uncaught exception, which also ends the log.
    let quoted = one
        .error_message
        .lines()
        .rev()
        .filter(|line| !line.is_empty());
    let logged = one.wasm_logs.iter().rev();
    let repeated = logged.zip(quoted).take_while(|(line, quoted)| {
        let before = quoted.strip_suffix(&line.message);
        line.level == LogLevel::Error
            && before.is_some_and(|before| before.is_empty() || before.ends_with(": "))
    });
    let others = &one.wasm_logs[..one.wasm_logs.len() - repeated.count()];
    lines.extend(others.iter().map(log_line));
    if one.dropped_log_lines > 0 {
        lines.push(format!(
            "({} further line(s) were over the limit and not kept)",
            one.dropped_log_lines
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
        millis(line.timestamp),
        indented(&line.message)
    )
}

/// Indents the further lines of a message, so that they can be recognised as its part.
fn indented(text: &str) -> String {
    printable(text.trim_end()).replace('\n', "\n        ")
}

pub fn millis(at: Timestamp) -> String {
    Timestamp(at.0 / 1_000 * 1_000).to_string()
}
