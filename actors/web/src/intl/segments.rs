//! The boundaries of graphemes, words and sentences.

use icu_segmenter::options::{SentenceBreakInvariantOptions, WordBreakInvariantOptions};
use icu_segmenter::{GraphemeClusterSegmenter, SentenceSegmenter, WordSegmenter};

use crate::call::{Error, Request, json, text};

/// For each segment of the text in `first`, its end in UTF-16 code units and whether it is a word.
pub(super) fn ends(request: &Request<'_>) -> Result<Vec<u8>, Error> {
    let units: Vec<u16> = text(request.first)?.encode_utf16().collect();
    let ends: Vec<(usize, bool)> = match request.options::<&str>()? {
        // The dictionaries for scripts without spaces would add 3 MB to the binary.
        "word" => WordSegmenter::new_for_non_complex_scripts(WordBreakInvariantOptions::default())
            .segment_utf16(&units)
            .iter_with_word_type()
            .map(|(end, kind)| (end, kind.is_word_like()))
            .collect(),
        "sentence" => SentenceSegmenter::new(SentenceBreakInvariantOptions::default())
            .segment_utf16(&units)
            .map(|end| (end, false))
            .collect(),
        _ => GraphemeClusterSegmenter::new()
            .segment_utf16(&units)
            .map(|end| (end, false))
            .collect(),
    };
    // The first boundary is the start of the text.
    json(&ends.get(1..).unwrap_or_default())
}
