//! Stored API keys and admin tokens: `credentials.json`, mode 0600. A credential belongs to the URL for which it was
//! stored and is never sent to another one.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::environments::{base_url, normalized_url, spellings};
use super::error::Result;
use super::files::Home;

const FILE: &str = "credentials.json";
const VERSION: &str = "2.0";

/// Whether a stored key is used when neither a flag nor an environment names a namespace.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Default {
    /// The key becomes the default.
    Yes,
    /// The key is the default only if no other key is stored.
    No,
}

/// The API key of one namespace. It has no Debug, because it is a secret.
#[derive(Clone, Serialize, Deserialize)]
pub struct Credential {
    #[serde(default)]
    api_key: String,
    #[serde(default)]
    pub namespace: String,
    #[serde(flatten)]
    other: Map<String, Value>,
}

impl Credential {
    pub fn api_key(&self) -> &str {
        &self.api_key
    }
}

/// The credentials for one gateway.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Gateway {
    #[serde(default)]
    credentials: Vec<Credential>,
    #[serde(default)]
    default_index: usize,
    #[serde(default)]
    last_used_index: usize,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    admin_token: Option<String>,
    #[serde(flatten)]
    other: Map<String, Value>,
}

/// The contents of the file.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Credentials {
    #[serde(default)]
    version: String,
    #[serde(default)]
    gateways: BTreeMap<String, Gateway>,
    #[serde(flatten)]
    other: Map<String, Value>,
}

impl Credentials {
    pub fn load(home: &Home) -> Result<Self> {
        let mut store: Self = home.read(FILE)?;
        // Normalize the URLs, because other programs may have written the file.
        store.gateways = std::mem::take(&mut store.gateways)
            .into_iter()
            .map(|(url, gateway)| match base_url(&url) {
                Ok(parsed) => (normalized_url(&parsed), gateway),
                Err(_) => (url, gateway),
            })
            .collect();
        VERSION.clone_into(&mut store.version);
        Ok(store)
    }

    /// Changes the file while holding its lock.
    ///
    /// # Errors
    /// When the file cannot be read or written.
    pub fn update<T>(home: &Home, change: impl FnOnce(&mut Self) -> T) -> Result<T> {
        let lock = home.lock()?;
        let mut store = Self::load(home)?;
        let result = change(&mut store);
        home.write(&lock, FILE, &store)?;
        Ok(result)
    }

    /// The namespace's API key for a gateway, or the default key if no namespace is given.
    pub fn key(&self, url: &str, namespace: Option<&str>) -> Option<&Credential> {
        let key_index = |gateway: &'_ Gateway| match namespace {
            Some(name) => gateway.credentials.iter().position(|c| c.namespace == name),
            None if gateway.default_index < gateway.credentials.len() => {
                Some(gateway.default_index)
            }
            None => Some(0),
        };
        self.entries_for(url).find_map(|gateway| {
            let credential = gateway.credentials.get(key_index(gateway)?);
            credential.filter(|c| !c.api_key.is_empty())
        })
    }

    pub fn admin_token(&self, url: &str) -> Option<&str> {
        self.entries_for(url)
            .find_map(|gateway| gateway.admin_token.as_deref())
    }

    /// The namespaces that have a key for a gateway.
    pub fn namespaces(&self, url: &str) -> BTreeSet<&str> {
        let keys = self
            .entries_for(url)
            .flat_map(|gateway| &gateway.credentials);
        let usable = keys.filter(|c| !c.api_key.is_empty());
        usable.map(|c| c.namespace.as_str()).collect()
    }

    /// The stored entries of a gateway, under any spelling of its URL.
    fn entries_for(&self, url: &str) -> impl Iterator<Item = &Gateway> {
        let urls = spellings(url).into_iter();
        urls.filter_map(|url| self.gateways.get(&url))
    }

    /// Stores an API key, and replaces an earlier one of the same namespace.
    pub fn set_key(&mut self, url: &str, namespace: &str, api_key: &str, default: Default) {
        let gateway = self.gateways.entry(url.to_owned()).or_default();
        let keys = &mut gateway.credentials;
        let existing_index = keys.iter().position(|c| c.namespace == namespace);
        let index = existing_index.unwrap_or(keys.len());
        match keys.get_mut(index) {
            Some(credential) => api_key.clone_into(&mut credential.api_key),
            None => keys.push(Credential {
                api_key: api_key.to_owned(),
                namespace: namespace.to_owned(),
                other: Map::new(),
            }),
        }
        if default == Default::Yes {
            gateway.default_index = index;
            gateway.last_used_index = index;
        }
    }

    pub fn set_admin_token(&mut self, url: &str, token: &str) {
        self.gateways.entry(url.to_owned()).or_default().admin_token = Some(token.to_owned());
    }

    /// Removes the gateway's credentials, except the keys of these namespaces. Returns how many.
    pub fn forget_except(&mut self, url: &str, kept: &[&str]) -> usize {
        let Some(gateway) = self.gateways.get_mut(url).filter(|_| !kept.is_empty()) else {
            return self.forget(url, None);
        };
        let mut removed = usize::from(gateway.admin_token.take().is_some());
        for key in gateway.credentials.clone() {
            if !kept.contains(&key.namespace.as_str()) {
                removed += self.forget(url, Some(&key.namespace));
            }
        }
        removed
    }

    /// Removes one namespace's key, or all credentials for the gateway. Returns how many.
    pub fn forget(&mut self, url: &str, namespace: Option<&str>) -> usize {
        let Some(name) = namespace else {
            return self.gateways.remove(url).map_or(0, |gateway| {
                gateway.credentials.len() + usize::from(gateway.admin_token.is_some())
            });
        };
        let Some(gateway) = self.gateways.get_mut(url) else {
            return 0;
        };
        let keys = &mut gateway.credentials;
        let before = keys.len();
        let default = keys.get(gateway.default_index).map(|c| c.namespace.clone());
        keys.retain(|c| c.namespace != name);
        // Look up the default key again, because the removal may have shifted its index.
        gateway.default_index = keys
            .iter()
            .position(|c| Some(&c.namespace) == default.as_ref())
            .unwrap_or(0);
        gateway.last_used_index = gateway.default_index;
        before - keys.len()
    }
}

