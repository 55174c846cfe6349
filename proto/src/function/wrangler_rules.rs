//! How a node treats a function with `wrangler: true` differently. docs/reference/wrangler.md lists the same rules.

use super::KnownOptions;

impl KnownOptions {
    /// Whether a streaming response keeps its `Content-Length`, and fails if its body has another length.
    pub fn keeps_stream_length(&self) -> bool {
        self.wrangler
    }

    /// Whether only an instance's growth counts against its reuse. The snapshot of a large Worker alone fills half of
    /// the default memory.
    pub fn reuse_counts_only_growth(&self) -> bool {
        self.wrangler
    }

    /// Whether the function is a site by default, and so only if it serves requests.
    pub fn is_implicit_site(&self) -> bool {
        self.wrangler && self.site
    }

    /// Whether a deploy warns of handlers that nothing calls.
    pub fn reports_uncalled_handlers(&self) -> bool {
        self.wrangler
    }

    /// Whether the hashed assets of earlier versions are served without `keep_hashed_assets_sec`.
    pub fn keeps_hashed_assets_by_default(&self) -> bool {
        self.wrangler
    }

    /// Whether its public site goes without the default `X-Frame-Options` and `X-Content-Type-Options`.
    pub fn omits_security_headers(&self) -> bool {
        self.wrangler
    }
}
