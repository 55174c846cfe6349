//! Starts 1,000 concurrent invocations that sleep for a second. A waiting invocation uses memory, but no thread.

use std::time::{Duration, Instant};

use futures::future::join_all;
use orama_tests::{Deploy, Node, guests, raise_open_files};

const SLEEPERS: usize = 1_000;

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_invocations_sleep_concurrently_without_extra_threads() {
    raise_open_files();
    let node = Node::builder().default_concurrency().start().await;
    let tenant = node.tenant("sleepers").await;
    tenant.deploy(Deploy::new("sleep", &guests::c("ops"))).await;
    tenant
        .deploy(Deploy::new("gosleep", &guests::go("ops")))
        .await;
    let threads = || {
        std::fs::read_dir(format!("/proc/{}/task", node.pid()))
            .unwrap()
            .count()
    };

    for (name, input, count, limit) in [
        (
            "sleep",
            "sleep 1000",
            SLEEPERS,
            // Run sequentially, they would take a quarter of an hour.
            Some(Duration::from_secs(10)),
        ),
        ("gosleep", r#"{"op":"sleep","n":1000}"#, 200, None),
    ] {
        // Warm up connections, pools and caches.
        let warm_up_input = if name == "sleep" {
            "sleep 1"
        } else {
            r#"{"op":"sleep","n":1}"#
        };
        for reply in join_all((0..64).map(|_| tenant.invoke(name, warm_up_input))).await {
            reply.output();
        }
        let resident = node.resident_bytes();
        let threads_before = threads();
        let began = Instant::now();
        let calls = tokio::spawn({
            let tenant = tenant.clone();
            async move { join_all((0..count).map(|_| tenant.invoke(name, input))).await }
        });
        let mut peak_bytes = 0;
        let mut peak_threads = 0;
        while !calls.is_finished() {
            peak_bytes = peak_bytes.max(node.resident_bytes());
            peak_threads = peak_threads.max(threads());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let took = began.elapsed();
        for reply in calls.await.unwrap() {
            reply.output();
            let duration: u64 = reply.header("x-duration-ms").parse().unwrap();
            assert!(duration >= 1_000, "the guest slept for only {duration} ms");
        }
        let bytes_per_call = peak_bytes.saturating_sub(resident) / count as u64;
        println!(
            "{count} waiting invocations of {name}: {took:?}, {} KiB each with its connection, {peak_threads} threads",
            bytes_per_call / 1024
        );
        assert!(
            peak_threads <= threads_before + 16,
            "waiting takes no thread: {threads_before} before, {peak_threads} during"
        );
        if let Some(limit) = limit {
            assert!(took < limit, "{took:?}");
            assert!(
                bytes_per_call < 1024 * 1024,
                "{bytes_per_call} bytes per waiting invocation"
            );
        }
    }
}
