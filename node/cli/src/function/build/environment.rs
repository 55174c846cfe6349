//! Lets a compiled function read `env` and secrets with its standard library.

use orama_proto::function::{WANTS_ENV_EXPORT, WANTS_SECRETS_EXPORT};
use wasm_encoder::{Encode, ExportKind, Module, RawSection};
use wasmparser::{ExportSectionReader, Parser, Payload};

use super::go_patches::LOOKS_UP_SECRETS;
use super::go_warnings::contains;
use crate::function::project::exports;

/// Exports the module's memory again, under the names that ask for its environment. Returns `None` if that is not needed.
pub(super) fn add_exports(wasm: &[u8]) -> Option<Vec<u8>> {
    let mut names = vec![WANTS_ENV_EXPORT];
    // Go reads the whole environment at its start, which would decrypt every secret.
    if !contains(wasm, LOOKS_UP_SECRETS) {
        names.push(WANTS_SECRETS_EXPORT);
    }
    names.retain(|name| !exports(wasm, name));
    if names.is_empty() || !exports(wasm, "memory") {
        return None;
    }
    let mut module = Module::new();
    for payload in Parser::new(0).parse_all(wasm) {
        let payload = payload.ok()?;
        let Some((id, range)) = payload.as_section() else {
            continue;
        };
        match &payload {
            Payload::ExportSection(section) => module.section(&RawSection {
                id,
                data: &with_exports(wasm, section, &names)?,
            }),
            _ => module.section(&RawSection {
                id,
                data: &wasm[range],
            }),
        };
    }
    Some(module.finish())
}

fn with_exports(wasm: &[u8], section: &ExportSectionReader<'_>, names: &[&str]) -> Option<Vec<u8>> {
    let (first, _) = section.clone().into_iter_with_offsets().next()?.ok()?;
    let mut data = Vec::new();
    (section.count() as usize + names.len()).encode(&mut data);
    data.extend(wasm.get(first..section.range().end)?);
    for name in names {
        name.encode(&mut data);
        ExportKind::Memory.encode(&mut data);
        0_u32.encode(&mut data);
    }
    Some(data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exports_are_added_once() {
        let plain =
            wat::parse_str(r#"(module (memory (export "memory") 1) (func (export "_start")))"#);
        let marked = add_exports(&plain.unwrap()).unwrap();
        wasmparser::validate(&marked).unwrap();
        assert!(
            ["memory", "_start", WANTS_ENV_EXPORT, WANTS_SECRETS_EXPORT]
                .iter()
                .all(|name| exports(&marked, name))
        );
        assert_eq!(add_exports(&marked), None);
    }
}
