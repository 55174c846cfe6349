//! Tests of sockets on real connections, with an independent client.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use actix_web::{App, HttpRequest, HttpServer, web};
use futures::stream;
use orama_actors::budget::MemoryBudget;
use orama_actors::invoke::BodyMemory;
use orama_proto::limits::{KIB, MIB};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::protocol::frame::Frame as Raw;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::{self, Message as WsMessage};
use tokio_tungstenite::{WebSocketStream, client_async};

use super::*;

const LIMIT: usize = 1_000;

type Client = WebSocketStream<TcpStream>;

/// Messages that sockets at `/flood` have received.
static FLOOD_RECEIVED: AtomicUsize = AtomicUsize::new(0);

/// Messages that sockets at `/leave` have received.
static LEAVE_RECEIVED: AtomicUsize = AtomicUsize::new(0);

/// Each socket sends 50 numbers and then echoes its messages. `/end` only sends the numbers, `/flood` never stops
/// sending, and `/leave` responds slowly.
async fn serve() -> (SocketAddr, Arc<Sockets>) {
    let sockets = Arc::new(
        Sockets::register(8, Duration::from_secs(30), Arc::default(), &Registry::new()).unwrap(),
    );
    let registry = Registry::new();
    let budget = MemoryBudget::register(64 * MIB, &registry).unwrap();
    let memory = BodyMemory::register("tests", MIB, &budget, &registry).unwrap();
    let shared = (Arc::clone(&sockets), Arc::new(memory));
    let server = HttpServer::new(move || {
        let shared = shared.clone();
        App::new().default_service(web::to(move |request: HttpRequest, body: web::Payload| {
            let (sockets, memory) = shared.clone();
            async move {
                let namespace = Namespace::parse("shop").unwrap();
                let opened = sockets.open(&namespace, &request, body.into_inner(), LIMIT, &[]);
                let (response, socket) = match opened.await {
                    Ok(opened) => opened,
                    Err(error) => return HttpResponse::BadRequest().body(error.message),
                };
                let numbers = stream::iter(0..50).map(|n| Frame::Data(n.to_string().into()));
                actix_web::rt::spawn(async move {
                    let bodies = memory.for_namespace(&namespace);
                    let echo = async |messages: Vec<Received>| {
                        let reply = |(message, _)| match message {
                            AggregatedMessage::Text(text) => text.into_bytes(),
                            AggregatedMessage::Binary(bytes) => bytes.len().to_string().into(),
                            other => panic!("{other:?}"),
                        };
                        MessageResult {
                            replies: messages.into_iter().map(reply).collect(),
                            close: None,
                        }
                    };
                    let never = std::future::pending();
                    let ended = match request.path() {
                        "/end" => socket.run(bodies, numbers, echo, never).await,
                        "/flood" => {
                            let frame = Bytes::from("x".repeat(LIMIT));
                            let flood = stream::repeat_with(move || Frame::Data(frame.clone()));
                            let on_messages = async |messages: Vec<_>| {
                                FLOOD_RECEIVED.fetch_add(messages.len(), Relaxed);
                                MessageResult::default()
                            };
                            socket.run(bodies, flood, on_messages, never).await
                        }
                        "/leave" => {
                            let on_messages = async |messages: Vec<_>| {
                                sleep(Duration::from_millis(5)).await;
                                LEAVE_RECEIVED.fetch_add(messages.len(), Relaxed);
                                MessageResult {
                                    replies: vec![Bytes::from_static(b"heard"); messages.len()],
                                    close: None,
                                }
                            };
                            let numbers = numbers.chain(stream::pending());
                            socket.run(bodies, numbers, on_messages, never).await
                        }
                        _ => {
                            let numbers = numbers.chain(stream::pending());
                            socket.run(bodies, numbers, echo, never).await
                        }
                    };
                    ended.close(async {}).await;
                });
                response
            }
        }))
    })
    .workers(1)
    .disable_signals()
    .bind("127.0.0.1:0")
    .unwrap();
    let addr = server.addrs()[0];
    actix_web::rt::spawn(server.run());
    (addr, sockets)
}

async fn connect(addr: SocketAddr, path: &str) -> Result<Client, tungstenite::Error> {
    let stream = TcpStream::connect(addr).await.unwrap();
    let opened = client_async(format!("ws://{addr}{path}"), stream).await;
    opened.map(|(client, _)| client)
}

/// A client that has received the fifty numbers.
async fn connect_and_read_numbers(addr: SocketAddr, path: &str) -> Client {
    let mut client = connect(addr, path).await.unwrap();
    for n in 0..50 {
        assert_eq!(next(&mut client).await, WsMessage::text(n.to_string()));
    }
    client
}

async fn next(client: &mut Client) -> WsMessage {
    let next = timeout(Duration::from_secs(20), client.next()).await;
    next.unwrap().unwrap().unwrap()
}

