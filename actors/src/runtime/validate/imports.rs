//! Checks that every import is known by module, name and type.

use orama_proto::manifest::nearest;
use wasmparser::types::{EntityType, TypesRef};
use wasmparser::{FuncType, ValType};

use super::super::import::{Imports, Signature};
use super::super::script::missing_imports;
use super::{Kind, escape_name, fits, format_signature, format_type, kind, signature};

/// The maximum number of errors in one message, so that the author can fix them together.
const ERRORS_MAX: usize = 5;
/// The most parameters of a host function that this node lacks. They add to the size of the dispatcher.
const MISSING_PARAMS_MAX: usize = 16;

/// Returns an imported function that needs the guest's allocator, as `module.name`.
pub(super) fn check(
    types: TypesRef<'_>,
    imports: &Imports,
    module_kind: Kind,
) -> Result<Option<String>, String> {
    let mut needs_allocator = None;
    let mut faults = Vec::new();
    let exports = types.core_exports().into_iter().flatten();
    let handles_missing = module_kind == Kind::Engine
        && missing_imports::are_handled_by(exports.map(|(name, _)| name));
    for (module, name, entity) in types.core_imports().into_iter().flatten() {
        if module_kind == Kind::Engine && matches!(entity, EntityType::Memory(_)) {
            continue;
        }
        if handles_missing
            && imports.is_unknown_host_function(module, name)
            && signature(types, &entity).is_some_and(has_only_integers)
        {
            continue;
        }
        match check_import(imports, types, module, name, &entity) {
            Ok(import) if import.returns_bytes => {
                needs_allocator.get_or_insert_with(|| format!("{module}.{name}"));
            }
            Ok(_) => {}
            Err(fault) if faults.len() < ERRORS_MAX => faults.push(fault),
            Err(_) => {}
        }
    }
    if faults.is_empty() {
        Ok(needs_allocator)
    } else {
        Err(format!(
            "failed to instantiate module: {}",
            faults.join("; ")
        ))
    }
}

/// Whether the dispatcher can call a function of this type.
fn has_only_integers(ty: &FuncType) -> bool {
    let mut values = ty.params().iter().chain(ty.results());
    ty.params().len() <= MISSING_PARAMS_MAX
        && ty.results().len() <= 1
        && values.all(|value| matches!(value, ValType::I32 | ValType::I64))
}

fn check_import(
    imports: &Imports,
    types: TypesRef<'_>,
    module: &str,
    name: &str,
    entity: &EntityType,
) -> Result<&'static Signature, String> {
    let module_text = escape_name(module);
    let name_text = escape_name(name);
    let entity_kind = kind(entity);
    let Some(functions) = imports.functions(module) else {
        let hint = match module {
            "wasi_unstable" => " (compile for wasi_snapshot_preview1)",
            _ => "",
        };
        return Err(format!(
            "module[{module_text}] not instantiated: {entity_kind} {module_text}.{name_text} is imported, \
             but only env, host, orama and wasi_snapshot_preview1 exist{hint}"
        ));
    };
    let Some(ty) = signature(types, entity) else {
        return Err(format!(
            "{module_text}.{name_text} is imported as a {entity_kind}, only functions can be imported"
        ));
    };
    let Some(import) = functions.iter().find(|import| import.name == name) else {
        let names: Vec<&str> = functions.iter().map(|import| import.name).collect();
        let hint = match nearest(name, &names) {
            Some(near) => format!("; did you mean {near}?"),
            None => String::new(),
        };
        return Err(format!(
            "{module_text}.{name_text} is not a host function of this node{hint}"
        ));
    };
    if !fits(ty, import.params, import.results) {
        return Err(format!(
            "{module_text}.{name_text} is imported with type {}, its type is {}",
            format_type(ty),
            format_signature(import.params, import.results)
        ));
    }
    Ok(import)
}
