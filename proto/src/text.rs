//! Decodes text files. Editors, shells and spreadsheets write UTF-8 with or without a byte-order mark, and
//! UTF-16. Older ones use a code page, which the file does not name.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// Why bytes cannot be decoded as text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The bytes are not UTF-8, and no byte-order mark names another encoding.
    #[error("it is not UTF-8 in line {line}, at byte {at}")]
    NotUtf8 {
        /// Counted from 1.
        line: usize,
        /// Counted from 0.
        at: usize,
    },
    /// The bytes are invalid in the detected or requested encoding.
    #[error("it is not valid {0}")]
    InvalidEncoding(&'static str),
}

/// Decodes a whole file, and removes its byte-order mark.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    decode_as(bytes, UTF_8)
}

/// Decodes a file in this code page, unless a byte-order mark names another encoding.
pub fn decode_as<'a>(
    bytes: &'a [u8],
    fallback: &'static Encoding,
) -> Result<Cow<'a, str>, DecodeError> {
    let (encoding, bom_bytes) = match (Encoding::for_bom(bytes), bytes) {
        (Some(marked), _) => marked,
        // A NUL in the first two bytes only occurs in UTF-16 without a byte-order mark.
        (None, [0, 1..=255, ..]) => (UTF_16BE, 0),
        (None, [1..=255, 0, ..]) => (UTF_16LE, 0),
        (None, _) => (fallback, 0),
    };
    let rest = bytes.get(bom_bytes..).unwrap_or_default();
    if let Some(text) = encoding.decode_without_bom_handling_and_without_replacement(rest) {
        return Ok(text);
    }
    if encoding != UTF_8 {
        return Err(DecodeError::InvalidEncoding(encoding.name()));
    }
    let at = bom_bytes + Encoding::utf8_valid_up_to(rest);
    let before = bytes.get(..at).unwrap_or_default();
    let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
    Err(DecodeError::NotUtf8 { line, at })
}

/// Decodes bytes without copying them if they are UTF-8 without a mark.
pub fn into_text(bytes: Vec<u8>, fallback: &'static Encoding) -> Result<String, DecodeError> {
    let converted = match decode_as(&bytes, fallback)? {
        Cow::Borrowed(text) if text.len() == bytes.len() => None,
        text => Some(text.into_owned()),
    };
    match converted {
        Some(text) => Ok(text),
        None => String::from_utf8(bytes).map_err(|_| DecodeError::InvalidEncoding(UTF_8.name())),
    }
}

/// Prepares PEM for a parser, which would silently skip a block that does not start its line. The input may be several
/// files in different encodings that were joined by `cat`, with any bytes between the blocks.
pub fn normalize_pem(bytes: &[u8]) -> String {
    // The text never outgrows this, so no copy of a private key is left behind.
    let mut text = String::with_capacity(2 * bytes.len());
    for &byte in bytes {
        let is_line_start = text.is_empty() || text.ends_with('\n');
        match byte {
            b'\r' | b'\n' if !is_line_start => text.push('\n'),
            b' ' | b'\t' if !is_line_start => text.push(' '),
            b'!'..=b'~' => text.push(byte.into()),
            // Blocks are ASCII, so this drops only byte-order marks, the zeros of UTF-16, and parts of comments.
            _ => {}
        }
        // The previous file did not end with a newline.
        if text.ends_with("----------BEGIN") {
            text.insert(text.len() - "-----BEGIN".len(), '\n');
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use encoding_rs::WINDOWS_1252;

    use super::*;

    const TEXT: &str = "é\r\n日本 🦀;";

    fn utf16(order: fn(u16) -> [u8; 2], text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    #[test]
    fn byte_order_mark_selects_the_encoding_and_is_removed() {
        let marked = format!("\u{feff}{TEXT}");
        for bytes in [
            TEXT.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16(u16::to_le_bytes, &marked),
            utf16(u16::to_be_bytes, &marked),
        ] {
            assert_eq!(decode(&bytes).unwrap(), TEXT);
            assert!(decode_as(&bytes, WINDOWS_1252).is_ok());
            assert_eq!(into_text(bytes, UTF_8).unwrap(), TEXT);
        }
        // UTF-16 that starts with an ASCII character is detected without a byte-order mark.
        let bytes = utf16(u16::to_le_bytes, "SELECT 'é'");
        assert_eq!(decode(&bytes).unwrap(), "SELECT 'é'");
        assert_eq!(decode(b"").unwrap(), "");
    }

    proptest::proptest! {
        #[test]
        fn joined_pem_files_keep_every_block(files: Vec<(u8, bool, bool)>, comment: Vec<u8>) {
            const BLOCK: &str = "-----BEGIN X-----\nQUJD\n-----END X-----";
            let mut bytes = [&comment[..], b"\n"].concat();
            for &(encoding, has_mark, has_newline) in &files {
                let mark = if has_mark { "\u{feff}" } else { "" };
                let end = if has_newline { "\n" } else { "" };
                let file = format!("{mark}{BLOCK}{end}");
                bytes.extend(match encoding % 3 {
                    0 => file.into_bytes(),
                    1 => utf16(u16::to_le_bytes, &file.replace('\n', "\r\n")),
                    _ => utf16(u16::to_be_bytes, &file),
                });
            }
            let text = format!("\n{}", normalize_pem(&bytes));
            assert_eq!(text.matches(&format!("\n{BLOCK}")).count(), files.len());
        }
    }

    #[test]
    fn invalid_utf8_error_names_the_offset() {
        let error = decode(b"a\nb\xff").unwrap_err();
        assert_eq!(error, DecodeError::NotUtf8 { line: 2, at: 3 });
        let marked = decode(b"\xef\xbb\xbf\n\xe9 ").unwrap_err();
        assert_eq!(marked, DecodeError::NotUtf8 { line: 2, at: 4 });
        // Cut off in the middle of a character.
        assert_eq!(
            decode(b"\xff\xfea\0b").unwrap_err(),
            DecodeError::InvalidEncoding("UTF-16LE")
        );
        assert_eq!(decode_as(b"caf\xe9 \x80", WINDOWS_1252).unwrap(), "café €");
    }
}
