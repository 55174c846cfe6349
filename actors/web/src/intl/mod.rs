//! The locale data and algorithms of `Intl`, from ICU4X. Options are validated and resolved in JavaScript.
//!
//! The options of an operation describe a formatter, and `first` is the value to format.

mod cache;
mod date;
mod digits;
mod locale;
mod number;
mod parts;
mod segments;
#[cfg(test)]
mod tests;
mod text;

use crate::call::{Error, Request, text};

/// The size limit of a value to format or to compare.
const VALUE_MAX_BYTES: usize = 64 * 1024;

pub(crate) fn call(name: &str, request: &Request<'_>) -> Result<Vec<u8>, Error> {
    if request.first.len() > VALUE_MAX_BYTES {
        let message = format!("Intl accepts texts of up to {VALUE_MAX_BYTES} bytes");
        return Err(Error::range_error(message));
    }
    match name {
        "locale" => locale::describe(text(request.first)?),
        "timeZone" => date::zone_name(text(request.first)?),
        "datePattern" => date::pattern(request),
        "formatDate" => date::format(request),
        "numberPattern" => number::pattern(request),
        "formatNumber" => number::format(request),
        "sortKey" => text::sort_key(request),
        "plural" => text::plural(request),
        "formatRelativeTime" => text::relative_time(request),
        "formatList" => text::list(request),
        "displayName" => text::display_name(request),
        "segment" => segments::ends(request),
        _ => Err(Error::unknown(name)),
    }
}

/// Converts an ICU4X error about missing data or unsupported options.
fn unsupported(error: impl std::fmt::Display) -> Error {
    Error::range_error(format!("Intl does not support these options: {error}"))
}
