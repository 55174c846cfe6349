//! Static assets of Wrangler projects.
