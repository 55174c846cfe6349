//! One stream of DEFLATE data, on `flate2`. The gzip header and trailer are handled here, because the gzip types of
//! `flate2` cannot both bound their output and deliver all of it before more input arrives.

use std::io::{ErrorKind, Read};

use flate2::bufread::GzDecoder;
use flate2::{Compress, Compression, Crc, Decompress, FlushCompress, FlushDecompress, Status};
use serde::Deserialize;

use crate::Error;

/// The size limits of one step's input and output.
pub(super) const INPUT_MAX_BYTES: usize = 16 * 1024;
pub(super) const OUTPUT_MAX_BYTES: usize = 64 * 1024;
/// The limit of a gzip header, with its file name, comment and extra field.
const HEADER_MAX_BYTES: usize = 16 * 1024;
/// A gzip header without a name or a time.
const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 3];

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Format {
    Gzip,
    Deflate,
    DeflateRaw,
}

enum Engine {
    Compress(Compress),
    Decompress(Decompress),
}

#[derive(PartialEq, Eq)]
enum Stage {
    Header,
    Body,
    Trailer,
}

pub(super) struct Codec {
    engine: Engine,
    stage: Stage,
    /// The checksum of the uncompressed data, for gzip.
    crc: Option<Crc>,
    /// The part of a gzip header or trailer that has arrived.
    partial: Vec<u8>,
}

#[derive(Default)]
pub(super) struct Progress {
    pub(super) output: Vec<u8>,
    pub(super) consumed: usize,
    pub(super) has_ended: bool,
}

fn invalid(reason: &str) -> Error {
    Error::type_error(format!("the compressed data is invalid: {reason}"))
}

impl Codec {
    pub(super) fn compressor(format: Format, level: u32) -> Self {
        let engine = Compress::new(Compression::new(level), format == Format::Deflate);
        Self::new(format, Engine::Compress(engine))
    }

    pub(super) fn decompressor(format: Format) -> Self {
        let engine = Decompress::new(format == Format::Deflate);
        Self::new(format, Engine::Decompress(engine))
    }

    fn new(format: Format, engine: Engine) -> Self {
        let is_gzip = format == Format::Gzip;
        Self {
            engine,
            stage: if is_gzip { Stage::Header } else { Stage::Body },
            crc: is_gzip.then(Crc::new),
            partial: Vec::new(),
        }
    }

    /// The approximate memory of the stream.
    pub(super) fn size(&self) -> usize {
        match self.engine {
            Engine::Compress(_) => 320 * 1024,
            Engine::Decompress(_) => 48 * 1024 + HEADER_MAX_BYTES,
        }
    }

    /// Processes a part of `input`. A step that neither consumes nor produces anything needs more input.
    pub(super) fn step(&mut self, input: &[u8], finish: bool) -> Result<Progress, Error> {
        let finish = finish && input.len() <= INPUT_MAX_BYTES;
        let input = &input[..input.len().min(INPUT_MAX_BYTES)];
        let mut progress = Progress::default();
        if self.stage == Stage::Header {
            self.header(input, &mut progress)?;
        }
        if self.stage == Stage::Body {
            self.body(&input[progress.consumed..], finish, &mut progress)?;
        }
        if self.stage == Stage::Trailer {
            self.trailer(&input[progress.consumed..], &mut progress)?;
        }
        if finish && !progress.has_ended && progress.consumed == 0 && progress.output.is_empty() {
            return Err(invalid("it is truncated"));
        }
        Ok(progress)
    }

    fn header(&mut self, input: &[u8], progress: &mut Progress) -> Result<(), Error> {
        if let Engine::Compress(_) = self.engine {
            progress.output.extend(HEADER);
            self.stage = Stage::Body;
            return Ok(());
        }
        progress.consumed = input.len().min(HEADER_MAX_BYTES - self.partial.len());
        self.partial.extend(&input[..progress.consumed]);
        let mut parser = GzDecoder::new(self.partial.as_slice());
        if parser.header().is_some() {
            progress.consumed -= parser.into_inner().len();
            self.partial = Vec::new();
            self.stage = Stage::Body;
            return Ok(());
        }
        match parser.read(&mut [0]).map_err(|error| error.kind()) {
            Err(ErrorKind::UnexpectedEof) if self.partial.len() < HEADER_MAX_BYTES => Ok(()),
            Err(ErrorKind::UnexpectedEof) => Err(invalid("the gzip header is too long")),
            _ => Err(invalid("it has no gzip header")),
        }
    }

    fn body(&mut self, input: &[u8], finish: bool, progress: &mut Progress) -> Result<(), Error> {
        let output = &mut progress.output;
        output.reserve_exact(OUTPUT_MAX_BYTES - output.len());
        let (status, consumed) = match &mut self.engine {
            Engine::Compress(engine) => {
                let before = engine.total_in();
                let flush = if finish {
                    FlushCompress::Finish
                } else {
                    FlushCompress::None
                };
                let status = engine
                    .compress_vec(input, output, flush)
                    .map_err(|error| Error::type_error(error.to_string()))?;
                (status, (engine.total_in() - before) as usize)
            }
            Engine::Decompress(engine) => {
                let before = engine.total_in();
                let status = engine
                    .decompress_vec(input, output, FlushDecompress::None)
                    .map_err(|_| invalid("it is corrupt"))?;
                (status, (engine.total_in() - before) as usize)
            }
        };
        if let Some(crc) = &mut self.crc {
            crc.update(match self.engine {
                Engine::Compress(_) => &input[..consumed],
                Engine::Decompress(_) => output.as_slice(),
            });
        }
        progress.consumed += consumed;
        if status == Status::StreamEnd {
            self.stage = Stage::Trailer;
        }
        Ok(())
    }

    fn trailer(&mut self, input: &[u8], progress: &mut Progress) -> Result<(), Error> {
        if let Some(crc) = &self.crc {
            let trailer = [crc.sum().to_le_bytes(), crc.amount().to_le_bytes()].concat();
            if let Engine::Compress(_) = self.engine {
                progress.output.extend(trailer);
            } else {
                let taken = input.len().min(trailer.len() - self.partial.len());
                self.partial.extend(&input[..taken]);
                progress.consumed += taken;
                if !trailer.starts_with(&self.partial) {
                    return Err(invalid("its checksum is wrong"));
                }
                if self.partial.len() < trailer.len() {
                    return Ok(());
                }
            }
        }
        progress.has_ended = true;
        Ok(())
    }
}
