//! Finds the credential of a request and authenticates it.
//!
//! A wrong credential is a 401 on every route that reads credentials. Ignoring it would make mistakes hard to
//! find.

use std::borrow::Cow;
use std::fmt;

use actix_web::http::header::{HeaderMap, HeaderName};
use orama_proto::invocation::Principal;
use orama_proto::limits::CREDENTIAL_MAX_BYTES;
use orama_proto::{ApiError, ErrorCode, Namespace};

use super::headers::{AUTHORIZATION, X_API_KEY};
use super::path;

/// The query parameters that may hold a credential, in the order of their priority.
const QUERY_NAMES: [&str; 3] = ["api_key", "token", "jwt"];

/// The unchecked credentials of a request. It omits `Debug` to keep them out of logs.
#[derive(Clone, Copy, Default)]
pub(crate) struct Credentials<'a> {
    /// Identifies the caller.
    pub(crate) first: Option<&'a str>,
    /// Must belong to the same namespace.
    pub(crate) second: Option<&'a str>,
}

impl<'a> Credentials<'a> {
    /// A credential that was not in a header.
    pub(crate) fn only(text: &'a str) -> Self {
        Self {
            first: Some(text),
            second: None,
        }
    }

    /// Reads the headers. A token has priority over a key, and `X-API-Key` over `Authorization`.
    ///
    /// # Errors
    /// 401 when a header has no valid credential in it.
    pub(crate) fn find(headers: &'a HeaderMap) -> Result<Self, ApiError> {
        let key = single(headers, X_API_KEY)?;
        let authorization = single(headers, AUTHORIZATION)?
            .map(strip_scheme)
            .transpose()?;
        let (first, second) = match (authorization, key) {
            (Some(token), key) if is_token(token) => (Some(token), key),
            (authorization, Some(key)) => (Some(key), authorization),
            (authorization, None) => (authorization, None),
        };
        Ok(Self {
            first,
            second: second.filter(|text| Some(*text) != first),
        })
    }

    /// Like [`Self::find`], but skips malformed headers and unknown schemes instead of failing.
    pub(crate) fn each(headers: &'a HeaderMap) -> impl Iterator<Item = &'a str> {
        let value = |name| single(headers, name).ok().flatten();
        let authorization = value(AUTHORIZATION).and_then(|value| strip_scheme(value).ok());
        let mut credentials = [authorization, value(X_API_KEY)];
        if !authorization.is_some_and(is_token) {
            credentials.reverse();
        }
        credentials.into_iter().flatten()
    }
}

/// The credential in a query, where browsers put it when they open a WebSocket: `api_key`, else `token`, else
/// `jwt`.
///
/// # Errors
/// 400 for a broken escape, 401 when the parameter has no credential in it.
pub(crate) fn in_query(query: &str) -> Result<Option<Cow<'_, str>>, ApiError> {
    for name in QUERY_NAMES {
        if let Some(text) = path::query(query, name)? {
            check_length(&text, format_args!("the parameter {name}"))?;
            return Ok(Some(text));
        }
    }
    Ok(None)
}

/// Like [`in_query`], but returns all candidates, and skips malformed ones instead of failing.
pub(crate) fn each_in_query(query: &str) -> impl Iterator<Item = Cow<'_, str>> {
    let values = QUERY_NAMES
        .into_iter()
        .filter_map(move |name| path::query(query, name).ok()?);
    values.filter(|text| (1..=CREDENTIAL_MAX_BYTES).contains(&text.len()))
}

/// A query without the parameters that may hold a credential, except those whose values `is_shown` accepts.
pub(crate) fn strip_from_query(query: &str, is_shown: impl Fn(&str) -> bool) -> String {
    let is_kept = |pair: &&str| {
        let (name, value) = pair.split_once('=').unwrap_or((*pair, ""));
        let may_be_credential =
            path::decode(name, true).is_ok_and(|name| QUERY_NAMES.contains(&&*name));
        // Both spellings count, because a client may not have escaped the `+` of an admin token.
        let is_decoded_shown = || {
            path::decode(value, true)
                .ok()
                .is_none_or(|it| is_shown(&it))
        };
        !may_be_credential || is_shown(value) && is_decoded_shown()
    };
    let pairs: Vec<&str> = query.split('&').filter(is_kept).collect();
    pairs.join("&")
}

