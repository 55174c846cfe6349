use std::io::{self, Read};
use std::time::Duration;

use crate::cache::seconds;
use crate::descriptor::Operation;
use crate::frames::FAILURE;
use crate::host::{call, check_last_error, check_success, take_if_found, take_text};
use crate::streaming::length_field;
use crate::{Error, Json, Result};

/// Stores a file and returns its content ID, which the whole namespace can use to read it. The name is a
/// human-readable label.
pub fn storage_put(name: &str, content: impl AsRef<[u8]>) -> Result<String> {
    let content = content.as_ref();
    take_text("storage put", call!(storage_put(name, content)))
}

/// Like [`storage_put`], for content that need not fit into memory. Nothing is stored if the reader fails, or yields
/// another number of bytes than `length`.
pub fn storage_put_reader(
    name: &str,
    mut content: impl Read,
    length: Option<u64>,
) -> Result<String> {
    let storage_error = |error| Error::from_io("storage put", error);
    if cfg!(target_family = "wasm") {
        return stream_file(name, &mut content, length).map_err(storage_error);
    }
    // In native tests, a forwarded call is one request.
    let mut bytes = Vec::new();
    content.read_to_end(&mut bytes).map_err(storage_error)?;
    if let Some(length) = length.filter(|&length| length != bytes.len() as u64) {
        let message = format!("the content has {} bytes, not {length}", bytes.len());
        return Err(Error::invalid("storage put", message));
    }
    storage_put(name, bytes)
}

fn stream_file(name: &str, content: &mut dyn Read, length: Option<u64>) -> io::Result<String> {
    let mut fields = vec![
        ("op".to_owned(), "file".into()),
        ("name".to_owned(), name.into()),
    ];
    fields.extend(length.map(length_field));
    let request = Json::Object(fields).to_string();
    let mut operation = Operation::new(call!(object_start(request, "")))?;
    operation.send(content)?;
    // The only frame: its kind and length, and then its data.
    let mut header = [0; 5];
    operation.read_exact(&mut header)?;
    let data = io::read_to_string(operation)?;
    if header[0] == FAILURE {
        return Err(io::Error::other(data));
    }
    match Json::parse(data.as_bytes()) {
        Ok(Json::Text(cid)) => Ok(cid),
        _ => Err(io::Error::other("invalid platform response")),
    }
}

/// Reads a whole file. A missing file is an error with the code `NOT_FOUND`. Use [`storage_read`] to read a large
/// file in parts.
pub fn storage_get(cid: &str) -> Result<Vec<u8>> {
    storage_read(cid, 0, 0)
}

/// Reads up to `length` bytes of a file, starting at an offset. Length 0 reads to the end.
pub fn storage_read(cid: &str, from: u64, length: u64) -> Result<Vec<u8>> {
    let signed = |number| i64::try_from(number).unwrap_or(i64::MAX);
    let result = call!(storage_get(cid; signed(from), signed(length)));
    match take_if_found("storage get", result)? {
        Some(content) => Ok(content),
        // The host also returns nothing for an empty range.
        None if from >= file_size("storage get", cid)? => Ok(Vec::new()),
        None => Err(no_such_file("storage get")),
    }
}

/// The size of a file in bytes. A missing file is an error with the code `NOT_FOUND`.
pub fn storage_size(cid: &str) -> Result<u64> {
    file_size("storage size", cid)
}

fn file_size(call: &str, cid: &str) -> Result<u64> {
    u64::try_from(call!(storage_size(cid))).or_else(|_| {
        check_last_error(call)?;
        Err(no_such_file(call))
    })
}

fn no_such_file(call: &str) -> Error {
    Error::with_code(call, "NOT_FOUND", "no such file")
}

/// Returns a URL that serves a file without authentication, for example for `<img src>`. The URL has no host and
/// works on every host of the platform. The content type defaults to that of the file name. The URL expires after
/// `ttl`; with `None` it is valid as long as the file exists.
pub fn storage_url(cid: &str, content_type: Option<&str>, ttl: Option<Duration>) -> Result<String> {
    let kind = content_type.unwrap_or_default();
    take_text("storage url", call!(storage_url(cid, kind; seconds(ttl))))
}

/// Removes a file from the namespace. A missing file is not an error. If the same bytes were stored more than once, it
/// fails with the code `CONFLICT`, because another upload may still need them.
pub fn storage_delete(cid: &str) -> Result<()> {
    check_success("storage delete", call!(storage_delete_unshared(cid)))
}

/// Removes a file for all who have stored it. Call it once no row refers to the file.
pub fn storage_delete_shared(cid: &str) -> Result<()> {
    check_success("storage delete", call!(storage_delete(cid)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_node_a_file_is_missing_rather_than_empty() {
        assert_eq!(storage_size("cid").unwrap_err().code, "NOT_FOUND");
        assert_eq!(storage_get("cid").unwrap_err().code, "NOT_FOUND");
    }
}
