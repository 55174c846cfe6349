//! The cost of an invocation on one node.
//!
//! `INVOCATION_ROUNDS` (3) and `INVOCATION_SECONDS` (1) set the length of the HTTP measurements.

pub(crate) mod in_process;
pub(crate) mod older;
pub(crate) mod over_http;
pub(crate) mod waiting;

use std::time::Duration;

use orama_benches::{load, static_server};
use orama_tests::setting;

/// The request body of the echo, and the response of the static baseline.
const BODY: &[u8] = br#"{"name":"World","list":[1,2,3],"text":"sixty-four bytes of json"}"#;
/// HTTP threads of the node and of the baseline.
const WORKERS: usize = 2;
/// Keep-alive connections of the load generator.
const CONNECTIONS: usize = 32;

fn rounds() -> u64 {
    setting("INVOCATION_ROUNDS", setting("FIRST_LIGHT_ROUNDS", 3))
}

fn seconds() -> f64 {
    setting("INVOCATION_SECONDS", setting("FIRST_LIGHT_SECONDS", 1)) as f64
}

/// The process of the static baseline.
pub(crate) fn serve_static() -> anyhow::Result<()> {
    actix_web::rt::System::new().block_on(static_server::serve(WORKERS, BODY))
}

/// The process of the load generator. Prints requests per second, and p50 and p99 in nanoseconds.
pub(crate) async fn generate(address: &str, path: &str, seconds: &str) -> anyhow::Result<()> {
    // A GET without a body shows the limit of the HTTP server.
    let request = match std::env::var("INVOCATION_KEY") {
        Ok(credential) => load::Request::post(path, &credential, BODY),
        Err(_) => load::Request::get(path),
    };
    let duration = Duration::from_secs_f64(seconds.parse()?);
    let measured = load::measure(address.parse()?, &request, CONNECTIONS, duration).await?;
    let nanos = |fraction| measured.latencies.percentile(fraction).as_nanos();
    println!("{} {} {}", measured.per_second, nanos(0.5), nanos(0.99));
    Ok(())
}
