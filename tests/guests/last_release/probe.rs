//! See probe.go.

use std::collections::BTreeMap;
use std::time::SystemTime;

use orama_fn::objects::{
    self, Alarm, Class, Object, ObjectRequest, ObjectSocket, Objects, SocketMessage,
};
use orama_fn::*;

type Outcome<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const OUTPUT: &str = r#"{"output":"é"}"#;
/// "hello" in gzip.
const COMPRESSED: &[u8] =
    b"\x1f\x8b\x08\0\0\0\0\0\0\x03\xcb\x48\xcd\xc9\xc9\x07\0\x86\xa6\x10\x36\x05\0\0\0";
const HEADERS: &[(&str, &str)] = &[
    ("Content-Type", "text/plain"),
    ("Set-Cookie", "seen=1"),
    ("Location", "/next"),
];

// With `ws_persistent`, this file is built as a library.
#[allow(dead_code)]
fn main() {
    let room = Class::new("Room", |object| Outcome::Ok(Room(object)))
        .method("echo", Room::echo)
        .method("wake", |room: &mut Room| {
            room.0.set_alarm(SystemTime::now())
        })
        .fetch(Room::fetch)
        .message(Room::message)
        .close(Room::close)
        .alarm(Room::alarm);
    objects::serve(&[&room]);
    if trigger() == Trigger::Workflow {
        workflow(run_workflow);
    } else if env("FUNCTION") == "events" {
        serve_sockets(handle_socket_event);
    } else {
        serve(handle_input);
    }
}

fn report(moment: &str, input: &str, details: Json) -> Outcome {
    let seen = object! {
        "moment": moment,
        "trigger": format!("{:?}", trigger()).to_lowercase(),
        "wallet": caller(),
        "subject": subject(),
        "claim": claim("role"),
        "request_id": request_id(),
        "client_id": socket_client(),
        "request": incoming().as_ref().map(describe),
        "input": input.trim(),
        "input_bytes": input.len(),
        "details": details,
    };
    fetch(Request {
        method: "POST",
        url: &secret("REPORTS")?,
        headers: &[],
        body: seen.to_string().as_bytes(),
    })?;
    Ok(())
}

fn describe(request: &IncomingRequest) -> Json {
    let mut headers = BTreeMap::<String, Vec<String>>::new();
    for (name, value) in &request.headers {
        headers.entry(name.clone()).or_default().push(value.clone());
    }
    object! {
        "method": &request.method,
        "host": &request.host,
        "path": &request.path,
        "query": &request.query,
        "headers": headers,
        "client": &request.client,
    }
}

fn handle_input(input: Vec<u8>) -> Outcome<Vec<u8>> {
    let input = String::from_utf8(input)?;
    let in_query = incoming().and_then(|request| request.param("command"));
    let command = match trigger() {
        Trigger::Topic | Trigger::Cron => "event",
        _ => in_query.as_deref().unwrap_or(input.trim()),
    };
    let mut accepted = None;
    let result = perform(command, &mut accepted);
    report(command, &input, object! { "response_accepted": accepted })?;
    Ok(result?.into())
}

