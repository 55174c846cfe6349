//! The text of a migration file: the statements to run, and the digests that a database may have recorded for it.

use std::path::{Path, PathBuf};

use encoding_rs::UTF_8;
use ring::digest::{Algorithm, SHA256, digest};

use crate::db::import::{SQL_FILE_MAX_BYTES, Script, TOO_LARGE, digested_form};
use crate::db::line_ends;
use crate::db::markers::{Parts, Tool};
use crate::error::{CliError, Result};
use crate::prompt::file_bytes;
use crate::text::{DecodeError, into_text};

/// A larger file cannot be one transaction, however many comments it has.
const PARSED_MAX_BYTES: usize = 16 << 20;

/// What it means if a database has recorded a digest of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DigestMatch {
    Same,
    /// A release before 0.2.11 skipped some of its statements as part of a comment.
    Partly,
    /// A release before 0.3.17 ran its down part too.
    WithDownPart,
}

/// A file that was read. Its errors wait until it is needed, because another tool may have applied it.
pub(super) struct Contents {
    path: PathBuf,
    bytes: Vec<u8>,
    parts: Result<Parts, String>,
    /// The digest to record, unless the file cannot be parsed.
    pub(super) digest: Option<String>,
    /// The digests of this text in every release, and with either line end.
    pub(super) known_digests: Vec<(String, DigestMatch)>,
}

impl Contents {
    /// Blocks.
    pub(super) fn read(path: &Path) -> Result<Self> {
        let bytes = file_bytes(path, SQL_FILE_MAX_BYTES)?;
        let text = if bytes.len() > PARSED_MAX_BYTES {
            Err(TOO_LARGE.to_owned())
        } else {
            into_text(bytes.clone(), UTF_8).map_err(|error| match error {
                // `orama deploy` and `orama dev` read the same files, so no flag names their encoding.
                DecodeError::NotUtf8 { .. } => format!("{error}; save it as UTF-8"),
                _ => error.to_string(),
            })
        };
        let converted = text
            .clone()
            .and_then(|text| line_ends::script(text).map_err(|error| error.to_string()));
        let parts = converted.as_deref().map(Parts::of).map_err(String::clone);
        let up_form = parts
            .as_ref()
            .ok()
            .and_then(|parts| digested_form(parts.up.clone()).ok());
        let whole_form = converted
            .clone()
            .ok()
            .and_then(|text| digested_form(text).ok());
        let has_down_statements = parts.as_ref().is_ok_and(|parts| parts.has_down_statements);

        // Earlier releases did not convert CR, and git may have changed the line ends.
        let mut versions = Vec::from_iter(converted);
        versions.extend(text.iter().flat_map(|text| with_each_line_end(text)));
        versions.dedup();
        let mut known_digests = Vec::new();
        for version in versions {
            let up = Parts::of(&version).up;
            for (text, current) in [(version, &whole_form), (up, &up_form)] {
                let Ok(form) = digested_form(text) else {
                    continue;
                };
                let is_form_of = |current: &Option<String>| {
                    current.as_deref().map(without_line_ends) == Some(without_line_ends(&form))
                };
                let meaning =
                    if has_down_statements && is_form_of(&whole_form) && !is_form_of(&up_form) {
                        DigestMatch::WithDownPart
                    } else if is_form_of(current) {
                        DigestMatch::Same
                    } else {
                        DigestMatch::Partly
                    };
                known_digests.push((hash(&SHA256, &form), meaning));
            }
        }
        Ok(Self {
            path: path.to_owned(),
            bytes,
            parts,
            digest: up_form.map(|form| hash(&SHA256, &form)),
            known_digests,
        })
    }

    pub(super) fn tool(&self) -> Option<Tool> {
        self.parts.as_ref().ok()?.tool
    }

    /// Whether it has `${…}`.
    pub(super) fn has_placeholder(&self) -> bool {
        self.parts.as_ref().is_ok_and(|it| it.up.contains("${"))
    }

    /// The statements of its up part. Blocks.
    pub(super) fn script(&self) -> Result<Script> {
        let parts = self
            .parts
            .as_ref()
            .map_err(|error| CliError::in_file(&self.path, error))?;
        if let Some(error) = &parts.error {
            return Err(CliError::in_file(&self.path, error));
        }
        // All tools with markers leave foreign keys off, as SQLite does.
        Script::read(parts.up.clone(), parts.tool.is_some())
            .map_err(|error| CliError::in_file(&self.path, error))
    }

    /// How the file compares with a recorded digest; `None` if it has changed.
    pub(super) fn compare(&self, recorded: &str) -> Option<DigestMatch> {
        self.known_digests
            .iter()
            .find(|(digest, _)| digest == recorded)
            .map(|(_, meaning)| *meaning)
    }

    /// The hashes of the whole file that another tool may have recorded.
    pub(super) fn hashes(&self, algorithm: &'static Algorithm) -> [String; 3] {
        with_each_line_end(&String::from_utf8_lossy(&self.bytes)).map(|text| hash(algorithm, &text))
    }
}

/// The text as it is, with LF, and with CRLF.
fn with_each_line_end(text: &str) -> [String; 3] {
    let lf = text.replace("\r\n", "\n");
    let crlf = lf.replace('\n', "\r\n");
    [text.to_owned(), lf, crlf]
}

fn without_line_ends(form: &str) -> String {
    form.replace("\\r", "").replace("\\n", "")
}

fn hash(algorithm: &'static Algorithm, text: &str) -> String {
    data_encoding::HEXLOWER.encode(digest(algorithm, text.as_bytes()).as_ref())
}
