//! Terminal prompts, and size-limited reads of stdin and files.

use std::io::{BufRead, IsTerminal, Read};
use std::process::{Command, Stdio};

use encoding_rs::UTF_8;
use orama_proto::limits::SQL_STATEMENT_MAX_BYTES;
use zeroize::Zeroizing;

use super::App;
use super::error::{CliError, Result};
use super::target::Token;

/// The size limit of a reply to a prompt.
const LINE_MAX_BYTES: u64 = 64 * 1024;
/// The size limit of a piped list of credentials.
const CREDENTIALS_MAX_BYTES: usize = 1024 * 1024;

/// Asks for confirmation before something is deleted.
///
/// # Errors
/// When the user does not confirm, or stdin is not a terminal.
pub async fn confirm(app: &mut App, force: bool, question: &str) -> Result<()> {
    confirm_unless(app, force, "--force", question).await
}

/// Like [`confirm`], for a command whose `flag` skips the question.
pub async fn confirm_unless(
    app: &mut App,
    skip_prompt: bool,
    flag: &str,
    question: &str,
) -> Result<()> {
    if skip_prompt {
        return Ok(());
    }
    if !std::io::stdin().is_terminal() {
        return Err(CliError::Usage(format!(
            "cannot ask for confirmation because stdin is not a terminal; add {flag}"
        )));
    }
    app.out.prompt(format_args!("{question} [y/N] "));
    let reply = line().await?;
    match reply.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(CliError::Failed("cancelled".into())),
    }
}

/// Reads a credential: from the terminal without showing it, or as a line of stdin.
pub async fn credential(app: &mut App, question: &str) -> Result<Token> {
    let terminal = std::io::stdin().is_terminal();
    let is_echo_off = terminal && {
        app.out.prompt(format_args!("{question}: "));
        echo(false)
    };
    let reply = tokio::select! {
        reply = line() => reply,
        _ = tokio::signal::ctrl_c(), if is_echo_off => Err(CliError::Failed("cancelled".into())),
    };
    if is_echo_off {
        echo(true);
        app.out.progress("");
    }
    let text = Zeroizing::new(reply?.trim().to_owned());
    if text.is_empty() {
        return Err(CliError::Usage("no credential was given".into()));
    }
    Ok(text)
}

/// Reads one credential from the terminal without showing it, or all of a piped stdin.
pub async fn credentials(app: &mut App, question: &str) -> Result<Token> {
    if std::io::stdin().is_terminal() {
        return credential(app, question).await;
    }
    let bytes = Zeroizing::new(stdin_bytes(CREDENTIALS_MAX_BYTES)?);
    let text = crate::text::decode(&bytes)
        .map_err(|e| CliError::Failed(format!("cannot read stdin: {e}")))?;
    Ok(Zeroizing::new(text.into_owned()))
}

/// Switches the terminal's echo with stty, which every system with a terminal has. Returns whether that worked.
fn echo(on: bool) -> bool {
    Command::new("stty")
        .arg(if on { "echo" } else { "-echo" })
        .stdin(Stdio::inherit())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}

async fn line() -> Result<Zeroizing<String>> {
    let read = tokio::task::spawn_blocking(|| {
        let mut line = Zeroizing::new(String::new());
        crate::text::stdin_as_utf8(UTF_8, CREDENTIALS_MAX_BYTES, ToString::to_string)?
            .take(LINE_MAX_BYTES)
            .read_line(&mut line)
            .map_err(CliError::file("cannot read", "stdin"))?;
        Ok(line)
    });
    read.await
        .map_err(|e| CliError::Failed(format!("cannot read stdin: {e}")))?
}

/// Reads the next line without its line end; `None` when there are no more. This blocks.
///
/// # Errors
/// When it is longer than a statement may be, or cannot be read.
pub fn next_line(from: &mut impl BufRead) -> Result<Option<String>> {
    let limit = SQL_STATEMENT_MAX_BYTES as u64 + 1;
    let mut line = Vec::new();
    from.take(limit)
        .read_until(b'\n', &mut line)
        .map_err(CliError::file("cannot read", "stdin"))?;
    if line.is_empty() {
        return Ok(None);
    }
    if line.last() == Some(&b'\n') {
        line.pop();
    } else if line.len() as u64 == limit {
        return Err(CliError::Failed(format!(
            "it is longer than the limit of {SQL_STATEMENT_MAX_BYTES} bytes; `orama db import` takes longer ones from a file"
        )));
    }
    String::from_utf8(line).map(Some).map_err(|_| {
        CliError::Failed(
            "it is not UTF-8; if it uses a legacy encoding, name it (--encoding windows-1252)"
                .into(),
        )
    })
}

/// Reads all of stdin, at most `limit` bytes.
///
/// # Errors
/// When there is more, or it cannot be read.
pub fn stdin_bytes(limit: usize) -> Result<Vec<u8>> {
    bounded(std::io::stdin().lock(), limit, "stdin")
}

/// Reads a file, at most `limit` bytes.
///
/// # Errors
/// When there are more, or it cannot be read.
pub fn file_bytes(path: &std::path::Path, limit: usize) -> Result<Vec<u8>> {
    let file = std::fs::File::open(path).map_err(CliError::file("cannot read", path))?;
    bounded(file, limit, &path.display().to_string())
}

fn bounded(from: impl Read, limit: usize, name: &str) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    from.take(limit as u64 + 1)
        .read_to_end(&mut bytes)
        .map_err(CliError::file("cannot read", name))?;
    if bytes.len() > limit {
        return Err(CliError::Failed(format!(
            "{name} is longer than the limit of {limit} bytes"
        )));
    }
    Ok(bytes)
}
