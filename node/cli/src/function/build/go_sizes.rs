//! Explains why a Go module exceeds the size limit.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::fmt::Write;

use orama_proto::limits::{MIB, WASM_MAX_BYTES};
use wasmparser::{KnownCustom, Name, Parser, Payload};

use super::go_packages::Dependencies;

const PACKAGES_SHOWN: usize = 8;
const DATA: &str = "data: types, strings and embedded files";

/// `with_symbols` is the same program as the module of `bytes`, but has the names of its functions.
pub(super) fn explain(bytes: usize, with_symbols: &[u8], packages: &Dependencies) -> String {
    let mut text = format!(
        "the module has {bytes} bytes, the limit is {WASM_MAX_BYTES}. Its largest parts are:"
    );
    let mut parts = Vec::from_iter(part_sizes(with_symbols, packages).unwrap_or_default());
    parts.sort_by_key(|&(name, bytes)| (Reverse(bytes), name));
    for (name, bytes) in parts.into_iter().take(PACKAGES_SHOWN) {
        let tenths = bytes * 10 / MIB;
        // Writing to a string cannot fail.
        let _ = write!(text, "\n  {:3}.{} MiB  {name}", tenths / 10, tenths % 10);
    }
    text + "\n`go mod why PACKAGE` shows what imports a package. Some have a build tag that leaves them out."
}

fn part_sizes<'a>(
    module: &[u8],
    packages: &'a Dependencies,
) -> wasmparser::Result<HashMap<&'a str, usize>> {
    let mut by_symbol = HashMap::from([("main".to_owned(), "main")]);
    by_symbol.extend(
        packages
            .import_paths()
            .map(|path| (symbol_prefix(path), path)),
    );
    let mut sizes = HashMap::new();
    let mut functions = Vec::new();
    for payload in Parser::new(0).parse_all(module) {
        match payload? {
            // Go imports only functions, which come first in the numbering.
            Payload::ImportSection(imports) => functions.extend(imports.into_imports().map(|_| 0)),
            Payload::CodeSectionEntry(body) => functions.push(body.as_bytes().len()),
            Payload::DataSection(data) => drop(sizes.insert(DATA, data.range().len())),
            Payload::CustomSection(section) => {
                let KnownCustom::Name(names) = section.as_known() else {
                    continue;
                };
                for names in names {
                    let Name::Function(names) = names? else {
                        continue;
                    };
                    for naming in names {
                        let naming = naming?;
                        let package = package_of(naming.name, &by_symbol).unwrap_or("other code");
                        *sizes.entry(package).or_default() +=
                            functions.get(naming.index as usize).unwrap_or(&0);
                    }
                }
            }
            _ => {}
        }
    }
    Ok(sizes)
}

/// Go escapes the dots in a path's last element as `%2e`, and then writes `_` for all but letters, digits and dots.
fn symbol_prefix(import_path: &str) -> String {
    let last = import_path.rfind('/').map_or(0, |slash| slash + 1);
    let (parents, name) = import_path.split_at(last);
    let escaped = format!("{parents}{}", name.replace('.', "%2e"));
    escaped.replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "_")
}

fn package_of<'a>(symbol: &str, by_symbol: &HashMap<String, &'a str>) -> Option<&'a str> {
    let mut prefixes = symbol
        .match_indices('.')
        .filter_map(|(dot, _)| symbol.get(..dot));
    prefixes.find_map(|prefix| by_symbol.get(prefix).copied())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packages_are_listed_by_their_code() {
        let function = |name: &str, bytes: usize| {
            format!("(func (@name \"{name}\") {})", "nop ".repeat(bytes))
        };
        let module = wat::parse_str(format!(
            r#"(module (import "env" "f" (func)) {} {} {} {})"#,
            function("net_http.__Server_.Serve", MIB / 8),
            function("gopkg.in_yaml_2ev3.parse.func1", MIB / 4),
            function("gopkg.in_yaml_2ev3.emit", MIB / 4),
            function("main.main", 1),
        ));
        let packages = Dependencies::parse(
            "net/http\ttrue\t/a\ngopkg.in/yaml.v3\tfalse\t/b\napp\tfalse\t/c\n",
        );
        let text = explain(40 * MIB, &module.unwrap(), &packages);
        let parts = Vec::from_iter(text.lines().skip(1).take(3).map(str::trim));
        assert_eq!(
            parts,
            [
                "0.5 MiB  gopkg.in/yaml.v3",
                "0.1 MiB  net/http",
                "0.0 MiB  main"
            ]
        );
    }
}
