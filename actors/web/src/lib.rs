//! The algorithms behind the Web APIs of JavaScript functions. They have no I/O and know no tenant. See OVERVIEW.md.

mod call;
mod compression;
pub mod crypto;
mod encoding;
mod html;
mod intl;
mod url;

pub use call::{Error, Request};

/// The state that one invocation keeps between its calls.
#[derive(Default)]
pub struct Session {
    compression: compression::Streams,
    html: html::Documents,
}

impl Session {
    /// The memory of the open HTML documents, which the caller charges to the invocation.
    pub fn html_bytes(&self) -> usize {
        self.html.memory()
    }

    /// Closes the HTML document of the last operation, after its memory was denied.
    pub fn close_last_html(&mut self) {
        self.html.close_last();
    }

    /// Runs an operation such as `url.parse`.
    ///
    /// # Errors
    /// The exception that the script gets.
    pub fn call(&mut self, operation: &str, request: &Request<'_>) -> Result<Vec<u8>, Error> {
        match operation.split_once('.') {
            // The prefix selects the module.
            Some(("url", name)) => url::call(name, request),
            Some(("encoding", name)) => encoding::call(name, request),
            Some(("compression", name)) => self.compression.call(name, request),
            Some(("crypto", name)) => crypto::call(name, request),
            Some(("html", name)) => self.html.call(name, request),
            Some(("intl", name)) => intl::call(name, request),
            _ => Err(Error::unknown(operation)),
        }
    }
}
