//! Expressions.

use super::tokens::{self, Kind};
use super::{Attempt, Parsed, Parser};

/// Where an expression stands, as far as that changes how it is read.
#[derive(Clone, Copy, Default)]
pub(super) struct Place {
    /// In the head of `for`, where `in` ends it.
    pub(super) before_in: bool,
    /// Between `?` and `:`, where a colon may not be that of a return type.
    pub(super) before_colon: bool,
}

pub(super) fn is_reserved(word: &str) -> bool {
    matches!(
        word,
        "break"
            | "case"
            | "catch"
            | "class"
            | "const"
            | "continue"
            | "debugger"
            | "default"
            | "delete"
            | "do"
            | "else"
            | "enum"
            | "export"
            | "extends"
            | "finally"
            | "for"
            | "function"
            | "if"
            | "import"
            | "in"
            | "instanceof"
            | "new"
            | "return"
            | "switch"
            | "throw"
            | "try"
            | "typeof"
            | "var"
            | "void"
            | "while"
            | "with"
    )
}

fn is_binary(word: &str) -> bool {
    matches!(
        word,
        "+" | "-"
            | "*"
            | "/"
            | "%"
            | "**"
            | "&"
            | "|"
            | "^"
            | "&&"
            | "||"
            | "??"
            | "=="
            | "!="
            | "==="
            | "!=="
            | "<"
            | ">"
            | "<="
            | ">="
            | "<<"
            | ">>"
            | ">>>"
            | "in"
            | "instanceof"
    )
}

fn is_assignment(word: &str) -> bool {
    matches!(
        word,
        "=" | "+="
            | "-="
            | "*="
            | "/="
            | "%="
            | "**="
            | "&="
            | "|="
            | "^="
            | "&&="
            | "||="
            | "??="
            | "<<="
            | ">>="
            | ">>>="
    )
}

