//! Classes.

use super::tokens::Kind;
use super::{Parsed, Parser};

impl Parser<'_> {
    pub(super) fn class(&mut self) -> Parsed {
        self.expect("class")?;
        if self.token.kind == Kind::Name && !matches!(self.word(), "extends" | "implements") {
            self.advance();
        }
        self.blank_type_parameters()?;
        if self.eat("extends") {
            self.nested(Self::operand)?;
            if self.has_types && self.is("<") {
                self.blanked(Self::type_arguments)?;
            }
        }
        if self.has_types && self.is("implements") {
            self.blanked(Self::supertypes)?;
        }
        self.expect("{")?;
        while !self.eat("}") {
            let start = self.token.start;
            if !self.eat(";") && !self.member()? {
                self.blank_from(start, b';');
            }
        }
        Ok(())
    }

    pub(super) fn decorator<T>(&self) -> Parsed<T> {
        self.refuse(
            "a decorator is not JavaScript yet: call the function instead, or use a bundler",
        )
    }

    /// Returns whether the member exists in JavaScript.
    fn member(&mut self) -> Parsed<bool> {
        if self.is("@") {
            return self.decorator();
        }
        if self.is("static") && self.next_is("{") {
            self.advance();
            return self.block().map(|()| true);
        }
        let exists = self.modifiers();
        if self.has_types && self.begins_index_signature() {
            self.skip_brackets()?;
            self.blank_annotation()?;
            if !self.eat(",") {
                self.semicolon()?;
            }
            return Ok(false);
        }
        self.eat("*");
        self.key()?;
        self.blank_word("?");
        self.blank_word("!");
        if matches!(self.word(), "(" | "<") {
            self.signature()?;
            return self.body_if_any();
        }
        self.blank_annotation()?;
        if self.eat("=") {
            self.value()?;
        }
        self.semicolon()?;
        Ok(exists)
    }

    /// Returns false when they make a type of the member.
    fn modifiers(&mut self) -> bool {
        let (first, mut exists) = (self.token.start, true);
        while self.token.kind == Kind::Name && self.key_follows() {
            let (word, start) = (self.word(), self.token.start);
            match word {
                "static" | "get" | "set" => self.advance(),
                _ if self.peek().begins_line => break,
                "async" | "accessor" => self.advance(),
                "public" | "private" | "protected" | "readonly" | "override" | "abstract"
                | "declare"
                    if self.has_types =>
                {
                    exists &= !matches!(word, "abstract" | "declare");
                    self.advance();
                    // A field before it may have no semicolon, and would go on with `[key]` or `*method`.
                    self.blank_from(start, if start == first { b';' } else { b' ' });
                }
                _ => break,
            }
        }
        exists
    }

    fn begins_index_signature(&self) -> bool {
        let name = self.peek();
        self.is("[") && name.kind == Kind::Name && self.text_of(self.after(name)) == ":"
    }
}
