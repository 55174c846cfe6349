//! `node:crypto`, and the limits of cryptography and `Intl`. `like_node.rs` compares the Web APIs with Node.

use std::path::Path;
use std::process::Command;

use orama_proto::ErrorCode;
use orama_tests::{Deploy, Orama, Tenant, guests};
use serde_json::{Value, json};

pub async fn crypto_and_intl_work_at_the_top_level_and_report_limits(tenant: &Tenant) {
    let module = guests::script(include_str!("../../../guests/scripts/crypto-intl.js"));
    tenant.deploy(Deploy::new("cases", &module)).await;
    let top_level =
        "fbdb1d1b18aa6c08324b7d64b71fb76370690e1d | 1.234,50\u{a0}€ | 1/1/1970, 12:00:00 AM";
    for (case, words) in [
        ("topLevel", top_level),
        ("timingSafeEqual", "false,true"),
        ("rounds", "is 2147483648, the limit is 3000000"),
        ("nodeRounds", "the limit is 3000000"),
        ("memory", "OperationError: scrypt's memory"),
        ("md5", "[object ArrayBuffer]"),
        ("oaep", "NotSupportedError"),
        ("rsa", "NotSupportedError: Generating RSA keys"),
        ("p521", "NotSupportedError"),
        ("unit", "unit is not supported"),
        ("calendar", "hebrew is not supported"),
        ("digits", "none is not supported"),
        ("collation", "phonebk is not supported"),
        ("longText", "up to 65536 bytes"),
        ("longNumber", "up to 2000 digits"),
    ] {
        let reply = tenant.invoke("cases", json!(case).to_string()).await;
        assert!(reply.text().contains(words), "{case}: {reply:?}");
    }

    // The top level runs while the snapshot is taken, so it may neither generate random keys nor hash passwords.
    for statement in [
        "await crypto.subtle.generateKey('X25519', false, ['deriveBits'])",
        "(await import('node:crypto')).scryptSync(new Uint8Array(1), new Uint8Array(1), 1)",
    ] {
        let module = guests::script(&format!("{statement};\nexport default () => 1"));
        let rejected = tenant.try_deploy(Deploy::new("top", &module)).await;
        rejected.expect_error(ErrorCode::ValidationFailed, &["at the top level"]);
    }
}

pub async fn node_crypto_results_match_node(tenant: &Tenant) {
    let orama = Orama::for_tenant(tenant);
    let dir = orama.home().join("keys");
    std::fs::create_dir(&dir).unwrap();
    for (name, content) in [
        (
            "function.js",
            include_str!("../../../guests/scripts/node-crypto.js"),
        ),
        ("function.yaml", "name: keys"),
        ("package.json", r#"{"type":"module"}"#),
    ] {
        std::fs::write(dir.join(name), content).unwrap();
    }
    let packages = Path::new(env!("CARGO_MANIFEST_DIR")).join("../.build/npm/node_modules");
    std::os::unix::fs::symlink(packages, dir.join("node_modules")).unwrap();
    orama.ok_in(&dir, &["function", "deploy"]).await;

    let program = "import('./function.js').then(async ({ inputs, default: run }) => {
        const keys = inputs();
        console.log(JSON.stringify([keys, await run(keys)]));
    })";
    let node = Command::new("node")
        .args(["-e", program])
        .current_dir(&dir)
        .output()
        .unwrap();
    assert!(node.status.success(), "{node:?}");
    let (keys, expected): (Value, Value) = serde_json::from_slice(&node.stdout).unwrap();
    let reply = tenant.invoke("keys", keys.to_string()).await.expect(200);
    assert_eq!(
        serde_json::from_slice::<Value>(&reply.output()).unwrap(),
        expected
    );
}
