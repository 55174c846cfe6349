//! Tests of the responses to invocations.

use actix_web::body::{MessageBody, to_bytes};

use super::*;

async fn response_body(output: &'static [u8]) -> Bytes {
    let response = output_response(Bytes::from_static(output), 3, &RequestId::from("r")).unwrap();
    assert_eq!(
        response.headers().get("content-type").unwrap(),
        "application/json"
    );
    to_bytes(response.into_body()).await.unwrap()
}

#[actix_web::test]
async fn json_passes_unchanged() {
    for output in ["{ \"a\" : 1 }", "42", "null", "\"é\"", " [1]\n", "1e9"] {
        assert_eq!(response_body(output.as_bytes()).await, output);
    }
    let output = Bytes::from_static(b"{}");
    let address = output.as_ptr();
    let response = output_response(output, 0, &RequestId::from("r")).unwrap();
    let body = response.into_body().try_into_bytes().unwrap();
    assert_eq!(body.as_ptr(), address);
}

#[actix_web::test]
async fn non_json_output_is_wrapped_in_an_envelope() {
    for output in ["", "hello", "{broken", "{} {}", "01", "\u{feff}{}", "NaN"] {
        let body: InvokeText =
            serde_json::from_slice(&response_body(output.as_bytes()).await).unwrap();
        assert_eq!((body.output.as_str(), body.duration_ms), (output, 3));
        assert_eq!(body.output_base64, None);
        assert_eq!(body.status, "success");
    }
    for output in [&b"\xff\x00"[..], b"\"\xff\""] {
        let body: InvokeText = serde_json::from_slice(&response_body(output).await).unwrap();
        assert!(body.output.contains('\u{fffd}'));
        assert_eq!(body.output_base64, Some(STANDARD.encode(output)));
    }
}

#[actix_web::test]
async fn function_sets_status_and_headers_except_platform_headers() {
    let header = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    let head = HttpHead {
        status: 302,
        headers: vec![
            header("Location", "/there"),
            header("Set-Cookie", "a=1"),
            header("Set-Cookie", "b=2"),
            header("Content-Length", "99"),
            header("Transfer-Encoding", "chunked"),
            header("X-Request-ID", "mine"),
        ],
    };
    let response = custom_response(head, Bytes::from_static(b"moved"), false);
    let headers = response.headers();
    assert_eq!(
        (response.status().as_u16(), headers.len()),
        (302, 3),
        "{headers:?}"
    );
    assert_eq!(headers.get("location").unwrap(), "/there");
    assert_eq!(to_bytes(response.into_body()).await.unwrap(), "moved");
}

#[actix_web::test]
async fn deep_json_does_not_overflow_the_stack() {
    let deep = format!("{}{}", "[".repeat(1_000_000), "]".repeat(1_000_000));
    let response = output_response(Bytes::from(deep.clone()), 0, &RequestId::from("r")).unwrap();
    assert_eq!(to_bytes(response.into_body()).await.unwrap(), deep);
}
