//! `examples/guestbook`.

use std::path::Path;

use orama_tests::{Node, Orama};
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn guestbook_example_stores_and_lists_entries() {
    let node = Node::start().await;
    let tenant = node.tenant("guests").await;
    let orama = Orama::for_tenant(&tenant).with_rust();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    // This directory persists, so the dependencies are compiled only once.
    let project = Path::new(env!("CARGO_TARGET_TMPDIR")).join("guestbook");
    std::fs::create_dir_all(project.join("src")).unwrap();
    for file in ["Cargo.toml", "function.yaml", "src/main.rs"] {
        let text = std::fs::read_to_string(root.join("examples/guestbook").join(file))
            .unwrap()
            .replace("../..", root.to_str().unwrap());
        std::fs::write(project.join(file), text).unwrap();
    }
    orama.ok_in(&project, &["function", "deploy"]).await;
    let call = async |input: &str| tenant.invoke("guestbook", input).await.expect(200).json();
    assert_eq!(call("").await, json!([]));
    let ada = json!({"name": "Ada", "text": "Ä fine \"engine\".", "member": true});
    assert_eq!(call(&ada.to_string()).await, json!([ada]));
    let bob = json!({"name": "Bob", "text": "", "member": false});
    call(r#"{"name": "Bob"}"#).await;
    assert_eq!(call("{}").await, json!([bob, ada]));
}
