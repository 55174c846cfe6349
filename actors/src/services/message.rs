//! Reads a call's message, and writes the request head that its callee gets from `get_http_request`.
//!
//! The head is that of any HTTP request, with one more field, `service`. The gateway never writes that field, so a
//! client cannot name an entrypoint or set props.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use orama_proto::http::RequestHead;
use orama_proto::limits::KIB;
use serde::Deserialize;
use serde_json::json;

use super::error::ServiceError;

const CONTENT_LENGTH: &str = "content-length";
/// Twice what the gateway accepts, so that any client's request can be passed on.
pub(super) const HEAD_MAX_BYTES: usize = 256 * KIB;

/// Lists of values by names in lower case.
pub(super) type Headers = BTreeMap<String, Vec<String>>;

/// What a stub adds to each of its calls.
#[derive(Default)]
pub(super) struct Entrypoint {
    /// `None` for the default export.
    pub(super) name: Option<String>,
    /// A text that only the callee reads.
    pub(super) props: Option<String>,
}

#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
enum Head {
    Request(Fetch),
    #[serde(other)]
    Rpc,
}

/// The head of a "request" message.
#[derive(Deserialize)]
pub(super) struct Fetch {
    pub(super) method: String,
    url: String,
    headers: Headers,
    /// The length of a streamed body, if it is known.
    pub(super) length: Option<u64>,
}

/// The parts of a URL, still percent-encoded.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Url<'a> {
    is_secure: bool,
    host: &'a str,
    pub(super) path: &'a str,
    pub(super) query: &'a str,
}

/// The size of a message's first line. It is limited, because parsing takes many times as much memory.
pub(super) fn head_size(message: &[u8]) -> Result<usize, ServiceError> {
    let newline = message.iter().position(|byte| *byte == b'\n');
    let size = newline.map_or(message.len(), |at| at + 1);
    if size > HEAD_MAX_BYTES {
        return Err(ServiceError::HeadTooLarge(size));
    }
    Ok(size)
}

/// Returns the request unless the message is an RPC, and the callee's input: the request's inline body, or the whole
/// message.
pub(super) fn read(message: Bytes) -> Result<(Option<Fetch>, Bytes), ServiceError> {
    let payload_start = head_size(&message)?;
    let head: Head = serde_json::from_slice(&message[..payload_start])?;
    Ok(match head {
        Head::Request(fetch) => (Some(fetch), message.slice(payload_start..)),
        Head::Rpc => (None, message),
    })
}

/// The head of an RPC, which describes no HTTP request.
pub(super) fn rpc_head(entrypoint: &Entrypoint) -> Arc<str> {
    let service = json!({"entrypoint": entrypoint.name, "props": entrypoint.props});
    json!({"service": service}).to_string().into()
}

impl Fetch {
    pub(super) fn url(&self) -> Result<Url<'_>, ServiceError> {
        let (scheme, rest) = self.url.split_once("://").ok_or(ServiceError::InvalidUrl)?;
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, path) = rest.find('/').map_or((rest, "/"), |at| rest.split_at(at));
        Ok(Url {
            is_secure: scheme == "https",
            host: authority.rsplit('@').next().unwrap_or(authority),
            path,
            query,
        })
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.first().map(String::as_str)
    }

    /// The head for a body with `length` bytes. It is `None` if there is no body, or if its length is unknown.
    pub(super) fn head(
        &self,
        entrypoint: &Entrypoint,
        length: Option<u64>,
    ) -> Result<Arc<str>, ServiceError> {
        let url = self.url()?;
        let mut headers = self.headers.clone();
        match length {
            Some(length) => headers.insert(CONTENT_LENGTH.to_owned(), vec![length.to_string()]),
            None => headers.remove(CONTENT_LENGTH),
        };
        let mut canonical = Headers::new();
        for (name, values) in &headers {
            canonical.insert(capitalize(name), values.clone());
        }
        // A function that does not know `service` learns the scheme only from this header.
        if url.is_secure {
            canonical.insert("X-Forwarded-Proto".to_owned(), vec!["https".to_owned()]);
        }
        let mut head = json!(RequestHead {
            method: &self.method,
            host: url.host,
            path: url.path,
            prefix: "",
            query: url.query,
            headers: canonical,
            client: String::new(),
        });
        head["service"] = json!({
            "entrypoint": entrypoint.name,
            "props": entrypoint.props,
            "request": {"method": self.method, "url": self.url, "headers": headers},
        });
        Ok(head.to_string().into())
    }
}

