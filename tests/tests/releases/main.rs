//! Black-box tests of releasing safely: error rates, canaries and HTTPS.

mod response_status;
mod tls;
