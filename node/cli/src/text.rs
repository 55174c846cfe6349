//! Text input of the CLI: decoding of files, and of lines from a pipe.

use std::io::{BufRead, Cursor, Read};

use encoding_rs::UTF_8;
pub use orama_proto::text::{DecodeError, decode, into_text};

/// A hint for files in a code page.
pub const ENCODING_HINT: &str =
    "if it uses a legacy encoding, name it (--encoding windows-1252), or save it as UTF-8";

/// Reads piped text line by line as it arrives. UTF-16 is read to its end first, at most `limit` bytes, because
/// its lines cannot be found otherwise.
pub fn lines(mut from: impl BufRead + 'static, limit: u64) -> std::io::Result<Box<dyn BufRead>> {
    let mut head = Vec::new();
    from.by_ref().take(2).read_to_end(&mut head)?;
    if !matches!(head[..], [0xff, 0xfe] | [0xfe, 0xff]) {
        return Ok(Box::new(Cursor::new(head).chain(from)));
    }
    from.take(limit).read_to_end(&mut head)?;
    let text = into_text(head, UTF_8).map_err(std::io::Error::other)?;
    Ok(Box::new(Cursor::new(text)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn piped_utf8_and_utf16_are_read_as_lines() {
        let read = |bytes: Vec<u8>| -> Vec<String> {
            let lines = lines(Cursor::new(bytes), 1 << 20).unwrap().lines();
            lines.map(Result::unwrap).collect()
        };
        assert_eq!(read(b"a\nb".to_vec()), ["a", "b"]);
        let utf16 = "\u{feff}a\nb".encode_utf16().flat_map(u16::to_le_bytes);
        assert_eq!(read(utf16.collect()), ["a", "b"]);
        assert!(read(Vec::new()).is_empty());
        assert_eq!(read(b"a".to_vec()), ["a"]);
    }
}
