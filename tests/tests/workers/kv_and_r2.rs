//! The KV and R2 bindings and their commands.

use std::fs;
use std::path::Path;

use orama_tests::{Node, Orama, PATIENCE, Reply, Tenant};
use reqwest::Method;
use serde_json::{Value, json};

use crate::kv_and_r2_durability::until;

const WORKER: &str = "/v1/invoke/shop/stores";

async fn deploy(node: &Node) -> (Tenant, Orama) {
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let project = Path::new(env!("CARGO_MANIFEST_DIR")).join("guests/workers/stores");
    for file in ["function.yaml", "wrangler.toml", "index.js"] {
        write(
            &orama,
            &format!("app/{file}"),
            fs::read(project.join(file)).unwrap(),
        );
    }
    orama.ok(&["function", "deploy", "app"]).await;
    (tenant, orama)
}

fn write(orama: &Orama, name: &str, content: impl AsRef<[u8]>) {
    let path = orama.home().join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}

async fn get(tenant: &Tenant, path: &str) -> Reply {
    tenant.get(&format!("{WORKER}/{path}")).await.expect(200)
}

async fn keys(orama: &Orama, args: &[&str]) -> Vec<String> {
    let list = orama.json(args).await;
    let objects = list["objects"].as_array().unwrap().iter();
    objects
        .map(|object| object["key"].as_str().unwrap().to_owned())
        .collect()
}

async fn output(orama: &Orama, args: &[&str]) -> Vec<u8> {
    let output = orama.command(orama.home(), args).output().await.unwrap();
    assert!(output.status.success(), "{args:?}");
    output.stdout
}

async fn assert_fails(orama: &Orama, args: &[&str], words: &str) {
    let result = orama.run(args).await;
    assert!(
        result.code != 0 && result.stderr.contains(words),
        "{words}: {result:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cli_and_a_worker_share_their_stores() {
    let node = Node::start().await;
    let (tenant, orama) = deploy(&node).await;
    a_bulk_file_is_imported(&tenant, &orama).await;
    an_invalid_file_imports_nothing(&orama).await;
    a_folder_is_imported_and_served(&tenant, &orama).await;
    for (kind, store) in [("kv", "settings"), ("r2", "media")] {
        assert_eq!(orama.ok(&[kind, "list"]).await, format!("{store}\n"));
        let key = "a/../b c+%41&é";
        orama.ok(&[kind, "put", store, key, "-1"]).await;
        assert_eq!(orama.ok(&[kind, "get", store, key]).await, "-1");
        assert!(orama.ok(&[kind, "list", store, "a/"]).await.contains(key));
        orama.ok(&[kind, "delete", store, key]).await;
        assert_fails(&orama, &[kind, "get", store, key], "404").await;
        let log = tenant.get("/v1/audit?action=object.delete").await.json();
        assert_eq!(log["events"][0]["resource"], format!("{kind}:{store}"));
        assert!(!log.to_string().contains("b c+"), "{log}");
    }

    let names = Vec::from_iter((0..1001).map(|at| format!("{at:04}")));
    let many: Value = names
        .iter()
        .map(|key| json!({"key": key, "value": ""}))
        .collect();
    write(&orama, "many.json", many.to_string());
    orama.ok(&["kv", "import", "many", "many.json"]).await;
    assert_eq!(keys(&orama, &["kv", "list", "many"]).await, names);

    let operator = Orama::for_tenant(&tenant).env("ORAMA_ADMIN_TOKEN", node.admin_token());
    operator
        .ok(&["namespace", "limits", "shop", "--requests", "1/s"])
        .await;
    let limited = orama.json(&["r2", "import", "copy", "files"]).await;
    assert_eq!(limited, json!({"stored": 3}));
}

async fn a_bulk_file_is_imported(tenant: &Tenant, orama: &Orama) {
    let items = json!([
        {"key": "text", "value": "é😀", "metadata": {"a": ["+&"]}, "expiration": i32::MAX},
        {"key": "binary", "value": "AP8=", "base64": true, "expiration_ttl": 3600},
        {"key": "expired", "value": "", "expiration": 1000},
    ]);
    let text = format!("\u{feff}{items:#}\r\n");
    write(
        orama,
        "bulk.json",
        Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes)),
    );
    let import = ["kv", "import", "settings", "bulk.json"];
    assert_eq!(orama.json(&import).await, json!({"stored": 2}));
    let entry = get(tenant, "kv?key=text").await.json();
    for field in ["value", "metadata", "expiration"] {
        assert_eq!(entry[field], items[0][field]);
    }
    assert_eq!(
        output(orama, &["kv", "get", "settings", "binary"]).await,
        [0, 255]
    );
    let list = orama.json(&["kv", "list", "settings", "bin"]).await;
    let seconds = |field: &str| list["objects"][0][field].as_u64().unwrap() / 1000;
    assert!((seconds("expires") - seconds("uploaded")).abs_diff(3600) < PATIENCE.as_secs());

    write(
        orama,
        "bulk.json",
        r#"{"local": {"value": "1"}, "remote": "2", "x": null, "y": {"value": null}}"#,
    );
    orama.ok(&import).await;
    assert_eq!(
        keys(orama, &["kv", "list", "settings"]).await,
        ["binary", "local", "remote", "text"]
    );
}

