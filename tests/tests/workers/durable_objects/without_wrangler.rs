//! Classes that a function.yaml declares.

use orama_tests::{Node, Orama};

use crate::projects::{fails, write};

const SOURCE: &str = include_str!("../../../guests/scripts/objects.ts");
const DEPLOY: &[&str] = &["function", "deploy"];

#[tokio::test(flavor = "multi_thread")]
async fn a_value_arrives_whole_or_the_call_fails_in_a_handler_and_in_an_object() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let dir = orama.home().join("app");
    let manifest = "name: app\ndurable_objects: [Checker]";
    let source = include_str!("../../../guests/scripts/exact-values.js");
    write(
        &dir,
        &[("function.yaml", manifest), ("function.js", source)],
    );
    orama.ok_in(&dir, DEPLOY).await;
    assert_eq!(tenant.invoke("app", "").await.text(), "[[],[]]");
}

#[tokio::test(flavor = "multi_thread")]
async fn function_yaml_creates_renames_and_deletes_a_class() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let orama = Orama::for_tenant(&tenant);
    let dir = orama.home().join("app");
    let configure = |class: &str, keys: &str| {
        let manifest = format!("name: app\n{keys}");
        let source = SOURCE.replace("Counter", class);
        write(
            &dir,
            &[("function.yaml", &manifest), ("function.ts", &source)],
        );
    };

    configure("Counter", "durable_objects: [Counter]");
    let output = orama.ok_in(&dir, DEPLOY).await;
    assert!(output.contains("created Counter"), "{output}");
    assert_eq!(tenant.invoke("app", "").await.text(), "1");

    configure(
        "Tally",
        "durable_objects: [Tally]\nclass_migrations: {renamed: [{from: Counter, to: Tally}]}",
    );
    let output = orama.ok_in(&dir, DEPLOY).await;
    assert!(output.contains("renamed Counter to Tally"), "{output}");
    assert_eq!(tenant.invoke("app", "").await.text(), "2");

    configure("Tally", "class_migrations: {deleted: [Tally]}");
    fails(&orama, &dir, DEPLOY, &["--delete-class Tally"]).await;
    let output = orama
        .ok_in(&dir, &["deploy", "--delete-class", "Tally"])
        .await;
    assert!(output.contains("deleted Tally"), "{output}");
}
