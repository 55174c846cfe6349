//! Black-box tests of releasing safely: error rates, canaries and HTTPS.

mod tls;
mod response_status;
