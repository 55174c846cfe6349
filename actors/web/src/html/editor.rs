//! The second pass, which applies the edits of the script's handlers.

use std::collections::BTreeMap;
use std::sync::Arc;

use lol_html::HandlerResult;
use lol_html::html_content::{Comment, ContentType, Doctype, DocumentEnd, EndTag, TextChunk};
use lol_html::send::Element;
use parking_lot::Mutex;
use serde::Deserialize;

use super::handlers::{Handlers, Rewriter, Visitor};
use crate::Error;

/// An edit searches the attributes of its token, or shifts its earlier content. This bounds those steps in one pass.
const WORK_MAX: usize = 1 << 27;
/// The memory of an edit besides its text.
const EDIT_BYTES: usize = 64;

/// The name of a method, its text, and whether that is HTML. `setAttribute` also has a name.
#[derive(Deserialize)]
pub(super) struct Edit {
    method: Method,
    #[serde(default)]
    text: String,
    #[serde(default)]
    html: bool,
    #[serde(default)]
    name: String,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Method {
    Before,
    After,
    Prepend,
    Append,
    SetInnerContent,
    Replace,
    Remove,
    RemoveAndKeepContent,
    SetAttribute,
    RemoveAttribute,
    /// The name of a tag, or the text of a comment.
    Set,
}

impl Edit {
    fn kind(&self) -> ContentType {
        if self.html {
            ContentType::Html
        } else {
            ContentType::Text
        }
    }
}

/// Applies an edit that all tokens have. They have no common trait.
macro_rules! edit_token {
    ($token:expr, $edit:expr) => {
        match $edit.method {
            Method::Before => $token.before(&$edit.text, $edit.kind()),
            Method::After => $token.after(&$edit.text, $edit.kind()),
            Method::Replace => $token.replace(&$edit.text, $edit.kind()),
            Method::Remove => $token.remove(),
            _ => {}
        }
    };
}

#[derive(Default)]
struct State {
    edits: BTreeMap<usize, Vec<Edit>>,
    calls: usize,
    work: usize,
    /// The edits of this write, which may all be of one token.
    recent_edits: usize,
    /// The content that lol_html keeps until an end tag.
    retained_bytes: usize,
}

impl State {
    fn next_edits(&mut self, attributes: usize) -> Result<Vec<Edit>, Error> {
        let edits = self.edits.remove(&self.calls).unwrap_or_default();
        self.calls += 1;
        self.recent_edits += edits.len();
        let slow = edits
            .iter()
            .filter(|it| !matches!(it.method, Method::Before | Method::Append));
        self.work += slow.count() * (self.recent_edits + attributes);
        if self.work > WORK_MAX {
            return Err(Error::range_error(
                "too many changes of one element: join their content first",
            ));
        }
        Ok(edits)
    }
}

impl Visitor for State {
    fn element(&mut self, _: usize, element: &mut Element<'_, '_>) -> Result<usize, Error> {
        let invalid = |error: &dyn std::error::Error| Error::type_error(error.to_string());
        let mut retained = 0;
        for edit in self.next_edits(element.attributes().len())? {
            let text = &edit.text;
            match edit.method {
                Method::Prepend => element.prepend(text, edit.kind()),
                Method::Append => element.append(text, edit.kind()),
                Method::SetInnerContent => element.set_inner_content(text, edit.kind()),
                Method::RemoveAndKeepContent => element.remove_and_keep_content(),
                Method::SetAttribute => element
                    .set_attribute(&edit.name, text)
                    .map_err(|e| invalid(&e))?,
                Method::RemoveAttribute => element.remove_attribute(&edit.name),
                Method::Set => element.set_tag_name(text).map_err(|e| invalid(&e))?,
                _ => edit_token!(element, edit),
            }
            if element.can_have_content()
                && matches!(edit.method, Method::Append | Method::After | Method::Set)
            {
                retained += text.len() + EDIT_BYTES;
            }
        }
        self.retained_bytes += retained;
        Ok(retained)
    }

    fn end_tag(&mut self, retained: usize, tag: &mut EndTag<'_>) -> HandlerResult {
        self.retained_bytes -= retained;
        for edit in self.next_edits(0)? {
            match edit.method {
                Method::Set => tag.set_name(edit.text),
                _ => edit_token!(tag, edit),
            }
        }
        Ok(())
    }

    fn comment(&mut self, _: usize, comment: &mut Comment<'_>) -> HandlerResult {
        for edit in self.next_edits(0)? {
            match edit.method {
                Method::Set => comment.set_text(&edit.text)?,
                _ => edit_token!(comment, edit),
            }
        }
        Ok(())
    }

    fn text(&mut self, _: usize, text: &mut TextChunk<'_>) -> HandlerResult {
        for edit in self.next_edits(0)? {
            edit_token!(text, edit);
        }
        Ok(())
    }

    fn doctype(&mut self, _: usize, _: &mut Doctype<'_>) -> HandlerResult {
        self.calls += 1;
        Ok(())
    }

    fn end(&mut self, _: usize, end: &mut DocumentEnd<'_>) -> HandlerResult {
        for edit in self.next_edits(0)? {
            end.append(&edit.text, edit.kind());
        }
        Ok(())
    }
}

pub(super) struct Editor {
    rewriter: Rewriter,
    state: Arc<Mutex<State>>,
    output: Arc<Mutex<Vec<u8>>>,
}

impl Editor {
    pub(super) fn new(handlers: &Handlers) -> Self {
        let state = Arc::<Mutex<State>>::default();
        let output = Arc::<Mutex<Vec<u8>>>::default();
        // The output has its own lock, because `DocumentEnd::append` writes from inside its handler.
        let sink = Arc::clone(&output);
        let sink = Box::new(move |bytes: &[u8]| sink.lock().extend_from_slice(bytes));
        let rewriter = handlers.rewriter(&(Arc::clone(&state) as _), sink);
        Self {
            rewriter,
            state,
            output,
        }
    }

    pub(super) fn apply(
        &mut self,
        writes: &[Vec<u8>],
        edits: BTreeMap<usize, Vec<Edit>>,
    ) -> Result<Vec<u8>, Error> {
        let retained_bytes = self.retained_bytes();
        *self.state.lock() = State {
            edits,
            retained_bytes,
            ..State::default()
        };
        for write in writes {
            self.state.lock().recent_edits = 0;
            self.rewriter.write(write)?;
        }
        self.state.lock().edits.clear();
        Ok(std::mem::take(&mut self.output.lock()))
    }

    pub(super) fn retained_bytes(&self) -> usize {
        self.state.lock().retained_bytes
    }
}
