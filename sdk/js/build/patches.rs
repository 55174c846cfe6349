//! Applies the series in `patches/` to `quickjs.c`, and the one in `patches/sqlite/` to `sqlite3.c`. OVERVIEW.md
//! explains how to change them.

use std::fs;

use diffy::{Hunk, Line, Patch};

use crate::{Result, files_below};

/// The files of `engine/` that the patches include. They are inlined, so that the result is all that decides whether
/// QuickJS must be compiled again.
const HEADERS: [&str; 4] = ["hooks.h", "callee.h", "fast_paths.h", "lexical_checks.h"];

pub(crate) fn quickjs(upstream: String) -> Result<String> {
    let mut source = apply_series("patches", upstream)?;
    for header in HEADERS {
        let text = fs::read_to_string(format!("engine/{header}"))?;
        source = source.replace(&format!("#include \"{header}\"\n"), &text);
    }
    Ok(fs::read_to_string("engine/hooks.h")? + source.as_str())
}

pub(crate) fn sqlite(upstream: String) -> Result<String> {
    let source = apply_series("patches/sqlite", upstream)?;
    Ok(fs::read_to_string("engine/sqlite/options.h")? + source.as_str())
}

fn apply_series(directory: &str, mut source: String) -> Result<String> {
    let names = files_below(directory, "patch")?;
    for name in names.iter().filter(|name| !name.contains('/')) {
        let path = format!("{directory}/{name}");
        source = apply_file(&source, &path).map_err(|e| format!("{path} does not apply: {e}"))?;
    }
    Ok(source)
}

fn apply_file(source: &str, path: &str) -> Result<String> {
    let text = fs::read_to_string(path)?;
    let patch = Patch::from_str(&text)?;
    if patch.hunks().is_empty() {
        return Err("it has no hunks".into());
    }
    // diffy would move a hunk to the nearest match. With one line of context, that may be in another function.
    let lines: Vec<&str> = source.split_inclusive('\n').collect();
    if let Some(hunk) = patch.hunks().iter().find(|hunk| !is_in_place(hunk, &lines)) {
        let line = hunk.old_range().start();
        return Err(format!("the source differs from the hunk for line {line}").into());
    }
    Ok(diffy::apply(source, &patch)?)
}

/// Whether the hunk matches at exactly the line that it names.
fn is_in_place(hunk: &Hunk<'_, str>, lines: &[&str]) -> bool {
    let expected = hunk.lines().iter().filter_map(|line| match line {
        Line::Context(text) | Line::Delete(text) => Some(text),
        Line::Insert(_) => None,
    });
    let range = hunk.old_range();
    let found = lines.iter().skip(range.start().saturating_sub(1));
    found.take(range.len()).eq(expected)
}
