//! Canaries from the CLI and the console, and `--watch` under real traffic.

use std::collections::BTreeMap;

use futures::{StreamExt, stream};
use orama_tests::cluster::{Cluster, Options};
use orama_tests::console::{self, Console};
use orama_tests::{Node, Orama, PATIENCE, http_client};
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::{Child, ChildStderr};
use tokio::time::timeout;

const SHOP: &str = "export default { fetch: (request, { RELEASE }) =>
  new Response(RELEASE, { status: RELEASE === 'bad' && request.url.endsWith('1') ? 500 : 200 }) }";

/// Writes a Wrangler project that responds with `release`. The release `bad` fails half of its requests.
fn write_shop(orama: &Orama, release: &str) {
    let dir = orama.home().join("shop");
    std::fs::create_dir_all(dir.join("public")).unwrap();
    std::fs::write(dir.join("public/logo.txt"), "logo").unwrap();
    std::fs::write(dir.join("index.js"), SHOP).unwrap();
    let config = format!(
        "name = 'shop'\nmain = 'index.js'\nvars = {{ RELEASE = '{release}' }}\n\
         assets = {{ directory = 'public' }}\n\
         d1_databases = [{{ binding = 'DB', database_name = 'shop' }}]"
    );
    std::fs::write(dir.join("wrangler.toml"), config).unwrap();
}

/// Runs a command line, and checks its exit code and a part of its output.
async fn expect(orama: &Orama, line: &str, code: i32, text: &str) {
    let words: Vec<_> = line.split(' ').collect();
    let output = orama.run(&words).await.expect_code(code).all();
    assert!(output.contains(text), "{line}: {output}");
}

/// A deploy that is watching its canary.
struct Watch(Child, BufReader<ChildStderr>);

impl Watch {
    async fn start(orama: &Orama, release: &str, time: &str) -> Self {
        write_shop(orama, release);
        let args = [
            "function", "deploy", "shop", "--canary", "10", "--watch", time,
        ];
        let mut child = orama.command(orama.home(), &args).spawn().unwrap();
        let mut stderr = BufReader::new(child.stderr.take().unwrap());
        let mut text = String::new();
        while !text.contains("Watching") {
            let read = timeout(PATIENCE, stderr.read_line(&mut text)).await;
            assert_ne!(read.unwrap().unwrap(), 0, "{text}");
        }
        Self(child, stderr)
    }

    fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(self.0.id().unwrap() as i32).unwrap();
        kill_process(pid, signal).unwrap();
    }

    async fn expect(mut self, code: i32, text: &str) {
        let output = timeout(PATIENCE, self.0.wait_with_output())
            .await
            .unwrap()
            .unwrap();
        let mut all = String::from_utf8(output.stdout).unwrap();
        self.1.read_to_string(&mut all).await.unwrap();
        println!("{all}");
        assert_eq!(output.status.code(), Some(code));
        assert!(all.contains(text), "{text}");
    }
}

