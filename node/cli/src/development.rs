//! The CLI's part of `orama dev`: registers the node, keeps its data directory apart from the CLI's `.orama`, and
//! prints failed invocations.

use std::path::{Path, PathBuf, absolute};
use std::time::Duration;

use clap::Parser;
use orama_proto::{Timestamp, boxed_future};

use super::args::Cli;
use super::client::Client;
use super::credentials::{Credentials, Default as DefaultKey};
use super::environments::{Environments, LOCAL, base_url, normalized_url};
use super::error::Result;
use super::files::Home;
pub use super::function::has_only_go_builds;
pub use super::function::wrangler::is_project as is_wrangler_project;
pub use super::function::wrangler::source_build::{
    WatchedPaths, is_test_file, stale_output, watched_paths,
};
use super::output::Output;
use super::target::{Token, Variables};
use super::{App, dispatch};

/// The timeout for checking whether the registered `local` node is running.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// As much as a main thread has, on which commands otherwise run.
const CLI_STACK_BYTES: usize = 8 << 20;

/// The data directory of a development node: `requested`, unless the CLI stores its credentials there.
pub fn data_dir(requested: &Path) -> PathBuf {
    data_dir_beside(Home::from_env().ok().as_ref(), requested)
}

fn data_dir_beside(home: Option<&Home>, requested: &Path) -> PathBuf {
    let is_home = home.is_some_and(|home| normalize(home.path()) == normalize(requested))
        || ["environments.json", "credentials.json"]
            .iter()
            .any(|file| requested.join(file).exists());
    // Use a subdirectory, unless an earlier release already put node data (a `FORMAT` file) in the CLI's home.
    if is_home && !requested.join("FORMAT").exists() {
        return requested.join("dev");
    }
    requested.to_owned()
}

/// Normalises a path that may not exist yet.
fn normalize(path: &Path) -> Option<PathBuf> {
    let path = absolute(path).ok()?;
    match (path.parent()?.canonicalize(), path.file_name()) {
        (Ok(parent), Some(name)) => Some(parent.join(name)),
        _ => Some(path),
    }
}

/// Prints invocations that fail or return 5xx from now on, until it is dropped. `flags` are those of `orama logs`.
pub async fn print_failures(flags: Vec<String>, api_key: Token) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let (mut sender, result) = tokio::sync::oneshot::channel();
    // It has its own thread, because a pipe that nobody reads would block the node.
    std::thread::Builder::new()
        .stack_size(CLI_STACK_BYTES)
        .spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    () = sender.closed() => {}
                    result = follow_failures(&flags, api_key) => drop(sender.send(result)),
                }
            });
        })?;
    result.await?
}

async fn follow_failures(flags: &[String], api_key: Token) -> anyhow::Result<()> {
    let now = Timestamp::now().to_string();
    let logs = [
        "orama",
        "logs",
        "--follow",
        "--status",
        "failed,5xx",
        "--since",
        &now,
    ];
    let cli = Cli::try_parse_from(logs.into_iter().chain(flags.iter().map(String::as_str)))?;
    let mut app = App {
        home: Home::from_env()?,
        vars: Variables {
            token: Some(api_key),
            ..Variables::default()
        },
        global: cli.global,
        out: Output::standard(false),
    };
    Ok(Box::pin(dispatch(&mut app, cli.command)).await?)
}

/// The environment of a running development node.
pub struct RegisteredNode {
    home: Home,
    url: String,
    pub environment: String,
    /// Name and URL of the active environment, if it is another one.
    pub active: Option<(String, String)>,
}

/// Registers a node at `url` with the CLI: stores the API key of `namespace` and the admin token, and makes the node
/// the active environment `local`. If another running node is `local`, this node gets a different name.
#[boxed_future(?Send)]
pub async fn register(
    url: &str,
    fallback_urls: &[String],
    namespace: &str,
    api_key: &str,
    admin_token: &str,
) -> anyhow::Result<RegisteredNode> {
    let home = Home::from_env()?;
    let node = register_in(home, url, namespace, api_key, admin_token).await?;
    Environments::update(&node.home, |all| {
        all.set_fallback_urls(&node.environment, fallback_urls)
    })?;
    Ok(node)
}

async fn register_in(
    home: Home,
    url: &str,
    namespace: &str,
    api_key: &str,
    admin_token: &str,
) -> Result<RegisteredNode> {
    let parsed = base_url(url)?;
    let url = normalized_url(&parsed);
    let port = parsed.port_or_known_default().unwrap_or_default();
    let is_local_taken = is_another_node_running(&home, port).await?;
    // Credentials are stored first, so that an active environment always has its key.
    Credentials::update(&home, |all| {
        all.set_key(&url, namespace, api_key, DefaultKey::Yes);
        all.set_admin_token(&url, admin_token);
    })?;
    let environment = if is_local_taken {
        format!("{LOCAL}-{port}")
    } else {
        LOCAL.to_owned()
    };
    let active = Environments::update(&home, |all| {
        all.add(&environment, &url, "a node on this machine")?;
        all.set_namespace(&environment, namespace);
        if !is_local_taken {
            all.activate(&environment)?;
        }
        let active = all.active().filter(|active| active.name != environment);
        Ok(active.map(|active| (active.name.clone(), active.gateway_url.clone())))
    })?;
    Ok(RegisteredNode {
        home,
        url,
        environment,
        active,
    })
}

