//! `orama dev`: its data directory, the CLI's credentials, running two nodes, sign-in links and `--watch`.

use std::time::Duration;

use orama_tests::browser::Browser;
use orama_tests::{Orama, PATIENCE, guests, http_client};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::ChildStdout;

/// A node started the way a developer starts it, in the home directory.
pub(super) struct Dev {
    process: tokio::process::Child,
    /// The output at startup.
    output: String,
    lines: Lines<BufReader<ChildStdout>>,
    stderr: std::path::PathBuf,
}

impl Dev {
    pub(super) async fn start(orama: &Orama, words: &[&str]) -> Self {
        let words = [&["dev", "--http-addr", "127.0.0.1:0"], words].concat();
        let stderr = orama.home().join("dev.stderr");
        let mut process = orama
            .command(orama.home(), &words)
            .env("ORAMA_METRICS_ADDR", "127.0.0.1:0")
            .stderr(std::fs::File::create(&stderr).unwrap())
            .spawn()
            .unwrap();
        let lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let output = String::new();
        let mut dev = Self {
            process,
            output,
            lines,
            stderr,
        };
        // The banner ends with this suggested command.
        let last = if words.contains(&"--watch") {
            "logs --follow"
        } else {
            "function invoke"
        };
        dev.output = dev.until(last).await;
        dev
    }
    /// Reads the output up to the next line that contains `text`.
    pub(super) async fn until(&mut self, text: &str) -> String {
        let mut output = String::new();
        while !output.contains(text) {
            let line = tokio::time::timeout(PATIENCE, self.lines.next_line())
                .await
                .unwrap_or_else(|_| panic!("no {text:?}: {output}"))
                .unwrap();
            output += &line.unwrap_or_else(|| {
                let errors = std::fs::read_to_string(&self.stderr).unwrap();
                panic!("orama dev ended: {output}{errors}")
            });
            output.push('\n');
        }
        output
    }
    pub(super) fn value_after(&self, label: &str) -> &str {
        let line = self
            .output
            .lines()
            .find_map(|line| line.trim().strip_prefix(label));
        line.unwrap_or_else(|| panic!("{label}: {}", self.output))
            .trim()
    }
    pub(super) async fn stop(mut self) {
        let pid = self.process.id().unwrap().try_into().unwrap();
        let pid = rustix::process::Pid::from_raw(pid).unwrap();
        rustix::process::kill_process(pid, rustix::process::Signal::INT).unwrap();
        let exit = tokio::time::timeout(Duration::from_secs(30), self.process.wait());
        assert!(exit.await.expect("orama dev exits").unwrap().success());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dev_data_is_stored_apart_from_cli_credentials() {
    let orama = Orama::new();
    let folder = orama.home().join(".orama");
    // Test with and without an existing `.orama` directory.
    for folder_exists in [true, false] {
        if folder_exists {
            orama.ok(&["env", "use", "local"]).await;
        } else {
            std::fs::remove_dir_all(&folder).unwrap();
        }
        let dev = Dev::start(&orama, &[]).await;
        assert!(
            dev.value_after("Data").ends_with("/.orama/dev"),
            "{}",
            dev.output
        );
        assert!(folder.join("dev/FORMAT").is_file() && !folder.join("FORMAT").exists());
        orama.ok(&["function", "list"]).await;
        // No INFO lines scroll the banner off the screen, and its suggested commands need no compiler.
        let log = std::fs::read_to_string(orama.home().join("dev.stderr")).unwrap();
        assert!(!log.contains(" INFO "), "{log}");
        assert!(
            dev.value_after("orama function init")
                .ends_with("--language js")
        );
        dev.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dev_finds_data_in_the_old_home_directory_layout() {
    let orama = Orama::new();
    let folder = orama.home().join(".orama");
    // Recreate the old layout, in which the node's data and the CLI's files shared a directory.
    let old_dev = Dev::start(&orama, &["--data-dir", "data"]).await;
    orama.ok(&["secrets", "set", "KEPT", "x"]).await;
    old_dev.stop().await;
    for entry in std::fs::read_dir(orama.home().join("data")).unwrap() {
        let entry = entry.unwrap();
        std::fs::rename(entry.path(), folder.join(entry.file_name())).unwrap();
    }
    let dev = Dev::start(&orama, &[]).await;
    assert!(
        dev.value_after("Data").ends_with("/.orama"),
        "{}",
        dev.output
    );
    assert!(orama.ok(&["secrets", "list"]).await.contains("KEPT"));
    dev.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_node_leaves_the_first_one_reachable() {
    let orama = Orama::new();
    let first = Dev::start(&orama, &["--data-dir", "one"]).await;
    let second = Dev::start(&orama, &["--data-dir", "two"]).await;
    let url = first.value_after("URL").to_owned();
    let second_url = second.value_after("URL").to_owned();
    // They cannot both have the console's default port.
    let console = |dev: &Dev| dev.value_after("console on").to_owned();
    assert_ne!(console(&first), console(&second));
    assert!(orama.ok(&["env", "current"]).await.contains(&url));
    orama.ok(&["secrets", "set", "OF_THE_FIRST", "x"]).await;
    // The printed commands reach the second node.
    let line = second.value_after("orama --env");
    let name = line.split_whitespace().next().unwrap().to_owned();
    assert!(second.output.contains(&format!("orama env use {name}")));
    assert!(
        !orama
            .ok(&["--env", &name, "secrets", "list"])
            .await
            .contains("OF_THE_FIRST")
    );
    orama.ok(&["env", "use", &name]).await;
    assert!(orama.ok(&["env", "current"]).await.contains(&second_url));
    second.stop().await;
    assert!(orama.ok(&["env", "current"]).await.contains(&url));
    assert!(
        orama
            .ok(&["secrets", "list"])
            .await
            .contains("OF_THE_FIRST")
    );
    // Once the first node has stopped, the next node becomes the default.
    first.stop().await;
    let next = Dev::start(&orama, &["--data-dir", "two"]).await;
    assert!(
        orama
            .ok(&["env", "current"])
            .await
            .contains(next.value_after("URL"))
    );
    next.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sign_in_link_works_once_and_only_on_the_consoles_port() {
    let orama = Orama::new();
    let dev = Dev::start(&orama, &["--console-addr", "127.0.0.1:0", "--log", "debug"]).await;
    let (console, code) = dev
        .value_after("Console")
        .split_once("/console/#code=")
        .unwrap();
    let exchange = async |url: &str, code: &str| {
        let request = http_client().post(format!("{url}/console/session"));
        request.json(&json!({"code": code})).send().await.unwrap()
    };
    assert_eq!(exchange(dev.value_after("URL"), code).await.status(), 404);
    assert_eq!(exchange(console, "wrong").await.status(), 401);
    let session = exchange(console, code).await;
    assert_eq!(session.headers()["cache-control"], "no-store");
    let session: serde_json::Value = session.json().await.unwrap();
    assert_eq!(session["api_key"], dev.value_after("API key"));
    let request = http_client()
        .get(format!("{console}/v1/admin/namespaces"))
        .bearer_auth(session["admin_token"].as_str().unwrap());
    assert_eq!(request.send().await.unwrap().status(), 200);
    let again = exchange(console, code).await;
    assert_eq!(again.status(), 401);
    assert!(again.text().await.unwrap().contains("`orama console`"));

    let link = orama.ok(&["console"]).await;
    let (_, second) = link.trim().split_once("#code=").unwrap();
    assert!(link.starts_with(console), "{link}");
    assert_eq!(exchange(console, second).await.status(), 200);
    let log = std::fs::read_to_string(orama.home().join("dev.stderr")).unwrap();
    assert!(log.contains("/v1/admin/console/link"), "{log}");
    assert!(!log.contains(code) && !log.contains(second));
    dev.stop().await;
}

/// A function that returns an HTML page with this text.
fn page(text: &str) -> Vec<u8> {
    guests::wat(&format!(
        r#"(module
            (import "env" "set_http_response" (func $respond (param i32 i32 i32 i32 i32) (result i32)))
            (memory (export "memory") 1)
            (data (i32.const 0) "{{\"content-type\":\"text/html\"}}") (data (i32.const 64) "{text}")
            (func (export "_start")
                (drop (call $respond (i32.const 200) (i32.const 0) (i32.const 28) (i32.const 64) (i32.const {})))))"#,
        text.len()
    ))
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_deploys_saved_changes_and_reloads_the_browser() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    const WATCHING: &str = "for changes";
    const PARAGRAPH: &str = "document.querySelector('p').innerText";
    const SHOWS_ERROR: &str =
        "document.querySelector('pre')?.innerText.includes('memroy') ?? false";
    let browser = Browser::start().await;
    // The environment points at another cluster, which must receive no requests.
    let other_cluster = orama_tests::Upstream::start(|_| (500, String::new())).await;
    let orama = Orama::new()
        .env("ORAMA_API_URL", &other_cluster.url)
        .env("ORAMA_PUSH_NTFY_TOKEN", "other")
        .env("ORAMA_TOKEN", "ak_other:shop");
    let project = orama.home().join("shop");
    std::fs::create_dir(&project).unwrap();
    let save = |name: &str, content: &[u8]| std::fs::write(project.join(name), content).unwrap();
    let settings = "name: shop\npublic: true\nraw_http_response: true\nbuild:\n  command: cp page.bin function.wasm\n";
    save("function.yaml", settings.as_bytes());
    save("page.bin", &page("<p>one"));
    let mut dev = Dev::start(&orama, &["--watch", "shop"]).await;
    let token = dev
        .value_after("Admin")
        .strip_prefix("the admin token is in ")
        .unwrap();
    let token = std::fs::read_to_string(token).unwrap();
    let url = dev.value_after("URL").to_owned();
    let get = async |path: &str, accept: &str| {
        let request = http_client()
            .get(format!("{url}{path}"))
            .bearer_auth(token.trim());
        let response = request.header("accept", accept).send().await.unwrap();
        response.error_for_status().unwrap().text().await.unwrap()
    };
    let build = async || {
        serde_json::from_str::<serde_json::Value>(&get("/_orama/build", "*/*").await).unwrap()
    };
    get("/v1/admin/namespaces", "*/*").await;

    let output = dev.until(WATCHING).await;
    assert!(output.contains("Deployed shop version 1"), "{output}");
    assert!(output.contains("  URL:     http://"), "{output}");
    let first = build().await;
    let html = get("/v1/invoke/default/shop", "text/html").await;
    assert!(
        html.starts_with("<p>one<script") && html.contains(&first["deployed"].to_string()),
        "{html}"
    );
    assert_eq!(get("/v1/invoke/default/shop", "*/*").await, "<p>one");
    let site = url.replace("127.0.0.1", "ns-default.localhost");
    let mut tab = browser
        .open(&format!("{site}/v1/invoke/default/shop"))
        .await;
    tab.until(PARAGRAPH, json!("one")).await;

    // A build error is shown, and the previous version stays active.
    save("function.yaml", format!("{settings}memroy: 1\n").as_bytes());
    let output = dev.until(WATCHING).await;
    assert!(
        output.contains("function.yaml has changed") && output.contains("memroy"),
        "{output}"
    );
    let failed = build().await;
    assert!(
        failed["error"].as_str().unwrap().contains("memroy"),
        "{failed}"
    );
    assert_eq!(failed["deployed"], first["deployed"]);
    tab.until(SHOWS_ERROR, json!(true)).await;

    save("page.bin", &page("<p>second"));
    save("function.yaml", settings.as_bytes());
    dev.until("Online").await;
    assert_eq!(get("/v1/invoke/default/shop", "*/*").await, "<p>second");
    tab.until(PARAGRAPH, json!("second")).await;
    assert_eq!(tab.value(SHOWS_ERROR).await, false);
    let second = build().await;
    assert!(
        second["error"].is_null() && second["deployed"] != first["deployed"],
        "{second}"
    );

    // A failed invocation is printed.
    let trap = r#"(module (memory (export "memory") 1) (func (export "_start") unreachable))"#;
    save("page.bin", &guests::wat(trap));
    dev.until("Online").await;
    let failing = http_client().get(format!("{url}/v1/invoke/default/shop"));
    assert_eq!(failing.send().await.unwrap().status(), 500);
    let output = dev.until("error: ").await;
    assert!(output.contains("shop request="), "{output}");

    // The directory becomes a Vite project that has never been built.
    std::fs::remove_file(project.join("function.yaml")).unwrap();
    let package = |script: &str| {
        let plugin = json!({"@cloudflare/vite-plugin": "1"});
        let package = json!({"scripts": {"build": script}, "devDependencies": plugin});
        save("package.json", package.to_string().as_bytes());
    };
    package("sh build.sh");
    save(".npmrc", b"update-notifier=false");
    save("build.sh", VITE_BUILD.as_bytes());
    save("index.html", b"<p>built");
    save("wrangler.toml", b"name = 'shop'");
    dev.until("Online").await;
    let mut tab = browser.open(&site).await;
    tab.until(PARAGRAPH, json!("built")).await;

    save("index.html", b"<p>memroy");
    dev.until("build failed: `npm run build`").await;
    tab.until(SHOWS_ERROR, json!(true)).await;
    assert_eq!(tab.value(PARAGRAPH).await, "built");

    // A save during a build is not lost.
    save("index.html", b"<p>slow");
    dev.until("build is waiting").await;
    save("index.html", b"<p>latest");
    tab.until(PARAGRAPH, json!("latest")).await;

    package("sh build.sh && orama deploy");
    save("index.html", b"<p>never built");
    let output = dev.until("The build output is stale").await;
    assert!(output.contains("Set `build.command`"), "{output}");

    // The command takes precedence over the script, and runs although the configuration is redirected.
    save(
        "wrangler.toml",
        b"name = 'shop'\nbuild.command = 'sh build.sh'",
    );
    tab.until(PARAGRAPH, json!("never built")).await;

    // The build ends with the node.
    save("index.html", b"<p>slow");
    dev.until("build is waiting").await;
    dev.stop().await;
    let stopped = async {
        while !project.join(".stopped").exists() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, stopped).await.unwrap();
    assert_eq!(other_cluster.take(), []);
}

/// Writes the files that Cloudflare's Vite plugin writes, and a generated source. It fails if it gets a credential.
const VITE_BUILD: &str = r#"
set -e
# Once the node has stopped, a message of the shell would hit a closed pipe.
exec 2>/dev/null
trap 'touch .stopped; exit 1' TERM
test -z "$ORAMA_TOKEN$ORAMA_PUSH_NTFY_TOKEN"
rm -rf dist
mkdir -p dist/client dist/shop .wrangler/deploy
cp index.html dist/client/
if grep memroy dist/client/index.html; then exit 1; fi
echo 'export default []' >routes.gen.js
if grep -q slow dist/client/index.html; then
    echo 'build is waiting'
    while grep -q slow index.html; do sleep 0.05 || true; done
fi
echo '{"name": "shop", "assets": {"directory": "../client"}}' >dist/shop/wrangler.json
echo '{"configPath": "../../dist/shop/wrangler.json"}' >.wrangler/deploy/config.json
"#;

#[tokio::test(flavor = "multi_thread")]
async fn local_cluster_prints_failures_and_outlives_its_first_node() {
    let orama = Orama::new();
    let run = |line: &str| {
        let command = line.trim().rsplit(": ").next().unwrap();
        assert!(
            std::process::Command::new("sh")
                .args(["-c", command])
                .status()
                .unwrap()
                .success()
        );
    };
    let mut dev = Dev::start(&orama, &["--nodes", "3"]).await;
    let root = http_client()
        .get(dev.value_after("URL"))
        .send()
        .await
        .unwrap();
    assert_eq!(root.status(), 200);
    let kill_first = dev.until("to kill it").await;
    let project = orama.home().join("broken");
    std::fs::create_dir(&project).unwrap();
    std::fs::write(project.join("function.yaml"), "name: broken").unwrap();
    let traps = guests::wat(
        r#"(module (memory (export "memory") 1) (func (export "_start") unreachable))"#,
    );
    std::fs::write(project.join("function.wasm"), traps).unwrap();
    orama.ok(&["cluster", "status", "--wait"]).await;
    orama
        .ok(&["function", "deploy", "broken", "--no-build"])
        .await;

    run(&kill_first);
    let restart = dev.until("n1 has stopped").await;
    orama
        .run(&["function", "invoke", "broken"])
        .await
        .expect_code(1);
    let line = dev.until("error broken").await;
    assert!(
        line.contains("unreachable") && !line.contains("node=n1"),
        "{line}"
    );
    orama.ok(&["console"]).await;
    run(&restart);
    orama.ok(&["cluster", "status", "--wait"]).await;
    dev.stop().await;

    let other_size = orama.run(&["dev", "--nodes", "2"]).await.expect_code(1);
    assert!(other_size.all().contains("use --nodes 3"));
    let dev = Dev::start(&orama, &["--nodes", "3"]).await;
    assert!(orama.ok(&["function", "list"]).await.contains("broken"));
    dev.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn quickly_compiled_code_has_room_for_recursion() {
    const SOURCE: &str = r#"package main
import ("encoding/json"; "orama/fn")
func main() { fn.Handle(func(in any) ([]byte, error) { return json.Marshal(in) }) }"#;
    let orama = Orama::new();
    let dev = Dev::start(&orama, &[]).await;
    orama.ok(&["function", "init", "echo"]).await;
    std::fs::write(orama.home().join("echo/function.go"), SOURCE).unwrap();
    orama.ok(&["function", "deploy", "echo"]).await;
    let nested = r#"{"a":"#.repeat(800) + "1" + &"}".repeat(800);
    assert!(
        orama
            .ok(&["function", "invoke", "echo", "--data", &nested])
            .await
            .contains(&nested)
    );
    dev.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_in_rust_logs_a_stack_with_names() {
    let orama = Orama::new().with_rust();
    orama
        .ok(&["function", "init", "f", "--language", "rust"])
        .await;
    let code = r#"#[inline(never)] fn parse_price() -> String { println!("parsing"); panic!() }
        fn main() { orama_fn::handle(|_| Err(parse_price())) }"#;
    std::fs::write(orama.home().join("f/src/main.rs"), code).unwrap();
    let dev = Dev::start(&orama, &[]).await;
    orama.ok(&["function", "deploy", "f"]).await;
    // `Orama::run` would take the function's panic for the CLI's.
    let run = async |args: &[&str]| orama.command(orama.home(), args).output().await.unwrap();
    assert!(!run(&["function", "invoke", "f"]).await.status.success());
    let mut logs = String::new();
    while !logs.contains("panicked") {
        logs = String::from_utf8(run(&["logs"]).await.stdout).unwrap();
    }
    assert!(logs.contains("at f::parse_price"), "{logs}");
    assert!(logs.contains("info: parsing"), "{logs}");
    dev.stop().await;
}
