//! See function.go.

use orama_fn::*;

fn main() {
    serve_sockets(|client, event| {
        match event {
            SocketEvent::Open => {
                let room = incoming().and_then(|request| request.param("room"));
                if room.is_none() || trigger() != Trigger::WebSocket {
                    return Err(fail(403, "which room?").into());
                }
                bridge(client, "room")?;
            }
            SocketEvent::Frame(frame) => {
                let text = String::from_utf8(frame)?;
                match text.split_once(' ').unwrap_or((&text, "")) {
                    ("fail", _) => return Err("on purpose".into()),
                    ("leave", _) => {
                        broadcast("room", "1")?;
                        send(client, "2")?;
                        broadcast("room", "3")?;
                        return Err(Close.into());
                    }
                    ("mute", user) => {
                        unbridge_user(user, "room")?;
                        broadcast("room", "muted")?;
                    }
                    ("kick", user) => disconnect_user(user)?,
                    _ => send(client, &text)?,
                }
            }
            SocketEvent::Close(reason) => broadcast("room", format!("{} {reason}", subject()))?,
        }
        Ok(())
    });
}
