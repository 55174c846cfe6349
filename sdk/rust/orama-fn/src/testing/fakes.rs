//! The host functions that a test answers itself.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::Test;
use crate::http::{lists, status_and_headers};
use crate::{base64, object, IncomingRequest, Json, Request, Response, Trigger};

/// Gets the byte arguments of a call, and returns its result.
type Answer = Rc<RefCell<dyn FnMut(&[Vec<u8>]) -> Json>>;

#[derive(Default)]
struct Fakes {
    answers: BTreeMap<&'static str, Answer>,
    response: Option<Response>,
}

thread_local! {
    /// By the id of their test.
    static FAKES: RefCell<BTreeMap<i64, Fakes>> = RefCell::default();
}

fn with_fakes<T>(test: i64, change: impl FnOnce(&mut Fakes) -> T) -> T {
    FAKES.with_borrow_mut(|all| change(all.entry(test).or_default()))
}

fn fake(test: i64, function: &'static str, answer: impl FnMut(&[Vec<u8>]) -> Json + 'static) {
    with_fakes(test, |fakes| {
        fakes
            .answers
            .insert(function, Rc::new(RefCell::new(answer)))
    });
}

fn bytes_result(bytes: impl AsRef<[u8]>) -> Json {
    object! { "bytes": base64::encode(bytes.as_ref()), "is_present": true }
}

fn failure(code: &str, message: &str) -> Json {
    object! { "last_error": object! { "code": code, "message": message } }
}

/// Lists of values by canonical names, such as `Content-Type`.
fn header_lists(headers: &[(String, String)]) -> Json {
    let capitalize = |word: &str| {
        let mut word = word.to_ascii_lowercase();
        if let Some(first) = word.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        word
    };
    let names: Vec<String> = headers
        .iter()
        .map(|(name, _)| name.split_inclusive('-').map(capitalize).collect())
        .collect();
    let pairs: Vec<_> = names
        .iter()
        .zip(headers)
        .map(|(name, (_, value))| (&**name, &**value))
        .collect();
    Json::parse(lists(&pairs).as_bytes()).unwrap_or(Json::Null)
}

impl Test {
    /// Answers the calls of [`fetch`](crate::fetch). An error stands for a failed connection.
    pub fn on_fetch(
        &self,
        mut handler: impl FnMut(Request<'_>) -> Result<Response, String> + 'static,
    ) {
        fake(self.id, "http_fetch_bytes", move |arguments| {
            let method = String::from_utf8_lossy(&arguments[0]);
            let fields = Json::parse(&arguments[2]).unwrap_or(Json::Null);
            let headers: Vec<_> = fields
                .fields()
                .iter()
                .map(|(name, value)| (&**name, value.as_str().unwrap_or_default()))
                .collect();
            let result = handler(Request {
                method: if method.is_empty() { "GET" } else { &method },
                url: &String::from_utf8_lossy(&arguments[1]),
                headers: &headers,
                body: &arguments[3],
            });
            let response = match result {
                Ok(response) => response,
                Err(error) => {
                    let result = bytes_result(object! { "error": &error }.to_string());
                    return Json::Object(
                        [result.fields(), failure("UNAVAILABLE", &error).fields()].concat(),
                    );
                }
            };
            let head = object! {
                "status": i64::from(response.status),
                "headers": header_lists(&response.headers),
            };
            bytes_result([response.body, format!("\n{head}").into()].concat())
        });
    }

    /// Answers the calls of [`invoke`](crate::invoke), by name and input. An error is a code such as `NOT_FOUND`.
    pub fn on_invoke(
        &self,
        mut handler: impl FnMut(&str, &[u8]) -> Result<Vec<u8>, String> + 'static,
    ) {
        fake(self.id, "function_invoke", move |arguments| {
            let name = String::from_utf8_lossy(&arguments[0]);
            match handler(&name, &arguments[1]) {
                Ok(output) => bytes_result(output),
                Err(code) => failure(&code, &format!("{name} failed")),
            }
        });
    }

    /// Sets the result of [`trigger`](crate::trigger), which is `Http` at first.
    pub fn set_trigger(&self, trigger: Trigger) {
        fake(
            self.id,
            "get_trigger",
            move |_| object! { "number": trigger as i64 },
        );
    }

    /// Sets the result of [`incoming`](crate::incoming), by default `GET /`, and forgets the last response.
    pub fn set_request(&self, request: IncomingRequest) {
        let or = |text: String, default: &str| {
            if text.is_empty() {
                default.to_owned()
            } else {
                text
            }
        };
        let head = object! {
            "method": or(request.method, "GET"),
            "host": request.host,
            "path": or(request.path, "/"),
            "query": request.query,
            "headers": header_lists(&request.headers),
            "client": request.client,
        };
        fake(self.id, "get_http_request", move |_| {
            bytes_result(head.to_string())
        });
        with_fakes(self.id, |fakes| fakes.response = None);
    }

    /// What [`set_response`](crate::set_response) has set, with the streamed parts of its body.
    pub fn response(&self) -> Option<Response> {
        with_fakes(self.id, |fakes| fakes.response.clone())
    }
}

/// The result of a call, unless the CLI serves it.
pub(super) fn answer(test: i64, function: &str, call: &str) -> Option<Json> {
    let call = Json::parse(call.as_bytes()).ok()?;
    let decode = |argument: &Json| {
        argument
            .as_str()
            .and_then(base64::decode)
            .unwrap_or_default()
    };
    let arguments: Vec<_> = call["bytes"].items().iter().map(decode).collect();
    let problem = match function {
        "set_http_response" => {
            let head = object! {
                "status": call["numbers"].items().first()?.clone(),
                "headers": Json::parse(&arguments[0]).ok()?,
            };
            let (status, headers) = status_and_headers(&head);
            let body = arguments[1].clone();
            let is_valid = (200..600).contains(&status);
            if is_valid {
                with_fakes(test, |fakes| {
                    fakes.response = Some(Response {
                        status,
                        headers,
                        body,
                    })
                });
            }
            (!is_valid).then_some("the status must be from 200 to 599")
        }
        "stream_http_response" => with_fakes(test, |fakes| {
            if let Some(response) = &mut fakes.response {
                response.body.extend(&arguments[0]);
            }
            fakes
                .response
                .is_none()
                .then_some("no response has been set")
        }),
        _ => {
            // The handler may call the SDK, so it runs outside `with_fakes`.
            let handler = with_fakes(test, |fakes| fakes.answers.get(function).cloned())?;
            let result = handler.borrow_mut()(&arguments);
            return Some(result);
        }
    };
    Some(match problem {
        Some(problem) => failure("INVALID_ARGUMENT", problem),
        None => object! { "number": 1 },
    })
}
