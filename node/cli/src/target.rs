//! Decides which gateway a command uses, and with which credential. No other module does, so that a credential is never
//! sent to the wrong gateway.
//!
//! URL: `--api-url`, `--env`, ORAMA_API_URL or ORAMA_GATEWAY_URL, the active environment. Credential: ORAMA_TOKEN, else
//! the one that is stored for that URL and namespace. Namespace: `--namespace`, the environment's, the last login's.

use std::collections::BTreeSet;

use reqwest::Url;
use zeroize::Zeroizing;

use super::args::GlobalArgs;
use super::client::Client;
use super::credentials::{Credentials, namespace_of};
use super::environments::{Environments, LOCAL, base_url, is_local, normalized_url};
use super::error::{CliError, Result};
use super::files::Home;

/// A credential, which is zeroized when dropped.
pub type Token = Zeroizing<String>;

/// The environment variables that matter here.
#[derive(Default)]
pub struct Variables {
    pub api_url: Option<String>,
    pub gateway_url: Option<String>,
    /// ORAMA_TOKEN or the contents of ORAMA_TOKEN_FILE.
    pub token: Option<Token>,
    /// ORAMA_ADMIN_TOKEN or the contents of ORAMA_ADMIN_TOKEN_FILE.
    pub admin_token: Option<Token>,
    /// ORAMA_BACKUP_KEY or the content of ORAMA_BACKUP_KEY_FILE.
    pub backup_key: Option<Token>,
}

impl Variables {
    /// Whether the credential of this name is set, directly or as a file.
    pub fn has_credential(&self, name: &str) -> bool {
        match name {
            "ORAMA_ADMIN_TOKEN" => self.admin_token.is_some(),
            _ => self.token.is_some(),
        }
    }

    /// # Errors
    /// When a `…_FILE` cannot be read.
    pub fn from_env() -> Result<Self> {
        Ok(Self {
            api_url: variable("ORAMA_API_URL"),
            gateway_url: variable("ORAMA_GATEWAY_URL"),
            token: secret("ORAMA_TOKEN", "ORAMA_TOKEN_FILE")?,
            // During a rotation the variable holds several tokens. Use the first.
            admin_token: secret("ORAMA_ADMIN_TOKEN", "ORAMA_ADMIN_TOKEN_FILE")?
                .and_then(|all| Some(Zeroizing::new(all.split_whitespace().next()?.to_owned()))),
            backup_key: secret("ORAMA_BACKUP_KEY", "ORAMA_BACKUP_KEY_FILE")?,
        })
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|v| !v.trim().is_empty())
}

fn secret(name: &str, file: &str) -> Result<Option<Token>> {
    if let Some(value) = variable(name) {
        return Ok(Some(Zeroizing::new(value.trim().to_owned())));
    }
    let Some(path) = variable(file) else {
        return Ok(None);
    };
    let bytes = std::fs::read(&path).map_err(CliError::file("cannot read", &path))?;
    let bytes = Zeroizing::new(bytes);
    let text = crate::text::decode(&bytes)
        .map_err(|e| CliError::Failed(format!("cannot read {path}: {e}")))?;
    let text = Zeroizing::new(text.into_owned());
    Ok(Some(Zeroizing::new(text.trim().to_owned())))
}

/// A gateway with the credentials for it.
pub struct Target {
    pub url: Url,
    pub fallback_urls: Vec<Url>,
    /// Where the URL comes from, for messages.
    pub source: String,
    /// The name of the environment, if the URL comes from one.
    pub environment: Option<String>,
    namespace: Option<String>,
    token: Option<Token>,
    admin_token: Option<Token>,
    /// The namespace of the credential or of the environment.
    stored_namespace: Option<String>,
    /// Why no stored key was chosen. Commands that need only the admin token still work.
    ambiguity: Option<String>,
    /// Whether the user may have another namespace in mind.
    is_mistakable: bool,
}

impl Target {
    /// Whether this is the environment of `orama dev`, or a URL of this machine.
    pub fn is_development(&self) -> bool {
        let is_loopback = matches!(
            self.url.host_str(),
            Some("localhost" | "127.0.0.1" | "[::1]")
        );
        self.environment.as_deref().map_or(is_loopback, is_local)
    }

