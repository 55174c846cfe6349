//! Collects formatted text as the typed parts of `formatToParts`.

use std::fmt;

use writeable::{Part, PartsWrite, Writeable};

use super::unsupported;
use crate::call::Error;

/// A part's type and its text.
pub(super) type Parts = Vec<(&'static str, String)>;

struct Collector {
    parts: Parts,
    /// The innermost part that is being written.
    current: &'static str,
}

pub(super) fn parts(formatted: &impl Writeable) -> Result<Parts, Error> {
    let mut collector = Collector {
        parts: Vec::new(),
        current: "literal",
    };
    formatted
        .write_to_parts(&mut collector)
        .map_err(unsupported)?;
    Ok(collector.parts)
}

impl fmt::Write for Collector {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        match self.parts.last_mut() {
            Some((kind, last)) if *kind == self.current => last.push_str(text),
            _ if text.is_empty() => {}
            _ => self.parts.push((self.current, text.to_owned())),
        }
        Ok(())
    }
}

impl PartsWrite for Collector {
    type SubPartsWrite = Self;

    fn with_part(
        &mut self,
        part: Part,
        mut write: impl FnMut(&mut Self) -> fmt::Result,
    ) -> fmt::Result {
        let outer = std::mem::replace(&mut self.current, part.value);
        let written = write(self);
        self.current = outer;
        written
    }
}
