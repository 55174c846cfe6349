//! The credentials and keys that a backup holds, and those that a restored cluster shares with production.

use orama_proto::api::CreateKeyResponse;
use orama_tests::{Deploy, Node, Tenant, guests};
use reqwest::Method;
use serde_json::{Value, json};

use super::{operator, output_of, state, upload};

/// A namespace with a secret, a function that reads it, and a file.
struct Shop {
    tenant: Tenant,
    file: String,
}

impl Shop {
    async fn create(node: &Node) -> Self {
        let tenant = node.tenant("shop").await;
        let reader = guests::secret_reader(&["malloc"]);
        tenant.deploy(Deploy::new("reader", &reader)).await;
        tenant.set_secret("TOKEN", "hidden").await;
        let file = upload(&tenant, "note.txt", b"a note".to_vec()).await;
        Self { tenant, file }
    }

    /// The path of a URL for the file, signed with this client's credential.
    async fn signed_url(&self, client: &Tenant) -> String {
        let body = json!({ "cid": self.file });
        let reply = client.json(Method::POST, "/v1/storage/url", &body).await;
        let url = reply.expect(200).json();
        url["path"].as_str().unwrap().to_owned()
    }
}

fn location(node: &Node) -> String {
    node.scratch().join("backup").display().to_string()
}

async fn assert_reads_secret(tenant: &Tenant) {
    let output = String::from_utf8(output_of(tenant, "reader", "TOKEN").await).unwrap();
    assert!(output.contains("hidden"), "{output}");
}

async fn download_status(node: &Node, url: &str) -> u16 {
    node.anonymous(Method::GET, url, "").await.status
}

async fn sign_in_status(node: &Node, credential: &str) -> u16 {
    let client = node.client("shop", credential);
    client.get("/v1/auth/whoami").await.status
}

/// Checks that no key in the copy's JWKS is in production's.
async fn assert_token_keys_differ(production: &Node, copy: &Node) {
    let reply = production.anonymous(Method::GET, "/v1/auth/jwks", "").await;
    let accepted = reply.expect(200);
    let reply = copy.anonymous(Method::GET, "/v1/auth/jwks", "").await;
    let jwks = reply.expect(200).json();
    let [key] = jwks["keys"].as_array().unwrap().as_slice() else {
        panic!("a restored cluster has one token key: {jwks}");
    };
    assert!(!accepted.text().contains(key["x"].as_str().unwrap()));
}

async fn create_key(client: &Tenant, path: &str, scopes: Value) -> CreateKeyResponse {
    let body = json!({ "scopes": scopes });
    let reply = client.json(Method::POST, path, &body).await;
    reply.expect(201).parse()
}

