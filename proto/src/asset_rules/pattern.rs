//! The path patterns of `_headers` and `_redirects`, and the replacement of their placeholders.
//!
//! A pattern matches any percent-encoding of its text. A placeholder's value keeps the encoding of the request.

use std::ops::Range;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode, percent_encode};

use super::Problem;

/// The name under which a target refers to the text that `*` matched.
const SPLAT: &str = "splat";
/// Stands for `%2F` in a decoded path, because it does not end a segment. No byte decodes to this character.
const ENCODED_SLASH: char = '\u{100}';
/// The characters that a browser never sends in a path. They are escaped in a placeholder's value.
#[rustfmt::skip]
const ESCAPED: &AsciiSet = &CONTROLS
    .add(b' ').add(b'"').add(b'#').add(b'<').add(b'>').add(b'?').add(b'\\').add(b'`').add(b'{').add(b'}');

/// Whose rules a site follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// A trailing slash is ignored, and a colon inside a word is literal, as in `/wiki/Help:Index`.
    Native,
    /// A trailing slash matters, and a placeholder can start anywhere.
    Wrangler,
}

/// A request's path, prepared for matching.
pub(super) struct RequestPath<'a> {
    pub(super) encoded: &'a str,
    /// One character for each decoded byte, and then an additional slash.
    decoded: String,
    /// For each byte of `decoded` and for its end, the position in `encoded`.
    positions: Vec<usize>,
}

impl<'a> RequestPath<'a> {
    pub(super) fn new(encoded: &'a str) -> Self {
        let mut decoded = String::with_capacity(encoded.len() + 1);
        let mut positions = Vec::with_capacity(encoded.len() + 2);
        for (position, character) in characters(encoded) {
            decoded.push(character);
            positions.resize(decoded.len(), position);
        }
        decoded.push('/');
        positions.resize(decoded.len() + 1, encoded.len());
        Self {
            encoded,
            decoded,
            positions,
        }
    }

    fn encoded_part(&self, range: Range<usize>) -> &'a [u8] {
        &self.encoded.as_bytes()[self.positions[range.start]..self.positions[range.end]]
    }
}

/// The decoded bytes of a text as characters, each with its position in the text.
fn characters(encoded: &str) -> impl Iterator<Item = (usize, char)> {
    let bytes = encoded.as_bytes();
    let mut next = 0;
    std::iter::from_fn(move || {
        let position = next;
        let is_escape = matches!(
            bytes[position..],
            [b'%', high, low, ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit()
        );
        let byte = percent_decode(&bytes[position..]).next()?;
        next += if is_escape { 3 } else { 1 };
        if is_escape && byte == b'/' {
            return Some((position, ENCODED_SLASH));
        }
        Some((position, char::from(byte)))
    })
}

/// The source of a rule.
#[derive(Debug, Clone)]
pub(super) struct Pattern {
    native: Template,
    wrangler: Template,
}

/// Literal texts, decoded like a [`RequestPath`], with wildcards between them.
#[derive(Debug, Clone)]
struct Template {
    wildcards: Vec<Wildcard>,
    /// The text after the last wildcard.
    tail: String,
}

#[derive(Debug, Clone)]
struct Wildcard {
    /// The text between the previous wildcard and this one.
    before: String,
    name: String,
    kind: WildcardKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WildcardKind {
    /// `:name` matches at least one character, within a segment.
    Placeholder,
    /// `*` matches any text. It starts after this many slashes.
    Splat { slashes: usize },
}

/// The texts that the wildcards of a pattern matched, by name.
pub(super) struct Captures<'a>(Vec<(&'a str, &'a [u8])>);

impl Pattern {
    pub(super) fn parse(text: &str) -> Result<Self, Problem> {
        if !text.starts_with('/') || text.contains([' ', '\t', '?', '#']) {
            return Err(
                "expected a path such as /blog/*; hosts and query parameters cannot be matched",
            );
        }
        if text.matches('*').count() > 1 {
            return Err("a path may have one `*`");
        }
        Ok(Self {
            native: Template::parse(text, Dialect::Native),
            wrangler: Template::parse(text, Dialect::Wrangler),
        })
    }

    /// How many placeholders of a target or a header value refer to this pattern.
    pub(super) fn uses_in(&self, text: &str) -> usize {
        let wildcards = &self.wrangler.wildcards;
        let is_used = |part: &&str| wildcards.iter().any(|it| part.starts_with(&it.name));
        text.split(':').skip(1).filter(is_used).count()
    }

    pub(super) fn captures<'a>(
        &'a self,
        path: &RequestPath<'a>,
        dialect: Dialect,
    ) -> Option<Captures<'a>> {
        let with_slash = path.decoded.as_str();
        let exact = with_slash.strip_suffix('/')?;
        if dialect == Dialect::Wrangler {
            return self.wrangler.captures(path, exact);
        }
        let template = &self.native;
        template.captures(path, exact).or_else(|| {
            let toggled = exact.strip_suffix('/').unwrap_or(with_slash);
            let is_splat = |it: &&Wildcard| it.kind != WildcardKind::Placeholder;
            // Of the patterns with a `*`, only those like `/blog/*` match a path that lacks their slash.
            let splat = template.wildcards.iter().find(is_splat);
            if splat.is_some_and(|it| !it.before.ends_with('/') || !template.tail.is_empty()) {
                return None;
            }
            template.captures(path, toggled)
        })
    }
}

