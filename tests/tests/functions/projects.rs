//! Function projects as users write them, through the CLI and the Go toolchain: the content
//! of the files reaches the function, and a deploy publishes their current state.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use orama_tests::{Node, Orama, PATIENCE, Tenant, guests};
use reqwest::Method;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// A project that `orama function init` made, with these files in it.
async fn project(orama: &Orama, name: &str, files: &[(&str, &str)]) -> PathBuf {
    orama.ok(&["function", "init", name]).await;
    let dir = orama.home().join(name);
    write(&dir, files);
    dir
}

/// Writes files with an old modification time, which must not affect whether they are compiled.
fn write(dir: &Path, files: &[(&str, &str)]) {
    for (file, text) in files {
        let path = dir.join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, text).unwrap();
        let file = std::fs::File::options().write(true).open(&path).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    }
}

async fn deployed_output(orama: &Orama, tenant: &Tenant, dir: &Path, input: &str) -> String {
    orama.ok_in(dir, &["function", "deploy"]).await;
    let name = dir.file_name().unwrap().to_str().unwrap();
    output(tenant, name, input).await
}

/// Invokes a function whose output is not JSON, and returns that output.
async fn output(tenant: &Tenant, name: &str, input: &str) -> String {
    let reply = tenant.invoke(name, input).await.expect(200);
    reply.json()["output"].as_str().unwrap().to_owned()
}

const READS_ENV: &str = r#"package main

import (
	"strings"

	"orama/fn"
)

