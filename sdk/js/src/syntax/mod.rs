//! Reads JavaScript and TypeScript: finds mistakes in the syntax, lists imports, and replaces types by blanks.
//!
//! The parser descends recursively and builds no tree, so it knows nothing of the precedence of operators or of
//! scopes. What it lets pass, the engine refuses at the deploy. Where the grammar is ambiguous it tries one reading
//! and goes back.

mod classes;
mod expressions;
mod functions;
mod modules;
mod statements;
#[cfg(test)]
mod tests;
mod tokens;
mod types;

use std::collections::HashSet;
use std::ops::Range;

use tokens::{Kind, Token};

/// How deeply expressions, statements and types may be nested.
const DEPTH_MAX: usize = 400;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    JavaScript,
    TypeScript,
}

#[derive(Debug)]
pub(crate) struct Import {
    pub(crate) specifier: String,
    /// The offset of the specifier in the text.
    pub(crate) at: usize,
    /// Whether it is `import("…")`.
    pub(crate) is_dynamic: bool,
}

#[derive(Debug)]
pub(crate) struct Mistake {
    pub(crate) at: usize,
    pub(crate) message: String,
}

type Parsed<T = ()> = Result<T, Mistake>;

/// Returns the text as JavaScript, with everything in its line and column, and what it imports.
pub(crate) fn read(text: &str, dialect: Dialect) -> Parsed<(String, Vec<Import>)> {
    let start = match text.starts_with("#!") {
        true => text.find('\n').unwrap_or(text.len()),
        false => 0,
    };
    let mut parser = Parser {
        text,
        has_types: dialect == Dialect::TypeScript,
        is_ambient: false,
        token: tokens::next(text, start),
        previous_end: start,
        depth: 0,
        blanks: Vec::new(),
        imports: Vec::new(),
        failed: HashSet::new(),
    };
    while parser.token.kind != Kind::End {
        parser.statement()?;
    }
    let mut bytes = text.as_bytes().to_vec();
    for Blank { range, first } in parser.blanks {
        let blanked = &mut bytes[range];
        for byte in blanked.iter_mut().filter(|byte| **byte != b'\n') {
            *byte = b' ';
        }
        if let Some(byte) = blanked.first_mut() {
            *byte = first;
        }
    }
    // Whole characters were replaced, so nothing is lost.
    Ok((String::from_utf8_lossy(&bytes).into_owned(), parser.imports))
}

/// A part of the text that becomes spaces. A later one may cover earlier ones.
struct Blank {
    range: Range<usize>,
    /// What takes the place of its first byte.
    first: u8,
}

/// A reading that is tried.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Attempt {
    Arrow,
    TypeArguments,
    Constraint,
}

struct Parser<'a> {
    text: &'a str,
    has_types: bool,
    /// Whether this is within `declare`, where nothing becomes code.
    is_ambient: bool,
    token: Token,
    previous_end: usize,
    depth: usize,
    blanks: Vec<Blank>,
    imports: Vec<Import>,
    /// Attempts that failed, with their offsets. Nested ones would take exponential time if they were repeated.
    failed: HashSet<(Attempt, usize)>,
}

