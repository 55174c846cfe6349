//! A value arrives whole, also in another language, and an absent one is no failure.

use orama_tests::sql::Database;
use orama_tests::{Rng, eventually, seed};
use serde_json::{Value, json};

use super::{Functions, LANGUAGES, TOPIC};

/// Each value with its type, as the functions print it.
const VALUES: [(&str, &str); 25] = [
    ("int", "0"),
    ("int", "9007199254740993"),
    // JavaScript prints the nearest number with these digits.
    ("int", "1234567890123456800"),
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
    ("text", "{{seq}}"),
    ("text", "deadbeef"),
    ("text", "{\"blob\":\"AP8=\"}"),
    ("text", "2026-02-03 04:05:06+01:00"),
    // The text `AP8=`, which looks like base64.
    ("bytes", "4150383d"),
    // The protobuf message `{id: 42}`, which is valid UTF-8.
    ("bytes", "082a"),
    ("bytes", "ff00fe"),
    ("bytes", "efbbbf31"),
];

type Values = [(&'static str, String)];

fn hex(bytes: impl Iterator<Item = u8>) -> String {
    Vec::from_iter(bytes.map(|byte| format!("{byte:02x}"))).concat()
}

/// The values above, and some random ones of each type.
pub(super) fn generated() -> Vec<(&'static str, String)> {
    let mut values = Vec::from(VALUES.map(|(kind, value)| (kind, value.to_owned())));
    let mut rng = Rng::new(seed());
    let pieces = [
        "{{seq}}",
        "\\",
        "\"",
        "'",
        "1e9",
        "$1",
        "null",
        "ß",
        "\n",
        "9007199254740993",
    ];
    for _ in 0..3 {
        let integer = rng.draw().cast_signed() >> rng.below(12);
        values.push(("int", integer.to_string()));
        let fraction = f64::from_bits(rng.draw() >> 2);
        values.push(("float", format!("{fraction:e}")));
        values.push(("text", [(); 4].map(|()| rng.pick(&pieces)).concat()));
        values.push(("bytes", hex(rng.draw().to_le_bytes().into_iter())));
    }
    values
}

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

/// Each language writes each value to the cache, a table and a file, and each language reads it.
pub(super) async fn through_stores(functions: &mut Functions, values: &Values) {
    let database = Database::for_tenant(&functions.tenant);
    let create = "CREATE TABLE kept (id INTEGER PRIMARY KEY, value)";
    database.exec(create, vec![]).await.done();
    for (kind, value) in values {
        for writer in LANGUAGES {
            let key = format!("{writer}:{kind}:{value}");
            let input = |call: &str, name: &str| json!({"call": call, "name": name, "type": kind, "value": value});
            let set = input("cache_set", &key);
            let output = functions.call(writer, &set).await;
            functions.check(output == json!({"ok": null}), writer, &set, &output);

            let insert = input("db_execute", "REPLACE INTO kept VALUES (1, ?)");
            let output = functions.call(writer, &insert).await;
            // SQLite has no integer above 2^63.
            let is_stored = *kind != "uint";
            let holds = output == json!({"ok": null}) && is_stored
                || output["code"] == "INVALID_ARGUMENT" && !is_stored;
            functions.check(holds, writer, &insert, &output);

            let content = match *kind {
                "bytes" => Some(value.clone()),
                "text" => Some(hex(value.bytes())),
                _ => None,
            };
            let cid = match content {
                Some(_) => functions.call(writer, &input("storage_put", "file")).await["ok"].take(),
                None => Value::Null,
            };
            for reader in LANGUAGES {
                let get = input("cache_get", &key);
                let output = functions.call(reader, &get).await;
                // The guide says that an empty value counts as missing.
                let holds = if value.is_empty() {
                    output == json!({"ok": null})
                } else {
                    is_value(&output, kind, value)
                };
                functions.check(holds, reader, &get, &output);
                if is_stored {
                    let query = input("db_query", "SELECT value FROM kept WHERE value = ?");
                    let output = functions.call(reader, &query).await;
                    functions.check(is_value(&output, kind, value), reader, &query, &output);
                }
                if let Some(content) = &content {
                    let get = json!({"call": "storage_get", "name": cid});
                    let output = functions.call(reader, &get).await;
                    functions.check(output["ok"] == *content, reader, &get, &output);
                }
            }
        }
    }
}

/// A number that JSON does not have arrives as it is, or the call fails.
pub(super) async fn beyond_json(functions: &mut Functions) {
    for value in ["NaN", "Infinity", "-Infinity"] {
        for language in LANGUAGES {
            for (call, name) in [("db_query", "SELECT ?"), ("invoke", "js")] {
                let input = json!({"call": call, "name": name, "type": "float", "value": value});
                let output = functions.call(language, &input).await;
                let holds =
                    output["code"] == "INVALID_ARGUMENT" || is_value(&output, "float", value);
                functions.check(holds, language, &input, &output);
            }
        }
    }
}

/// JavaScript has numbers that are rounded already, and bytes that JSON cannot hold.
pub(super) async fn in_javascript(functions: &Functions) {
    let call = async |call: &str, sql: &str, value: &str| {
        let input = json!({"call": call, "name": sql, "type": "float", "value": value});
        functions.call("js", &input).await
    };
    let rounded = call("db_query", "SELECT ?", "1234567890123456772").await;
    assert_eq!(rounded["code"], "INVALID_ARGUMENT");
    let blob = "SELECT x'00ff' AS cover";
    assert_eq!(
        call("row_as_json", blob, "").await["ok"],
        r#"{"cover":"AP8="}"#
    );
    assert_eq!(
        call("row_into_cache", blob, "").await["code"],
        "INVALID_ARGUMENT"
    );
}

/// Deleting one upload does not remove another one of the same bytes, unless the call says so.
pub(super) async fn shared_files(functions: &mut Functions) {
    for language in LANGUAGES {
        let put =
            json!({"call": "storage_put", "name": "form.pdf", "type": "text", "value": "form"});
        let call = async |call: &str, cid: &Value| {
            let input = json!({"call": call, "name": cid});
            functions.call(language, &input).await
        };
        let cid = functions.call(language, &put).await["ok"].take();
        assert_eq!(functions.call(language, &put).await["ok"], cid);
        for _ in 0..2 {
            assert_eq!(call("storage_delete", &cid).await["code"], "CONFLICT");
        }
        assert_eq!(call("storage_size", &cid).await["ok"], "4");
        assert_eq!(
            call("storage_delete_shared", &cid).await,
            json!({"ok": null})
        );
        assert!(call("storage_size", &cid).await["ok"].is_null());
        // A second pin counts like a second upload.
        functions.call(language, &put).await;
        let pin = json!({"cid": cid});
        let pinned = functions
            .tenant
            .json(reqwest::Method::POST, "/v1/storage/pin", &pin);
        pinned.await.expect(200);
        assert_eq!(call("storage_delete", &cid).await["code"], "CONFLICT");
        call("storage_delete_shared", &cid).await;
        // The file has one owner again.
        functions.call(language, &put).await;
        assert_eq!(call("storage_delete", &cid).await, json!({"ok": null}));
        assert!(call("storage_size", &cid).await["ok"].is_null());
    }
}

pub(super) async fn through_invocations(functions: &mut Functions, values: &Values) {
    for (kind, value) in values.iter().filter(|(kind, _)| *kind != "bytes") {
        for caller in LANGUAGES {
            for callee in LANGUAGES {
                let input = json!({"call": "invoke", "name": callee, "type": kind, "value": value});
                let output = functions.call(caller, &input).await;
                functions.check(is_value(&output, kind, value), caller, &input, &output);
            }
        }
    }
}

pub(super) async fn through_topics(functions: &mut Functions, values: &Values) {
    let messages = values
        .iter()
        .filter(|(kind, _)| ["text", "bytes"].contains(kind));
    let mut publishes = Vec::new();
    for ((kind, value), publisher) in messages.zip(LANGUAGES.into_iter().cycle()) {
        let publish = json!({"call": "publish", "name": TOPIC, "type": kind, "value": value});
        publishes.push((publisher, publish));
    }
    for publisher in LANGUAGES {
        let commit = json!({"call": "exec_and_publish", "name": "SELECT 1", "other": TOPIC, "value": "a {{seq}}"});
        publishes.push((publisher, commit));
    }
    for (publisher, publish) in publishes {
        let output = functions.call(publisher, &publish).await;
        assert_eq!(output, json!({"ok": null}), "{publisher}: {publish}");
        let value = publish["value"].as_str().unwrap();
        let hex = match publish["type"].as_str() {
            Some("bytes") => value.to_owned(),
            _ => hex(value.bytes()),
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