func main() {
	fn.Handle(func(names string) (string, error) {
		values := ""
		for _, name := range strings.Fields(names) {
			values += name + "=" + fn.Env(name) + ";"
		}
		return values, nil
	})
}
"#;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn env_values_reach_the_function_verbatim() {
    let node = Node::start().await;
    let tenant = node.tenant("values").await;
    let orama = Orama::for_tenant(&tenant);
    let yaml = "name: reads\nenv:\n  ZIP: 01234\n  COUNTRY: NO\n  RELEASE: 1.10\n  PHONE: +49123\n  COMMIT: 12e4567\n  NOTHING:\n";
    let files = [("function.go", READS_ENV), ("function.yaml", yaml)];
    let dir = project(&orama, "reads", &files).await;
    let names = "ZIP COUNTRY RELEASE PHONE COMMIT NOTHING";
    assert_eq!(
        deployed_output(&orama, &tenant, &dir, names).await,
        "ZIP=01234;COUNTRY=NO;RELEASE=1.10;PHONE=+49123;COMMIT=12e4567;NOTHING=;"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn deploy_works_from_a_subfolder_and_with_a_leading_digit_in_the_name() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let dir = project(&orama, "2nd_try", &[]).await;
    orama.ok_in(dir.join("fn"), &["function", "deploy"]).await;
    let greeting = tenant.invoke("2nd_try", "{}").await.expect(200);
    assert_eq!(greeting.json()["message"], "Hello, World!");
    let outside_project = orama.run(&["function", "deploy"]).await.expect_code(4);
    assert!(
        outside_project.stderr.contains("there is none"),
        "{outside_project:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn deploy_picks_up_changed_embeds_and_dependencies() {
    let node = Node::start().await;
    let tenant = node.tenant("changed").await;
    let orama = Orama::for_tenant(&tenant);
    let code = r#"package main

import (
	_ "embed"
	"os"

	"example.com/words"
)

//go:embed greeting.txt
var greeting string

func main() { os.Stdout.WriteString(greeting + " " + words.Name) }
"#;
    let module = "module function.local/greets\n\ngo 1.21\n\nrequire example.com/words v0.0.0\n\nreplace example.com/words => ../words\n";
    let files = [
        ("function.go", code),
        ("go.mod", module),
        ("greeting.txt", "Hello"),
        ("../words/go.mod", "module example.com/words\n\ngo 1.21\n"),
        // This workspace does not list the function's module.
        ("../go.work", "go 1.21\n\nuse ./words\n"),
        (
            "../words/words.go",
            "package words\n\nconst Name = \"World\"\n",
        ),
    ];
    let dir = project(&orama, "greets", &files).await;
    let deploy_and_invoke = async || deployed_output(&orama, &tenant, &dir, "").await;
    assert_eq!(deploy_and_invoke().await, "Hello World");
    write(&dir, &[("greeting.txt", "Salut")]);
    assert_eq!(deploy_and_invoke().await, "Salut World");
    write(
        &dir,
        &[(
            "../words/words.go",
            "package words\n\nconst Name = \"Monde\"\n",
        )],
    );
    assert_eq!(deploy_and_invoke().await, "Salut Monde");
    // `--no-build` deploys the existing module.
    write(&dir, &[("greeting.txt", "Hallo")]);
    orama
        .ok_in(&dir, &["function", "deploy", "--no-build"])
        .await;
    assert_eq!(output(&tenant, "greets", "").await, "Salut Monde");
}

#[tokio::test(flavor = "multi_thread")]
async fn prebuilt_module_is_deployed_until_a_source_is_newer() {
    let node = Node::start().await;
    let tenant = node.tenant("by-hand").await;
    let orama = Orama::for_tenant(&tenant);
    let code = |word: &str| {
        format!(
            "package main\n\nimport \"os\"\n\nfunc main() {{ os.Stdout.WriteString({word:?}) }}\n"
        )
    };
    let dir = project(&orama, "handy", &[("function.go", &code("built"))]).await;
    write(&dir, &[("go.mod", "module handy\n\ngo 1.21\n")]);
    std::fs::remove_dir_all(dir.join("fn")).unwrap();
    let yaml = std::fs::read_to_string(dir.join("function.yaml")).unwrap();
    write(&dir, &[("function.yaml", &yaml)]);
    std::fs::write(dir.join("function.wasm"), guests::constant("by hand")).unwrap();
    assert_eq!(deployed_output(&orama, &tenant, &dir, "").await, "by hand");
    orama
        .ok_in(&dir, &["function", "deploy", "--rebuild"])
        .await;
    assert_eq!(output(&tenant, "handy", "").await, "built");

    // Release 0.1 wrote modules without a marker, and backdated them to the start of the build.
    std::fs::remove_file(dir.join("function.wasm")).unwrap();
    std::fs::write(dir.join("function.wasm"), guests::constant("old")).unwrap();
    let module = std::fs::File::options()
        .write(true)
        .open(dir.join("function.wasm"));
    let build_start = SystemTime::now() - Duration::from_secs(60);
    module.unwrap().set_modified(build_start).unwrap();
    assert_eq!(deployed_output(&orama, &tenant, &dir, "").await, "built");

    std::fs::write(dir.join("function.wasm"), guests::constant("by hand")).unwrap();
    let later = SystemTime::now() + Duration::from_secs(5);
    std::fs::write(dir.join("function.go"), code("newer")).unwrap();
    let source = std::fs::File::options()
        .write(true)
        .open(dir.join("function.go"));
    source.unwrap().set_modified(later).unwrap();
    assert_eq!(deployed_output(&orama, &tenant, &dir, "").await, "newer");
}

#[tokio::test(flavor = "multi_thread")]
async fn go_builds_without_go_mod_and_as_a_reactor() {
    let node = Node::start().await;
    let tenant = node.tenant("files").await;
    let orama = Orama::for_tenant(&tenant);
    let main = "package main\n\nfunc main() { print2(word) }\n";
    let rest = "package main\n\nimport \"os\"\n\nfunc print2(word string) { os.Stdout.WriteString(word + word) }\n";
    let files = [
        ("function.go", main),
        ("rest.go", rest),
        (
            "go_only.go",
            "//go:build !tinygo\n\npackage main\n\nconst word = \"go\"\n",
        ),
        (
            "tinygo_only.go",
            "//go:build tinygo\n\npackage main\n\nconst word = \"tinygo\"\n",
        ),
    ];
    let dir = project(&orama, "files", &files).await;
    std::fs::remove_file(dir.join("go.mod")).unwrap();
    assert_eq!(deployed_output(&orama, &tenant, &dir, "").await, "gogo");

    let handler = r#"package main

import (
	"unsafe"

	_ "orama/fn" // exports malloc, for the input
)

var output []byte // until the platform has read it

//go:wasmexport handle
func handle(input unsafe.Pointer, length uint32) uint64 {
	output = append([]byte("handled "), unsafe.Slice((*byte)(input), length)...)
	return uint64(len(output))<<32 | uint64(uintptr(unsafe.Pointer(&output[0])))
}

func main() {}
"#;
    let dir = project(&orama, "handler", &[("function.go", handler)]).await;
    let output = deployed_output(&orama, &tenant, &dir, "this").await;
    assert_eq!(output, "handled this");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_printed_address_of_a_public_function_works_for_anyone() {
    let node = Node::start().await;
    let tenant = node.tenant("open").await;
    let orama = Orama::for_tenant(&tenant);
    orama
        .ok(&["function", "init", "open-door", "--language", "js"])
        .await;
    let dir = orama.home().join("open-door");
    write(&dir, &[("function.yaml", "name: open-door\npublic: yes\n")]);
    let printed = orama.ok_in(&dir, &["function", "deploy"]).await;
    let value_after = |label: &str| {
        let line = printed
            .lines()
            .find_map(|line| line.trim().strip_prefix(label));
        line.unwrap_or_else(|| panic!("{label}: {printed}"))
            .trim()
            .to_owned()
    };
    let url = value_after("URL:");
    let path = url.strip_prefix(&node.url()).unwrap();
    let reply = node.anonymous(Method::POST, path, "{}").await.expect(200);
    assert!(reply.text().contains("Hello, World!"), "{reply:?}");
    // The line below it is a command that can be pasted.
    let command = value_after("Anyone:");
    assert!(
        command.starts_with("curl ") && command.ends_with(&url),
        "{command}"
    );
    let output = tokio::process::Command::new("sh")
        .args(["-c", &command])
        .output()
        .await
        .unwrap();
    let body = String::from_utf8_lossy(&output.stdout);
    assert!(body.contains("Hello, World!"), "{output:?}");
}

/// Starts a proxy to the node. After the check of the version, it holds responses back until `open` is true, and stops
/// reading after `limit` request bytes.
async fn stalling_proxy(node: &Node, limit: usize) -> (String, watch::Sender<bool>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (open, opened) = watch::channel(false);
    let node = node.addr();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let mut opened = opened.clone();
            tokio::spawn(async move {
                let (mut from_client, mut to_client) = client.into_split();
                let (mut from_node, mut to_node) =
                    TcpStream::connect(node).await.unwrap().into_split();
                let mut buffer = [0; 4096];
                let peeked = from_client.peek(&mut buffer).await.unwrap();
                if buffer[..peeked].starts_with(b"GET /v1/version ") {
                    // The request and the response each have one segment.
                    let n = from_client.read(&mut buffer).await.unwrap();
                    to_node.write_all(&buffer[..n]).await.unwrap();
                    let n = from_node.read(&mut buffer).await.unwrap();
                    // The client may have been interrupted.
                    let _ = to_client.write_all(&buffer[..n]).await;
                }
                tokio::spawn(async move {
                    let mut buffer = vec![0; 64 * 1024];
                    let mut read = 0;
                    while read < limit {
                        match from_client.read(&mut buffer).await {
                            Ok(0) | Err(_) => return,
                            Ok(n) => {
                                read += n;
                                if to_node.write_all(&buffer[..n]).await.is_err() {
                                    return;
                                }
                            }
                        }
                    }
                    std::future::pending::<()>().await;
                });
                let _ = opened.wait_for(|open| *open).await;
                let _ = tokio::io::copy(&mut from_node, &mut to_client).await;
            });
        }
    });
    (url, open)
}