/// The gateway's close code. Also checks that the connection ends then.
async fn close_code(client: &mut Client) -> Option<u16> {
    let code = match next(client).await {
        WsMessage::Close(frame) => frame.map(|frame| frame.code.into()),
        other => panic!("{other:?}"),
    };
    let end = timeout(Duration::from_secs(20), client.next()).await;
    assert!(end.unwrap().is_none_or(|end| end.is_err()));
    code
}

#[actix_web::test]
async fn socket_exchanges_messages_in_order_and_closes_cleanly() {
    let (addr, sockets) = serve().await;
    let mut client = connect_and_read_numbers(addr, "/").await;
    client.send(WsMessage::text("grüße")).await.unwrap();
    assert_eq!(next(&mut client).await, WsMessage::text("grüße"));
    client.send(WsMessage::binary(vec![0; 7])).await.unwrap();
    assert_eq!(next(&mut client).await, WsMessage::text("7"));
    client.send(WsMessage::Ping("p".into())).await.unwrap();
    assert_eq!(next(&mut client).await, WsMessage::Pong("p".into()));
    // A fragmented message, with a ping between the fragments.
    let fragment = |text: &'static str, code, last| {
        let code = OpCode::Data(code);
        WsMessage::Frame(Raw::message(text, code, last))
    };
    for part in [
        fragment("a", Data::Text, false),
        WsMessage::Ping("q".into()),
        fragment("b", Data::Continue, true),
    ] {
        client.send(part).await.unwrap();
    }
    assert_eq!(next(&mut client).await, WsMessage::Pong("q".into()));
    assert_eq!(next(&mut client).await, WsMessage::text("ab"));
    client.close(None).await.unwrap();
    assert_eq!(close_code(&mut client).await, None);
    // Its slot is free again.
    while sockets.slots.used() > 0 {
        sleep(Duration::from_millis(1)).await;
    }
}

#[actix_web::test]
async fn messages_before_a_close_frame_are_handled() {
    let (addr, _sockets) = serve().await;
    let mut client = connect_and_read_numbers(addr, "/").await;
    for sent in [
        WsMessage::text("a"),
        WsMessage::text("b"),
        WsMessage::Close(None),
    ] {
        client.feed(sent).await.unwrap();
    }
    client.flush().await.unwrap();
    assert_eq!(next(&mut client).await, WsMessage::text("a"));
    assert_eq!(next(&mut client).await, WsMessage::text("b"));
    assert_eq!(close_code(&mut client).await, None);
}

#[actix_web::test]
async fn messages_before_an_abrupt_disconnect_are_handled() {
    let (addr, _sockets) = serve().await;
    for sent in [1, 32, 500] {
        let before = LEAVE_RECEIVED.load(Relaxed);
        let mut client = connect(addr, "/leave").await.unwrap();
        for n in 0..sent {
            client.feed(WsMessage::text(n.to_string())).await.unwrap();
        }
        client.flush().await.unwrap();
        // Disconnects without a close handshake.
        drop(client);
        while LEAVE_RECEIVED.load(Relaxed) < before + sent {
            sleep(Duration::from_millis(1)).await;
        }
    }
}

#[actix_web::test]
async fn close_code_matches_the_cause() {
    let (addr, sockets) = serve().await;
    let mut ended = connect_and_read_numbers(addr, "/end").await;
    assert_eq!(close_code(&mut ended).await, Some(1000));
    let long = "x".repeat(LIMIT + 1);
    let fragment =
        |code| WsMessage::Frame(Raw::message("x".repeat(600), OpCode::Data(code), false));
    let invalid_utf8 = Raw::message(vec![0xff], OpCode::Data(Data::Text), true);
    for (messages, code) in [
        (vec![WsMessage::text(long)], 1009),
        (vec![fragment(Data::Text), fragment(Data::Continue)], 1009),
        (vec![WsMessage::Frame(invalid_utf8)], 1007),
        (vec![fragment(Data::Continue)], 1002),
    ] {
        let mut client = connect_and_read_numbers(addr, "/").await;
        for message in messages {
            client.send(message).await.unwrap();
        }
        assert_eq!(close_code(&mut client).await, Some(code));
    }
    let mut open = connect_and_read_numbers(addr, "/").await;
    sockets.close();
    assert_eq!(close_code(&mut open).await, Some(1012));
    // Sockets that are opened during shutdown are closed too.
    let mut late = connect(addr, "/").await.unwrap();
    assert_eq!(close_code(&mut late).await, Some(1012));
}

/// The header of a client's frame, with a mask that changes nothing.
fn header(first: u8, length: u64) -> Vec<u8> {
    [&[first, 0xff], &length.to_be_bytes()[..], &[0; 4]].concat()
}

