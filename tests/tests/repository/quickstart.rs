//! The quick start of the specification, through the command line, with the
//! specification's minimal function.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use orama_tests::{Node, Orama, PATIENCE, guests};
use tokio::io::{AsyncBufReadExt, BufReader};

const MINIMAL: &str = include_str!("../../guests/go/spec_minimal/function.go");

/// Runs steps 1 to 6 of the specification. The CLI must already be configured.
async fn run_quickstart(orama: &Orama) {
    let output = orama.ok(&["function", "init", "my-function"]).await;
    assert!(output.contains("my-function"), "{output}");
    let project = orama.home().join("my-function");
    for file in ["function.go", "function.yaml"] {
        assert!(project.join(file).is_file(), "{file}");
    }
    let second_init = orama.run(&["function", "init", "my-function"]).await;
    assert!(
        second_init.code != 0 && second_init.stderr.contains("already exists"),
        "{second_init:?}"
    );

    // Both the scaffold and the specification's function build.
    orama.ok_in(&project, &["function", "build"]).await;
    assert!(project.join("function.wasm").is_file());
    std::fs::write(project.join("function.go"), MINIMAL).unwrap();
    let built = orama.run_in(&project, &["function", "build"]).await;
    assert_eq!(built.code, 0, "{built:?}");
    assert!(
        built.all().to_lowercase().contains("go"),
        "the build must name its toolchain: {built:?}"
    );

    let deployed = orama.ok_in(&project, &["function", "deploy"]).await;
    assert!(
        deployed.contains("my-function") && deployed.contains('1'),
        "{deployed}"
    );
    let invoked = orama
        .ok_in(
            &project,
            &[
                "function",
                "invoke",
                "my-function",
                "--data",
                r#"{"name": "World"}"#,
            ],
        )
        .await;
    assert!(
        invoked.contains(r#"{"result":"Hello!"}"#) || invoked.contains(r#""result": "Hello!""#),
        "{invoked}"
    );
    let id = invoked
        .split(|c: char| !(c.is_ascii_hexdigit() || c == '-'))
        .find(|word| uuid::Uuid::parse_str(word).is_ok())
        .expect("the request id is shown")
        .to_owned();
    // The record reaches the journal shortly after the response.
    let began = Instant::now();
    loop {
        let logs = orama
            .ok_in(&project, &["function", "logs", "my-function"])
            .await;
        if logs.contains(&id) && logs.to_lowercase().contains("success") {
            break;
        }
        assert!(began.elapsed() < orama_tests::PATIENCE, "{logs}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    // A deploy rebuilds a changed source.
    tokio::time::sleep(Duration::from_millis(20)).await;
    std::fs::write(
        project.join("function.go"),
        MINIMAL.replace("Hello!", "Changed!"),
    )
    .unwrap();
    orama.ok_in(&project, &["function", "deploy"]).await;
    let changed = orama
        .ok_in(&project, &["function", "invoke", "my-function"])
        .await;
    assert!(changed.contains("Changed!"), "{changed}");
    let versions = orama.ok(&["function", "versions", "my-function"]).await;
    assert!(
        versions.contains("bafkrei") && versions.contains("2 version"),
        "{versions}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn quickstart_works_against_a_node() {
    assert_eq!(guests::go("spec_minimal")[..4], *b"\0asm");
    let node = Node::start().await;
    let tenant = node.tenant("default").await;
    run_quickstart(&Orama::for_tenant(&tenant)).await;
}

async fn start_dev(orama: &Orama, data: &Path) -> (tokio::process::Child, String, Vec<String>) {
    let data = data.display().to_string();
    let mut dev = orama
        .command(
            orama.home(),
            &["dev", "--data-dir", &data, "--http-addr", "127.0.0.1:0"],
        )
        .env("ORAMA_METRICS_ADDR", "127.0.0.1:0")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(std::fs::File::create(orama.home().join("dev.stderr")).unwrap())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(dev.stdout.take().unwrap()).lines();
    let mut output = Vec::new();
    let mut url = None;
    // It prints the URL, the key and three commands to try.
    let began = Instant::now();
    loop {
        match tokio::time::timeout(Duration::from_secs(1), lines.next_line()).await {
            Ok(Ok(Some(line))) => {
                if let Some(at) = line.find("http://127.0.0.1:")
                    && url.is_none()
                    && !line.contains("metrics")
                {
                    let end = line[at..]
                        .find(char::is_whitespace)
                        .map_or(line.len(), |e| at + e);
                    url = Some(line[at..end].trim_end_matches(['/', '.', ',']).to_owned());
                }
                output.push(line);
            }
            Ok(end) => {
                let stderr = std::fs::read_to_string(orama.home().join("dev.stderr")).unwrap();
                panic!("orama dev ended: {end:?} {output:?}\n{stderr}")
            }
            // The banner is complete after a second without output.
            Err(_) if url.is_some() => break,
            Err(_) => assert!(
                began.elapsed() < PATIENCE,
                "orama dev printed no URL: {output:?}"
            ),
        }
    }
    // Keep reading, so that the process never blocks on a full pipe.
    tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
    (dev, url.unwrap(), output)
}

#[tokio::test(flavor = "multi_thread")]
async fn quickstart_works_with_orama_dev() {
    let orama = Orama::new();
    let data = orama.home().join("dev-data");
    let (mut dev, url, output) = start_dev(&orama, &data).await;
    let text = output.join("\n");
    assert!(
        text.matches("orama function").count() >= 3,
        "three commands to try: {text}"
    );
    // The CLI finds the node only through the environment that `dev` created.
    run_quickstart(&orama).await;
    let current = orama.ok(&["env", "current"]).await;
    assert!(current.contains("local"), "{current}");
    let identity = orama.json(&["auth", "whoami"]).await;
    assert_eq!(identity["namespace"], "default", "{identity}");
    assert!(url.starts_with("http://127.0.0.1:"));

    // A restart keeps the key and the functions.
    let pid = rustix::process::Pid::from_raw(dev.id().unwrap() as i32).unwrap();
    rustix::process::kill_process(pid, rustix::process::Signal::INT).unwrap();
    let status = tokio::time::timeout(Duration::from_secs(30), dev.wait())
        .await
        .unwrap()
        .unwrap();
    assert!(status.success(), "Ctrl-C must exit cleanly: {status}");
    let (mut dev, _, _) = start_dev(&orama, &data).await;
    let list = orama.ok(&["function", "list"]).await;
    assert!(list.contains("my-function"), "{list}");
    dev.kill().await.unwrap();
}
