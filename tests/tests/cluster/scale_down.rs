//! A member that runs as a pod of a StatefulSet, with a fake Kubernetes API server. It is scaled down, killed at
//! different points of its departure, and started again on the same volume.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use orama_proto::api::{ClusterNode, ClusterStatus};
use orama_tests::cluster::{Cluster, Convergence, Options, SmallDisk};
use orama_tests::{Deploy, PATIENCE, guests};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;
use tempfile::TempDir;

use crate::network::until;

const POD: &str = "orama-2";
const WITH_POD: u64 = 3;
const WITHOUT_POD: u64 = 2;
/// Runs a command with the directory `$0` as its service account, in a mount namespace of its own.
const MOUNT_ACCOUNT: &str = r#"mount -t tmpfs tmpfs /var/run && mkdir -p /var/run/secrets/kubernetes.io &&
    ln -s "$0" /var/run/secrets/kubernetes.io/serviceaccount && exec "$@""#;

/// Responds to every request with a StatefulSet.
struct ApiServer {
    port: u16,
    account: TempDir,
    replicas: Arc<AtomicU64>,
}

impl ApiServer {
    fn start() -> Self {
        let account = tempfile::tempdir().unwrap();
        std::fs::write(account.path().join("namespace"), "test").unwrap();
        std::fs::write(account.path().join("token"), "token").unwrap();
        let tls = Arc::new(tls_config(account.path()));
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let replicas = Arc::new(AtomicU64::new(WITH_POD));
        let served = Arc::clone(&replicas);
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                // The pod may be killed during a request.
                let _ = respond(socket, &tls, served.load(Ordering::SeqCst));
            }
        });
        Self {
            port,
            account,
            replicas,
        }
    }

    fn scale(&self, replicas: u64) {
        self.replicas.store(replicas, Ordering::SeqCst);
    }
}

fn respond(socket: TcpStream, tls: &Arc<ServerConfig>, replicas: u64) -> io::Result<()> {
    let connection = ServerConnection::new(Arc::clone(tls)).unwrap();
    let mut stream = StreamOwned::new(connection, socket);
    for line in BufReader::new(&mut stream).lines() {
        if line?.is_empty() {
            break;
        }
    }
    let body = json!({"metadata": {}, "spec": {"replicas": replicas}}).to_string();
    let length = body.len();
    let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{body}");
    stream.write_all(response.as_bytes())?;
    stream.conn.send_close_notify();
    stream.flush()
}

/// Creates `ca.crt`, and a certificate from it for 127.0.0.1.
fn tls_config(dir: &Path) -> ServerConfig {
    for subject in [
        "-subj /CN=ca -keyout ca.key -out ca.crt",
        "-subj /CN=api -keyout api.key -out api.crt -CA ca.crt -CAkey ca.key \
         -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE",
    ] {
        let args =
            format!("req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 {subject}");
        let mut openssl = Command::new("openssl");
        openssl.args(args.split(' ')).current_dir(dir);
        let output = openssl.output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    let certificate = CertificateDer::from_pem_file(dir.join("api.crt")).unwrap();
    let key = PrivateKeyDer::from_pem_file(dir.join("api.key")).unwrap();
    #[expect(deprecated, reason = "ring lacks post-quantum algorithms")]
    let provider = rustls::crypto::ring::default_provider();
    ServerConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key)
        .unwrap()
}

/// Two ordinary members and the pod.
struct Setup {
    cluster: Cluster,
    api: ApiServer,
    pod: usize,
    first_id: String,
}

fn pod_in(status: &ClusterStatus) -> Option<&ClusterNode> {
    status.nodes.iter().find(|node| node.name == POD)
}

