use std::collections::BTreeMap;
use std::fmt::Debug;

use serde::Deserialize;

use super::*;
use crate::tests::Samples;
use crate::Event;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Name(String);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Pair(u8, f64);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Shape {
    Empty,
    Point(f64),
    Line(u8, f64),
    Circle { radius: f64 },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Record {
    id: u64,
    wide: i128,
    text: String,
    ratio: Option<f32>,
    shapes: BTreeMap<i64, Vec<Shape>>,
}

fn assert_round_trip<T: Serialize + DeserializeOwned + Debug>(format: Format, value: T) {
    let encoded = format.encode("test", &value).unwrap();
    let decoded: T = format.decode(&encoded).unwrap();
    // Unlike `==`, this tells -0.0 from 0.0.
    assert_eq!(format!("{decoded:?}"), format!("{value:?}"));
}

#[test]
fn values_round_trip() {
    let mut samples = Samples(11);
    for _ in 0..5000 {
        for format in [Format::Json, Format::Text] {
            assert_round_trip(format, samples.float());
            assert_round_trip(format, samples.bits());
            assert_round_trip(format, samples.bits() as i64);
            assert_round_trip(format, samples.json_like());
            assert_round_trip(format, Name(samples.json_like()));
            assert_round_trip(format, Some(samples.json_like() + "1"));
            assert_round_trip(format, Shape::Empty);
            let shapes = vec![Shape::Empty, Shape::Point(samples.float())];
            let record = Record {
                id: samples.bits(),
                wide: i128::from(samples.bits()) * -1000,
                text: samples.text(),
                ratio: Some(f32::from_bits(samples.bits() as u32)).filter(|it| it.is_finite()),
                shapes: BTreeMap::from([(samples.bits() as i64, shapes)]),
            };
            assert_round_trip(format, record);
        }
        assert_round_trip(Format::Json, Some(samples.json_like()));
    }
}

#[test]
fn floats_that_json_lacks_are_rejected_at_any_depth() {
    for number in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
        for result in [
            cache_set("key", &number, None),
            cache_set("key", &(number as f32), None),
            publish("topic", &Some(number)),
            publish("topic", &vec![number]),
            publish("topic", &Pair(1, number)),
            send("client", &(1, number)),
            send("client", &BTreeMap::from([("a", number)])),
            invoke_json("name", &Shape::Point(number)),
            invoke_async_json("name", &Shape::Line(1, number)),
            to_json(&Shape::Circle { radius: number }).map(drop),
        ] {
            assert_eq!(result.unwrap_err().code, "INVALID_ARGUMENT");
        }
    }
}

#[test]
fn serde_types_convert_to_json_and_back() {
    let seats = BTreeMap::from([("ada".to_owned(), (3, Some(0.5)))]);
    assert_eq!(Typed::from_json(to_json(&seats).unwrap()), Ok(Typed(seats)));
    assert!(Typed::<Shape>::from_json("king".into()).is_err());
    assert!(to_json(&u64::MAX).is_err());
}

#[test]
fn only_json_handlers_quote_strings() {
    let echo = |format, input: &str| {
        let output = with_types(format, input.as_bytes(), Ok::<String, String>);
        output.ok().map(|output| String::from_utf8(output).unwrap())
    };
    assert_eq!(echo(Format::Json, "\"10042\"").unwrap(), "\"10042\"");
    assert_eq!(echo(Format::Json, "10042"), None);
    assert_eq!(echo(Format::JsonOrText, "\"ada\"").unwrap(), "ada");
    assert_eq!(echo(Format::JsonOrText, "42").unwrap(), "42");
    assert_eq!(echo(Format::JsonOrText, "x \"y\"").unwrap(), "x \"y\"");
    assert!(Format::JsonOrText.decode::<i64>(b"x").is_err());
}

#[test]
fn an_event_has_the_bytes_of_a_binary_message() {
    let input = br#"{"topic":"t","data":null,"data_base64":"AP8="}"#;
    let event: Event<()> = Format::Json.decode(input).unwrap();
    assert_eq!(event.bytes, [0, 255]);
}
