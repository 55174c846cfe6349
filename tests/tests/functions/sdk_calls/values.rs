//! A value arrives whole, also in another language, and an absent one is no failure.

use orama_tests::eventually;
use serde_json::{Value, json};

use super::{Functions, LANGUAGES, TOPIC};

/// Each value with its type, as the functions print it.
const VALUES: [(&str, &str); 19] = [
    ("int", "0"),
    ("int", "9007199254740993"),
    ("int", "-9223372036854775808"),
    ("uint", "18446744073709551615"),
    ("float", "0.1"),
    ("float", "2.2250738585072014e-308"),
    ("float", "0.21291890726713458"),
    ("float", "123456789.12345679"),
    ("text", "ada"),
    ("text", "10042"),
    ("text", "1234567890123456789"),
    ("text", "\"quoted\""),
    ("text", "null"),
    ("text", " {\"a\": 1.10}\n"),
    ("text", "é\u{0}<\u{2028}😀"),
    ("text", ""),
    // The protobuf message `{id: 42}`, which is valid UTF-8.
    ("bytes", "082a"),
    ("bytes", "ff00fe"),
    ("bytes", "efbbbf31"),
];

fn is_value(output: &Value, kind: &str, value: &str) -> bool {
    let printed = output["ok"].as_str();
    if kind == "float" {
        let bits = |text: &str| text.parse().ok().map(f64::to_bits);
        return printed.and_then(bits) == bits(value);
    }
    printed == Some(value)
}

pub(super) async fn absent_and_zero(functions: &mut Functions) {
    for language in LANGUAGES {
        let counter = format!("zero-{language}");
        for (input, expected) in [
            (
                json!({"call": "cache_get", "name": "absent", "type": "text"}),
                json!(null),
            ),
            (json!({"call": "secret", "name": "ABSENT"}), json!(null)),
            (
                json!({"call": "cache_add", "name": counter, "value": "0"}),
                json!("0"),
            ),
            (
                json!({"call": "cache_add", "name": counter, "value": "9007199254740993"}),
                json!("9007199254740993"),
            ),
        ] {
            let output = functions.call(language, &input).await;
            functions.check(output == json!({"ok": expected}), language, &input, &output);
        }
        let set = json!({"call": "cache_set", "name": counter, "type": "text", "value": "ada"});
        functions.call(language, &set).await;
        let add = json!({"call": "cache_add", "name": counter, "value": "1"});
        let output = functions.call(language, &add).await;
        functions.check(output["code"] == "CONFLICT", language, &add, &output);

        let put = json!({"call": "storage_put", "name": "empty", "type": "bytes", "value": ""});
        let cid = functions.call(language, &put).await["ok"].clone();
        let get = json!({"call": "storage_get", "name": cid});
        let output = functions.call(language, &get).await;
        functions.check(output["ok"] == "", language, &get, &output);
        functions
            .call(language, &json!({"call": "storage_delete", "name": cid}))
            .await;
        let output = functions.call(language, &get).await;
        let is_absent = output == json!({"ok": null}) || output["code"] == "NOT_FOUND";
        functions.check(is_absent, language, &get, &output);
    }
}

pub(super) async fn through_the_cache_and_sql(functions: &mut Functions) {
    for (kind, value) in VALUES {
        for writer in LANGUAGES {
            let key = format!("{writer}:{kind}:{value}");
            let set = json!({"call": "cache_set", "name": key, "type": kind, "value": value});
            let output = functions.call(writer, &set).await;
            functions.check(output == json!({"ok": null}), writer, &set, &output);
            for reader in LANGUAGES {
                let get = json!({"call": "cache_get", "name": key, "type": kind});
                let output = functions.call(reader, &get).await;
                // The guide says that an empty value counts as missing.
                let holds = if value.is_empty() {
                    output == json!({"ok": null})
                } else {
                    is_value(&output, kind, value)
                };
                functions.check(holds, reader, &get, &output);
            }
            let query =
                json!({"call": "db_query", "name": "SELECT ? AS v", "type": kind, "value": value});
            let output = functions.call(writer, &query).await;
            // The guide says that JavaScript rounds an integer of SQL beyond 2^53.
            if writer == "js" && kind == "int" && value != "0" {
                continue;
            }
            // SQLite has no integer above 2^63.
            let holds = is_value(&output, kind, value)
                || (kind == "uint" && output["code"] == "INVALID_ARGUMENT");
            functions.check(holds, writer, &query, &output);
        }
    }
}

pub(super) async fn through_invocations(functions: &mut Functions) {
    for (kind, value) in VALUES.into_iter().filter(|(kind, _)| *kind != "bytes") {
        for caller in LANGUAGES {
            for callee in LANGUAGES {
                let input = json!({"call": "invoke", "name": callee, "type": kind, "value": value});
                let output = functions.call(caller, &input).await;
                functions.check(is_value(&output, kind, value), caller, &input, &output);
            }
        }
    }
}

pub(super) async fn through_topics(functions: &mut Functions) {
    let messages = VALUES
        .into_iter()
        .filter(|(kind, _)| ["text", "bytes"].contains(kind));
    for ((kind, value), publisher) in messages.zip(LANGUAGES.into_iter().cycle()) {
        let publish = json!({"call": "publish", "name": TOPIC, "type": kind, "value": value});
        let output = functions.call(publisher, &publish).await;
        assert_eq!(output, json!({"ok": null}), "{publisher}: {publish}");
        let hex = match kind {
            "bytes" => value.to_owned(),
            _ => value
                .bytes()
                .map(|byte| format!("{byte:02x}"))
                .collect::<Vec<_>>()
                .concat(),
        };
        for receiver in LANGUAGES {
            let key = format!("event:{receiver}:{TOPIC}");
            let get = json!({"call": "cache_get", "name": key, "type": "text"});
            let output = eventually(async || match functions.call("js", &get).await {
                output if output["ok"].is_string() => Ok(output),
                _ => Err(format!("{receiver} has not received {publish}")),
            })
            .await;
            functions.check(
                output["ok"] == format!("x{hex}"),
                receiver,
                &publish,
                &output,
            );
            functions
                .call("js", &json!({"call": "cache_delete", "name": key}))
                .await;
        }
    }
}

pub(super) async fn passwords(functions: &mut Functions) {
    // A test vector of Openwall's crypt_blowfish.
    const BCRYPT: &str = "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW";
    for language in LANGUAGES {
        for (password, matches) in [("U*U", "true"), ("U*V", "false"), ("", "false")] {
            let input = json!({"call": "check_password", "type": "text", "value": password, "other": BCRYPT});
            let output = functions.call(language, &input).await;
            functions.check(output["ok"] == matches, language, &input, &output);
        }
    }
}
