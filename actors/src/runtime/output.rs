//! The output of a guest: its result, its error stream and its log, all of them limited.

use orama_proto::Timestamp;
use orama_proto::invocation::{LogLevel, LogLine};
use orama_proto::limits::{
    LOG_LINE_MAX_BYTES, LOG_LINES_MAX, LOG_TOTAL_MAX_BYTES, OUTPUT_MAX_BYTES,
};

use super::failure::Stop;

/// Bytes of stderr or stdout that an error contains.
pub(crate) const DETAIL_MAX_BYTES: usize = 2048;
/// Extra lines that a full log accepts for a panic message.
const PANIC_EXTRA_LINES: usize = 4;
/// The prefixes of Go's and TinyGo's fatal error messages.
const FATAL_PREFIXES: [&str; 2] = [PANIC, "fatal error: "];
const PANIC: &str = "panic: ";

/// The stdout of a command, which is its result.
#[derive(Default)]
pub(crate) struct Output {
    pub(crate) bytes: Vec<u8>,
    /// Bytes that the guest wrote, including rejected ones.
    pub(crate) written: u64,
}

impl Output {
    /// Counts a write of `len` bytes and checks the output limit. The caller then appends the bytes.
    pub(crate) fn reserve(&mut self, len: usize) -> Result<(), Stop> {
        self.written = self.written.saturating_add(len as u64);
        if len > OUTPUT_MAX_BYTES - self.bytes.len() {
            return Err(Stop::OutputTooLarge);
        }
        Ok(())
    }
}

/// The log of an invocation.
#[derive(Default)]
pub(crate) struct Log {
    pub(crate) lines: Vec<LogLine>,
    pub(crate) dropped: u64,
    bytes: usize,
}

impl Log {
    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes + self.lines.capacity() * size_of::<LogLine>()
    }

    /// Adds a line of any bytes, cut at its limit. A full log drops and counts it.
    pub(crate) fn push_bytes(&mut self, level: LogLevel, message: &[u8]) {
        // Cut before converting: a guest may hand over its whole memory.
        let cut = &message[..message.len().min(LOG_LINE_MAX_BYTES)];
        let truncated = if cut.len() < message.len() {
            whole_chars(cut)
        } else {
            cut
        };
        if self.is_full(truncated) {
            self.dropped += 1;
            return;
        }
        let mut text = String::from_utf8_lossy(truncated).into_owned();
        if text.len() > LOG_LINE_MAX_BYTES {
            // A replacement character can be longer than the invalid bytes.
            text.truncate(text.floor_char_boundary(LOG_LINE_MAX_BYTES));
        }
        if self.is_full(text.as_bytes()) {
            self.dropped += 1;
            return;
        }
        self.bytes += text.len();
        self.lines.push(LogLine {
            level,
            message: text,
            timestamp: Timestamp::now(),
            is_from_platform: false,
        });
    }

    /// Logs a message of the host for the function's author.
    pub(crate) fn warn(&mut self, message: &str) {
        let count = self.lines.len();
        self.push_bytes(LogLevel::Warn, message.as_bytes());
        if let Some(line) = self.lines.get_mut(count) {
            line.is_from_platform = true;
        }
    }

    /// The last panic message, from its first line, since a long stack trace may follow. That line's level is raised to
    /// error, because a reactor's stdout is logged at the info level.
    pub(crate) fn panic_message(&mut self) -> Option<String> {
        let mut lines = self.lines.iter();
        let first = lines.rposition(|line| is_fatal(line.message.as_bytes()))?;
        self.lines[first].level = LogLevel::Error;
        let mut text = String::new();
        for line in &self.lines[first..] {
            if text.len() + line.message.len() >= DETAIL_MAX_BYTES {
                let room = DETAIL_MAX_BYTES - text.len();
                text.push_str(&line.message[..line.message.floor_char_boundary(room)]);
                break;
            }
            text.push_str(&line.message);
            text.push('\n');
        }
        Some(text.trim_end().to_owned())
    }

    /// Whether the log is too full for a line. Panic messages get extra space, because they come last.
    fn is_full(&self, text: &[u8]) -> bool {
        let extra_lines = if is_fatal(text) { PANIC_EXTRA_LINES } else { 0 };
        self.lines.len() >= LOG_LINES_MAX + extra_lines
            || self.bytes + text.len() > LOG_TOTAL_MAX_BYTES + extra_lines * LOG_LINE_MAX_BYTES
    }
}

fn is_fatal(text: &[u8]) -> bool {
    let mut prefixes = FATAL_PREFIXES.iter();
    prefixes.any(|prefix| text.starts_with(prefix.as_bytes()))
}