/// Turns `content-type` into `Content-Type`, as the gateway does.
fn capitalize(name: &str) -> String {
    let mut capitalized = name.to_owned();
    let starts = name.match_indices('-').map(|(at, _)| at + 1);
    for start in std::iter::once(0).chain(starts) {
        if let Some(letter) = capitalized.get_mut(start..=start) {
            letter.make_ascii_uppercase();
        }
    }
    capitalized
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;

    fn fetch(url: &str) -> Fetch {
        let headers = json!({"content-length": ["99"], "x-hub-256": ["a", "b"]});
        let head = json!({"type": "request", "method": "PUT", "url": url, "headers": headers, "body": "inline"});
        let (fetch, input) = read(format!("{head}\na\nb").into()).unwrap();
        assert_eq!(input, "a\nb");
        fetch.unwrap()
    }

    #[test]
    fn head_has_the_request_for_any_function_and_unchanged() {
        let entrypoint = Entrypoint {
            name: Some("Admin".into()),
            props: Some("{}".into()),
        };
        let url = "https://shop.example:8443/a%2Fb?c=/d";
        let head = fetch(url).head(&entrypoint, Some(3)).unwrap();
        let expected = json!({
            "method": "PUT",
            "host": "shop.example:8443",
            "path": "/a%2Fb",
            "query": "c=/d",
            "headers": {"Content-Length": ["3"], "X-Forwarded-Proto": ["https"], "X-Hub-256": ["a", "b"]},
            "client": "",
            "service": {
                "entrypoint": "Admin",
                "props": "{}",
                "request": {"method": "PUT", "url": url, "headers": {"content-length": ["3"], "x-hub-256": ["a", "b"]}},
            },
        });
        assert_eq!(serde_json::from_str::<Value>(&head).unwrap(), expected);
    }

    #[test]
    fn url_loses_its_credentials_and_must_be_absolute() {
        let expected = Url {
            is_secure: false,
            host: "host",
            path: "/",
            query: "a@b/c",
        };
        assert_eq!(fetch("http://user:pw@host?a@b/c").url().unwrap(), expected);
        assert!(fetch("/relative").url().is_err());
    }

    #[test]
    fn rpc_message_is_passed_on_whole() {
        let message = Bytes::from_static(b"{\"type\":\"call\",\"path\":[\"add\"]}\n\0[1,2]");
        let (fetch, input) = read(message.clone()).unwrap();
        assert!(fetch.is_none());
        assert_eq!(input, message);
        assert!(read(Bytes::from_static(b"no head")).is_err());
    }

    #[test]
    fn head_is_limited_apart_from_the_payload() {
        let long = " ".repeat(HEAD_MAX_BYTES);
        let head = r#"{"type":"call"}"#;
        assert!(read(format!("{head}\n{long}").into()).is_ok());
        let rejected = read(format!("{head}{long}\n").into());
        assert!(matches!(rejected, Err(ServiceError::HeadTooLarge(_))));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn any_name_and_url_can_be_read(text in "[a-cé:/?@-]{0,12}") {
            prop_assert!(capitalize(&text).eq_ignore_ascii_case(&text));
            let request = fetch(&["http://", text.as_str()].concat());
            prop_assert!(request.url().unwrap().path.starts_with('/'));
        }
    }
}
