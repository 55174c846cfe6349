//! Parameters of the routes about files, KV and R2.

use orama_proto::ApiError;
use orama_proto::api::kv_and_r2::Store;
use orama_proto::limits::{FILES_LISTED, OBJECTS_LISTED};

use super::USED;
use crate::gateway::routes::value_types::{Flag, Integer, Label, PageSize, Parsed, Required, Text};
use crate::gateway::routes::{Parameters, Query, query};

pub(crate) const FILE_NAME: Query<Text> = query(
    "name",
    Text,
    "The file's name, instead of that in the body. A form cannot send slashes or quotes.",
);
pub(crate) const KEEP_NAME: Query<Flag> = query(
    "keep_name",
    Flag,
    "`1` returns 409 if the same contents are stored under another name, instead of renaming that file.",
);
pub(crate) const FILE_PREFIX: Query<Text> = query(
    "prefix",
    Text,
    "Only files whose name starts with this text, which may be empty. Sorts the files by name.",
);
pub(crate) const FILE_LIMIT: Query<PageSize> = query(
    "limit",
    PageSize {
        default: FILES_LISTED,
        max: FILES_LISTED,
    },
    "With `prefix`: the maximum number of files.",
);
pub(crate) const FILE_AFTER: Query<Text> = query(
    "after",
    Text,
    "Pagination cursor: the last content id of the previous response, or its `next` with `prefix`.",
);
pub(crate) const FILE_LIST: Parameters = &[&FILE_PREFIX, &FILE_LIMIT, &FILE_AFTER, &USED];

pub(crate) const MEDIA_TYPE: Query<Text> = query("type", Text, "The media type of the response.");
pub(crate) const UNTIL: Query<Integer> =
    query("until", Integer, "When the URL expires, in Unix seconds.");
pub(crate) const SIGNATURE: Query<Text> = query(
    "signature",
    Text,
    "The signature, which proves that the namespace created this URL.",
);
pub(crate) const PUBLIC_FILE: Parameters = &[&MEDIA_TYPE, &UNTIL, &SIGNATURE];

pub(crate) const USAGE: Query<Flag> = query(
    "usage",
    Flag,
    "If 1, also counts the keys and bytes of each store.",
);
pub(crate) const STORE: Query<Required<Parsed<Store>>> =
    query("store", Required(Parsed(store)), "`kv:ID` or `r2:BUCKET`.");
pub(crate) const KEY: Query<Required<Text>> =
    query("key", Required(Text), "The key, up to 1,024 bytes.");
pub(crate) const KEY_PREFIX: Query<Text> =
    query("prefix", Text, "Only keys that start with this text.");
pub(crate) const DELIMITER: Query<Text> = query(
    "delimiter",
    Text,
    "Groups the keys that contain this text after the prefix.",
);
pub(crate) const CURSOR: Query<Text> = query(
    "cursor",
    Text,
    "Pagination cursor from the previous response.",
);
pub(crate) const KEY_LIMIT: Query<PageSize> = query(
    "limit",
    PageSize {
        default: OBJECTS_LISTED,
        max: OBJECTS_LISTED,
    },
    "The maximum number of keys and prefixes.",
);
pub(crate) const METADATA: Query<Text> = query(
    "metadata",
    Text,
    "JSON of up to 16 KiB. For R2, an object with `httpMetadata` and `customMetadata`.",
);
pub(crate) const EXPIRES: Query<Integer> = query(
    "expires",
    Integer,
    "When the key expires, in Unix milliseconds.",
);

fn store(_: &Label, text: &str) -> Result<Store, ApiError> {
    text.parse::<Store>()
        .map_err(|error| ApiError::validation(error.to_string()))
}
