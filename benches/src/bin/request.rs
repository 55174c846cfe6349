//! What reading the request costs an echo over HTTP: appends to `benches/RESULTS.md`.
//!
//! `cargo build --release --workspace --bins && cargo run --release -p orama-benches --bin request`
//!
//! `REQUEST_ROUNDS` says how many rounds there are.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use orama_benches::figures::median;
use orama_benches::load::{Request, measure};
use orama_benches::report::Report;
use orama_tests::{Deploy, Node, guests, setting};

const BODY: &[u8] = br#"{"name":"World"}"#;
const CONNECTIONS: usize = 32;
/// Rounds are short and many, since the speed of a machine drifts by more than what is measured.
const ROUND: Duration = Duration::from_millis(250);
/// The functions, and whether each reads its request. The third is the first again, and shows the noise.
const FUNCTIONS: [(&str, bool); 3] = [("plain", false), ("reads", true), ("again", false)];

fn main() -> ExitCode {
    orama_benches::run("request", async {
        let node = Node::builder().env("ORAMA_LOG", "warn").start().await;
        let tenant = node.tenant("bench").await;
        let mut requests = Vec::new();
        for (name, reads) in FUNCTIONS {
            tenant.deploy(Deploy::new(name, &echo(reads))).await;
            let reply = tenant.invoke(name, BODY).await;
            ensure!(reply.output() == BODY, "the echo answered {reply:?}");
            let path = format!("/v1/invoke/bench/{name}/items/7?colour=red");
            requests.push(Request::post(&path, &tenant.credential, BODY));
        }
        let rounds = usize::try_from(setting("REQUEST_ROUNDS", 60))?;
        let mut rates = Vec::new();
        // The first round warms up. Each function is the first of a round equally often.
        for round in 0..=rounds {
            let mut of_round = [0.0; FUNCTIONS.len()];
            for turn in 0..FUNCTIONS.len() {
                let which = (round + turn) % FUNCTIONS.len();
                let measured = measure(node.addr(), &requests[which], CONNECTIONS, ROUND).await?;
                of_round[which] = measured.per_second;
            }
            rates.extend((round > 0).then_some(of_round));
        }
        let row = |which: usize| {
            let rate = median(rates.iter().map(|round| round[which]).collect());
            let cost = median(
                rates
                    .iter()
                    .map(|round| round[0] / round[which] - 1.0)
                    .collect(),
            );
            format!("{rate:.0} | {:+.1} %", cost * 100.0)
        };
        let mut report = Report::new("Reading the request", "request");
        report.push(&format!(
            "An echo of 16 bytes over HTTP with four headers, {CONNECTIONS} connections; medians of {rounds} rounds of \
             {ROUND:?} in turns. Goal: under 3 %.\n\n| echo | calls per second | more time for a call |\n|---|---|---|\n\
             | plain | {} |\n| **with `get_http_request`** | {} |\n| plain again (the noise) | {} |\n",
            row(0),
            row(1),
            row(2),
        ));
        report.print();
        report.append()
    })
}

/// An echo. One that reads its request fails when it gets none.
fn echo(reads: bool) -> Vec<u8> {
    let (import, call) = match reads {
        true => (
            r#"(import "env" "get_http_request" (func $request (result i64)))"#,
            "(if (i64.eqz (call $request)) (then unreachable))",
        ),
        false => ("", ""),
    };
    guests::wat(&format!(
        r#"(module {import}
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (func (export "malloc") (param i32) (result i32) (i32.const 2048))
  (func (export "_start") {call}
    (i32.store (i32.const 0) (i32.const 64))
    (i32.store (i32.const 4) (i32.const 1024))
    (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))
    (i32.store (i32.const 4) (i32.load (i32.const 8)))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#
    ))
}
