//! `orama cache …`: reads and writes the key-value cache of a namespace.

use clap::{Args, Subcommand};
use orama_proto::api::cache::{
    CacheCleared, CacheEntry, CacheIncrRequest, CacheKeyRequest, CacheKeys, CachePutRequest,
    CacheScanRequest,
};
use serde::Serialize;
use serde_json::json;
use serde_json::value::to_raw_value;

use super::App;
use super::client::{Client, Response};
use super::error::{CliError, Result};
use super::output::printable;

/// `orama cache …`
#[derive(Debug, Subcommand)]
pub enum CacheCommand {
    /// Print the value of a key
    Get(Entry),
    /// Set a key to a string; a numeric value can be incremented
    Set {
        #[command(flatten)]
        entry: Entry,
        /// The value
        #[arg(allow_hyphen_values = true)]
        value: String,
        /// Time to live, such as 30s, 5m or 1h30m [default: no expiry]
        #[arg(long, value_name = "TIME")]
        ttl: Option<String>,
        /// Fail if the key exists, and leave it unchanged
        #[arg(long)]
        if_absent: bool,
    },
    /// Increment a counter and print the new value; a missing key starts at 0
    Incr {
        #[command(flatten)]
        entry: Entry,
        /// The amount to add
        #[arg(
            long,
            value_name = "N",
            default_value_t = 1,
            allow_hyphen_values = true
        )]
        by: i64,
        /// Time to live of a newly created counter, such as 1m; an existing counter keeps its expiry
        #[arg(long, value_name = "TIME")]
        ttl: Option<String>,
    },
    /// Delete a key, or all keys that match a pattern such as 'tmp:*'
    #[command(visible_alias = "rm")]
    Delete(Entry),
    /// List the keys of a map
    #[command(visible_alias = "ls")]
    Scan {
        /// List only keys that match this regular expression
        expression: Option<String>,
        /// The map; functions use `default`
        #[arg(long, value_name = "NAME", default_value = "default")]
        map: String,
    },
}

/// An entry of a map.
#[derive(Debug, Args)]
pub struct Entry {
    /// The key
    key: String,
    /// The map; functions use `default`
    #[arg(long, value_name = "NAME", default_value = "default")]
    map: String,
}

impl Entry {
    fn into_request(self) -> CacheKeyRequest {
        CacheKeyRequest {
            dmap: self.map,
            key: self.key,
        }
    }
}

/// # Errors
/// A missing key is a not-found error.
pub async fn run(app: &mut App, command: CacheCommand) -> Result<()> {
    let client = app.client()?;
    let response = match command {
        CacheCommand::Get(entry) => {
            let response = call(&client, "get", &entry.into_request()).await?;
            return value(app, &response);
        }
        CacheCommand::Incr { entry, by, ttl } => {
            let dmap = entry.map;
            let key = entry.key;
            let body = CacheIncrRequest { dmap, key, by, ttl };
            let response = call(&client, "incr", &body).await?;
            return value(app, &response);
        }
        CacheCommand::Scan { expression, map } => {
            let dmap = map;
            let response = call(&client, "scan", &CacheScanRequest { dmap, expression }).await?;
            return keys(app, &response);
        }
        CacheCommand::Set {
            entry,
            value,
            ttl,
            if_absent,
        } => {
            let value =
                to_raw_value(&value).map_err(|error| CliError::Failed(error.to_string()))?;
            let dmap = entry.map;
            let key = entry.key;
            let body = CachePutRequest {
                dmap,
                key,
                value,
                ttl,
                if_absent,
            };
            call(&client, "put", &body).await?
        }
        CacheCommand::Delete(entry) if entry.key.contains('*') => {
            return clear(app, &client, entry).await;
        }
        CacheCommand::Delete(entry) => call(&client, "delete", &entry.into_request()).await?,
    };
    app.out.json_or(&response.body, |_| Ok(()))
}

/// Deletes all keys that match a pattern, in which `*` matches any text.
async fn clear(app: &mut App, client: &Client, pattern: Entry) -> Result<()> {
    let body = CacheScanRequest {
        dmap: pattern.map,
        expression: Some(pattern_to_regex(&pattern.key)),
    };
    let mut cleared: CacheCleared = call(client, "clear", &body).await?.parse()?;
    while cleared.truncated {
        let more: CacheCleared = call(client, "clear", &body).await?.parse()?;
        cleared.deleted += more.deleted;
        cleared.truncated = more.truncated;
    }
    let text = format!("{} deleted", cleared.deleted);
    app.out
        .value_or_line(&json!({"deleted": cleared.deleted}), text)
}