/// Authenticates a request.
///
/// # Errors
/// 401 when a credential is wrong, 403 when two disagree about the namespace.
pub(crate) fn identify(
    credentials: Credentials<'_>,
    authenticate: impl Fn(&str) -> Result<Principal, ApiError>,
) -> Result<Option<Principal>, ApiError> {
    let Some(first) = credentials.first else {
        return Ok(None);
    };
    let principal = authenticate(first)?;
    if let Some(second) = credentials.second
        && authenticate(second)?.namespace() != principal.namespace()
    {
        return Err(forbidden(
            "the two credentials of this request belong to different namespaces",
        ));
    }
    Ok(Some(principal))
}

/// The namespace that a host `ns-NAME.DOMAIN` selects.
///
/// # Errors
/// 400 when the host has that form and NAME is not a valid namespace.
pub(crate) fn host_namespace(
    host: &str,
    base_domain: Option<&str>,
) -> Result<Option<Namespace>, ApiError> {
    let Some(domain) = base_domain else {
        return Ok(None);
    };
    let host = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|b| b.is_ascii_digit()) => name,
        _ => host,
    };
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    let label = host
        .strip_suffix(domain)
        .and_then(|rest| rest.strip_suffix('.'))
        .and_then(|label| label.strip_prefix("ns-"));
    Ok(label.map(Namespace::parse).transpose()?)
}

/// A 403.
pub(crate) fn forbidden(message: &str) -> ApiError {
    ApiError::new(ErrorCode::Forbidden, message)
}

/// A 401.
pub(crate) fn unauthorized(message: &str) -> ApiError {
    ApiError::new(ErrorCode::Unauthorized, message)
}

fn single(headers: &HeaderMap, name: HeaderName) -> Result<Option<&str>, ApiError> {
    let mut values = headers.get_all(&name);
    let Some(value) = values.next() else {
        return Ok(None);
    };
    if values.next().is_some() {
        return Err(unauthorized(&format!("the header {name} is given twice")));
    }
    let text = value.to_str().map(str::trim).unwrap_or_default();
    check_length(text, format_args!("the header {name}"))?;
    Ok(Some(text))
}

fn check_length(text: &str, source: fmt::Arguments<'_>) -> Result<(), ApiError> {
    match text.len() {
        1..=CREDENTIAL_MAX_BYTES => Ok(()),
        0 => Err(unauthorized(&format!("{source} holds no valid credential"))),
        bytes => Err(unauthorized(&format!(
            "{source} holds no valid credential: it has {bytes} bytes, the limit is {CREDENTIAL_MAX_BYTES}"
        ))),
    }
}

fn strip_scheme(value: &str) -> Result<&str, ApiError> {
    let (scheme, rest) = match value.split_once(' ') {
        Some((scheme, rest)) => (Some(scheme), rest.trim()),
        None => (None, value),
    };
    let is_known_scheme =
        |word: &str| word.eq_ignore_ascii_case("bearer") || word.eq_ignore_ascii_case("apikey");
    match scheme {
        Some(word) if !is_known_scheme(word) => Err(unauthorized(
            "the Authorization header must be `Bearer <key or token>` or `ApiKey <key>`",
        )),
        // A scheme without a credential gets its own message. The usual cause is an unset shell variable.
        None if is_known_scheme(rest) => Err(unauthorized(
            "the Authorization header holds no credential after its scheme",
        )),
        _ if rest.is_empty() || rest.contains(char::is_whitespace) => Err(unauthorized(
            "the Authorization header holds no valid credential",
        )),
        _ => Ok(rest),
    }
}

/// Tokens have two dots, and keys none.
fn is_token(text: &str) -> bool {
    text.bytes().filter(|b| *b == b'.').count() == 2
}

#[cfg(test)]
mod tests {
    use actix_web::http::header::HeaderValue;

