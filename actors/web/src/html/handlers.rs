//! Builds a rewriter from a script's handlers, within limits that bound the stack and the time of one write.

use std::borrow::Cow;
use std::sync::Arc;

use encoding_rs::Encoding;
use lol_html::html_content::{Comment, Doctype, DocumentEnd, EndTag, TextChunk};
use lol_html::send::{
    DocumentContentHandlers, Element, ElementContentHandlers, HtmlRewriter, Settings,
};
use lol_html::{AsciiCompatibleEncoding, HandlerResult, MemorySettings, Selector};
use parking_lot::Mutex;
use serde::Deserialize;

use crate::Error;

const HANDLERS_MAX: usize = 1024;
const SELECTOR_MAX_BYTES: usize = 4096;
/// Parsing recurses for each of these, and compiling for each combinator.
const PARENTHESES_MAX: usize = 16;
const COMBINATORS_MAX: usize = 256;
const COMPLEXITY_MAX: usize = 4096;
/// The limit of lol_html's buffer for an unfinished tag or comment, with its stack of open elements.
const BUFFER_MAX_BYTES: usize = 4 << 20;
/// Matching one tag can take its size times the complexity, so complex selectors get a smaller buffer.
const TAG_WORK_MAX: usize = 1 << 28;

/// Without a selector, a handler is for the whole document.
#[derive(Deserialize)]
pub(super) struct Handler {
    kind: Kind,
    selector: Option<String>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Element,
    Comments,
    Text,
    Doctype,
    End,
}

