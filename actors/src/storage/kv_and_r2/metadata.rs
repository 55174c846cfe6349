//! Checks that the bindings in `sdk/js/runtime/bindings/` can read metadata that they did not write. One unreadable
//! entry would make their `list` throw.

use std::collections::BTreeMap;

use data_encoding::HEXLOWER_PERMISSIVE;
use orama_proto::api::kv_and_r2::StoreKind;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::PutObject;
use super::write::Checksum;
use crate::storage::StorageError;

#[derive(Default, Deserialize)]
#[serde(default)]
struct R2Metadata {
    #[serde(rename = "httpMetadata")]
    _http: BTreeMap<String, String>,
    #[serde(rename = "customMetadata")]
    _custom: BTreeMap<String, IgnoredAny>,
    checksum: Option<Checksum>,
}

impl PutObject {
    /// Rejects metadata that is not in the format of the store's binding.
    pub fn check_metadata(&self) -> Result<(), StorageError> {
        let invalid = |rule: &str, error| StorageError::Invalid(format!("{rule}: {error}"));
        if self.metadata.is_empty() {
            return Ok(());
        }
        if self.store.kind == StoreKind::Kv {
            // Unlike `IgnoredAny`, a `Value` has a depth limit, as the script's parser does.
            let parsed = serde_json::from_str::<Value>(&self.metadata);
            parsed.map_err(|error| invalid("KV metadata must be JSON", error))?;
            return Ok(());
        }
        let rule = "R2 metadata must be a JSON object, in which httpMetadata and customMetadata are objects";
        let value =
            serde_json::from_str::<Value>(&self.metadata).map_err(|error| invalid(rule, error))?;
        // serde would also read a struct from an array.
        if !value.is_object() || value["checksum"].is_array() {
            return Err(StorageError::Invalid(rule.into()));
        }
        let parsed = serde_json::from_value::<R2Metadata>(value);
        if let Some(checksum) = parsed.map_err(|error| invalid(rule, error))?.checksum {
            checksum.sha()?;
            if HEXLOWER_PERMISSIVE.decode(checksum.hex.as_bytes()).is_err() {
                let rule = "the checksum in R2 metadata must be hexadecimal";
                return Err(StorageError::Invalid(rule.into()));
            }
        }
        Ok(())
    }
}
