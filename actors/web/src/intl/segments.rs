//! The boundaries of graphemes, words and sentences.

use icu_segmenter::options::{SentenceBreakInvariantOptions, WordBreakInvariantOptions};
use icu_segmenter::{GraphemeClusterSegmenter, SentenceSegmenter, WordSegmenter};

use crate::call::{Error, Request, json, text};

/// The end of each segment of the text in `first`, in UTF-16 code units.
pub(super) fn ends(request: &Request<'_>) -> Result<Vec<u8>, Error> {
    let units: Vec<u16> = text(request.first)?.encode_utf16().collect();
    // The dictionaries for scripts without spaces would add 3 MB to the binary.
    let words = WordSegmenter::new_for_non_complex_scripts(WordBreakInvariantOptions::default());
    let sentences = SentenceSegmenter::new(SentenceBreakInvariantOptions::default());
    let graphemes = GraphemeClusterSegmenter::new();
    let ends: Vec<usize> = match request.options::<&str>()? {
        "word" => words.segment_utf16(&units).collect(),
        "sentence" => sentences.segment_utf16(&units).collect(),
        _ => graphemes.segment_utf16(&units).collect(),
    };
    // The first boundary is the start of the text.
    json(&ends.get(1..).unwrap_or_default())
}
