use std::time::Duration;

use crate::cache::seconds;
use crate::host::{call, done, taken};
use crate::{Error, Result};

/// Stores a file of the namespace and answers its content id, by which everybody in the namespace can
/// read it. The name is for people.
pub fn storage_put(name: &str, content: impl AsRef<[u8]>) -> Result<String> {
    let content = content.as_ref();
    match String::from_utf8(taken(call!(storage_put(name, content)))) {
        Ok(cid) if !cid.is_empty() => Ok(cid),
        _ => Err(Error::new(
            "storage put",
            "not stored; the log has the reason",
        )),
    }
}

/// Reads a file. Of a large one [`storage_read`] gives parts.
pub fn storage_get(cid: &str) -> Result<Vec<u8>> {
    storage_read(cid, 0, 0)
}

/// Reads up to `length` bytes of a file from a place on, and with 0 the rest of it.
pub fn storage_read(cid: &str, from: u64, length: u64) -> Result<Vec<u8>> {
    let content = taken(call!(storage_get(cid; from as i64, length as i64)));
    // The platform answers the same when there is nothing to read.
    match !content.is_empty() || storage_size(cid).is_ok_and(|size| from >= size) {
        true => Ok(content),
        false => Err(Error::new(
            "storage get",
            "nothing there; the log has the reason if something failed",
        )),
    }
}

/// The length of a file in bytes. One that is not there is an error.
pub fn storage_size(cid: &str) -> Result<u64> {
    let size = call!(storage_size(cid));
    u64::try_from(size).map_err(|_| {
        Error::new(
            "storage size",
            "no such file; the log has the reason if something failed",
        )
    })
}

/// An address at which everybody can read a file, such as a page with `<img src>`. It has no host, and works on all of
/// the platform's. Without a type, that follows from the file's name. Without `lives` it lasts as long as the file.
pub fn storage_url(
    cid: &str,
    content_type: Option<&str>,
    lives: Option<Duration>,
) -> Result<String> {
    let kind = content_type.unwrap_or_default();
    match String::from_utf8(taken(call!(storage_url(cid, kind; seconds(lives))))) {
        Ok(path) if !path.is_empty() => Ok(path),
        _ => Err(Error::new("storage url", "refused; the log has the reason")),
    }
}

/// Removes a file from the namespace. One that is not there is no error.
pub fn storage_delete(cid: &str) -> Result<()> {
    done("storage delete", call!(storage_delete(cid)))
}
