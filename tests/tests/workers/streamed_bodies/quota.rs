//! Parallel streams into R2 share their namespace's storage quota.

use orama_tests::{Node, PATIENCE, eventually, raw};
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::destination::{read_body, read_head};
use super::{App, MIB, WORKER, content};

const UNFINISHED: &str = "orama_files_unfinished_bytes";
/// Two objects of this size fit into the quota of 10 MiB.
const SIZE: usize = 9 * MIB / 2;
const STORED: &[u8] = b"no error";

/// Sends all of an object but its last byte, and waits until the node counts `total` bytes of unfinished streams.
async fn hold(app: &App, key: &str, total: usize) -> TcpStream {
    let path = format!("{WORKER}/keyed?to={key}");
    let mut bytes = raw::head("PUT", &path, &app.tenant.credential, "text/plain", SIZE);
    bytes.extend(content(SIZE - 1));
    let mut socket = TcpStream::connect(app.node.addr()).await.unwrap();
    socket.write_all(&bytes).await.unwrap();
    eventually(async || {
        let counted = app.node.metric(UNFINISHED).await;
        let complaint = format!("{counted} unfinished bytes");
        (counted >= total as f64).then_some(()).ok_or(complaint)
    })
    .await;
    socket
}

async fn finish(mut socket: TcpStream) {
    socket.write_all(b"*").await.unwrap();
    let mut socket = BufReader::new(socket);
    let mut body = Vec::new();
    let read = async {
        let (_, length) = read_head(&mut socket).await.unwrap();
        read_body(&mut socket, length, &mut body).await.unwrap();
    };
    tokio::time::timeout(PATIENCE, read).await.unwrap();
    assert!(body == STORED, "{}", String::from_utf8_lossy(&body));
}

#[tokio::test(flavor = "multi_thread")]
async fn parallel_streams_share_the_quota_and_overwrites_count_their_growth() {
    let app = App::start_on(Node::builder().env("ORAMA_STORAGE_MAX_BYTES", "10MiB")).await;
    let first = hold(&app, "a", 4 * MIB).await;
    let error = app.put("keyed?to=b", &content(7 * MIB)).await;
    let error = String::from_utf8(error).unwrap();
    assert!(error.contains("may have 10485760 bytes"), "{error}");
    finish(first).await;
    app.node.await_metric(UNFINISHED, 0.0).await;

    assert_eq!(app.put("keyed?to=b", &content(SIZE)).await, STORED);
    let first = hold(&app, "a", 4 * MIB).await;
    let second = hold(&app, "b", 8 * MIB).await;
    assert_eq!(app.put("keyed?to=c", &content(MIB / 2)).await, STORED);
    finish(first).await;
    finish(second).await;
    app.node.await_metric(UNFINISHED, 0.0).await;
}
