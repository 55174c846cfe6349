//! Conditional and range requests for content with an ETag. Used for stored files and static assets.

use actix_web::body::SizedStream;
use actix_web::http::StatusCode;
use actix_web::http::header::{
    ACCEPT_RANGES, ByteRangeSpec, CACHE_CONTROL, CONTENT_TYPE, EntityTag, HeaderName, HeaderValue,
    IfMatch, IfNoneMatch, Range,
};
use actix_web::{HttpMessage, HttpRequest, HttpResponse};
use bytes::Bytes;
use futures::Stream;
use orama_proto::ApiError;

use super::headers::{CONTENT_RANGE, ETAG, IF_RANGE};
use super::pipeline::Call;
use super::respond;

/// The metadata of the content to send.
pub(super) struct Download<'a> {
    /// The entity tag, with its quotes.
    pub(super) tag: &'a str,
    pub(super) bytes: u64,
    pub(super) content_type: &'a str,
    pub(super) cache_control: &'a str,
}

impl Download<'_> {
    /// Builds the response according to the conditional and range headers. `read` returns the bytes of a range.
    pub(super) fn to_response<S>(
        &self,
        call: &Call,
        read: impl FnOnce(u64, u64) -> S,
    ) -> HttpResponse
    where
        S: Stream<Item = Result<Bytes, ApiError>> + 'static,
    {
        let Self { tag, bytes, .. } = *self;
        let request = &call.request;
        if let Some(IfMatch::Items(tags)) = request.get_header()
            && !contains(&tags, tag)
        {
            return precondition_failed(call);
        }
        if is_cached(request, tag) {
            return self.tagged(HttpResponse::new(StatusCode::NOT_MODIFIED));
        }
        let part = requested_part(request, tag).map(|part| part.to_satisfiable_range(bytes));
        let (status, from, until) = match part {
            Some(Some((first, last))) => (StatusCode::PARTIAL_CONTENT, first, last + 1),
            Some(None) => return range_not_satisfiable(call, bytes),
            None => (StatusCode::OK, 0, bytes),
        };
        let body = SizedStream::new(until - from, read(from, until));
        let mut response = HttpResponse::with_body(status, body).map_into_boxed_body();
        set(&mut response, CONTENT_TYPE, self.content_type);
        set(&mut response, ACCEPT_RANGES, "bytes");
        if part.is_some() {
            let range = format!("bytes {from}-{}/{bytes}", until - 1);
            set(&mut response, CONTENT_RANGE, &range);
        }
        self.tagged(response)
    }

    fn tagged(&self, mut response: HttpResponse) -> HttpResponse {
        set(&mut response, ETAG, self.tag);
        set(&mut response, CACHE_CONTROL, self.cache_control);
        response
    }
}

/// Sets a header, unless the text is not a valid header value.
pub(super) fn set(response: &mut HttpResponse, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(name, value);
    }
}

/// `None` means the whole file, also for an invalid range, for several ranges, or if `If-Range` names another version.
fn requested_part(request: &HttpRequest, tag: &str) -> Option<ByteRangeSpec> {
    let is_same_version = request.headers().get(IF_RANGE).is_none_or(|it| it == tag);
    match request.get_header()? {
        Range::Bytes(mut parts) if is_same_version && parts.len() == 1 => parts.pop(),
        _ => None,
    }
}

/// Whether `If-None-Match` matches `tag`, which has its quotes.
pub(super) fn is_cached(request: &HttpRequest, tag: &str) -> bool {
    match request.get_header() {
        Some(IfNoneMatch::Any) => true,
        Some(IfNoneMatch::Items(tags)) => contains(&tags, tag),
        None => false,
    }
}

/// Weak tags count too, because a proxy that compresses a response weakens its tag.
fn contains(tags: &[EntityTag], tag: &str) -> bool {
    tags.iter().any(|it| it.tag() == tag.trim_matches('"'))
}

/// The response when `If-Match` does not match.
fn precondition_failed(call: &Call) -> HttpResponse {
    let error = ApiError::validation("the file's ETag does not match If-Match");
    let mut response = respond::error(error, &call.request_id);
    *response.status_mut() = StatusCode::PRECONDITION_FAILED;
    response
}

/// The response when the file does not have the requested part.
fn range_not_satisfiable(call: &Call, bytes: u64) -> HttpResponse {
    let error = ApiError::validation(format!(
        "the file has {bytes} bytes, none of them in this range"
    ));
    let mut response = respond::error(error, &call.request_id);
    *response.status_mut() = StatusCode::RANGE_NOT_SATISFIABLE;
    set(&mut response, CONTENT_RANGE, &format!("bytes */{bytes}"));
    response
}

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;

    use super::*;

    #[test]
    fn range_header_follows_http_semantics() {
        let part = |range, bytes| {
            let request = TestRequest::get().insert_header(("range", range));
            requested_part(&request.to_http_request(), "\"a\"")
                .map(|part| part.to_satisfiable_range(bytes))
        };
        for (range, expected) in [
            ("bytes=0-0", Some((0, 0))),
            ("bytes=2-", Some((2, 9))),
            ("bytes=-3", Some((7, 9))),
            ("bytes=-30", Some((0, 9))),
            ("bytes=5-99", Some((5, 9))),
            ("bytes=10-", None),
            ("bytes=-0", None),
        ] {
            assert_eq!(part(range, 10), Some(expected), "{range}");
        }
        assert_eq!(part("bytes=0-", 0), Some(None));
        for whole_file in ["bytes=5-2", "bytes=0-1,3-4", "lines=0-1", "bytes=a-b"] {
            assert_eq!(part(whole_file, 10), None, "{whole_file}");
        }
    }

    #[test]
    fn if_none_match_takes_wildcards_weak_tags_and_lists() {
        let matches = |tags| {
            let request = TestRequest::get().insert_header(("if-none-match", tags));
            is_cached(&request.to_http_request(), "\"a\"")
        };
        for tags in ["*", "\"a\"", "W/\"a\"", "\"b\", \"a\""] {
            assert!(matches(tags), "{tags}");
        }
        for tags in ["", "a", "\"ab\"", "\"b\", \"c\""] {
            assert!(!matches(tags), "{tags}");
        }
    }
}
