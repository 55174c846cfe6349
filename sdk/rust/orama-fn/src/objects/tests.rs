use std::collections::BTreeSet;

use super::messages::{self, Event, Message};
use super::sockets::SocketEvent;
use super::values::{pack, unpack};
use super::*;
use crate::tests::Samples;
use crate::{object, Json};

fn field(data: &[u8]) -> Vec<u8> {
    [&(data.len() as u32).to_le_bytes(), data].concat()
}

fn frame(kind: u8, data: &[u8]) -> Vec<u8> {
    [vec![kind], field(data)].concat()
}

#[test]
fn requests_and_values_round_trip() {
    let mut samples = Samples(1);
    for _ in 0..1000 {
        let value = samples.text();
        let body = samples.text();
        let headers = |name: &str| [value.clone(), String::new()].map(|it| (name.to_owned(), it));
        let head = object! { "method": "PUT", "url": "http://a:1/b/c?d=/?" };
        let data = messages::write_http(&head, &headers("x-a-B"), body.as_bytes()).unwrap();
        let request = ObjectRequest::new(Message::parse(&data).unwrap());
        assert_eq!(request.headers, headers("X-A-B"));
        assert_eq!(request.body, body.as_bytes());
        let parts = [&request.host, &request.path, &request.query];
        assert_eq!(parts, ["a:1", "/b/c", "d=/?"]);
        let list = vec![Some(value), None];
        assert_eq!(
            unpack("it", &pack("it", &list.clone().into()).unwrap()),
            Ok(list)
        );
    }
}

#[test]
fn a_value_that_would_change_is_not_stored_or_passed() {
    let object = Object::new(&Json::Null);
    let class = Class::new("Echo", |_| crate::Result::Ok(()))
        .method("large", |(): &mut ()| crate::Result::Ok(u64::MAX));
    for value in [Json::from(u64::MAX), object! { "n": [f64::NAN] }] {
        for result in [
            object.put("key", &value),
            object.commit_with("SELECT ?", crate::args![&value]),
            object.commit_with_message("queue", &value, Default::default()),
            ObjectSocket(1).set_attachment(&value),
        ] {
            assert_eq!(result.unwrap_err().code, "INVALID_ARGUMENT");
        }
    }
    let event = b"\0\0\0\0\x01\0{\"type\":\"call\",\"path\":[\"large\"]}\n\0[]";
    let reply = class.handle(&mut (), &Event::parse(event).unwrap());
    assert!(reply.is_err_and(|problem| problem.contains("i64::MAX")));
}

#[test]
fn damaged_messages_do_not_panic() {
    let valid = b"{\"type\":\"call\",\"headers\":{\"a\":[\"b\"]}}\n\0[1,\"a\"]";
    let mut samples = Samples(2);
    for _ in 0..5000 {
        let mut data = valid[samples.below(2) * samples.below(valid.len())..].to_vec();
        let at = samples.below(data.len());
        data[at] = samples.below(256) as u8;
        data.truncate(samples.below(data.len() + 1));
        let _ = Message::parse(&data).map(ObjectRequest::new);
        let _ = unpack::<Json>("it", &data);
        let _ = Event::parse(&data);
        let _ = SocketEvent::parse(&data);
        let _ = storage::list::<Json>(ListOptions::default(), |_, _, _| Ok(data.clone()));
        let _ = stub::receive(&mut frame(1, &data).as_slice(), &mut None);
    }
}

