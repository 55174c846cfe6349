//! The parts of `orama dev` that a production node lacks: generated secrets, a namespace with a key, and an
//! environment for the CLI.

use std::io::Write;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use orama_actors::Platform;
use orama_actors::secrets::MasterKeys;
use orama_cli::child_node::NodeAccess;
use orama_cli::development::{self, RegisteredNode};
use orama_cluster::DataDir;
use orama_proto::audit::SYSTEM;
use orama_proto::invocation::Principal;
use orama_proto::node_settings::Settings;
use orama_proto::{KeyLimits, Namespace, RequestId};
use zeroize::Zeroizing;

use super::stored_secret;
use super::watch::{Watch, Watched, print_line};
use crate::config::{Config, Secret};
use crate::gateway::{Gateway, Reload, SignIn};

/// The namespace for development.
pub(super) const NAMESPACE: &str = "default";
/// The file in the data directory that stores the generated admin token.
const ADMIN_TOKEN_FILE: &str = "dev-admin-token";

/// How long a node of a local cluster tries to get its API key, and the pause between its attempts.
const KEY_TIMEOUT: Duration = Duration::from_secs(60);
const KEY_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Keeps the data directory apart from the CLI's files, and gives namespaces a host name.
pub(super) fn adjust_settings(settings: &mut Settings) {
    settings.data_dir = development::data_dir(&settings.data_dir);
    // Browsers resolve all subdomains of `localhost` to this machine.
    settings
        .base_domain
        .get_or_insert_with(|| "localhost".to_owned());
}

/// Fills in the secrets that are not configured. They are generated on the first run and reused afterwards.
pub(super) fn fill_secrets(config: &mut Config, dir: &Path) -> anyhow::Result<()> {
    // Makes git ignore the directory. It may be inside a project, where `git add` would include the keys.
    let gitignore = dir.join(".gitignore");
    if !gitignore.exists() {
        std::fs::write(&gitignore, "*\n").with_context(|| gitignore.display().to_string())?;
    }
    if config.master_key.is_none() {
        let file = dir.join("dev-master-key");
        let key = stored_secret::find_or_create(&file, || Ok(MasterKeys::generate()))?;
        config.master_key = Some(key);
    }
    if config.admin_token.is_none() {
        let file = dir.join(ADMIN_TOKEN_FILE);
        config.admin_token = Some(stored_secret::find_or_create(&file, random_token)?);
    }
    Ok(())
}

pub(super) fn random_token() -> anyhow::Result<Zeroizing<String>> {
    let mut bytes = Zeroizing::new([0u8; 32]);
    getrandom::fill(&mut *bytes).context("the system's random number generator failed")?;
    Ok(Zeroizing::new(URL_SAFE_NO_PAD.encode(*bytes)))
}

/// The state of `orama dev`: its greeting, its CLI environment, and the watched directory.
pub(super) struct Development {
    /// The text to print.
    pub(super) greeting: String,
    /// `None` when the CLI's directory cannot be used.
    pub(super) _registration: Option<RegisteredNode>,
    /// The directory that is deployed on each save, once the node is ready.
    watch: Option<Watch>,
    /// The flags and the key with which failures are printed.
    failures: Option<(Vec<String>, Secret)>,
}

impl Development {
    /// The parent process talks to the user.
    pub(super) fn of_child(access: &NodeAccess) -> anyhow::Result<Self> {
        Ok(Self {
            greeting: serde_json::to_string(access)? + "\n",
            _registration: None,
            watch: None,
            failures: None,
        })
    }

    /// Prints failures, and deploys changes.
    pub(super) async fn run(&self) {
        let failures = async {
            if let Some((flags, key)) = &self.failures
                && let Err(error) =
                    development::print_failures(flags.clone(), key.expose().clone()).await
            {
                print_line(&format!("Failed invocations cannot be shown: {error}"));
            }
        };
        let deploys = async {
            if let Some(watch) = &self.watch {
                watch.deploy_changes().await;
            }
        };
        tokio::join!(failures, deploys);
    }
}

