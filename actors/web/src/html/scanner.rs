//! The first pass, which lists the calls of handlers and changes nothing.

use std::ops::Range;
use std::sync::Arc;

use lol_html::HandlerResult;
use lol_html::html_content::{Comment, Doctype, DocumentEnd, EndTag, TextChunk};
use lol_html::send::Element;
use parking_lot::Mutex;
use serde::Serialize;

use super::attributes::AttributeCount;
use super::handlers::{Cost, Handlers, Rewriter, Visitor};
use crate::Error;

/// Estimates of lol_html's memory, most of which its own limit does not count.
const BASE_BYTES: usize = 16 * 1024;
const SELECTOR_PART_BYTES: usize = 512;
const ATTRIBUTE_BYTES: usize = 128;
const OPEN_ELEMENT_BYTES: usize = 100;
const COMBINATOR_BYTES: usize = 16;
const OPEN_MATCH_BYTES: usize = 256;

#[derive(Serialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
enum Token {
    Element {
        name: String,
        attributes: Vec<[String; 2]>,
        namespace: &'static str,
        has_end: bool,
    },
    EndTag {
        name: String,
    },
    Comment {
        text: String,
    },
    Text {
        text: String,
        is_last: bool,
    },
    Doctype {
        name: Option<String>,
        public_id: Option<String>,
        system_id: Option<String>,
    },
    End,
}

/// A handler's position, and its token unless that is the previous call's. For an end tag, the number is that of the
/// element's call, among all calls for elements.
#[derive(Serialize)]
pub(super) struct Call(usize, Option<Token>);

/// Where a token is in the input, and whether it ends a text. That one may be empty.
type Position = (Range<usize>, bool);

#[derive(Default)]
struct State {
    calls: Vec<Call>,
    previous: Option<Position>,
    elements: usize,
    open_matches: usize,
    has_output: bool,
}

impl State {
    fn record(&mut self, number: usize, position: Position, token: impl FnOnce() -> Token) {
        let is_new = self.previous.as_ref() != Some(&position);
        self.previous = Some(position);
        self.calls.push(Call(number, is_new.then(token)));
    }
}

impl Visitor for State {
    fn element(&mut self, handler: usize, element: &mut Element<'_, '_>) -> Result<usize, Error> {
        let has_end = element.can_have_content();
        self.record(handler, (element.source_location().bytes(), false), || {
            Token::Element {
                name: element.tag_name(),
                attributes: element
                    .attributes()
                    .iter()
                    .map(|it| [it.name(), it.value()])
                    .collect(),
                namespace: element.namespace_uri(),
                has_end,
            }
        });
        self.open_matches += usize::from(has_end);
        self.elements += 1;
        Ok(self.elements)
    }

    fn end_tag(&mut self, element: usize, tag: &mut EndTag<'_>) -> HandlerResult {
        self.open_matches -= 1;
        self.record(element, (tag.source_location().bytes(), false), || {
            Token::EndTag { name: tag.name() }
        });
        Ok(())
    }

    fn comment(&mut self, handler: usize, comment: &mut Comment<'_>) -> HandlerResult {
        self.record(handler, (comment.source_location().bytes(), false), || {
            Token::Comment {
                text: comment.text(),
            }
        });
        Ok(())
    }

    fn text(&mut self, handler: usize, text: &mut TextChunk<'_>) -> HandlerResult {
        let is_last = text.last_in_text_node();
        let token = || Token::Text {
            text: text.as_str().to_owned(),
            is_last,
        };
        self.record(handler, (text.source_location().bytes(), is_last), token);
        Ok(())
    }

    fn doctype(&mut self, handler: usize, doctype: &mut Doctype<'_>) -> HandlerResult {
        self.record(handler, (doctype.source_location().bytes(), false), || {
            Token::Doctype {
                name: doctype.name(),
                public_id: doctype.public_id(),
                system_id: doctype.system_id(),
            }
        });
        Ok(())
    }

    fn end(&mut self, handler: usize, _: &mut DocumentEnd<'_>) -> HandlerResult {
        self.calls.push(Call(handler, Some(Token::End)));
        Ok(())
    }
}

pub(super) struct Scanner {
    rewriter: Rewriter,
    state: Arc<Mutex<State>>,
    cost: Cost,
    tags: usize,
    attributes: AttributeCount,
    /// The input since the last output, which may be one unfinished tag, and its peak.
    pending_bytes: usize,
    pending_peak: usize,
}

impl Scanner {
    pub(super) fn new(handlers: &Handlers) -> Self {
        let state = Arc::<Mutex<State>>::default();
        let observer = Arc::clone(&state);
        let sink = Box::new(move |bytes: &[u8]| {
            let mut state = observer.lock();
            state.has_output |= !bytes.is_empty();
            state.previous = None;
        });
        let rewriter = handlers.rewriter(&(Arc::clone(&state) as _), sink);
        Self {
            rewriter,
            state,
            cost: handlers.cost,
            tags: 0,
            attributes: AttributeCount::default(),
            pending_bytes: 0,
            pending_peak: 0,
        }
    }

    pub(super) fn write(&mut self, input: &[u8]) -> Result<(), Error> {
        self.rewriter.write(input)?;
        if std::mem::take(&mut self.state.lock().has_output) {
            self.pending_bytes = 0;
        }
        self.pending_bytes += input.len();
        self.tags += input.split(|byte| *byte == b'<').count() - 1;
        self.attributes.read(input);
        self.pending_peak = self.pending_peak.max(self.pending_bytes);
        Ok(())
    }

    pub(super) fn complexity(&self) -> usize {
        self.cost.complexity
    }

    pub(super) fn call_count(&self) -> usize {
        self.state.lock().calls.len()
    }

    pub(super) fn take_calls(&mut self) -> Vec<Call> {
        std::mem::take(&mut self.state.lock().calls)
    }

    /// An estimate of the most memory that a rewriter has for this input.
    pub(super) fn memory(&self) -> usize {
        let depth = self
            .tags
            .min(self.cost.buffer_max_bytes() / OPEN_ELEMENT_BYTES);
        BASE_BYTES
            + self.cost.complexity * SELECTOR_PART_BYTES
            + self.pending_peak
            + self.attributes.most * ATTRIBUTE_BYTES
            + depth * (OPEN_ELEMENT_BYTES + self.cost.combinators * COMBINATOR_BYTES)
            + self.state.lock().open_matches * OPEN_MATCH_BYTES
    }
}
