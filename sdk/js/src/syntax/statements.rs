//! Statements and declarations.

use super::expressions::{Place, is_reserved};
use super::tokens::Kind;
use super::{Parsed, Parser};

impl Parser<'_> {
    /// Reads a statement, and blanks it if it is only a type. Returns whether it exists in JavaScript.
    pub(super) fn statement(&mut self) -> Parsed<bool> {
        let start = self.token.start;
        let exists = self.nested(Self::any_statement)?;
        if !exists {
            // The statements around it must not become one.
            self.blank_from(start, b';');
        }
        Ok(exists)
    }

    pub(super) fn block(&mut self) -> Parsed {
        self.expect("{")?;
        while !self.eat("}") {
            if self.token.kind == Kind::End {
                return self.expected("`}`");
            }
            self.statement()?;
        }
        Ok(())
    }

    fn any_statement(&mut self) -> Parsed<bool> {
        if let Some(exists) = self.declaration()? {
            return Ok(exists);
        }
        match self.word() {
            "import" if !self.next_is("(") && !self.next_is(".") => return self.import(),
            "export" => return self.export(),
            "{" => self.block()?,
            ";" => self.advance(),
            "if" => self.if_()?,
            "for" => self.for_()?,
            "try" => self.try_()?,
            "switch" => self.switch()?,
            "while" => {
                self.condition("while")?;
                self.statement()?;
            }
            "do" => {
                self.advance();
                self.statement()?;
                self.condition("while")?;
                self.eat(";");
            }
            "return" | "throw" | "break" | "continue" | "debugger" => {
                self.advance();
                let has_ended = self.token.begins_line || matches!(self.word(), ";" | "}" | "");
                if !has_ended {
                    self.expression()?;
                }
                self.semicolon()?;
            }
            word if self.token.kind == Kind::Name && !is_reserved(word) && self.next_is(":") => {
                self.advance();
                self.advance();
                self.statement()?;
            }
            _ => {
                self.expression()?;
                self.semicolon()?;
            }
        }
        Ok(true)
    }

    /// Reads a declaration, if one begins here. Returns whether it exists in JavaScript.
    pub(super) fn declaration(&mut self) -> Parsed<Option<bool>> {
        match self.word() {
            "enum" => self.enum_()?,
            "const" if self.next_is("enum") => self.enum_()?,
            "class" => return self.class().map(|()| Some(true)),
            _ if self.begins_function() => return self.function().map(Some),
            _ if self.begins_variables() => {
                self.variables(Place::default())?;
                return self.semicolon().map(|()| Some(true));
            }
            _ if !self.has_types => return Ok(None),
            "abstract" if self.name_follows_in_line() && self.next_is("class") => {
                let start = self.token.start;
                self.advance();
                self.blank_from(start, b' ');
                return self.class().map(|()| Some(true));
            }
            "type" if self.own_name_follows() => self.type_alias()?,
            "interface" if self.own_name_follows() => self.interface()?,
            "namespace" | "module" if self.own_name_follows() => self.namespace()?,
            "module" if self.is_ambient && self.peek().kind == Kind::String => self.namespace()?,
            "global" if self.is_ambient && self.next_is("{") => self.namespace()?,
            "declare" if self.own_name_follows() => self.declare()?,
            _ => return Ok(None),
        }
        Ok(Some(false))
    }

    /// Whether a word that may be a variable's name is a keyword here.
    fn own_name_follows(&self) -> bool {
        let next = self.text_of(self.peek());
        self.name_follows_in_line()
            && !matches!(next, "in" | "instanceof" | "of" | "as" | "satisfies")
    }

    fn begins_variables(&self) -> bool {
        match self.word() {
            "var" | "let" | "const" => true,
            "using" => self.own_name_follows(),
            "await" => {
                let name = self.after(self.peek());
                self.next_is("using") && name.kind == Kind::Name && !name.begins_line
            }
            _ => false,
        }
    }

    fn variables(&mut self, place: Place) -> Parsed {
        self.eat("await");
        loop {
            // The keyword, or a comma.
            self.advance();
            self.pattern()?;
            if !self.token.begins_line {
                self.blank_word("!");
            }
            self.blank_annotation()?;
            if self.eat("=") {
                self.value_in(place)?;
            }
            if !self.is(",") {
                return Ok(());
            }
        }
    }

    fn condition(&mut self, keyword: &str) -> Parsed {
        self.expect(keyword)?;
        self.expect("(")?;
        self.expression()?;
        self.expect(")")
    }

    fn if_(&mut self) -> Parsed {
        loop {
            self.condition("if")?;
            self.statement()?;
            if !self.eat("else") {
                return Ok(());
            }
            if !self.is("if") {
                return self.statement().map(drop);
            }
        }
    }

    fn for_(&mut self) -> Parsed {
        self.advance();
        self.eat("await");
        self.expect("(")?;
        let place = Place {
            before_in: true,
            before_colon: false,
        };
        if self.begins_variables() {
            self.variables(place)?;
        } else if !self.is(";") {
            self.expression_in(place)?;
        }
        if !self.eat("of") && !self.eat("in") {
            self.expect(";")?;
            if !self.is(";") {
                self.expression()?;
            }
            self.expect(";")?;
        }
        if !self.is(")") {
            self.expression()?;
        }
        self.expect(")")?;
        self.statement().map(drop)
    }

    fn try_(&mut self) -> Parsed {
        self.advance();
        self.block()?;
        if !matches!(self.word(), "catch" | "finally") {
            return self.expected("`catch` or `finally`");
        }
        if self.eat("catch") {
            if self.is("(") {
                self.parameters()?;
            }
            self.block()?;
        }
        match self.eat("finally") {
            true => self.block(),
            false => Ok(()),
        }
    }

    fn switch(&mut self) -> Parsed {
        self.condition("switch")?;
        self.expect("{")?;
        while !self.eat("}") {
            if self.eat("case") {
                self.expression_in(Place {
                    before_in: false,
                    before_colon: true,
                })?;
                self.expect(":")?;
            } else if self.eat("default") {
                self.expect(":")?;
            } else {
                self.statement()?;
            }
        }
        Ok(())
    }

    fn enum_(&mut self) -> Parsed {
        if !self.is_ambient {
            return self.more_than_types("`enum`", "write an object with `as const`");
        }
        self.eat("const");
        self.advance();
        self.name()?;
        self.braces()
    }

    fn declare(&mut self) -> Parsed {
        self.advance();
        let before = std::mem::replace(&mut self.is_ambient, true);
        let declared = self.nested(Self::declaration);
        self.is_ambient = before;
        match declared? {
            Some(_) => Ok(()),
            None => self.expected("a declaration"),
        }
    }

    fn namespace(&mut self) -> Parsed {
        let keyword = self.token;
        if !self.eat("global") {
            self.advance();
            self.key()?;
            while self.eat(".") {
                self.name()?;
            }
        }
        if self.is_ambient {
            return match self.is("{") {
                true => self.braces(),
                false => self.semicolon(),
            };
        }
        self.expect("{")?;
        while !self.eat("}") {
            if !self.eat(";") && self.statement()? {
                self.token = keyword;
                return self.more_than_types("a `namespace` with values", "make a file of it");
            }
        }
        Ok(())
    }
}
