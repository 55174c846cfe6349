//! After SIGTERM, a node keeps serving until load balancers have noticed that it is not ready. The tests use a long
//! drain delay and end it with a signal, so they do not depend on the machine's speed.

use std::io::ErrorKind;
use std::time::{Duration, Instant};

use orama_tests::Node;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const TIMEOUT: Duration = Duration::from_secs(30);
/// Longer than any test takes.
const ENDLESS_DELAY: &str = "1h";

/// Sends one request on a keep-alive connection, and returns the whole response.
async fn get_version(stream: &mut TcpStream) -> String {
    let request = b"GET /v1/version HTTP/1.1\r\nHost: localhost\r\n\r\n";
    stream.write_all(request).await.unwrap();
    let mut bytes = Vec::new();
    loop {
        let mut buffer = [0; 4096];
        let read = tokio::time::timeout(TIMEOUT, stream.read(&mut buffer)).await;
        let n = read.expect("a response").unwrap();
        assert!(n > 0, "closed before the response");
        bytes.extend_from_slice(&buffer[..n]);
        let text = String::from_utf8_lossy(&bytes).to_lowercase();
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let length: usize = head
                .split("content-length: ")
                .nth(1)
                .unwrap()
                .split("\r\n")
                .next()
                .unwrap()
                .parse()
                .unwrap();
            if body.len() >= length {
                return text;
            }
        }
    }
}

async fn until_not_ready(node: &Node) {
    let began = Instant::now();
    while node.is_ready().await {
        assert!(began.elapsed() < TIMEOUT, "the node is still ready");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn until_refused(node: &Node) {
    let began = Instant::now();
    loop {
        match TcpStream::connect(node.addr()).await {
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => return,
            _ => assert!(began.elapsed() < TIMEOUT, "connections are still accepted"),
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_keeps_serving_during_the_drain_delay() {
    let mut node = Node::builder()
        .env("ORAMA_DRAIN_DELAY", ENDLESS_DELAY)
        .start()
        .await;
    let mut keep_alive = TcpStream::connect(node.addr()).await.unwrap();
    let before = get_version(&mut keep_alive).await;
    assert!(before.starts_with("http/1.1 200 ") && !before.contains("connection: close"));
    node.terminate();
    until_not_ready(&node).await;
    // New and existing connections are served, and then closed.
    let mut new = TcpStream::connect(node.addr()).await.unwrap();
    for stream in [&mut new, &mut keep_alive] {
        let response = get_version(stream).await;
        assert!(response.starts_with("http/1.1 200 "), "{response}");
        assert!(response.contains("\r\nconnection: close\r\n"), "{response}");
        let mut rest = Vec::new();
        stream.read_to_end(&mut rest).await.unwrap();
        assert!(rest.is_empty());
    }
    // Writes still work.
    node.tenant("late").await;
    // A second SIGTERM skips the delay, and the shutdown is still graceful.
    node.terminate();
    until_refused(&node).await;
    assert_eq!(node.wait(TIMEOUT).await.code(), Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn node_exits_after_the_drain_delay() {
    let mut node = Node::builder().env("ORAMA_DRAIN_DELAY", "1s").start().await;
    let began = Instant::now();
    node.terminate();
    until_refused(&node).await;
    assert!(began.elapsed() >= Duration::from_secs(1));
    assert_eq!(node.wait(TIMEOUT).await.code(), Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn ctrl_c_does_not_wait_for_balancers() {
    let mut node = Node::builder()
        .env("ORAMA_DRAIN_DELAY", ENDLESS_DELAY)
        .start()
        .await;
    node.interrupt();
    assert_eq!(node.wait(TIMEOUT).await.code(), Some(0));
}
