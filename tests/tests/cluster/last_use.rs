//! Listings show when each resource was last used on any node, so that unused resources can be found.

use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Deploy, Orama, guests};
use reqwest::Method;
use serde_json::Value;

#[tokio::test]
async fn listings_show_the_last_use_of_functions_secrets_and_files() {
    let mut cluster = Cluster::start(2, Options::default()).await;
    let tenant = cluster.node(0).tenant("shop").await;
    let reader = guests::secret_reader(&["malloc"]);
    for name in ["reader", "idle"] {
        tenant.deploy(Deploy::new(name, &reader)).await;
    }
    let orama = Orama::for_tenant(&tenant);
    let mut cids = Vec::new();
    for name in ["TOKEN", "OLD"] {
        tenant.set_secret(name, "value").await;
        std::fs::write(orama.home().join(name), name).unwrap();
        let stored = orama.json(&["storage", "put", name]).await;
        cids.push(stored["cid"].as_str().unwrap().to_owned());
    }
    let other = cluster.node(1).client_for(&tenant);
    other.invoke("reader", "TOKEN").await.expect(200);
    other
        .get(&format!("/v1/storage/get/{}", cids[0]))
        .await
        .expect(200);
    // Reading a file for a backup does not count as a use.
    let path = format!("/v1/admin/backup/namespaces/shop/files/{}", cids[1]);
    cluster
        .node(0)
        .admin(Method::GET, &path, None)
        .await
        .expect(200);

    let list = async || {
        let functions = orama.json(&["function", "list"]).await;
        let secrets = orama.json(&["secrets", "list", "--used"]).await;
        let files = orama.json(&["storage", "list"]).await;
        let last_used = |list: &Value, key: &str, value: &str| {
            let found = list
                .as_array()
                .unwrap()
                .iter()
                .find(|item| item[key] == value);
            found.expect("it is listed")["last_used"].clone()
        };
        [
            last_used(&functions["functions"], "name", "reader"),
            secrets["last_used"]["TOKEN"].clone(),
            last_used(&files["files"], "cid", &cids[0]),
            last_used(&functions["functions"], "name", "idle"),
            secrets["last_used"]["OLD"].clone(),
            last_used(&files["files"], "cid", &cids[1]),
        ]
    };
    // A use counts once its invocation record is written, and reading the logs waits for that.
    orama.ok(&["function", "logs", "reader"]).await;
    let before = list().await;
    assert!(before[..3].iter().all(Value::is_string), "{before:?}");
    assert!(before[3..].iter().all(Value::is_null), "{before:?}");
    // This key is used only on the node that restarts, and listed through the other.
    let keys = "/v1/admin/namespaces/shop/keys";
    let created = cluster
        .node(0)
        .admin(Method::POST, keys, None)
        .await
        .expect(201)
        .json();
    let last_key_use = async |cluster: &Cluster| {
        let list = cluster
            .node(0)
            .admin(Method::GET, keys, None)
            .await
            .expect(200)
            .json();
        assert_eq!(list["keys"][1]["id"], created["id"]);
        list["keys"][1]["last_used"].clone()
    };
    assert!(last_key_use(&cluster).await.is_null());
    let key = other.with_credential(created["api_key"].as_str().unwrap());
    key.get("/v1/auth/whoami").await.expect(200);
    let key_used_at = last_key_use(&cluster).await;
    assert!(key_used_at.is_string());
    // The times survive a restart.
    cluster.stop(1).await;
    cluster.start_node(1).await;
    assert_eq!(list().await, before);
    assert_eq!(last_key_use(&cluster).await, key_used_at);
    let shown = orama.ok(&["secrets", "list", "--used"]).await;
    let old = shown.lines().find(|line| line.starts_with("OLD"));
    assert!(old.unwrap().trim_end().ends_with('-'), "{shown}");
}