/// Creates the namespace and its key if necessary, and enables the console's sign-in links.
pub(super) async fn grant_access(
    platform: &Platform,
    dir: &DataDir,
    gateway: &Gateway,
    sign_in: &SignIn,
    config: &Config,
    admin_token: &Secret,
) -> anyhow::Result<NodeAccess> {
    let namespace = Namespace::parse(NAMESPACE)?;
    let started = Instant::now();
    let key = loop {
        match api_key(platform, dir, &namespace).await {
            // The nodes of a new cluster race to create the namespace.
            Err(_) if config.is_child && started.elapsed() < KEY_TIMEOUT => {
                tokio::time::sleep(KEY_RETRY_DELAY).await
            }
            result => break result?,
        }
    };
    let scheme = gateway.scheme;
    let console_link = gateway.console.map(|console| {
        let origin = format!("{scheme}://{}", reachable(console));
        sign_in.enable(origin, key.expose(), first_token(admin_token));
        sign_in.new_link()
    });
    let domain = config
        .settings
        .base_domain
        .as_deref()
        .unwrap_or("localhost");
    Ok(NodeAccess {
        url: format!("{scheme}://{}", reachable(gateway.addr)),
        site_url: format!(
            "{scheme}://ns-{NAMESPACE}.{domain}:{}/",
            gateway.addr.port()
        ),
        localhost_url: gateway
            .site_port
            .map(|port| format!("{scheme}://localhost:{port}/")),
        console_link: console_link.transpose()?,
        api_key: key.expose().to_string(),
    })
}

fn first_token(tokens: &Secret) -> &str {
    tokens
        .expose()
        .split_whitespace()
        .next()
        .unwrap_or_default()
}

/// Stores the credentials for the CLI, and writes the greeting.
pub(super) async fn introduce(
    node: &NodeAccess,
    fallback_urls: &[String],
    dir: &Path,
    admin_token: &Secret,
    watched: Option<(Watched, Arc<Reload>)>,
) -> anyhow::Result<Development> {
    let url = &node.url;
    let key_text = &node.api_key;
    let key = Secret::new(key_text.clone().into());
    let admin_token = first_token(admin_token);
    let registration =
        development::register(url, fallback_urls, NAMESPACE, key_text, admin_token).await;
    let data = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let mut text = Vec::new();
    writeln!(text, "\nOrama is running.\n")?;
    writeln!(text, "  URL        {url}")?;
    if let Some(link) = &node.console_link {
        writeln!(text, "  Console    {link}")?;
        writeln!(
            text,
            "             (signs in once; `orama console` prints a new link)"
        )?;
    }
    writeln!(text, "  Namespace  {NAMESPACE}")?;
    writeln!(text, "  Site       {}", node.site_url)?;
    if let Some(url) = &node.localhost_url {
        writeln!(text, "             {url}")?;
    }
    writeln!(
        text,
        "             (once you deploy a Worker, or a function with `site: true`)"
    )?;
    writeln!(text, "  API key    {key_text}")?;
    let token_file = data.join(ADMIN_TOKEN_FILE);
    let token_source = match stored_secret::find(&token_file) {
        Ok(Some(stored)) if stored.expose().as_str() == admin_token => {
            format!("in {}", token_file.display())
        }
        _ => "the value of ORAMA_ADMIN_TOKEN".to_owned(),
    };
    writeln!(text, "  Admin      the admin token is {token_source}")?;
    writeln!(text, "  Data       {}", data.display())?;
    writeln!(
        text,
        "  Functions  can also reach this machine with http_fetch\n"
    )?;
    let mut orama = "orama".to_owned();
    match &registration {
        Ok(RegisteredNode {
            active: None,
            environment,
            ..
        }) => writeln!(
            text,
            "The CLI uses this node as environment `{environment}`. Try:\n"
        )?,
        Ok(RegisteredNode {
            active: Some((name, url)),
            environment,
            ..
        }) => {
            orama = format!("orama --env {environment}");
            writeln!(
                text,
                "The CLI keeps using environment `{name}` ({url}). This node is\n\
                 `{environment}`; `orama env use {environment}` makes it the active one. Try:\n"
            )?;
        }
        Err(error) => writeln!(
            text,
            "The CLI could not be configured ({error:#}); set the URL and the API key:\n\n  export ORAMA_API_URL={url} ORAMA_TOKEN={key_text}\n"
        )?,
    }
    if watched.is_some() {
        writeln!(text, "  {orama} logs --follow\n")?;
    } else if Path::new(orama_proto::manifest::FILE_NAME).exists() {
        writeln!(text, "  {orama} deploy\n")?;
    } else {
        writeln!(text, "  {orama} function init hello --language js")?;
        writeln!(text, "  {orama} function deploy hello")?;
        writeln!(
            text,
            "  {orama} function invoke hello --data '{{\"name\":\"you\"}}'\n"
        )?;
    }
    // Selects the node by environment name, so that the settings of that stage apply.
    let gateway = match &registration {
        Ok(node) => ["--env".into(), node.environment.clone()],
        Err(_) => ["--api-url".into(), url.clone()],
    };
    let mut log_flags = gateway.to_vec();
    log_flags.extend(watched.is_none().then(|| "--oneline".to_owned()));
    let watch = watched.map(|(watched, reload)| Watch {
        watched,
        gateway,
        api_key: key.expose().clone(),
        reload,
    });
    Ok(Development {
        watch,
        failures: Some((log_flags, key)),
        greeting: String::from_utf8(text)?,
        _registration: registration.ok(),
    })
}

