//! Finds a language runtime's random number generators in a memory image, and reseeds them for each instance.
//!
//! Standard Go and TinyGo request 32 random bytes once, and seed their own generators with them: for `math/rand`, map
//! order and `select`, and in TinyGo also for `crypto/rand`, through wasi-libc's `arc4random`. A snapshot would repeat
//! their output in every instance. So we locate each generator's state in the image, verify it by recomputing its
//! output, and reseed it at every start.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::iter::successors;

use rand::Rng;
use serde::{Deserialize, Serialize};
use wasmparser::{Operator, Parser, Payload};

use super::dry_run::{Run, Script};
use super::origin::Origin;

/// Go's generator (ChaCha8, `internal/chacha8rand`): its numbers, its seed, then three counters of 32 bits.
const NUMBERS: usize = 32;
const SEED: usize = NUMBERS * 8;
const USED: usize = SEED + 32;
const FILLED: usize = USED + 4;
const BLOCK: usize = FILLED + 4;
const STATE_BYTES: usize = BLOCK + 8;
/// The number of words after the state that may hold a thread's cheap 32-bit and 64-bit generators.
const NEIGHBOURS: usize = 4;
/// Go has one generator for the process and one for the thread.
const STATES: usize = 2;

/// The layout of wasi-libc's generator (ChaCha20): a word for "has a key", a word for the bytes used, the key, and the
/// buffer.
const KEY: usize = 8;
const KEY_BYTES: usize = 32;
const RESERVE: u32 = 512;
/// The bytes that TinyGo draws to seed its own generators. Any more were drawn in `init()`, perhaps by `crypto/rand`.
const SEED_BYTES: u32 = 8;

/// How many numbers TinyGo may have drawn for maps that were made during the start-up.
const SMALL_NUMBERS: usize = 4096;

/// The addresses of the generators in a guest's memory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RandomState {
    /// Go's generators.
    generators: Vec<u32>,
    /// Words of 32 bits that are the state of a generator.
    words: Vec<u32>,
    /// wasi-libc's generator.
    libc: Option<u32>,
    /// The word of 64 bits that is TinyGo's own generator, and must not be 0.
    tinygo: Option<u32>,
}

impl RandomState {
    /// Finds the generators by comparing two runs that differ only in the random bytes that the guest was
    /// given.
    pub(super) fn find(
        origin: Origin,
        wasm: &[u8],
        run: &Run,
        other: &Run,
    ) -> Result<Self, String> {
        let image = &run.state.memory;
        let other = &other.state.memory;
        match origin {
            Origin::StandardGo => Self::find_in_go(image, other),
            Origin::TinyGo => Self::find_in_tinygo(wasm, image, other, &run.script),
            Origin::Other => Err("it draws random numbers while it starts up".into()),
        }
    }

