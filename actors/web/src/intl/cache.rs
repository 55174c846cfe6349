//! A per-thread LRU cache of formatters. They hold only locale data, so all functions can share them.

use std::any::Any;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use serde::de::DeserializeOwned;

use crate::call::{Error, Request};

pub(super) const FORMATTERS_MAX: usize = 32;
const OPTIONS_MAX_BYTES: usize = 1024;

struct Entry {
    options: Box<[u8]>,
    formatter: Rc<dyn Any>,
}

thread_local! {
    // ICU4X's formatters cannot move between threads. The most recently used one is first.
    static RECENT: RefCell<VecDeque<Entry>> = const { RefCell::new(VecDeque::new()) };
}

/// Returns the formatter for the request's options, and creates it if necessary.
pub(super) fn cached<Options: DeserializeOwned, Formatter: 'static>(
    request: &Request<'_>,
    create: impl FnOnce(Options) -> Result<Formatter, Error>,
) -> Result<Rc<Formatter>, Error> {
    if request.options.len() > OPTIONS_MAX_BYTES {
        return Err(Error::range_error("the options are too long"));
    }
    let hit = RECENT.with_borrow_mut(|recent| {
        let is_match =
            |entry: &Entry| *entry.options == *request.options && entry.formatter.is::<Formatter>();
        let at = recent.iter().position(is_match)?;
        recent.remove(at)
    });
    let entry = match hit {
        Some(entry) => entry,
        None => Entry {
            options: request.options.into(),
            formatter: Rc::new(create(request.options()?)?),
        },
    };
    let formatter = Rc::clone(&entry.formatter).downcast::<Formatter>();
    RECENT.with_borrow_mut(|recent| {
        recent.truncate(FORMATTERS_MAX - 1);
        recent.push_front(entry);
    });
    formatter.map_err(|_| Error::type_error("the formatter has another type"))
}

#[cfg(test)]
pub(super) fn len() -> usize {
    RECENT.with_borrow(VecDeque::len)
}
