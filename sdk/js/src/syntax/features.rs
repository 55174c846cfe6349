//! Finds the optional parts of the engine and the runtime that a script uses. It does not resolve scopes, because a wrong
//! "yes" only adds a global or makes the module larger.

use std::collections::BTreeSet;

use oxc_ast::AstKind;
use oxc_ast::ast::{
    BindingPattern, Expression, FormalParameters, ImportDeclarationSpecifier as Specifier,
    ObjectPattern, Program,
};
use oxc_ast_visit::Visit;

/// The handlers whose third parameter is `ctx`.
const HANDLERS: [&str; 4] = ["fetch", "message", "queue", "scheduled"];
const REGEXP_STATICS: [&str; 4] = ["$", "lastMatch", "leftContext", "rightContext"];
/// These count in strings, which may be evaluated or name a property. They also count in comments, with which scripts for
/// releases before 0.3.6 asked for a feature.
const IN_TEXT: [(&str, Use); 14] = [
    ("HTMLRewriter", Use::HtmlRewriter),
    ("WorkerEntrypoint", Use::Extension),
    ("new WebSocketPair", Use::Extension),
    ("ctx.exports", Use::Extension),
    ("Ctx.exports", Use::Extension),
    ("durableObjects", Use::DurableObjects),
    ("process.env", Use::ProcessEnv),
    ("node:", Use::NodeModule),
    ("caches", Use::Caches),
    ("addEventListener", Use::Listener),
    ("RegExp.$", Use::RegExpStatics),
    ("RegExp.lastMatch", Use::RegExpStatics),
    ("RegExp.leftContext", Use::RegExpStatics),
    ("RegExp.rightContext", Use::RegExpStatics),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Use {
    Extension,
    Sdk,
    DurableObjects,
    Fetch,
    UpgradeHeader,
    WebSocketProtocol,
    ProcessEnv,
    NodeModule,
    Caches,
    HtmlRewriter,
    RegExpStatics,
    Listener,
    Buffer,
    ComputedImport,
    /// A reference to a global that may be missing.
    Reads(Global),
    /// The script tests for that global, or declares its own variable of that name.
    DoesWithout(Global),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Global {
    Process,
    Require,
    WebSocketPair,
}

impl Global {
    fn named(name: &str) -> Option<Self> {
        match name {
            "require" => Some(Self::Require),
            "process" => Some(Self::Process),
            "WebSocketPair" => Some(Self::WebSocketPair),
            _ => None,
        }
    }
}

/// What the files of a script use. One file may import a name and export it to another, so they count together.
#[derive(Debug, Default)]
pub struct Features(BTreeSet<Use>);

impl Features {
    pub(super) fn read(&mut self, program: &Program<'_>) {
        let mut finder = Finder {
            uses: &mut self.0,
            contexts: Vec::new(),
        };
        finder.visit_program(program);
        for comment in &program.comments {
            finder.text(comment.span.source_text(program.source_text));
        }
    }

    fn has(&self, all: &[Use]) -> bool {
        all.iter().all(|it| self.0.contains(it))
    }

    fn needs(&self, global: Global) -> bool {
        self.has(&[Use::Reads(global)]) && !self.has(&[Use::DoesWithout(global)])
    }

    pub(crate) fn uses_extended_engine(&self) -> bool {
        self.has(&[Use::Extension])
            || self.needs(Global::WebSocketPair)
            || self.has(&[Use::Sdk, Use::DurableObjects])
            || self.has(&[Use::Fetch, Use::UpgradeHeader, Use::WebSocketProtocol])
    }

    pub(crate) fn uses_process(&self) -> bool {
        self.has(&[Use::ProcessEnv]) || self.needs(Global::Process)
    }

    pub(crate) fn uses_node_modules(&self) -> bool {
        self.has(&[Use::NodeModule])
    }

    pub(crate) fn adds_listeners(&self) -> bool {
        self.has(&[Use::Listener])
    }

    pub(crate) fn uses_html_rewriter(&self) -> bool {
        self.has(&[Use::HtmlRewriter])
    }

    pub fn uses_buffer(&self) -> bool {
        self.has(&[Use::Buffer])
    }

    pub fn needs_require(&self) -> bool {
        self.needs(Global::Require)
    }

    pub fn has_computed_import(&self) -> bool {
        self.has(&[Use::ComputedImport])
    }

    pub fn uses_caches(&self) -> bool {
        self.has(&[Use::Caches])
    }

    pub fn uses_regexp_statics(&self) -> bool {
        self.has(&[Use::RegExpStatics])
    }
}

struct Finder<'a, 'f> {
    uses: &'f mut BTreeSet<Use>,
    /// The names of `ctx` in the enclosing handlers.
    contexts: Vec<&'a str>,
}

/// The last name of `name`, `object.name` or `object["name"]`; empty for any other expression.
fn last_name<'a>(expression: &Expression<'a>) -> &'a str {
    match expression.without_parentheses() {
        Expression::Identifier(it) => it.name.as_str(),
        other => other
            .get_member_expr()
            .and_then(|it| it.static_property_name())
            .unwrap_or_default(),
    }
}