/// Receives the calls of all handlers, by their position in the list.
pub(super) trait Visitor: Send + 'static {
    /// Returns a number for [`Self::end_tag`], which follows if the element can have content.
    fn element(&mut self, handler: usize, element: &mut Element<'_, '_>) -> Result<usize, Error>;
    fn end_tag(&mut self, element: usize, tag: &mut EndTag<'_>) -> HandlerResult;
    fn comment(&mut self, handler: usize, comment: &mut Comment<'_>) -> HandlerResult;
    fn text(&mut self, handler: usize, text: &mut TextChunk<'_>) -> HandlerResult;
    fn doctype(&mut self, handler: usize, doctype: &mut Doctype<'_>) -> HandlerResult;
    fn end(&mut self, handler: usize, end: &mut DocumentEnd<'_>) -> HandlerResult;
}

type Sink = Box<dyn FnMut(&[u8]) + Send>;

/// `None` after the end.
pub(super) struct Rewriter(Option<Box<HtmlRewriter<'static, Sink>>>);

impl Rewriter {
    /// An empty input ends the document.
    pub(super) fn write(&mut self, input: &[u8]) -> Result<(), Error> {
        let mut rewriter = self
            .0
            .take()
            .ok_or_else(|| parser_error("the document has ended"))?;
        if input.is_empty() {
            return rewriter.end().map_err(parser_error);
        }
        rewriter.write(input).map_err(parser_error)?;
        self.0 = Some(rewriter);
        Ok(())
    }
}

fn parser_error(cause: impl std::fmt::Display) -> Error {
    Error::type_error(format!("Parser error: {cause}"))
}

/// An upper bound, like the other counts here: characters in quotes count too.
fn count_combinators(selector: &str) -> usize {
    let words = selector.split(|c: char| c.is_whitespace() || c == '>');
    words
        .filter(|word| !word.is_empty())
        .count()
        .saturating_sub(1)
}

pub(super) fn parse_selector(selector: &str) -> Result<Selector, Error> {
    if selector.len() > SELECTOR_MAX_BYTES
        || selector.matches('(').count() > PARENTHESES_MAX
        || count_combinators(selector) > COMBINATORS_MAX
    {
        return Err(Error::range_error(format!(
            "a selector can have {SELECTOR_MAX_BYTES} bytes, {COMBINATORS_MAX} words and {PARENTHESES_MAX} parentheses"
        )));
    }
    selector.parse().map_err(parser_error)
}

/// What a set of selectors costs.
#[derive(Clone, Copy)]
pub(super) struct Cost {
    /// About the number of tests for each element.
    pub(super) complexity: usize,
    pub(super) combinators: usize,
}

impl Cost {
    pub(super) fn buffer_max_bytes(self) -> usize {
        BUFFER_MAX_BYTES.min(TAG_WORK_MAX / self.complexity)
    }
}

pub(super) struct Handlers {
    list: Vec<(Kind, Option<Selector>)>,
    encoding: AsciiCompatibleEncoding,
    pub(super) cost: Cost,
}

impl Handlers {
    pub(super) fn new(handlers: Vec<Handler>, charset: Option<&str>) -> Result<Self, Error> {
        let mut cost = Cost {
            complexity: 1 + handlers.len(),
            combinators: 0,
        };
        for selector in handlers.iter().filter_map(|it| it.selector.as_deref()) {
            cost.combinators += count_combinators(selector);
            cost.complexity +=
                selector.matches(['[', '.', '#', ':', ',']).count() + selector.len() / 16;
        }
        cost.complexity += cost.combinators;
        if handlers.len() > HANDLERS_MAX || cost.complexity > COMPLEXITY_MAX {
            return Err(Error::range_error(format!(
                "an HTMLRewriter can have {HANDLERS_MAX} handlers, whose selectors have about {COMPLEXITY_MAX} parts"
            )));
        }
        let encoding = Encoding::for_label_no_replacement(charset.unwrap_or("utf-8").as_bytes())
            .ok_or_else(|| parser_error("Unknown character encoding has been provided."))?;
        let encoding = AsciiCompatibleEncoding::new(encoding)
            .ok_or_else(|| parser_error("Expected ASCII-compatible encoding."))?;
        let mut list = Vec::new();
        for Handler { kind, selector } in handlers {
            list.push((kind, selector.as_deref().map(parse_selector).transpose()?));
        }
        Ok(Self {
            list,
            encoding,
            cost,
        })
    }

    pub(super) fn rewriter(&self, visitor: &Arc<Mutex<dyn Visitor>>, sink: Sink) -> Rewriter {
        let memory =
            MemorySettings::new().with_max_allowed_memory_usage(self.cost.buffer_max_bytes());
        let mut settings = Settings::new_send()
            .with_encoding(self.encoding)
            .with_memory_settings(memory);
        for (index, (kind, selector)) in self.list.iter().enumerate() {
            let visitor = Arc::clone(visitor);
            settings = match selector {
                Some(selector) => settings.append_element_content_handler((
                    Cow::Borrowed(selector),
                    for_selector(*kind, index, visitor),
                )),
                None => {
                    settings.append_document_content_handler(for_document(*kind, index, visitor))
                }
            };
        }
        Rewriter(Some(Box::new(HtmlRewriter::new(settings, sink))))
    }
}

fn for_selector(
    kind: Kind,
    index: usize,
    visitor: Arc<Mutex<dyn Visitor>>,
) -> ElementContentHandlers<'static> {
    let handlers = ElementContentHandlers::default();
    match kind {
        Kind::Element => handlers.element(move |element: &mut Element<'_, '_>| {
            let number = visitor
                .lock()
                .element(index, element)
                .map_err(|error| error.message)?;
            if let Some(handlers) = element.end_tag_handlers() {
                let visitor = Arc::clone(&visitor);
                handlers.push(Box::new(move |tag| visitor.lock().end_tag(number, tag)));
            }
            Ok(())
        }),
        Kind::Comments => {
            handlers.comments(move |it: &mut Comment<'_>| visitor.lock().comment(index, it))
        }
        Kind::Text => handlers.text(move |it: &mut TextChunk<'_>| visitor.lock().text(index, it)),
        Kind::Doctype | Kind::End => handlers,
    }
}

fn for_document(
    kind: Kind,
    index: usize,
    visitor: Arc<Mutex<dyn Visitor>>,
) -> DocumentContentHandlers<'static> {
    let handlers = DocumentContentHandlers::default();
    match kind {
        Kind::Comments => {
            handlers.comments(move |it: &mut Comment<'_>| visitor.lock().comment(index, it))
        }
        Kind::Text => handlers.text(move |it: &mut TextChunk<'_>| visitor.lock().text(index, it)),
        Kind::Doctype => {
            handlers.doctype(move |it: &mut Doctype<'_>| visitor.lock().doctype(index, it))
        }
        Kind::End => handlers.end(move |it: &mut DocumentEnd<'_>| visitor.lock().end(index, it)),
        Kind::Element => handlers,
    }
}
