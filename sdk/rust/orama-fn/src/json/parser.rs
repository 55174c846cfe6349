//! Parses JSON.

use super::{split_plain, Json};

/// Deeper nesting is rejected, because the parser would overflow the stack.
const DEPTH_MAX: usize = 128;

pub(super) fn parse(text: &str) -> Result<Json, String> {
    let mut parser = Parser { text, at: 0 };
    let value = parser.value(0)?;
    match parser.peek() {
        None => Ok(value),
        Some(_) => Err(parser.unexpected("the end")),
    }
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Parser<'a> {
    /// Skips whitespace and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        let rest = &self.text.as_bytes()[self.at..];
        let spaces = rest
            .iter()
            .take_while(|b| matches!(b, b' ' | b'\t' | b'\r' | b'\n'));
        self.at += spaces.count();
        self.text.as_bytes().get(self.at).copied()
    }

    fn unexpected(&mut self, expected: &str) -> String {
        match self.peek() {
            Some(_) => {
                let found = self.text[self.at..].chars().next().unwrap_or_default();
                format!("{found:?} at byte {}, expected {expected}", self.at)
            }
            None => format!("it ends where {expected} is expected"),
        }
    }

    /// Consumes the next byte if it equals `byte`.
    fn consume(&mut self, byte: u8) -> bool {
        let found = self.peek() == Some(byte);
        self.at += usize::from(found);
        found
    }

    fn value(&mut self, depth: usize) -> Result<Json, String> {
        if depth > DEPTH_MAX {
            return Err(format!("more than {DEPTH_MAX} levels"));
        }
        match self.peek() {
            Some(b'"') => self.string().map(Json::Text),
            Some(b'[') => {
                let mut items = Vec::new();
                self.list(b']', |parser| {
                    items.push(parser.value(depth + 1)?);
                    Ok(())
                })?;
                Ok(Json::Array(items))
            }
            Some(b'{') => {
                let mut fields = Vec::new();
                self.list(b'}', |parser| {
                    if parser.peek() != Some(b'"') {
                        return Err(parser.unexpected("a name"));
                    }
                    let name = parser.string()?;
                    if !parser.consume(b':') {
                        return Err(parser.unexpected("':'"));
                    }
                    fields.push((name, parser.value(depth + 1)?));
                    Ok(())
                })?;
                Ok(Json::Object(fields))
            }
            _ => self.word(),
        }
    }

    /// Parses comma-separated items up to the closing bracket.
    fn list(
        &mut self,
        end: u8,
        mut item: impl FnMut(&mut Self) -> Result<(), String>,
    ) -> Result<(), String> {
        self.at += 1;
        if self.consume(end) {
            return Ok(());
        }
        loop {
            item(self)?;
            if self.consume(end) {
                return Ok(());
            }
            if !self.consume(b',') {
                return Err(self.unexpected(&format!("',' or {:?}", char::from(end))));
            }
        }
    }

    /// `null`, `true`, `false` or a number.
    fn word(&mut self) -> Result<Json, String> {
        let rest = &self.text[self.at..];
        let is_in_word =
            |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.');
        let end = rest.bytes().position(|byte| !is_in_word(byte));
        let word = &rest[..end.unwrap_or(rest.len())];
        let value = match word {
            "null" => Json::Null,
            "true" => Json::Bool(true),
            "false" => Json::Bool(false),
            _ if !is_number(word) => return Err(self.unexpected("a value")),
            _ => match word.parse().map_err(|_| word.parse()) {
                Ok(integer) => Json::Integer(integer),
                Err(Ok(real)) if is_rounded_integer(word, real) => Json::rounded(real),
                Err(Ok(real)) => Json::Real(real),
                Err(Err(_)) => return Err(self.unexpected("a value")),
            },
        };
        self.at += word.len();
        Ok(value)
    }

    fn string(&mut self) -> Result<String, String> {
        let text = self.text;
        let start = self.at;
        let mut characters = text[start + 1..].chars();
        let mut string = String::new();
        let unterminated = || format!("the text at byte {start} does not end");
        loop {
            let (plain, rest) = split_plain(characters.as_str());
            string.push_str(plain);
            characters = rest.chars();
            let c = match characters.next().ok_or_else(unterminated)? {
                '"' => {
                    self.at = text.len() - characters.as_str().len();
                    return Ok(string);
                }
                '\\' => match characters.next().ok_or_else(unterminated)? {
                    'n' => '\n',
                    't' => '\t',
                    'r' => '\r',
                    'b' => '\x08',
                    'f' => '\x0c',
                    c @ ('"' | '\\' | '/') => c,
                    'u' => escaped(&mut characters)
                        .ok_or_else(|| format!("a wrong \\u in the text at byte {start}"))?,
                    c => return Err(format!("\\{c} in the text at byte {start}")),
                },
                c => return Err(format!("{c:?} in the text at byte {start}")),
            };
            string.push(c);
        }
    }
}

/// JavaScript and Go write floats up to 1e21 as integers, and those keep their digits.
fn is_rounded_integer(word: &str, real: f64) -> bool {
    !word.contains(['.', 'e', 'E']) && real.to_string() != word
}

/// Whether JSON allows it as a number; Rust's parsers take more, such as `+1`, `01` and `inf`.
fn is_number(word: &str) -> bool {
    let digits = word.strip_prefix('-').unwrap_or(word).as_bytes();
    match digits {
        [b'0', b'0'..=b'9', ..] => false,
        [b'0'..=b'9', ..] => {
            let mut from_point = digits.iter().skip_while(|byte| **byte != b'.');
            from_point.next().is_none() || from_point.next().is_some_and(u8::is_ascii_digit)
        }
        _ => false,
    }
}

/// Decodes a `\u` escape, including a surrogate pair.
fn escaped(characters: &mut std::str::Chars<'_>) -> Option<char> {
    let first = four_digits(characters)?;
    if !(0xd800..0xdc00).contains(&first) {
        return char::from_u32(first);
    }
    if (characters.next()?, characters.next()?) != ('\\', 'u') {
        return None;
    }
    let second = four_digits(characters).filter(|unit| (0xdc00..0xe000).contains(unit))?;
    char::from_u32(0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00))
}

fn four_digits(characters: &mut std::str::Chars<'_>) -> Option<u32> {
    (0..4).try_fold(0, |number, _| {
        Some(number << 4 | characters.next()?.to_digit(16)?)
    })
}