/// Sends one request from each client, spread over the gateways, and counts the responses by release. Only the bad
/// release may fail.
async fn visit(gateways: &[String], clients: usize) -> BTreeMap<String, usize> {
    let http = http_client();
    let requests = (0..clients).map(|client| {
        let gateway = &gateways[client / 2 % gateways.len()];
        let request = http.get(format!("{gateway}/v1/invoke/acme/shop/{}", client % 2));
        let address = format!("10.0.{}.{}", client / 256, client % 256);
        request.header("x-forwarded-for", address).send()
    });
    let mut responses = stream::iter(requests).buffer_unordered(4);
    let mut counts = BTreeMap::new();
    while let Some(response) = responses.next().await {
        let response = response.unwrap();
        let status = response.status();
        let release = response.text().await.unwrap();
        assert!(status == 200 || release == "bad", "{status}: {release}");
        *counts.entry(release).or_default() += 1;
    }
    counts
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn with_many_clients_a_bad_canary_is_aborted_and_a_good_one_promoted() {
    let options = Options {
        env: vec![("ORAMA_TRUSTED_PROXIES".into(), "127.0.0.0/8".into())],
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    cluster.add_worker().await;
    let gateways: Vec<_> = (0..4).map(|node| cluster.node(node).url()).collect();
    let tenant = cluster.node(0).tenant("acme").await;
    let orama = Orama::for_tenant(&tenant);
    let await_canary = async |is_running: bool| {
        for node in 0..4 {
            let via = cluster.node(node).client_for(&tenant);
            while via.get("/v1/functions/shop").await.json()["canary_version"].is_u64()
                != is_running
            {
                tokio::time::sleep(std::time::Duration::from_millis(50)).await;
            }
        }
    };
    write_shop(&orama, "stable");
    orama.ok(&["deploy", "shop"]).await;

    for (release, time, code, text, survivor) in [
        ("bad", "1h", 1, "shop@2 is clearly worse", "stable"),
        ("good", "10s", 0, "Promoted shop version 3", "good"),
    ] {
        // The watch is suspended until all clients were served, however long this machine takes.
        let watch = Watch::start(&orama, release, time).await;
        watch.signal(Signal::STOP);
        timeout(PATIENCE, await_canary(true)).await.unwrap();
        let clients = orama_tests::size(2000, 5000);
        let counts = visit(&gateways, clients).await;
        let expected = orama_tests::size(135..=265, 400..=600);
        assert!(expected.contains(&counts[release]), "{counts:?}");
        let status = orama.json(&["function", "canary", "shop"]).await;
        if status["silent"][0].is_null() {
            assert_eq!(status["canary"]["clients"], counts[release]);
            assert_eq!(status["stable"]["requests"], counts["stable"]);
        }
        watch.signal(Signal::CONT);
        let traffic = async {
            loop {
                visit(&gateways, clients).await;
                tokio::time::sleep(std::time::Duration::from_secs(orama_tests::size(2, 0))).await;
            }
        };
        tokio::select! {
            () = watch.expect(code, text) => {}
            _ = traffic => {}
        }
        timeout(PATIENCE, await_canary(false)).await.unwrap();
        assert_eq!(visit(&gateways, 200).await[survivor], 200);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cli_manages_a_canary_and_a_watch_leaves_none_running() {
    let node = Node::start().await;
    let orama = &Orama::for_tenant(&node.tenant("acme").await);
    write_shop(orama, "first");
    expect(orama, "deploy shop --watch 1m", 2, "--canary").await;
    expect(orama, "deploy shop --canary 100 --watch 1m", 2, "1 and 99").await;
    expect(orama, "deploy shop --canary 10", 8, "").await;
    expect(orama, "deploy shop", 0, "version 1").await;
    expect(orama, "deploy shop --canary 10 --watch 1h", 0, "Unchanged").await;
    expect(orama, "function canary shop", 4, "canary").await;

    let watch = Watch::start(orama, "second", "1s").await;
    watch.expect(1, "20 clients; shop@2 was aborted").await;
    let watch = Watch::start(orama, "second", "1h").await;
    watch.signal(Signal::TERM);
    watch.expect(130, "shop@3 was aborted").await;

    // A watch does not touch the canary that follows its own.
    let watch = Watch::start(orama, "second", "1h").await;
    watch.signal(Signal::STOP);
    expect(orama, "function abort shop", 0, "Aborted shop version 4").await;
    expect(orama, "deploy shop --canary 5", 0, "5 as a canary for 5%").await;
    watch.signal(Signal::CONT);
    watch.expect(1, "someone else").await;
    expect(
        orama,
        "function canary shop --percent 30",
        0,
        "(canary)  30%",
    )
    .await;
    expect(orama, "function rollback shop", 1, "running canary").await;
    expect(orama, "function list", 0, "1 (canary 5)").await;
    expect(orama, "function get shop", 0, r#""canary_version": 5"#).await;
    expect(orama, "function versions shop", 0, "at 30%; code").await;
    expect(orama, "function promote shop", 0, "Promoted shop version 5").await;
    expect(orama, "function rollback shop", 0, "a copy of version 1").await;

    // A deploy that the canary blocks applies no migration.
    let watch = Watch::start(orama, "third", "1h").await;
    write_shop(orama, "fourth");
    let migration = orama.home().join("shop/migrations/001_orders.sql");
    std::fs::create_dir(migration.parent().unwrap()).unwrap();
    std::fs::write(migration, "CREATE TABLE orders(id);").unwrap();
    expect(orama, "deploy shop", 8, "canary").await;
    expect(orama, "function promote shop@7", 0, "Promoted").await;
    watch.expect(1, "someone else").await;
    let deployed = orama.json(&["deploy", "shop"]).await;
    assert!(deployed["migrations"][0].is_string(), "{deployed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_shows_aborts_and_promotes_a_canary() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let node = console::node().start().await;
    let tenant = node.tenant("acme").await;
    let orama = Orama::for_tenant(&tenant);
    write_shop(&orama, "stable");
    orama.ok(&["deploy", "shop"]).await;
    let mut page = Console::start(&node).await;
    page.sign_in(&tenant.credential).await;
    page.visit("function?name=shop&tab=versions").await;
    // A refresh may be in flight when the canary ends.
    page.expect_error("404");

    for (release, button, survivor) in [("bad", "Abort", "stable"), ("good", "Promote", "good")] {
        write_shop(&orama, release);
        orama.ok(&["deploy", "shop", "--canary", "100"]).await;
        // Static assets are not counted.
        let asset = tenant.get("/v1/invoke/acme/shop/logo.txt").await;
        assert_eq!(asset.text(), "logo");
        visit(&[node.url()], 14).await;
        page.sees("running canary").await;
        page.sees(if release == "bad" {
            "14\t50%"
        } else {
            "14\t0%"
        })
        .await;
        page.check().await;
        page.press(button).await;
        page.press(&format!("{button} canary")).await;
        page.lacks("Canary release").await;
        assert_eq!(visit(&[node.url()], 2).await[survivor], 2);
    }
    page.sees("aborted canary").await;
    page.lacks("canary: none").await;
    let targets =
        "[...document.querySelectorAll('[aria-label^=Roll]')].map(it => it.ariaLabel).join()";
    assert_eq!(page.value(targets).await, "Roll back to v1");
    page.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_does_not_promote_untested_object_classes() {
    let node = Node::start().await;
    let orama = &Orama::for_tenant(&node.tenant("acme").await);
    let write = |file, text| std::fs::write(orama.home().join(file), text).unwrap();
    write(
        "function.yaml",
        "name: shop\ncompatibility: workers\ndurable_objects: [Cart]\n",
    );
    write("function.js", "export class Cart {}");
    expect(orama, "function deploy", 0, "version 1").await;
    write("function.js", "export class Cart { fetch() { throw 1; } }");
    expect(
        orama,
        "function deploy --canary 10 --watch 1h",
        1,
        "function promote shop`; shop@2 was aborted",
    )
    .await;
}