impl Setup {
    /// `None` without the permission to mount.
    async fn start(drain_delay: &str) -> Option<Self> {
        if !SmallDisk::is_permitted() {
            return None;
        }
        let api = ApiServer::start();
        let account = api.account.path().to_str().unwrap();
        let wrapper = ["unshare", "--mount", "sh", "-c", MOUNT_ACCOUNT, account];
        let options = Options {
            wrappers: vec![Vec::new(), Vec::new(), wrapper.map(String::from).into()],
            ..Options::default()
        };
        let mut cluster = Cluster::founder(options).await;
        cluster.add().await;
        let pod = cluster.add_later();
        cluster.node_mut(pod).reconfigure(|builder| {
            builder
                .env("ORAMA_NODE_NAME", POD)
                .env("ORAMA_STATEFULSET", "orama")
                .env("ORAMA_DRAIN_DELAY", drain_delay)
                .env("KUBERNETES_SERVICE_HOST", "127.0.0.1")
                .env("KUBERNETES_SERVICE_PORT", api.port.to_string())
        });
        cluster.start_node(pod).await;
        let expected = Convergence {
            members: 3,
            voters: 3,
        };
        cluster.converged(expected).await;
        let first_id = pod_in(&cluster.status(0).await).unwrap().id.clone();
        Some(Self {
            cluster,
            api,
            pod,
            first_id,
        })
    }

    fn data_dir(&self) -> &Path {
        self.cluster.node(self.pod).data_dir()
    }

    fn old_data_dir(&self) -> PathBuf {
        self.data_dir().with_added_extension("left")
    }

    fn is_marked(&self) -> bool {
        self.data_dir().join("leaving").exists()
    }

    async fn scale_down(&self) {
        self.api.scale(WITHOUT_POD);
        self.cluster.node(self.pod).terminate();
        until("the scale-down is recorded", async || self.is_marked()).await;
    }

    async fn await_log(&self, text: &str) {
        let pod = self.cluster.node(self.pod);
        until(text, async || pod.log().contains(text)).await;
    }

    async fn await_exit(&mut self) -> bool {
        let pod = self.cluster.node_mut(self.pod);
        pod.wait(PATIENCE).await.success()
    }

    async fn await_removal(&self) {
        let mismatch = |status: &ClusterStatus| pod_in(status).map(|_| "it is a member".to_owned());
        self.cluster.wait_until(0, mismatch).await;
    }

    /// Removes the stopped pod as an operator does.
    async fn remove(&self) {
        let is_unreachable = |status: &ClusterStatus| {
            let pod = pod_in(status)?;
            (pod.state != "unreachable").then(|| format!("it is {}", pod.state))
        };
        self.cluster.wait_until(0, is_unreachable).await;
        let path = format!("/nodes/{POD}/leave");
        // The request is rejected until the other members have elected their leaders.
        until("the removal is accepted", async || {
            let body = json!({"accept_data_loss": true});
            let reply = self.cluster.operate(0, &path, body).await;
            reply.status == 200 || pod_in(&self.cluster.status(0).await).is_none()
        })
        .await;
        self.await_removal().await;
    }

