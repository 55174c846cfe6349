//! A request that is sent as its guest wrote it: with its own path, `Host` and `Accept-Encoding`.

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use reqwest::Url;
use reqwest::header::{HOST, HeaderMap, HeaderValue};
use serde_json::Value;

use super::{Egress, Failure, members};

/// The characters that the HTTP client cannot send in a path or a query.
const NOT_SENT: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'#')
    .add(b'<')
    .add(b'>')
    .add(b'`');

/// Parses a URL, but keeps its path and query as they are. `Url` would resolve `..` and `%2E%2E`, and escape more.
pub(super) fn url(text: &str) -> Result<Url, Failure> {
    let after_scheme = text.find("://").map_or(0, |at| at + "://".len());
    let path_start = text[after_scheme..].find('/').map(|at| after_scheme + at);
    let (origin, target) = text.split_at(path_start.unwrap_or(text.len()));
    let origin = super::url(origin)?;
    let root = origin.origin().ascii_serialization();
    let wrong = || Failure::request("the URL must have a host and a path, and no user".into());
    if origin.as_str().strip_prefix(&root) != Some("/") || target.is_empty() {
        return Err(wrong());
    }
    let whole = format!("{root}{}", utf8_percent_encode(target, NOT_SENT));
    // The HTTP client takes only a `Url`, and only its internal form can have such a path.
    let parts = origin.serialize_internal(serde_json::value::Serializer);
    let Ok(Value::Array(mut parts)) = parts else {
        return Err(wrong());
    };
    let [text, .., query_start, _fragment_start] = &mut parts[..] else {
        return Err(wrong());
    };
    *query_start = whole.find('?').into();
    *text = whole.into();
    Url::deserialize_internal(Value::Array(parts)).map_err(|_| wrong())
}

/// Adds the request's own `Host`, unless the operator has restricted the destination by its name.
pub(super) fn add_host(
    headers: &mut HeaderMap,
    given: &[(String, String)],
    url: &Url,
    egress: &Egress,
) -> Result<(), Failure> {
    let Some((_, host)) = given.iter().find(|it| it.0.eq_ignore_ascii_case("host")) else {
        return Ok(());
    };
    let name = members::host(url);
    let is_restricted = egress.has_rule_for(name) || egress.proxy_for(url).is_some();
    let is_same = |named: Url| members::host(&named) == name && named.username().is_empty();
    if is_restricted && !super::url(&format!("http://{host}")).is_ok_and(is_same) {
        return Err(Failure::request(format!(
            "a request to {name} cannot have another Host, because --egress-allow opens that name, or an egress proxy \
             carries it"
        )));
    }
    let host = HeaderValue::from_str(host)
        .map_err(|_| Failure::request("the Host is not valid".into()))?;
    headers.insert(HOST, host);
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::outbound::AllowRule;

    proptest! {
        #[test]
        fn the_client_gets_the_target_as_written_and_the_checked_host(
            origin in "https?://(example\\.com|\\[::1\\]|127\\.0\\.0\\.1)(:8080)?",
            target in "/(\\.\\.|%2[eE]|[/\\\\@:'?=a|{}^\\[\\]])*",
        ) {
            let exact = url(&format!("{origin}{target}")).unwrap();
            let sent: hyper::Uri = exact.as_str().parse().unwrap();
            prop_assert_eq!(sent.path_and_query().unwrap().as_str(), &target);
            prop_assert_eq!(sent.host(), exact.host_str());
            prop_assert_eq!(sent.query(), exact.query());
            prop_assert_eq!(exact.origin(), Url::parse(&origin).unwrap().origin());
        }

        #[test]
        fn any_text_is_rejected_or_goes_to_the_checked_host(text in "(http://)?[a-c.@:/\\\\?#é <]{0,12}") {
            if let Ok(exact) = url(&text) {
                let sent: hyper::Uri = exact.as_str().parse().unwrap();
                prop_assert_eq!(sent.host(), exact.host_str());
            }
        }
    }

    #[test]
    fn a_host_that_is_opened_by_name_gets_no_other_name() {
        let egress = Egress::new(vec![AllowRule::Host("ingress.internal".into())]);
        let accepts = |to: &str, host: &str| {
            let given = [("Host".to_owned(), host.to_owned())];
            add_host(&mut HeaderMap::new(), &given, &url(to).unwrap(), &egress).is_ok()
        };
        assert!(accepts("http://example.com/", "other.example"));
        assert!(accepts("http://ingress.internal/", "Ingress.internal:80"));
        assert!(!accepts("http://ingress.internal/", "admin.internal"));
        assert!(!accepts(
            "http://ingress.internal/",
            "admin@ingress.internal"
        ));
    }
}