struct Running(tokio::process::Child);

impl Running {
    fn interrupt(&self) {
        let pid = self.0.id().unwrap().try_into().unwrap();
        let pid = rustix::process::Pid::from_raw(pid).unwrap();
        rustix::process::kill_process(pid, rustix::process::Signal::INT).unwrap();
    }
    /// Reads stderr until it contains `words`.
    async fn until(&mut self, words: &str) {
        let stderr = self.0.stderr.as_mut().unwrap();
        let mut output = Vec::new();
        while !String::from_utf8_lossy(&output).contains(words) {
            let mut buffer = [0; 1024];
            let read = tokio::time::timeout(PATIENCE, stderr.read(&mut buffer))
                .await
                .unwrap_or(Ok(0))
                .unwrap();
            assert!(
                read > 0,
                "stderr never contained {words:?}: {}",
                String::from_utf8_lossy(&output)
            );
            output.extend_from_slice(&buffer[..read]);
        }
    }
    /// Waits for the exit, and returns the exit code and the rest of stderr.
    async fn finish(self) -> (Option<i32>, String) {
        let output = tokio::time::timeout(Duration::from_secs(20), self.0.wait_with_output())
            .await
            .expect("the CLI exits within 20 seconds")
            .unwrap();
        let printed = String::from_utf8(output.stderr).unwrap();
        (output.status.code(), printed)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_deploy_reports_whether_it_was_published() {
    let node = Node::start().await;
    let tenant = node.tenant("stopped").await;
    let orama = Orama::for_tenant(&tenant);
    let yaml = "name: stopped\nbuild: {command: touch begun; exec sleep 600}\n";
    let dir = project(&orama, "stopped", &[("function.yaml", yaml)]).await;
    let start = |url: &str, words: &[&str]| {
        let words: Vec<&str> = [&["--api-url", url, "function", "deploy"], words].concat();
        Running(orama.command(&dir, &words).spawn().unwrap())
    };

    // Interrupt the build.
    let deploy = start(&node.url(), &[]);
    while !dir.join("begun").exists() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    deploy.interrupt();
    let (code, output) = deploy.finish().await;
    assert!(
        code == Some(130) && output.contains("nothing was deployed"),
        "{code:?} {output}"
    );

    // Interrupt the upload. The module is larger than the socket buffers.
    let mut large = guests::constant("1");
    let section = 16 << 20;
    large.extend([
        0,
        0x80 | (section & 0x7f) as u8,
        0x80,
        0x80,
        (section >> 21) as u8,
        0,
    ]);
    large.resize(large.len() + section - 1, 0);
    std::fs::write(dir.join("function.wasm"), &large).unwrap();
    let (url, _closed) = stalling_proxy(&node, 1 << 20).await;
    let mut deploy = start(&url, &["--no-build"]);
    deploy.until("Deploying stopped").await;
    deploy.interrupt();
    let (code, output) = deploy.finish().await;
    assert!(
        code == Some(130) && output.contains("nothing was deployed"),
        "{code:?} {output}"
    );
    assert!(tenant.functions().await.is_empty());

    // Interrupt after the gateway has received the whole module.
    std::fs::write(dir.join("function.wasm"), guests::constant("1")).unwrap();
    let (url, open) = stalling_proxy(&node, usize::MAX).await;
    let mut deploy = start(&url, &["--no-build"]);
    while tenant.functions().await.is_empty() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    deploy.interrupt();
    deploy.until("has the module already").await;
    open.send_replace(true);
    let (code, output) = deploy.finish().await;
    assert!(
        code == Some(130) && output.contains("stopped version 1 is published"),
        "{code:?} {output}"
    );
}