    fn find_in_tinygo(
        wasm: &[u8],
        image: &[u8],
        other: &[u8],
        script: &Script,
    ) -> Result<Self, String> {
        let unknown = "this TinyGo release has an unsupported random number generator";
        let mut host_bytes = [0; KEY_BYTES];
        script.random(1, &mut host_bytes);
        // The first output block is the next key. The second begins with TinyGo's seed.
        let [key, bytes] = libc_blocks(&host_bytes);
        let found = addresses(image, &key[..KEY_BYTES]);
        let [at] = found[..] else {
            return Err(unknown.into());
        };
        let state = at.checked_sub(KEY).ok_or(unknown)?;
        if word(image, state) != Some(1) {
            return Err(unknown.into());
        }
        if word(image, state + 4) != Some(SEED_BYTES) {
            return Err("it draws random numbers while it starts up".into());
        }
        // That seed starts TinyGo's two generators: a 64-bit one for `math/rand`, and a 32-bit one for map order. Each
        // is a global variable that the code updates, and whose value follows from the seed. A program that never uses
        // a generator does not contain it.
        let seed = long(&bytes, 0) | 1;
        let sequence: HashSet<u32> = successors(Some(seed as u32), |x| Some(xorshift(*x)))
            .take(SMALL_NUMBERS)
            .collect();
        let libc = state..state + KEY + KEY_BYTES + RESERVE as usize;
        let (words, longs) = variables(wasm)?;
        let differs = |at: usize| word(image, at) != word(other, at) && !libc.contains(&at);
        let changed = |addresses: BTreeSet<u32>, last: usize| -> Vec<u32> {
            // Require both halves to differ, which excludes counters that merely depend on random values.
            let differs = |at: &u32| differs(*at as usize) && differs(*at as usize + last);
            addresses.into_iter().filter(differs).collect()
        };
        let words = changed(words, 0);
        let longs = changed(longs, 4);
        let is_state32 =
            |at: &u32| word(image, *at as usize).is_some_and(|x| sequence.contains(&x));
        let is_state64 = |at: &u32| long(image, *at as usize) == seed;
        Ok(Self {
            libc: u32::try_from(state).ok(),
            tinygo: pick_generator(longs, is_state64).ok_or(unknown)?,
            words: pick_generator(words, is_state32)
                .ok_or(unknown)?
                .into_iter()
                .collect(),
            ..Self::default()
        })
    }

    fn find_in_go(image: &[u8], other: &[u8]) -> Result<Self, String> {
        let generators: Vec<usize> = (0..image.len().saturating_sub(STATE_BYTES))
            .step_by(8)
            .filter(|at| is_generator(image, *at))
            .collect();
        if generators.len() != STATES {
            return Err(format!(
                "this Go release has an unsupported random number generator ({} generators found)",
                generators.len()
            ));
        }
        let mut words = Vec::new();
        for at in &generators {
            let after = (0..NEIGHBOURS).map(|i| at + STATE_BYTES + 4 * i);
            let differs = |at: &usize| word(image, *at) != word(other, *at);
            // The thread's cheap generators directly follow its state. The process's state is followed by a flag
            // instead, which is the same in both images.
            if differs(&(at + STATE_BYTES)) {
                words.extend(after.filter(differs));
            }
        }
        let to_u32 = |list: Vec<usize>| list.into_iter().filter_map(|at| u32::try_from(at).ok());
        Ok(Self {
            generators: to_u32(generators).collect(),
            words: to_u32(words).collect(),
            ..Self::default()
        })
    }

    /// Gives every generator a new random state.
    pub(crate) fn reseed(&self, memory: &mut [u8]) {
        let mut rng = rand::rng();
        for at in &self.generators {
            if let Some(state) = memory.get_mut(*at as usize..*at as usize + STATE_BYTES) {
                rng.fill_bytes(&mut state[SEED..USED]);
                // Mark the buffer as consumed, so that the next number comes from the new seed.
                let used = u32::try_from(NUMBERS).unwrap_or_default().to_le_bytes();
                state[USED..FILLED].copy_from_slice(&used);
                state[FILLED..BLOCK].copy_from_slice(&used);
                state[BLOCK..BLOCK + 4].fill(0);
            }
        }
        if let Some(at) = self.libc.map(|at| at as usize)
            && let Some(state) = memory.get_mut(at..at + KEY + KEY_BYTES)
        {
            state[4..KEY].copy_from_slice(&RESERVE.to_le_bytes());
            rng.fill_bytes(&mut state[KEY..]);
        }
        if let Some(at) = self.tinygo.map(|at| at as usize)
            && let Some(seed) = memory.get_mut(at..at + 8)
        {
            rng.fill_bytes(seed);
            seed[0] |= 1;
        }
        for at in &self.words {
            if let Some(word) = memory.get_mut(*at as usize..*at as usize + 4) {
                rng.fill_bytes(word);
                // TinyGo's generator must not be 0.
                word[0] |= 1;
            }
        }
    }
}

fn word(image: &[u8], at: usize) -> Option<u32> {
    let bytes = image.get(at..at + 4)?;
    Some(u32::from_le_bytes(bytes.try_into().ok()?))
}

