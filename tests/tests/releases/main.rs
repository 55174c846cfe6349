//! Black-box tests of releasing safely: error rates, canaries and HTTPS.

mod canary_api;
mod hashed_assets;
mod outcomes;
mod private_versions;
mod response_status;
mod tls;
mod watch;
