//! Reads entries from files and stores them, with metadata in the format of `sdk/js/runtime/bindings/`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine};
use orama_proto::Timestamp;
use orama_proto::api::kv_and_r2::{NewObject, StoreKind};
use orama_proto::limits::OBJECT_INLINE_MAX_BYTES;
use reqwest::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::VALUE_PATH;
use super::upload::send_with_retries;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::text::{into_text, with_encoding_hint};

/// Cloudflare's limits, which `sdk/js/runtime/bindings/kv.js` enforces for functions.
const KV_KEY_MAX_BYTES: usize = 512;
const KV_METADATA_MAX_BYTES: usize = 1024;
const KV_VALUE_MAX_BYTES: u64 = 25 << 20;

#[derive(Default)]
pub struct Entry {
    pub(super) key: String,
    value: Vec<u8>,
    /// A file that is streamed in place of `value`.
    file: Option<PathBuf>,
    file_bytes: u64,
    metadata: String,
    /// Unix seconds.
    expiration: Option<u64>,
}

impl Entry {
    pub fn new(key: String, value: Vec<u8>) -> Self {
        Self {
            key,
            value,
            ..Self::default()
        }
    }

    pub fn of_file(kind: StoreKind, key: String, path: &Path) -> Result<Self> {
        let meta = fs::metadata(path).map_err(CliError::file("cannot read", path))?;
        if !meta.is_file() {
            return Err(CliError::Usage(format!("{} is not a file", path.display())));
        }
        let mut entry = Self::new(key, Vec::new());
        entry.file = Some(path.into());
        entry.file_bytes = meta.len();
        if kind == StoreKind::R2
            && let Some(name) = mime_guess::from_path(path).first_raw()
        {
            entry.metadata = json!({ "httpMetadata": { "contentType": name } }).to_string();
        }
        Ok(entry)
    }

    /// Checks the limits of the KV binding, which are lower than the API's.
    pub fn check(&self, kind: StoreKind) -> Result<()> {
        let size = self.value_bytes();
        let is_bad_key = self.key.len() > KV_KEY_MAX_BYTES || matches!(&*self.key, "" | "." | "..");
        let is_too_large = self.metadata.len() > KV_METADATA_MAX_BYTES || size > KV_VALUE_MAX_BYTES;
        if kind == StoreKind::Kv && (is_bad_key || is_too_large) {
            let rule = "KV allows keys of 1 to 512 bytes except . and .., 1 KiB of metadata and values of 25 MiB";
            return Err(CliError::Failed(format!("key {:?}: {rule}", self.key)));
        }
        Ok(())
    }

    fn value_bytes(&self) -> u64 {
        self.file_bytes + self.value.len() as u64
    }

    pub fn fits_into_batch(&self) -> bool {
        self.value_bytes() <= OBJECT_INLINE_MAX_BYTES
    }

    /// What it counts for in the limit of a batch.
    pub fn batch_bytes(&self) -> usize {
        self.key.len() + self.metadata.len() + self.value_bytes() as usize
    }

    fn expires(&self) -> Option<u64> {
        self.expiration.map(|seconds| seconds.saturating_mul(1000))
    }

    pub fn for_batch(&self) -> Result<NewObject> {
        let read = |path| fs::read(path).map_err(CliError::file("cannot read", path));
        let content = self.file.as_ref().map(read).transpose()?;
        Ok(NewObject {
            key: self.key.clone(),
            value_base64: BASE64_STANDARD.encode(content.as_ref().unwrap_or(&self.value)),
            metadata: self.metadata.clone(),
            expires: self.expires(),
        })
    }

    pub async fn put(&self, client: &Client, store: &str) -> Result<()> {
        let expires = self.expires().map(|millis| millis.to_string());
        let mut query = vec![("store", store), ("key", &*self.key)];
        query.push(("metadata", &*self.metadata));
        query.extend(expires.as_deref().map(|millis| ("expires", millis)));
        let request = || {
            let request = client.build_request(Method::PUT, VALUE_PATH, &query)?;
            Ok(if let Some(path) = &self.file {
                let file = fs::File::open(path).map_err(CliError::file("cannot read", path))?;
                request.body(tokio::fs::File::from(file))
            } else {
                request.body(self.value.clone())
            })
        };
        let sent = send_with_retries(client, request, !self.fits_into_batch()).await;
        sent.map_err(|error| error.at(format!("key {:?}", self.key)))
    }
}

