//! y-partyserver, `agents` and Drizzle keep their data when their objects are stopped right after a change.

use std::fs;
use std::path::Path;

use orama_tests::{Node, Orama, PATIENCE, Tenant, eventually};
use serde_json::{Value, json};
use tokio::process::Command;

const PATH: &str = "/v1/invoke/shop/libraries";

async fn await_words(shop: &Tenant, expected: Value) {
    eventually(async || {
        let reply = shop.get(PATH).await;
        let is_expected = reply.status == 200 && reply.json() == expected;
        is_expected
            .then_some(())
            .ok_or(format!("{expected}: {reply:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs npm packages; `./check --full` runs it"]
async fn libraries_keep_their_data_through_a_deploy_a_secret_and_a_stop() {
    let mut node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop);
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    for file in ["wrangler.json", "worker.js", "editor.mjs"] {
        fs::copy(
            tests.join("guests/workers/object-libraries").join(file),
            orama.home().join(file),
        )
        .unwrap();
    }
    let packages = tests.join("../.build/object-libraries/node_modules");
    std::os::unix::fs::symlink(packages, orama.home().join("node_modules")).unwrap();
    orama.ok(&["function", "deploy"]).await;

    let mut words = Vec::new();
    for word in ["deploy", "rollback", "secret", "stop"] {
        shop.get(&format!("{PATH}?add={word}")).await.expect(200);
        let mut editor = Command::new("node");
        editor.args(["editor.mjs", &node.addr().to_string(), PATH, word]);
        let edited = editor.current_dir(orama.home()).kill_on_drop(true).status();
        assert!(
            tokio::time::timeout(PATIENCE, edited)
                .await
                .unwrap()
                .unwrap()
                .success()
        );
        match word {
            "deploy" => {
                fs::write(
                    orama.home().join("function.yaml"),
                    "wrangler: true\ntimeout: 100",
                )
                .unwrap();
                orama.ok(&["function", "deploy"]).await;
            }
            "rollback" => _ = orama.ok(&["function", "rollback", "libraries"]).await,
            "secret" => _ = shop.set_secret("UNRELATED", "value").await,
            _ => {
                node.stop().await;
                node.start_again().await;
            }
        }
        words.push(word);
        await_words(&shop, json!([words, words, words])).await;
    }

    shop.get(&format!("{PATH}?destroy")).await.expect(200);
    await_words(&shop, json!([words, [], words])).await;
}
