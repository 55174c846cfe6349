//! Deploys from Wrangler's configuration.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use orama_tests::{Node, Orama, PATIENCE, Tenant, http_client};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};

const DEPLOY: &[&str] = &["function", "deploy"];
const HELLO: &str = "export default { fetch: () => new Response('hello') };";

pub fn write(dir: &Path, files: &[(&str, &str)]) {
    for (name, text) in files {
        let path = dir.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
}

pub async fn fails(orama: &Orama, dir: &Path, args: &[&str], words: &[&str]) {
    let output = orama.run_in(dir, args).await;
    let has_words = words.iter().all(|word| output.stderr.contains(word));
    assert!(output.code != 0 && has_words, "{words:?}: {output:?}");
}

/// Requests a path of a function without a credential.
pub async fn visit(node: &Node, tenant: &Tenant, path: &str) -> orama_tests::Reply {
    let path = format!("/v1/invoke/{}/{path}", tenant.namespace);
    node.anonymous(Method::GET, &path, "").await
}

const SHOP: &str = r#"name = "shop"
main = "./src/worker.ts"
vars = { KEY = "default", EMPTY = "", OFF = false, PLAN = { sizes = [1, 2] } }
triggers.crons = ["0 3 * * 1"]
version_metadata.binding = "VERSION"
d1_databases = [{ binding = "DATA", database_name = "shop", migrations_dir = "schema" }]
browser.binding = "BROWSER"
future_things = [{ binding = "THING" }]
durable_objects.bindings = [{ name = "ROOM", class_name = "Room", script_name = "absent" }]
"#;
const SHOP_WORKER: &str = r#"import { env } from "cloudflare:workers";
const early: string = env.KEY;
export default {
  async fetch(request, { DATA, VERSION, ...vars }) {
    const rows = await DATA.prepare("SELECT count(*) n FROM orders").first("n");
    return Response.json({ vars, early, rows, text: process.env.PLAN, id: VERSION.id.length });
  },
  scheduled({ cron, scheduledTime }) {
    console.log("tick of", cron, Math.abs(Date.now() - scheduledTime) < 600_000);
    if (early === "first") throw new Error("the report is empty");
  },
};"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_gets_its_variables_secrets_and_database() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let dir = &orama.home().join("shop");
    write(
        dir,
        &[
            ("wrangler.toml", SHOP),
            ("src/worker.ts", SHOP_WORKER),
            ("schema/1.sql", "CREATE TABLE orders(id);"),
            ("public/source.txt", ""),
            (".dev.vars", "KEY=first\nDATA=shadow\nBLANK="),
        ],
    );
    let git = |args: &[&str]| {
        let output = std::process::Command::new("git")
            .args(args)
            .current_dir(dir)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    git(&["init"]);
    let untracked = git(&["status", "--porcelain"]);

    let words = [
        "BROWSER (browser): use an external",
        "THING",
        "ROOM",
        "--skip-unsupported",
    ];
    fails(&orama, dir, DEPLOY, &words).await;
    fails(&orama, dir, &["deploy"], &words).await;
    assert!(tenant.functions().await.is_empty());
    orama.ok_in(dir, &["db", "migrate"]).await;
    let output = orama
        .ok_in(
            dir.join("src"),
            &["function", "deploy", "--skip-unsupported"],
        )
        .await;
    for word in [
        "a public site",
        "128 MB of memory",
        "CPU time",
        "URL:     http://",
    ] {
        assert!(output.contains(word), "{word}: {output}");
    }
    assert_eq!(git(&["status", "--porcelain"]), untracked);
    let triggers = orama.ok(&["function", "triggers", "list", "shop"]).await;
    assert!(triggers.contains("0 3 * * SUN"), "{triggers}");
    let module = fs::read(dir.join(".wrangler/orama/function.wasm")).unwrap();
    assert!(!String::from_utf8_lossy(&module).contains("orama:bindings/"));

    let expect_key = async |key: &str| {
        let vars = json!({"KEY": key, "EMPTY": "", "OFF": false, "PLAN": {"sizes": [1, 2]}});
        let expected =
            json!({"vars": vars, "early": key, "rows": 0, "text": r#"{"sizes":[1,2]}"#, "id": 36});
        assert_eq!(visit(&node, &tenant, "shop").await.json(), expected);
    };
    expect_key("default").await;
    let run = ["function", "triggers", "run", "shop", "0 3 * * 1"];
    let output = orama.ok(&run).await;
    for word in ["success", "trigger=cron", "tick of 0 3 * * 1 true"] {
        assert!(output.contains(word), "{word}: {output}");
    }
    let log = tenant
        .get("/v1/audit?action=trigger.run&resource=shop")
        .await;
    assert!(log.text().contains("0 3 * * "), "{}", log.text());
    let unknown = ["function", "triggers", "run", "shop", "@daily"];
    fails(&orama, dir, &unknown, &["0 3 * * SUN"]).await;
    let test_url = node.anonymous(Method::GET, "/__scheduled", "").await;
    assert_eq!(test_url.status, 404);
    orama.ok_in(dir, &["secrets", "import"]).await;
    expect_key("first").await;
    fails(&orama, dir, &run[..4], &["the run failed"]).await;
    let dead_letters = tenant.get("/v1/functions/shop/dead-letters").await;
    assert_eq!(dead_letters.json()["count"], 0);
    write(
        dir,
        &[(".dev.vars", "KEY=second"), ("bad", "NEW=1\nhunter2")],
    );
    fails(&orama, dir, &["secrets", "import"], &["set already: KEY"]).await;
    orama
        .ok_in(dir, &["secrets", "import", "--skip-existing"])
        .await;
    let output = orama.run_in(dir, &["secrets", "import", "bad"]).await.all();
    assert!(
        output.contains("bad:2") && !output.contains("hunter2"),
        "{output}"
    );
    expect_key("first").await;
    orama
        .ok_in(dir, &["secrets", "import", "--overwrite"])
        .await;
    expect_key("second").await;

    orama.ok(&["function", "download", "shop", "copy"]).await;
    orama
        .ok(&["function", "deploy", "--no-build", "copy"])
        .await;
    expect_key("second").await;
    assert_eq!(tenant.functions().await[0].pages_cid, None);

    write(
        dir,
        &[("wrangler.toml", &SHOP.replace("\"0 3 * * 1\"", ""))],
    );
    orama.ok_in(dir, &["deploy", "--skip-unsupported"]).await;
    let triggers = orama.ok(&["function", "triggers", "list", "shop"]).await;
    assert!(!triggers.contains("SUN"), "{triggers}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_namespace_has_one_site_and_one_database() {
    let node = Node::start().await;
    let tenant = node.tenant("shared").await;
    let orama = Orama::for_tenant(&tenant);
    let project = |name: &str, mut config: Value, source: &str| {
        let dir = orama.home().join("apps").join(name);
        config["name"] = json!(name);
        config["main"] = json!("index.js");
        write(
            &dir,
            &[("wrangler.json", &config.to_string()), ("index.js", source)],
        );
        dir
    };
    let d1 = |name: &str| json!({"binding": "DB", "database_name": name});
    let first = project("first", json!({"d1_databases": [d1("a")]}), HELLO);
    let second = project(
        "second",
        json!({"workers_dev": false, "route": "a.example/*"}),
        HELLO,
    );
    let conflict = ["replace function first", "move the site"];
    for dir in [&first, &second] {
        write(dir, &[("function.yaml", "wrangler: true\ntimeout: 90")]);
    }
    fails(&orama, orama.home(), &["deploy", "apps"], &conflict).await;
    assert!(tenant.functions().await.is_empty());
    orama.ok_in(&first, DEPLOY).await;
    orama.ok_in(&first, DEPLOY).await;
    let function = tenant.functions().await.remove(0);
    assert_eq!(
        (function.timeout_seconds, function.memory_limit_mb),
        (90, 128)
    );
    fails(&orama, &second, DEPLOY, &conflict).await;

    let two = project("two", json!({"d1_databases": [d1("a"), d1("b")]}), HELLO);
    fails(&orama, &two, DEPLOY, &["d1_databases", "new namespace"]).await;
    let other = project("other", json!({"d1_databases": [d1("b")]}), HELLO);
    write(&other, &[("migrations/1.sql", "CREATE TABLE t(id);")]);
    for command in [DEPLOY, &["deploy"][..], &["db", "migrate"][..]] {
        fails(
            &orama,
            &other,
            command,
            &["first already binds", "new namespace"],
        )
        .await;
    }
    project("other", json!({"d1_databases": [d1("a")]}), HELLO);
    fails(&orama, &other, &["deploy"], &conflict).await;
    fails(
        &orama,
        &other,
        &["db", "query", "SELECT * FROM t"],
        &["no such table"],
    )
    .await;

    let hidden = project("hidden", json!({"workers_dev": false}), HELLO);
    let timer = project(
        "timer",
        json!({"d1_databases": [d1("a")]}),
        "export default { scheduled() {} };",
    );
    let plain = project("plain", json!({"ai": {"binding": "AI"}}), HELLO);
    write(&plain, &[("function.yaml", "name: plain")]);
    for (name, dir) in [("hidden", hidden), ("timer", timer), ("plain", plain)] {
        orama.ok_in(&dir, DEPLOY).await;
        assert!(orama.ok_in(&dir, &["deploy"]).await.contains("Unchanged"));
        visit(&node, &tenant, name).await.expect(401);
    }

    // Once `first` has given up the site, a rollback must not take it back.
    write(&first, &[("function.yaml", "wrangler: true\nsite: false")]);
    orama.ok_in(&first, DEPLOY).await;
    let output = orama.ok_in(&other, &["deploy"]).await;
    assert!(output.contains("Deployed other version 1"), "{output}");
    let rollback = ["function", "rollback", "first"];
    fails(&orama, &first, &rollback, &["replace function other"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_and_assets_deploy_without_main() {
    let node = Node::start().await;
    let tenant = node.tenant("pages").await;
    let orama = Orama::for_tenant(&tenant);
    let dir = &orama.home().join("site");
    let expect = async |path: &str, text: &str| {
        orama.ok_in(dir, DEPLOY).await;
        assert_eq!(visit(&node, &tenant, path).await.text(), text);
    };
    write(
        dir,
        &[
            ("wrangler.toml", "name = 'site'\nassets.directory = 'dist'"),
            ("dist/a.txt", "asset"),
        ],
    );
    expect("site/a.txt", "asset").await;
    visit(&node, &tenant, "site/missing").await.expect(404);
    let config = "name = 'site'\nassets.directory = 'dist'\nvars.A = 1";
    write(dir, &[("wrangler.toml", config)]);
    let output = orama.run_in(dir, DEPLOY).await;
    assert!(output.stderr.contains("only the assets"), "{output:?}");

    write(
        dir,
        &[
            (
                "wrangler.toml",
                "name = 'site'\npages_build_output_dir = 'dist'",
            ),
            ("functions/api.js", ""),
        ],
    );
    fails(&orama, dir, DEPLOY, &["wrangler pages functions build"]).await;
    let parts = [
        ("metadata", r#"{"main_module":"w-0.1.js"}"#),
        ("w-0.1.js", HELLO),
    ]
    .map(|(name, text)| {
        format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{text}\r\n")
    });
    write(dir, &[("_worker.bundle", &(parts.concat() + "--b--"))]);
    expect("site/api", "hello").await;
    let bundle = fs::File::open(dir.join("_worker.bundle")).unwrap();
    bundle.set_modified(std::time::UNIX_EPOCH).unwrap();
    fails(&orama, dir, DEPLOY, &["out of date"]).await;
    write(
        dir,
        &[(
            "dist/_worker.js/index.js",
            &HELLO.replace("hello", "advanced"),
        )],
    );
    expect("site/api", "advanced").await;

    fs::remove_file(dir.join("wrangler.toml")).unwrap();
    fails(&orama, dir, DEPLOY, &["pages_build_output_dir ="]).await;
    write(dir, &[("wrangler.toml.example", "")]);
    fails(&orama, dir, &["deploy"], &["copy its example"]).await;
    let config =
        "name = 'site'\nkv_namespaces = [{ binding = 'A', id = 'x' }, { binding = 'B', id = 'x' }]";
    write(dir, &[("wrangler.toml", config)]);
    fails(&orama, dir, DEPLOY, &["share their data", "'main'"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dev_deploys_the_working_directory_when_its_sources_change() {
    let orama = Orama::new().env("ORAMA_METRICS_ADDR", "127.0.0.1:0");
    let dir = &orama.home().join("app");
    // Each build changes `builds`, which must not start another build.
    let config = "name = 'app'\nmain = 'out.js'\nenv.local.images.binding = 'IMAGES'\n\
                  build = { command = 'cp in.js ../out.js; echo >> ../builds', cwd = 'src' }";
    write(dir, &[("wrangler.toml", config), ("src/in.js", HELLO)]);
    let mut command = orama.command(
        dir,
        &["dev", "--http-addr", "127.0.0.1:0", "--skip-unsupported"],
    );
    let mut dev = command
        .stderr(std::process::Stdio::inherit())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(dev.stdout.take().unwrap()).lines();
    let mut line_with = async |text: &str| loop {
        let line = tokio::time::timeout(PATIENCE, lines.next_line())
            .await
            .unwrap()
            .unwrap()
            .unwrap();
        assert!(!line.starts_with("error"), "{line}");
        if line.contains(text) {
            break line;
        }
    };
    let url = line_with("URL").await.replace("URL", "");
    let own_port = line_with("http://localhost:").await;
    for text in ["hello", "changed"] {
        if text == "changed" {
            // Rename, so that the watcher cannot see a half-written file.
            write(orama.home(), &[("in.js", &HELLO.replace("hello", text))]);
            fs::rename(orama.home().join("in.js"), dir.join("src/in.js")).unwrap();
            assert!(line_with("has changed").await.contains("in.js"));
        }
        assert!(line_with("Deployed").await.contains("app-local"));
        line_with("Online").await;
        let request = http_client()
            .get(url.trim())
            .header("host", "ns-default.localhost");
        assert_eq!(request.send().await.unwrap().text().await.unwrap(), text);
        let request = http_client().get(own_port.trim());
        assert_eq!(request.send().await.unwrap().text().await.unwrap(), text);
    }
    dev.kill().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn dev_follows_dev_vars_and_leaves_an_empty_migration_pending() {
    let orama = Orama::new().env("ORAMA_METRICS_ADDR", "127.0.0.1:0");
    let dir = &orama.home().join("app");
    let config = "name = 'app'\nmain = 'a.js'\nd1_databases = [{ binding = 'DB' }]";
    write(
        dir,
        &[
            ("wrangler.toml", config),
            (
                "a.js",
                "export default { fetch: (_, env) => Response.json([env.KEY, env.OWN, env.GONE]) }",
            ),
            (".dev.vars", "KEY=hunter2\nBLANK=\nOWN=file\nGONE=file"),
            ("migrations/1.sql", "-- Nothing"),
            ("migrations/2.sql", "CREATE TABLE a(id);"),
            ("migrations/3.sql", "-- Migration number: 0003\n"),
        ],
    );
    let mut command = orama.command(dir, &["dev", "--http-addr", "127.0.0.1:0"]);
    let mut dev = command.spawn().unwrap();
    let mut lines = BufReader::new(dev.stdout.take().unwrap()).lines();
    let mut expect_deploy = async |present: &[&str], absent: &[&str]| {
        let mut text = String::new();
        while !text.contains("Watching") {
            let line = tokio::time::timeout(PATIENCE, lines.next_line()).await;
            text += &line.unwrap().unwrap().unwrap();
        }
        assert!(present.iter().all(|it| text.contains(it)), "{text}");
        assert!(!absent.iter().any(|it| text.contains(it)), "{text}");
    };
    expect_deploy(
        &["Applied 1", "Applied 2", "GONE, KEY, OWN", "Online"],
        &["Applied 3", "hunter2", "BLANK", "function init"],
    )
    .await;
    orama.ok(&["secrets", "set", "OWN", "explicit"]).await;
    write(orama.home(), &[("vars", "KEY=new\nOWN=new")]);
    fs::rename(orama.home().join("vars"), dir.join(".dev.vars")).unwrap();
    expect_deploy(&["OWN was set explicitly", "Online"], &[]).await;
    let output = orama.ok(&["function", "invoke", "app"]).await;
    assert!(
        output
            .replace([' ', '\n'], "")
            .contains(r#"["new","explicit",null]"#),
        "{output}"
    );
    write(orama.home(), &[("3.sql", "CREATE TABLE b(id);")]);
    fs::rename(orama.home().join("3.sql"), dir.join("migrations/3.sql")).unwrap();
    expect_deploy(&["Applied 3", "Online"], &["Loaded from"]).await;

    write(orama.home(), &[("migrations/4.sql", "-- Nothing")]);
    assert!(orama.ok(&["db", "migrate"]).await.contains("Applied 4"));
    dev.kill().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cli_resolves_a_binding_to_its_store() {
    let node = Node::start().await;
    let orama = Orama::for_tenant(&node.tenant("stores").await);
    let dir = &orama.home().join("app");
    let config = "name = 'app'\nr2_buckets = [{ binding = 'UPLOADS' }]\n\
                  kv_namespaces = [{ binding = 'SESSIONS', id = 'a1' }, { binding = 'a1', id = 'b2' }]";
    write(dir, &[("wrangler.toml", config), ("files/key", "value")]);
    for (kind, binding, store) in [("kv", "SESSIONS", "a1"), ("r2", "UPLOADS", "app-uploads")] {
        orama.ok_in(dir, &[kind, "import", binding, "files"]).await;
        assert_eq!(orama.ok(&[kind, "list"]).await.trim(), store);
        for name in [binding, store] {
            let value = orama
                .ok_in(dir.join("files"), &[kind, "get", name, "key"])
                .await;
            assert_eq!(value, "value");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for the next full minute"]
async fn a_scheduled_handler_gets_the_original_expression() {
    let node = Node::start().await;
    let tenant = node.tenant("cron").await;
    let orama = Orama::for_tenant(&tenant);
    write(
        orama.home(),
        &[
            (
                "wrangler.toml",
                "name = 'tick'\nmain = 'a.js'\ntriggers.crons = ['* * * * 1-7']",
            ),
            (
                "a.js",
                "export default { scheduled: ({ cron }) => console.log('got', cron) };",
            ),
        ],
    );
    orama.ok(DEPLOY).await;
    let deadline = Instant::now() + PATIENCE;
    let logs = loop {
        let logs = orama.ok(&["function", "logs", "tick"]).await;
        if logs.contains("got") || Instant::now() > deadline {
            break logs;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    };
    assert!(logs.contains("got * * * * 1-7"), "{logs}");
}