fn long(image: &[u8], at: usize) -> u64 {
    let bytes = image
        .get(at..at + 8)
        .and_then(|bytes| bytes.try_into().ok());
    u64::from_le_bytes(bytes.unwrap_or_default())
}

/// Whether a generator's state is at this address: its buffer must follow from its seed and block number.
fn is_generator(image: &[u8], at: usize) -> bool {
    let counter = |offset| word(image, at + offset).unwrap_or(u32::MAX);
    let used = counter(USED);
    let filled = counter(FILLED);
    let block = counter(BLOCK);
    // The cheap test comes first, and excludes nearly every address.
    if used > filled || !(28..=32).contains(&filled) || block > 12 || block % 4 != 0 {
        return false;
    }
    let seed: [u64; 4] = std::array::from_fn(|i| long(image, at + SEED + 8 * i));
    if seed == [0; 4] {
        return false;
    }
    let output = chacha8(seed, block);
    (0..NUMBERS).all(|i| long(image, at + 8 * i) == output[i])
}

const CONSTANTS: [u32; 4] = [0x6170_7865, 0x3320_646e, 0x7962_2d32, 0x6b20_6574];

fn double_round(x: &mut [u32; 16]) {
    const QUARTERS: [[usize; 4]; 8] = [
        [0, 4, 8, 12],
        [1, 5, 9, 13],
        [2, 6, 10, 14],
        [3, 7, 11, 15],
        [0, 5, 10, 15],
        [1, 6, 11, 12],
        [2, 7, 8, 13],
        [3, 4, 9, 14],
    ];
    for [a, b, c, d] in QUARTERS {
        x[a] = x[a].wrapping_add(x[b]);
        x[d] = (x[d] ^ x[a]).rotate_left(16);
        x[c] = x[c].wrapping_add(x[d]);
        x[b] = (x[b] ^ x[c]).rotate_left(12);
        x[a] = x[a].wrapping_add(x[b]);
        x[d] = (x[d] ^ x[a]).rotate_left(8);
        x[c] = x[c].wrapping_add(x[d]);
        x[b] = (x[b] ^ x[c]).rotate_left(7);
    }
}

/// The first two blocks that wasi-libc derives from a key. Unlike in standard ChaCha20, the second continues from the
/// state after the first.
fn libc_blocks(key: &[u8; KEY_BYTES]) -> [[u8; 64]; 2] {
    let mut x = [0; 16];
    x[..4].copy_from_slice(&CONSTANTS);
    for (i, x) in x[4..12].iter_mut().enumerate() {
        *x = word(key, 4 * i).unwrap_or_default();
    }
    std::array::from_fn(|_| {
        let before = x;
        (0..10).for_each(|_| double_round(&mut x));
        let mut block = [0; 64];
        for (i, part) in block.chunks_mut(4).enumerate() {
            part.copy_from_slice(&before[i].wrapping_add(x[i]).to_le_bytes());
        }
        x[12] = x[12].wrapping_add(1);
        block
    })
}

/// TinyGo's small generator.
fn xorshift(mut x: u32) -> u32 {
    x ^= x << 7;
    x ^= x >> 1;
    x ^ x << 9
}

/// Picks the generator among these addresses. Returns `None` if that is ambiguous.
fn pick_generator(changed: Vec<u32>, is_generator: impl Fn(&u32) -> bool) -> Option<Option<u32>> {
    let found: Vec<u32> = changed.iter().copied().filter(is_generator).collect();
    match found[..] {
        [one] => Some(Some(one)),
        [] if changed.is_empty() => Some(None),
        _ => None,
    }
}

