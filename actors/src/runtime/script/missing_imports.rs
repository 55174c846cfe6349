//! Host functions that an engine imports and this node lacks.
//!
//! An engine imports every host function, whether its script uses it or not. So that a stored engine outlives a host
//! function, that import is linked to a stub, which makes the engine throw.

use std::borrow::Cow;

use wasmtime::{Caller, ExternType, Linker, Module, Val};

use super::super::guest::Guest;
use super::super::import::{HostResult, Imports};

/// The names of the export by which the engine learns that its running call is not supported. Engines before 0.4 have
/// the second. 0.3.23 knows only that one, so it rejects a later engine, which it might run in the wrong mode.
const NOTIFY: [&str; 2] = ["orama_import_unknown", "orama_import_missing"];

/// Whether an engine can handle a missing import. Other engines would take the stub's 0 for a result.
pub(crate) fn are_handled_by<'a>(mut exports: impl Iterator<Item = &'a str>) -> bool {
    exports.any(|name| NOTIFY.contains(&name))
}

/// `linker`, with a stub for each host function of a script's state that it lacks.
pub(crate) fn linker_for<'a>(
    linker: &'a Linker<Guest>,
    imports: &Imports,
    state: &Module,
) -> HostResult<Cow<'a, Linker<Guest>>> {
    let mut linker = Cow::Borrowed(linker);
    for import in state.imports() {
        if let ExternType::Func(ty) = import.ty()
            && imports.is_unknown_host_function(import.module(), import.name())
        {
            let zeros = Vec::from_iter(ty.results().filter_map(|ty| Val::default_for_ty(&ty)));
            linker.to_mut().allow_shadowing(true).func_new_async(
                import.module(),
                import.name(),
                ty,
                move |caller, _, results| {
                    for (result, zero) in results.iter_mut().zip(&zeros) {
                        *result = *zero;
                    }
                    Box::new(notify(caller))
                },
            )?;
        }
    }
    Ok(linker)
}

async fn notify(mut caller: Caller<'_, Guest>) -> HostResult<()> {
    let engine = caller.data().stacks.engine;
    let engine =
        engine.ok_or_else(|| wasmtime::Error::msg("a host function needs a newer node"))?;
    let notify = NOTIFY
        .iter()
        .find_map(|name| engine.get_func(&mut caller, name))
        .ok_or_else(|| wasmtime::Error::msg("a host function needs a newer node"))?
        .typed::<(), ()>(&caller)?;
    // Hide the engine, so that its export cannot recurse through a stub and take all stacks of the pool.
    caller.data_mut().stacks.engine = None;
    let notified = notify.call_async(&mut caller, ()).await;
    caller.data_mut().stacks.engine = Some(engine);
    notified
}
