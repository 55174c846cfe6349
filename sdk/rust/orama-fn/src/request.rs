use crate::host::{call, take_result};
use crate::Json;

/// The HTTP request that invoked the function. Its body is the function's input.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IncomingRequest {
    /// The HTTP method, such as `GET`.
    pub method: String,
    /// The host name that the client requested, with the port if it gave one.
    pub host: String,
    /// The URL path after the function's name, or `/`. It is not percent-decoded.
    pub path: String,
    /// The query string, without the question mark.
    pub query: String,
    /// Canonical header names such as `Content-Type`, and values. A name may repeat. The credential that the
    /// platform verified is removed; [`caller`](crate::caller) returns its identity.
    pub headers: Vec<(String, String)>,
    /// The client's IP address. Behind a proxy that the node does not trust, it is the proxy's address.
    pub client: String,
}

/// The HTTP request that invoked the function. `None` for a pub/sub trigger, a cron trigger or another function.
pub fn incoming() -> Option<IncomingRequest> {
    read(&take_result(call!(get_http_request())))
}

fn read(head: &[u8]) -> Option<IncomingRequest> {
    let head = Json::parse(head).ok()?;
    let text = |name: &str| head[name].as_str().unwrap_or_default().to_owned();
    let headers = head["headers"].fields().iter().flat_map(|(name, values)| {
        let texts = values.items().iter().filter_map(Json::as_str);
        texts.map(move |value| (name.clone(), value.to_owned()))
    });
    Some(IncomingRequest {
        method: text("method"),
        host: text("host"),
        path: text("path"),
        query: text("query"),
        headers: headers.collect(),
        client: text("client"),
    })
}

impl IncomingRequest {
    /// The first value of a header. The name is case-insensitive.
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.headers.iter();
        let found = headers.find(|(key, _)| key.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str())
    }

    /// The first value of a query parameter.
    pub fn param(&self, name: &str) -> Option<String> {
        self.query.split('&').find_map(|pair| {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            (decoded(key) == name).then(|| decoded(value))
        })
    }

    /// The value of a cookie.
    pub fn cookie(&self, name: &str) -> Option<&str> {
        let lines = self.headers.iter().filter(|(key, _)| key == "Cookie");
        let mut cookies = lines.flat_map(|(_, line)| line.split(';'));
        cookies.find_map(|cookie| {
            let (key, value) = cookie.trim().split_once('=')?;
            (key == name).then(|| value.trim_matches('"'))
        })
    }
}

/// Percent-decodes a query component.
fn decoded(text: &str) -> String {
    let digit = |byte: Option<&u8>| char::from(*byte?).to_digit(16);
    let mut bytes = Vec::with_capacity(text.len());
    let text = text.as_bytes();
    let mut at = 0;
    while let Some(&byte) = text.get(at) {
        let escape = (digit(text.get(at + 1)), digit(text.get(at + 2)));
        at += 1;
        bytes.push(match (byte, escape) {
            (b'%', (Some(high), Some(low))) => {
                at += 2;
                (high * 16 + low) as u8
            }
            (b'+', _) => b' ',
            _ => byte,
        });
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_fields_params_and_cookies_are_parsed() {
        assert_eq!(read(b""), None);
        let head = br#"{"method":"GET","host":"a.example","path":"/items/7","query":"q=a%20b+%26&x","headers":{"Accept":["a","b"],"Cookie":["s=1; t=\"2\""]},"client":"127.0.0.1"}"#;
        let request = read(head).unwrap();
        assert_eq!((&*request.method, &*request.path), ("GET", "/items/7"));
        assert_eq!(request.param("q").as_deref(), Some("a b &"));
        assert_eq!(request.param("x").as_deref(), Some(""));
        assert_eq!(
            (request.param("y"), request.header("accept")),
            (None, Some("a"))
        );
        assert_eq!(
            (request.cookie("t"), request.cookie("u")),
            (Some("2"), None)
        );
        assert_eq!(decoded("100%"), "100%");
    }
}
