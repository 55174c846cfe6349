//! File storage: the HTTP API, range requests, and replication when nodes fail or leave.

use std::time::{Duration, Instant};

use orama_proto::ErrorCode;
use orama_proto::api::ClusterStatus;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Node, Orama, PATIENCE, Reply, Tenant, http_client, setting};
use reqwest::Method;
use reqwest::multipart::{Form, Part};
use serde_json::{Value, json};

/// The default size of the file in the failover test, in MiB. Long runs use 500.
const DEFAULT_FILE_MIB: u64 = 20;
/// The extra memory that a node may use to stream a file of any size.
const STREAMING_MEMORY_BYTES: u64 = 96 << 20;

/// Test data in which every eight bytes encode their own position.
fn content(bytes: usize) -> Vec<u8> {
    let numbers = (0u64..).flat_map(u64::to_le_bytes);
    numbers.take(bytes).collect()
}

async fn upload(tenant: &Tenant, part: Part, pin: &str) -> Reply {
    let form = Form::new().part("file", part).text("pin", pin.to_owned());
    let request = tenant
        .request(Method::POST, "/v1/storage/upload")
        .timeout(Duration::from_secs(300))
        .multipart(form);
    reply(request).await
}

async fn reply(request: reqwest::RequestBuilder) -> Reply {
    let response = request.send().await.unwrap();
    Reply {
        status: response.status().as_u16(),
        headers: response.headers().clone(),
        body: response.bytes().await.unwrap().to_vec(),
    }
}

async fn download_range(tenant: &Tenant, cid: &str, range: &str) -> Reply {
    download(tenant, cid, &[("range", range)]).await
}

async fn download(tenant: &Tenant, cid: &str, headers: &[(&str, &str)]) -> Reply {
    let path = format!("/v1/storage/get/{cid}");
    let mut request = tenant.request(Method::GET, &path);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    reply(request.timeout(Duration::from_secs(60))).await
}

async fn status(tenant: &Tenant, cid: &str) -> Value {
    let status = tenant.get(&format!("/v1/storage/status/{cid}")).await;
    status.expect(200).json()
}