/// The addresses of the 32-bit and of the 64-bit global variables that a module's code updates. An updating function
/// contains the address twice, for the load and the store, in any order.
fn variables(wasm: &[u8]) -> Result<(BTreeSet<u32>, BTreeSet<u32>), String> {
    let unreadable = |e: wasmparser::BinaryReaderError| e.to_string();
    let mut words = BTreeSet::new();
    let mut longs = BTreeSet::new();
    for payload in Parser::new(0).parse_all(wasm) {
        let Payload::CodeSectionEntry(body) = payload.map_err(unreadable)? else {
            continue;
        };
        let mut constants = HashMap::<u32, usize>::new();
        let mut loads = Vec::new();
        let mut constant = None;
        for operator in body.get_operators_reader().map_err(unreadable)? {
            let operator = operator.map_err(unreadable)?;
            match (&operator, constant.take()) {
                (Operator::I32Const { value }, _) => {
                    constant = Some(value.cast_unsigned());
                    *constants.entry(value.cast_unsigned()).or_default() += 1;
                }
                (Operator::I32Load { memarg }, Some(base)) => {
                    loads.push((base, memarg.offset, false));
                }
                (Operator::I64Load { memarg }, Some(base)) => {
                    loads.push((base, memarg.offset, true));
                }
                _ => {}
            }
        }
        for (base, offset, is_long) in loads {
            if constants.get(&base).is_some_and(|count| *count > 1) {
                let addresses = if is_long { &mut longs } else { &mut words };
                addresses.extend(u32::try_from(offset).map(|offset| offset.wrapping_add(base)));
            }
        }
    }
    Ok((words, longs))
}

/// The word-aligned addresses at which these bytes occur.
fn addresses(image: &[u8], bytes: &[u8]) -> Vec<usize> {
    let aligned = (0..image.len()).step_by(4);
    aligned
        .filter(|at| image[*at..].starts_with(bytes))
        .collect()
}

