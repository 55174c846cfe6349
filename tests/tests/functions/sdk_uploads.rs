//! Streamed request bodies and uploads in the Go and Rust SDKs. The guests are `tests/guests/packages/uploads.*`.

use orama_tests::{Node, Orama, Reply, Rng, Tenant, Upstream, eventually, raw, seed};
use reqwest::Method;

const MIB: usize = 1 << 20;
/// The size of the bodies that the guests generate, which exceeds the limit of a buffered outbound request.
const GENERATED: usize = 9 * MIB;

/// A deployed guest, with `stream_request: true` and the default memory of 64 MiB.
pub struct Uploads<'a> {
    pub node: &'a Node,
    pub tenant: &'a Tenant,
    pub name: &'a str,
}

impl Uploads<'_> {
    fn path(&self, action: &str) -> String {
        let namespace = &self.tenant.namespace;
        format!("/v1/invoke/{namespace}/{}/uploads/{action}", self.name)
    }

    async fn post(&self, action: &str, body: impl Into<Vec<u8>>) -> Reply {
        let path = self.path(action);
        self.tenant.call(Method::POST, &path, body).await
    }

    async fn post_chunked(&self, action: &str, body: &[u8]) -> Reply {
        let head = format!(
            "POST {} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {}\r\n\
             Transfer-Encoding: chunked\r\nConnection: close\r\n\r\n{:x}\r\n",
            self.path(action),
            self.tenant.credential,
            body.len(),
        );
        let request = [head.as_bytes(), body, b"\r\n0\r\n\r\n"].concat();
        let reply = raw::exchange(self.node.addr(), &request).await;
        reply.expect("a response")
    }

    pub async fn check_all(&self) {
        let mut rng = Rng::new(seed());
        let words = rng.between(1_200_000, 1_300_000);
        let content: Vec<u8> = (0..words).flat_map(|_| rng.draw().to_le_bytes()).collect();
        self.check_reading().await;
        self.check_storage(&content).await;
        self.check_outbound(&content).await;
    }

    /// Buffered and streamed bodies alternate, as a reused instance must cope with.
    pub async fn check_reading(&self) {
        for size in [0, 80 * MIB, 5, MIB + 1] {
            let reply = self.post("count", vec![7; size]).await.expect(200);
            assert_eq!(reply.text(), size.to_string());
        }
        // A guest that took the failure for the end of the body would respond with 200.
        let reply = self
            .post_chunked("count", &vec![7; 100 * MIB + 1])
            .await
            .expect(413);
        assert!(
            reply.text().contains("--body-max-bytes"),
            "{}",
            reply.text()
        );
    }

    async fn check_storage(&self, content: &[u8]) {
        let reply = self.post("store-broken", "").await.expect(500);
        assert!(
            reply.text().contains("the source broke"),
            "{}",
            reply.text()
        );
        self.post("store-short", "").await.expect(500);

        let stored = self.post("store", content).await.expect(200);
        let cid = stored.text();
        let chunked = self.post_chunked("store", content).await.expect(200);
        assert_eq!(chunked.text(), cid);
        let file = self.tenant.get(&format!("/v1/storage/get/{cid}")).await;
        assert!(file.expect(200).body == content, "the stored file differs");

        let orama = Orama::for_tenant(self.tenant);
        let files = orama.ok(&["storage", "list"]).await;
        let has_partial = files.contains("broken") || files.contains("short");
        assert!(files.contains("upload") && !has_partial, "{files}");
    }

    async fn check_outbound(&self, content: &[u8]) {
        let upstream = Upstream::start(|request| (200, request.bytes.len().to_string())).await;
        let action = |name: &str| format!("{name}?{}/", upstream.url);

        let reply = self.post(&action("send-broken"), "").await.expect(500);
        assert!(
            reply.text().contains("the source broke"),
            "{}",
            reply.text()
        );
        let reply = self.post(&action("send"), "").await.expect(200);
        assert_eq!(reply.text(), GENERATED.to_string());
        self.post(&action("relay"), content).await.expect(200);
        let chunked = self.post_chunked(&action("relay"), content).await;
        chunked.expect(200);

        // The server records only complete requests, which the broken one is not.
        let requests = upstream.take();
        let lengths = requests
            .iter()
            .map(|request| request.header("content-length"));
        let declared = content.len().to_string();
        assert_eq!(lengths.collect::<Vec<_>>(), ["", declared.as_str(), ""]);
        for relayed in &requests[1..] {
            assert!(relayed.bytes == content, "the relayed body differs");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rust_sdk_streams_large_bodies() {
    let node = Node::builder()
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1/32")
        .start()
        .await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant).with_rust();
    let name = "uploads";
    orama
        .ok(&["function", "init", name, "--language", "rust"])
        .await;
    let dir = orama.home().join(name);
    let code = include_str!("../../guests/packages/uploads.rs");
    std::fs::write(dir.join("src/main.rs"), code).unwrap();
    let yaml = "name: uploads\nraw_http_response: true\nstream_request: true\nreuse: true\n";
    std::fs::write(dir.join("function.yaml"), yaml).unwrap();
    orama.ok_in(&dir, &["function", "deploy"]).await;
    let uploads = Uploads {
        node: &node,
        tenant: &tenant,
        name,
    };
    uploads.check_all().await;

    // The node may start another instance, which has kept nothing.
    let earlier = eventually(async || {
        let reply = uploads.post("keep", "private").await.expect(200);
        let text = reply.text().to_owned();
        (text != "None")
            .then_some(text)
            .ok_or("nothing is kept".to_owned())
    })
    .await;
    assert!(earlier.contains("its invocation has ended"), "{earlier}");

    // The part of a body that is passed in one piece has the limit of a buffered body.
    let upstream = Upstream::start(|_| (200, String::new())).await;
    let action = format!("send-first?{}/", upstream.url);
    let reply = uploads.post(&action, "").await.expect(500);
    let error = reply.text();
    assert!(error.contains("the limit is 8388608"), "{error}");
}
