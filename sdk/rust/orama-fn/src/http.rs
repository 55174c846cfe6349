use crate::host::{
    self, call, check_success, failure, failure_with_message, invalid_response, take_result,
};
use crate::{Error, Json, Result};

/// An outbound HTTP request for [`fetch`]. `Request { url: "https://…", ..Default::default() }` is a GET.
#[derive(Debug, Clone, Copy, Default)]
pub struct Request<'a> {
    /// The HTTP method. Empty means GET.
    pub method: &'a str,
    /// An `http://` or `https://` URL.
    pub url: &'a str,
    /// Header names and values.
    pub headers: &'a [(&'a str, &'a str)],
    /// The request body, which may be empty.
    pub body: &'a [u8],
}

/// An HTTP response: from [`fetch`], or of a Durable Object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    /// The HTTP status code.
    pub status: u16,
    /// Canonical header names such as `Content-Type`, and values. A name may repeat.
    pub headers: Vec<(String, String)>,
    /// The whole response body.
    pub body: Vec<u8>,
}

impl Response {
    /// A response without headers.
    pub fn new(status: u16, body: impl Into<Vec<u8>>) -> Self {
        Self {
            status,
            headers: Vec::new(),
            body: body.into(),
        }
    }

    /// The first value of a header. The name is case-insensitive.
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.headers.iter();
        let found = headers.find(|(key, _)| key.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str())
    }

    /// The body, read as JSON.
    pub fn json(&self) -> Result<Json> {
        Json::parse(&self.body)
            .map_err(|problem| Error::new("fetch", format!("the body: {problem}")))
    }
}

/// Sends an HTTP request and follows redirects. Fails only if no response arrived: a status such as 404 or 500 is
/// not an error.
pub fn fetch(request: Request<'_>) -> Result<Response> {
    let Request {
        method,
        url,
        headers,
        body,
    } = request;
    let headers = fields(headers);
    match call!(http_fetch_bytes(method, url, headers, body)) {
        0 => Err(failure("fetch")),
        result => parse_response(take_result(result)),
    }
}

/// Encodes headers, joining the values of a repeated name.
fn fields(headers: &[(&str, &str)]) -> String {
    let mut fields: Vec<(&str, String)> = Vec::new();
    for (name, value) in headers {
        let separator = if name.eq_ignore_ascii_case("cookie") {
            "; "
        } else {
            ", "
        };
        match fields
            .iter_mut()
            .find(|(key, _)| key.eq_ignore_ascii_case(name))
        {
            Some((_, values)) => {
                values.push_str(separator);
                values.push_str(value);
            }
            None => fields.push((name, value.to_string())),
        }
    }
    let fields = fields
        .into_iter()
        .map(|(name, value)| (name.to_string(), Json::from(value)));
    Json::Object(fields.collect()).to_string()
}

/// Encodes headers, keeping the values of a repeated name such as `Set-Cookie` separate.
pub(crate) fn lists(headers: &[(&str, &str)]) -> String {
    let mut fields: Vec<(String, Json)> = Vec::new();
    for (name, value) in headers {
        let value = Json::from(*value);
        match fields
            .iter_mut()
            .find(|(key, _)| key.eq_ignore_ascii_case(name))
        {
            Some((_, Json::Array(values))) => values.push(value),
            _ => fields.push((name.to_string(), Json::Array(vec![value]))),
        }
    }
    Json::Object(fields).to_string()
}

/// Like [`lists`], but adds the function's URL prefix to a `Location` that points at one of its own paths.
fn response_lists(headers: &[(&str, &str)]) -> String {
    let redirect = headers.iter().position(|(name, value)| {
        name.eq_ignore_ascii_case("location")
            && value.starts_with('/')
            && !value.starts_with("//")
            && !value.starts_with("/v1/")
    });
    let Some(at) = redirect else {
        return lists(headers);
    };
    let request = Json::parse(&take_result(call!(get_http_request()))).ok();
    let prefix = request.as_ref().and_then(|head| head["prefix"].as_str());
    let location = [prefix.unwrap_or_default(), headers[at].1].concat();
    let mut headers = headers.to_vec();
    headers[at].1 = &location;
    lists(&headers)
}

