//! Finds the calls of esbuild's `__name` helper that give a function the name it would have anyway.
//!
//! With `keepNames`, such a call runs each time a closure is created. Hono makes a dozen of them for each request.

use oxc_ast::AstKind;
use oxc_ast::ast::{Argument, Expression, Statement};
use oxc_span::{GetSpan, Span};

/// In a bundle with this line, esbuild has renamed every other `__name`.
pub(super) const HELPER: &str = "\nvar __name = (target, value) => __defProp(target, \"name\", { value, configurable: true });\n";

/// The spans to blank, so that each redundant `__name(f, "name")` directly below the node becomes `(f)`.
pub(super) fn redundant(node: AstKind<'_>, text: &str) -> Vec<Span> {
    let (name, value) = match node {
        AstKind::VariableDeclarator(it) => (it.id.span(), it.init.as_ref()),
        AstKind::PropertyDefinition(it) if !it.computed => (it.key.span(), it.value.as_ref()),
        AstKind::ObjectProperty(it) if !it.computed => (it.key.span(), Some(&it.value)),
        AstKind::FunctionBody(it) => {
            let pairs = it.statements.windows(2);
            return pairs
                .filter_map(|pair| after_declaration(pair, text))
                .flatten()
                .collect();
        }
        _ => return Vec::new(),
    };
    match value.and_then(|value| naming_call(value, name.source_text(text))) {
        Some((Argument::ArrowFunctionExpression(_), spans)) => spans.to_vec(),
        _ => Vec::new(),
    }
}

/// Matches `function f() {} __name(f, "f");`.
fn after_declaration(pair: &[Statement<'_>], text: &str) -> Option<[Span; 2]> {
    let [
        Statement::FunctionDeclaration(function),
        Statement::ExpressionStatement(next),
    ] = pair
    else {
        return None;
    };
    let name = function.id.as_ref()?.span.source_text(text);
    let (target, spans) = naming_call(&next.expression, name)?;
    (target.span().source_text(text) == name).then_some(spans)
}

/// Matches `__name(target, "name")`. Returns the target, and the spans of the callee and the second argument.
fn naming_call<'e, 'a>(
    value: &'e Expression<'a>,
    name: &str,
) -> Option<(&'e Argument<'a>, [Span; 2])> {
    let Expression::CallExpression(call) = value else {
        return None;
    };
    let [target, Argument::StringLiteral(given)] = call.arguments.as_slice() else {
        return None;
    };
    let spans = [
        call.callee.span(),
        Span::new(target.span().end, call.span.end - 1),
    ];
    // `__proto__: () => {}` does not name the function.
    let is_match =
        call.callee.is_specific_id("__name") && given.value.as_str() == name && name != "__proto__";
    is_match.then_some((target, spans))
}
