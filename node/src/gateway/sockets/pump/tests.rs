//! Tests of the pump on real connections. The test holds the application's end.

use std::sync::Arc;

use actix_web::{App, HttpRequest, HttpServer, web};
use bytes::Bytes;
use futures::{SinkExt, StreamExt};
use orama_actors::budget::MemoryBudget;
use orama_actors::invoke::BodyMemory;
use orama_actors::runtime::socket_pair;
use orama_proto::Namespace;
use orama_proto::limits::MIB;
use parking_lot::Mutex;
use prometheus::Registry;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::CloseFrame as ClientClose;
use tokio_tungstenite::{WebSocketStream, client_async};

use super::*;

const LIMIT: usize = 1_000;
const PATIENCE: Duration = Duration::from_secs(20);

#[derive(Default)]
struct Rules {
    idle_timeout: Option<Duration>,
    is_over_quota: bool,
    is_denied: watch::Sender<bool>,
}

impl SocketRules for Rules {
    fn idle_timeout(&self) -> Option<Duration> {
        self.idle_timeout
    }

    async fn admit_message(&self) -> Result<(), CloseReason> {
        if self.is_over_quota {
            return Err(close_reason(CloseCode::Again, ""));
        }
        Ok(())
    }

    async fn until_denied(&self) -> CloseReason {
        let mut is_denied = self.is_denied.subscribe();
        is_denied.wait_for(|is_denied| *is_denied).await.unwrap();
        close_reason(CloseCode::Other(4403), "")
    }
}

struct Connected {
    client: WebSocketStream<TcpStream>,
    application: SocketEnd,
    sockets: Arc<Sockets>,
    rules: Arc<Rules>,
}

async fn connect(rules: Rules) -> Connected {
    let registry = Registry::new();
    let sockets = Arc::new(Sockets::register(8, PATIENCE, Arc::default(), &registry).unwrap());
    let budget = MemoryBudget::register(64 * MIB, &registry).unwrap();
    let memory = Arc::new(BodyMemory::register("tests", MIB, &budget, &registry).unwrap());
    let rules = Arc::new(rules);
    let (end, application) = socket_pair("shop");
    let end = Arc::new(Mutex::new(Some(end)));
    let shared = (Arc::clone(&sockets), memory, Arc::clone(&rules), end);
    let server = HttpServer::new(move || {
        let shared = shared.clone();
        App::new().default_service(web::to(move |request: HttpRequest, body: web::Payload| {
            let (sockets, memory, rules, end) = shared.clone();
            async move {
                let namespace = Namespace::parse("shop").unwrap();
                let opened = sockets.open(&namespace, &request, body.into_inner(), LIMIT, &[]);
                let (response, socket) = opened.await.unwrap();
                let end = end.lock().take().unwrap();
                actix_web::rt::spawn(async move {
                    let bodies = memory.for_namespace(&namespace);
                    sockets.pump(socket, end, bodies, &*rules).await;
                });
                response
            }
        }))
    });
    let server = server
        .workers(1)
        .disable_signals()
        .bind("127.0.0.1:0")
        .unwrap();
    let addr = server.addrs()[0];
    actix_web::rt::spawn(server.run());
    let stream = TcpStream::connect(addr).await.unwrap();
    let (client, _) = client_async(format!("ws://{addr}/"), stream).await.unwrap();
    Connected {
        client,
        application,
        sockets,
        rules,
    }
}

impl Connected {
    async fn at_client(&mut self) -> Message {
        let next = timeout(PATIENCE, self.client.next()).await;
        next.unwrap().unwrap().unwrap()
    }

    async fn at_application(&mut self) -> SocketMessage {
        let next = timeout(PATIENCE, self.application.receiver.receive()).await;
        next.unwrap()
    }

    /// The close codes that the client and the application get.
    async fn close_codes(&mut self) -> (Option<u16>, u16) {
        let Message::Close(at_client) = self.at_client().await else {
            panic!("the client got a message");
        };
        // Sends the client's reply.
        let _ = self.client.flush().await;
        let SocketMessage::Close(at_application) = self.at_application().await else {
            panic!("the application got a message");
        };
        (at_client.map(|it| it.code.into()), at_application.code)
    }
}

fn client_close(code: u16, reason: &'static str) -> Message {
    Message::Close(Some(ClientClose {
        code: code.into(),
        reason: reason.into(),
    }))
}