/// A link to a folder is an error, so there are no cycles.
pub fn read_folder(kind: StoreKind, dir: &Path, prefix: &str) -> Result<Vec<Entry>> {
    let mut entries = Vec::new();
    for file in fs::read_dir(dir).map_err(CliError::file("cannot read", dir))? {
        let path = file.map_err(CliError::file("cannot read", dir))?.path();
        let name = path
            .file_name()
            .and_then(|name| name.to_str())
            .ok_or_else(|| CliError::Failed(format!("{path:?} is not a UTF-8 name")))?;
        if path.is_dir() && !path.is_symlink() {
            entries.extend(read_folder(kind, &path, &format!("{prefix}{name}/"))?);
        } else {
            entries.push(Entry::of_file(kind, format!("{prefix}{name}"), &path)?);
        }
    }
    Ok(entries)
}

#[derive(Deserialize)]
struct BulkItem {
    key: String,
    value: String,
    base64: Option<bool>,
    metadata: Option<Value>,
    expiration: Option<f64>,
    expiration_ttl: Option<f64>,
}

/// Reads the input of `wrangler kv bulk put` or the output of `wrangler kv bulk get`, without expired entries.
pub fn read_bulk_file(path: &Path, encoding: &'static encoding_rs::Encoding) -> Result<Vec<Entry>> {
    let bytes = fs::read(path).map_err(CliError::file("cannot read", path))?;
    let text = into_text(bytes, encoding)
        .map_err(|error| CliError::in_file(path, with_encoding_hint(&error)))?;
    let invalid = |error| CliError::Failed(format!("not a file of `wrangler kv bulk`: {error}"));
    parse_bulk(&text).map_err(|error| invalid(error).at(path.display()))
}

fn parse_bulk(text: &str) -> Result<Vec<Entry>, Box<dyn std::error::Error>> {
    // Some versions of Wrangler print this after the JSON.
    let text = text.trim_end().trim_end_matches("Success!");
    if text.trim_start().starts_with('{') {
        let values: BTreeMap<String, Value> = serde_json::from_str(text)?;
        // Wrangler wraps the values of a local store in objects. A missing key is null.
        let entry = |(key, item): (String, Value)| match item.get("value").unwrap_or(&item) {
            Value::Null => None,
            Value::String(value) => Some(Ok(Entry::new(key, value.clone().into()))),
            _ => Some(Err(format!("the value of {key:?} is not a string").into())),
        };
        return values.into_iter().filter_map(entry).collect();
    }
    // Writes are concurrent, so only the last entry of a key is kept.
    let mut entries = BTreeMap::new();
    let now = Timestamp::now().secs();
    for item in serde_json::from_str::<Vec<BulkItem>>(text)? {
        let mut entry = Entry::new(item.key.clone(), item.value.into());
        if item.base64 == Some(true) {
            let value = BASE64_STANDARD.decode(&entry.value);
            entry.value = value.map_err(|_| format!("{:?} has invalid base64", item.key))?;
        }
        entry.metadata = item.metadata.map_or(String::new(), |json| json.to_string());
        let from_ttl = item.expiration_ttl.map(|ttl| now as f64 + ttl);
        entry.expiration = from_ttl.or(item.expiration).map(|seconds| seconds as u64);
        entries.insert(item.key, entry);
    }
    entries.retain(|_, entry| entry.expiration.is_none_or(|at| at > now));
    Ok(entries.into_values().collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::harness::run_mocked;

    proptest! {
        #[test]
        fn every_format_and_encoding_gives_the_last_value_of_each_key(
            pairs in prop::collection::vec(("[aé😀\"]{1,2}|value", ".{0,8}|Success!"), 0..8),
        ) {
            let expected = BTreeMap::from_iter(pairs.clone());
            let plain = |(key, value): &(String, String)| json!({"key": key, "value": value});
            let binary = |(key, value): &(String, String)| {
                json!({"key": key, "value": BASE64_STANDARD.encode(value), "base64": true})
            };
            let wrapped = expected.iter().map(|(key, value)| (key.clone(), json!({"value": value})));
            let files: [Value; 4] =
                [pairs.iter().map(plain).collect(), pairs.iter().map(binary).collect(), wrapped.collect(), json!(expected)];
            for file in files {
                let windows = format!("\u{feff}{file:#}\nSuccess!\n").replace('\n', "\r\n");
                let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
                for bytes in [file.to_string().into_bytes(), windows.into_bytes(), utf16] {
                    let entries = parse_bulk(&crate::text::decode(&bytes).unwrap()).unwrap().into_iter();
                    let found = Vec::from_iter(entries.map(|entry| (entry.key, String::from_utf8(entry.value).unwrap())));
                    prop_assert_eq!(found, Vec::from_iter(expected.clone()));
                }
            }
        }
    }

    #[tokio::test]
    async fn a_rejected_write_names_its_key() {
        let responses = vec![(413, r#"{"error":"full"}"#)];
        let put = run_mocked(&["kv", "put", "store", "a", "1"], responses).await;
        let error = put.result.unwrap_err().to_string();
        assert!(error.contains("key \"a\": full"), "{error}");
    }
}