    use super::*;

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        let mut map = HeaderMap::new();
        for (name, value) in pairs {
            map.append(
                HeaderName::from_static(name),
                HeaderValue::from_static(value),
            );
        }
        map
    }

    fn find_credentials(
        pairs: &[(&'static str, &'static str)],
    ) -> Result<(Option<String>, Option<String>), u16> {
        let map = headers(pairs);
        Credentials::find(&map)
            .map(|c| (c.first.map(str::to_owned), c.second.map(str::to_owned)))
            .map_err(|e| e.code.status())
    }

    fn one(text: &str) -> Result<(Option<String>, Option<String>), u16> {
        Ok((Some(text.to_owned()), None))
    }

    #[test]
    fn every_credential_header_format_is_accepted() {
        for value in [
            "Bearer ak_1:ns",
            "bearer ak_1:ns",
            "BEARER  ak_1:ns",
            "ApiKey ak_1:ns",
            "apikey ak_1:ns",
            "ak_1:ns",
        ] {
            assert_eq!(
                find_credentials(&[("authorization", value)]),
                one("ak_1:ns"),
                "{value}"
            );
        }
        assert_eq!(
            find_credentials(&[("x-api-key", " ak_1:ns ")]),
            one("ak_1:ns")
        );
        assert_eq!(find_credentials(&[]), Ok((None, None)));
    }

    #[test]
    fn token_takes_precedence_over_api_key() {
        let both = find_credentials(&[("authorization", "Bearer a.b.c"), ("x-api-key", "k")]);
        assert_eq!(both, Ok((Some("a.b.c".into()), Some("k".into()))));
        let keys = find_credentials(&[("authorization", "Bearer j"), ("x-api-key", "k")]);
        assert_eq!(keys, Ok((Some("k".into()), Some("j".into()))));
        let same = find_credentials(&[("authorization", "Bearer k"), ("x-api-key", "k")]);
        assert_eq!(same, one("k"));
    }

    #[test]
    fn empty_or_malformed_credential_is_401() {
        for value in ["", "Bearer", "Bearer ", "apikey", "Basic abc", "Bearer a b"] {
            assert_eq!(
                find_credentials(&[("authorization", value)]),
                Err(401),
                "{value:?}"
            );
        }
        assert_eq!(find_credentials(&[("x-api-key", "")]), Err(401));
        assert_eq!(
            find_credentials(&[("x-api-key", "a"), ("x-api-key", "b")]),
            Err(401)
        );
    }

    #[test]
    fn two_credentials_must_share_a_namespace() {
        let authenticate = |text: &str| match text {
            "bad" => Err(unauthorized("invalid API key")),
            ns => Ok(Principal::ApiKey {
                namespace: Namespace::parse(ns).unwrap(),
                key_id: String::new(),
            }),
        };
        let check = |first, second| {
            identify(Credentials { first, second }, authenticate).map_err(|e| e.code.status())
        };
        assert_eq!(check(None, None), Ok(None));
        assert!(check(Some("aa"), Some("aa")).is_ok());
        assert_eq!(check(Some("aa"), Some("bb")), Err(403));
        assert_eq!(check(Some("aa"), Some("bad")), Err(401));
        assert_eq!(check(Some("bad"), None), Err(401));
    }

    #[test]
    fn only_an_applications_own_credentials_stay_in_a_query() {
        let query = "a=%20+&token=mine&%74oken=ak%5F1&jwt=x+y&api_key=ak_1&b&c=ak_1";
        assert_eq!(strip_from_query(query, |_| false), "a=%20+&b&c=ak_1");
        let is_own = |text: &str| !matches!(text, "ak_1" | "x+y");
        assert_eq!(
            strip_from_query(query, is_own),
            "a=%20+&token=mine&b&c=ak_1"
        );
        assert_eq!(strip_from_query("", is_own), "");
    }

    #[test]
    fn hosts_select_namespaces() {
        let namespace_for =
            |host| host_namespace(host, Some("example.com")).map(|n| n.map(String::from));
        assert_eq!(
            namespace_for("ns-shop.example.com:6001")
                .unwrap()
                .as_deref(),
            Some("shop")
        );
        assert_eq!(
            namespace_for("NS-Shop.Example.com.").unwrap().as_deref(),
            Some("shop")
        );
        for host in [
            "example.com",
            "shop.example.com",
            "ns-shop.example.org",
            "ns-shopexample.com",
            "[::1]:80",
            "",
        ] {
            assert_eq!(namespace_for(host).unwrap(), None, "{host}");
        }
        assert!(namespace_for("ns-a.b.example.com").is_err());
        assert_eq!(host_namespace("ns-shop.example.com", None).unwrap(), None);
    }
}
