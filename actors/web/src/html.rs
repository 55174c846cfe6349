//! `HTMLRewriter`: the open documents of an invocation.
//!
//! lol_html cannot suspend a handler, and a script's handlers may be asynchronous. So two rewriters with the same
//! selectors get the same writes. The scanner lists the calls of handlers, the script makes those calls and collects
//! their edits, and the editor applies them. That is correct because no edit changes which handlers lol_html calls.

mod attributes;
mod editor;
mod handlers;
mod scanner;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use self::editor::{Edit, Editor};
use self::handlers::{Handler, Handlers};
use self::scanner::{Call, Scanner};
use crate::call::{json, text};
use crate::{Error, Request};

/// The most input of one scan.
const SCAN_MAX_BYTES: usize = 32 * 1024;
/// A scan ends early at this many calls, or this product of tags and the selectors' complexity.
const SCAN_CALLS: usize = 1024;
const SCAN_WORK: usize = 100_000;
/// A write ends before a `<`, where text is split anyway, once it has this many of them.
const TAGS_PER_WRITE: usize = 16;

#[derive(Deserialize)]
struct Open {
    /// The script assigns ids, as for compression streams.
    id: u64,
    charset: Option<String>,
    handlers: Vec<Handler>,
}

#[derive(Serialize)]
struct Scanned {
    consumed: usize,
    calls: Vec<Call>,
}

struct Document {
    scanner: Scanner,
    editor: Editor,
    /// The writes that the scanner is ahead. An empty one ends the document.
    scanned: Vec<Vec<u8>>,
}

impl Document {
    fn scan(&mut self, input: &[u8]) -> Result<Scanned, Error> {
        if !self.scanned.is_empty() {
            return Err(Error::type_error("the last scan has not been applied"));
        }
        let mut rest = &input[..input.len().min(SCAN_MAX_BYTES)];
        loop {
            let mut tags = (0..rest.len()).filter(|at| rest[*at] == b'<');
            let (write, after) = rest.split_at(tags.nth(TAGS_PER_WRITE).unwrap_or(rest.len()));
            self.scanner.write(write)?;
            self.scanned.push(write.to_vec());
            rest = after;
            let work = self.scanned.len() * TAGS_PER_WRITE * self.scanner.complexity();
            if rest.is_empty() || self.scanner.call_count() >= SCAN_CALLS || work >= SCAN_WORK {
                let consumed = self.scanned.iter().map(Vec::len).sum();
                return Ok(Scanned {
                    consumed,
                    calls: self.scanner.take_calls(),
                });
            }
        }
    }

    fn memory(&self) -> usize {
        SCAN_MAX_BYTES + 2 * self.scanner.memory() + self.editor.retained_bytes()
    }
}

#[derive(Default)]
pub(crate) struct Documents {
    open: BTreeMap<u64, Document>,
    memory: usize,
    last_id: u64,
}

impl Documents {
    /// | Operation | Options | First | Result |
    /// |---|---|---|---|
    /// | `check` | | a selector | |
    /// | `open` | [`Open`] | | |
    /// | `scan` | the id | input, or nothing at its end | [`Scanned`] |
    /// | `apply` | the id | JSON: the list of [`Edit`]s for the index of each call that has any | output |
    /// | `close` | the id | | |
    ///
    /// A document also closes after an error, since lol_html must not be used then.
    pub(crate) fn call(
        &mut self,
        operation: &str,
        request: &Request<'_>,
    ) -> Result<Vec<u8>, Error> {
        match operation {
            "check" => _ = handlers::parse_selector(text(request.first)?)?,
            "open" => {
                let open: Open = request.options()?;
                let handlers = Handlers::new(open.handlers, open.charset.as_deref())?;
                let scanner = Scanner::new(&handlers);
                let editor = Editor::new(&handlers);
                self.remove(open.id);
                self.insert(
                    open.id,
                    Document {
                        scanner,
                        editor,
                        scanned: Vec::new(),
                    },
                );
            }
            "scan" => {
                return self.with(request.options()?, |document| {
                    json(&document.scan(request.first)?)
                });
            }
            "apply" => {
                return self.with(request.options()?, |document| {
                    let edits = serde_json::from_slice::<BTreeMap<usize, Vec<Edit>>>(request.first)
                        .map_err(|error| Error::type_error(error.to_string()))?;
                    document
                        .editor
                        .apply(&std::mem::take(&mut document.scanned), edits)
                });
            }
            "close" => _ = self.remove(request.options()?),
            _ => return Err(Error::unknown(operation)),
        }
        Ok(Vec::new())
    }

    fn with(
        &mut self,
        id: u64,
        work: impl FnOnce(&mut Document) -> Result<Vec<u8>, Error>,
    ) -> Result<Vec<u8>, Error> {
        let closed = || {
            Error::type_error("the HTML document has ended, or was started by another invocation")
        };
        let mut document = self.remove(id).ok_or_else(closed)?;
        let result = work(&mut document)?;
        self.insert(id, document);
        Ok(result)
    }

    fn insert(&mut self, id: u64, document: Document) {
        self.last_id = id;
        self.memory += document.memory();
        self.open.insert(id, document);
    }

    fn remove(&mut self, id: u64) -> Option<Document> {
        let document = self.open.remove(&id)?;
        self.memory -= document.memory();
        Some(document)
    }

    pub(crate) fn memory(&self) -> usize {
        self.memory
    }

    pub(crate) fn close_last(&mut self) {
        self.remove(self.last_id);
    }
}