/// The key of an earlier run if it is still valid, else a new one.
async fn api_key(
    platform: &Platform,
    dir: &DataDir,
    namespace: &Namespace,
) -> anyhow::Result<Secret> {
    let file = dir.path().join("dev-api-key");
    if let Some(stored) = stored_secret::find(&file)?
        && let Ok(Principal::ApiKey {
            namespace: owner, ..
        }) = platform.auth().authenticate(stored.expose())
        && owner == *namespace
    {
        return Ok(stored);
    }
    let request_id = RequestId::random();
    let admin = platform.admin();
    let auth = platform.auth();
    let key = match platform.meta().namespace(namespace) {
        None => admin.create_namespace(&request_id, namespace).await?,
        Some(_) => {
            let created = auth.create_key(
                &request_id,
                namespace,
                "orama dev",
                KeyLimits::NONE,
                SYSTEM,
                None,
            );
            created.await?.1
        }
    };
    let key = Secret::new(key);
    stored_secret::store(&file, &key)?;
    Ok(key)
}

/// An address by which a client on this machine reaches the node.
fn reachable(mut addr: SocketAddr) -> SocketAddr {
    match addr.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => addr.set_ip([127, 0, 0, 1].into()),
        IpAddr::V6(ip) if ip.is_unspecified() => {
            addr.set_ip(std::net::Ipv6Addr::LOCALHOST.into());
        }
        _ => {}
    }
    addr
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_addresses_become_loopback() {
        let resolve = |text: &str| reachable(text.parse().unwrap()).to_string();
        assert_eq!(resolve("0.0.0.0:1"), "127.0.0.1:1");
        assert_eq!(resolve("[::]:1"), "[::1]:1");
        assert_eq!(resolve("10.0.0.1:1"), "10.0.0.1:1");
    }

    #[test]
    fn tokens_are_long_and_differ() {
        let a = random_token().unwrap();
        let b = random_token().unwrap();
        assert!(a.len() >= 43 && *a != *b);
        assert!(crate::config::check_admin_tokens(&Secret::new(a)).is_ok());
    }
}
