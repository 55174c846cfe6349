//! Go and Rust find secrets in their environment, and no snapshot holds a secret or a random number.

use std::collections::HashSet;
use std::fs;
use std::path::Path;

use orama_tests::{Node, Orama, Tenant, eventually, guests};
use serde_json::json;

use super::snapshots::settled;

const GO: &str = r#"package main
import ("fmt"; "io"; "os"; "slices")
var atStart = os.Getenv("AT_START")
func main() {
    input, _ := io.ReadAll(os.Stdin)
    switch name := string(input); name {
    case "list":
        os.Unsetenv("LATER")
        fmt.Print(slices.Contains(os.Environ(), "AT_START="+atStart), " [", os.Getenv("LATER"), "]")
    default:
        fmt.Print(atStart, "/", os.Getenv(name))
    }
}"#;
const RUST: &str = r#"fn main() {
    let variable = |name: &str| std::env::var(name).unwrap_or_default();
    let at_start = variable("AT_START");
    orama_fn::run(|input| {
        let name = String::from_utf8(input).unwrap();
        if name != "list" {
            return Ok::<_, String>(format!("{at_start}/{}", variable(&name)).into_bytes());
        }
        unsafe { std::env::remove_var("LATER") };
        let is_listed = std::env::vars().any(|(name, value)| name == "AT_START" && value == at_start);
        Ok(format!("{is_listed} [{}]", variable("LATER")).into_bytes())
    })
}"#;
const DRAWS: &str = r#"package main
import ("fmt"; "io"; "math/rand"; "os")
var generator = rand.New(rand.NewSource(rand.Int63()))
func main() { io.ReadAll(os.Stdin); fmt.Print("code ", generator.Int63()) }"#;
const DRAWS_V2: &str = r#"package main
import ("fmt"; "io"; "math/rand/v2"; "os")
var code = rand.Uint64()
func main() { io.ReadAll(os.Stdin); fmt.Print("code ", code) }"#;

async fn output(shop: &Tenant, function: &str, input: &str) -> String {
    let reply = shop.invoke(function, input).await.expect(200);
    reply.json()["output"].as_str().unwrap().to_owned()
}

async fn deploy(orama: &Orama, name: &str, file: &str, source: &str, settings: &str) {
    let dir = orama.home().join(name);
    fs::create_dir_all(&dir).unwrap();
    fs::write(dir.join(file), source).unwrap();
    let manifest = format!("name: {name}\nenv: {{HIDDEN: variable}}\n{settings}");
    fs::write(dir.join("function.yaml"), manifest).unwrap();
    orama.ok(&["function", "deploy", name]).await;
}

/// Checks a function that reads `AT_START` before its input.
async fn check_secrets(shop: &Tenant, function: &str) {
    let long = "long ".repeat(1000);
    assert_eq!(output(shop, function, "LATER").await, "/");
    shop.set_secret("LATER", &long).await;
    shop.set_secret("HIDDEN", "secret").await;
    assert_eq!(output(shop, function, "LATER").await, format!("/{long}"));
    for value in ["the first key", "the second key"] {
        shop.set_secret("AT_START", value).await;
        assert_eq!(
            output(shop, function, "HIDDEN").await,
            format!("{value}/variable")
        );
    }
}

async fn check_only_read_secrets_are_opened(node: &Node, shop: &Tenant, function: &str) {
    let opened = async || {
        node.metric(r#"orama_vault_operations_total{operation="open",result="ok"}"#)
            .await
    };
    let before = opened().await;
    output(shop, function, "MISSING").await;
    assert_eq!(opened().await - before, 1.0);
}

fn contains(path: &Path, text: &str) -> bool {
    if path.is_dir() {
        let mut entries = fs::read_dir(path).unwrap();
        return entries.any(|entry| contains(&entry.unwrap().path(), text));
    }
    let bytes = fs::read(path).unwrap_or_default();
    String::from_utf8_lossy(&bytes).contains(text)
}

#[tokio::test(flavor = "multi_thread")]
async fn go_finds_secrets_and_keeps_a_snapshot() {
    guests::prepare_go_for_http();
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop);
    deploy(&orama, "hook", "main.go", GO, "").await;
    assert!(settled(&shop, "hook").await.snapshot);
    check_secrets(&shop, "hook").await;
    eventually(async || {
        let start = settled(&shop, "hook").await;
        start.snapshot.then_some(()).ok_or(format!("{start:?}"))
    })
    .await;
    assert_eq!(output(&shop, "hook", "MISSING").await, "the second key/");
    check_only_read_secrets_are_opened(&node, &shop, "hook").await;
    assert_eq!(output(&shop, "hook", "list").await, "true []");
    assert!(!contains(
        &node.data_dir().join("compiled"),
        "the second key"
    ));

    // The namespaces share the module and its snapshots.
    let other = node.tenant("other").await;
    deploy(&Orama::for_tenant(&other), "hook", "main.go", GO, "").await;
    assert_eq!(output(&other, "hook", "LATER").await, "/");
}

#[tokio::test(flavor = "multi_thread")]
async fn go_that_the_cli_cannot_change_gets_all_secrets() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop);
    let overlay = orama.home().join("overlay.json");
    fs::write(&overlay, json!({"Replace": {}}).to_string()).unwrap();
    let settings = format!("build: {{flags: -overlay={}}}", overlay.display());
    deploy(&orama, "hook", "main.go", GO, &settings).await;
    check_secrets(&shop, "hook").await;
    assert_eq!(output(&shop, "hook", "list").await, "true []");
}

#[tokio::test(flavor = "multi_thread")]
async fn rust_finds_secrets() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop).with_rust();
    orama
        .ok(&["function", "init", "hook", "--language", "rust"])
        .await;
    deploy(&orama, "hook", "src/main.rs", RUST, "").await;
    check_secrets(&shop, "hook").await;
    check_only_read_secrets_are_opened(&node, &shop, "hook").await;
    assert_eq!(output(&shop, "hook", "list").await, "true []");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_go_snapshot_ends_before_the_first_random_number() {
    guests::prepare_go_for_http();
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop);
    for (name, source) in [("first", DRAWS), ("second", DRAWS_V2)] {
        deploy(&orama, name, "main.go", source, "").await;
        let start = settled(&shop, name).await;
        assert!(start.snapshot, "{start:?}");
        let mut codes = HashSet::new();
        for _ in 0..5 {
            codes.insert(output(&shop, name, "").await);
        }
        assert_eq!(codes.len(), 5, "{codes:?}");
    }
}