#[actix_web::test]
async fn text_and_binary_keep_their_kind() {
    let mut socket = connect(Rules::default()).await;
    let data = Bytes::from_static(b"plain");
    for (message, expected) in [
        (Message::text("plain"), SocketMessage::Text(data.clone())),
        (Message::binary(data.clone()), SocketMessage::Binary(data)),
    ] {
        socket.client.send(message.clone()).await.unwrap();
        assert_eq!(socket.at_application().await, expected);
        socket.application.sender.push(expected).unwrap();
        assert_eq!(socket.at_client().await, message);
    }
}

#[actix_web::test]
async fn a_clients_close_follows_its_messages_and_gets_the_applications_reply() {
    for (reply, expected) in [
        (4001, client_close(4001, "")),
        (1005, client_close(4000, "bye")),
        (1006, client_close(4000, "bye")),
    ] {
        let mut socket = connect(Rules::default()).await;
        socket.client.feed(Message::text("last")).await.unwrap();
        socket.client.send(client_close(4000, "bye")).await.unwrap();
        let last = socket.at_application().await;
        let close = SocketMessage::Close(CloseFrame::new(4000, "bye"));
        assert_eq!(socket.at_application().await, close);
        socket.application.sender.push(last).unwrap();
        socket.application.sender.close(CloseFrame::new(reply, ""));
        assert_eq!(socket.at_client().await, Message::text("last"));
        assert_eq!(socket.at_client().await, expected);
    }
}

#[actix_web::test]
async fn an_applications_close_reaches_the_client_and_comes_back() {
    for (code, at_client) in [
        (4000, Some(4000)),
        (1005, None),
        (1006, Some(1011)),
        (1012, Some(1012)),
    ] {
        let mut socket = connect(Rules::default()).await;
        socket.application.sender.close(CloseFrame::new(code, ""));
        assert_eq!(socket.close_codes().await, (at_client, code));
    }
}

#[actix_web::test]
async fn a_vanished_client_is_1006_after_its_messages() {
    let mut socket = connect(Rules::default()).await;
    socket.client.send(Message::text("last")).await.unwrap();
    drop(socket.client);
    for expected in [
        SocketMessage::Text("last".into()),
        SocketMessage::Close(CloseFrame::new(1006, "")),
    ] {
        let next = timeout(PATIENCE, socket.application.receiver.receive()).await;
        assert_eq!(next.unwrap(), expected);
    }
}

#[actix_web::test]
async fn the_gateways_reason_goes_to_both_sides() {
    let mut stopped = connect(Rules::default()).await;
    stopped.sockets.close();
    assert_eq!(stopped.close_codes().await, (Some(1012), 1012));

    let mut denied = connect(Rules::default()).await;
    denied.rules.is_denied.send_replace(true);
    assert_eq!(denied.close_codes().await, (Some(4403), 4403));

    let idle = Rules {
        idle_timeout: Some(Duration::from_millis(20)),
        ..Rules::default()
    };
    assert_eq!(connect(idle).await.close_codes().await, (Some(1000), 1000));

    for (is_over_quota, length, code) in [(true, 1, 1013), (false, LIMIT + 1, 1009)] {
        let rules = Rules {
            is_over_quota,
            ..Rules::default()
        };
        let mut socket = connect(rules).await;
        let message = Message::text("x".repeat(length));
        socket.client.send(message).await.unwrap();
        assert_eq!(socket.close_codes().await, (Some(code), code));
    }
}

#[actix_web::test]
async fn a_socket_that_waits_for_its_restart_passes_nothing_and_can_be_revoked() {
    let mut socket = connect(Rules::default()).await;
    for _ in 0..4_900 {
        socket.sockets.pumps.pacer.delay(Instant::now());
    }
    let restart = CloseFrame::new(1012, "");
    socket.application.sender.close(restart.clone());
    assert_eq!(socket.at_application().await, SocketMessage::Close(restart));
    socket.client.send(Message::text("late")).await.unwrap();
    socket.rules.is_denied.send_replace(true);
    assert_eq!(socket.close_codes().await, (Some(4403), 1012));
}

#[actix_web::test]
async fn large_message_keeps_its_memory_until_the_client_reads_it() {
    let mut connected = connect(Rules::default()).await;
    let sender = connected.application.sender.clone();
    // The fragments split characters.
    let text = "€".repeat(FRAGMENT_BYTES);
    let message = SocketMessage::Text(text.clone().into());
    sender.push(message).unwrap();
    assert!(connected.at_client().await == Message::text(text));

    let data = Bytes::from(vec![7; 15 * MIB]);
    sender.push(SocketMessage::Binary(data.clone())).unwrap();
    connected.client.get_ref().peek(&mut [0]).await.unwrap();
    assert!(!data.is_unique());
    assert!(connected.at_client().await == Message::binary(data));
}