#[actix_web::test]
async fn oversized_message_is_rejected_at_its_frame_header() {
    let (addr, _sockets) = serve().await;
    let text = 0x01;
    let continuation = 0x00;
    let ping = 0x89;
    let first_fragment = [header(text, 600), vec![b'x'; 600]].concat();
    for frames in [
        header(text, 1 << 40),
        header(text, u64::MAX),
        [first_fragment.clone(), header(continuation, 401)].concat(),
        // A control frame between the fragments of a message is checked separately.
        [first_fragment, header(ping, 1 << 40)].concat(),
    ] {
        let mut client = connect_and_read_numbers(addr, "/").await;
        client.get_mut().write_all(&frames).await.unwrap();
        assert_eq!(close_code(&mut client).await, Some(1009));
    }
    // A message of exactly the maximum size, with a ping before its last fragment.
    let mut client = connect_and_read_numbers(addr, "/").await;
    let parts = [
        [header(text, 600), vec![b'x'; 600]].concat(),
        [header(ping, 1), vec![b'p']].concat(),
        [header(continuation | 0x80, 400), vec![b'x'; 400]].concat(),
    ];
    client.get_mut().write_all(&parts.concat()).await.unwrap();
    assert_eq!(next(&mut client).await, WsMessage::Pong("p".into()));
    assert_eq!(next(&mut client).await, WsMessage::text("x".repeat(LIMIT)));
}

#[actix_web::test]
async fn an_unfinished_message_takes_a_share_of_the_memory_for_bodies() {
    let registry = Registry::new();
    let budget = MemoryBudget::register(64 * MIB, &registry).unwrap();
    let memory = BodyMemory::register("tests", 100 * KIB, &budget, &registry).unwrap();
    let reserved_kib = || {
        let families = registry.gather();
        let mut families = families.iter();
        let used = families.find(|family| family.name() == "orama_bodies_bytes");
        used.unwrap().get_metric()[0].get_gauge().get_value() as usize / KIB
    };
    let (sender, chunks) = futures::channel::mpsc::unbounded();
    let chunks = chunks.map(|bytes: Vec<u8>| Ok(Bytes::from(bytes)));
    let payload = Payload::Stream {
        payload: chunks.boxed_local(),
    };
    let namespace = Namespace::parse("shop").unwrap();
    let messages = Messages::new(payload, 90 * KIB, Arc::default());
    let mut messages = pin!(messages.received(memory.for_namespace(&namespace)));
    let data = || vec![7; 20 * KIB];
    let header = |first| header(first, 20 * KIB as u64);
    for (part, kib) in [
        (header(0x02), 0),
        (data(), 20),
        // Reservations are rounded up to whole KiB.
        (header(0x80), 21),
        (vec![7; 10 * KIB], 31),
    ] {
        sender.unbounded_send(part).unwrap();
        assert!(messages.next().now_or_never().is_none());
        assert_eq!(reserved_kib(), kib);
    }
    sender.unbounded_send(vec![7; 10 * KIB]).unwrap();
    let (message, share) = messages.next().await.unwrap().unwrap();
    assert!(matches!(message, AggregatedMessage::Binary(data) if data.len() == 40 * KIB));
    assert_eq!(reserved_kib(), 40);
    drop(share);
    assert_eq!(reserved_kib(), 0);
}

#[actix_web::test]
async fn messages_are_handled_while_the_client_does_not_read() {
    let (addr, _sockets) = serve().await;
    let before = FLOOD_RECEIVED.load(Relaxed);
    let mut client = connect(addr, "/flood").await.unwrap();
    // This is far more than the socket buffers hold, in both directions.
    for _ in 0..20_000 {
        client
            .feed(WsMessage::text("x".repeat(LIMIT)))
            .await
            .unwrap();
    }
    client.flush().await.unwrap();
    while FLOOD_RECEIVED.load(Relaxed) < before + 20_000 {
        sleep(Duration::from_millis(1)).await;
    }
}

#[actix_web::test]
async fn plain_requests_and_excess_sockets_are_rejected() {
    let (addr, _sockets) = serve().await;
    let mut plain = TcpStream::connect(addr).await.unwrap();
    let request = "GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
    plain.write_all(request.as_bytes()).await.unwrap();
    let mut reply = String::new();
    plain.read_to_string(&mut reply).await.unwrap();
    assert!(reply.starts_with("HTTP/1.1 400 "), "{reply}");
    assert!(reply.contains("this is a WebSocket: "), "{reply}");
    // Three slots for one namespace.
    let mut clients = Vec::new();
    for _ in 0..3 {
        clients.push(connect_and_read_numbers(addr, "/").await);
    }
    let rejected = connect(addr, "/").await.unwrap_err();
    assert!(
        matches!(rejected, tungstenite::Error::Http(_)),
        "{rejected}"
    );
}
