//! Parses JavaScript and TypeScript with oxc: reports syntax errors, lists imports, and replaces types with spaces.

mod features;
mod names;
mod strip;
#[cfg(test)]
mod tests;

use oxc_allocator::Allocator;
use oxc_parser::Parser;
use oxc_parser::config::TokensParserConfig;
use oxc_span::SourceType;

pub use features::Features;

/// The nesting limit of brackets. Those in strings count too, so it is far above what the engine can parse.
const DEPTH_MAX: usize = 20_000;
/// The parser's stack is large because it recurses without a depth limit. Unused stack takes no memory.
const STACK_BYTES: usize = 512 * 1024 * 1024;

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
pub(crate) struct SyntaxError {
    pub(crate) at: usize,
    pub(crate) message: String,
    /// Whether the code is valid, but must be compiled by a bundler.
    pub(crate) needs_bundler: bool,
}

impl SyntaxError {
    fn new(at: usize, message: String) -> Self {
        Self {
            at,
            message,
            needs_bundler: false,
        }
    }
}

/// Returns the text as JavaScript, with unchanged lines and columns, and its imports.
pub(crate) fn read(text: &str, dialect: Dialect) -> Result<(String, Vec<Import>), SyntaxError> {
    check_depth(text)?;
    on_large_stack(|| parse(text, dialect))
}

/// Adds what a result of [`read`] uses. Its types are gone, so an import of a type does not count.
pub(crate) fn find_features(text: &str, features: &mut Features) -> Result<(), SyntaxError> {
    on_large_stack(|| {
        let allocator = Allocator::default();
        features.read(
            &Parser::new(&allocator, text, SourceType::mjs())
                .parse()
                .program,
        );
        Ok(())
    })
}

/// Whether a result of [`read`] has a default export.
pub(crate) fn has_default_export(text: &str) -> bool {
    let found = on_large_stack(|| {
        let allocator = Allocator::default();
        let parsed = Parser::new(&allocator, text, SourceType::mjs()).parse();
        let module = &parsed.module_record;
        let mut exports = module
            .local_export_entries
            .iter()
            .chain(module.indirect_export_entries.iter());
        Ok(parsed.panicked
            || exports.any(|export| export.export_name.default_export_span().is_some()))
    });
    found.unwrap_or(true)
}

fn on_large_stack<T: Send>(
    work: impl FnOnce() -> Result<T, SyntaxError> + Send,
) -> Result<T, SyntaxError> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
        let parsing = thread
            .spawn_scoped(scope, work)
            .map_err(|e| SyntaxError::new(0, format!("failed to start the parser: {e}")))?;
        parsing
            .join()
            .unwrap_or_else(|_| Err(SyntaxError::new(0, "the parser failed".into())))
    })
}

fn check_depth(text: &str) -> Result<(), SyntaxError> {
    let mut depth = 0_usize;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'(' | b'[' | b'{' => depth += 1,
            b')' | b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > DEPTH_MAX {
            return Err(SyntaxError::new(
                at,
                format!("brackets are nested more than {DEPTH_MAX} deep"),
            ));
        }
    }
    Ok(())
}

fn parse(text: &str, dialect: Dialect) -> Result<(String, Vec<Import>), SyntaxError> {
    let source_type = match dialect {
        Dialect::JavaScript => SourceType::jsx(),
        Dialect::TypeScript => SourceType::ts(),
    };
    let allocator = Allocator::default();
    let parser = Parser::new(&allocator, text, source_type.with_module(true));
    let parsed = parser.with_config(TokensParserConfig).parse();
    // Ignore errors that only `tsc` would report, just as type errors are ignored.
    let tolerates_types = dialect == Dialect::TypeScript && !parsed.panicked;
    let mut errors = parsed.diagnostics.errors();
    let error =
        errors.find(|error| !(tolerates_types && error.code.scope.as_deref() == Some("TS")));
    match error {
        Some(error) => {
            let at = error
                .labels
                .first()
                .map_or(0, |label| label.offset() as usize);
            Err(SyntaxError::new(at, error.message.to_string()))
        }
        None => strip::types(text, &parsed.program, &parsed.tokens),
    }
}