    async fn starts_as_new_member(&mut self) {
        self.api.scale(WITH_POD);
        self.cluster.start_node(self.pod).await;
        let status = self.cluster.status(self.pod).await;
        let pod = pod_in(&status).unwrap();
        assert_ne!(pod.id, self.first_id);
        assert_eq!(pod.state, "active");
        assert!(self.old_data_dir().join("node-key").exists());
        assert!(!self.is_marked());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_killed_during_its_handover_stays_a_member_and_finishes_later() {
    let Some(mut setup) = Setup::start("0s").await else {
        return;
    };
    let tenant = setup.cluster.node(0).tenant("shop").await;
    let module = guests::constant("42");
    tenant.deploy(Deploy::new("answer", &module)).await;
    // The handover needs both of the remaining members.
    setup.cluster.stop(1).await;
    setup.scale_down().await;
    setup.await_log("the handover is waiting").await;
    setup.cluster.kill(setup.pod);

    setup.cluster.start_node(1).await;
    let awaits_return = |status: &ClusterStatus| {
        let pod = pod_in(status).expect("the pod was removed without its consent");
        let is_waiting = pod.state == "unreachable" && !pod.waiting_for.is_empty();
        (!is_waiting).then(|| format!("it is {}", pod.state))
    };
    setup.cluster.wait_until(0, awaits_return).await;

    setup.api.scale(WITH_POD);
    // It may be removed before it has started, which is reported as an error.
    let pod = setup.cluster.node(setup.pod);
    pod.allow_error("joins as a new member");
    setup.cluster.spawn(setup.pod);
    setup.await_exit().await;
    setup.await_removal().await;
    assert!(!setup.old_data_dir().exists());
    setup.starts_as_new_member().await;
    let through_pod = setup.cluster.node(setup.pod).client_for(&tenant);
    assert_eq!(through_pod.invoke("answer", "").await.output(), b"42");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scaled_down_pod_that_is_removed_while_down_returns_as_a_new_member() {
    let Some(mut setup) = Setup::start("1h").await else {
        return;
    };
    setup.scale_down().await;
    setup.cluster.kill(setup.pod);
    setup.remove().await;

    setup.api.scale(WITH_POD);
    let failure = setup.cluster.try_start_node(setup.pod).await.unwrap_err();
    assert!(failure.stderr.contains("as a new member"), "{failure:?}");
    setup.starts_as_new_member().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_that_an_operator_removes_after_a_reverted_scale_down_does_not_rejoin() {
    let Some(mut setup) = Setup::start("1h").await else {
        return;
    };
    setup.scale_down().await;
    setup.cluster.kill(setup.pod);
    setup.api.scale(WITH_POD);
    setup.cluster.start_node(setup.pod).await;
    assert!(!setup.is_marked());

    setup.cluster.kill(setup.pod);
    setup.remove().await;
    let failure = setup.cluster.try_start_node(setup.pod).await.unwrap_err();
    assert!(failure.stderr.contains("it was removed"), "{failure:?}");
    assert!(!setup.data_dir().join("left").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_stops_without_leaving_if_the_scale_down_is_reverted_in_time() {
    let Some(mut setup) = Setup::start("0s").await else {
        return;
    };
    // Without a quorum, the request to leave is not accepted.
    setup.cluster.kill(0);
    setup.cluster.kill(1);
    let is_alone = |status: &ClusterStatus| {
        let mut others = status.nodes.iter().filter(|node| node.name != POD);
        let linked = others.find(|node| node.state != "unreachable")?;
        Some(format!("{} is linked", linked.name))
    };
    setup.cluster.wait_until(setup.pod, is_alone).await;
    setup.scale_down().await;
    setup.await_log("will leave the cluster later").await;
    setup.api.scale(WITH_POD);
    assert!(setup.await_exit().await);

    for i in 0..3 {
        setup.cluster.spawn(i);
    }
    for i in 0..3 {
        setup.cluster.await_ready(i).await;
    }
    let status = setup.cluster.status(setup.pod).await;
    let pod = pod_in(&status).unwrap();
    assert_eq!(pod.id, setup.first_id);
    assert_eq!(pod.state, "active");
    assert!(!setup.is_marked());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_that_is_scaled_down_while_it_starts_hands_over() {
    let Some(mut setup) = Setup::start("0s").await else {
        return;
    };
    setup.cluster.stop(setup.pod).await;
    assert!(!setup.is_marked(), "an ordinary stop is no scale-down");
    setup.cluster.spawn(setup.pod);
    // A node handles signals before it takes the lock. A pod then waits some seconds for the kubelet's first probe.
    let pid = setup.cluster.node(setup.pod).pid().to_string();
    let lock = setup.data_dir().join("LOCK");
    until("the pod has its lock", async || {
        std::fs::read_to_string(&lock).unwrap().trim() == pid
    })
    .await;
    setup.scale_down().await;
    assert!(setup.await_exit().await);
    setup.await_removal().await;
    setup.starts_as_new_member().await;
}
