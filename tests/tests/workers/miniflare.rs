//! Compares the bindings with Miniflare's.