pub(crate) fn status_and_headers(json: &Json) -> (u16, Vec<(String, String)>) {
    let headers = json["headers"].fields().iter().flat_map(|(name, values)| {
        let texts = values.items().iter().filter_map(Json::as_str);
        texts.map(move |value| (name.clone(), value.to_owned()))
    });
    let status = json["status"].as_i64().unwrap_or_default();
    (status.try_into().unwrap_or_default(), headers.collect())
}

/// Decodes the result of `http_fetch_bytes`.
fn parse_response(mut result: Vec<u8>) -> Result<Response> {
    let end = result.iter().rposition(|byte| *byte == b'\n').unwrap_or(0);
    let head = Json::parse(&result[end..]).map_err(|problem| invalid_response("fetch", problem))?;
    if let Some(problem) = head["error"].as_str() {
        return Err(failure_with_message("fetch", problem));
    }
    let (status, headers) = status_and_headers(&head);
    result.truncate(end);
    Ok(Response {
        status,
        headers,
        body: result,
    })
}

/// Sets the status, headers and body of the HTTP response, which replaces the function's output. Requires
/// `raw_http_response: true` in function.yaml.
///
/// Below `/v1/invoke/NAMESPACE/NAME`, a `Location` such as `/login` gets that prefix, unless it starts with `/v1/`.
pub fn set_response(status: u16, headers: &[(&str, &str)], body: impl AsRef<[u8]>) -> Result<()> {
    let headers = response_lists(headers);
    let body = body.as_ref();
    // SAFETY: the platform reads each argument before it returns, and nothing else.
    let success = unsafe {
        host::set_http_response(
            status.into(),
            headers.as_ptr(),
            headers.len(),
            body.as_ptr(),
            body.len(),
        )
    };
    check_success("set response", success)
}

/// Appends to the body of the response that [`set_response`] started. With `stream: true` in function.yaml the data
/// is sent immediately, and the call blocks while the client is not reading.
pub fn stream(data: impl AsRef<[u8]>) -> Result<()> {
    let data = data.as_ref();
    check_success("stream", call!(stream_http_response(data)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_keep_their_bytes() {
        let parse_response = |result: &[u8]| parse_response(result.to_vec());
        let json = "é\n{\"status\":404,\"headers\":{\"Set-Cookie\":[\"a\",\"b\"]}}";
        let response = parse_response(json.as_bytes()).unwrap();
        assert_eq!(response.header("set-cookie"), Some("a"));
        assert!(response.header("date").is_none() && response.json().is_err());
        let cookie = |value: &str| ("Set-Cookie".to_owned(), value.to_owned());
        assert_eq!(
            (response.status, response.headers),
            (404, vec![cookie("a"), cookie("b")])
        );
        assert_eq!(response.body, "é".as_bytes());
        let response = parse_response(b"\n\xff\n\n{\"status\":200}");
        assert_eq!(response.unwrap().body, b"\n\xff\n");
        let rejected = parse_response(br#"{"status":0,"error":"refused"}"#).unwrap_err();
        assert_eq!(rejected.to_string(), "fetch: refused");
        assert_eq!(fields(&[("A", "b\"")]), r#"{"A":"b\""}"#);
        let repeated = [("Accept", "a"), ("accept", "b")];
        assert_eq!(fields(&repeated), r#"{"Accept":"a, b"}"#);
        let cookies = [("Set-Cookie", "a"), ("B", "c"), ("Set-Cookie", "b")];
        assert_eq!(lists(&cookies), r#"{"Set-Cookie":["a","b"],"B":["c"]}"#);
    }
}
