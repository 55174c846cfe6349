//! Runs `./quickstart`, which ends with `deploy/three-nodes`.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use orama_tests::{COMPILER_VARIABLE, quickstart_binary, shared_compiler};

/// The script's time limit, once the binary is built.
const LIMIT: Duration = Duration::from_secs(500);

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

#[tokio::test]
async fn quickstart_script_runs_a_function_and_a_cluster() {
    let mut command = tokio::process::Command::new(root().join("quickstart"));
    // Test runners set these. Build scripts watch them, so the script's build would compile ring again.
    for (name, _) in std::env::vars() {
        if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
            command.env_remove(name);
        }
    }
    command
        .env(COMPILER_VARIABLE, shared_compiler(&quickstart_binary()))
        // The script must ignore these inherited settings.
        .env("ORAMA_JOIN", "/ip4/203.0.113.1/tcp/4001")
        .env("ORAMA_API_URL", "http://203.0.113.1")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    // On a timeout the script gets SIGTERM, so that its trap can stop the nodes.
    let child = command.spawn().unwrap();
    let pid = child
        .id()
        .and_then(|id| rustix::process::Pid::from_raw(id.cast_signed()));
    let output = child.wait_with_output();
    tokio::pin!(output);
    let output = tokio::select! {
        output = &mut output => output.unwrap(),
        () = tokio::time::sleep(LIMIT) => {
            rustix::process::kill_process(pid.unwrap(), rustix::process::Signal::TERM).unwrap();
            output.await.unwrap()
        }
    };
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "{}\n{stdout}\n{stderr}",
        output.status
    );
    assert!(
        stdout.contains("\n3 of 3 nodes respond; every group has a leader.\n"),
        "{stdout}"
    );
    for name in ["n1", "n2", "n3"] {
        let line = stdout
            .lines()
            .find(|line| line.starts_with(&format!("{name}  ")));
        assert!(
            line.is_some_and(|l| l.contains("active")),
            "{name}: {stdout}"
        );
    }
    assert!(
        stdout.contains("node=n2") || stdout.contains("node=n3"),
        "{stdout}"
    );
    assert!(stdout.contains("The data is still there"), "{stdout}");
}
