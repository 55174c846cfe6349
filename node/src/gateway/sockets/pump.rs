//! Passes messages between a client and the end of a socket pair, which a function has returned for its upgrade.
//!
//! | Who closes first | The client gets | The pair gets |
//! |---|---|---|
//! | The client | the pair's reply, or else its own Close | the Close, or 1006 if the client vanished |
//! | The pair | the Close, with 1012 paced and 1011 in place of 1006 | the client's reply, or else its own Close |
//! | The gateway | the reason | the reason |

#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use actix_ws::{AggregatedMessage, CloseCode, CloseReason};
use futures::{Stream, stream};
use orama_actors::invoke::Bodies;
use orama_actors::runtime::{CloseFrame, SocketEnd, SocketMessage, SocketReceiver, SocketSender};
use orama_proto::limits::SOCKET_FRAME_MAX_BYTES;
use prometheus::IntGauge;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::restart_pacer::RestartPacer;
use super::{
    CLOSE_TIMEOUT, FRAGMENT_BYTES, Frame, MessageResult, Reason, Received, Socket, Sockets,
    close_reason, read, shutting_down, write,
};

/// How long a slow application may take to read the messages of a client that has disconnected.
pub(super) const BACKLOG_TIMEOUT: Duration = Duration::from_secs(30);
/// A suspension or a deletion also stops the function, whose Close may come first. It waits this long for the
/// gateway's own reason, which tells the client not to reconnect.
const DENIAL_TIMEOUT: Duration = Duration::from_millis(50);

orama_proto::metrics! {
    pub(super) struct Pumps {
        /// Open WebSockets that a function or a Durable Object has returned for an upgrade.
        open: IntGauge("orama_websockets_upgraded"),
        /// Such WebSockets that wait for their turn to be closed with 1012.
        restarting: IntGauge("orama_websockets_restarting"),
        pacer: RestartPacer = RestartPacer::default(),
    }
}

/// The conditions under which a client may keep its socket.
pub(crate) trait SocketRules {
    /// How long the client may send no message.
    fn idle_timeout(&self) -> Option<Duration>;
    /// Counts a message of the client. An error closes the socket.
    async fn admit_message(&self) -> Result<(), CloseReason>;
    /// Resolves when the client has lost its access.
    async fn until_denied(&self) -> CloseReason;
}

/// The first event that ends a socket.
enum Ending {
    /// The client has closed it, has vanished, or has broken a rule.
    Read(Reason),
    /// Nothing more can be sent to the client.
    Disconnected,
    Pair(CloseFrame),
    Gateway(CloseReason),
}

impl Sockets {
    /// Runs a socket until both sides are closed. Large messages reserve memory from `bodies`.
    pub(crate) async fn pump(
        &self,
        socket: Socket,
        end: SocketEnd,
        bodies: Bodies<'_>,
        rules: &impl SocketRules,
    ) {
        let Socket {
            session,
            messages,
            mut stopping,
            _permit,
            _active_request: active_request,
            ..
        } = socket;
        let SocketEnd { sender, receiver } = end;
        self.pumps.open.inc();
        let client_closed = Cell::new(false);
        let last_message = Cell::new(Instant::now());
        let on_messages = async |messages: Vec<Received>| {
            let close = forward(messages, &sender, rules, &last_message).await.err();
            let replies = Vec::new();
            MessageResult { replies, close }
        };
        let received = messages.received(bodies);
        let mut reading = pin!(read(session.clone(), received, on_messages, &client_closed));
        let mut writing = pin!(write(session.clone(), outgoing(receiver)));
        let ending = tokio::select! {
            reason = &mut reading => Ending::Read(reason),
            reason = &mut writing => match reason {
                Some(reason) => Ending::Pair(to_pair(Some(reason))),
                None => Ending::Disconnected,
            },
            reason = rules.until_denied() => Ending::Gateway(reason),
            reason = until_idle(rules.idle_timeout(), &last_message) => Ending::Gateway(reason),
            _ = stopping.wait_for(|stopping| *stopping) => Ending::Gateway(shutting_down()),
        };
        let mut awaits_reply = None;
        let reason = match ending {
            Ending::Read(reason) => {
                sender.close(from_client(reason.clone(), client_closed.get()));
                let mut reply = None;
                if client_closed.get() {
                    // The responses to the client's last messages come before the pair's Close.
                    let written = timeout(CLOSE_TIMEOUT, &mut writing).await;
                    reply = written.ok().flatten().filter(is_chosen_reply);
                }
                reply.map_or(reason, |reply| to_client(&to_pair(Some(reply))))
            }
            Ending::Disconnected => {
                let reason = timeout(BACKLOG_TIMEOUT, &mut reading).await.ok().flatten();
                sender.close(from_client(reason, client_closed.get()));
                None
            }
            Ending::Pair(frame) if is_platform_code(frame.code) => {
                sender.close(frame.clone());
                // Reading continues only to notice a client that closes by itself.
                let interrupted = async {
                    tokio::select! {
                        _ = &mut reading => {}
                        _ = stopping.wait_for(|stopping| *stopping) => {}
                    }
                };
                Box::pin(self.pumps.delay_close(&frame, rules, interrupted)).await
            }
            Ending::Pair(frame) => to_client(awaits_reply.insert(frame)),
            Ending::Gateway(reason) => {
                sender.close(to_pair(Some(reason.clone())));
                Some(reason)
            }
        };
        active_request.closing(client_closed.get());
        // Errors are ignored: they mean that the connection is already closed.
        let _ = timeout(CLOSE_TIMEOUT, session.close(reason)).await;
        if let Some(own) = awaits_reply {
            let reply = timeout(CLOSE_TIMEOUT, &mut reading).await.ok();
            sender.close(reply.filter(|_| client_closed.get()).map_or(own, to_pair));
        }
        self.pumps.open.dec();
    }
}

