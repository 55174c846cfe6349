//! Host functions that set the status, headers and body of the HTTP response, and stream it.

use std::collections::BTreeMap;

use bytes::Bytes;
use orama_proto::http::{HEADERS_MAX, HttpHead};
use orama_proto::limits::{KIB, OUTPUT_MAX_BYTES};
use serde::Deserialize;
use wasmtime::Caller;

use crate::hostfn::bytes::{text, warn};
use crate::outbound::check_headers;
use crate::runtime::guest::{Guest, GuestResponse};
use crate::runtime::import::{Import, import};
use crate::runtime::memory::split;
use crate::runtime::{HttpExchange, ResponsePart, slices};

/// Longest JSON of headers.
const HEADERS_MAX_BYTES: usize = 64 * KIB;
/// A body that is sent while the guest runs leaves its memory in pieces of this size.
const PIECE_BYTES: u32 = 32 * KIB as u32;
const NOT_IN_MEMORY: &str = "the body is not within the function's memory";
const CALLER_LEFT: &str = "the caller has disconnected";

pub(crate) const FAMILY: &[Import] = &[
    import!(set_http_response(status: u32, headers: u32, headers_len: u32, body: u32, body_len: u32) -> u32 = set),
    import!(async stream_http_response(data: u32, data_len: u32) -> u32 = stream),
];

/// One value, or several for a header that comes more than once. So the headers that `http_fetch` returns can
/// be passed on.
#[derive(Deserialize)]
#[serde(untagged)]
enum Values {
    One(String),
    Many(Vec<String>),
}

/// Returns 1 when the response was accepted, and 0 when the guest's log says why not.
fn set(
    caller: &mut Caller<'_, Guest>,
    status: u32,
    headers: u32,
    headers_len: u32,
    body: u32,
    body_len: u32,
) -> u32 {
    let guest = caller.data();
    // Whoever reads the request answers it, too.
    let allowed = guest.function.spec.options.raw_http_response || guest.http_request.is_some();
    match answer(
        caller,
        allowed,
        status,
        (headers, headers_len),
        (body, body_len),
    ) {
        Ok(answer) => {
            caller.data_mut().http = Some(answer);
            1
        }
        Err(problem) => {
            warn(caller, &format!("set_http_response: {problem}"));
            0
        }
    }
}

fn answer(
    caller: &mut Caller<'_, Guest>,
    allowed: bool,
    status: u32,
    headers: (u32, u32),
    (body, body_len): (u32, u32),
) -> Result<GuestResponse, String> {
    if !allowed {
        return Err("the function is deployed without `raw_http_response: true`, and is not handling an HTTP request".into());
    }
    let http = caller.data().http_request.as_ref();
    if caller.data().has_responded || http.is_some_and(|http| http.has_begun()) {
        return Err("the response has already started".into());
    }
    let status = u16::try_from(status)
        .ok()
        .filter(|status| (200..600).contains(status));
    let status = status.ok_or("the status must be 200 to 599")?;
    let headers = text(caller, "the JSON of headers", headers, HEADERS_MAX_BYTES)?;
    let headers = match &*headers {
        "" => None,
        json => {
            serde_json::from_str::<Option<BTreeMap<String, Values>>>(json).map_err(|error| {
                format!("the headers must be a JSON object such as {{\"Location\":\"/\"}}: {error}")
            })?
        }
    };
    let mut pairs = Vec::new();
    for (name, values) in headers.unwrap_or_default() {
        match values {
            Values::One(value) => pairs.push((name, value)),
            Values::Many(values) => {
                pairs.extend(values.into_iter().map(|value| (name.clone(), value)))
            }
        }
    }
    if pairs.len() > HEADERS_MAX {
        return Err(format!(
            "{} headers, the limit is {HEADERS_MAX}",
            pairs.len()
        ));
    }
    check_headers(&pairs).map_err(|failure| failure.to_string())?;
    if body_len as usize > OUTPUT_MAX_BYTES {
        return Err(format!(
            "the body has {body_len} bytes, the limit is {OUTPUT_MAX_BYTES}"
        ));
    }
    let kept = caller.data().account.keep(body_len as usize);
    kept.map_err(|stop| stop.to_string())?;
    let body = split(caller).0.read(body, body_len).map(<[u8]>::to_vec);
    Ok(GuestResponse {
        head: HttpHead {
            status,
            headers: pairs,
        },
        body: body.map_err(|_| NOT_IN_MEMORY)?,
        sent: 0,
    })
}

