//! Reads the data that a command sends: from an argument, a file or stdin.

use std::path::Path;

use serde::de::IgnoredAny;

use super::error::{CliError, Result};
use super::prompt::{file_bytes, stdin_bytes};
use crate::text;

/// The bytes of a file for `@FILE`, of stdin for `-`, otherwise the argument itself.
pub fn input(data: &str, limit: usize) -> Result<Vec<u8>> {
    match data.strip_prefix('@') {
        Some("") => Err(CliError::Usage("@ names no file".into())),
        Some(file) => file_bytes(Path::new(file), limit).map(json_to_utf8),
        None if data == "-" => stdin_bytes(limit).map(json_to_utf8),
        None => Ok(data.as_bytes().to_vec()),
    }
}

/// Converts JSON to UTF-8 if an editor saved it in another encoding. Other data is not changed.
fn json_to_utf8(bytes: Vec<u8>) -> Vec<u8> {
    let json = text::decode(&bytes)
        .ok()
        .filter(|text| serde_json::from_str::<IgnoredAny>(text).is_ok())
        .map(|text| text.into_owned().into_bytes());
    json.unwrap_or(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: usize = 1 << 20;

    #[test]
    fn input_comes_from_argument_or_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("in.json");
        std::fs::write(&file, b"\xff\n").unwrap();
        assert_eq!(input("{\"a\":1}", LIMIT).unwrap(), b"{\"a\":1}");
        assert_eq!(input("", LIMIT).unwrap(), b"");
        assert_eq!(
            input(&format!("@{}", file.display()), LIMIT).unwrap(),
            b"\xff\n"
        );
        // A byte order mark is removed from JSON, but kept in any other input.
        std::fs::write(&file, b"\xff\xfe{\0}\0").unwrap();
        assert_eq!(
            input(&format!("@{}", file.display()), LIMIT).unwrap(),
            b"{}"
        );
        std::fs::write(&file, b"\xef\xbb\xbf[").unwrap();
        let text = input(&format!("@{}", file.display()), LIMIT).unwrap();
        assert_eq!(text, b"\xef\xbb\xbf[");
        assert!(input("@", LIMIT).is_err());
        let missing = input("@/nowhere/x", LIMIT).unwrap_err();
        assert!(missing.to_string().contains("/nowhere/x"));
        let long = std::fs::File::create(&file).unwrap();
        long.set_len(LIMIT as u64 + 1).unwrap();
        let e = input(&format!("@{}", file.display()), LIMIT).unwrap_err();
        assert!(e.to_string().contains("1048576"), "{e}");
    }
}