#[tokio::test(flavor = "multi_thread")]
async fn file_is_replicated_again_when_a_holder_dies() {
    let bytes = setting("ORAMA_FILE_MIB", DEFAULT_FILE_MIB) << 20;
    let options = Options {
        args: ["--replace-after", "3s"].map(str::to_owned).to_vec(),
        ..Options::default()
    };
    let mut cluster = Cluster::start(4, options).await;
    let tenant = cluster.node(0).tenant("files").await;
    let content = content(usize::try_from(bytes).unwrap());
    let before: Vec<u64> = (0..4).map(|i| cluster.node(i).resident_bytes()).collect();
    let stored = upload(&tenant, Part::bytes(content.clone()), "true").await;
    let cid = stored.expect(200).json()["cid"]
        .as_str()
        .unwrap()
        .to_owned();
    let file_status = status(&tenant, &cid).await;
    assert_eq!(file_status["replication_factor"], 3, "{file_status}");
    let holders: Vec<usize> = file_status["peers"]
        .as_array()
        .unwrap()
        .iter()
        .map(|name| cluster.index(name.as_str().unwrap()))
        .collect();
    let non_holder = (0..4).find(|i| !holders.contains(i)).unwrap();
    let dead = *holders.iter().find(|i| **i != 0).unwrap();
    let reader = cluster.node(non_holder).client_for(&tenant);
    let check = async |from: usize, until: usize| {
        let range = format!("bytes={from}-{}", until - 1);
        let downloaded = download_range(&reader, &cid, &range).await.expect(206);
        assert!(
            downloaded.body == content[from..until],
            "{range} is not what was stored"
        );
    };
    check(1_048_570, 1_048_590).await;
    cluster.kill(dead);
    check(0, 3_000_001).await;
    let deadline = Instant::now() + PATIENCE;
    loop {
        let file_status = status(&reader, &cid).await;
        let peers = file_status["peers"].as_array().unwrap();
        let dead_name = cluster.name(dead);
        if peers.len() == 3 && !peers.contains(&json!(dead_name)) {
            break;
        }
        assert!(Instant::now() < deadline, "no new copy: {file_status}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    for from in (0..content.len()).step_by(8 << 20) {
        check(from, content.len().min(from + (8 << 20))).await;
    }
    for (i, before) in before.into_iter().enumerate().filter(|(i, _)| *i != dead) {
        let after = cluster.node(i).resident_bytes();
        assert!(
            after < before + STREAMING_MEMORY_BYTES,
            "node {i} grew from {before} to {after} bytes"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leaving_node_hands_over_its_files() {
    const FILES: u8 = 100;
    let mut cluster = Cluster::start(4, Options::default().several_data_groups()).await;
    let tenant = cluster.node(1).tenant("files").await;
    let mut cids = Vec::new();
    for n in 0..FILES {
        let stored = upload(&tenant, Part::bytes(vec![n; 10_000]), "true").await;
        let cid = stored.expect(200).json()["cid"]
            .as_str()
            .unwrap()
            .to_owned();
        cids.push(cid);
    }
    let name = cluster.name(3);
    let path = format!("/nodes/{name}/leave");
    cluster.operate(1, &path, json!({})).await.expect(200);
    let still_a_member = |status: &ClusterStatus| {
        let is_member = status.nodes.iter().any(|node| node.name == name);
        is_member.then(|| "the node is still a member".to_owned())
    };
    cluster.wait_until(1, still_a_member).await;
    // The node and its disk are no longer needed.
    cluster.node_mut(3).kill();
    for cid in &cids {
        let file_status = status(&tenant, cid).await;
        let peers = file_status["peers"].as_array().unwrap();
        assert!(
            peers.len() == 3 && !peers.contains(&json!(name)),
            "{file_status}"
        );
    }
    for (n, cid) in (0..FILES).zip(&cids) {
        let downloaded = tenant
            .get(&format!("/v1/storage/get/{cid}"))
            .await
            .expect(200);
        assert_eq!(downloaded.body, vec![n; 10_000]);
    }
}

#[tokio::test]
async fn http_api_uploads_pins_serves_and_deletes_files() {
    let node = Node::builder()
        .args(["--storage-max-bytes", "5MiB"].map(str::to_owned).to_vec())
        .start()
        .await;
    let tenant = node.tenant("shop").await;
    let file = Part::bytes(b"hello".to_vec()).file_name("Gr\u{fc}\u{df}e.txt");
    let stored = upload(&tenant, file, "false").await.expect(200).json();
    let cid = "bafkreibm6jg3ux5qumhcn2b3flc3tyu6dmlb4xa7u5bf44yegnrjhc4yeq";
    let expected = json!({"cid": cid, "name": "Gr\u{fc}\u{df}e.txt", "size": 5});
    assert_eq!(stored, expected);
    let file_status = status(&tenant, cid).await;
    assert_eq!(
        (&file_status["status"], &file_status["replication_max"]),
        (&json!("unpinned"), &json!(1))
    );
    assert!(file_status["expires_at"].is_string(), "{file_status}");
    let pin = json!({"cid": cid, "name": "b"});
    let pinned = tenant.json(Method::POST, "/v1/storage/pin", &pin).await;
    assert_eq!(pinned.expect(200).json(), pin);
    let file_status = status(&tenant, cid).await;
    assert_eq!(
        (&file_status["status"], &file_status["name"]),
        (&json!("pinned"), &json!("b"))
    );

    let path = format!("/v1/storage/get/{cid}");
    let full_download = tenant.get(&path).await.expect(200);
    assert_eq!(full_download.body, b"hello");
    assert_eq!(
        full_download.header("content-disposition"),
        "attachment; filename=\"b\"; filename*=UTF-8''b"
    );
    // Browsers can cache and revalidate the file.
    assert_eq!(
        full_download.header("cache-control"),
        "private, max-age=31536000, immutable"
    );
    let tag = full_download.header("etag").to_owned();
    let not_modified = download(&tenant, cid, &[("if-none-match", &tag)])
        .await
        .expect(304);
    assert_eq!(
        (&not_modified.body[..], not_modified.header("etag")),
        (&b""[..], &*tag)
    );
    let range = ("range", "bytes=-2");
    let same = download(&tenant, cid, &[range, ("if-range", &tag)]).await;
    let other = download(&tenant, cid, &[range, ("if-range", "\"x\"")]).await;
    assert_eq!((same.status, other.status), (206, 200));
    download(&tenant, cid, &[("if-match", "\"x\"")])
        .await
        .expect(412);
    let partial = download_range(&tenant, cid, "bytes=-2").await.expect(206);
    assert_eq!(
        (&partial.body[..], partial.header("content-range")),
        (&b"lo"[..], "bytes 3-4/5")
    );
    let out_of_range = download_range(&tenant, cid, "bytes=9-").await;
    assert_eq!(
        (out_of_range.status, out_of_range.header("content-range")),
        (416, "bytes */5")
    );
    assert!(
        out_of_range.text().contains("the file has 5 bytes"),
        "{}",
        out_of_range.text()
    );

    let empty = upload(&tenant, Part::bytes(Vec::new()), "true").await;
    assert_eq!(empty.expect(200).json()["size"], 0);
    let base64 = json!({"name": "c", "data": "aGVsbG8="});
    let again = tenant
        .json(Method::POST, "/v1/storage/upload", &base64)
        .await;
    assert_eq!(again.expect(200).json()["cid"], cid);
    let list = tenant.get("/v1/storage/files").await.expect(200).json();
    assert_eq!(list["count"], 2, "{list}");

    // Other tenants' files and unsupported content ids return 404.
    let other = node.tenant("other").await;
    other
        .get(&path)
        .await
        .expect_error(ErrorCode::NotFound, &[cid]);
    for bad in ["QmYwAPJzv5CZsnA625s3Xf2nemtYgPpHdWEz79ojWnPbdG", "x"] {
        let status = tenant.get(&format!("/v1/storage/status/{bad}")).await;
        status.expect_error(ErrorCode::NotFound, &["not found"]);
    }
    let too_large = upload(&tenant, Part::bytes(vec![0; 6 << 20]), "true").await;
    too_large.expect_error(ErrorCode::StorageQuotaExceeded, &["5242880"]);
    let wrong = upload(&tenant, Part::bytes(vec![0; 5]), "perhaps").await;
    wrong.expect_error(ErrorCode::ValidationFailed, &["true or false"]);
    let form = Form::new().text("pin", "true");
    let request = tenant.request(Method::POST, "/v1/storage/upload");
    let without_file = reply(request.multipart(form)).await;
    without_file.expect_error(ErrorCode::ValidationFailed, &["no part 'file'"]);

    let unpin = format!("/v1/storage/unpin/{cid}");
    let unpinned = tenant.call(Method::DELETE, &unpin, "").await;
    assert_eq!(
        unpinned.expect(200).json(),
        json!({"status": "ok", "cid": cid})
    );
    tenant.get(&path).await.expect(404);
    tenant.call(Method::DELETE, &unpin, "").await.expect(404);
    // Aborted and rejected uploads leave no temporary files.
    let temporary = node.data_dir().join("files/tmp");
    assert_eq!(std::fs::read_dir(temporary).unwrap().count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signed_url_does_not_show_the_name_of_another_upload() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    for (name, is_named) in [
        ("ada.txt", true),
        ("ada.txt", true),
        ("bob.txt", false),
        ("bob.txt", false),
    ] {
        let stored = upload(&tenant, Part::text("form").file_name(name), "true").await;
        let cid = stored.json()["cid"].take();
        let url = orama.ok(&["storage", "url", cid.as_str().unwrap()]).await;
        let file = reply(http_client().get(url.trim())).await.expect(200);
        assert_eq!(
            file.header("content-disposition").contains(".txt"),
            is_named,
            "{file:?}"
        );
    }
}