fn string<'a>(expression: &Expression<'a>) -> Option<&'a str> {
    match expression {
        Expression::StringLiteral(it) => Some(it.value.as_str()),
        Expression::TemplateLiteral(it) => Some(it.single_quasi()?.as_str()),
        _ => None,
    }
}

fn parameters<'a>(function: &'a Expression<'a>) -> Option<&'a FormalParameters<'a>> {
    match function.without_parentheses() {
        Expression::FunctionExpression(it) => Some(&it.params),
        Expression::ArrowFunctionExpression(it) => Some(&it.params),
        // A wrapper, such as esbuild's `__name`.
        Expression::CallExpression(it) => parameters(it.arguments.first()?.as_expression()?),
        _ => None,
    }
}

/// The parameter `ctx`, if the node declares a handler.
fn context_parameter(node: AstKind<'_>) -> Option<&BindingPattern<'_>> {
    let (name, parameters) = match node {
        AstKind::ObjectProperty(it) => (it.key.static_name()?, parameters(&it.value)?),
        AstKind::MethodDefinition(it) => (it.key.static_name()?, &*it.value.params),
        AstKind::VariableDeclarator(it) => (
            it.id.get_binding_identifier()?.name.as_str().into(),
            parameters(it.init.as_ref()?)?,
        ),
        AstKind::Function(it) => (it.id.as_ref()?.name.as_str().into(), &*it.params),
        _ => return None,
    };
    let third = parameters.items.get(2)?;
    HANDLERS.contains(&&*name).then_some(&third.pattern)
}

impl Finder<'_, '_> {
    fn note(&mut self, found: Use, condition: bool) {
        if condition {
            self.uses.insert(found);
        }
    }

    fn text(&mut self, text: &str) {
        for (marker, found) in IN_TEXT {
            self.note(found, text.contains(marker));
        }
        self.note(
            Use::WebSocketProtocol,
            text.eq_ignore_ascii_case("websocket"),
        );
        self.note(Use::Sdk, text == "orama");
    }

    fn name(&mut self, name: &str) {
        let found = IN_TEXT.iter().find(|(marker, _)| *marker == name);
        self.uses.extend(found.map(|(_, found)| *found));
    }

    fn member(&mut self, object: &str, property: &str) {
        match (object, property) {
            ("process", "env") => self.note(Use::ProcessEnv, true),
            ("globalThis" | "self", "fetch") => self.note(Use::Fetch, true),
            ("globalThis" | "self" | "global", "Buffer") => self.note(Use::Buffer, true),
            ("RegExp", _) => {
                let is_static = REGEXP_STATICS.iter().any(|it| property.starts_with(it));
                self.note(Use::RegExpStatics, is_static);
            }
            // Every bundle has `module.exports`, under any name.
            (_, "exports") => {
                let is_context = matches!(object, "ctx" | "context")
                    || object.ends_with("Ctx")
                    || object.ends_with("Context")
                    || self.contexts.contains(&object);
                self.note(Use::Extension, is_context);
            }
            _ => {}
        }
    }

    fn destructuring(&mut self, object: &str, pattern: &ObjectPattern<'_>) {
        for name in pattern
            .properties
            .iter()
            .filter_map(|it| it.key.static_name())
        {
            self.member(object, &name);
        }
    }

    /// A name and a value that may be a header.
    fn header(&mut self, name: Option<&str>, value: Option<&Expression<'_>>) {
        let is_upgrade = name.is_some_and(|name| name.eq_ignore_ascii_case("upgrade"));
        let may_be_websocket = |value: &Expression<'_>| match string(value) {
            Some(text) => text.eq_ignore_ascii_case("websocket"),
            None => !last_name(value).is_empty(),
        };
        self.note(
            Use::UpgradeHeader,
            is_upgrade && value.is_some_and(may_be_websocket),
        );
    }
}

