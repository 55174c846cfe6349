//! Decodes text files. Editors, shells and spreadsheets write UTF-8 with or without a byte-order mark, and
//! UTF-16. Older ones use a code page, which the file does not name.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};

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
    /// Such a file may be valid UTF-8, and would be misread.
    #[error(
        "it has the NUL bytes of UTF-16, but no byte-order mark; save it as UTF-8, or with a byte-order mark"
    )]
    UnmarkedUtf16,
    /// The bytes are invalid in the marked or requested encoding.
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
    if fallback.is_ascii_compatible() && is_unmarked_utf16(bytes) {
        return Err(DecodeError::UnmarkedUtf16);
    }
    match fallback.decode(bytes) {
        (text, _, false) => Ok(text),
        (_, encoding, true) if encoding == UTF_8 => {
            let at = Encoding::utf8_valid_up_to(bytes);
            let line = 1 + bytes[..at].iter().filter(|byte| **byte == b'\n').count();
            Err(DecodeError::NotUtf8 { line, at })
        }
        (_, encoding, true) => Err(DecodeError::InvalidEncoding(encoding.name())),
    }
}

/// UTF-16 has a NUL in a first character that is ASCII, and beside its first line end. A NUL elsewhere may be data.
fn is_unmarked_utf16(bytes: &[u8]) -> bool {
    let is_line_end = |pair: &&[u8]| pair.contains(&b'\n');
    let telling = [bytes.chunks(2).next(), bytes.chunks(2).find(is_line_end)];
    Encoding::for_bom(bytes).is_none() && telling.iter().flatten().any(|pair| pair.contains(&0))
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

#[cfg(test)]
mod tests {
    use encoding_rs::{UTF_16BE, UTF_16LE, WINDOWS_1252};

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
        assert_eq!(decode(b"").unwrap(), "");
    }

    #[test]
    fn utf16_without_a_mark_is_rejected_unless_it_is_named() {
        // The second text is valid UTF-8, and does not begin with a NUL.
        for text in ["SELECT 'é'", "名前\r\n1\r\n", TEXT] {
            for (bytes, encoding) in [
                (utf16(u16::to_le_bytes, text), UTF_16LE),
                (utf16(u16::to_be_bytes, text), UTF_16BE),
            ] {
                for fallback in [UTF_8, WINDOWS_1252] {
                    assert_eq!(
                        decode_as(&bytes, fallback),
                        Err(DecodeError::UnmarkedUtf16),
                        "{text}"
                    );
                }
                assert_eq!(decode_as(&bytes, encoding).unwrap(), text);
            }
        }
        for text in ["id\na\0b\n", "id,note\r\n2,\0\r\n22,\0\r\n"] {
            assert_eq!(decode(text.as_bytes()).unwrap(), text);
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