/// The namespace that a credential claims to belong to: `ak_…:NAMESPACE`, or the claim of a token. This is not
/// verified, and only used to explain mistakes.
pub fn namespace_of(credential: &str) -> Option<String> {
    let parts: Vec<&str> = credential.split('.').collect();
    if let [_, claims, _] = parts.as_slice() {
        let claims = URL_SAFE_NO_PAD.decode(claims).ok()?;
        let claims: Value = serde_json::from_slice(&claims).ok()?;
        return Some(claims.get("namespace")?.as_str()?.to_owned());
    }
    let (key, namespace) = credential.rsplit_once(':')?;
    (key.starts_with("ak_") && !namespace.is_empty()).then(|| namespace.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: &str = "http://a.test";

    #[test]
    fn a_key_is_bound_to_its_url_and_namespace() {
        let mut store = Credentials::default();
        store.set_key(A, "one", "k1", Default::No);
        store.set_key(A, "two", "k2", Default::No);
        let key = |store: &Credentials, url, ns| store.key(url, ns).map(|c| c.api_key.clone());
        assert_eq!(key(&store, A, None).as_deref(), Some("k1"));
        assert_eq!(key(&store, A, Some("two")).as_deref(), Some("k2"));
        assert_eq!(key(&store, A, Some("three")), None);
        for other in [
            "http://b.test",
            "https://a.test",
            "http://a.test:81",
            "http://a.test.evil",
        ] {
            assert_eq!(key(&store, other, None), None, "{other}");
        }
        let localhost = "http://localhost:6001";
        store.set_key(localhost, "one", "k3", Default::No);
        assert_eq!(
            key(&store, "http://127.0.0.1:6001", None).as_deref(),
            Some("k3")
        );
        assert_eq!(key(&store, "http://127.0.0.1:6002", None), None);
        store.set_key(A, "two", "k2b", Default::Yes);
        assert_eq!(key(&store, A, None).as_deref(), Some("k2b"));
        assert_eq!(store.forget(A, Some("one")), 1);
        assert_eq!(key(&store, A, None).as_deref(), Some("k2b"));
        store.set_admin_token(A, "t");
        assert_eq!(store.forget(A, None), 2);
        assert_eq!(store.forget(A, None), 0);
    }

    #[test]
    fn update_preserves_unknown_fields() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::at(dir.path());
        std::fs::write(
            dir.path().join(FILE),
            r#"{"version":"2.0","gateways":{"http://A.test/":{"credentials":[{"api_key":"k","namespace":"n","wallet":"0x1"}],"default_index":7}}}"#,
        )
        .unwrap();
        Credentials::update(&home, |store| {
            assert_eq!(store.key(A, None).unwrap().api_key, "k");
            store.set_key(A, "n", "k2", Default::Yes);
        })
        .unwrap();
        let text = std::fs::read_to_string(dir.path().join(FILE)).unwrap();
        assert!(text.contains("0x1") && text.contains("k2"));
    }

    #[test]
    fn namespace_is_read_from_key_or_token() {
        assert_eq!(namespace_of("ak_abc:team-a").as_deref(), Some("team-a"));
        let claims = URL_SAFE_NO_PAD.encode(r#"{"namespace":"n"}"#);
        assert_eq!(namespace_of(&format!("h.{claims}.s")).as_deref(), Some("n"));
        for other in ["", "abc", "a:b", "a.b.c", "ak_abc:"] {
            assert_eq!(namespace_of(other), None, "{other}");
        }
    }
}