/// Adds to the body of the response that was set. Returns 1, or 0 when the guest's log says why not.
async fn stream(
    mut caller: Caller<'_, Guest>,
    data: u32,
    data_len: u32,
) -> Result<u32, wasmtime::Error> {
    let http = caller.data().http_request.clone();
    let added = match (
        http.filter(|http| http.streams()),
        caller.data_mut().http.take(),
    ) {
        (_, None) => Err("call set_http_response first, to set the status and headers".to_owned()),
        (http, Some(mut answer)) => {
            let added = match http {
                _ if caller.data().has_responded => Err("the response is finished".to_owned()),
                Some(http) => send(&mut caller, &http, &mut answer, data, data_len).await,
                None => keep(&mut caller, &mut answer, data, data_len),
            };
            caller.data_mut().http = Some(answer);
            added
        }
    };
    if let Err(problem) = &added {
        warn(&mut caller, &format!("stream_http_response: {problem}"));
    }
    Ok(u32::from(added.is_ok()))
}

/// Sends what was set and is not sent yet, and then the data. The guest waits as long as its caller does not read.
async fn send(
    caller: &mut Caller<'_, Guest>,
    http: &HttpExchange,
    answer: &mut GuestResponse,
    data: u32,
    data_len: u32,
) -> Result<(), String> {
    if matches!(answer.head.status, 204 | 304) {
        return Err("a response with this status cannot have a body".into());
    }
    split(caller)
        .0
        .read(data, data_len)
        .map_err(|_| NOT_IN_MEMORY)?;
    let set = std::mem::take(&mut answer.body);
    answer.sent += set.len() as u64 + u64::from(data_len);
    let head = (!http.has_begun()).then(|| ResponsePart::Head(answer.head.clone()));
    let set = set.chunks(PIECE_BYTES as usize);
    let mut first = head
        .into_iter()
        .chain(set.map(|piece| ResponsePart::Body(Bytes::copy_from_slice(piece))));
    let mut places = (0..data_len).step_by(PIECE_BYTES as usize);
    loop {
        let part = match first.next() {
            Some(part) => part,
            None => {
                let Some(at) = places.next() else {
                    return Ok(());
                };
                let (memory, _) = split(caller);
                let piece = memory.read(data + at, PIECE_BYTES.min(data_len - at));
                ResponsePart::Body(Bytes::copy_from_slice(piece.map_err(|_| NOT_IN_MEMORY)?))
            }
        };
        if !slices::wait(caller, http.writable()).await {
            return Err(CALLER_LEFT.into());
        }
        http.push(part);
    }
}

/// Remembers that the guest's log says why its answer is held back.
#[derive(Default)]
struct ToldOfStream(bool);

/// Keeps the data for a caller who gets the whole answer at the end.
fn keep(
    caller: &mut Caller<'_, Guest>,
    answer: &mut GuestResponse,
    data: u32,
    data_len: u32,
) -> Result<(), String> {
    let (memory, guest) = split(caller);
    let told = std::mem::replace(&mut guest.notes.of::<ToldOfStream>().0, true);
    if !told && !guest.function.spec.options.stream {
        guest.log.warn("without `stream: true` in function.yaml the response is buffered until the function returns");
    }
    let all = answer.body.len() + data_len as usize;
    if all > OUTPUT_MAX_BYTES {
        return Err(format!(
            "the body would have {all} bytes, the limit is {OUTPUT_MAX_BYTES}"
        ));
    }
    guest.account.keep(all).map_err(|stop| stop.to_string())?;
    let data = memory.read(data, data_len).map_err(|_| NOT_IN_MEMORY)?;
    answer.body.extend_from_slice(data);
    Ok(())
}
