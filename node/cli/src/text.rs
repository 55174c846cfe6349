//! Text input of the CLI: decoding of data files, and of lines from a pipe.

use std::io::{BufRead, Cursor, IsTerminal};

use encoding_rs::{Encoding, UTF_8};
pub use orama_proto::text::{DecodeError, decode, into_text};

use crate::error::{CliError, Result};
use crate::prompt::stdin_bytes;

/// Describes the error of a command that has `--encoding`.
pub(crate) fn with_encoding_hint(error: &DecodeError) -> String {
    match error {
        DecodeError::NotUtf8 { .. } => {
            format!(
                "{error}; if it uses a legacy encoding, name it (--encoding windows-1252), or save it as UTF-8"
            )
        }
        DecodeError::UnmarkedUtf16 => format!("{error}, or name it (--encoding utf-16le)"),
        DecodeError::InvalidEncoding(_) => error.to_string(),
    }
}

/// Returns stdin as UTF-8. A terminal, and a pipe that begins like plain UTF-8, are read as their lines arrive. Other
/// input is decoded as a whole, so that it is rejected before its first line is used. This blocks.
pub(crate) fn stdin_as_utf8(
    encoding: &'static Encoding,
    limit: usize,
    describe: fn(&DecodeError) -> String,
) -> Result<Box<dyn BufRead>> {
    let mut stdin = std::io::stdin().lock();
    if stdin.is_terminal() {
        return Ok(Box::new(stdin));
    }
    let head = stdin
        .fill_buf()
        .map_err(CliError::file("cannot read", "stdin"))?;
    if encoding == UTF_8 && head.iter().take(2).all(|byte| matches!(byte, 1..0x80)) {
        return Ok(Box::new(stdin));
    }
    drop(stdin);
    let text = into_text(stdin_bytes(limit)?, encoding)
        .map_err(|error| CliError::Failed(format!("stdin: {}", describe(&error))))?;
    Ok(Box::new(Cursor::new(text)))
}