    /// # Errors
    /// Two URLs that disagree, an unknown environment, unreadable files.
    pub fn resolve(home: &Home, vars: &Variables, global: &GlobalArgs) -> Result<Self> {
        let environments = Environments::load(home)?;
        let (url, source, environment) = choose_url(&environments, vars, global)?;
        let key = normalized_url(&url);
        let stored = Credentials::load(home)?;
        let namespace = global.namespace.clone();
        let entry = environment
            .as_deref()
            .and_then(|name| environments.find(name));
        let remembered = entry.and_then(|entry| entry.namespace.as_deref());
        let wanted = namespace.as_deref().or(remembered);
        let logins = stored.namespaces(&key);
        let mut ambiguity = None;
        let (token, stored_namespace) = if let Some(token) = &vars.token {
            let claimed = namespace_of(token);
            if let Some(claimed) = &claimed {
                check_token(global, remembered, claimed)?;
            }
            (Some(token.clone()), claimed)
        } else if let (Some(entry), None) = (entry, wanted)
            && is_ambiguous(&logins, &environments, &entry.name, &key)
        {
            let name = &entry.name;
            let logins = Vec::from_iter(logins.iter().copied()).join(", ");
            ambiguity = Some(format!(
                "environment {name:?} has no namespace yet, and {key} has logins for: {logins}; choose one with \
                 `orama env add {name} {key} --namespace NAME`, or run `orama auth login --env {name}`"
            ));
            (None, None)
        } else {
            let credential = stored.key(&key, wanted);
            let token = credential.map(|c| Token::new(c.api_key().to_owned()));
            let owner = wanted.or(credential.map(|c| c.namespace.as_str()));
            (token, owner.map(str::to_owned))
        };
        let used = stored_namespace.as_deref();
        let mut known = logins.iter().copied().chain(remembered);
        let is_mistakable = known.any(|other| Some(other) != used)
            || environment.as_deref().is_some_and(|name| name != LOCAL);
        let stored_admin_token = || Some(Token::new(stored.admin_token(&key)?.to_owned()));
        let fallback_urls = entry.into_iter().flat_map(|entry| &entry.fallback_urls);
        Ok(Self {
            fallback_urls: fallback_urls
                .map(|url| base_url(url))
                .collect::<Result<_>>()?,
            source,
            environment,
            stored_namespace,
            admin_token: vars.admin_token.clone().or_else(stored_admin_token),
            namespace,
            token,
            url,
            ambiguity,
            is_mistakable,
        })
    }

    pub fn client(&self, token: Option<Token>) -> Result<Client> {
        Client::with_fallbacks(self.url.clone(), &self.fallback_urls, token)
    }

    /// Fails if the environment has no namespace, and using a stored key would be a guess.
    pub fn check_namespace_is_chosen(&self) -> Result<()> {
        match &self.ambiguity {
            Some(problem) => Err(CliError::Usage(problem.clone())),
            None => Ok(()),
        }
    }

    /// The line that precedes a change of data. There is none if the CLI knows of no other target.
    pub fn announcement(&self) -> Option<String> {
        let namespace = self.namespace().ok().filter(|_| self.is_mistakable)?;
        let mut line = format!("Namespace {namespace:?} at {}", self.key());
        if let Some(environment) = &self.environment {
            line += &format!(" (environment {environment})");
        }
        Some(line)
    }

    /// The normalised URL under which credentials are stored.
    pub fn key(&self) -> String {
        normalized_url(&self.url)
    }

    /// The namespace, if known, and the gateway, for confirmation prompts.
    pub fn location(&self) -> String {
        match self.namespace() {
            Ok(namespace) => format!("{namespace} at {}", self.key()),
            Err(_) => self.key(),
        }
    }

    /// The namespace given with `--namespace`.
    pub fn named_namespace(&self) -> Option<&str> {
        self.namespace.as_deref()
    }

    /// The namespace of the command: the given one, or that of the credential.
    ///
    /// # Errors
    /// When neither the flag nor the credential names a namespace.
    pub fn namespace(&self) -> Result<&str> {
        self.check_namespace_is_chosen()?;
        self.namespace
            .as_deref()
            .or(self.stored_namespace.as_deref())
            .ok_or_else(|| CliError::Usage("a namespace is required; add --namespace NAME".into()))
    }

    /// A credential, if there is one. Public functions can be called without.
    pub fn credential(&self) -> Option<Token> {
        self.token.clone()
    }

    /// The credential of a namespace, or an error.
    pub fn require_credential(&self) -> Result<Token> {
        self.check_namespace_is_chosen()?;
        self.token.clone().ok_or_else(|| {
            let url = self.key();
            CliError::NoCredential(match self.namespace().ok() {
                Some(name) => format!("no credential for namespace {name:?} is stored for {url}"),
                None => format!("no credential is stored for {url}"),
            })
        })
    }

    /// The admin token, or an error.
    pub fn require_admin(&self) -> Result<Token> {
        self.admin_token
            .clone()
            .ok_or_else(|| CliError::Operator(self.key()))
    }
}

/// Whether an environment without a namespace would have to guess: there are several logins, or the only one may
/// belong to another environment.
fn is_ambiguous(logins: &BTreeSet<&str>, all: &Environments, name: &str, url: &str) -> bool {
    let is_taken =
        |login: &&str| all.namespaces_at(url).contains(login) || all.has_unbound_sibling(name, url);
    logins.len() > 1 || logins.iter().any(is_taken)
}

