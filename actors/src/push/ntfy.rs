//! ntfy: a POST to the device's topic, with title and priority as headers.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_proto::api::push::Notification;
use reqwest::header::CONTENT_TYPE;

use super::services::Service;
use super::{Attempt, DeliveryError, Device};
use crate::outbound::{Request, Response};

/// Characters of a title in one encoded word, whose length is limited to 75.
const WORD_CHARS: usize = 11;

/// The longest text that ntfy shows. It turns a longer one into a file.
const TEXT_MAX_BYTES: usize = 4_095;

/// ntfy keeps a message for hours or not at all. A call must rather be missed than ring hours late. But an
/// iPhone fetches the text from that cache, and otherwise shows "New message".
const UNCACHED_TTL_MAX_SECS: u32 = 300;

/// The warning for a notification whose `data` was omitted.
pub(super) const WITHOUT_DATA: &str =
    "ntfy cannot send data together with a body, so the data was left out";

pub(super) fn request(
    service: &Service,
    device: &Device,
    notification: &Notification,
) -> Result<Request, DeliveryError> {
    // Fall back to the data or the title, because ntfy shows an empty body as "triggered".
    let (title, body) = match (&*notification.body, &notification.data) {
        ("", Some(data)) => (&*notification.title, data.to_string()),
        ("", None) => ("", notification.title.clone()),
        (body, _) => (&*notification.title, body.to_owned()),
    };
    if body.len() > TEXT_MAX_BYTES {
        return Err(DeliveryError {
            status: 0,
            reason: "MessageTooBig".into(),
            message: format!(
                "ntfy shows texts of up to {TEXT_MAX_BYTES} bytes, and this one has {}",
                body.len()
            ),
        });
    }
    let mut headers: Vec<_> = service.token.bearer().into_iter().collect();
    let mut header = |name: &str, value: &str| {
        if !value.is_empty() {
            headers.push((name.to_owned(), encoded(value)));
        }
    };
    header("Title", title);
    header("Tags", notification.channel.as_deref().unwrap_or_default());
    header("Click", notification.click.as_deref().unwrap_or_default());
    if device.is_android
        && notification
            .ttl
            .is_some_and(|ttl| ttl <= UNCACHED_TTL_MAX_SECS)
    {
        header("Cache", "no");
    }
    let is_urgent = notification.priority.as_deref() == Some("high");
    header("Priority", if is_urgent { "high" } else { "default" });
    Ok(Request {
        method: "POST".into(),
        url: format!("{}/{}", service.url.trim_end_matches('/'), device.token),
        headers,
        body: body.into(),
    })
}

pub(super) fn parse_response(response: &Response) -> Attempt {
    let content_type = response.headers.get(CONTENT_TYPE);
    if content_type.is_some_and(|content_type| content_type.as_bytes().starts_with(b"text/html"))
        && response.status < 300
    {
        // This happens when `http:` is redirected to `https:`, because the redirect turns the POST into a GET.
        return Attempt::Rejected(DeliveryError {
            status: response.status,
            reason: "refused".into(),
            message: "ntfy responded with a web page: `ntfy_base_url` must be the server's own URL, without \
             redirects".into(),
        });
    }
    if (200..300).contains(&response.status) {
        return Attempt::Accepted(None);
    }
    let body: serde_json::Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let error = DeliveryError {
        status: response.status,
        reason: "refused".into(),
        message: match body["error"].as_str() {
            Some(error) => format!("ntfy: {error}"),
            None => format!("ntfy responded with status {}", response.status),
        },
    };
    match response.status {
        429 | 500.. => Attempt::Retryable(error),
        _ => Attempt::Rejected(error),
    }
}

/// Encodes a value for a header. Headers are ASCII, so anything else becomes encoded words of RFC 2047, which
/// ntfy reads.
fn encoded(value: &str) -> String {
    let is_printable = |b: u8| b == b' ' || b.is_ascii_graphic();
    // A text that looks like an encoded word must be encoded too.
    if value.bytes().all(is_printable) && !value.contains("=?") && value.trim() == value {
        return value.to_owned();
    }
    let characters: Vec<char> = value.chars().collect();
    let words = characters.chunks(WORD_CHARS).map(|word| {
        let word: String = word.iter().collect();
        format!("=?UTF-8?B?{}?=", STANDARD.encode(word))
    });
    words.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn non_ascii_titles_become_encoded_words() {
        for (title, header) in [
            ("Hello, you!", "Hello, you!"),
            ("Grüße", "=?UTF-8?B?R3LDvMOfZQ==?="),
            ("two\r\nlines", "=?UTF-8?B?dHdvDQpsaW5lcw==?="),
            ("=?x", "=?UTF-8?B?PT94?="),
        ] {
            assert_eq!(encoded(title), header);
        }
        let long = "🎉".repeat(100);
        let words: Vec<String> = encoded(&long).split(' ').map(str::to_owned).collect();
        assert!(words.iter().all(|word| word.len() <= 75), "{words:?}");
        let decoded = words.iter().map(|word| {
            let text = word
                .strip_prefix("=?UTF-8?B?")
                .unwrap()
                .strip_suffix("?=")
                .unwrap();
            String::from_utf8(STANDARD.decode(text).unwrap()).unwrap()
        });
        assert_eq!(decoded.collect::<String>(), long);
    }
}