impl Pumps {
    /// Waits until a Close of the platform may go to the client, and returns the reason to send.
    async fn delay_close(
        &self,
        frame: &CloseFrame,
        rules: &impl SocketRules,
        interrupted: impl Future<Output = ()>,
    ) -> Reason {
        let is_restart = frame.code == CloseFrame::RESTART;
        let mut delay = DENIAL_TIMEOUT;
        if is_restart {
            delay += self.pacer.delay(Instant::now());
        }
        self.restarting.add(i64::from(is_restart));
        let reason = tokio::select! {
            biased;
            reason = rules.until_denied() => Some(reason),
            () = sleep(delay) => to_client(frame),
            () = interrupted => to_client(frame),
        };
        self.restarting.sub(i64::from(is_restart));
        reason
    }
}

/// Gives the client's messages to the pair. Nothing more is read from the client while the pair is behind.
async fn forward(
    messages: Vec<Received>,
    sender: &SocketSender,
    rules: &impl SocketRules,
    last_message: &Cell<Instant>,
) -> Result<(), CloseReason> {
    for (message, mut share) in messages {
        // The pair's queue takes one message beyond its window, so a large one stays charged there.
        let kept = share.take_if(|it| it.bytes() > SOCKET_FRAME_MAX_BYTES);
        let charged = |data| match kept {
            Some(share) => share.attach(data),
            None => data,
        };
        let message = match message {
            _ if sender.is_closed() => break,
            AggregatedMessage::Text(text) => SocketMessage::Text(charged(text.into_bytes())),
            AggregatedMessage::Binary(data) => SocketMessage::Binary(charged(data)),
            _ => continue,
        };
        last_message.set(Instant::now());
        rules.admit_message().await?;
        // If the other end is gone, its Close is on the way to the client.
        let _ = sender.send(message).await;
    }
    Ok(())
}

fn outgoing(mut receiver: SocketReceiver) -> impl Stream<Item = Frame> {
    stream::poll_fn(move |cx| {
        receiver.poll_receive(cx).map(|message| {
            Some(match message {
                SocketMessage::Text(data) if data.len() > FRAGMENT_BYTES => Frame::Large {
                    data,
                    is_text: true,
                },
                SocketMessage::Binary(data) if data.len() > FRAGMENT_BYTES => Frame::Large {
                    data,
                    is_text: false,
                },
                // It is valid UTF-8, and so becomes a text frame.
                SocketMessage::Text(text) => Frame::Data(text),
                SocketMessage::Binary(data) => Frame::Binary(data),
                SocketMessage::Close(frame) => {
                    Frame::Close(close_reason(frame.code.into(), &frame.reason))
                }
            })
        })
    })
}

async fn until_idle(limit: Option<Duration>, last_message: &Cell<Instant>) -> CloseReason {
    let Some(limit) = limit else {
        return std::future::pending().await;
    };
    while last_message.get().elapsed() < limit {
        sleep_until(last_message.get() + limit).await;
    }
    close_reason(CloseCode::Normal, "idle_timeout")
}

/// Whether the platform uses this code when it stops a function or an object.
fn is_platform_code(code: u16) -> bool {
    matches!(
        code,
        CloseFrame::ABNORMAL | CloseFrame::POLICY | CloseFrame::INTERNAL | CloseFrame::RESTART
    )
}

/// Whether the application has chosen the code of its reply to a Close.
fn is_chosen_reply(reply: &CloseReason) -> bool {
    let code = u16::from(reply.code);
    code != CloseFrame::NO_STATUS && !is_platform_code(code)
}

/// What the pair reads when reading from the client has ended for this reason.
fn from_client(reason: Reason, client_closed: bool) -> CloseFrame {
    // `Away` is the gateway's reason for a client that has missed its pings.
    let is_gone = reason.as_ref().is_none_or(|it| it.code == CloseCode::Away);
    if is_gone && !client_closed {
        CloseFrame::new(CloseFrame::ABNORMAL, "")
    } else {
        to_pair(reason)
    }
}

fn to_pair(reason: Reason) -> CloseFrame {
    match reason {
        Some(it) => CloseFrame::new(it.code.into(), it.description.unwrap_or_default()),
        None => CloseFrame::new(CloseFrame::NO_STATUS, ""),
    }
}

/// Replaces the codes that a frame must not have (RFC 6455, section 7.4).
fn to_client(frame: &CloseFrame) -> Reason {
    let code = match frame.code {
        CloseFrame::NO_STATUS => return None,
        code @ (1000..=1003 | 1007..=1014 | 1016..=4999) => code,
        _ => CloseFrame::INTERNAL,
    };
    Some(close_reason(code.into(), &frame.reason))
}