#[test]
fn lists_match_a_sorted_set() {
    let mut samples = Samples(3);
    for _ in 0..2000 {
        let stored: BTreeSet<String> = (0..12).map(|_| samples.key()).collect();
        let [prefix, start, end] = [(); 3].map(|()| samples.key());
        let options = ListOptions {
            prefix: &prefix,
            start: &start,
            end: &end,
            limit: (samples.below(6) as u32).checked_sub(1),
            reverse: samples.below(2) == 0,
        };
        let range = |start: &[u8], end: &[u8]| {
            let mut keys: Vec<&String> = stored.iter().collect();
            keys.retain(|key| key.as_bytes() >= start && (end.is_empty() || key.as_bytes() < end));
            if options.reverse {
                keys.reverse();
            }
            keys
        };
        let entries = storage::list::<u8>(options, |start, end, limit| {
            let keys = range(start, end).into_iter().take(limit.min(2) as usize);
            let fields = keys.flat_map(|key| [field(key.as_bytes()), field(b"\x007")]);
            Ok(std::iter::once(1).chain(fields.flatten()).collect())
        });
        let expected = range(start.as_bytes(), end.as_bytes())
            .into_iter()
            .filter(|key| key.starts_with(&prefix))
            .take(options.limit.unwrap_or(u32::MAX) as usize)
            .map(|key| (key.clone(), 7))
            .collect();
        assert_eq!(entries, Ok(expected), "{options:?}");
    }
}

#[test]
fn methods_get_typed_arguments() {
    let repeat = |(): &mut (), text: String, count: Option<usize>| {
        crate::Result::Ok(text.repeat(count.unwrap_or(1)))
    };
    let class = Class::new("Text", |_| crate::Result::Ok(())).method("repeat", repeat);
    for (method, arguments, expected) in [
        ("repeat", "\0[\"a\",3,9]", "\n\0\"aaa\""),
        ("repeat", "\0[\"a\"]", "\n\0\"a\""),
        ("repeat", "\0[1]", "argument 1 has the wrong type"),
        ("repeat", "\0[null]", "argument 1 has the wrong type"),
        ("repeat", "\0[]", "argument 1 is missing: expected String"),
        ("repeat", "\x01[]", "an argument is not JSON"),
        ("other", "\0[]", "the class Text has no method \"other\""),
    ] {
        let head = object! { "type": "call", "path": [method] };
        let event = format!("\0\0\0\0\x01\0{head}\n{arguments}");
        let reply = class
            .handle(&mut (), &Event::parse(event.as_bytes()).unwrap())
            .map_or_else(|e| e, |reply| String::from_utf8(reply.message).unwrap());
        assert!(reply.contains(expected), "{reply}");
    }
}

#[test]
fn replies_become_results_and_errors() {
    let reply = |was_reset: u8, message: &[u8]| {
        frame(
            1,
            &[&[1, 0, 0, 0, 0, 0, 0, 255, was_reset], message].concat(),
        )
    };
    let error = |frames: &[u8]| stub::receive(&mut &*frames, &mut None).unwrap_err();
    let thrown = messages::write_error("no\nseat");
    let remote = error(&reply(0, &thrown));
    assert!(remote.message == "no\nseat" && remote.remote && !remote.reset);
    assert!(error(&reply(1, &thrown)).reset);
    let failure = error(&frame(3, br#"{"message":"m","retryable":true}"#));
    assert!(failure.retryable && !failure.overloaded && !failure.remote);

    let head = reply(0, b"{\"type\":\"response\",\"body\":\"stream\"}\n");
    let streamed = [head, frame(2, b"a"), frame(2, b"b")].concat();
    let mut instance = None;
    let message = stub::receive(&mut streamed.as_slice(), &mut instance).unwrap();
    assert_eq!(message.payload, b"ab");
    assert_eq!(instance, Some(0x0100_0000_0000_00ff));
    error(b"");
    error(&streamed[..streamed.len() - 1]);
    error(&[streamed, frame(0, b"broken")].concat());
}

#[test]
fn close_events_have_a_code_and_a_reason() {
    let close = |code, reason: &str| Some(SocketEvent::Close(ObjectSocket(7), code, reason.into()));
    let parse = SocketEvent::parse;
    assert_eq!(parse(b"\x07\0\0\0\x04\x03\xe8bye"), close(1000, "bye"));
    assert_eq!(parse(b"\x07\0\0\0\x04"), close(1005, ""));
}

#[test]
fn objects_report_that_they_need_a_node() {
    serve(&[]);
    let error = Objects::new("Counter").named("a").unwrap_err();
    assert!(error.message.contains("native tests"), "{error}");
}