/// The fields of the namespace's API keys that a restore must keep.
async fn key_origins(node: &Node) -> Vec<[Value; 4]> {
    let path = "/v1/admin/namespaces/shop/keys";
    let list = node.admin(Method::GET, path, None).await.expect(200).json();
    let keys = list["keys"].as_array().unwrap().iter();
    keys.map(|key| ["id", "created_by", "parent", "last_chars"].map(|field| key[field].clone()))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_cluster_cannot_sign_a_token_that_production_accepts() {
    let production = Node::start().await;
    let shop = Shop::create(&production).await;
    let user = production.user(&shop.tenant, "ada", json!({})).await;
    let url = shop.signed_url(&shop.tenant).await;
    let create = ["operator", "create", "nightly", "--scope", "backup"];
    let nightly = operator(&production).json(&create).await;
    let nightly = nightly["token"].as_str().unwrap();
    let dir = location(&production);
    let job = operator(&production).env("ORAMA_ADMIN_TOKEN", nightly);
    let output = job.run(&["backup", &dir]).await.expect_code(0);
    assert!(!output.stderr.contains("could not"), "{output:?}");
    assert!(production.metric("orama_backup_age_seconds").await >= 0.0);
    let listed = job.json(&["backup", "list", &dir]).await;
    assert_eq!(listed["backups"][0]["release"], env!("CARGO_PKG_VERSION"));

    let copy = Node::start().await;
    operator(&copy).ok(&["restore", &dir]).await;
    assert_reads_secret(&copy.client_for(&shop.tenant)).await;
    assert_eq!(download_status(&copy, &url).await, 200);
    assert_eq!(sign_in_status(&copy, &user.credential).await, 401);
    assert_eq!(sign_in_status(&copy, nightly).await, 401);
    assert_token_keys_differ(&production, &copy).await;
    let forged = copy.user(&shop.tenant, "ada", json!({})).await;
    assert_eq!(sign_in_status(&copy, &forged.credential).await, 200);
    assert_eq!(sign_in_status(&production, &forged.credential).await, 401);

    // After a rotation, the backup's URL key is harmless, and restoring the backup does not bring it back.
    let orama = operator(&production);
    let from_copy = shop.signed_url(&copy.client_for(&shop.tenant)).await;
    assert_eq!(download_status(&production, &from_copy).await, 200);
    orama.ok(&["key", "rotate-signing", "--retire-now"]).await;
    assert_eq!(download_status(&production, &from_copy).await, 403);
    orama.ok(&["namespace", "delete", "shop", "--force"]).await;
    orama.ok(&["restore", &dir]).await;
    assert_eq!(download_status(&production, &from_copy).await, 403);
    let new_url = shop.signed_url(&shop.tenant).await;
    assert_eq!(download_status(&production, &new_url).await, 200);

    // A standby adopts the URL key of a newer backup, but only once it is empty.
    orama.ok(&["backup", &dir]).await;
    let orama = operator(&copy);
    orama.run(&["restore", &dir]).await;
    assert_eq!(download_status(&copy, &from_copy).await, 200);
    orama.ok(&["namespace", "delete", "shop", "--force"]).await;
    orama.ok(&["restore", &dir]).await;
    assert_eq!(download_status(&copy, &from_copy).await, 403);
    assert_eq!(download_status(&copy, &new_url).await, 200);
    assert_token_keys_differ(&production, &copy).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rotations_revocations_and_key_origins_survive_a_restore() {
    let production = Node::start().await;
    let orama = operator(&production);
    let shop = Shop::create(&production).await;
    let admin = production.client("shop", production.admin_token());
    let path = "/v1/admin/namespaces/shop/keys";
    let parent = create_key(&admin, path, json!(["admin", "keys"])).await;
    let as_parent = production.client("shop", &parent.api_key);
    let child = create_key(&as_parent, "/v1/auth/keys", json!(["read"])).await;
    let leaked = create_key(&as_parent, "/v1/auth/keys", json!(["admin"])).await;

    let of_old_epoch = shop.signed_url(&shop.tenant).await;
    let revoked = as_parent.call(Method::POST, "/v1/auth/revoke-urls", "");
    revoked.await.expect(200);
    let as_leaked = production.client("shop", &leaked.api_key);
    let of_leaked_key = shop.signed_url(&as_leaked).await;
    let body = json!({ "id": leaked.id, "leaked": true });
    let revoked = as_parent.json(Method::POST, "/v1/auth/keys/revoke", &body);
    revoked.await.expect(200);
    let of_previous_key = shop.signed_url(&shop.tenant).await;
    orama.ok(&["key", "rotate-signing"]).await;
    orama.ok(&["key", "rotate-data"]).await;
    let of_current_key = shop.signed_url(&shop.tenant).await;
    let dir = location(&production);
    orama.ok(&["backup", &dir]).await;

    let copy = Node::start().await;
    operator(&copy).ok(&["restore", &dir]).await;
    assert_reads_secret(&copy.client_for(&shop.tenant)).await;
    assert_token_keys_differ(&production, &copy).await;
    assert_eq!(download_status(&copy, &of_current_key).await, 200);
    assert_eq!(download_status(&copy, &of_previous_key).await, 200);
    assert_eq!(download_status(&copy, &of_old_epoch).await, 403);
    assert_eq!(download_status(&copy, &of_leaked_key).await, 403);
    assert_eq!(key_origins(&copy).await, key_origins(&production).await);
    assert_eq!(sign_in_status(&copy, &child.api_key).await, 200);
    let revoke_parent = format!("{path}/{}", parent.id);
    let revoked = copy.admin(Method::DELETE, &revoke_parent, None);
    revoked.await.expect(200);
    assert_eq!(sign_in_status(&copy, &child.api_key).await, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drill_with_new_keys_shares_no_credential_with_production() {
    let production = Node::start().await;
    let shop = Shop::create(&production).await;
    let url = shop.signed_url(&shop.tenant).await;
    let orama = operator(&production);
    let defaults = ["namespace", "limits", "--defaults"];
    let set_default = |value: &'static str| [&defaults[..], &["--concurrency", value]].concat();
    orama.ok(&set_default("123")).await;
    let dir = location(&production);
    orama.ok(&["backup", &dir]).await;
    let restore = ["restore", &dir, "--new-keys"];
    let rejected = orama.run(&restore).await.expect_code(1);
    assert!(rejected.stderr.contains("new cluster"), "{rejected:?}");

    // The first drill forgot the flag, so the emptied cluster still has production's keys.
    let drill = Node::start().await;
    let orama = operator(&drill);
    orama.ok(&["restore", &dir]).await;
    orama.ok(&["namespace", "delete", "shop", "--force"]).await;
    orama.ok(&set_default("default")).await;
    // Without a temporary directory, the restore fails after it has created the namespace.
    let interrupted = operator(&drill).env("TMPDIR", "/nowhere");
    interrupted.run(&restore).await.expect_code(1);
    assert_eq!(state(&drill, "shop").await, "restoring");
    let restored = orama.json(&restore).await;

    let new_key = restored["api_keys"]["shop"].as_str().unwrap();
    let copy = drill.client("shop", new_key);
    assert_reads_secret(&copy).await;
    assert_eq!(sign_in_status(&drill, &shop.tenant.credential).await, 401);
    assert_eq!(sign_in_status(&production, new_key).await, 401);
    assert_eq!(download_status(&drill, &url).await, 403);
    let from_drill = shop.signed_url(&copy).await;
    assert_eq!(download_status(&drill, &from_drill).await, 200);
    assert_eq!(download_status(&production, &from_drill).await, 403);
    assert_token_keys_differ(&production, &drill).await;
    let limits = orama.ok(&defaults).await;
    assert!(limits.contains("123"), "{limits}");

    orama.ok(&["namespace", "delete", "shop", "--force"]).await;
    let output = orama.ok(&restore).await;
    assert!(output.contains("A drill stays paused"), "{output}");
}