impl<'a> Visit<'a> for Finder<'a, '_> {
    fn enter_node(&mut self, node: AstKind<'a>) {
        match context_parameter(node) {
            Some(BindingPattern::BindingIdentifier(it)) => self.contexts.push(it.name.as_str()),
            Some(BindingPattern::ObjectPattern(it)) => self.destructuring("ctx", it),
            _ => {}
        }
        match node {
            AstKind::StringLiteral(it) => self.text(&it.value),
            AstKind::TemplateElement(it) => self.text(&it.value.raw),
            AstKind::IdentifierName(it) => self.name(&it.name),
            AstKind::IdentifierReference(it) => {
                self.name(&it.name);
                self.note(Use::Fetch, it.name == "fetch");
                self.note(Use::Buffer, it.name == "Buffer");
                self.note(Use::Reads(Global::Require), it.name == "require");
                self.note(
                    Use::Reads(Global::WebSocketPair),
                    it.name == "WebSocketPair",
                );
            }
            AstKind::BindingIdentifier(it) => {
                self.uses
                    .extend(Global::named(&it.name).map(Use::DoesWithout));
            }
            AstKind::UnaryExpression(it) if it.operator.is_typeof() => {
                self.uses
                    .extend(Global::named(last_name(&it.argument)).map(Use::DoesWithout));
            }
            AstKind::ImportExpression(it) => {
                self.note(Use::ComputedImport, !it.source.is_string_literal());
            }
            AstKind::NewExpression(it) => {
                self.note(Use::Extension, last_name(&it.callee) == "WebSocketPair");
            }
            AstKind::StaticMemberExpression(it) => {
                self.member(last_name(&it.object), &it.property.name);
            }
            AstKind::ComputedMemberExpression(it) => {
                self.member(
                    last_name(&it.object),
                    string(&it.expression).unwrap_or_default(),
                );
            }
            AstKind::VariableDeclarator(it) => {
                // Other references to `process` may be tests for Node.js.
                let is_alias = it
                    .init
                    .as_ref()
                    .is_some_and(|it| it.is_specific_id("process"));
                self.note(Use::Reads(Global::Process), is_alias);
                if let (BindingPattern::ObjectPattern(pattern), Some(value)) = (&it.id, &it.init) {
                    self.destructuring(last_name(value), pattern);
                }
            }
            AstKind::ImportDeclaration(it) if it.source.value == "cloudflare:workers" => {
                for specifier in it.specifiers.iter().flatten() {
                    match specifier {
                        Specifier::ImportSpecifier(it) => self.member("ctx", &it.imported.name()),
                        // The module has `exports` too.
                        other => self.contexts.push(other.local().name.as_str()),
                    }
                }
            }
            AstKind::ExportFromDeclaration(it) if it.source.value == "cloudflare:workers" => {
                for specifier in &it.specifiers {
                    self.member("ctx", &specifier.local.name());
                }
            }
            AstKind::ObjectProperty(it) => {
                self.header(it.key.static_name().as_deref(), Some(&it.value));
            }
            AstKind::AssignmentExpression(it) => {
                let target = it.left.as_member_expression();
                self.header(
                    target.and_then(|it| it.static_property_name()),
                    Some(&it.right),
                );
            }
            AstKind::ArrayExpression(it) if it.elements.len() == 2 => {
                let name = it.elements[0].as_expression().and_then(string);
                self.header(name, it.elements[1].as_expression());
            }
            AstKind::CallExpression(it) => {
                // A script that reads the header may relay the request.
                let uses_header =
                    matches!(last_name(&it.callee), "get" | "header" | "set" | "append");
                let name = it
                    .arguments
                    .first()
                    .and_then(|it| string(it.as_expression()?));
                let is_upgrade = name.is_some_and(|name| name.eq_ignore_ascii_case("upgrade"));
                self.note(Use::UpgradeHeader, uses_header && is_upgrade);
            }
            _ => {}
        }
    }

    fn leave_node(&mut self, node: AstKind<'a>) {
        if let Some(BindingPattern::BindingIdentifier(_)) = context_parameter(node) {
            self.contexts.pop();
        }
    }
}

#[cfg(test)]
#[path = "features_tests.rs"]
mod tests;
