//! Decompresses a response. The HTTP client's own decoder stops after the first member of a gzip body, and cannot be
//! turned off for one request.

use std::io::{self, Write};

use bytes::{Buf, Bytes};
use flate2::write::GzDecoder;
use reqwest::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE};
use reqwest::{Response, StatusCode};

pub(super) struct Gunzip {
    decoder: GzDecoder<Vec<u8>>,
    input: Bytes,
    has_begun: bool,
}

fn covers_all(response: &Response) -> Option<bool> {
    let range = response.headers().get(CONTENT_RANGE)?.to_str().ok()?;
    let (last, length) = range.strip_prefix("bytes 0-")?.split_once('/')?;
    Some(last.parse::<u64>().ok()?.checked_add(1)? == length.parse::<u64>().ok()?)
}

impl Gunzip {
    fn new() -> Self {
        Self {
            decoder: GzDecoder::new(Vec::new()),
            input: Bytes::new(),
            has_begun: false,
        }
    }

    /// The decoder of a compressed response, which loses the headers of its encoding. A part cannot be decompressed.
    pub(super) fn for_response(response: &mut Response) -> Option<Box<Self>> {
        let is_range =
            response.status() == StatusCode::PARTIAL_CONTENT && covers_all(response) != Some(true);
        let headers = response.headers_mut();
        if is_range || headers.get(CONTENT_ENCODING)? != "gzip" {
            return None;
        }
        headers.remove(CONTENT_ENCODING);
        headers.remove(CONTENT_LENGTH);
        Some(Box::new(Self::new()))
    }

    /// Takes more input, once [`Self::next`] has returned `None`.
    pub(super) fn push(&mut self, input: Bytes) {
        self.has_begun |= !input.is_empty();
        self.input = input;
    }

    /// The next part of the output. The decoder's buffers bound its size, however well the input is compressed.
    pub(super) fn next(&mut self) -> io::Result<Option<Bytes>> {
        while !self.input.is_empty() {
            match self.decoder.write(&self.input)? {
                0 => self.next_member()?,
                consumed => self.input.advance(consumed),
            }
            self.decoder.flush()?;
            let output = std::mem::take(self.decoder.get_mut());
            if !output.is_empty() {
                return Ok(Some(output.into()));
            }
        }
        Ok(None)
    }

    /// Skips the padding that some servers send after a member, and begins the next if anything else follows.
    fn next_member(&mut self) -> io::Result<()> {
        self.decoder.try_finish()?;
        let padding = self.input.iter().take_while(|it| b"\0\t\n\r ".contains(it));
        self.input.advance(padding.count());
        if !self.input.is_empty() {
            self.decoder = GzDecoder::new(std::mem::take(self.decoder.get_mut()));
        }
        Ok(())
    }

    /// Fails if the input has ended within a member.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        if self.has_begun {
            self.decoder.try_finish()?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::write::GzEncoder;
    use proptest::prelude::*;

    use super::*;

    fn decode(input: &[u8], chunk_bytes: usize) -> io::Result<Vec<u8>> {
        let mut gunzip = Gunzip::new();
        let mut output = Vec::new();
        for chunk in input.chunks(chunk_bytes) {
            gunzip.push(Bytes::copy_from_slice(chunk));
            while let Some(part) = gunzip.next()? {
                assert!(part.len() <= 128 * 1024, "{}", part.len());
                output.extend_from_slice(&part);
            }
        }
        gunzip.finish().map(|()| output)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn all_members_arrive_or_the_body_fails(
            members in prop::collection::vec((".{0,20}", 0..9_000_usize), 1..4),
            chunk_bytes in prop_oneof![1..20_usize, 20..9_000_usize],
            missing in 1..18_usize,
        ) {
            let mut plain = Vec::new();
            let mut compressed = Vec::new();
            for (text, count) in members {
                let member = text.repeat(count).into_bytes();
                let mut encoder = GzEncoder::new(&mut compressed, Compression::fast());
                encoder.write_all(&member).unwrap();
                encoder.finish().unwrap();
                plain.extend(member);
            }
            prop_assert!(decode(&compressed, chunk_bytes).unwrap() == plain);
            prop_assert!(decode(&compressed[..compressed.len() - missing], chunk_bytes).is_err());
            compressed.extend(b"\0\r\n");
            prop_assert!(decode(&compressed, chunk_bytes).unwrap() == plain);
            compressed.push(b'x');
            prop_assert!(decode(&compressed, chunk_bytes).is_err());
        }
    }
}
