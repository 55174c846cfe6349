//! The node gives the safe defaults of 0.4 to modules that the last release built.

use std::collections::HashSet;
use std::fs;

use orama_tests::{LAST_RELEASE, Node, Orama, Tenant, eventually, older_release};
use serde_json::json;

const DRAWS: &str = r#"package main
import ("fmt"; "io"; "math/rand"; "os")
var generator = rand.New(rand.NewSource(rand.Int63()))
func main() { io.ReadAll(os.Stdin); fmt.Print("code ", generator.Int63()) }"#;
const CONNECTS: &str =
    "export default { fetch: (request, env) => new Response(env.PG.connectionString) };";

async fn deploy(shop: &Tenant, files: &[(&str, &str)]) {
    let orama = Orama::for_tenant(shop).binary(older_release(LAST_RELEASE));
    let dir = orama.home().join("app");
    fs::create_dir(&dir).unwrap();
    for (file, text) in files {
        fs::write(dir.join(file), text).unwrap();
    }
    orama.ok_in(&dir, &["function", "deploy"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release; `./check --full` runs it"]
async fn each_go_invocation_draws_its_own_numbers() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    deploy(&shop, &[("main.go", DRAWS), ("function.yaml", "name: app")]).await;
    eventually(async || {
        let function = shop.get("/v1/functions/app").await.json();
        (function["start"]["snapshot"] == true)
            .then_some(())
            .ok_or(function.to_string())
    })
    .await;
    let mut codes = HashSet::new();
    for _ in 0..5 {
        codes.insert(shop.invoke("app", "").await.expect(200).json()["output"].to_string());
    }
    assert_eq!(codes.len(), 5, "{codes:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release; `./check --full` runs it"]
async fn hyperdrive_asks_for_tls() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    shop.set_secret("PG", "postgres://a:b@db.example/c").await;
    let hyperdrive = json!([{"binding": "PG", "id": "1"}]);
    let config = json!({"name": "app", "main": "index.js", "hyperdrive": hyperdrive}).to_string();
    deploy(&shop, &[("index.js", CONNECTS), ("wrangler.json", &config)]).await;
    assert_eq!(
        shop.invoke("app", "").await.expect(200).text(),
        "postgres://a:b@db.example/c?sslmode=require"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release; `./check --full` runs it"]
async fn the_go_driver_still_binds_by_number() {
    const QUERIES: &str = r#"package main
import ("database/sql"; "fmt"; _ "orama/fn/fnsql")
func main() {
    db, _ := sql.Open("orama", "")
    var text string
    err := db.QueryRow("SELECT $2 || $1", "a", "b").Scan(&text)
    fmt.Print(text, " ", err)
}"#;
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop).binary(older_release(LAST_RELEASE));
    orama.ok(&["function", "init", "app"]).await;
    let dir = orama.home().join("app");
    fs::write(dir.join("function.go"), QUERIES).unwrap();
    orama.ok_in(&dir, &["function", "deploy"]).await;
    let reply = shop.invoke("app", "").await.expect(200);
    assert_eq!(reply.json()["output"], "ba <nil>");
}