impl Parser<'_> {
    /// Expressions with commas between them.
    pub(super) fn expression(&mut self) -> Parsed {
        self.expression_in(Place::default())
    }

    pub(super) fn expression_in(&mut self, place: Place) -> Parsed {
        self.value_in(place)?;
        while self.eat(",") {
            self.value_in(place)?;
        }
        Ok(())
    }

    /// An expression without a comma.
    pub(super) fn value(&mut self) -> Parsed {
        self.value_in(Place::default())
    }

    pub(super) fn value_in(&mut self, place: Place) -> Parsed {
        self.nested(|parser| parser.assignments(place))
    }

    /// A chain of assignments and conditions. It is a loop, because bundlers make very long ones.
    fn assignments(&mut self, place: Place) -> Parsed {
        loop {
            if self.eat("yield") {
                if self.token.begins_line || !(self.eat("*") || self.begins_expression()) {
                    return Ok(());
                }
                continue;
            }
            if self.arrow_function(place)? {
                return Ok(());
            }
            self.operations(place)?;
            if self.eat("?") {
                self.value_in(Place {
                    before_in: false,
                    before_colon: true,
                })?;
                self.expect(":")?;
            } else if is_assignment(self.word()) {
                self.advance();
            } else {
                return Ok(());
            }
        }
    }

    fn begins_expression(&self) -> bool {
        match self.token.kind {
            Kind::Punctuation => matches!(
                self.word(),
                "(" | "[" | "{" | "`" | "+" | "-" | "~" | "!" | "++" | "--" | "/" | "/=" | "<"
            ),
            Kind::End => false,
            _ => !matches!(self.word(), "in" | "instanceof"),
        }
    }

    /// Operands with binary operators between them.
    fn operations(&mut self, place: Place) -> Parsed {
        loop {
            self.operand()?;
            while self.has_types
                && !self.token.begins_line
                && matches!(self.word(), "as" | "satisfies")
            {
                self.blanked(|parser| {
                    parser.advance();
                    parser.type_()
                })?;
            }
            if matches!(self.word(), "<" | ">") {
                self.token.end = tokens::angled_operator(self.text, self.token.start);
            }
            if !is_binary(self.word()) || (place.before_in && self.is("in")) {
                return Ok(());
            }
            self.advance();
        }
    }

    pub(super) fn operand(&mut self) -> Parsed {
        loop {
            match self.word() {
                "+" | "-" | "~" | "!" | "++" | "--" | "typeof" | "void" | "delete" | "await" => {}
                "new" if !self.next_is(".") => {}
                _ => break,
            }
            self.advance();
        }
        self.primary()?;
        self.suffixes()
    }

    fn suffixes(&mut self) -> Parsed {
        loop {
            match self.word() {
                "." => {
                    self.advance();
                    self.name()?;
                }
                "?." => {
                    self.advance();
                    if !matches!(self.word(), "(" | "[" | "<") {
                        self.name()?;
                    }
                }
                "[" => {
                    self.advance();
                    self.expression()?;
                    self.expect("]")?;
                }
                "(" => {
                    self.advance();
                    self.list(")", Self::element)?;
                }
                "`" => self.template(Self::expression)?,
                "++" | "--" if !self.token.begins_line => {
                    self.advance();
                    return Ok(());
                }
                "!" if self.has_types && !self.token.begins_line => self.blank_word("!"),
                "<" if self.has_types
                    && self.attempt(Attempt::TypeArguments, Self::instantiation) => {}
                _ => return Ok(()),
            }
        }
    }

    /// Type arguments behind a value. What follows them decides that they are no comparison, as in TypeScript.
    fn instantiation(&mut self) -> Parsed {
        self.blanked(Self::type_arguments)?;
        let joined = self.token.start == self.previous_end && self.word().starts_with('=');
        let may_follow = match self.word() {
            "(" | "`" => true,
            "+" | "-" | "<" | ">" => false,
            "as" | "satisfies" => true,
            word => self.token.begins_line || is_binary(word) || !self.begins_expression(),
        };
        match may_follow && !joined {
            true => Ok(()),
            false => self.expected("`(`"),
        }
    }

    fn element(&mut self) -> Parsed {
        self.eat("...");
        self.value()
    }

    fn primary(&mut self) -> Parsed {
        match self.word() {
            "(" => {
                self.advance();
                self.expression()?;
                self.expect(")")
            }
            "[" => {
                self.advance();
                self.list("]", |parser| match parser.is(",") {
                    true => Ok(()),
                    false => parser.element(),
                })
            }
            "{" => {
                self.advance();
                self.list("}", Self::property)
            }
            "`" => self.template(Self::expression),
            "/" | "/=" => match tokens::regular_expression(self.text, self.token.start) {
                Some(end) => {
                    self.go_on_from(end);
                    Ok(())
                }
                None => self.refuse("this regular expression has no end"),
            },
            "class" => self.class(),
            _ if self.begins_function() => match self.function()? {
                true => Ok(()),
                false => self.expected("`{`"),
            },
            "import" => self.import_in_expression(),
            "new" => self.name(),
            "<" if self.has_types => {
                self.more_than_types("`<Type>value`, like JSX,", "write `value as Type`")
            }
            "<" => self.refuse("expected an expression, found `<`; JSX needs a bundler"),
            "@" => self.decorator(),
            word => match self.token.kind {
                Kind::Name if !is_reserved(word) => self.name(),
                Kind::Number | Kind::String => {
                    self.advance();
                    Ok(())
                }
                _ => self.expected("an expression"),
            },
        }
    }

    /// A member of an object literal.
    fn property(&mut self) -> Parsed {
        if self.is("...") {
            return self.element();
        }
        if matches!(self.word(), "async" | "get" | "set") && self.key_follows() {
            self.advance();
        }
        self.eat("*");
        let is_name = self.token.kind == Kind::Name;
        self.key()?;
        if matches!(self.word(), "(" | "<") {
            self.signature()?;
            return self.block();
        }
        // A name with `=` is valid where the object turns out to be a pattern.
        match self.eat(":") || (is_name && self.eat("=")) {
            true => self.value(),
            false if is_name => Ok(()),
            false => self.expected("`:`"),
        }
    }

    /// Whether the next token begins the name of a member, so that the current one is a modifier.
    pub(super) fn key_follows(&self) -> bool {
        let next = self.peek();
        matches!(next.kind, Kind::Name | Kind::Number | Kind::String)
            || matches!(self.text_of(next), "[" | "*")
    }

    /// The name of a member.
    pub(super) fn key(&mut self) -> Parsed {
        if self.eat("[") {
            self.value()?;
            return self.expect("]");
        }
        match self.token.kind {
            Kind::Number | Kind::String => self.primary(),
            _ => self.name(),
        }
    }
}
