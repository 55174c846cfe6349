//! Decides who may be served a cached response: what its key consists of, and whether it is stored.
//!
//! The script gives a hash of the cache's name and the URL. It sees neither the platform's credentials nor the part of
//! the URL that names the function, so the rest of the key comes from the invocation. This also covers modules that
//! contain an older JavaScript runtime.

use data_encoding::BASE64_NOPAD;
use orama_proto::function::FunctionVersion;
use orama_proto::invocation::Principal;
use reqwest::Url;
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use serde_json::json;

/// The host in `request.url` of an invocation without an HTTP request.
const NO_HOST: &str = "function";
/// The directives that allow sharing the response to an authenticated request (RFC 9111, section 3.5).
const SHARING_DIRECTIVES: [&str; 3] = ["public", "s-maxage", "must-revalidate"];

/// The first line of a value, which `caches.js` writes. For a read, it has only `host`.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Head {
    /// The host name in the key's URL. The runtime of 0.2.18 does not send it.
    host: Option<String>,
    /// Set if the value is no response, and only lists the headers that select a variant.
    vary: Option<String>,
    headers: ResponseHeaders,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct ResponseHeaders {
    cache_control: Vec<String>,
    vary: Vec<String>,
}

impl Head {
    pub(super) fn parse(value: &[u8]) -> Self {
        let line = value.split(|byte| *byte == b'\n').next();
        serde_json::from_slice(line.unwrap_or_default()).unwrap_or_default()
    }
}

/// Whether a header's comma-separated values include one of `names`, with or without an argument.
fn lists(values: &[String], names: &[&str]) -> bool {
    let items = values.iter().flat_map(|value| value.split(','));
    items
        .filter_map(|item| item.split('=').next())
        .any(|item| names.iter().any(|it| it.eq_ignore_ascii_case(item.trim())))
}

/// The relevant fields of [`orama_proto::http::RequestHead`]. The head of an RPC has none of them.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Request {
    host: String,
    prefix: String,
    headers: RequestHeaders,
}

/// The first two are present only if the function checks them itself, with `own_auth`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct RequestHeaders {
    authorization: Vec<String>,
    #[serde(rename = "X-Api-Key")]
    api_key: Vec<String>,
    cookie: Vec<String>,
}

/// The callers who share an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Audience {
    Everyone,
    /// Callers with the same credentials. All anonymous callers count as one.
    SameCaller,
    /// Callers with the same credentials and cookies.
    SameCookies,
}

impl Audience {
    pub(super) const ALL: [Self; 3] = [Self::Everyone, Self::SameCaller, Self::SameCookies];
}

/// The invocation that reads or stores a response.
pub(super) struct Scope<'a> {
    pub(super) function: &'a FunctionVersion,
    /// False for a canary and for an old version.
    pub(super) is_stable: bool,
    pub(super) principal: &'a Principal,
    /// See [`orama_proto::invocation::Lineage::hides_caller`].
    pub(super) hides_caller: bool,
    /// Whether `request` is the client's own, so that no cookie has been left out.
    pub(super) is_from_client: bool,
    pub(super) request: Option<Request>,
}

impl Scope<'_> {
    /// Who may be served the value that this invocation stores. `None` if it must not be stored.
    pub(super) fn audience(&self, head: &Head) -> Option<Audience> {
        if head.vary.is_some() {
            return Some(Audience::Everyone);
        }
        let is_public = lists(&head.headers.cache_control, &SHARING_DIRECTIVES);
        if self.is_caller_unknown() {
            let is_personal = lists(
                &head.headers.vary,
                &["cookie", "authorization", "x-api-key"],
            );
            return (is_public && !is_personal).then_some(Audience::Everyone);
        }
        let is_authenticated = self.is_authenticated();
        let may_be_own_url = self.may_be_own_url(head);
        if is_authenticated && !is_public && may_be_own_url && head.host.is_some() {
            return None;
        }
        if lists(&head.headers.vary, &["cookie"]) {
            let has_cookies = |it: &Request| !it.headers.cookie.is_empty();
            let knows_cookies =
                self.is_from_client || self.request.as_ref().is_some_and(has_cookies);
            return knows_cookies.then_some(Audience::SameCookies);
        }
        if lists(&head.headers.vary, &["authorization", "x-api-key"]) {
            return Some(Audience::SameCaller);
        }
        // Middleware such as Hono's bypasses the cache if it sees a credential. It cannot see the platform's, so it
        // would serve the anonymous page to a signed-in user.
        let is_anonymous_page = may_be_own_url && *self.principal == Principal::Anonymous;
        if !is_public && (is_authenticated || is_anonymous_page) {
            return Some(Audience::SameCaller);
        }
        Some(Audience::Everyone)
    }

    /// The full key of the entry that `audience` shares with this invocation.
    pub(super) fn key(&self, script_key: &str, head: &Head, audience: Audience) -> String {
        let function = self.function;
        let request = self.request.as_ref();
        let prefix = request.map(|request| request.prefix.as_str());
        // Only a site sees its real URL. Other functions would all have the same `/report`.
        let sees_real_url = function.spec.options.site && prefix == Some("");
        let is_ambiguous = self.may_be_own_url(head) && !sees_real_url;
        let owner = is_ambiguous.then_some((&function.function_id, prefix));
        let version = (!self.is_stable).then_some((&function.function_id, function.version));

        let no_headers = RequestHeaders::default();
        let headers = request.map_or(&no_headers, |request| &request.headers);
        let credentials = (self.principal, &headers.authorization, &headers.api_key);
        // An unknown caller must not find the entries of anonymous ones.
        let credentials = if self.is_caller_unknown() {
            json!("unknown")
        } else {
            json!(credentials)
        };
        let caller = (audience != Audience::Everyone).then_some(credentials);
        let cookies = (audience == Audience::SameCookies).then_some(&headers.cookie);

        let parts = json!([script_key, owner, version, caller, cookies]);
        BASE64_NOPAD.encode(digest(&SHA256, parts.to_string().as_bytes()).as_ref())
    }

    fn is_caller_unknown(&self) -> bool {
        self.hides_caller && *self.principal == Principal::Anonymous && !self.is_authenticated()
    }

    fn is_authenticated(&self) -> bool {
        let headers = self.request.as_ref().map(|request| &request.headers);
        !matches!(self.principal, Principal::Anonymous | Principal::System)
            || headers.is_some_and(|it| !it.authorization.is_empty() || !it.api_key.is_empty())
    }

    /// Whether the key may be derived from `request.url`. It is, unless it is known to have another host name.
    fn may_be_own_url(&self, head: &Head) -> bool {
        let host = self
            .request
            .as_ref()
            .map(|request| request.host.as_str())
            .filter(|host| !host.is_empty())
            .unwrap_or(NO_HOST);
        let own_url = Url::parse(&format!("http://{host}/")).ok();
        let own_name = own_url.as_ref().and_then(Url::host_str);
        let names = own_name.zip(head.host.as_deref());
        names.is_none_or(|(own_name, name)| own_name == name)
    }
}

#[cfg(test)]
#[path = "scope_tests.rs"]
mod tests;
