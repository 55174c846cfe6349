//! Writes through the HTTP API: upload slots, and the format of metadata.

use futures::future::select_all;
use orama_proto::ErrorCode;
use orama_tests::{Node, raw};
use reqwest::Method;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{LARGE, escape, path, put};

#[tokio::test(flavor = "multi_thread")]
async fn slow_uploads_of_one_namespace_leave_slots_for_others() {
    let node = Node::start().await;
    let slow = node.tenant("slow").await;
    let shop = node.tenant("shop").await;
    let value = vec![7u8; LARGE];
    let mut uploads = Vec::new();
    for key in 0..64 {
        let path = path(&key.to_string());
        let head = raw::head("PUT", &path, &slow.credential, "text/plain", LARGE + 1);
        let mut stream = TcpStream::connect(node.addr()).await.unwrap();
        stream.write_all(&head).await.unwrap();
        stream.write_all(&value).await.unwrap();
        uploads.push(stream);
    }
    put(&shop, "a", &value).await.expect(200);

    // An upload that exceeds the share gives up while the others still hold their slots.
    let responses = uploads.iter_mut().map(|stream| {
        Box::pin(async move {
            let mut status_line = [0; 12];
            stream.read_exact(&mut status_line).await.unwrap();
            status_line
        })
    });
    let (status_line, ..) = select_all(responses).await;
    assert_eq!(&status_line, b"HTTP/1.1 503");
    put(&shop, "b", &value).await.expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_that_a_binding_cannot_read_is_rejected() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let write = async |store: &str, metadata: &str| {
        let metadata = escape(metadata);
        let path = format!("/v1/objects/value?store={store}&key=a&metadata={metadata}");
        shop.call(Method::PUT, &path, "").await
    };
    for (store, metadata, words) in [
        ("kv:a", "plain text", "must be JSON"),
        ("kv:a", " ", "must be JSON"),
        ("kv:a", "{} {}", "must be JSON"),
        (
            "kv:a",
            &("[".repeat(200) + &"]".repeat(200)),
            "must be JSON",
        ),
        ("r2:a", r#"{"checksum": ["md5", "00"]}"#, "JSON object"),
        ("r2:a", "plain text", "JSON object"),
        ("r2:a", "null", "JSON object"),
        ("r2:a", r#"{"httpMetadata": null}"#, "JSON object"),
        (
            "r2:a",
            r#"{"checksum": {"algorithm": "md5", "hex": "z"}}"#,
            "hexadecimal",
        ),
    ] {
        let reply = write(store, metadata).await;
        reply.expect_error(ErrorCode::ValidationFailed, &[words]);
    }
    let stores = shop.get("/v1/objects/stores").await.json();
    assert_eq!(stores["stores"], serde_json::json!([]));
    write("kv:a", r#""text""#).await.expect(200);
    let metadata = r#"{"httpMetadata": {"contentType": "a/b"}, "customMetadata": {"a": "b"}}"#;
    write("r2:a", metadata).await.expect(200);
}
