//! A call that fails says so, with a code.

use futures::future::join_all;
use orama_tests::cluster::{Cluster, Outage};
use orama_tests::eventually;
use orama_tests::sql::Database;
use serde_json::{Value, json};

use super::table::{Row, STORED_FILE, WithoutQuorum, rows};
use super::{Functions, LANGUAGES};

/// The rows, with the ID of a file that exists.
async fn rows_with_file(functions: &Functions) -> Vec<Row> {
    let put = json!({"call": "storage_put", "name": "a.txt", "type": "text", "value": "stored"});
    let cid = functions.call("js", &put).await["ok"].clone();
    assert!(cid.is_string(), "{cid}");
    let mut rows = rows();
    for row in rows
        .iter_mut()
        .filter(|row| row.valid["name"] == STORED_FILE)
    {
        row.valid["name"] = cid.clone();
    }
    rows
}

fn has_cause(output: &Value) -> bool {
    let message = output["message"].as_str().unwrap_or_default();
    !message.is_empty() && !message.contains("the log has")
}

pub(super) async fn refusals(functions: &mut Functions) {
    for row in rows() {
        let (changes, code) = &row.refused;
        let input = row.input(changes);
        for language in LANGUAGES {
            let output = functions.call(language, &input).await;
            let has_code = match (row.call, language) {
                // The Fetch standard has no codes.
                ("fetch", "js") => true,
                _ => output["code"] == *code,
            };
            let holds = has_code && has_cause(&output) && output["outcome_unknown"] == false;
            functions.check(holds, language, &input, &output);
        }
    }
}

/// A notification that no service can deliver is no success.
pub(super) async fn push_without_a_provider(functions: &mut Functions) {
    let input = json!({"call": "push", "name": "ada", "type": "text", "value": "Hello"});
    for language in LANGUAGES {
        let output = functions.call(language, &input).await;
        let holds = output["code"] == "NOT_CONFIGURED" && has_cause(&output);
        functions.check(holds, language, &input, &output);
    }
}

/// A negative duration never means that something lasts forever.
pub(super) async fn negative_durations(functions: &mut Functions) {
    let rows = rows_with_file(functions).await;
    for language in LANGUAGES {
        for row in rows
            .iter()
            .filter(|row| ["storage_url", "issue_token"].contains(&row.call))
        {
            let input = row.input(&json!({"ttl": -5}));
            let output = functions.call(language, &input).await;
            functions.check(
                output["code"] == "INVALID_ARGUMENT",
                language,
                &input,
                &output,
            );
        }
        // Go takes such an entry for one that has expired, and the others reject it.
        for call in ["cache_set", "cache_set_if_absent"] {
            let set =
                json!({"call": call, "name": "expired", "type": "text", "value": "v", "ttl": -5});
            functions.call(language, &set).await;
            let get = json!({"call": "cache_get", "name": "expired", "type": "text"});
            let output = functions.call(language, &get).await;
            functions.check(output == json!({"ok": null}), language, &set, &output);
        }
    }
}

/// Reads wait for the new leader. An increment is applied once, or its outcome is unknown.
pub(super) async fn paused_leader(functions: &mut Functions, cluster: &mut Cluster) {
    const LEADER: usize = 2;
    let add = json!({"call": "cache_add", "name": "paused", "value": "1"});
    let get = json!({"call": "cache_get", "name": "paused", "type": "int"});
    assert_eq!(functions.call("go", &add).await["ok"], "1");
    for group in cluster.data_groups(0).await {
        cluster.make_leader(0, group, LEADER).await;
    }
    assert_eq!(functions.call("go", &get).await["ok"], "1");
    cluster.begin_outage(LEADER, Outage::Pause);
    let (reads, sums) = tokio::join!(
        join_all(LANGUAGES.map(|language| functions.call(language, &get))),
        join_all(LANGUAGES.map(|language| functions.call(language, &add))),
    );
    cluster.end_outage(LEADER, Outage::Pause).await;
    let mut applied = 1;
    for (at, language) in LANGUAGES.into_iter().enumerate() {
        functions.check(reads[at]["ok"].is_string(), language, &get, &reads[at]);
        let is_applied = sums[at]["ok"].as_str().is_some_and(|sum| sum != "0");
        applied += usize::from(is_applied);
        let holds = is_applied || sums[at]["outcome_unknown"] == true;
        functions.check(holds, language, &add, &sums[at]);
    }
    let total = eventually(async || {
        let output = functions.call("go", &get).await;
        let total = output["ok"].as_str().ok_or(output.to_string())?;
        Ok(total.parse::<usize>().unwrap())
    });
    let total = total.await;
    assert!((applied..=4).contains(&total), "{total} after {sums:?}");
}

pub(super) async fn outage(functions: &mut Functions, cluster: &mut Cluster) {
    let create = "CREATE TABLE notes (id INTEGER PRIMARY KEY)";
    Database::for_tenant(&functions.tenant)
        .exec(create, vec![])
        .await
        .done();
    functions.tenant.set_secret("KEY", "sesame").await;
    let rows = rows_with_file(functions).await;
    cluster.kill(1);
    cluster.kill(2);
    // From then on, the node rejects calls at once.
    let get = json!({"call": "cache_get", "name": "key", "type": "text"});
    eventually(async || match functions.call("go", &get).await {
        output if output["code"] == "UNAVAILABLE" => Ok(()),
        output => Err(output.to_string()),
    })
    .await;
    for row in rows
        .iter()
        .filter(|row| row.without_quorum != WithoutQuorum::NotTried)
    {
        let input = row.input(&json!({}));
        let outputs = join_all(LANGUAGES.map(|language| functions.call(language, &input))).await;
        for (language, output) in LANGUAGES.into_iter().zip(outputs) {
            let holds = match row.without_quorum {
                WithoutQuorum::Works => output.get("ok").is_some(),
                // Scheduled invocations and workflows have the codes of the HTTP API.
                _ if row.is_durable_request() => output["code"] == "SERVICE_UNAVAILABLE",
                _ => output["code"] == "UNAVAILABLE" && has_cause(&output),
            };
            functions.check(holds, language, &input, &output);
        }
    }
}
