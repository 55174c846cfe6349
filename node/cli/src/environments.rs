//! Environments (a gateway URL and a namespace under a name), stored in `environments.json`.

pub use orama_proto::environment::{LOCAL, is_local};
use reqwest::Url;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::error::{CliError, Result};
use super::files::Home;

const FILE: &str = "environments.json";
/// The URL of `local`, unless `orama dev` has changed it.
const LOCAL_URL: &str = "http://localhost:6001";

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Environment {
    pub name: String,
    pub gateway_url: String,
    /// Other gateways of the same cluster. They get the credentials of `gateway_url`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fallback_urls: Vec<String>,
    /// Set by the first login, and changed only by `orama env add`. Releases before 0.2.19 did not store it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    #[serde(default)]
    pub description: String,
    /// Whether it is the active environment, which commands use.
    #[serde(default)]
    pub is_active: bool,
    /// Fields that other programs keep here.
    #[serde(flatten)]
    other: Map<String, Value>,
}

/// The contents of the file.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Environments {
    /// In the order in which they were added.
    #[serde(default)]
    environments: Vec<Environment>,
    #[serde(default)]
    active_environment: String,
    #[serde(flatten)]
    other: Map<String, Value>,
}

impl Environments {
    /// Reads the file. There is always a `local`, and always an active environment.
    pub fn load(home: &Home) -> Result<Self> {
        let mut all: Self = home.read(FILE)?;
        all.normalize();
        Ok(all)
    }

    /// Changes the file while holding its lock.
    ///
    /// # Errors
    /// The error of `change`, or when the file cannot be written.
    pub fn update<T>(home: &Home, change: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let lock = home.lock()?;
        let mut all = Self::load(home)?;
        let result = change(&mut all)?;
        all.normalize();
        home.write(&lock, FILE, &all)?;
        Ok(result)
    }

    fn normalize(&mut self) {
        if self.find(LOCAL).is_none() {
            self.environments
                .insert(0, entry(LOCAL, LOCAL_URL, "a node on this machine"));
        }
        if self.find(&self.active_environment).is_none() {
            self.active_environment = LOCAL.to_owned();
        }
        for environment in &mut self.environments {
            environment.is_active = environment.name == self.active_environment;
        }
    }

    pub fn all(&self) -> &[Environment] {
        &self.environments
    }

    pub fn find(&self, name: &str) -> Option<&Environment> {
        self.environments.iter().find(|e| e.name == name)
    }

    /// The environment that commands use.
    pub fn active(&self) -> Option<&Environment> {
        self.find(&self.active_environment)
    }

    /// Adds an environment, or changes its URL. Returns whether it is new.
    ///
    /// # Errors
    /// When the name or the URL is not valid.
    pub fn add(&mut self, name: &str, url: &str, description: &str) -> Result<bool> {
        check_name(name)?;
        let url = normalized_url(&base_url(url)?);
        let Some(existing) = self.environments.iter_mut().find(|e| e.name == name) else {
            self.environments.push(entry(name, &url, description));
            return Ok(true);
        };
        existing.gateway_url = url;
        existing.fallback_urls.clear();
        if !description.is_empty() {
            existing.description = description.to_owned();
        }
        Ok(false)
    }

    pub fn set_fallback_urls(&mut self, name: &str, urls: &[String]) -> Result<()> {
        let urls = urls.iter().map(|url| Ok(normalized_url(&base_url(url)?)));
        if let Some(environment) = self.environments.iter_mut().find(|e| e.name == name) {
            environment.fallback_urls = urls.collect::<Result<_>>()?;
        }
        Ok(())
    }

    pub fn set_namespace(&mut self, name: &str, namespace: &str) {
        if let Some(environment) = self.environments.iter_mut().find(|e| e.name == name) {
            environment.namespace = Some(namespace.to_owned());
        }
    }

    /// The namespaces that the environments of a gateway use.
    pub fn namespaces_at(&self, url: &str) -> Vec<&str> {
        let urls = spellings(url);
        let at_gateway = self.all().iter().filter(|e| urls.contains(&e.gateway_url));
        at_gateway.filter_map(|e| e.namespace.as_deref()).collect()
    }

    /// Whether another environment of the gateway has no namespace yet, so that any login may be its own.
    pub fn has_unbound_sibling(&self, name: &str, url: &str) -> bool {
        let urls = spellings(url);
        let mut siblings = self.all().iter().filter(|e| urls.contains(&e.gateway_url));
        siblings.any(|e| e.name != name && !is_local(&e.name) && e.namespace.is_none())
    }

    pub fn activate(&mut self, name: &str) -> Result<()> {
        self.require(name)?;
        self.active_environment = name.to_owned();
        Ok(())
    }

    /// Removes an environment. `local` gets its default URL back.
    pub fn remove(&mut self, name: &str) -> Result<()> {
        self.require(name)?;
        self.environments.retain(|e| e.name != name);
        Ok(())
    }

    /// Finds an environment. The error for an unknown name lists the known ones.
    pub fn require(&self, name: &str) -> Result<&Environment> {
        self.find(name).ok_or_else(|| {
            let names: Vec<&str> = self.all().iter().map(|e| e.name.as_str()).collect();
            let names = names.join(", ");
            CliError::NotFound(format!(
                "there is no environment {name:?}; there are: {names}"
            ))
        })
    }
}

