//! A Durable Object and its caller. objects.go and ../scripts/languages.js do the same.

use std::time::{Duration, SystemTime};

use orama_fn::objects::{
    self, CallError, Class, ListOptions, Object, ObjectRequest, ObjectSocket, Objects,
    SocketMessage,
};
use orama_fn::{Json, Request, Response, args, cache_increment, incoming, invoke, object};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

struct Counter(Object);

fn main() {
    let counter = Class::new("Counter", Counter::new)
        .method("add", Counter::add)
        .method("entries", Counter::entries)
        .method("end", Counter::end)
        .method("wake", |it: &mut Counter| it.0.set_alarm(SystemTime::now()))
        .method("book", Counter::book)
        .method("relay", |_: &mut Counter, next: Json| {
            Outcome::Ok(perform(&next))
        })
        .method("meet", Counter::meet)
        .alarm(|it, _| it.add("alarms".into(), 1).map(drop))
        .fetch(Counter::fetch)
        .message(Counter::message)
        .close(|it, socket, _, _| it.broadcast(socket, "left"));
    objects::serve(&[&counter]);
    orama_fn::run(|input| -> Outcome<Vec<u8>> {
        if let Some(function) = incoming().and_then(|request| request.param("to")) {
            Objects::of(&function, "Counter")
                .named("room")?
                .forward(input)?;
            return Ok(Vec::new());
        }
        Ok(perform(&Json::parse(&input)?).to_string().into())
    });
}

fn perform(next: &Json) -> Json {
    match call(next) {
        Ok(value) => object! { "value": value },
        Err(error) => {
            object! { "error": error.message, "remote": error.remote, "reset": error.reset }
        }
    }
}

/// With `via`, that function makes the call. The method `fetch` sends a request.
fn call(next: &Json) -> Result<Json, CallError> {
    let text = |name: &str| next[name].as_str().unwrap_or_default();
    if !text("via").is_empty() {
        let mut fields = next.fields().to_vec();
        fields.retain(|(name, _)| name != "via");
        let output = invoke(text("via"), Json::Object(fields).to_string())?;
        return Ok(Json::parse(&output).unwrap());
    }
    let mut stub = Objects::of(text("function"), "Counter").named(text("name"))?;
    if text("method") != "fetch" {
        return stub.call(text("method"), next["args"].items().to_vec());
    }
    let response = stub.fetch(Request {
        method: "PUT",
        url: "/a?b=c",
        headers: &[("X-In", "d")],
        body: &vec![b'x'; next["args"][0].as_i64().unwrap() as usize],
    })?;
    let seen = response.header("X-Out");
    Ok(Json::Array(vec![
        response.status.into(),
        seen.into(),
        response.body.len().into(),
    ]))
}

impl Counter {
    fn new(object: Object) -> Outcome<Self> {
        object.set_auto_response(Some(("ping", "pong")))?;
        Ok(Self(object))
    }

    fn add(&mut self, key: String, amount: i64) -> Outcome<i64> {
        let count = self.0.get::<i64>(&key)?.unwrap_or(0) + amount;
        self.0.put(&key, count)?;
        Ok(count)
    }

    fn entries(&mut self, prefix: String) -> Outcome<Json> {
        let options = ListOptions {
            prefix: &prefix,
            ..ListOptions::default()
        };
        Ok(Json::Object(self.0.list(options)?))
    }

    /// Writes the key `how`, and then ends in that way.
    fn end(&mut self, how: String) -> Outcome<bool> {
        let object = &self.0;
        if how == "rollback" {
            return object.transaction(|| {
                object.put(&how, 1)?;
                Err("on purpose".into())
            });
        }
        object.put(&how, 1)?;
        match how.as_str() {
            "split" => {
                Objects::new("Counter")
                    .unique()?
                    .call::<()>("add", ("n", 1))?;
                object.put("after", 1)?;
                panic!("on purpose")
            }
            "panic" => panic!("on purpose"),
            "hang" => loop {
                std::thread::sleep(std::time::Duration::from_secs(1));
            },
            "abort" => object.abort("on purpose"),
            "clear" => {
                let existed = object.delete(&how);
                object.delete_all()?;
                Ok(existed)
            }
            _ => Err("on purpose".into()),
        }
    }

    fn book(&mut self, seat: String) -> orama_fn::Result<()> {
        self.0.put(&seat, 1)?;
        self.0
            .commit_with("INSERT INTO seats VALUES (?)", args![seat])
    }

    /// Makes the call once another object is in `meet` too.
    fn meet(&mut self, next: Json) -> Outcome<Json> {
        cache_increment("met", 1, None)?;
        while cache_increment("met", 0, None)? < 2 {
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(perform(&next))
    }

    fn fetch(&mut self, request: &mut ObjectRequest) -> Outcome<Response> {
        if let Some(user) = request.param("user") {
            request.accept(&["chat"])?.set_attachment(user)?;
            return Ok(Response::new(101, ""));
        }
        let param = request.param("b").unwrap_or_default();
        let header = request.header("X-In").unwrap_or_default();
        let seen = format!("{} {} {param} {header}", request.method, request.path);
        let mut response = Response::new(201, request.body.clone());
        response.headers.push(("X-Out".into(), seen));
        Ok(response)
    }

    fn message(&mut self, socket: ObjectSocket, message: SocketMessage) -> orama_fn::Result<()> {
        match message {
            SocketMessage::Binary(data) => socket.send_binary(data),
            SocketMessage::Text(text) if text == "close" => socket.close(4000, "as asked"),
            SocketMessage::Text(text) if text == "panic" => panic!("on purpose"),
            SocketMessage::Text(text) => self.broadcast(socket, &text),
        }
    }

    fn broadcast(&self, from: ObjectSocket, text: &str) -> orama_fn::Result<()> {
        let user: String = from.attachment()?.unwrap_or_default();
        let mut sockets = self.0.sockets(Some(&from.tags()[0])).into_iter();
        sockets.try_for_each(|socket| socket.send_text(format!("{user}: {text}")))
    }
}
