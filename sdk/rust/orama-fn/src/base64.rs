//! Base64, for binary data in JSON.

const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/// The value of each symbol. Other bytes have all bits set.
const VALUES: [u32; 256] = {
    let mut values = [u32::MAX; 256];
    let mut value = 0;
    while value < ALPHABET.len() {
        values[ALPHABET[value] as usize] = value as u32;
        value += 1;
    }
    values
};

pub fn encode(bytes: &[u8]) -> String {
    let mut text = vec![b'='; bytes.len().div_ceil(3) * 4];
    let symbols = |bits: u32| [18, 12, 6, 0].map(|shift| ALPHABET[(bits >> shift) as usize & 63]);
    let triplets = bytes.chunks_exact(3);
    let rest = triplets.remainder();
    for (triplet, quartet) in triplets.zip(text.chunks_exact_mut(4)) {
        let bits = u32::from_be_bytes([0, triplet[0], triplet[1], triplet[2]]);
        quartet.copy_from_slice(&symbols(bits));
    }
    if let [first, second @ ..] = rest {
        let bits = u32::from_be_bytes([0, *first, *second.first().unwrap_or(&0), 0]);
        let start = text.len() - 4;
        text[start..=start + rest.len()].copy_from_slice(&symbols(bits)[..=rest.len()]);
    }
    // It is ASCII.
    String::from_utf8(text).unwrap_or_default()
}

pub fn decode(text: &str) -> Option<Vec<u8>> {
    let symbols = text.trim_end_matches('=').as_bytes();
    let mut bytes = vec![0; symbols.len().div_ceil(4) * 3];
    // An invalid symbol sets the first byte.
    let mut invalid = 0;
    let mut put = |quartet: &[u8], triplet: &mut [u8]| {
        let value = |at: usize| VALUES[usize::from(quartet[at])];
        let bits = value(0) << 18 | value(1) << 12 | value(2) << 6 | value(3);
        invalid |= bits >> 24;
        triplet.copy_from_slice(&bits.to_be_bytes()[1..]);
    };
    let quartets = symbols.chunks_exact(4);
    let rest = quartets.remainder();
    for (quartet, triplet) in quartets.zip(bytes.chunks_exact_mut(3)) {
        put(quartet, triplet);
    }
    if !rest.is_empty() {
        let mut padded = [ALPHABET[0]; 4];
        padded[..rest.len()].copy_from_slice(rest);
        put(&padded, &mut bytes[symbols.len() / 4 * 3..]);
        // Two symbols encode one byte, and three encode two.
        bytes.truncate(bytes.len() - (4 - rest.len()));
    }
    (invalid == 0).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base64_round_trips() {
        for (bytes, text) in [
            (&b""[..], ""),
            (b"f", "Zg=="),
            (b"fo", "Zm8="),
            (b"foo", "Zm9v"),
            (b"\xff\xfe\x00\x01", "//4AAQ=="),
        ] {
            assert_eq!(encode(bytes), text);
            assert_eq!(decode(text).unwrap(), bytes);
        }
        for invalid in ["a b=", " abc", "abc ", "abcdé", "abcd=a"] {
            assert_eq!(decode(invalid), None, "{invalid}");
        }
        let all = Vec::from_iter(0..=255);
        for length in 250..=all.len() {
            assert_eq!(decode(&encode(&all[..length])).unwrap(), all[..length]);
        }
    }
}
