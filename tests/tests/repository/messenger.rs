//! `examples/messenger`: its unit tests, and a conversation on three nodes whose leader is killed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::{
    Node, Orama, PATIENCE, Socket, Tenant, Upstream, eventually, guests, orama_binary,
};
use reqwest::Method;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::timeout;

async fn copy_example(to: &Path) -> PathBuf {
    let mut copy = Command::new("cp");
    copy.args(["-r", "--parents", "examples/messenger", "sdk/go"])
        .arg(to);
    copy.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    assert!(copy.status().await.unwrap().success());
    to.join("examples/messenger")
}

#[tokio::test]
async fn unit_tests_pass_and_ignore_the_deploy_target() {
    let production = Upstream::start(|_| (200, "{}".into())).await;
    let dir = tempfile::tempdir().unwrap();
    let mut go = Command::new(guests::go_toolchain());
    go.args(["test", "-count=1", "./..."])
        .current_dir(copy_example(dir.path()).await);
    go.envs(guests::go_environment())
        .env("ORAMA_BIN", orama_binary())
        .env("ORAMA_API_URL", &production.url);
    let output = go.output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(
        String::from_utf8_lossy(&output.stdout)
            .matches("ok ")
            .count(),
        3
    );
    assert!(production.take().is_empty());
}

struct User {
    address: String,
    client: Tenant,
    socket: Socket,
}

impl User {
    async fn sign_in(node: &Node, owner: &Tenant, seed: u8) -> Self {
        let post = async |path, body: Value| {
            node.anonymous(Method::POST, path, body.to_string())
                .await
                .expect(200)
                .json()
        };
        let wallet = Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap();
        let address = bs58::encode(wallet.public_key()).into_string();
        let challenge = post(
            "/v1/auth/challenge",
            json!({"wallet": address, "namespace": "chat"}),
        )
        .await;
        let message = challenge["message"].as_str().unwrap();
        let signature = STANDARD.encode(wallet.sign(message.as_bytes()));
        let tokens = post(
            "/v1/auth/verify",
            json!({"message": message, "signature": signature}),
        )
        .await;
        let client = node
            .client_for(owner)
            .with_credential(tokens["access_token"].as_str().unwrap());
        let socket = Socket::open(&client, "router").await;
        Self {
            address,
            client,
            socket,
        }
    }

    async fn receive(&mut self, is_wanted: impl Fn(&Value) -> bool) -> Value {
        loop {
            let frame = self.socket.json().await;
            if is_wanted(&frame) {
                return frame;
            }
        }
    }

    /// Repeats a request until it has its reply, as the page does.
    async fn request(&mut self, request: Value, is_reply: impl Fn(&Value) -> bool) -> Value {
        let repeating = async {
            loop {
                self.socket.send(request.to_string()).await;
                if let Ok(reply) = timeout(Duration::from_secs(3), self.receive(&is_reply)).await {
                    return reply;
                }
            }
        };
        timeout(PATIENCE, repeating).await.expect("a reply")
    }

    async fn history(&mut self) -> Vec<Value> {
        let reply = self
            .request(json!({"op": "history"}), |it| it["history"].is_array())
            .await;
        reply["history"]
            .as_array()
            .unwrap()
            .iter()
            .rev()
            .map(|it| it["text"].clone())
            .collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conversation_survives_the_leaders_death() {
    let ntfy = Upstream::start(|_| (200, "{}".into())).await;
    let mut cluster = Cluster::start(
        3,
        Options {
            env: vec![("ORAMA_EGRESS_ALLOW".into(), "127.0.0.1".into())],
            ..Options::default()
        },
    )
    .await;
    let owner = cluster.node(0).tenant("chat").await;
    let orama = Orama::for_tenant(&owner);
    orama.ok(&["auth", "wallets", "on"]).await;
    orama
        .ok(&["push", "config", "set", "--ntfy-url", &ntfy.url])
        .await;
    let example = copy_example(orama.home()).await;
    orama.ok_in(&example, &["db", "migrate"]).await;
    // On a busy machine, all together come close to the time limit of one command.
    for function in ["router", "messages", "notify"] {
        orama
            .ok_in(&example, &["function", "deploy", function])
            .await;
    }
    for group in cluster.data_groups(0).await.into_iter().chain([0]) {
        cluster.make_leader(0, group, 2).await;
    }
    let mut ada = User::sign_in(cluster.node(0), &owner, 1).await;
    let mut bob = User::sign_in(cluster.node(1), &owner, 2).await;
    assert!(bob.history().await.is_empty());

    let test_push = ["push", "send", &bob.address, "Hello"];
    orama.run(&test_push).await.expect_code(4);
    let device = json!({"device_id": "phone", "provider": "ntfy", "token": "bobs-phone"});
    bob.client
        .json(Method::POST, "/v1/push/devices", &device)
        .await
        .expect(200);
    assert_eq!(orama.ok(&test_push).await, "Sent to 1 device(s).\n");

    ada.socket
        .send(json!({"op": "typing", "to": bob.address}).to_string())
        .await;
    assert_eq!(
        bob.receive(|it| it["_orama"] == "ephemeral.set").await["key"],
        ada.address
    );

    let texts = Vec::from_iter((0..10).map(|number| format!("{{{{seq}}}} {number}")));
    for (number, text) in texts.iter().enumerate() {
        let request = json!({"op": "send", "id": text, "to": bob.address, "text": text});
        if number == 5 {
            ada.socket.send(request.to_string()).await;
            cluster.kill(2);
        }
        ada.request(request, |it| it["stored"] == *text).await;
        if number == 0 || number == 9 {
            bob.receive(|it| it["text"] == *text).await;
        }
    }
    assert_eq!(bob.history().await, texts);
    let unpushed = parking_lot::Mutex::new(BTreeSet::from_iter(&texts));
    eventually(async || {
        let mut unpushed = unpushed.lock();
        for request in ntfy.take() {
            unpushed.retain(|text| !request.body.contains(*text));
        }
        unpushed
            .is_empty()
            .then_some(())
            .ok_or(format!("{unpushed:?}"))
    })
    .await;

    let opened = format!("event=open node={} user={:?}", cluster.name(1), bob.address);
    for filter in [["--user", &bob.address], ["--node", &cluster.name(1)]] {
        let logs = orama
            .ok(&[&["logs", "--function", "router"], &filter[..]].concat())
            .await;
        assert!(
            logs.contains(&opened) && !logs.contains(&ada.address),
            "{logs}"
        );
    }
}