/// Converts a `*` pattern to a regular expression.
fn pattern_to_regex(pattern: &str) -> String {
    let mut expression = String::from("(?s)^");
    for character in pattern.chars() {
        match character {
            '*' => expression.push_str(".*"),
            _ if r"\.+?()|[]{}^$".contains(character) => expression.extend(['\\', character]),
            _ => expression.push(character),
        }
    }
    expression + "$"
}

async fn call(client: &Client, operation: &str, body: &impl Serialize) -> Result<Response> {
    client.post(&["cache", operation], body).await
}

fn value(app: &mut App, response: &Response) -> Result<()> {
    app.out.response(response, |out, found: CacheEntry| {
        if let Some(base64) = found.value_base64 {
            return out.line(base64);
        }
        let json = found.value.get();
        let text = serde_json::from_str(json).unwrap_or_else(|_| json.to_owned());
        if out.is_terminal() {
            out.line(printable(&text))
        } else {
            out.raw(text.as_bytes())
        }
    })
}

fn keys(app: &mut App, response: &Response) -> Result<()> {
    app.out.response(response, |out, found: CacheKeys| {
        for key in &found.keys {
            out.line(printable(key))?;
        }
        if found.truncated {
            out.warn("the list is truncated; narrow it with a regular expression");
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use crate::harness::run_mocked;

    #[tokio::test]
    async fn values_are_printed_as_text_and_sent_as_text() {
        let found = r#"{"key":"k","value":"Grüße","dmap":"default"}"#;
        let get = run_mocked(&["cache", "get", "k"], vec![(200, found)]).await;
        assert_eq!(get.out, "Grüße\n");
        assert!(get.requests[0].starts_with("POST /v1/cache/get "));
        assert!(get.requests[0].ends_with(r#"{"dmap":"default","key":"k"}"#));

        let done = r#"{"status":"ok","key":"k","dmap":"m"}"#;
        let words = ["cache", "set", "k", "-5", "--ttl", "5m", "--map", "m"];
        let set = run_mocked(&words, vec![(200, done)]).await;
        set.result.unwrap();
        assert_eq!(set.out, "");
        let body = r#"{"dmap":"m","key":"k","value":"-5","ttl":"5m"}"#;
        assert!(set.requests[0].ends_with(body), "{}", set.requests[0]);

        let sum = r#"{"key":"k","value":-7,"dmap":"default"}"#;
        let incr = run_mocked(&["cache", "incr", "k", "--by", "-2"], vec![(200, sum)]).await;
        assert_eq!(incr.out, "-7\n");

        let words = ["cache", "incr", "k", "--ttl", "1m"];
        let incr = run_mocked(&words, vec![(200, sum)]).await;
        let body = r#"{"dmap":"default","key":"k","by":1,"ttl":"1m"}"#;
        assert!(incr.requests[0].ends_with(body), "{}", incr.requests[0]);

        let keys = r#"{"keys":["a","b"],"count":2,"truncated":true,"dmap":"default"}"#;
        let scan = run_mocked(&["cache", "scan", "^a|b"], vec![(200, keys)]).await;
        assert_eq!(scan.out, "a\nb\n");
        assert!(scan.err.contains("the list is truncated"), "{}", scan.err);
    }

    #[tokio::test]
    async fn wildcard_deletes_all_matching_keys() {
        let first = r#"{"status":"ok","deleted":10000,"truncated":true,"dmap":"default"}"#;
        let last = r#"{"status":"ok","deleted":7,"dmap":"default"}"#;
        let responses = vec![(200, first), (200, last)];
        let deleted = run_mocked(&["cache", "delete", "tmp.[1]:*"], responses).await;
        deleted.result.unwrap();
        assert_eq!(deleted.out, "10007 deleted\n");
        for request in deleted.requests {
            assert!(request.starts_with("POST /v1/cache/clear "), "{request}");
            let body = r#"{"dmap":"default","match":"(?s)^tmp\\.\\[1\\]:.*$"}"#;
            assert!(request.ends_with(body), "{request}");
        }
    }
}
