//! The host parser of the URL Standard, on the `url` crate, and `URLPattern`.
//!
//! The runtime parses the rest of a URL itself. The crate deviates from the standard for `file:` URLs, for references
//! such as `///path`, and in its setters.

use url::Host;

use crate::call::text;
use crate::{Error, Request};

mod pattern;
#[cfg(test)]
mod tests;

/// Host names are limited, because Punycode takes quadratic time.
const HOST_MAX_BYTES: usize = 4 * 1024;

/// `host` returns the serialization of the host in the first argument, or nothing if it is invalid. [`pattern`] has the
/// other operations.
pub(crate) fn call(operation: &str, request: &Request<'_>) -> Result<Vec<u8>, Error> {
    match operation {
        "host" => Ok(host(text(request.first)?).unwrap_or_default().into()),
        "pattern" => pattern::compile(request),
        "patternInput" => pattern::canonical_input(request),
        _ => Err(Error::unknown(operation)),
    }
}

fn host(input: &str) -> Option<String> {
    if input.len() > HOST_MAX_BYTES {
        return None;
    }
    Some(Host::parse(input).ok()?.to_string())
}
