//! Functions, their parameters, and patterns.

use super::expressions::{Place, is_reserved};
use super::tokens::Kind;
use super::{Attempt, Blank, Parsed, Parser};

impl Parser<'_> {
    pub(super) fn begins_function(&self) -> bool {
        self.is("function")
            || (self.is("async") && self.name_follows_in_line() && self.next_is("function"))
    }

    /// Returns whether the function has a body. One without is a type.
    pub(super) fn function(&mut self) -> Parsed<bool> {
        self.eat("async");
        self.expect("function")?;
        self.eat("*");
        if self.token.kind == Kind::Name {
            self.advance();
        }
        self.signature()?;
        self.body_if_any()
    }

    pub(super) fn body_if_any(&mut self) -> Parsed<bool> {
        match self.has_types && !self.is("{") {
            true => self.semicolon().map(|()| false),
            false => self.block().map(|()| true),
        }
    }

    /// Type parameters, parameters and the return type.
    pub(super) fn signature(&mut self) -> Parsed {
        self.blank_type_parameters()?;
        self.parameters()?;
        self.blank_annotation()
    }

    pub(super) fn parameters(&mut self) -> Parsed {
        self.expect("(")?;
        if self.has_types && self.is("this") {
            self.blanked(|parser| {
                parser.advance();
                parser.blank_annotation()?;
                parser.eat(",");
                Ok(())
            })?;
        }
        self.list(")", Self::parameter)
    }

    fn parameter(&mut self) -> Parsed {
        let modifiers = ["public", "private", "protected", "readonly", "override"];
        if self.has_types && modifiers.contains(&self.word()) && self.key_follows() {
            return self.more_than_types("a parameter property", "declare a field and assign it");
        }
        self.eat("...");
        self.pattern()?;
        self.blank_word("?");
        self.blank_annotation()?;
        self.default_value()
    }

    fn default_value(&mut self) -> Parsed {
        match self.eat("=") {
            true => self.value(),
            false => Ok(()),
        }
    }

    /// A name that is declared, or an array or object of such.
    pub(super) fn pattern(&mut self) -> Parsed {
        match self.word() {
            "[" => {
                self.advance();
                self.nested(|parser| parser.list("]", Self::element_of_pattern))
            }
            "{" => {
                self.advance();
                self.nested(|parser| parser.list("}", Self::property_of_pattern))
            }
            "@" => self.decorator(),
            word if is_reserved(word) => self.expected("a name"),
            _ => self.name(),
        }
    }

    fn element_of_pattern(&mut self) -> Parsed {
        if self.is(",") {
            return Ok(());
        }
        self.eat("...");
        self.pattern()?;
        self.default_value()
    }

    fn property_of_pattern(&mut self) -> Parsed {
        self.eat("...");
        self.key()?;
        if self.eat(":") {
            self.pattern()?;
        }
        self.default_value()
    }

    /// Reads an arrow function, if one begins here.
    pub(super) fn arrow_function(&mut self, place: Place) -> Parsed<bool> {
        let may_be_one = match self.word() {
            "(" | "async" => true,
            "<" => self.has_types,
            _ => self.token.kind == Kind::Name && self.next_is("=>"),
        };
        let mut has_body = false;
        let head = |parser: &mut Self| {
            // In `a ? (b) : c => d` there is no return type, which only the missing second colon shows.
            if parser.arrow_head()? && place.before_colon {
                parser.arrow_body(place)?;
                has_body = true;
                if !parser.is(":") {
                    return parser.expected("`:`");
                }
            }
            Ok(())
        };
        if !may_be_one || !self.attempt(Attempt::Arrow, head) {
            return Ok(false);
        }
        if !has_body {
            self.arrow_body(place)?;
        }
        Ok(true)
    }

    /// All up to and with `=>`. Returns whether there is a return type.
    fn arrow_head(&mut self) -> Parsed<bool> {
        if self.is("async") && !self.next_is("=>") && !self.peek().begins_line {
            self.advance();
        }
        if self.token.kind == Kind::Name {
            self.pattern()?;
            return self.expect("=>").map(|()| false);
        }
        let start = self.token.start;
        self.blank_type_parameters()?;
        let opening = self.token.start;
        self.parameters()?;
        let closing = self.previous_end - 1;
        let has_return_type = self.has_types && self.is(":");
        self.blank_annotation()?;
        let end = self.previous_end;
        self.expect("=>")?;
        // No line may end behind `async` or `return`, or before `=>`. So the parentheses move outwards.
        if self.text[start..opening].contains('\n') {
            let range = start..opening + 1;
            self.blanks.push(Blank { range, first: b'(' });
        }
        if self.text[closing..end].contains('\n') {
            for (range, first) in [(closing..end, b' '), (end - 1..end, b')')] {
                self.blanks.push(Blank { range, first });
            }
        }
        Ok(has_return_type)
    }

    fn arrow_body(&mut self, place: Place) -> Parsed {
        match self.is("{") {
            true => self.block(),
            false => self.value_in(place),
        }
    }
}