impl Template {
    fn parse(text: &str, dialect: Dialect) -> Self {
        let literal = |text| characters(text).map(|(_, it)| it).collect::<String>();
        let mut wildcards = Vec::new();
        let mut start = 0;
        for (at, sign) in text.match_indices([':', '*']) {
            let is_in_word = text[..at].ends_with(char::is_alphanumeric);
            let name = leading_name(&text[at + 1..]);
            let (name, kind, length) = if sign == "*" {
                let slashes = text[..at].matches('/').count();
                (SPLAT, WildcardKind::Splat { slashes }, 1)
            } else if name.is_empty() || is_in_word && dialect == Dialect::Native {
                continue;
            } else {
                (name, WildcardKind::Placeholder, 1 + name.len())
            };
            wildcards.push(Wildcard {
                before: literal(&text[start..at]),
                name: name.to_owned(),
                kind,
            });
            start = at + length;
        }
        let tail = literal(&text[start..]);
        Self { wildcards, tail }
    }

    /// Matches `text`, a prefix of the decoded path. Earlier wildcards take as much as they can. Going from the right
    /// and giving each as little as possible has that result without backtracking.
    fn captures<'a>(&'a self, path: &RequestPath<'a>, text: &str) -> Option<Captures<'a>> {
        if !text.starts_with(self.wildcards.first().map_or("", |first| &first.before)) {
            return None;
        }
        let mut rest = text.strip_suffix(self.tail.as_str())?;
        let mut captures = Vec::new();
        for (index, wildcard) in self.wildcards.iter().enumerate().rev() {
            let latest_start = match wildcard.kind {
                WildcardKind::Placeholder => rest.char_indices().next_back()?.0,
                WildcardKind::Splat { slashes } => {
                    let next_slash = rest.match_indices('/').nth(slashes);
                    next_slash.map_or(rest.len(), |(at, _)| at)
                }
            };
            let before = wildcard.before.as_str();
            let at = if index == 0 {
                (before.len() <= latest_start).then_some(0)?
            } else {
                rest[..latest_start].rfind(before)?
            };
            let value = at + before.len()..rest.len();
            if wildcard.kind == WildcardKind::Placeholder && rest[value.clone()].contains('/') {
                return None;
            }
            captures.push((wildcard.name.as_str(), path.encoded_part(value)));
            rest = &rest[..at];
        }
        rest.is_empty().then_some(Captures(captures))
    }
}

impl Captures<'_> {
    /// Replaces the placeholders of a target or a header value. Text may follow a name directly, as in `:id_old`.
    /// Other colons stay.
    pub(super) fn fill(&self, text: &str) -> String {
        let mut parts = text.split(':');
        let mut filled = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let candidates = self.0.iter().filter(|(name, _)| part.starts_with(name));
            match candidates.max_by_key(|(name, _)| name.len()) {
                Some((name, value)) => {
                    filled.extend(percent_encode(value, ESCAPED));
                    filled.push_str(&part[name.len()..]);
                }
                None => filled.extend([":", part]),
            }
        }
        filled
    }
}

/// The placeholder name at the start of a text, or empty.
pub(super) fn leading_name(text: &str) -> &str {
    let mut words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let first = words.next();
    let name = first.filter(|word| word.starts_with(|c: char| c.is_ascii_alphabetic()));
    name.unwrap_or_default()
}