/// Whether the environment `local` points at a running node on another port that accepts the stored key.
async fn is_another_node_running(home: &Home, port: u16) -> Result<bool> {
    let environments = Environments::load(home)?;
    let local = environments.find(LOCAL);
    let Some(url) = local.and_then(|local| base_url(&local.gateway_url).ok()) else {
        return Ok(false);
    };
    let credentials = Credentials::load(home)?;
    let Some(key) = credentials.key(&normalized_url(&url), None) else {
        return Ok(false);
    };
    if url.port_or_known_default() == Some(port) {
        return Ok(false);
    }
    let others = local.iter().flat_map(|local| &local.fallback_urls);
    let others = Vec::from_iter(others.filter_map(|url| base_url(url).ok()));
    let client = Client::with_fallbacks(url, &others, Some(Token::new(key.api_key().to_owned())))?
        .for_maintenance();
    let request = client.get(&["functions"], &[]);
    Ok(matches!(
        tokio::time::timeout(RESPONSE_TIMEOUT, request).await,
        Ok(Ok(_))
    ))
}

/// Removes the node's `local-PORT` environment, if it has one. If that environment was active, `local` becomes active
/// again.
impl Drop for RegisteredNode {
    fn drop(&mut self) {
        if self.environment == LOCAL {
            return;
        }
        let removed = Environments::update(&self.home, |all| match all.find(&self.environment) {
            Some(found) if found.gateway_url == self.url => all.remove(&self.environment),
            _ => Ok(()),
        });
        if let Err(error) = removed {
            tracing::warn!(%error, environment = self.environment, "cannot remove the environment");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::scripted::ScriptedGateway;
    use super::*;

    #[test]
    fn data_dir_avoids_the_cli_home() {
        let dir = tempfile::tempdir().unwrap();
        let requested = dir.path().join(".orama");
        let chosen = |home: &Path| data_dir_beside(Some(&Home::at(home)), &requested);
        assert_eq!(chosen(&dir.path().join("elsewhere")), requested);
        // This also works before the folder exists, and through a symbolic link.
        assert_eq!(chosen(&requested), requested.join("dev"));
        let link = dir.path().join("link");
        std::os::unix::fs::symlink(dir.path(), &link).unwrap();
        assert_eq!(chosen(&link.join(".orama")), requested.join("dev"));
        std::fs::create_dir(&requested).unwrap();
        std::fs::write(requested.join("credentials.json"), "{}").unwrap();
        assert_eq!(chosen(&dir.path().join("elsewhere")), requested.join("dev"));
        // The data of an earlier release is still used.
        std::fs::write(requested.join("FORMAT"), "3\n").unwrap();
        assert_eq!(chosen(&requested), requested);
    }

    fn active(home: &Home) -> (String, String) {
        let all = Environments::load(home).unwrap();
        let active = all.active().unwrap();
        (active.name.clone(), active.gateway_url.clone())
    }

    async fn registered(home: &Home, url: &str, key: &str) -> RegisteredNode {
        register_in(home.clone(), url, "default", key, "adm")
            .await
            .unwrap()
    }

    #[tokio::test]
    async fn dev_node_registers_as_the_local_environment() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::at(dir.path());
        let url = "http://127.0.0.1:1";
        drop(registered(&home, url, "ak_1:default").await);
        // A second start replaces the key.
        let again = registered(&home, "http://127.0.0.1:1/", "ak_2:default").await;
        assert_eq!((again.environment.as_str(), &again.active), (LOCAL, &None));
        drop(again);
        assert_eq!(active(&home), (LOCAL.to_owned(), url.to_owned()));
        let credentials = Credentials::load(&home).unwrap();
        let key = |url| {
            credentials
                .key(url, None)
                .map(|key| key.api_key().to_owned())
        };
        assert_eq!(key(url).as_deref(), Some("ak_2:default"));
        assert_eq!(credentials.admin_token(url), Some("adm"));
        assert_eq!(key("http://127.0.0.1:2"), None, "bound to its URL");
        // The first node is not running, so the next node takes over the name.
        let next = registered(&home, "http://127.0.0.1:2", "ak_3:default").await;
        assert_eq!(next.environment, LOCAL);
        assert_eq!(active(&home).1, "http://127.0.0.1:2");
    }

    #[tokio::test]
    async fn second_dev_node_gets_its_own_environment() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::at(dir.path());
        let first = ScriptedGateway::start(vec![(200, "{}".into())]).await;
        let one = registered(&home, &first.url, "ak_1:default").await;
        let two = registered(&home, "http://127.0.0.1:2", "ak_2:default").await;
        let local = (LOCAL.to_owned(), first.url.clone());
        assert_eq!(two.environment, "local-2");
        assert_eq!(two.active, Some(local.clone()));
        assert_eq!(active(&home), local);
        Environments::update(&home, |all| all.activate("local-2")).unwrap();
        drop(two);
        assert_eq!(active(&home), local);
        assert!(Environments::load(&home).unwrap().find("local-2").is_none());
        drop(one);
        assert_eq!(active(&home), local);
    }
}
