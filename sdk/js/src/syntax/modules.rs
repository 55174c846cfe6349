//! `import` and `export`.

use super::tokens::Kind;
use super::{Import, Parsed, Parser};

impl Parser<'_> {
    /// Returns whether the statement exists in JavaScript.
    pub(super) fn import(&mut self) -> Parsed<bool> {
        self.advance();
        if self.token.kind == Kind::String {
            return self.specifier().map(|()| true);
        }
        // `import type from "…"` and `import type, {…}` import a value of that name.
        let is_value_named_type = self.next_is(",") || self.after(self.peek()).kind == Kind::String;
        let is_type = self.has_types && !is_value_named_type && self.eat("type");
        if self.token.kind == Kind::Name {
            self.advance();
            if self.is("=") && self.has_types {
                if !is_type {
                    return self.more_than_types("`import … =`", "write `import … from`");
                }
                self.advance();
                self.expression()?;
                return self.semicolon().map(|()| false);
            }
            if self.eat(",") {
                self.names()?;
            }
        } else {
            self.names()?;
        }
        self.expect("from")?;
        self.specifier().map(|()| !is_type)
    }

    /// Returns whether the statement exists in JavaScript.
    pub(super) fn export(&mut self) -> Parsed<bool> {
        self.advance();
        if self.has_types && self.is("=") {
            return self.more_than_types("`export =`", "write `export default`");
        }
        if self.has_types && self.is("import") {
            return self.import();
        }
        if self.eat("default") {
            if let Some(exists) = self.declaration()? {
                return Ok(exists);
            }
            self.value()?;
            return self.semicolon().map(|()| true);
        }
        let is_type =
            self.has_types && (self.next_is("{") || self.next_is("*")) && self.eat("type");
        if !matches!(self.word(), "{" | "*") {
            return match self.declaration()? {
                Some(exists) => Ok(exists),
                None => self.expected("a declaration"),
            };
        }
        self.names()?;
        match self.eat("from") {
            true => self.specifier()?,
            false => self.semicolon()?,
        }
        Ok(!is_type)
    }

    /// `*`, `* as name`, or names in braces.
    fn names(&mut self) -> Parsed {
        if self.eat("*") {
            return match self.eat("as") {
                true => self.key(),
                false => Ok(()),
            };
        }
        self.expect("{")?;
        while !self.eat("}") {
            let (start, begins_with_type) = (self.token.start, self.is("type"));
            let mut words = 0;
            while words < 4 && matches!(self.token.kind, Kind::Name | Kind::String) {
                self.advance();
                words += 1;
            }
            if words == 0 || (!self.is("}") && !self.eat(",")) {
                return self.expected("a name, `,` or `}`");
            }
            // `a` and `a as b` have an odd number of words, whatever `a` is called.
            if self.has_types && begins_with_type && words % 2 == 0 {
                self.blank_from(start, b' ');
            }
        }
        Ok(())
    }

    /// What is imported, its attributes, and the end of the statement.
    fn specifier(&mut self) -> Parsed {
        self.note_import(false);
        self.expect_kind(Kind::String, "the name of a file in quotes")?;
        if self.eat("with") {
            self.braces()?;
        }
        self.semicolon()
    }

    /// `import.meta` or `import(…)`, up to the point or the parenthesis.
    pub(super) fn import_in_expression(&mut self) -> Parsed {
        self.advance();
        let (opening, end) = (self.token, self.previous_end);
        if self.eat("(") && (self.next_is(")") || self.next_is(",")) {
            self.note_import(true);
        }
        (self.token, self.previous_end) = (opening, end);
        match self.word() {
            "(" | "." => Ok(()),
            _ => self.expected("`(`"),
        }
    }

    fn note_import(&mut self, is_dynamic: bool) {
        if self.token.kind == Kind::String {
            let quoted = self.word();
            self.imports.push(Import {
                specifier: quoted[1..quoted.len() - 1].to_owned(),
                at: self.token.start,
                is_dynamic,
            });
        }
    }
}
