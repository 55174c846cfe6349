//! Hosts and URL patterns as the runtime sees them.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use super::{HOST_MAX_BYTES, call, host};
use crate::{Error, Request};

fn run(operation: &str, options: Value) -> Result<Value, Error> {
    let options = options.to_string();
    let request = Request {
        options: options.as_bytes(),
        ..Request::default()
    };
    Ok(serde_json::from_slice(&call(operation, &request)?).unwrap())
}

fn pattern(input: Value, is_special: bool) -> Result<Value, Error> {
    run(
        "pattern",
        json!({ "input": input, "isSpecial": is_special }),
    )
}

fn one_of(fragments: &'static str) -> impl Strategy<Value = &'static str> {
    select(fragments.split('|').collect::<Vec<_>>())
}

fn joined(fragments: &'static str) -> impl Strategy<Value = String> {
    vec(one_of(fragments), 0..7).prop_map(|fragments| fragments.concat())
}

const SYNTAX: &str =
    "/|/|//|\\|.|..|:|@|?|#|a|C:|80|%2e|%| |\t|é|[::1]|xn--|^|*|{|}|(|)|:id|file|http";

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_serialized_host_parses_to_itself(input in joined("A|ß|。|.|1|0x|%41|%|xn--|\u{ad}|ש|[|::|]|／|@")) {
        if let Some(serialized) = host(&input) {
            prop_assert!(serialized.is_ascii() && !serialized.contains(['/', '@', '%']));
            prop_assert_eq!(host(&serialized), Some(serialized));
        }
    }

    #[test]
    fn arbitrary_patterns_do_not_panic(
        start in one_of("http://|https://u:p@h:1/|file:|file://h/|x:|x:/|x://|x://h"),
        rest in joined(SYNTAX),
        name in one_of("protocol|username|password|hostname|port|pathname|search|hash"),
        part in joined(SYNTAX),
    ) {
        let full_url = format!("{start}{rest}");
        let init = json!({ name: part, "baseURL": full_url });
        let results = [pattern(json!(full_url), true), pattern(init.clone(), false), run("patternInput", init)];
        for error in results.into_iter().filter_map(Result::err) {
            prop_assert!(!error.message.ends_with("cannot be processed"));
        }
    }
}

#[test]
fn oversized_hosts_patterns_and_inputs_are_rejected() {
    assert!(host(&"a".repeat(HOST_MAX_BYTES)).is_some());
    assert!(host(&"a".repeat(HOST_MAX_BYTES + 1)).is_none());
    let error = pattern(json!({ "pathname": "*".repeat(5000) }), true).unwrap_err();
    assert!(error.message.contains("at most 4096 bytes"), "{error}");
    let error = run("patternInput", json!({ "hash": "a".repeat(70_000) })).unwrap_err();
    assert!(error.message.contains("at most 65536 bytes"), "{error}");
}

#[test]
fn url_pattern_regexes_are_returned_without_being_compiled() {
    // The `regex` crate would reject the lookahead.
    let pathname = |is_special| {
        let compiled = pattern(json!(r"((?=h)\w+)://h?q"), is_special).unwrap();
        assert_eq!(compiled[1][0][1], r"^((?=h)\w+)$");
        compiled[1][5][0].clone()
    };
    assert_eq!([pathname(true), pathname(false)], ["/", ""]);
}