fn perform(command: &str, accepted: &mut Option<bool>) -> Outcome<String> {
    let mut respond = |headers: &[(&str, &str)], body: &[u8]| -> Outcome<String> {
        let result = set_response(201, headers, body);
        *accepted = Some(result.is_ok());
        Ok(result.map(|()| String::new())?)
    };
    let room = || Objects::new("Room").named("lobby");
    match command {
        "output" => {}
        "text" => return Ok("no JSON".into()),
        "reject" => return Err(fail(404, "no such item").into()),
        "fail" => return Err("on purpose".into()),
        "respond" | "not-found" if incoming().is_none() => {}
        "respond" => return respond(HEADERS, b"the body"),
        "respond-and-output" | "event" => drop(respond(HEADERS, b"the body")),
        "not-found" => {
            set_response(404, HEADERS, "no such page")?;
            return Ok(String::new());
        }
        "compress" if accepts_gzip() => {
            return respond(&[("Content-Encoding", "gzip")], COMPRESSED);
        }
        "compress" => return Ok("hello".into()),
        "stream" => {
            respond(HEADERS, b"")?;
            stream("one ")?;
            stream("two")?;
            return Ok(String::new());
        }
        "invoke" => return Ok(String::from_utf8(invoke("probe", "respond-and-output")?)?),
        "invoke-async" => invoke_async("probe", "respond-and-output")?,
        "publish" => publish("news", OUTPUT)?,
        "start-workflow" => drop(start_workflow("probe", "é", None)?),
        "call-object" => return Ok(room()?.call("echo", ("é",))?),
        "set-alarm" => room()?.call::<()>("wake", Vec::<Json>::new())?,
        "forward" => {
            room()?.forward("")?;
            return Ok(String::new());
        }
        _ => return Err("unknown command".into()),
    }
    Ok(OUTPUT.into())
}

fn accepts_gzip() -> bool {
    let request = incoming().unwrap_or_default();
    request
        .header("Accept-Encoding")
        .is_some_and(|codings| codings.contains("gzip"))
}

fn run_workflow(input: Json, step: &Step) -> Result<Json> {
    let stored = step.run("store", |_| Ok(input))?;
    step.run("report", |attempt| {
        let text = stored.as_str().unwrap_or_default();
        report("step", text, object! { "attempt": attempt.number })?;
        Ok(text)
    })
}

fn handle_socket_event(client: &str, event: SocketEvent) -> Outcome {
    match event {
        SocketEvent::Open => {
            report(
                "open",
                "",
                object! { "client_id": client, "protocol": socket_protocol() },
            )?;
            match incoming().and_then(|request| request.param("reject")) {
                Some(_) => Err(fail(403, "on purpose").into()),
                None => Ok(()),
            }
        }
        SocketEvent::Frame(frame) => {
            let text = String::from_utf8(frame)?;
            report(&text, &text, object! { "client_id": client })?;
            if text == "leave" {
                return Err(Close.into());
            }
            Ok(send(client, OUTPUT)?)
        }
        SocketEvent::Close(reason) => report("close", &reason, object! { "client_id": client }),
    }
}

struct Client(String);

impl Socket for Client {
    fn open(client: &str) -> std::result::Result<Self, String> {
        handle_socket_event(client, SocketEvent::Open).map_err(|error| error.to_string())?;
        Ok(Self(client.into()))
    }

    fn handle(&mut self, frame: Vec<u8>) -> Outcome {
        handle_socket_event(&self.0, SocketEvent::Frame(frame))
    }

    fn close(self, reason: &str) {
        handle_socket_event(&self.0, SocketEvent::Close(reason.into())).unwrap();
    }
}

socket!(Client);

struct Room(Object);

impl Room {
    fn echo(&mut self, text: String) -> Outcome<String> {
        report("object-call", &text, object! { "name": &self.0.name })?;
        Ok(text)
    }

    fn fetch(&mut self, request: &mut ObjectRequest) -> Outcome<Response> {
        let details = object! { "url": &request.url, "request": describe(request) };
        report("object-fetch", std::str::from_utf8(&request.body)?, details)?;
        if !request.is_upgrade() {
            return Ok(Response::new(201, "the body"));
        }
        request.accept(&[])?;
        Ok(Response::new(101, ""))
    }

    fn message(&mut self, socket: ObjectSocket, message: SocketMessage) -> Outcome {
        let SocketMessage::Text(text) = message else {
            return Err("the message is binary".into());
        };
        report("object-message", &text, Json::Null)?;
        Ok(socket.send_text(OUTPUT)?)
    }

    fn close(&mut self, _: ObjectSocket, code: u16, reason: &str) -> Outcome {
        report("object-close", reason, object! { "code": code })
    }

    fn alarm(&mut self, alarm: Alarm) -> Outcome {
        report("alarm", "", object! { "retries": alarm.retry_count })
    }
}
