//! Decoding with a carry against the decoders of `encoding_rs`, which keep their state.

use encoding_rs::Encoding;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use serde_json::json;

use super::{ESCAPES, INPUT_MAX_BYTES, call, feed};
use crate::{Error, Request};

const LABELS: [&str; 10] = [
    "iso-2022-jp",
    "gb18030",
    "gbk",
    "big5",
    "euc-jp",
    "euc-kr",
    "shift_jis",
    "utf-16le",
    "utf-16be",
    "koi8-r",
];

fn decode(
    label: &str,
    chunk: &[u8],
    carry: &mut Vec<u8>,
    fatal: bool,
    stream: bool,
) -> Result<String, Error> {
    let options = json!({ "encoding": label, "fatal": fatal, "stream": stream }).to_string();
    let request = Request {
        options: options.as_bytes(),
        first: chunk,
        second: carry,
    };
    let result = call("decode", &request)?;
    let (next, text) = result[1..].split_at(result[0].into());
    *carry = next.to_vec();
    Ok(String::from_utf8(text.to_vec()).unwrap())
}

/// Favours the bytes that change the state of some decoder.
fn bytes() -> impl Strategy<Value = Vec<u8>> {
    let fragment = prop_oneof![
        select(ESCAPES.to_vec()).prop_map(<[u8]>::to_vec),
        vec(
            select(b"\x1b$(B!09\x81\x8e\x8f\xa1\xd8\xdc\0".to_vec()),
            1..5
        ),
        vec(any::<u8>(), 1..3),
    ];
    vec(fragment, 0..12).prop_map(|fragments| fragments.concat())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn chunked_decoding_matches_a_stateful_decoder(bytes in bytes(), size in 1..6usize) {
        for label in LABELS {
            let mut decoder = Encoding::for_label(label.as_bytes()).unwrap().new_decoder_without_bom_handling();
            let mut carry = Vec::new();
            for chunk in bytes.chunks(size).chain([&[][..]]) {
                let stream = !chunk.is_empty();
                let (text, has_errors) = feed(&mut decoder, chunk, !stream);
                let strictly = decode(label, chunk, &mut carry.clone(), true, stream);
                prop_assert_eq!(strictly.is_err(), has_errors, "{}", label);
                prop_assert_eq!(decode(label, chunk, &mut carry, false, stream).unwrap(), text, "{}", label);
                prop_assert!(carry.len() <= 6);
            }
        }
    }
}

#[test]
fn labels_resolve_to_names_except_for_the_replacement_encoding() {
    let name = |label: &str| {
        let request = Request {
            first: label.as_bytes(),
            ..Request::default()
        };
        call("name", &request).map_err(|error| error.name)
    };
    assert_eq!(name(" SJIS\n"), Ok(b"shift_jis".to_vec()));
    assert_eq!(name("iso-2022-kr"), Err("RangeError"));
    assert_eq!(name("utf-7"), Err("RangeError"));
}

#[test]
fn the_input_of_one_call_is_limited() {
    let chunk = vec![0; INPUT_MAX_BYTES + 1];
    let error = decode("big5", &chunk, &mut Vec::new(), false, false).unwrap_err();
    assert_eq!(error.name, "RangeError");
}
