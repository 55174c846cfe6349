//! One Go program, built natively and for a node, gets the same requests and mocks. The cases and the comparison are in
//! `tests/guests/go/differential/driver/`.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use orama_proto::report_skipped;
use orama_tests::{Node, Orama, guests, seed, size};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;

/// The native build's database driver, from Debian's golang-github-mattn-go-sqlite3-dev.
const SQLITE_DRIVER: &str = "/usr/share/gocode/src/github.com/mattn/go-sqlite3";

async fn build_natively(dir: &Path, package: &str, binary: &str) {
    let mut go = Command::new(guests::go_toolchain());
    go.args(["build", "-o", binary, package]).current_dir(dir);
    let output = go.envs(guests::go_environment()).output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_go_program_does_on_a_node_what_it_does_natively() {
    if !Path::new(SQLITE_DRIVER).is_dir() {
        return report_skipped!("needs golang-github-mattn-go-sqlite3-dev");
    }
    guests::prepare_go_for_http();
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path();
    let library = ("github.com/mattn/go-sqlite3", SQLITE_DRIVER);
    guests::go_project("differential", dir, &[library]);
    build_natively(dir, ".", "native").await;
    build_natively(dir, "./driver", "drive").await;

    let certificates = dir.join("ca.pem");
    let reference = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/go.md");
    let mut driver = Command::new(dir.join("drive"))
        .args([seed().to_string(), size(400, 4000).to_string()])
        .args([&certificates, &reference])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut printed = BufReader::new(driver.stdout.take().unwrap());
    let mut ports = String::new();
    printed.read_line(&mut ports).await.unwrap();

    let mut native = Command::new(dir.join("native"))
        .current_dir(dir)
        .env_clear()
        .env("PORT", "0")
        .env("SSL_CERT_FILE", &certificates)
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut log = BufReader::new(native.stderr.take().unwrap());
    let mut listening = String::new();
    log.read_line(&mut listening).await.unwrap();
    let (_, native_url) = listening.split_once("listening on ").expect(&listening);
    tokio::spawn(async move { tokio::io::copy(&mut log, &mut tokio::io::sink()).await });

    let node = Node::builder()
        .args(vec!["--base-domain".into(), "example.com".into()])
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1/32")
        .env("ORAMA_EGRESS_TCP_PORTS", ports.trim())
        .env("SSL_CERT_FILE", certificates.to_str().unwrap())
        .start()
        .await;
    for (namespace, settings) in [("plain", ""), ("streams", "stream: true\nreuse: true\n")] {
        let yaml = format!(
            "name: f\npublic: true\nsite: true\nown_cors: true\nbuild: {{language: go}}\n{settings}"
        );
        fs::write(dir.join("function.yaml"), yaml).unwrap();
        let orama = Orama::for_tenant(&node.tenant(namespace).await);
        orama.ok_in(dir, &["function", "deploy"]).await;
    }

    let urls = format!("{} {}\n", native_url.trim(), node.url());
    let mut input = driver.stdin.take().unwrap();
    input.write_all(urls.as_bytes()).await.unwrap();
    let mut differences = String::new();
    printed.read_to_string(&mut differences).await.unwrap();
    assert!(driver.wait().await.unwrap().success(), "{differences}");
}
