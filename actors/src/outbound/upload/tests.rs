//! Streamed request bodies, against sockets on loopback.

use std::future::poll_fn;
use std::net::Ipv4Addr;
use std::time::Duration;

use orama_proto::Namespace;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;

use crate::outbound::tests::client;
use crate::outbound::{Connection, Failure, Mode, Outbound, Problem, Request, connection};
use crate::runtime::operations::{Input, test_input};

const SHORT: Duration = Duration::from_millis(100);
const RESPONSE: &[u8] = b"HTTP/1.1 201 X\r\ncontent-length: 0\r\n\r\n";

async fn listen() -> TcpListener {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap()
}

fn request(server: &TcpListener) -> Request {
    Request {
        method: "PUT".into(),
        url: format!("http://{}/", server.local_addr().unwrap()),
        ..Request::default()
    }
}

/// Sends `input`, and returns the status of the response.
async fn put(outbound: &Outbound, server: &TcpListener, input: Input) -> Result<u16, Failure> {
    let namespace = Namespace::parse("shop").unwrap();
    let mode = Mode::Stream {
        follows_redirects: true,
    };
    let deadline = Instant::now() + outbound.timeout;
    let begin = outbound.begin(
        &outbound.slots.requests,
        &namespace,
        request(server),
        Some(input),
        mode,
        deadline,
    );
    let open_response = begin.await?;
    Ok(open_response.response.status().as_u16())
}

async fn read_until(socket: &mut TcpStream, end: &str) -> String {
    let mut received = Vec::new();
    while !received.ends_with(end.as_bytes()) {
        received.push(socket.read_u8().await.unwrap());
    }
    String::from_utf8(received).unwrap()
}

#[tokio::test]
async fn slow_guest_and_slow_response_are_not_a_stall() {
    let mut outbound = client();
    outbound.stall_timeout = SHORT;
    let server = listen().await;
    let (writer, input) = test_input(None);
    let peer = async {
        let (mut socket, _) = server.accept().await.unwrap();
        let head = read_until(&mut socket, "\r\n\r\n").await;
        assert!(head.contains("transfer-encoding: chunked"), "{head}");
        tokio::time::sleep(3 * SHORT).await;
        writer.end();
        assert_eq!(read_until(&mut socket, "\r\n\r\n").await, "0\r\n\r\n");
        tokio::time::sleep(3 * SHORT).await;
        socket.write_all(RESPONSE).await.unwrap();
        socket
    };
    let (status, _socket) = tokio::join!(put(&outbound, &server, input), peer);
    assert_eq!(status.unwrap(), 201);
}

#[tokio::test]
async fn body_without_a_length_is_sent_after_an_http_1_0_response() {
    let outbound = client();
    let server = listen().await;
    let response = b"HTTP/1.0 201 X\r\nconnection: keep-alive\r\ncontent-length: 0\r\n\r\n";
    let mut kept_alive = Vec::new();
    for length in [Some(3), None, None] {
        let (writer, input) = test_input(length);
        assert_eq!(writer.write(b"abc"), Ok(3));
        writer.end();
        let end = length.map_or("\r\nabc\r\n0\r\n\r\n", |_| "\r\n\r\nabc");
        let peer = async {
            let (mut socket, _) = server.accept().await.unwrap();
            read_until(&mut socket, end).await;
            socket.write_all(response).await.unwrap();
            socket
        };
        let exchange = async { tokio::join!(put(&outbound, &server, input), peer) };
        let exchange = tokio::time::timeout(Duration::from_secs(60), exchange);
        let (status, socket) = exchange.await.expect("the body needs a new connection");
        assert_eq!(status.unwrap(), 201);
        kept_alive.push(socket);
    }
}

#[tokio::test]
async fn server_that_stops_reading_fails_the_request() {
    let mut outbound = client();
    outbound.stall_timeout = SHORT;
    let server = listen().await;
    let (writer, input) = test_input(None);
    let chunk = vec![7; 65_536];
    let write = async {
        while writer.write(&chunk).is_ok() {
            poll_fn(|cx| writer.poll_room(cx)).await;
        }
        std::future::pending::<()>().await;
    };
    let failure = tokio::select! {
        sent = put(&outbound, &server, input) => sent.unwrap_err(),
        () = write => unreachable!(),
    };
    assert!(matches!(failure.problem, Problem::Stalled), "{failure:?}");
}

#[tokio::test]
async fn aborted_body_is_incomplete_even_with_all_of_its_bytes() {
    let outbound = client();
    let server = listen().await;
    let (writer, input) = test_input(Some(6));
    let peer = async {
        assert_eq!(writer.write(b"abc"), Ok(3));
        let (mut socket, _) = server.accept().await.unwrap();
        let received = read_until(&mut socket, "\r\n\r\nabc").await;
        assert!(received.contains("content-length: 6"), "{received}");
        assert_eq!(writer.write(b"def"), Ok(3));
        tokio::time::sleep(SHORT).await;
        drop(writer);
        let mut rest = Vec::new();
        socket.read_to_end(&mut rest).await.unwrap();
        assert_eq!(rest, b"");
    };
    let (sent, ()) = tokio::join!(put(&outbound, &server, input), peer);
    let message = sent.unwrap_err().to_string();
    assert_eq!(message, "the body was aborted before its end");
}

#[tokio::test]
async fn response_can_arrive_before_the_end_of_the_body() {
    let outbound = client();
    let server = listen().await;
    let (_writer, input) = test_input(Some(1 << 30));
    let peer = async {
        let (mut socket, _) = server.accept().await.unwrap();
        read_until(&mut socket, "\r\n\r\n").await;
        socket.write_all(RESPONSE).await.unwrap();
        socket
    };
    let (status, _socket) = tokio::join!(put(&outbound, &server, input), peer);
    assert_eq!(status.unwrap(), 201);
}

#[tokio::test]
async fn buffered_request_can_wait_longer_than_the_usual_timeout() {
    let mut outbound = client();
    outbound.timeout = SHORT;
    let server = listen().await;
    let namespace = Namespace::parse("shop").unwrap();
    let deadline = Instant::now() + Duration::from_secs(600);
    let peer = async {
        let (mut socket, _) = server.accept().await.unwrap();
        read_until(&mut socket, "\r\n\r\n").await;
        tokio::time::sleep(3 * SHORT).await;
        socket.write_all(RESPONSE).await.unwrap();
        socket
    };
    let sent = outbound.send_until(
        &outbound.slots.requests,
        &namespace,
        request(&server),
        deadline,
        crate::runtime::call_deadline::CallDeadline::default(),
    );
    let (response, _socket) = tokio::join!(sent, peer);
    assert_eq!(response.unwrap().status, 201);
}

#[test]
fn streamed_body_never_shares_a_connection() {
    let mode = Mode::Stream {
        follows_redirects: true,
    };
    let (_writer, input) = test_input(None);
    let apple = "api.push.apple.com";
    assert_eq!(connection(mode, apple, None), Connection::Any);
    assert_eq!(connection(mode, apple, Some(&input)), Connection::NewHttp1);
}