impl<'a> Parser<'a> {
    fn text_of(&self, token: Token) -> &'a str {
        &self.text[token.start..token.end]
    }

    /// The text of the current token. That of a literal has its quotes, so it is never taken for a keyword.
    fn word(&self) -> &'a str {
        self.text_of(self.token)
    }

    fn after(&self, token: Token) -> Token {
        tokens::next(self.text, token.end)
    }

    fn peek(&self) -> Token {
        self.after(self.token)
    }

    fn next_is(&self, word: &str) -> bool {
        self.text_of(self.peek()) == word
    }

    fn name_follows_in_line(&self) -> bool {
        let next = self.peek();
        next.kind == Kind::Name && !next.begins_line
    }

    fn advance(&mut self) {
        self.go_on_from(self.token.end);
    }

    fn go_on_from(&mut self, offset: usize) {
        self.previous_end = offset;
        self.token = tokens::next(self.text, offset);
    }

    fn is(&self, word: &str) -> bool {
        self.word() == word
    }

    fn eat(&mut self, word: &str) -> bool {
        let is = self.is(word);
        if is {
            self.advance();
        }
        is
    }

    fn expect(&mut self, word: &str) -> Parsed {
        match self.eat(word) {
            true => Ok(()),
            false => self.expected(&format!("`{word}`")),
        }
    }

    fn expect_kind(&mut self, kind: Kind, what: &str) -> Parsed {
        if self.token.kind != kind {
            return self.expected(what);
        }
        self.advance();
        Ok(())
    }

    /// Any name, also a keyword.
    fn name(&mut self) -> Parsed {
        self.expect_kind(Kind::Name, "a name")
    }

    fn expected<T>(&self, what: &str) -> Parsed<T> {
        let found: String = self.word().chars().take(30).collect();
        self.refuse(&match self.token.kind {
            Kind::Unended => "this text or comment has no end".to_owned(),
            Kind::End => format!("expected {what}, found the end of the file"),
            _ => format!(
                "expected {what}, found `{}`",
                found.replace(char::is_control, "?")
            ),
        })
    }

    fn refuse<T>(&self, message: &str) -> Parsed<T> {
        Err(Mistake {
            at: self.token.start,
            message: message.to_owned(),
        })
    }

    /// Refuses what TypeScript would have to make code of.
    fn more_than_types<T>(&self, what: &str, instead: &str) -> Parsed<T> {
        self.refuse(&format!(
            "{what} is more than a type, and cannot be left out: {instead}, or use a bundler"
        ))
    }

    /// Items with commas between them, and the word that ends them.
    fn list(&mut self, end: &str, mut item: impl FnMut(&mut Self) -> Parsed) -> Parsed {
        while !self.eat(end) {
            item(self)?;
            if !self.is(end) && !self.eat(",") {
                return self.expected(&format!("`,` or `{end}`"));
            }
        }
        Ok(())
    }

    /// The end of a statement, which a new line may stand for.
    fn semicolon(&mut self) -> Parsed {
        if self.eat(";") {
            return Ok(());
        }
        if !self.token.begins_line && !self.is("}") && self.token.kind != Kind::End {
            return self.expected("`;`");
        }
        // Without its type, the statement could go on in the next line.
        if let Some(blank) = self.blanks.last_mut()
            && blank.range.end == self.previous_end
        {
            blank.first = b';';
        }
        Ok(())
    }

    /// Blanks all from an offset to the last token that was taken.
    fn blank_from(&mut self, start: usize, first: u8) {
        let range = start..self.previous_end;
        self.blanks.push(Blank { range, first });
        while self.imports.last().is_some_and(|import| import.at >= start) {
            self.imports.pop();
        }
    }

    /// Reads something that only TypeScript has, and blanks it.
    fn blanked(&mut self, read: impl FnOnce(&mut Self) -> Parsed) -> Parsed {
        let start = self.token.start;
        read(self)?;
        self.blank_from(start, b' ');
        Ok(())
    }

    /// Blanks the current token, if this is TypeScript and the token is this word.
    fn blank_word(&mut self, word: &str) {
        let start = self.token.start;
        if self.has_types && self.eat(word) {
            self.blank_from(start, b' ');
        }
    }

    /// Tries a reading, and goes back if it fails.
    fn attempt(&mut self, what: Attempt, read: impl FnOnce(&mut Self) -> Parsed) -> bool {
        let (token, previous_end) = (self.token, self.previous_end);
        let (blanks, imports) = (self.blanks.len(), self.imports.len());
        if self.failed.contains(&(what, token.start)) {
            return false;
        }
        if read(self).is_ok() {
            return true;
        }
        self.failed.insert((what, token.start));
        (self.token, self.previous_end) = (token, previous_end);
        self.blanks.truncate(blanks);
        self.imports.truncate(imports);
        false
    }

    /// Every cycle of calls goes through this, so that no text can use up the stack.
    fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        if self.depth == DEPTH_MAX {
            return self.refuse("this is nested too deeply");
        }
        self.depth += 1;
        let read = read(self);
        self.depth -= 1;
        read
    }

    /// A template, of which `part` reads what stands between `${` and `}`.
    fn template(&mut self, part: fn(&mut Self) -> Parsed) -> Parsed {
        loop {
            let Some((end, goes_on)) = tokens::template_text(self.text, self.token.end) else {
                return self.refuse("this template has no end");
            };
            self.go_on_from(end);
            if !goes_on {
                return Ok(());
            }
            self.nested(part)?;
            if !self.is("}") {
                return self.expected("`}`");
            }
        }
    }
}
