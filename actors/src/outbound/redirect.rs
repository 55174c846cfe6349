//! The request that follows a redirect. The HTTP client follows none itself, because each destination needs its own
//! checks and connection pool.

use reqwest::header::{
    AUTHORIZATION, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, LOCATION,
    TRANSFER_ENCODING, WWW_AUTHENTICATE,
};
use reqwest::{Method, Request, Response};

use super::{Failure, Problem};

/// What is kept of a request while it is sent.
pub(super) struct Sent {
    request: Request,
    /// False for a streamed body, which can be sent only once.
    is_complete: bool,
}

impl Sent {
    pub(super) fn keep(request: &Request) -> Self {
        let copy = request.try_clone();
        let is_complete = copy.is_some();
        let request = copy.unwrap_or_else(|| {
            let mut head = Request::new(request.method().clone(), request.url().clone());
            *head.headers_mut() = request.headers().clone();
            head
        });
        Self {
            request,
            is_complete,
        }
    }

    /// The same request, if sending it twice does no harm.
    pub(super) fn repeat(&self) -> Option<Request> {
        let is_idempotent = [Method::GET, Method::HEAD].contains(self.request.method());
        self.request
            .try_clone()
            .filter(|_| is_idempotent && self.is_complete)
    }

    /// The next request, or `None` if the response is final.
    pub(super) fn follow(self, response: &Response) -> Result<Option<Request>, Failure> {
        let mut request = self.request;
        let drops_body = match response.status().as_u16() {
            301 | 302 => request.method() == Method::POST,
            303 => true,
            307 | 308 => false,
            _ => return Ok(None),
        };
        let target = response
            .headers()
            .get(LOCATION)
            .and_then(|location| str::from_utf8(location.as_bytes()).ok())
            .and_then(|location| request.url().join(location).ok());
        let Some(mut target) = target.filter(|_| drops_body || self.is_complete) else {
            return Ok(None);
        };
        if !["http", "https"].contains(&target.scheme()) {
            let text = format!("cannot follow a redirect to {}:", target.scheme());
            return Err(Failure::new(0, Problem::Failed(text)));
        }
        // These fail only for URLs without a host.
        let _ = target.set_username("");
        let _ = target.set_password(None);
        if drops_body {
            if request.method() != Method::HEAD {
                *request.method_mut() = Method::GET;
            }
            *request.body_mut() = None;
            for name in [
                CONTENT_TYPE,
                CONTENT_LENGTH,
                CONTENT_ENCODING,
                TRANSFER_ENCODING,
            ] {
                request.headers_mut().remove(name);
            }
        }
        if target.origin() != request.url().origin() {
            for name in [AUTHORIZATION, COOKIE, WWW_AUTHENTICATE] {
                request.headers_mut().remove(name);
            }
            request.headers_mut().remove("cookie2");
        }
        *request.url_mut() = target;
        Ok(Some(request))
    }
}

#[cfg(test)]
mod tests {
    use crate::outbound::Request;
    use crate::outbound::tests::{Upstream, client, respond, send};

    #[tokio::test]
    async fn a_redirect_keeps_the_body_by_its_status_and_credentials_by_its_origin() {
        let other = Upstream::start(|request| respond(200, "", request.as_bytes())).await;
        let first = Upstream::start(|request| {
            let target = request.split(' ').nth(1).unwrap();
            match target[1..].split_once('?') {
                Some((status, to)) => {
                    respond(status.parse().unwrap(), &format!("location: {to}\r\n"), b"")
                }
                None => respond(200, "", request.as_bytes()),
            }
        })
        .await;
        let client = client();
        for (method, status, next) in [
            ("POST", 301, "GET"),
            ("POST", 302, "GET"),
            ("PUT", 302, "PUT"),
            ("PUT", 303, "GET"),
            ("POST", 307, "POST"),
            ("POST", 308, "POST"),
        ] {
            for (to, is_same_origin) in [("/end".to_owned(), true), (other.url("/end"), false)] {
                let request = Request {
                    method: method.into(),
                    url: format!("http://ada:pass@{}/{status}?{to}", first.address),
                    headers: vec![
                        ("cookie".into(), "a=1".into()),
                        ("content-type".into(), "text/plain".into()),
                    ],
                    body: "order".into(),
                };
                let seen = String::from_utf8(send(&client, request).await.unwrap().body).unwrap();
                assert!(seen.starts_with(&format!("{next} /end ")), "{seen}");
                for part in ["order", "content-type"] {
                    assert_eq!(seen.contains(part), next != "GET", "{seen}");
                }
                for part in ["cookie: a=1", "authorization: Basic YWRhOnBhc3M="] {
                    assert_eq!(seen.contains(part), is_same_origin, "{seen}");
                }
            }
        }
    }
}
