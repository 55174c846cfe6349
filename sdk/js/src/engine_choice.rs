//! Decides from a script's text whether it needs the extended engine. A wrong "yes" only makes the module larger, so
//! comments and strings count too.

/// What the files of a script have shown so far.
#[derive(Debug, Default)]
pub(crate) struct EngineChoice {
    uses_extension: bool,
    /// One file may import the SDK and export it to another, so these two need not hold for the same file.
    imports_sdk: bool,
    names_durable_objects: bool,
}

impl EngineChoice {
    /// Reads a file of JavaScript, in time that is linear in its size.
    pub(crate) fn read(&mut self, source: &str, imports_sdk: bool) {
        self.imports_sdk |= imports_sdk;
        self.names_durable_objects |= before_each(source, "durableObjects").next().is_some();
        self.uses_extension = self.uses_extension
            || before_each(source, "WorkerEntrypoint").next().is_some()
            || before_each(source, "WebSocketPair").any(ends_with_new)
            || before_each(source, "exports").any(ends_with_ctx)
            || before_each(source, "cloudflare:workers").any(imports_exports);
    }

    pub(crate) fn is_extended(&self) -> bool {
        self.uses_extension || (self.imports_sdk && self.names_durable_objects)
    }
}

fn is_in_name(c: char) -> bool {
    c.is_alphanumeric() || c == '_' || c == '$'
}

/// For each use of a whole name, the text since the previous match. So no part of the source is examined twice.
fn before_each<'a>(source: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    let mut previous_end = 0;
    source.match_indices(name).filter_map(move |(start, _)| {
        let before = &source[previous_end..start];
        previous_end = start + name.len();
        let is_part =
            source[..start].ends_with(is_in_name) || source[previous_end..].starts_with(is_in_name);
        (!is_part).then_some(before)
    })
}

/// Splits a text that ends with `NAME.` or `NAME?.` into the part before the name, and the name.
fn split_qualifier(text: &str) -> Option<(&str, &str)> {
    let text = text.trim_end().strip_suffix('.')?;
    // `(globalThis as any).` keeps its parentheses when the type is removed.
    let text = text.trim_end_matches(|c: char| c.is_whitespace() || c == ')' || c == '?');
    Some(text.split_at(text.trim_end_matches(is_in_name).len()))
}

/// Whether the text ends with the keyword `new`, and any qualifiers.
fn ends_with_new(mut text: &str) -> bool {
    loop {
        text = text.trim_end_matches(|c: char| c.is_whitespace() || c == '(');
        let Some((before, _)) = split_qualifier(text) else {
            let before = text.strip_suffix("new");
            return before.is_some_and(|before| !before.ends_with(is_in_name));
        };
        text = before;
    }
}

/// Also accepts Hono's `executionCtx`. Any shorter rule would match the `module.exports` of every bundle.
fn ends_with_ctx(text: &str) -> bool {
    split_qualifier(text).is_some_and(|(_, name)| name == "ctx" || name.ends_with("Ctx"))
}

/// Whether the text ends with `{ …, exports, … } from "`.
fn imports_exports(text: &str) -> bool {
    let text = text.trim_end_matches(['"', '\'']).trim_end();
    let names = text
        .strip_suffix("from")
        .and_then(|it| it.trim_end().strip_suffix('}'));
    let names = names.and_then(|it| it.rsplit('{').next());
    names.is_some_and(|names| before_each(names, "exports").next().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_extended(source: &str, imports_sdk: bool) -> bool {
        let mut choice = EngineChoice::default();
        choice.read(source, imports_sdk);
        choice.is_extended()
    }

    #[test]
    fn uses_of_an_extension_choose_the_extended_engine() {
        for source in [
            "const pair = new WebSocketPair();",
            "typeof WebSocketPair == 'function' ? new\n  WebSocketPair : null",
            "x=new globalThis.WebSocketPair",
            "new (globalThis       ).WebSocketPair()",
            "new (self.a.WebSocketPair)()",
            "import { WorkerEntrypoint as e } from 'cloudflare:workers'",
            "this.ctx.exports.Counter",
            "ctx\n  ?.exports",
            "c.executionCtx.exports",
            "import{env,exports as e}from'cloudflare:workers'",
        ] {
            assert!(is_extended(source, false), "{source}");
        }
    }

    #[test]
    fn feature_detection_and_similar_names_do_not() {
        for source in [
            "typeof WebSocketPair !== 'undefined'",
            "new Foo(globalThis.WebSocketPair)",
            "renew (WebSocketPair)",
            "new WebSocketPairs(); new MyWebSocketPair(); new éWebSocketPair()",
            "module.exports = ctx; exports.a = ctx.exportsOf",
            "options.durableObjects",
            "{ exports } import { env } from 'cloudflare:workers'",
        ] {
            assert!(!is_extended(source, false), "{source}");
        }
        assert!(!is_extended("import { db } from 'orama'", true));
    }

    #[test]
    fn sdk_may_be_imported_by_another_file() {
        let mut choice = EngineChoice::default();
        choice.read("import { durableObjects } from './sdk.js'", false);
        choice.read("export * from 'orama'", true);
        assert!(choice.is_extended());
    }

    #[test]
    fn long_chain_of_qualifiers_is_read_once() {
        assert!(!is_extended(&"a.WebSocketPair.".repeat(100_000), false));
    }
}
