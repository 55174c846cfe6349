//! `examples/messenger`: its unit tests, and a group on three nodes, with senders that hang up and a killed leader.

use std::collections::BTreeMap;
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

/// Copies an example in Go, with the SDK that it refers to.
pub(super) async fn copy_example(name: &str, to: &Path) -> PathBuf {
    let example = format!("examples/{name}");
    let mut copy = Command::new("cp");
    copy.args(["-r", "--parents", &example, "sdk/go"]).arg(to);
    copy.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    assert!(copy.status().await.unwrap().success());
    to.join(example)
}

#[tokio::test]
async fn unit_tests_pass_and_ignore_the_deploy_target() {
    let production = Upstream::start(|_| (200, "{}".into())).await;
    let dir = tempfile::tempdir().unwrap();
    let mut go = Command::new(guests::go_toolchain());
    go.args(["test", "-count=1", "./..."])
        .current_dir(copy_example("messenger", dir.path()).await);
    go.envs(guests::go_environment())
        .env("ORAMA_BIN", orama_binary())
        .env("ORAMA_API_URL", &production.url);
    let output = go.output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(
        String::from_utf8_lossy(&output.stdout)
            .matches("ok ")
            .count(),
        2
    );
    assert!(production.take().is_empty());
}

struct User {
    address: String,
    client: Tenant,
    socket: Socket,
    /// The texts of the group's messages, as the page would show them.
    shown: Vec<Value>,
    /// The highest number that is known to exist.
    last: usize,
    needs_sync: bool,
    gaps: usize,
    requests: usize,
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
            shown: Vec::new(),
            last: 0,
            needs_sync: true,
            gaps: 0,
            requests: 0,
        }
    }

    fn note(&mut self, frame: &Value) {
        let is_gap = frame["_orama"] == "pubsub.dropped";
        self.gaps += usize::from(is_gap);
        self.needs_sync |= is_gap || frame["joined"].is_string();
        let number = frame["number"].as_u64().unwrap_or(0) as usize;
        self.last = self.last.max(number);
        if number == self.shown.len() + 1 {
            self.shown.push(frame["text"].clone());
        }
    }

    async fn receive(&mut self, is_wanted: impl Fn(&Value) -> bool) -> Value {
        loop {
            let frame = self.socket.json().await;
            self.note(&frame);
            if is_wanted(&frame) {
                return frame;
            }
        }
    }

    /// Repeats a request until it has its reply, as the page does.
    async fn request(&mut self, mut request: Value) -> Value {
        self.requests += 1;
        if request["id"].is_null() {
            request["id"] = json!(self.requests.to_string());
        }
        let repeating = async {
            loop {
                self.socket.send(request.to_string()).await;
                let reply = self.receive(|it| it["reply"] == request["id"]);
                if let Ok(reply) = timeout(Duration::from_secs(3), reply).await {
                    assert_eq!(reply["error"], Value::Null);
                    return reply["result"].clone();
                }
            }
        };
        timeout(PATIENCE, repeating).await.expect("a reply")
    }

    /// Acts as the page until it shows `count` messages. It asks the database only when a frame gives it a reason.
    async fn follow(&mut self, group: &str, count: usize) {
        while self.needs_sync || self.shown.len() < count {
            if std::mem::take(&mut self.needs_sync) {
                let numbers = self.request(json!({"op": "sync"})).await;
                self.last = self.last.max(numbers[group].as_u64().unwrap() as usize);
            } else if self.shown.len() < self.last {
                let history = json!({"op": "history", "to": group, "after": self.shown.len()});
                for message in self.request(history).await.as_array().unwrap() {
                    self.note(message);
                }
            } else {
                self.receive(|_| true).await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn every_member_gets_every_message_once_and_in_order() {
    let ntfy = Upstream::start(|it| {
        (
            if it.line == "POST /phone" { 200 } else { 403 },
            "{}".into(),
        )
    })
    .await;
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
    orama.ok(&["auth", "wallets", "on", "--any-site"]).await;
    orama
        .ok(&["push", "config", "set", "--ntfy-url", &ntfy.url])
        .await;
    let example = copy_example("messenger", orama.home()).await;
    orama.ok_in(&example, &["db", "migrate"]).await;
    // On a busy machine, all together come close to the time limit of one command.
    for function in ["router", "notify"] {
        orama
            .ok_in(&example, &["function", "deploy", function])
            .await;
    }
    for group in cluster.data_groups(0).await.into_iter().chain([0]) {
        cluster.make_leader(0, group, 2).await;
    }
    let mut ada = User::sign_in(cluster.node(0), &owner, 1).await;
    let mut bob = User::sign_in(cluster.node(1), &owner, 2).await;
    let mut cy = User::sign_in(cluster.node(2), &owner, 3).await;
    let mut eve = User::sign_in(cluster.node(1), &owner, 4).await;
    assert_eq!(bob.socket.exchange("ping").await, "pong");
    let group = format!("{}/team", ada.address);
    for user in [&mut bob, &mut cy, &mut eve] {
        ada.request(json!({"op": "add", "to": group, "user": user.address}))
            .await;
        user.follow(&group, 0).await;
    }
    ada.follow(&group, 0).await;
    ada.request(json!({"op": "remove", "to": group, "user": eve.address}))
        .await;

    let test_push = ["push", "send", &bob.address, "Hello"];
    orama.run(&test_push).await.expect_code(4);
    for name in ["phone", "broken"] {
        let device = json!({"device_id": name, "provider": "ntfy", "token": name});
        bob.client
            .json(Method::POST, "/v1/push/devices", &device)
            .await
            .expect(200);
        if name == "phone" {
            assert_eq!(orama.ok(&test_push).await, "Sent to 1 device(s).\n");
        }
    }

    ada.socket
        .send(json!({"op": "typing", "to": bob.address}).to_string())
        .await;
    assert_eq!(
        bob.receive(|it| it["_orama"] == "ephemeral.set").await["key"],
        ada.address
    );

    let message = |text: &str| json!({"op": "send", "id": text, "to": group, "text": text});
    ada.request(message("{{seq}}")).await;
    let mut unconfirmed = Vec::new();
    for round in 0..6 {
        let text = format!("hung up {round}");
        let mut leaving = Socket::open(&bob.client, "router").await;
        leaving.send(message(&text).to_string()).await;
        drop(leaving);
        unconfirmed.push(text);
        if round == 3 {
            cy.socket.send(message("cut off").to_string()).await;
            cluster.kill(2);
        }
        ada.request(message(&format!("ada {round}"))).await;
    }
    cy.socket = Socket::open(&cluster.node(0).client_for(&cy.client), "router").await;
    cy.needs_sync = true;
    cy.request(message("cut off")).await;
    for text in unconfirmed {
        bob.request(message(&text)).await;
    }
    let query = json!({"sql": "SELECT text FROM messages ORDER BY number"});
    let rows = owner
        .json(Method::POST, "/v1/rqlite/query", &query)
        .await
        .expect(200)
        .json();
    let stored = Vec::from_iter(
        rows["items"]
            .as_array()
            .unwrap()
            .iter()
            .map(|row| row["text"].clone()),
    );
    assert_eq!(stored.len(), 14);
    for user in [&mut ada, &mut bob, &mut cy] {
        user.follow(&group, stored.len()).await;
        assert_eq!(user.shown, stored);
    }
    while eve.gaps == 0 {
        eve.receive(|_| true).await;
    }
    assert_eq!(eve.request(json!({"op": "sync"})).await, json!({}));
    assert_eq!(eve.last, 0);

    let pushes = parking_lot::Mutex::new(BTreeMap::<String, usize>::new());
    eventually(async || {
        let mut pushes = pushes.lock();
        for request in ntfy
            .take()
            .into_iter()
            .filter(|it| it.line == "POST /phone")
        {
            *pushes.entry(request.body).or_default() += 1;
        }
        // The trial, and all messages but Bob's own.
        (pushes.len() == 9)
            .then_some(())
            .ok_or(format!("{pushes:?}"))
    })
    .await;
    // Events from before the failover may run twice.
    assert_eq!(pushes.lock()["ada 5"], 1);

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
