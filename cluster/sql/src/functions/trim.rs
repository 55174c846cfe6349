//! Linear-time `trim`, even for a text or character set that is not valid UTF-8.
//!
//! SQLite compares the set's characters in order with the start or end of the text, and removes the first match. A
//! character is one byte, or a byte from 0xC0 with all following bytes in 0x80..=0xBF (a run). So a match is either a
//! single byte or a prefix of a run. Each byte is in at most one run, and each run is scanned once.

use std::collections::HashMap;

use super::text::continues;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Left,
    Right,
    Both,
}

/// Cuts characters of `set` off. SQLite reads the set up to a NUL.
pub(super) fn trim<'a>(text: &'a [u8], set: &[u8], side: Side) -> &'a [u8] {
    let set = Set::new(set.split(|byte| *byte == 0).next().unwrap_or_default());
    let mut text = text;
    if side != Side::Right {
        text = set.left(text);
    }
    if side != Side::Left {
        text = set.right(text);
    }
    text
}

/// A character's position in the set. The first match wins.
type Position = u32;

struct Set {
    single: [Option<Position>; 256],
    /// The edges of a trie of multi-byte characters. Node 0 is the root.
    children: HashMap<(u32, u8), u32>,
    /// For each node, the character that ends there.
    ends: Vec<Option<Position>>,
}

impl Set {
    fn new(set: &[u8]) -> Self {
        let mut this = Self {
            single: [None; 256],
            children: HashMap::new(),
            ends: vec![None],
        };
        let mut rest = set;
        let mut position = 0;
        while let Some((first, after)) = rest.split_first() {
            let continuation_bytes = match first {
                0xc0.. => after.iter().take_while(|byte| continues(**byte)).count(),
                _ => 0,
            };
            let (character, after) = rest.split_at(1 + continuation_bytes);
            if continuation_bytes == 0 {
                this.single[usize::from(*first)].get_or_insert(position);
            } else {
                let node = character
                    .iter()
                    .fold(0, |node, byte| this.grow(node, *byte));
                this.ends[node as usize].get_or_insert(position);
            }
            rest = after;
            position += 1;
        }
        this
    }
    fn grow(&mut self, node: u32, byte: u8) -> u32 {
        *self.children.entry((node, byte)).or_insert_with(|| {
            self.ends.push(None);
            // There are at most as many nodes as bytes in a value.
            (self.ends.len() - 1) as u32
        })
    }
    /// The set's characters that are prefixes of a run, each with its length minus one and its position.
    fn prefixes_of<'a>(&'a self, run: &'a [u8]) -> impl Iterator<Item = (usize, Position)> + 'a {
        let mut node = 0;
        run.iter()
            .enumerate()
            .take_while(|(at, byte)| *at == 0 || continues(**byte))
            .map_while(move |(at, byte)| {
                node = *self.children.get(&(node, *byte))?;
                Some((at, self.ends[node as usize]))
            })
            .filter_map(|(at, end)| Some((at, end?)))
    }

    fn left<'a>(&self, mut text: &'a [u8]) -> &'a [u8] {
        while let Some(first) = text.first() {
            let single = self.single[usize::from(*first)].map(|position| (position, 1));
            let multi_byte = (*first >= 0xc0)
                .then(|| {
                    self.prefixes_of(text)
                        .map(|(continuation_bytes, position)| (position, continuation_bytes + 1))
                        .min()
                })
                .flatten();
            let Some((_, bytes)) = single.into_iter().chain(multi_byte).min() else {
                break;
            };
            text = &text[bytes..];
        }
        text
    }

    fn right<'a>(&self, mut text: &'a [u8]) -> &'a [u8] {
        // The run that the text's last byte is in: where it begins, and the characters along it.
        let mut run: Option<(usize, HashMap<usize, Position>)> = None;
        while let Some(last) = text.last() {
            let at = text.len() - 1;
            let single = self.single[usize::from(*last)].map(|position| (position, 1));
            let mut multi_byte = None;
            if continues(*last) && self.ends.len() > 1 {
                if run.as_ref().is_none_or(|(begin, _)| at < *begin) {
                    let begin = text.iter().rposition(|byte| !continues(*byte)).unwrap_or(0);
                    let ends = match text[begin] {
                        0xc0.. => self.prefixes_of(&text[begin..]).collect(),
                        _ => HashMap::new(),
                    };
                    run = Some((begin, ends));
                }
                multi_byte = run.as_ref().and_then(|(begin, ends)| {
                    let position = *ends.get(&(at - begin))?;
                    Some((position, at - begin + 1))
                });
            }
            let Some((_, bytes)) = single.into_iter().chain(multi_byte).min() else {
                break;
            };
            text = &text[..text.len() - bytes];
        }
        text
    }
}
