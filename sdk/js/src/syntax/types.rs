//! The types of TypeScript. They are read only to find their end.

use super::tokens::Kind;
use super::{Attempt, Parsed, Parser};

impl Parser<'_> {
    /// Blanks `: Type`, if it is there.
    pub(super) fn blank_annotation(&mut self) -> Parsed {
        if !self.has_types || !self.is(":") {
            return Ok(());
        }
        self.blanked(|parser| {
            parser.advance();
            parser.type_()
        })
    }

    /// Blanks `<T extends U = V>`, if it is there.
    pub(super) fn blank_type_parameters(&mut self) -> Parsed {
        if !self.has_types || !self.is("<") {
            return Ok(());
        }
        self.blanked(|parser| {
            parser.advance();
            parser.list(">", Self::type_parameter)
        })
    }

    fn type_parameter(&mut self) -> Parsed {
        while matches!(self.word(), "const" | "in" | "out")
            && self.name_follows_in_line()
            && !self.next_is("extends")
        {
            self.advance();
        }
        self.name()?;
        for word in ["extends", "="] {
            if self.eat(word) {
                self.type_()?;
            }
        }
        Ok(())
    }

    pub(super) fn type_arguments(&mut self) -> Parsed {
        self.expect("<")?;
        self.list(">", Self::type_)
    }

    pub(super) fn type_alias(&mut self) -> Parsed {
        self.advance();
        self.name()?;
        self.blank_type_parameters()?;
        self.expect("=")?;
        self.type_()?;
        self.semicolon()
    }

    pub(super) fn interface(&mut self) -> Parsed {
        self.advance();
        self.name()?;
        self.blank_type_parameters()?;
        if self.is("extends") {
            self.supertypes()?;
        }
        self.braces()
    }

    /// `extends` or `implements`, and the types behind it.
    pub(super) fn supertypes(&mut self) -> Parsed {
        loop {
            self.advance();
            self.named_type()?;
            if !self.is(",") {
                return Ok(());
            }
        }
    }

    pub(super) fn type_(&mut self) -> Parsed {
        self.nested(|parser| parser.any_type(true))
    }

    /// A type may be no condition where it stands behind `extends`.
    fn any_type(&mut self, mut may_be_condition: bool) -> Parsed {
        loop {
            if self.begins_function_type() {
                self.eat("abstract");
                self.eat("new");
                self.blank_type_parameters()?;
                self.skip_brackets()?;
                self.expect("=>")?;
                may_be_condition = true;
                continue;
            }
            // What a function that checks its argument returns: `asserts value`, `value is Type`.
            if self.is("asserts") && self.name_follows_in_line() && !self.next_is("is") {
                self.advance();
            }
            self.union(may_be_condition)?;
            if self.token.begins_line {
                return Ok(());
            }
            if self.eat("is") {
                continue;
            }
            if !may_be_condition || !self.eat("extends") {
                return Ok(());
            }
            self.nested(|parser| parser.any_type(false))?;
            self.expect("?")?;
            self.type_()?;
            self.expect(":")?;
        }
    }

    /// Tells a function's parameters from a type in parentheses by their beginning, as TypeScript does.
    fn begins_function_type(&mut self) -> bool {
        match self.word() {
            "<" | "new" => return true,
            "abstract" => return self.next_is("new"),
            "(" => {}
            _ => return false,
        }
        let before = (self.token, self.previous_end);
        self.advance();
        let is_function = matches!(self.word(), ")" | "...") || {
            let first = match self.word() {
                "{" | "[" => self.skip_brackets(),
                _ => self.name(),
            };
            first.is_ok()
                && (matches!(self.word(), ":" | "," | "?" | "=")
                    || (self.is(")") && self.next_is("=>")))
        };
        (self.token, self.previous_end) = before;
        is_function
    }

    /// Types with `|` or `&` between them.
    fn union(&mut self, may_be_condition: bool) -> Parsed {
        let mut is_first = true;
        while self.eat("|") || self.eat("&") || is_first {
            is_first = false;
            if matches!(self.word(), "|" | "&") {
                continue;
            }
            while matches!(self.word(), "keyof" | "readonly" | "unique") {
                self.advance();
            }
            self.simple_type(may_be_condition)?;
            while !self.token.begins_line && self.eat("[") {
                if !self.is("]") {
                    self.type_()?;
                }
                self.expect("]")?;
            }
        }
        Ok(())
    }

    fn simple_type(&mut self, may_be_condition: bool) -> Parsed {
        match self.word() {
            "{" | "[" => self.skip_brackets(),
            "(" => {
                self.advance();
                self.type_()?;
                self.expect(")")
            }
            "`" => self.template(Self::type_),
            "-" => {
                self.advance();
                self.expect_kind(Kind::Number, "a number")
            }
            "infer" if self.name_follows_in_line() => {
                self.advance();
                self.advance();
                self.attempt(Attempt::Constraint, |parser| {
                    parser.expect("extends")?;
                    parser.nested(|parser| parser.any_type(false))?;
                    match may_be_condition && parser.is("?") {
                        true => parser.refuse("it is a condition"),
                        false => Ok(()),
                    }
                });
                Ok(())
            }
            // These take no arguments, so a `<` behind them compares.
            "any" | "unknown" | "number" | "bigint" | "string" | "boolean" | "const"
                if !self.next_is(".") =>
            {
                self.name()
            }
            _ if matches!(self.token.kind, Kind::Number | Kind::String) => self.key(),
            _ => self.named_type(),
        }
    }

    fn named_type(&mut self) -> Parsed {
        self.eat("typeof");
        if self.is("import") && self.next_is("(") {
            self.advance();
            self.skip_brackets()?;
        } else {
            self.expect_kind(Kind::Name, "a type")?;
        }
        while self.eat(".") {
            self.name()?;
        }
        match self.is("<") && !self.token.begins_line {
            true => self.type_arguments(),
            false => Ok(()),
        }
    }

    pub(super) fn braces(&mut self) -> Parsed {
        match self.is("{") {
            true => self.skip_brackets(),
            false => self.expected("`{`"),
        }
    }

    /// Skips an opening bracket and all up to the one that closes it. Types have no regular expressions, so their
    /// tokens need no grammar.
    pub(super) fn skip_brackets(&mut self) -> Parsed {
        let mut open = Vec::new();
        loop {
            match (self.word(), open.last()) {
                ("(", _) => open.push(")"),
                ("[", _) => open.push("]"),
                ("{", _) => open.push("}"),
                (_, None) => return self.expected("`(`"),
                ("`", _) => {
                    self.template(Self::type_)?;
                    continue;
                }
                (word, Some(closing)) if word == *closing => drop(open.pop()),
                (")" | "]" | "}" | "", Some(closing)) => {
                    return self.expected(&format!("`{closing}`"));
                }
                _ => {}
            }
            self.advance();
            if open.is_empty() {
                return Ok(());
            }
        }
    }
}
