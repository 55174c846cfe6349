//! The split of an attempt's time in its record.

use std::time::Duration;

use orama_proto::invocation::InvocationStatus;
use orama_proto::timing::Timing;
use orama_tests::{Deploy, Tenant, await_record, guests};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const SOURCE: &str = include_str!("../../../guests/scripts/timing.js");

/// Responds after 100 ms, except to `/never`.
async fn respond_slowly(mut socket: TcpStream) -> std::io::Result<()> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(socket.read_u8().await?);
    }
    if head.starts_with(b"GET /never") {
        return socket.read_to_end(&mut head).await.map(drop);
    }
    tokio::time::sleep(Duration::from_millis(100)).await;
    let response = b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 2\r\n\r\nok";
    socket.write_all(response).await
}

/// Invokes the function, and checks that the parts add up to the duration.
async fn timing_of(tenant: &Tenant, url: &str, status: InvocationStatus) -> Timing {
    let reply = tenant.invoke("timed", url).await;
    let record = await_record(tenant, "timed", &reply.request_id()).await;
    assert_eq!(record.status, status, "{record:?}");
    let timing = record.timing.unwrap();
    // The duration includes some of the queue time.
    let range = timing.total_us() - timing.queue_us..=timing.total_us();
    let duration = record.completed_at.0 - record.started_at.0;
    assert!(range.contains(&duration), "{record:?}");
    timing
}

pub async fn records_split_the_time_by_kind_of_wait(tenant: &Tenant) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let server = tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(respond_slowly(socket));
        }
    });
    let module = guests::script(SOURCE);
    let timed = || Deploy::new("timed", &module);
    let reused = timed().metadata("reuse", json!(true));
    for (deploy, invocations) in [(timed(), 1), (reused, 2)] {
        tenant.deploy(deploy).await;
        for _ in 0..invocations {
            let timing = timing_of(tenant, &url, InvocationStatus::Success).await;
            assert_eq!((timing.sql_calls, timing.fetch_calls), (2, 2), "{timing:?}");
            assert!(timing.other_calls >= 1, "{timing:?}");
            // The bounds are low, because a busy machine may delay the beginning of a wait.
            assert!(timing.cpu_us >= 1_000, "{timing:?}");
            assert!(timing.cpu_us + timing.queue_us >= 15_000, "{timing:?}");
            assert!(timing.sql_us >= 500, "{timing:?}");
            assert!(timing.fetch_us >= 20_000, "{timing:?}");
            assert!(timing.other_us >= 20_000, "{timing:?}");
        }
    }

    tenant.deploy(timed().timeout(1)).await;
    let timing = timing_of(tenant, &format!("{url}/never"), InvocationStatus::Timeout).await;
    assert_eq!((timing.sql_calls, timing.fetch_calls), (0, 1), "{timing:?}");
    assert!(timing.fetch_us >= 100_000, "{timing:?}");
    server.abort();
}
