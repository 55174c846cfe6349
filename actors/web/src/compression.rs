//! `CompressionStream`, `DecompressionStream` and `node:zlib`: the open streams of an invocation.
//!
//! A stream advances in steps of bounded input and output. The script decides whether to take another step, so a
//! compression bomb costs only the script's own memory and time.

use std::collections::BTreeMap;

use serde::Deserialize;

use self::codec::{Codec, Format};
use crate::{Error, Request};

mod codec;
#[cfg(test)]
mod tests;

/// The limit of the memory that the open streams of an invocation hold: 25 compressors or 128 decompressors.
const STATE_MAX_BYTES: usize = 8 * 1024 * 1024;

#[derive(Deserialize)]
struct Open {
    /// The script assigns ids, so that a stream opened by top-level code before the snapshot never shares an id with a
    /// later stream.
    id: u64,
    format: Format,
    /// The level of compression. Without one, the stream decompresses.
    level: Option<u32>,
}

#[derive(Deserialize)]
struct Step {
    id: u64,
    /// Whether the input has ended.
    finish: bool,
}

#[derive(Default)]
pub(crate) struct Streams(BTreeMap<u64, Codec>);

impl Streams {
    /// | Operation | Options | First | Result |
    /// |---|---|---|---|
    /// | `open` | [`Open`] | | |
    /// | `step` | [`Step`] | input | output, the consumed length (u32, little-endian), and 1 at the end or 0 |
    /// | `close` | the id | | |
    ///
    /// A stream also closes at its end and after an error.
    pub(crate) fn call(
        &mut self,
        operation: &str,
        request: &Request<'_>,
    ) -> Result<Vec<u8>, Error> {
        match operation {
            "open" => self.open(&request.options()?)?,
            "step" => return self.step(&request.options()?, request.first),
            "close" => _ = self.0.remove(&request.options::<u64>()?),
            _ => return Err(Error::unknown(operation)),
        }
        Ok(Vec::new())
    }

    fn open(&mut self, open: &Open) -> Result<(), Error> {
        let codec = match open.level {
            Some(level @ 0..=9) => Codec::compressor(open.format, level),
            Some(_) => return Err(Error::range_error("the level must be from 0 to 9")),
            None => Codec::decompressor(open.format),
        };
        let used_bytes: usize = self.0.values().map(Codec::size).sum();
        if used_bytes + codec.size() > STATE_MAX_BYTES {
            let count = self.0.len();
            return Err(Error::range_error(format!(
                "{count} compression streams are open, which is the limit: close or cancel one"
            )));
        }
        self.0.insert(open.id, codec);
        Ok(())
    }

    fn step(&mut self, step: &Step, input: &[u8]) -> Result<Vec<u8>, Error> {
        let mut codec = self.0.remove(&step.id).ok_or_else(|| {
            Error::type_error("the compression stream has ended, or was started at the top level")
        })?;
        let mut progress = codec.step(input, step.finish)?;
        if !progress.has_ended {
            self.0.insert(step.id, codec);
        }
        let consumed = progress.consumed as u32;
        progress.output.extend(consumed.to_le_bytes());
        progress.output.push(progress.has_ended.into());
        Ok(progress.output)
    }
}
