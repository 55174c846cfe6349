//! Tokenizes a statement, as far as needed to classify it and find the names that it references. Token boundaries
//! must match SQLite's tokenizer even on hostile input: a bracket that only one of the two sees would hide
//! everything after it.
//!
//! `dump/split.rs` has its own coarser tokenizer, which also handles incomplete input and keeps all bytes. Replicas
//! interpret PRAGMAs with that one, so merging the two needs a new `SqlRules` value.

use std::borrow::Cow;

/// A token. Names and strings are in lower case.
#[derive(Debug)]
pub(super) enum Token<'a> {
    /// A name or a keyword without quotes.
    Word(Cow<'a, [u8]>),
    /// A name in quotes; where there is no such column, SQLite takes `"…"` for a text.
    Quoted(Cow<'a, [u8]>),
    /// A text, which SQLite takes for a name where only a name may stand.
    Text(Cow<'a, [u8]>),
    Other(u8),
}

impl Token<'_> {
    pub(super) fn length(&self) -> usize {
        self.name().map_or(1, <[u8]>::len)
    }
    /// The name that it stands for where a name is expected.
    pub(super) fn name(&self) -> Option<&[u8]> {
        match self {
            Self::Word(name) | Self::Quoted(name) | Self::Text(name) => Some(name),
            Self::Other(_) => None,
        }
    }
    /// Whether it is this keyword.
    pub(super) fn is(&self, word: &[u8]) -> bool {
        matches!(self, Self::Word(name) if name.as_ref() == word)
    }
    /// Whether it is one of these keywords.
    pub(super) fn among(&self, words: &[&[u8]]) -> bool {
        words.iter().any(|word| self.is(word))
    }
}

/// Splits a text as SQLite does, as far as it matters.
pub(super) struct Tokens<'a>(pub(super) &'a [u8]);

/// U+FEFF, which SQLite treats as whitespace at the start of a token.
const BYTE_ORDER_MARK: &[u8] = &[0xef, 0xbb, 0xbf];

/// SQLite accepts a vertical tab only after other whitespace, and otherwise rejects the text.
fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | 0x0b | 0x0c | b'\r')
}

/// Whether a name without quotes may have this byte.
pub(super) fn in_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..)
}

impl<'a> Tokens<'a> {
    /// Takes `length` bytes, or what is left.
    fn take(&mut self, length: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(length.min(self.0.len()));
        self.0 = rest;
        taken
    }
    fn take_while(&mut self, predicate: impl Fn(u8) -> bool) -> &'a [u8] {
        let length = self.0.iter().position(|byte| !predicate(*byte));
        self.take(length.unwrap_or(self.0.len()))
    }
    /// Skips whitespace and comments.
    pub(super) fn skip_space(&mut self) {
        self.skip_whitespace();
        while self.skip_comment() {
            self.skip_whitespace();
        }
    }
    fn skip_whitespace(&mut self) {
        self.take_while(is_space);
        while self.0.starts_with(BYTE_ORDER_MARK) {
            self.take(BYTE_ORDER_MARK.len());
            self.take_while(is_space);
        }
    }
    /// Returns whether there was a comment.
    fn skip_comment(&mut self) -> bool {
        if self.0.starts_with(b"--") {
            self.take_while(|byte| byte != b'\n');
        } else if self.0.starts_with(b"/*") {
            let end = memchr::memmem::find(&self.0[2..], b"*/");
            self.take(end.map_or(self.0.len(), |end| end + 4));
        } else {
            return false;
        }
        true
    }
    /// A quoted name or string. A doubled quote is an escape.
    fn quoted(&mut self, end: u8) -> Cow<'a, [u8]> {
        self.take(1);
        let mut name = Cow::Borrowed(self.take_while(|byte| byte != end));
        self.take(1);
        while end != b']' && self.0.first() == Some(&end) {
            self.take(1);
            let name = name.to_mut();
            name.push(end);
            name.extend_from_slice(self.take_while(|byte| byte != end));
            self.take(1);
        }
        lower(name)
    }
    /// Skips a parameter: `:name`, or `:a::b(…)` with any content in the parentheses.
    fn variable(&mut self) {
        self.take(1);
        let mut has_name = false;
        loop {
            match self.0 {
                [byte, ..] if in_name(*byte) => {
                    has_name = true;
                    self.take(1);
                }
                [b'(', ..] if has_name => {
                    self.take(1);
                    self.take_while(|byte| !is_space(byte) && byte != b')');
                    self.take(usize::from(self.0.first() == Some(&b')')));
                    return;
                }
                [b':', b':', ..] => drop(self.take(2)),
                _ => return,
            }
        }
    }
}

fn lower(name: Cow<'_, [u8]>) -> Cow<'_, [u8]> {
    if name.iter().any(u8::is_ascii_uppercase) {
        Cow::Owned(name.to_ascii_lowercase())
    } else {
        name
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        self.skip_space();
        let first = *self.0.first()?;
        Some(match first {
            // A blob. SQLite rejects invalid digits.
            b'x' | b'X' if self.0.get(1) == Some(&b'\'') => {
                self.take(1);
                Token::Text(self.quoted(b'\''))
            }
            b'\'' => Token::Text(self.quoted(first)),
            b'"' | b'`' => Token::Quoted(self.quoted(first)),
            b'[' => Token::Quoted(self.quoted(b']')),
            b'0'..=b'9' => {
                self.take_while(|byte| in_name(byte) || byte == b'.');
                Token::Other(b'0')
            }
            b'?' => {
                self.take(1);
                self.take_while(|byte| byte.is_ascii_digit());
                Token::Other(b'?')
            }
            b':' | b'@' | b'#' | b'$' => {
                self.variable();
                Token::Other(b'?')
            }
            _ if in_name(first) => Token::Word(lower(Cow::Borrowed(self.take_while(in_name)))),
            _ => {
                self.take(1);
                Token::Other(first)
            }
        })
    }
}

/// The tokens and comments of a text as they are written, with their offsets.
pub fn tokens_and_comments(sql: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut tokens = Tokens(sql.as_bytes());
    std::iter::from_fn(move || {
        tokens.skip_whitespace();
        let start = sql.len() - tokens.0.len();
        if !tokens.skip_comment() {
            tokens.next()?;
        }
        Some((start, sql.get(start..sql.len() - tokens.0.len())?))
    })
}

/// Whether an item of [`tokens_and_comments`] is a comment.
pub fn is_comment(token: &str) -> bool {
    token.starts_with("--") || token.starts_with("/*")
}

/// The name or text that a token stands for.
pub fn unquoted(token: &str) -> String {
    let inner = token
        .get(1..token.len().saturating_sub(1))
        .unwrap_or_default();
    match token.get(..1) {
        Some("[") => inner.to_owned(),
        Some(quote @ ("\"" | "'" | "`")) => inner.replace(&quote.repeat(2), quote),
        _ => token.to_owned(),
    }
}