/// Four interleaved ChaCha8 blocks, as in Go's `internal/chacha8rand`: the counter has 32 bits, the nonce is zero, and
/// only the key is added back after the rounds.
fn chacha8(seed: [u64; 4], counter: u32) -> [u64; NUMBERS] {
    let key: [u32; 8] = std::array::from_fn(|i| (seed[i / 2] >> (32 * (i % 2))) as u32);
    let blocks: [[u32; 16]; 4] = std::array::from_fn(|lane| {
        let mut x = [0; 16];
        x[..4].copy_from_slice(&CONSTANTS);
        x[4..12].copy_from_slice(&key);
        x[12] = counter.wrapping_add(lane as u32);
        (0..4).for_each(|_| double_round(&mut x));
        for (word, key) in x[4..12].iter_mut().zip(key) {
            *word = word.wrapping_add(key);
        }
        x
    });
    // Word by word, the four blocks in turn.
    let at = |i: usize| u64::from(blocks[i % 4][i / 4]);
    std::array::from_fn(|i| at(2 * i) | at(2 * i + 1) << 32)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::snapshot::StartUp;

    const SEED_OF_GO: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ123456";

    fn seed(bytes: &[u8; 32]) -> [u64; 4] {
        std::array::from_fn(|i| long(bytes, 8 * i))
    }

    /// A state as Go keeps it, with a cheap generator behind it.
    fn state(bytes: &[u8; 32], block: u32, cheap: u32) -> Vec<u8> {
        let numbers = chacha8(seed(bytes), block);
        let mut state: Vec<u8> = numbers.iter().flat_map(|n| n.to_le_bytes()).collect();
        state.extend(bytes);
        for counter in [3, 32, block, 0, cheap, 0, 0, 0, 0, 0] {
            state.extend(u32::to_le_bytes(counter));
        }
        state
    }

    #[test]
    fn chacha8_output_matches_go() {
        let output = chacha8(seed(SEED_OF_GO), 0);
        assert_eq!(output[..2], [0xb773_b606_3d46_16a5, 0x1160_af22_a66a_bc3c]);
    }

    #[test]
    fn first_wasi_libc_block_matches_chacha20() {
        let [block, _] = libc_blocks(&[0; 32]);
        assert_eq!(block[..8], [0x76, 0xb8, 0xe0, 0xad, 0xa0, 0xf1, 0x3d, 0x90]);
    }

    /// Uses a program that updates the variable at 1024, and an image of its memory.
    #[test]
    fn tinygo_generators_are_found_and_reseeded() {
        let wasm = wat::parse_str(
            "(module (memory 1) (func (local $state i32)
               (local.set $state (i32.load (i32.const 1024)))
               (i32.store (i32.const 1024) (i32.add (local.get $state) (i32.const 1)))
               (i64.store (i32.const 1032) (i64.add (i64.load (i32.const 1032)) (i64.const 1)))))",
        )
        .unwrap();
        let script = |seed| Script {
            clock: 0,
            seed,
            calls: StartUp::PLAIN,
        };
        let image = |seed, used: u32, draws| {
            let mut host_bytes = [0; 32];
            script(seed).random(1, &mut host_bytes);
            let [key, bytes] = libc_blocks(&host_bytes);
            let mut image = vec![0; 2048];
            image[64] = 1;
            image[68..72].copy_from_slice(&used.to_le_bytes());
            image[72..104].copy_from_slice(&key[..32]);
            let state64 = long(&bytes, 0) | 1;
            let state32 = successors(Some(state64 as u32), |x| Some(xorshift(*x))).nth(draws);
            image[1024..1028].copy_from_slice(&state32.unwrap().to_le_bytes());
            image[1032..1040].copy_from_slice(&state64.to_le_bytes());
            // A map holds a copy of the same number, which must not be reseeded.
            image.copy_within(1024..1028, 1536);
            image
        };
        let first = image(1, 8, 3);
        let other = image(2, 8, 3);
        let found = RandomState::find_in_tinygo(&wasm, &first, &other, &script(1)).unwrap();
        assert_eq!((found.libc, found.tinygo), (Some(64), Some(1032)));
        assert_eq!(found.words, [1024]);

        let mut reseeded = first.clone();
        found.reseed(&mut reseeded);
        assert_eq!(word(&reseeded, 68), Some(RESERVE));
        for changed in [72..104, 1024..1028, 1032..1040] {
            assert_ne!(reseeded[changed.clone()], first[changed]);
        }
        assert_eq!(reseeded[1040..], first[1040..]);

        // Detection fails after extra draws, or after too many draws for maps.
        for (used, draws) in [(16, 3), (8, SMALL_NUMBERS)] {
            let first = image(1, used, draws);
            let other = image(2, used, draws);
            assert!(RandomState::find_in_tinygo(&wasm, &first, &other, &script(1)).is_err());
        }
    }

    #[test]
    fn go_generators_are_found_and_reseeded() {
        let image = |cheap, fill: u8| {
            let process = state(SEED_OF_GO, 4, 1);
            let thread = state(&[fill; 32], 0, cheap);
            [vec![0; 64], process, vec![0xff; 40], thread].concat()
        };
        let first = image(0xabc, 7);
        let found = RandomState::find_in_go(&first, &image(0xdef, 8)).unwrap();
        let thread = 64 + STATE_BYTES as u32 + 24 + 40;
        assert_eq!(found.generators, [64, thread]);
        assert_eq!(found.words, [thread + STATE_BYTES as u32]);

        let mut reseeded = first.clone();
        found.reseed(&mut reseeded);
        for at in &found.generators {
            let at = *at as usize;
            assert_ne!(reseeded[at + SEED..at + USED], first[at + SEED..at + USED]);
            let counters =
                [USED, FILLED, BLOCK].map(|offset| word(&reseeded, at + offset).unwrap());
            assert_eq!(counters, [32, 32, 0]);
        }
        // The process's flag and the bytes between the states are unchanged.
        assert_eq!(
            reseeded[64 + STATE_BYTES..][..64],
            first[64 + STATE_BYTES..][..64]
        );

        let one = &first[..64 + STATE_BYTES + 24];
        assert!(RandomState::find_in_go(one, one).is_err());
    }
}
