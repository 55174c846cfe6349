//! What a former administrator has taken from the test's cluster, and what they have made with it.

use std::path::{Path, PathBuf};
use std::process::Command;

use orama_proto::api::{CreateKeyResponse, TokenResponse};
use orama_tests::cluster::{Cluster, SECRET};
use orama_tests::{Deploy, Node, Orama, Socket, Tenant, eventually, guests};
use reqwest::Method;
use serde_json::json;
use tempfile::TempDir;

use super::page::cli;
use super::{FUNCTION, OLD_ADMIN_TOKEN, await_spare};

pub const OLD_BACKUP_KEY: &str = "b2xkIGJhY2t1cCBrZXkgb2YgdGhpcnR5LXR3byBieXQ=";
const FILE: &str = "invoice";

/// Uploads the file that all URLs point to, and returns its CID.
pub async fn upload(tenant: &Tenant) -> String {
    let file = json!({"name": "invoice.txt", "data": "aW52b2ljZQ=="});
    let reply = tenant.json(Method::POST, "/v1/storage/upload", &file).await;
    reply.expect(200).json()["cid"].as_str().unwrap().to_owned()
}

/// An end user's token and a permanent signed URL, from one issuer.
pub struct Issued {
    issuer: &'static str,
    token: String,
    path: String,
}

impl Issued {
    pub async fn by(issuer: &'static str, tenant: &Tenant, cid: &str) -> Self {
        let file = json!({"cid": cid});
        let url = tenant.json(Method::POST, "/v1/storage/url", &file).await;
        Self {
            issuer,
            token: user_token(tenant, "/v1/auth/tokens").await,
            path: url.expect(200).json()["path"].as_str().unwrap().to_owned(),
        }
    }

    /// The statuses that a node returns for the token and for the URL.
    async fn statuses(&self, node: &Node) -> [u16; 2] {
        let download = node.anonymous(Method::GET, &self.path, "").await;
        assert_eq!(download.text() == FILE, download.status == 200);
        [status_of(node, &self.token).await, download.status]
    }

    pub async fn assert_accepted(&self, node: &Node) {
        assert_eq!(self.statuses(node).await, [200, 200], "{}", self.issuer);
    }

    pub async fn assert_rejected(&self, node: &Node) {
        assert_eq!(self.statuses(node).await, [401, 403], "{}", self.issuer);
    }

    pub async fn socket(&self, node: &Node) -> Socket {
        let path = format!("/v1/functions/{FUNCTION}/ws?token={}", self.token);
        Socket::at(&node.url(), &path).await.expect(self.issuer)
    }
}

async fn user_token(issuer: &Tenant, path: &str) -> String {
    let request = json!({"subject": "ada", "expires_in": 3600});
    let token: TokenResponse = issuer.json(Method::POST, path, &request).await.parse();
    token.access_token
}

/// The status of a request with a credential of any kind.
pub async fn status_of(node: &Node, credential: &str) -> u16 {
    let client = node.client("shop", credential);
    client.get("/v1/auth/whoami").await.status
}

pub struct Leak {
    /// A copy of the data directory of n1.
    pub image: PathBuf,
    /// The tenant's key that was pasted in public.
    pub pasted_key: String,
    pub by_pasted_key: Issued,
    /// The key that the operator `mallory` created.
    pub planted_key: CreateKeyResponse,
    pub by_planted_key: Issued,
    pub by_image: Issued,
    pub by_backup: Issued,
    /// Every credential that worked before the procedure and is not in an [`Issued`], with a description.
    pub credentials: Vec<(&'static str, String)>,
    _directory: TempDir,
}

impl Leak {
    pub async fn take(cluster: &mut Cluster, shop: &Tenant, cid: &str, master_key: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let image = directory.path().join("image");
        // n1 has a usable replica of every group once the cluster can spare each of the others.
        for spare in [1, 2, 0] {
            await_spare(cluster, 0, OLD_ADMIN_TOKEN, spare).await;
        }
        cluster.stop(0).await;
        copy(cluster.node(0).data_dir(), &image);
        cluster.start_node(0).await;
        await_spare(cluster, 0, OLD_ADMIN_TOKEN, 1).await;

        let node = cluster.node(0);
        let admin = node.client("shop", OLD_ADMIN_TOKEN);
        let mallory = create_operator(node, OLD_ADMIN_TOKEN, "mallory").await;
        let accomplice = create_operator(node, &mallory, "monitoring").await;
        let keys = "/v1/admin/namespaces/shop/keys";
        let pasted_key = create_key(&admin, keys, &["admin"]).await.api_key;
        let planter = admin.with_credential(&mallory);
        let planted_key = create_key(&planter, keys, &["admin", "keys"]).await;
        let planted = shop.with_credential(&planted_key.api_key);
        let child_key = create_key(&planted, "/v1/auth/keys", &["admin"]).await;
        let exchanged: TokenResponse = planted
            .call(Method::POST, "/v1/auth/token", "")
            .await
            .parse();
        planted
            .deploy(Deploy::new("backdoor", &guests::secret_reader(&["malloc"])).public())
            .await;
        let admins_user = user_token(&admin, "/v1/admin/namespaces/shop/tokens").await;

        let leak = Self {
            by_pasted_key: Issued::by("pasted key", &shop.with_credential(&pasted_key), cid).await,
            by_planted_key: Issued::by("planted key", &planted, cid).await,
            by_image: issue_from_image(&image, master_key, shop, cid).await,
            by_backup: issue_from_backup(node, shop, cid).await,
            credentials: vec![
                ("admin token", OLD_ADMIN_TOKEN.to_owned()),
                ("user token from the admin token", admins_user),
                ("operator", mallory),
                ("planted operator", accomplice),
                ("pasted key", pasted_key.clone()),
                ("planted key", planted_key.api_key.clone()),
                ("child of the planted key", child_key.api_key),
                ("token of the planted key", exchanged.access_token),
            ],
            image,
            pasted_key,
            planted_key,
            _directory: directory,
        };
        leak.assert_works(node).await;
        leak
    }

