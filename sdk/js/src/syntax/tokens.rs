//! Cuts a text into tokens. What only the grammar can tell apart is left to the parser: a regular expression from a
//! division, the text of a template, and whether `<` and `>` are part of a longer operator.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A name, a keyword, or a private name with its `#`.
    Name,
    Number,
    String,
    Punctuation,
    /// A string or comment without its end.
    Unended,
    End,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Token {
    pub(super) kind: Kind,
    pub(super) start: usize,
    pub(super) end: usize,
    /// Whether a line ends between the token before and this one.
    pub(super) begins_line: bool,
}

/// Punctuation of several characters, the longest first.
const OPERATORS: [&str; 25] = [
    "...", "===", "!==", "**=", "&&=", "||=", "??=", "=>", "==", "!=", "++", "--", "+=", "-=",
    "*=", "/=", "%=", "&=", "|=", "^=", "&&", "||", "??", "**", "?.",
];
const ANGLED: [&str; 8] = [">>>=", ">>>", ">>=", "<<=", ">>", "<<", ">=", "<="];

fn ends_line(c: char) -> bool {
    matches!(c, '\n' | '\r' | '\u{2028}' | '\u{2029}')
}

fn is_space(c: char) -> bool {
    c.is_whitespace() || c == '\u{feff}'
}

/// The first token from an offset on.
pub(super) fn next(text: &str, from: usize) -> Token {
    let (mut rest, mut begins_line) = (&text[from..], false);
    let (kind, length) = loop {
        let bytes = rest.as_bytes();
        let Some(first) = rest.chars().next() else {
            break (Kind::End, 0);
        };
        let skipped = match (first, bytes.get(1)) {
            ('/', Some(b'/')) => rest.find(ends_line).unwrap_or(rest.len()),
            ('/', Some(b'*')) => match rest[2..].find("*/") {
                Some(length) => length + 4,
                None => break (Kind::Unended, rest.len()),
            },
            _ if is_space(first) => first.len_utf8(),
            ('"' | '\'', _) => break string(bytes),
            ('0'..='9', _) | ('.', Some(b'0'..=b'9')) => break (Kind::Number, number(bytes)),
            ('#', _) => break (Kind::Name, 1 + name(&rest[1..])),
            _ => match name(rest) {
                0 => break (Kind::Punctuation, punctuation(rest)),
                length => break (Kind::Name, length),
            },
        };
        begins_line = begins_line || rest[..skipped].contains(ends_line);
        rest = &rest[skipped..];
    };
    let start = text.len() - rest.len();
    Token {
        kind,
        start,
        end: start + length,
        begins_line,
    }
}

fn name(text: &str) -> usize {
    let mut in_braces = false;
    for (at, c) in text.char_indices() {
        match c {
            'a'..='z' | 'A'..='Z' | '0'..='9' | '_' | '$' | '\\' => {}
            '{' if text[..at].ends_with("\\u") => in_braces = true,
            '}' if in_braces => in_braces = false,
            _ if !c.is_ascii() && !is_space(c) => {}
            _ => return at,
        }
    }
    text.len()
}

fn number(bytes: &[u8]) -> usize {
    let mut is_decimal = true;
    let mut may_have_point = true;
    for (at, byte) in bytes.iter().enumerate() {
        match byte {
            b'0'..=b'9' | b'_' => {}
            b'.' if may_have_point => may_have_point = false,
            b'+' | b'-' if is_decimal && matches!(bytes[at - 1], b'e' | b'E') => {}
            _ if byte.is_ascii_alphabetic() => {
                may_have_point = false;
                is_decimal &= matches!(byte, b'e' | b'E');
            }
            _ => return at,
        }
    }
    bytes.len()
}

fn string(bytes: &[u8]) -> (Kind, usize) {
    let mut at = 1;
    loop {
        match bytes.get(at) {
            None | Some(b'\n') => return (Kind::Unended, 1),
            Some(b'\\') => at += 2,
            Some(byte) if *byte == bytes[0] => return (Kind::String, at + 1),
            Some(_) => at += 1,
        }
    }
}

/// The length of punctuation, whose first character is ASCII.
fn punctuation(text: &str) -> usize {
    match text.as_bytes() {
        // In `a?.5:1` the point belongs to the number.
        [b'?', b'.', b'0'..=b'9', ..] => 1,
        [
            _,
            b'.' | b'=' | b'>' | b'*' | b'&' | b'|' | b'?' | b'+' | b'-',
            ..,
        ] => longest(&OPERATORS, text),
        _ => 1,
    }
}

fn longest(operators: &[&str], text: &str) -> usize {
    let found = operators
        .iter()
        .find(|operator| text.starts_with(**operator));
    found.map_or(1, |operator| operator.len())
}

/// The end of the operator that begins with the `<` or `>` at an offset.
pub(super) fn angled_operator(text: &str, start: usize) -> usize {
    start + longest(&ANGLED, &text[start..])
}

/// The end of the regular expression that begins at an offset.
pub(super) fn regular_expression(text: &str, start: usize) -> Option<usize> {
    let (mut at, mut in_class) = (start + 1, false);
    loop {
        match text.as_bytes().get(at)? {
            b'\n' => return None,
            b'\\' => at += 1,
            b'[' => in_class = true,
            b']' => in_class = false,
            b'/' if !in_class => return Some(at + 1 + name(&text[at + 1..])),
            _ => {}
        }
        at += 1;
    }
}

/// The end of a template's text from an offset on, behind its `` ` `` or `${`, and whether it is the latter.
pub(super) fn template_text(text: &str, mut at: usize) -> Option<(usize, bool)> {
    loop {
        match text.as_bytes().get(at..)? {
            [] => return None,
            [b'`', ..] => return Some((at + 1, false)),
            [b'$', b'{', ..] => return Some((at + 2, true)),
            [b'\\', ..] => at += 2,
            _ => at += 1,
        }
    }
}
