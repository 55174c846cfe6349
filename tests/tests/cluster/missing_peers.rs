//! A node that cannot find its peers is live but not ready. It reports why, and stops on a signal.

use std::process::Stdio;
use std::time::{Duration, Instant};

use orama_tests::cluster::free_port;
use orama_tests::{http_client, master_key, orama_binary};

const SECRET: &str = "a-secret-for-a-cluster-that-never-forms";

fn command(data: &std::path::Path, args: &[&str]) -> tokio::process::Command {
    let mut command = tokio::process::Command::new(orama_binary());
    command
        .args(["node", "run", "--http-addr", "127.0.0.1:0", "--data-dir"])
        .arg(data)
        .args(args)
        .env("ORAMA_MASTER_KEY", master_key("k"))
        .env("ORAMA_ADMIN_TOKEN", "0123456789abcdef0123456789abcdef")
        .env_remove("ORAMA_CLUSTER_SECRET")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    command
}

#[tokio::test]
async fn node_without_peers_is_live_but_not_ready_and_stops_on_sigterm() {
    let dir = tempfile::tempdir().unwrap();
    let metrics = free_port().to_string();
    let node = command(
        dir.path(),
        &[
            "--metrics-addr",
            &metrics,
            "--mesh-listen",
            "/ip4/127.0.0.1/tcp/0",
            "--bootstrap-expect",
            "3",
        ],
    )
    .env("ORAMA_CLUSTER_SECRET", SECRET)
    .spawn()
    .unwrap();
    let client = http_client();
    let began = Instant::now();
    loop {
        assert!(
            began.elapsed() < Duration::from_secs(30),
            "/livez never returned 200"
        );
        let live = client.get(format!("http://{metrics}/livez")).send().await;
        if live.is_ok_and(|response| response.status() == 200) {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // Soon `/readyz` reports that the node is waiting for its cluster.
    let readyz = || async {
        let response = client
            .get(format!("http://{metrics}/readyz"))
            .send()
            .await
            .unwrap();
        (response.status().as_u16(), response.text().await.unwrap())
    };
    while !readyz().await.1.contains("its cluster") {
        assert!(
            began.elapsed() < Duration::from_secs(30),
            "{:?}",
            readyz().await
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(readyz().await.0, 503);
    let scraped = client
        .get(format!("http://{metrics}/metrics"))
        .send()
        .await
        .unwrap();
    assert!(scraped.text().await.unwrap().contains("orama_mesh_links 0"));

    let pid = rustix::process::Pid::from_raw(node.id().unwrap().cast_signed()).unwrap();
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
    let output = tokio::time::timeout(Duration::from_secs(20), node.wait_with_output())
        .await
        .expect("a signal stops the wait")
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{}: {stderr}", output.status);
    assert!(
        !stderr.contains("ERROR") && !stderr.contains("panicked"),
        "{stderr}"
    );
    assert!(!stderr.contains(SECRET), "{stderr}");
    assert!(
        output.stdout.is_empty(),
        "the node must not announce readiness"
    );
}

#[tokio::test]
async fn invalid_mesh_settings_are_named_in_the_error() {
    let dir = tempfile::tempdir().unwrap();
    for (args, expected) in [
        (
            ["--join", "/ip4/127.0.0.1/tcp/1"],
            "--join: needs ORAMA_CLUSTER_SECRET",
        ),
        (
            ["--bootstrap-expect", "3"],
            "--bootstrap-expect: needs ORAMA_CLUSTER_SECRET",
        ),
        (["--join", "127.0.0.1:1"], "--join: "),
    ] {
        let result = command(dir.path(), &args).output().await.unwrap();
        let stderr = String::from_utf8_lossy(&result.stderr);
        assert_eq!(result.status.code(), Some(1), "{stderr}");
        assert!(stderr.contains(expected), "{stderr}");
    }
}