/// Drops a character that a cut has split.
fn whole_chars(cut: &[u8]) -> &[u8] {
    match std::str::from_utf8(cut) {
        Err(e) if e.error_len().is_none() => &cut[..e.valid_up_to()],
        _ => cut,
    }
}

/// A stream of text that is logged line by line.
pub(crate) struct LineStream {
    level: LogLevel,
    /// The unfinished line, up to its limit.
    partial: Vec<u8>,
    /// The last bytes, for errors.
    tail: Vec<u8>,
}

impl LineStream {
    pub(crate) fn new(level: LogLevel) -> Self {
        Self {
            level,
            partial: Vec::new(),
            tail: Vec::new(),
        }
    }

    /// Adds a chunk of the stream.
    pub(crate) fn write(&mut self, bytes: &[u8], log: &mut Log) {
        self.update_tail(bytes);
        let mut rest = bytes;
        while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
            if self.partial.is_empty() {
                push_line(self.level, &rest[..end], log);
            } else {
                self.extend(&rest[..end]);
                self.flush(log);
            }
            rest = &rest[end + 1..];
        }
        self.extend(rest);
    }

    /// Logs the last line, which may be unfinished.
    pub(crate) fn flush(&mut self, log: &mut Log) {
        if !self.partial.is_empty() {
            push_line(self.level, &self.partial, log);
            self.partial.clear();
        }
    }

    /// The end of the stream without surrounding whitespace.
    pub(crate) fn tail(&self) -> String {
        tail_text(&self.tail)
    }

    /// The last line of the stream, also when it is empty.
    pub(crate) fn last_line(&self) -> String {
        let lines = self.tail.strip_suffix(b"\n").unwrap_or(&self.tail);
        let last = lines.rsplit(|byte| *byte == b'\n').next();
        tail_text(last.unwrap_or_default())
    }

    fn extend(&mut self, bytes: &[u8]) {
        // One byte over the limit is kept, so that the log knows the line was cut.
        let room = (LOG_LINE_MAX_BYTES + 1).saturating_sub(self.partial.len());
        self.partial
            .extend_from_slice(&bytes[..bytes.len().min(room)]);
    }

    fn update_tail(&mut self, bytes: &[u8]) {
        let last = &bytes[bytes.len().saturating_sub(DETAIL_MAX_BYTES)..];
        let excess = (self.tail.len() + last.len()).saturating_sub(DETAIL_MAX_BYTES);
        self.tail.drain(..excess);
        self.tail.extend_from_slice(last);
    }
}

fn push_line(level: LogLevel, line: &[u8], log: &mut Log) {
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    // Skip blank lines, so that they do not count against the limit.
    if !line.is_empty() {
        log.push_bytes(level, line);
    }
}

/// The text of a panic at the end of a command's stdout, where TinyGo writes it. It may follow an unfinished
/// line of other output.
pub(crate) fn panic_text(output: &[u8]) -> Option<&[u8]> {
    let is_panic_prefix = |bytes: &[u8]| bytes == PANIC.as_bytes();
    let end = &output[output.len().saturating_sub(LOG_LINE_MAX_BYTES)..];
    let last = end.windows(PANIC.len()).rposition(is_panic_prefix)?;
    // Start at the line's first `panic: `, because the message itself may contain that prefix.
    let line = end[..last].iter().rposition(|byte| *byte == b'\n');
    let line = &end[line.map_or(0, |newline| newline + 1)..];
    let first = line.windows(PANIC.len()).position(is_panic_prefix)?;
    Some(&line[first..])
}

