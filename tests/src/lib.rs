//! The harness of the black-box tests. It starts the real `orama` binary, acts as a client, and checks every response.
//!
//! - [`Node`]: an `orama node run` process with its own data directory.
//! - [`Tenant`]: an HTTP client for one namespace, whose calls return a [`Reply`].
//! - [`guests`]: WebAssembly modules, built by real compilers and cached.
//! - [`Orama`]: the CLI in an isolated home directory.
//! - [`documented`]: runs the commands in the documentation.
//! - [`sql`]: a database client, SQL workloads, and replica comparison.
//! - [`durable_objects`]: clients and checked workloads for counters, ledgers and chat rooms.
//! - [`Acknowledged`]: stores data of every kind in a namespace, and verifies it later.
//! - [`disk_faults`]: I/O errors in chosen directories of a node.
//! - [`Subscriber`]: a WebSocket that subscribes to a topic.
//! - [`Socket`]: a WebSocket to a function.
//! - [`Upstream`]: a mock of an external HTTP server.
//! - [`collector`]: an OpenTelemetry collector.
//! - [`browser`]: a headless Chromium.
//! - [`console`]: the web console in that browser.
//! - [`wrangler`]: Cloudflare's CLI, as a reference.
//! - [`raw`]: malformed and truncated HTTP requests.

mod acknowledged;
pub mod browser;
mod check;
pub mod cli;
mod client;
pub mod clock;
pub mod cluster;
pub mod collector;
pub mod console;
pub mod disk_faults;
pub mod documented;
pub mod durable_objects;
pub mod gate;
pub mod guests;
pub mod history;
pub mod idle;
mod node;
pub mod prometheus;
pub mod raw;
mod rng;
pub mod s3;
mod socket;
pub mod sql;
mod subscriber;
mod upstream;
mod wait;
pub mod wrangler;

pub use acknowledged::Acknowledged;
pub use check::{await_record, await_records, expect_failure, expect_success};
pub use cli::Orama;
pub use client::{Deploy, Reply, Tenant, http_client};
pub use node::{
    COMPILER_VARIABLE, Gateway, HeldCompiler, LAST_RELEASE, Node, NodeBuilder, StartFailure,
    TOO_OLD_RELEASE, master_key, older_release, orama_binary, quickstart_binary, shared_compiler,
    target_dir,
};
pub use rng::Rng;
pub use socket::Socket;
pub use subscriber::{Subscriber, SubscriberEvent};
pub use upstream::{RecordedRequest, Upstream};
pub use wait::{backoff, eventually};

/// The timeout for a condition, such as an election or a compilation. It only catches hangs, so it is generous. It
/// stays below five minutes, so that a test cannot rely on a node's periodic sweeps.
pub const PATIENCE: std::time::Duration = std::time::Duration::from_secs(240);

/// Picks a test size: `quick` by default, and `full` with `ORAMA_TEST_FULL=1` (`./check --full`) or in a release
/// build (the benchmarks).
pub fn size<T>(quick: T, full: T) -> T {
    if setting("ORAMA_TEST_FULL", 0) == 1 || !cfg!(debug_assertions) {
        full
    } else {
        quick
    }
}

/// The seed of a randomised test: `ORAMA_TEST_SEED`, or a random number. It is printed, so that a failure can be
/// replayed.
pub fn seed() -> u64 {
    let seed = std::env::var("ORAMA_TEST_SEED")
        .ok()
        .map(|text| text.parse().expect("ORAMA_TEST_SEED must be a number"))
        .unwrap_or_else(|| getrandom::u64().expect("the system's random source"));
    println!("seed: ORAMA_TEST_SEED={seed}");
    seed
}

/// A number from the environment, or a default.
pub fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name)
        .ok()
        .map(|text| {
            text.parse()
                .unwrap_or_else(|_| panic!("{name} must be a number"))
        })
        .unwrap_or(default)
}

/// Lets this process hold enough sockets for thousands of connections.
pub fn raise_open_files() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    let raised_limit = Rlimit {
        current: limit.maximum,
        maximum: limit.maximum,
    };
    setrlimit(Resource::Nofile, raised_limit).expect("raising the limit of open files");
}
