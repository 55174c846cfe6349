//! Follows `docs/operations/after-a-leak.md` on three nodes under load, and then tries everything that had leaked.

mod decryption;
mod leak;
mod page;

use std::time::Duration;

use orama_proto::api::{KeyList, MasterKeyStatus};
use orama_tests::cluster::{Cluster, Invocations, Options, SECRET};
use orama_tests::{Deploy, Node, Orama, Socket, Tenant, eventually, guests, master_key};
use reqwest::Method;

use decryption::Disk;
use leak::{Issued, Leak, OLD_BACKUP_KEY};
use page::{Step, cli};

/// The new admin token is that of the harness.
const OLD_ADMIN_TOKEN: &str = "admin-token-that-has-leaked-52be";
const NEW_CLUSTER_SECRET: &str = "cluster-secret-after-the-leak-90aa";
const NEW_BACKUP_KEY: &str = "bmV3IGJhY2t1cCBrZXkgb2YgdGhpcnR5LXR3byBieXQ=";
/// The function under load.
const FUNCTION: &str = "echo";
/// The node that is down while credentials are revoked and keys are rotated.
const ABSENT: usize = 2;
const REVOKED: Result<String, Option<u16>> = Err(Some(4403));

/// A module that echoes its input, and traps unless it can read the secret `BEFORE`.
fn echo_with_secret() -> Vec<u8> {
    guests::wat(
        r#"(module
        (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
        (import "env" "get_secret" (func $secret (param i32 i32) (result i64)))
        (memory (export "memory") 1)
        (data (i32.const 32) "BEFORE")
        (func (export "malloc") (param i32) (result i32) (i32.const 8192))
        (func (export "_start")
            (if (i64.eqz (call $secret (i32.const 32) (i32.const 6))) (then unreachable))
            (i32.store (i32.const 0) (i32.const 64))
            (i32.store (i32.const 4) (i32.const 1024))
            (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))
            (i32.store (i32.const 4) (i32.load (i32.const 8)))
            (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#,
    )
}

/// Waits until node `via` reports that the cluster can spare a node.
async fn await_spare(cluster: &Cluster, via: usize, token: &str, spare: usize) {
    let orama = cli(cluster.node(via), token);
    let step = Step::new("orama cluster status --without NODE").with("NODE", &cluster.name(spare));
    eventually(async || {
        let output = step.run(&orama).await;
        (output.code == 0).then_some(()).ok_or_else(|| output.all())
    })
    .await;
}

/// The cluster, and a load balancer that sends a tenant's requests to its running nodes.
struct Production {
    cluster: Cluster,
    shop: Tenant,
    load: Invocations,
}

impl Production {
    fn under_load(cluster: Cluster, shop: Tenant) -> Self {
        let load = Invocations::start(
            FUNCTION,
            3,
            Duration::from_millis(orama_tests::size(50, 10)),
        );
        for i in 0..cluster.len() {
            load.add(&cluster.name(i), cluster.node(i).client_for(&shop));
        }
        Self {
            cluster,
            shop,
            load,
        }
    }

    /// The CLI with the new admin token.
    fn operator(&self) -> Orama {
        let node = self.cluster.node(0);
        cli(node, node.admin_token())
    }

    async fn stop(&mut self, i: usize) {
        self.load.remove(&self.cluster.name(i));
        self.cluster.stop(i).await;
    }

    async fn start(&mut self, i: usize, cluster_secret: &str, master_keys: &str) {
        let admin_token = self.cluster.node(i).admin_token().to_owned();
        self.cluster.node_mut(i).reconfigure(|node| {
            node.env("ORAMA_ADMIN_TOKEN", &admin_token)
                .env("ORAMA_CLUSTER_SECRET", cluster_secret)
                .env("ORAMA_MASTER_KEY", master_keys)
        });
        self.cluster.start_node(i).await;
        let client = self.cluster.node(i).client_for(&self.shop);
        self.load.add(&self.cluster.name(i), client);
        await_spare(&self.cluster, i, &admin_token, (i + 1) % 3).await;
    }

    /// Steps 2 and 3.
    async fn replace_the_three_secrets(&mut self, old_master: &str, new_master: &str) {
        page::assert_has("| `ORAMA_ADMIN_TOKEN` | `NEW` | `NEW` |");
        page::assert_has("| `ORAMA_CLUSTER_SECRET` | `OLD,NEW` | `NEW` |");
        page::assert_has("| `ORAMA_MASTER_KEY` | `old:OLD,new:NEW` | `new:NEW,old:OLD` |");
        page::assert_has("Before the very first restart, send it with the old admin");
        await_spare(&self.cluster, 0, OLD_ADMIN_TOKEN, 0).await;
        let both_secrets = format!("{SECRET},{NEW_CLUSTER_SECRET}");
        for (cluster_secret, master_keys) in [
            (both_secrets.as_str(), format!("{old_master},{new_master}")),
            (NEW_CLUSTER_SECRET, format!("{new_master},{old_master}")),
        ] {
            for i in 0..3 {
                self.stop(i).await;
                self.start(i, cluster_secret, &master_keys).await;
            }
        }
        let orama = self.operator();
        Step::new("orama key rotate-master").ok(&orama).await;
        let status = Step::new("orama key master-status").json(&orama).await;
        let status: MasterKeyStatus = serde_json::from_value(status).unwrap();
        assert_eq!(Vec::from_iter(status.wrapped_by.keys()), ["new"]);
        let status = Step::new("orama cluster status").run(&orama).await.all();
        assert!(status.contains("n3"), "{status}");
    }
}

/// Step 4. It finds the operators and the planted key in the lists.
async fn revoke_operators_and_keys(orama: &Orama, leak: &Leak) {
    let list = Step::new("orama operator list");
    let listed = list.ok(orama).await;
    for name in ["mallory", "monitoring"] {
        assert!(listed.contains(name), "{listed}");
        let revoke = Step::new("orama operator revoke NAME").with("NAME", name);
        revoke.confirmed().ok(orama).await;
    }
    assert_eq!(list.json(orama).await["count"], 0);

    let planted_id = &leak.planted_key.id;
    let recent = Step::new("orama key list --all --since TIME").with("TIME", "30d");
    assert!(recent.ok(orama).await.contains(planted_id));
    let actor = "operator:mallory";
    let by_actor = Step::new("orama key list --all --created-by ACTOR").with("ACTOR", actor);
    let listed: KeyList = serde_json::from_value(by_actor.json(orama).await).unwrap();
    let planted = Vec::from_iter(listed.keys.iter().filter(|key| key.created_by.is_some()));
    let [parent, child] = planted[..] else {
        panic!("expected the planted key and its child: {planted:?}");
    };
    assert_eq!(&parent.id, planted_id);
    assert_eq!(child.parent.as_ref(), Some(planted_id));
    let revoke = Step::new("orama key revoke ID --leaked --namespace NAME")
        .with("ID", planted_id)
        .with("NAME", "shop");
    revoke.confirmed().ok(orama).await;
    let by_value = Step::new("orama key revoke --stdin --leaked <leaked-key.txt");
    by_value.ok_with_input(orama, &leak.pasted_key).await;
}

/// Step 5.
async fn remove_the_planted_function(orama: &Orama, shop: &Tenant, planted_id: &str) {
    let audit = Step::new("orama audit --all --since TIME --limit 10000").with("TIME", "30d");
    let log = audit.json(orama).await;
    let mut events = log["events"].as_array().unwrap().iter();
    let deploy = events.find(|e| e["action"] == "function.deploy" && e["actor"] == planted_id);
    assert!(deploy.unwrap().to_string().contains("backdoor"), "{log}");
    let deleted = shop
        .call(Method::DELETE, "/v1/functions/backdoor", "")
        .await;
    deleted.expect(200);
}

/// Step 7.
async fn replace_the_backup_key(node: &Node) {
    let location = node.scratch().join("new-backups");
    let location = location.to_str().unwrap();
    let create = Step::new("orama operator create NAME --scope backup").with("NAME", "nightly");
    let job = create.json(&cli(node, node.admin_token())).await;
    let job = cli(node, job["token"].as_str().unwrap()).env("ORAMA_BACKUP_KEY", NEW_BACKUP_KEY);
    let backup = Step::new("orama backup NEW_LOCATION").with("NEW_LOCATION", location);
    backup.ok(&job).await;
    let verify = ["backup", "verify", location];
    job.ok(&verify).await;
    let with_old_key = job.env("ORAMA_BACKUP_KEY", OLD_BACKUP_KEY);
    assert_ne!(with_old_key.run(&verify).await.code, 0);
}

/// The old keys open the secret from before the procedure, but not the one from after it, even on a later disk.
fn assert_new_secret_is_safe(image: &Disk, later: &Disk, old_master: &str, new_master: &str) {
    let mut old_keys = image.data_keys(old_master, "shop");
    old_keys.extend(later.data_keys(old_master, "shop"));
    let before = image.secret(&old_keys, "shop", "BEFORE");
    assert_eq!(before.as_deref(), Some("exposed"));
    assert_eq!(later.secret(&old_keys, "shop", "AFTER"), None);
    let new_keys = later.data_keys(new_master, "shop");
    let after = later.secret(&new_keys, "shop", "AFTER");
    assert_eq!(after.as_deref(), Some("safe"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_procedure_invalidates_all_that_leaked_and_fails_no_valid_request() {
    let old_master = master_key("old");
    let new_master = master_key("new");
    let options = Options {
        env: vec![
            ("ORAMA_ADMIN_TOKEN".into(), OLD_ADMIN_TOKEN.into()),
            ("ORAMA_MASTER_KEY".into(), old_master.clone()),
        ],
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    let orama = cli(cluster.node(0), OLD_ADMIN_TOKEN);
    let created = orama.json(&["namespace", "create", "shop"]).await;
    let api_key = created["api_key"].as_str().unwrap();
    let shop = cluster.node(0).client("shop", api_key);
    shop.set_secret("BEFORE", "exposed").await;
    shop.deploy(Deploy::new(FUNCTION, &echo_with_secret()))
        .await;
    shop.deploy(Deploy::new("reader", &guests::secret_reader(&["malloc"])))
        .await;
    let cid = leak::upload(&shop).await;
    let leak = Leak::take(&mut cluster, &shop, &cid, &old_master).await;

    let mut production = Production::under_load(cluster, shop.clone());
    production
        .replace_the_three_secrets(&old_master, &new_master)
        .await;
    let admin_token = production.cluster.node(0).admin_token();
    await_spare(&production.cluster, 0, admin_token, ABSENT).await;
    production.stop(ABSENT).await;

    // The sockets are opened after the restarts, which would have closed them, and not on the operator's node.
    let orama = production.operator();
    let other = production.cluster.node(1);
    let planted = other.client("shop", &leak.planted_key.api_key);
    let mut tenants_socket = Socket::open(&other.client_for(&shop), FUNCTION).await;
    let mut forged_socket = leak.by_image.socket(other).await;
    let sockets_of_keys = [
        Socket::open(&planted, FUNCTION).await,
        leak.by_planted_key.socket(other).await,
        leak.by_pasted_key.socket(other).await,
    ];
    revoke_operators_and_keys(&orama, &leak).await;
    for mut socket in sockets_of_keys {
        assert_eq!(socket.next().await, REVOKED);
    }
    leak.by_planted_key.assert_rejected(other).await;
    leak.by_pasted_key.assert_rejected(other).await;
    leak.by_image.assert_accepted(other).await;
    remove_the_planted_function(&orama, &shop, &leak.planted_key.id).await;

    Step::new("orama key rotate-data").ok(&orama).await;
    let retire = Step::new("orama key rotate-signing --retire-now");
    retire.ok(&orama).await;
    assert_eq!(forged_socket.next().await, REVOKED);
    tenants_socket.send("7").await;
    assert_eq!(tenants_socket.json().await["output"], 7);
    shop.set_secret("AFTER", "safe").await;
    let fresh = Issued::by("the tenant, afterwards", &shop, &cid).await;

    // The node that was down catches up, and needs the old master key no more.
    production
        .start(ABSENT, NEW_CLUSTER_SECRET, &new_master)
        .await;
    replace_the_backup_key(production.cluster.node(0)).await;
    for i in [ABSENT, 0, 1] {
        let node = production.cluster.node(i);
        leak.assert_is_rejected(node).await;
        fresh.assert_accepted(node).await;
        let tenant = node.client_for(&shop);
        assert_eq!(
            tenant.invoke("reader", "BEFORE").await.json()["output"],
            "mexposed"
        );
        assert_eq!(
            tenant.invoke("reader", "AFTER").await.json()["output"],
            "msafe"
        );
    }
    let image = Disk::read(&leak.image);
    leak.assert_cannot_join(&production.cluster, &old_master)
        .await;

    let outcomes = production.load.finish(100).await;
    assert!(outcomes.failed.is_empty(), "{:?}", outcomes.failed);
    production.cluster.stop(ABSENT).await;
    let later = Disk::read(production.cluster.node(ABSENT).data_dir());
    assert_new_secret_is_safe(&image, &later, &old_master, &new_master);
}