    /// Without this, the rejections after the procedure would prove nothing.
    async fn assert_works(&self, node: &Node) {
        for (name, credential) in &self.credentials {
            assert_eq!(status_of(node, credential).await, 200, "{name}");
        }
        for issued in [&self.by_pasted_key, &self.by_planted_key, &self.by_image] {
            issued.assert_accepted(node).await;
        }
        // A backup has the key for URLs, but not the key for tokens.
        assert_eq!(self.by_backup.statuses(node).await, [401, 200]);
    }

    pub async fn assert_is_rejected(&self, node: &Node) {
        for (name, credential) in &self.credentials {
            assert_eq!(status_of(node, credential).await, 401, "{name}");
        }
        self.by_pasted_key.assert_rejected(node).await;
        self.by_planted_key.assert_rejected(node).await;
        self.by_image.assert_rejected(node).await;
        self.by_backup.assert_rejected(node).await;
    }

    /// The old cluster secret admits neither a new node nor one with the identity of n1.
    pub async fn assert_cannot_join(&self, cluster: &Cluster, master_key: &str) {
        const REJECTED: &str = "orama_mesh_refused_connections_total";
        for (name, data_dir) in [
            ("stranger", self.image.with_file_name("empty")),
            ("n1", self.image.clone()),
        ] {
            let before = cluster.node(1).metric(REJECTED).await;
            let mut stranger = Node::builder()
                .data_dir(data_dir)
                .env("ORAMA_MASTER_KEY", master_key)
                .env("ORAMA_CLUSTER_SECRET", SECRET)
                .env("ORAMA_NODE_NAME", name)
                .env("ORAMA_MESH_LISTEN", "/ip4/127.0.0.1/tcp/0")
                .arg("--join")
                .arg(cluster.mesh_multiaddr(1))
                .prepare();
            stranger.spawn();
            eventually(async || {
                let is_rejected = cluster.node(1).metric(REJECTED).await > before;
                is_rejected.then_some(()).ok_or_else(|| stranger.log_tail())
            })
            .await;
            assert_eq!(cluster.status(1).await.nodes.len(), 3);
        }
    }
}

fn copy(from: &Path, to: &Path) {
    let status = Command::new("cp").arg("-a").arg(from).arg(to).status();
    assert!(status.unwrap().success());
}

/// Returns the token of a new operator with the scope `admin`.
async fn create_operator(node: &Node, creator: &str, name: &str) -> String {
    let args = ["operator", "create", name, "--scope", "admin"];
    let created = cli(node, creator).json(&args).await;
    created["token"].as_str().unwrap().to_owned()
}

async fn create_key(creator: &Tenant, path: &str, scopes: &[&str]) -> CreateKeyResponse {
    let request = json!({"scopes": scopes});
    let reply = creator.json(Method::POST, path, &request).await;
    reply.expect(201).parse()
}

/// Signs on a node that runs on a copy of the disk image.
///
/// The tenant's own key does the issuing, here and for the backup. It is never revoked, so only the retirement of the
/// signing keys can invalidate the result.
async fn issue_from_image(image: &Path, master_key: &str, shop: &Tenant, cid: &str) -> Issued {
    let data_dir = image.with_file_name("recovered");
    copy(image, &data_dir);
    let path = data_dir.to_str().unwrap();
    let recover = ["node", "recover", "--yes", "--data-dir", path];
    Orama::new().ok(&recover).await;
    let node = Node::builder()
        .data_dir(&data_dir)
        .env("ORAMA_MASTER_KEY", master_key)
        .env("ORAMA_CLUSTER_SECRET", "secret-of-the-recovered-copy")
        .env("ORAMA_NODE_NAME", "n1")
        .env("ORAMA_MESH_LISTEN", "/ip4/127.0.0.1/tcp/0")
        .env("ORAMA_BOOTSTRAP_EXPECT", "1")
        .start()
        .await;
    let wait = ["cluster", "status", "--wait=240s"];
    cli(&node, node.admin_token()).ok(&wait).await;
    Issued::by("disk image", &node.client_for(shop), cid).await
}

/// Signs on a node that was restored from a backup of `source`.
async fn issue_from_backup(source: &Node, shop: &Tenant, cid: &str) -> Issued {
    let node = Node::start().await;
    let backup = node.scratch().join("backup");
    let backup = backup.to_str().unwrap();
    let old = cli(source, OLD_ADMIN_TOKEN).env("ORAMA_BACKUP_KEY", OLD_BACKUP_KEY);
    old.ok(&["backup", backup]).await;
    let copy = cli(&node, node.admin_token()).env("ORAMA_BACKUP_KEY", OLD_BACKUP_KEY);
    copy.ok(&["restore", backup]).await;
    Issued::by("backup", &node.client_for(shop), cid).await
}
