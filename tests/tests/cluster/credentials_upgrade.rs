//! Credentials during and after an upgrade from a release that cannot rotate or revoke them.

use orama_proto::ErrorCode::ServiceUnavailable;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Deploy, Node, Tenant, eventually, guests, older_release, orama_binary};
use reqwest::Method;
use serde_json::json;

/// An API key, a user's token and a signed URL, all from one node.
struct Issued {
    key: Tenant,
    user: Tenant,
    url: String,
}

impl Issued {
    async fn by(node: &Node, namespace: &str) -> Self {
        let key = node.tenant(namespace).await;
        let reader = guests::secret_reader(&["malloc"]);
        key.deploy(Deploy::new("reader", &reader)).await;
        key.set_secret("TOKEN", "hidden").await;
        let subject = json!({"subject": "ann"});
        let token = key.json(Method::POST, "/v1/auth/tokens", &subject).await;
        let user = key.with_credential(token.json()["access_token"].as_str().unwrap());
        let upload = json!({"data": "b2xk"});
        let file = key.json(Method::POST, "/v1/storage/upload", &upload).await;
        let file = json!({"cid": file.expect(200).json()["cid"]});
        let url = key
            .json(Method::POST, "/v1/storage/url", &file)
            .await
            .json()["path"]
            .as_str()
            .unwrap()
            .to_owned();
        Self { key, user, url }
    }

    /// Checks the key and the secret, and returns the statuses of the token and the URL.
    async fn statuses(&self, node: &Node) -> [u16; 2] {
        let secret = node
            .client_for(&self.key)
            .invoke("reader", "TOKEN")
            .await
            .expect(200);
        assert!(secret.text().contains("hidden"), "{secret:?}");
        let user = node.client_for(&self.user).get("/v1/auth/whoami").await;
        let file = node.anonymous(Method::GET, &self.url, "").await;
        [user.status, file.status]
    }
}

async fn assert_statuses(cluster: &Cluster, issued: &[Issued], expected: [u16; 2]) {
    for via in cluster.running() {
        for it in issued {
            let statuses = it.statuses(cluster.node(via)).await;
            assert_eq!(statuses, expected, "{} via {via}", it.key.namespace);
        }
    }
}

async fn upgrade(cluster: &mut Cluster, i: usize) {
    cluster.stop(i).await;
    let node = cluster.node_mut(i);
    node.reconfigure(|builder| builder.binary(orama_binary()));
    cluster.start_node(i).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs release 0.2.18; `./check --full` runs it"]
async fn rotation_waits_for_the_last_upgrade_and_keeps_older_credentials_until_they_retire() {
    let options = Options {
        program: Some(older_release("0.2.18")),
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    for i in [0, 1] {
        upgrade(&mut cluster, i).await;
    }
    let issued = [
        Issued::by(cluster.node(2), "old").await,
        Issued::by(cluster.node(0), "new").await,
    ];
    let tenant = cluster.node(0).client_for(&issued[0].key);
    for path in ["/v1/auth/revoke-tokens", "/v1/auth/revoke-urls"] {
        let reply = tenant.call(Method::POST, path, "").await;
        reply.expect_error(ServiceUnavailable, &["older"]);
    }
    let operator = cluster.operator(0);
    let new_commands = [
        "key rotate-signing",
        "key rotate-data",
        "operator create ann --scope read",
        "key create --namespace old --scope keys",
        "key revoke key_0123456789ab --namespace old --leaked --force",
    ];
    for command in new_commands {
        let output = operator.run(&Vec::from_iter(command.split(' '))).await;
        assert_ne!(output.code, 0, "{command}: {output:?}");
        assert!(output.all().contains("older"), "{command}: {output:?}");
        let warns = output.all().contains("the key is still valid");
        assert_eq!(warns, command.contains("--leaked"), "{command}: {output:?}");
    }
    assert_statuses(&cluster, &issued, [200, 200]).await;

    upgrade(&mut cluster, 2).await;
    for command in new_commands {
        eventually(async || {
            let output = operator.run(&Vec::from_iter(command.split(' '))).await;
            (output.code == 0).then_some(()).ok_or(output.all())
        })
        .await;
    }
    assert_statuses(&cluster, &issued, [200, 200]).await;
    for (metric, expected) in [
        ("orama_cluster_operators", 1.0),
        ("orama_cluster_leaked_keys_max", 1.0),
    ] {
        eventually(async || {
            let value = cluster.node(2).metric(metric).await;
            (value == expected)
                .then_some(())
                .ok_or(format!("{metric} is {value}"))
        })
        .await;
    }

    operator
        .ok(&["key", "rotate-signing", "--retire-now"])
        .await;
    assert_statuses(&cluster, &issued, [401, 403]).await;
    let fresh = Issued::by(cluster.node(2), "fresh").await;
    assert_statuses(&cluster, &[fresh], [200, 200]).await;
}
