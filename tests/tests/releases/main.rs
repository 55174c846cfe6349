//! Black-box tests of releasing safely: error rates, canaries, HTTPS, and what has changed since the last release.

mod canary_api;
mod cli_versions;
mod deployed_modules;
mod hashed_assets;
mod last_release;
mod older_versions;
mod outcomes;
mod response_status;
mod tls;
mod watch;