fn entry(name: &str, url: &str, description: &str) -> Environment {
    Environment {
        name: name.to_owned(),
        gateway_url: url.to_owned(),
        fallback_urls: Vec::new(),
        namespace: None,
        description: description.to_owned(),
        is_active: false,
        other: Map::new(),
    }
}

fn check_name(name: &str) -> Result<()> {
    let is_valid = (1..=64).contains(&name.len())
        && name
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.'));
    if is_valid {
        return Ok(());
    }
    Err(CliError::Usage(format!(
        "environment name {name:?} is not valid: it must be 1 to 64 letters, digits, '-', '_' or '.'"
    )))
}

/// Reads the URL of a gateway: http or https, a host, optionally a port and a path before `/v1`. Anything that could
/// send a credential elsewhere is rejected. Without a scheme it is http on this machine, and https elsewhere.
///
/// # Errors
/// [`CliError::Usage`] naming what is wrong.
pub fn base_url(text: &str) -> Result<Url> {
    let invalid =
        |reason: &str| CliError::Usage(format!("{text:?} is not the URL of a gateway: {reason}"));
    let input = text.trim();
    let host = input.split(['/', ':']).next().unwrap_or_default();
    let url = match (input.contains("://"), host) {
        (true, _) | (_, "") => Url::parse(input),
        (false, "localhost" | "127.0.0.1") => Url::parse(&format!("http://{input}")),
        (false, _) => Url::parse(&format!("https://{input}")),
    };
    let url = url.map_err(|e| invalid(&e.to_string()))?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(invalid("it must start with http:// or https://"));
    }
    if !url.username().is_empty() || url.password().is_some() {
        // Leave the URL out of the error, because it may contain a password.
        return Err(CliError::Usage(
            "a gateway's URL must not carry a user or password".into(),
        ));
    }
    if url.query().is_some() || url.fragment().is_some() {
        return Err(invalid("it must not have a query or fragment"));
    }
    Ok(url)
}

/// Normalises the URL of a gateway, under which its credentials are stored: scheme and host in lower case, no
/// default port, no slash at the end.
pub fn normalized_url(url: &Url) -> String {
    url.as_str().trim_end_matches('/').to_owned()
}

/// A normalised URL, followed by its alias if it has one: `localhost` and `127.0.0.1` are the same host.
pub fn spellings(url: &str) -> Vec<String> {
    const NAME: &str = "http://localhost:";
    const ADDRESS: &str = "http://127.0.0.1:";
    let mut urls = vec![url.to_owned()];
    for (prefix, alias) in [(NAME, ADDRESS), (ADDRESS, NAME)] {
        urls.extend(
            url.strip_prefix(prefix)
                .map(|port| format!("{alias}{port}")),
        );
    }
    urls
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_and_active_environments_always_exist() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::at(dir.path());
        let all = Environments::load(&home).unwrap();
        assert_eq!(all.active().unwrap().gateway_url, LOCAL_URL);
        Environments::update(&home, |all| {
            assert!(all.add("prod", "HTTPS://Example.COM:443/", "")?);
            all.activate("prod")
        })
        .unwrap();
        let all = Environments::load(&home).unwrap();
        assert_eq!(all.active().unwrap().gateway_url, "https://example.com");
        assert_eq!(all.all().iter().filter(|e| e.is_active).count(), 1);
        Environments::update(&home, |all| all.remove("prod")).unwrap();
        assert_eq!(
            Environments::load(&home).unwrap().active().unwrap().name,
            LOCAL
        );
        let e = Environments::update(&home, |all| all.activate("nope")).unwrap_err();
        assert!(e.to_string().contains("local"), "{e}");
    }

    #[test]
    fn update_preserves_unknown_fields() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::at(dir.path());
        std::fs::write(
            dir.path().join(FILE),
            r#"{"environments":[{"name":"devnet","gateway_url":"https://x.test","extra":1}],"active_environment":"devnet","theirs":[2]}"#,
        )
        .unwrap();
        Environments::update(&home, |all| all.add("b", "http://b", "").map(drop)).unwrap();
        let text = std::fs::read_to_string(dir.path().join(FILE)).unwrap();
        assert!(text.contains("\"extra\": 1") && text.contains("\"theirs\""));
        let all = Environments::load(&home).unwrap();
        assert_eq!(all.active().unwrap().name, "devnet");
    }

    #[test]
    fn gateway_urls_are_validated_and_normalized() {
        for bad in [
            "",
            ":6001",
            "ftp://x",
            "http://u:p@x",
            "http://x/?a=b",
            "http://x/#f",
            "http://",
        ] {
            let e = base_url(bad).unwrap_err();
            assert!(!e.to_string().contains("u:p"), "{e}");
        }
        for (input, expected) in [
            ("http://h:80/api/", "http://h/api"),
            ("127.0.0.1:6001", "http://127.0.0.1:6001"),
            ("orama.example.com", "https://orama.example.com"),
        ] {
            assert_eq!(normalized_url(&base_url(input).unwrap()), expected);
        }
    }
}