async fn an_invalid_file_imports_nothing(orama: &Orama) {
    for (item, words) in [
        (json!({"key": "z"}), "missing field `value` at line 1"),
        (
            json!({"key": "z", "value": "!", "base64": true}),
            "\"z\" has invalid base64",
        ),
        (json!({"key": "z".repeat(513), "value": ""}), "512 bytes"),
        (
            json!({"key": "z", "value": "", "metadata": "x".repeat(1023)}),
            "key \"z\"",
        ),
    ] {
        write(
            orama,
            "bad.json",
            json!([{"key": "a", "value": ""}, item]).to_string(),
        );
        assert_fails(orama, &["kv", "import", "bad", "bad.json"], words).await;
    }
    let large = fs::File::create(orama.home().join("large")).unwrap();
    large.set_len((25 << 20) + 1).unwrap();
    assert_fails(orama, &["kv", "put", "bad", "a", "@large"], "25 MiB").await;
    assert!(keys(orama, &["kv", "list", "bad"]).await.is_empty());

    write(orama, "cycle/a", "");
    std::os::unix::fs::symlink(".", orama.home().join("cycle/again")).unwrap();
    assert_fails(
        orama,
        &["r2", "import", "bad", "cycle"],
        "again is not a file",
    )
    .await;
    assert_fails(orama, &["r2", "import", "bad", "bad.json"], "cannot read").await;
}

async fn a_folder_is_imported_and_served(tenant: &Tenant, orama: &Orama) {
    let picture = Vec::from_iter((0..1_500_000).map(|at| (at % 251) as u8));
    write(orama, "files/a b/é.png", &picture);
    write(orama, "files/.empty", "");
    write(orama, "files/marked.json", "\u{feff}{}\r\n");
    orama.ok(&["r2", "import", "media", "files/"]).await;
    assert_eq!(
        keys(orama, &["r2", "list", "media"]).await,
        [".empty", "a b/é.png", "marked.json"]
    );
    assert_eq!(
        get(tenant, "r2?key=marked.json").await.text(),
        "\u{feff}{}\r\n"
    );
    assert_eq!(get(tenant, "r2?key=.empty").await.text(), "");
    let served = get(tenant, "r2?key=a+b/é.png").await;
    assert_eq!(served.header("content-type"), "image/png");
    assert!(served.body == picture);

    let path = format!("{WORKER}/r2?key=uploaded");
    tenant
        .call(Method::PUT, &path, picture.clone())
        .await
        .expect(200);
    assert!(output(orama, &["r2", "get", "media", "uploaded"]).await == picture);

    // Use up the instances that earlier requests have left.
    for _ in 0..25 {
        get(tenant, "unread?key=uploaded").await;
    }
    until("an instance survives an unread body", async || {
        let reply = get(tenant, "unread?key=uploaded").await;
        reply.header("x-requests") != "1"
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "stores 200 MiB"]
async fn a_streamed_object_can_exceed_the_memory_of_its_function() {
    let node = Node::start().await;
    let (tenant, _) = deploy(&node).await;
    assert_eq!(
        get(&tenant, "huge").await.json(),
        json!([160 << 20, true, null])
    );
}
