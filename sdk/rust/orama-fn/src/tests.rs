//! Property tests of values, and their generator.

use std::time::Duration;

use crate::{args, db, object, Event, Json};

/// A xorshift generator with a fixed seed.
pub(crate) struct Samples(pub(crate) u64);

impl Samples {
    pub(crate) fn bits(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    pub(crate) fn below(&mut self, end: usize) -> usize {
        (self.bits() >> 8) as usize % end
    }

    fn join(&mut self, parts: &[&str], most: usize) -> String {
        let count = self.below(most + 1);
        (0..count).map(|_| parts[self.below(parts.len())]).collect()
    }

    pub(crate) fn text(&mut self) -> String {
        self.join(&["a", "\"", "\\", "\n", "\0", "é", "😀", "{", "]", ","], 6)
    }

    pub(crate) fn key(&mut self) -> String {
        self.join(&["\0", "a", "b", "¿"], 2)
    }

    /// A finite float.
    pub(crate) fn float(&mut self) -> f64 {
        let number = f64::from_bits(self.bits());
        if number.is_finite() {
            number
        } else {
            -0.0
        }
    }

    /// A text that is often valid JSON.
    pub(crate) fn json_like(&mut self) -> String {
        let parts = [
            " ",
            "\"",
            "\"a\"",
            "null",
            "1.50",
            "12345678901234567890",
            "\x08*",
            "[1, 2]",
            r#"{"b":1,"data":"\u0041","namespace":"n","event_id":"e"}"#,
        ];
        self.join(&parts, 3)
    }

    fn json(&mut self, depth: usize) -> Json {
        match self.below(if depth == 0 { 5 } else { 7 }) {
            0 => Json::Null,
            1 => Json::Integer(self.bits() as i64),
            2 => self.float().into(),
            3 => self.text().into(),
            4 => self.json_like().into(),
            5 => Json::Array((0..self.below(3)).map(|_| self.json(depth - 1)).collect()),
            _ => Json::Object(vec![(self.text(), self.json(depth - 1))]),
        }
    }
}

#[test]
fn json_values_round_trip() {
    let mut samples = Samples(4);
    for _ in 0..5000 {
        let value = samples.json(3);
        let parsed = Json::parse(value.encode().unwrap().as_bytes()).unwrap();
        // Unlike `==`, this tells -0.0 from 0.0.
        assert_eq!(format!("{parsed:?}"), format!("{value:?}"));
    }
}

#[test]
fn an_unsigned_integer_keeps_its_digits_or_is_rejected() {
    let mut samples = Samples(5);
    for _ in 0..5000 {
        crate::json::ROUNDED.set(None);
        let number = samples.bits();
        let expected = i64::try_from(number).ok().map(|it| format!("[{it}]"));
        assert_eq!(Json::from([number]).encode().ok(), expected);
    }
}

#[test]
fn calls_reject_a_value_that_would_change() {
    for number in [Json::from(u64::MAX), f64::NAN.into(), f32::INFINITY.into()] {
        let value = object! { "n": [number] };
        let statements = [("SELECT ?", args![&value].to_vec())];
        let no_statements: &[(&str, &[db::Arg])] = &[];
        for result in [
            db::query("SELECT ?", args![f64::NAN]).map(drop),
            db::exec("SELECT ?", args![&value]).map(drop),
            db::transaction(&statements).map(drop),
            db::snapshot(Default::default(), &statements).map(drop),
            db::exec_and_publish("topic", "", &statements).map(drop),
            db::exec_and_publish_json("topic", &value, no_statements).map(drop),
            crate::Step::new("run".into()).transaction("name", &statements),
            crate::start_workflow("name", &value, None).map(drop),
            crate::signal_workflow("id", "name", &value),
            crate::push("ada", &value).map(drop),
        ] {
            assert_eq!(result.unwrap_err().code, "INVALID_ARGUMENT");
        }
        assert!(crate::with_json(b"", |_| Ok::<_, String>(value)).is_err());
    }
}

#[test]
fn a_ttl_never_shrinks_or_vanishes() {
    let mut samples = Samples(6);
    for _ in 0..5000 {
        let seconds = samples.bits().checked_shr(samples.below(80) as u32);
        let nanoseconds = [0, 1, 999_999_999][samples.below(3)];
        let ttl = Duration::new(seconds.unwrap_or(0), nanoseconds);
        for unit in [Duration::from_secs(1), Duration::from_millis(1)] {
            let units = crate::cache::ttl_in(unit, Some(ttl));
            let sent = units as u128 * unit.as_nanos();
            assert!(units > 0 && sent <= ttl.as_nanos() + unit.as_nanos());
            assert!(sent >= ttl.as_nanos() || units == i64::MAX);
        }
    }
}

#[test]
fn an_event_that_is_not_the_input_has_the_bytes_of_its_own_fields() {
    let input = br#"{"topic":"t","data":{"data":1,"event_id":"inner"},"event_id":"outer"}"#;
    crate::messages::keep_envelope(input);
    let inner = Json::parse(input).unwrap()["data"].clone();
    assert_eq!(Event::from(inner).bytes, b"1");
    let text = object! { "data": "a", "data_text": "\"a\"" };
    assert_eq!(Event::from(text).bytes, b"\"a\"");
}
