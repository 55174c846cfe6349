//! Reads and sends large bodies, for `tests/tests/functions/sdk_uploads.rs`.

use std::error::Error;
use std::io::{self, Read};

use orama_fn::{fetch_upload, incoming, set_response, storage_put_reader, Input, Request};

fn main() {
    let mut kept = None;
    orama_fn::serve_reader(|input| {
        if incoming().is_some_and(|request| request.path == "/uploads/keep") {
            let earlier = kept.replace(input).map(io::read_to_string);
            return set_response(200, &[], format!("{earlier:?}")).map(|()| Vec::new());
        }
        match upload(input) {
            Ok(text) => set_response(200, &[], text),
            Err(error) => set_response(500, &[], error.to_string()),
        }
        .map(|()| Vec::new())
    });
}

struct Broken;

impl Read for Broken {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::Error::other("the source broke"))
    }
}

fn put(url: &str, body: impl Read, length: Option<u64>) -> Result<String, Box<dyn Error>> {
    let request = Request {
        method: "PUT",
        url,
        ..Default::default()
    };
    Ok(io::read_to_string(fetch_upload(request, body, length)?)?)
}

fn upload(mut input: Input) -> Result<String, Box<dyn Error>> {
    let request = incoming().ok_or("no HTTP request")?;
    let length = request.header("content-length").map(str::parse).transpose()?;
    let generated = io::Cursor::new(vec![0; 9 << 20]);
    match request.path.trim_start_matches("/uploads/") {
        "count" => Ok(io::copy(&mut input, &mut io::sink())?.to_string()),
        "store" => Ok(storage_put_reader("upload", input, length)?),
        "store-broken" => Ok(storage_put_reader("broken", generated.chain(Broken), None)?),
        "store-short" => Ok(storage_put_reader("short", generated, Some(10 << 20))?),
        "send-first" => {
            let request = Request {
                method: "PUT",
                url: &request.query,
                body: generated.get_ref(),
                ..Default::default()
            };
            Ok(fetch_upload(request, io::empty(), None)?.status.to_string())
        }
        "relay" => put(&request.query, input, length),
        "send" => put(&request.query, generated, None),
        _ => put(&request.query, generated.chain(Broken), None),
    }
}
