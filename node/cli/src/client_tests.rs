//! Tests of the HTTP client against a mock gateway.

use super::*;
use crate::error::Exit;
use crate::scripted::ScriptedGateway;

fn client(url: &str) -> Client {
    let token = Token::new("ak_test:default".into());
    Client::new(Url::parse(url).unwrap(), Some(token)).unwrap()
}

#[tokio::test]
async fn all_error_formats_parse_as_api_failure() {
    let envelope = r#"{"ok":false,"error":{"code":"NOT_FOUND","message":"no f","retryable":false,"request_id":"r1"},"message":"no f"}"#;
    for (status, body, code, message, id, exit) in [
        (404, envelope, "NOT_FOUND", "no f", "r1", Exit::NotFound),
        (
            401,
            r#"{"error":"missing API key"}"#,
            "",
            "missing API key",
            "hdr",
            Exit::Auth,
        ),
        (
            500,
            r#"{"request_id":"r2","status":"error","error":"trap"}"#,
            "",
            "trap",
            "r2",
            Exit::Error,
        ),
        (
            503,
            "<html>busy</html>",
            "",
            "<html>busy</html>",
            "hdr",
            Exit::Unavailable,
        ),
        (
            502,
            "",
            "",
            "the response has no body",
            "hdr",
            Exit::Unavailable,
        ),
        (
            418,
            r#"{"error":{"code":"NEWER_CODE","message":"m"}}"#,
            "NEWER_CODE",
            "m",
            "hdr",
            Exit::Error,
        ),
        (302, "", "", "the response has no body", "hdr", Exit::Error),
    ] {
        let server = ScriptedGateway::start(vec![(status, body.to_owned())]).await;
        let error = client(&server.url)
            .get(&["functions", "f"], &[])
            .await
            .err()
            .unwrap();
        assert_eq!(error.exit(), Some(exit), "{status} {body}");
        let CliError::Api(failure) = error else {
            panic!("{error}");
        };
        assert_eq!(
            (
                failure.status,
                failure.code.as_str(),
                failure.message.as_str()
            ),
            (status, code, message)
        );
        assert_eq!(failure.request_id.as_deref(), Some(id));
    }
}

#[tokio::test]
async fn request_escapes_path_segments_and_sends_credential() {
    let server = ScriptedGateway::start(vec![(200, "{}".into()), (200, "{}".into())]).await;
    let client = client(&format!("{}/base/", server.url));
    client
        .get(&["functions", "a/b?c#d é"], &[("q", "x&y")])
        .await
        .unwrap();
    client.delete(&["functions", "f@2"]).await.unwrap();
    let requests = server.requests();
    assert!(
        requests[0].starts_with("GET /base/v1/functions/a%2Fb%3Fc%23d%20%C3%A9?q=x%26y HTTP/1.1"),
        "{}",
        requests[0]
    );
    assert!(requests[0].contains("\r\nauthorization: Bearer ak_test:default\r\n"));
    assert!(requests[1].starts_with("DELETE /base/v1/functions/f@2 "));
    for dots in ["", ".", ".."] {
        let error = client.delete(&["functions", dots]).await.err().unwrap();
        assert_eq!(error.exit(), Some(Exit::Usage));
    }
}

#[tokio::test]
async fn redirects_are_not_followed() {
    let other = ScriptedGateway::start(vec![(200, "{}".into())]).await;
    let location = format!("location: {}/v1/functions\r\n", other.url);
    let server = ScriptedGateway::with_headers(vec![(307, String::new())], location).await;
    assert!(client(&server.url).get(&["functions"], &[]).await.is_err());
    assert_eq!(other.requests().len(), 0);
}

#[tokio::test]
async fn unreachable_gateway_exits_as_unavailable() {
    // A socket that does not listen refuses connections, and keeps other tests off its port.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let url = format!("http://{}", socket.local_addr().unwrap());
    let error = client(&url).get(&["functions"], &[]).await.err().unwrap();
    assert_eq!(error.exit(), Some(Exit::Unavailable));
    assert!(
        error.to_string().contains(&url) && error.hint().is_some(),
        "{error}"
    );
}

#[tokio::test]
async fn plain_http_to_a_tls_port_hints_at_https() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    // The record that a TLS server sends when it cannot decode a handshake.
    const TLS_ALERT: [u8; 7] = [21, 3, 3, 0, 2, 2, 50];
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = client(&format!("http://{}", listener.local_addr().unwrap()));
    let server = async {
        let (mut socket, _) = listener.accept().await.unwrap();
        socket.read_u8().await.unwrap();
        socket.write_all(&TLS_ALERT).await.unwrap();
        socket
    };
    let (_socket, response) = tokio::join!(server, client.get(&["functions"], &[]));
    assert_eq!(
        response.err().unwrap().hint().unwrap(),
        "if the node serves TLS, its URL must start with https://"
    );
}

#[test]
fn only_loopback_skips_the_proxy() {
    for (url, loopback) in [
        ("http://localhost:1", true),
        ("http://127.9.9.9", true),
        ("http://[::1]:2", true),
        ("http://10.0.0.1", false),
        ("http://localhost.evil.test", false),
    ] {
        assert_eq!(is_loopback(&Url::parse(url).unwrap()), loopback, "{url}");
    }
}