/// The last [`DETAIL_MAX_BYTES`] of some output as text.
pub(crate) fn tail_text(bytes: &[u8]) -> String {
    let mut tail = &bytes[bytes.len().saturating_sub(DETAIL_MAX_BYTES)..];
    // Do not begin inside a character.
    while tail.len() < bytes.len() && tail.first().is_some_and(|byte| byte & 0xC0 == 0x80) {
        tail = &tail[1..];
    }
    String::from_utf8_lossy(tail).trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(log: &Log) -> Vec<&str> {
        log.lines.iter().map(|line| line.message.as_str()).collect()
    }

    #[test]
    fn lines_are_assembled_from_chunks() {
        let mut log = Log::default();
        let mut stream = LineStream::new(LogLevel::Error);
        for chunk in ["one\ntw", "o\r\n\n", "thr", "ee"] {
            stream.write(chunk.as_bytes(), &mut log);
        }
        stream.flush(&mut log);
        assert_eq!(texts(&log), ["one", "two", "three"]);
        assert_eq!(stream.tail(), "one\ntwo\r\n\nthree");
    }

    #[test]
    fn a_long_line_is_cut_between_characters() {
        let mut log = Log::default();
        let mut stream = LineStream::new(LogLevel::Error);
        stream.write("é".repeat(LOG_LINE_MAX_BYTES).as_bytes(), &mut log);
        stream.flush(&mut log);
        log.push_bytes(LogLevel::Info, "x".repeat(LOG_LINE_MAX_BYTES).as_bytes());
        assert_eq!(log.lines[0].message, "é".repeat(LOG_LINE_MAX_BYTES / 2));
        assert_eq!(log.lines[1].message.len(), LOG_LINE_MAX_BYTES);
        let mut odd = vec![b'x'];
        odd.extend("é".repeat(LOG_LINE_MAX_BYTES).as_bytes());
        log.push_bytes(LogLevel::Info, &odd);
        assert!(log.lines[2].message.ends_with('é'));
    }

    #[test]
    fn lines_and_bytes_are_bounded_and_counted() {
        let mut log = Log::default();
        for _ in 0..LOG_LINES_MAX + 5 {
            log.push_bytes(LogLevel::Info, b"x");
        }
        assert_eq!((log.lines.len(), log.dropped), (LOG_LINES_MAX, 5));
        log.push_bytes(LogLevel::Error, b"panic: boom");
        assert_eq!(log.panic_message().unwrap(), "panic: boom");
        let mut log = Log::default();
        for _ in 0..100 {
            log.push_bytes(LogLevel::Info, &[b'x'; LOG_LINE_MAX_BYTES]);
        }
        assert_eq!(log.lines.len(), LOG_TOTAL_MAX_BYTES / LOG_LINE_MAX_BYTES);
        assert_eq!(log.dropped as usize, 100 - log.lines.len());
    }

    #[test]
    fn invalid_utf8_stays_within_the_line_limit() {
        let mut log = Log::default();
        log.push_bytes(LogLevel::Info, &[0xff; LOG_LINE_MAX_BYTES * 2]);
        assert!(log.lines[0].message.len() <= LOG_LINE_MAX_BYTES);
    }

    #[test]
    fn the_tail_is_bounded() {
        let mut log = Log::default();
        let mut stream = LineStream::new(LogLevel::Error);
        stream.write(&[b'a'; 3000], &mut log);
        stream.write(b"end", &mut log);
        assert_eq!(stream.tail().len(), DETAIL_MAX_BYTES);
        assert!(stream.tail().ends_with("aend"));
        assert_eq!(tail_text("é".repeat(2000).as_bytes()), "é".repeat(1024));
        assert_eq!(
            tail_text(&[b"x", "é".repeat(1024).as_bytes()].concat()),
            "é".repeat(1024)
        );
    }

    #[test]
    fn panic_is_found_after_other_output() {
        for (output, expected) in [
            ("panic: boom\n", Some("panic: boom\n")),
            ("{\"a\":1}panic: boom\n", Some("panic: boom\n")),
            (
                "a\npanic: b: panic: c\nd\n",
                Some("panic: b: panic: c\nd\n"),
            ),
            ("panic: old\nx\npanic: new\n", Some("panic: new\n")),
            ("no panic\n", None),
            ("", None),
        ] {
            let expected = expected.map(str::as_bytes);
            assert_eq!(panic_text(output.as_bytes()), expected, "{output:?}");
        }
        let long = [b"panic: ".repeat(3), vec![b'x'; LOG_LINE_MAX_BYTES]].concat();
        assert_eq!(panic_text(&long), None);
    }

    #[test]
    fn panic_message_is_reported_from_its_first_line() {
        let mut log = Log::default();
        assert_eq!(log.panic_message(), None);
        log.push_bytes(LogLevel::Info, b"panic: recovered");
        log.push_bytes(LogLevel::Info, b"panic: boom");
        assert_eq!(log.panic_message().unwrap(), "panic: boom");
        assert_eq!(log.lines[0].level, LogLevel::Info);
        assert_eq!(log.lines[1].level, LogLevel::Error);
        for _ in 0..100 {
            log.push_bytes(LogLevel::Error, "main.é(…)".repeat(3).as_bytes());
        }
        let text = log.panic_message().unwrap();
        assert!(text.starts_with("panic: boom\nmain.é"), "{text}");
        assert!((DETAIL_MAX_BYTES - 4..=DETAIL_MAX_BYTES).contains(&text.len()));
    }

    #[test]
    fn output_over_the_limit_is_counted() {
        let mut output = Output::default();
        assert!(output.reserve(OUTPUT_MAX_BYTES).is_ok());
        output.bytes.resize(OUTPUT_MAX_BYTES, 0);
        assert!(output.reserve(1).is_err());
        assert_eq!(output.written, OUTPUT_MAX_BYTES as u64 + 1);
    }
}