/// Fails if a flag asks for another namespace than the one of ORAMA_TOKEN.
fn check_token(global: &GlobalArgs, remembered: Option<&str>, claimed: &str) -> Result<()> {
    let (subject, wanted) = match (&global.namespace, &global.environment, remembered) {
        (Some(wanted), _, _) => ("--namespace".to_owned(), wanted.as_str()),
        (None, Some(name), Some(wanted)) => (format!("the namespace of --env {name}"), wanted),
        _ => return Ok(()),
    };
    if wanted == claimed {
        return Ok(());
    }
    Err(CliError::Usage(format!(
        "{subject} is {wanted:?} and ORAMA_TOKEN belongs to {claimed:?}"
    )))
}

fn choose_url(
    environments: &Environments,
    vars: &Variables,
    global: &GlobalArgs,
) -> Result<(Url, String, Option<String>)> {
    if let Some(url) = &global.api_url {
        return Ok((base_url(url)?, "--api-url".into(), None));
    }
    if let Some(name) = &global.environment {
        let url = base_url(&environments.require(name)?.gateway_url)?;
        return Ok((url, "--env".into(), Some(name.clone())));
    }
    match (&vars.api_url, &vars.gateway_url) {
        (Some(a), Some(b)) => {
            let a = base_url(a)?;
            let b = base_url(b)?;
            if normalized_url(&a) != normalized_url(&b) {
                return Err(CliError::Usage(format!(
                    "ORAMA_API_URL ({}) and ORAMA_GATEWAY_URL ({}) disagree; set one of them",
                    normalized_url(&a),
                    normalized_url(&b)
                )));
            }
            Ok((a, "ORAMA_API_URL".into(), None))
        }
        (Some(url), None) => Ok((base_url(url)?, "ORAMA_API_URL".into(), None)),
        (None, Some(url)) => Ok((base_url(url)?, "ORAMA_GATEWAY_URL".into(), None)),
        (None, None) => {
            let active = environments
                .active()
                .ok_or_else(|| CliError::Failed("there is no active environment".into()))?;
            let url = base_url(&active.gateway_url)?;
            Ok((url, "active environment".into(), Some(active.name.clone())))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::credentials::Default as DefaultKey;
    use super::*;

    fn home() -> (tempfile::TempDir, Home) {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::at(dir.path());
        Environments::update(&home, |all| {
            all.add("prod", "https://prod.test", "").map(drop)
        })
        .unwrap();
        Credentials::update(&home, |all| {
            all.set_key("https://prod.test", "team", "prodkey", DefaultKey::Yes);
            all.set_key(
                "http://localhost:6001",
                "default",
                "localkey",
                DefaultKey::Yes,
            );
        })
        .unwrap();
        (dir, home)
    }

    #[test]
    fn stored_key_is_used_only_for_its_url() {
        let (_dir, home) = home();
        let vars = Variables::default();
        let credential_for = |global: &GlobalArgs| {
            let target = Target::resolve(&home, &vars, global).unwrap();
            target.credential().map(|t| t.to_string())
        };
        assert_eq!(
            credential_for(&GlobalArgs::default()).as_deref(),
            Some("localkey")
        );
        let prod = GlobalArgs {
            environment: Some("prod".into()),
            ..GlobalArgs::default()
        };
        assert_eq!(credential_for(&prod).as_deref(), Some("prodkey"));
        let other = GlobalArgs {
            api_url: Some("https://prod.test.evil".into()),
            ..GlobalArgs::default()
        };
        assert_eq!(credential_for(&other), None);
        let other_namespace = GlobalArgs {
            namespace: Some("else".into()),
            ..prod
        };
        assert_eq!(credential_for(&other_namespace), None);
    }

    #[test]
    fn conflicting_url_variables_are_rejected() {
        let (_dir, home) = home();
        let vars = |a: &str, b: &str| Variables {
            api_url: Some(a.into()),
            gateway_url: Some(b.into()),
            ..Variables::default()
        };
        let global = GlobalArgs::default();
        let same = vars("http://x.test/", "http://X.test:80");
        assert!(Target::resolve(&home, &same, &global).is_ok());
        let conflicting = vars("http://x.test", "http://y.test");
        let e = Target::resolve(&home, &conflicting, &global).err().unwrap();
        assert!(matches!(e, CliError::Usage(_)), "{e}");
        // A flag overrides both variables.
        let flag = GlobalArgs {
            environment: Some("prod".into()),
            ..global
        };
        assert!(Target::resolve(&home, &conflicting, &flag).is_ok());
    }

    #[test]
    fn token_of_another_namespace_is_rejected() {
        let (_dir, home) = home();
        let vars = Variables {
            token: Some(Zeroizing::new("ak_x:team".into())),
            ..Variables::default()
        };
        let global = |name: &str| GlobalArgs {
            namespace: Some(name.into()),
            ..GlobalArgs::default()
        };
        assert!(Target::resolve(&home, &vars, &global("team")).is_ok());
        assert!(Target::resolve(&home, &vars, &global("other")).is_err());
    }
}
