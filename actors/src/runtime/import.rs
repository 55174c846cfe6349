//! The functions that a guest may import. Linking and validation both follow from this list.
//!
//! The runtime itself defines only WASI. All other host functions are passed to it in an [`ImportTable`].

use orama_proto::host_error::HostError;
use orama_proto::topology::Release;
use wasmtime::{FuncType, Linker, Val, ValType};

use super::guest::Guest;
use super::wasi;

/// The only version of WASI that exists here.
pub(crate) const WASI: &str = "wasi_snapshot_preview1";
/// The module names under which host functions can be imported. Each has all of them.
const HOST: [&str; 3] = ["env", "host", "orama"];

/// The result of a host function; by default a packed pointer and length. An error stops the guest.
pub(crate) type HostResult<T = u64> = Result<T, wasmtime::Error>;

/// A number type of WebAssembly.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub(crate) enum WasmType {
    #[display("i32")]
    I32,
    #[display("i64")]
    I64,
}

/// Maps a Rust type to its WebAssembly type.
pub(crate) trait WasmValue {
    const TYPE: WasmType;
}

impl WasmValue for u32 {
    const TYPE: WasmType = WasmType::I32;
}
impl WasmValue for i32 {
    const TYPE: WasmType = WasmType::I32;
}
impl WasmValue for u64 {
    const TYPE: WasmType = WasmType::I64;
}
impl WasmValue for i64 {
    const TYPE: WasmType = WasmType::I64;
}

/// The signature of a function as a module imports it.
pub(crate) struct Signature {
    pub(crate) name: &'static str,
    pub(crate) params: &'static [WasmType],
    pub(crate) results: &'static [WasmType],
    /// Whether it returns bytes, for which the guest needs an allocator.
    pub(crate) returns_bytes: bool,
    /// The release that every node needs before a module may import it.
    pub(crate) since: Release,
}

impl Signature {
    /// Links a function with this signature that does nothing and returns 0.
    fn link_placeholder(&self, linker: &mut Linker<Guest>, module: &str) -> HostResult<()> {
        let value_type = |ty: &WasmType| match ty {
            WasmType::I32 => ValType::I32,
            WasmType::I64 => ValType::I64,
        };
        let params = self.params.iter();
        let results = self.results.iter();
        let ty = FuncType::new(
            linker.engine(),
            params.map(value_type),
            results.map(value_type),
        );
        let zero = match self.results {
            [WasmType::I64] => Val::I64(0),
            _ => Val::I32(0),
        };
        linker.func_new(module, self.name, ty, move |_, _, results| {
            results.fill(zero);
            Ok(())
        })?;
        Ok(())
    }
}

/// A function that guests may import. `S` is the service that its family uses.
pub(crate) struct Import<S = ()> {
    pub(crate) signature: Signature,
    pub(crate) link: fn(&mut Linker<Guest>, &str, &S) -> Result<(), wasmtime::Error>,
}

impl<S> Import<S> {
    /// Marks a function that older releases lack. A deploy that imports it gets 503 until all nodes have it.
    pub(crate) const fn since(mut self, release: Release) -> Self {
        self.signature.since = release;
        self
    }
}

/// Makes an [`Import`]; types and linking come from the same tokens, so they cannot disagree.
///
/// | Form | The Rust function |
/// |---|---|
/// | `import!(name(arg: type, …) -> type = function)` | returns immediately: `fn(&mut Caller<'_, Guest>, arg, …)` |
/// | `import!(async name(…) -> type = function)` | may wait: `async fn(Caller<'_, Guest>, arg, …)` |
/// | `import!(bytes name(…) = function)` | may wait, and returns a `u64`: pointer in the high half, length in the low one (`hostfn::bytes::return_bytes`) |
/// | `= function(service)` in the last two | gets the family's service as its second argument |
///
/// An argument is a number or a [`Slice`](super::memory::Slice), which the guest passes as a pointer and a length.
///
/// Each form begins with `[GATE, FAILURE: SDKS]`, such as `[waits, last_error: go rust js]`. `GATE` is its behaviour at
/// the [output gate](super::gate) of a Durable Object:
///
/// | `GATE` | The function |
/// |---|---|
/// | `waits` | first waits until the object's writes are committed, so it must be async. Choose this if in doubt |
/// | `ticket` | only starts an operation or gives it data, which takes a ticket |
/// | `own_state` | uses only the object's own storage, mailbox or sockets |
/// | `no_effect` | changes and reveals nothing outside an object, apart from its log |
///
/// | `FAILURE` | When the function fails |
/// |---|---|
/// | `last_error` | it returns 0, unless its comment says otherwise, and sets the guest's last error |
/// | `in_result` | its result or its operation's frame holds the error. If it has no result, it sets the last error |
/// | `stops` | it stops the guest |
/// | `errno` | it returns the error number of WASI, and keeps the last error |
/// | `never` | it cannot fail, and keeps the last error |
///
/// | In `SDKS` | Gets a binding |
/// |---|---|
/// | `go`, `rust` | that SDK |
/// | `js` | both engines. If it `waits`, an object calls it after the turn, and gets a promise |
/// | `js_extended` | the same, in the extended engine only |
/// | `js_deferred` | both engines. An object calls it after the turn although it does not wait, to keep its order |
/// | `js_blocking` | both engines. It waits, and the runtime itself never calls it during an object's turn |
/// | `retired` | nothing, and the reference omits it. Only deployed modules of earlier releases import it |
///
/// `tests/tests/repository/host_functions.rs` generates the SDK bindings from these entries, and the rows of the
/// reference from the comments above them.
macro_rules! import {
    ([$gate:ident, $failure:ident $(: $($sdk:ident)+)?] $name:ident($($params:tt)*) $(-> $result:ident)? = $function:expr) => {
        import!(@params [$($params)*] [] [] $name [$($result)?] false, $failure $gate sync $function)
    };
    ([$gate:ident, $failure:ident $(: $($sdk:ident)+)?] async $name:ident($($params:tt)*) $(-> $result:ident)? = $($function:tt)+) => {
        import!(@params [$($params)*] [] [] $name [$($result)?] false, $failure $gate async $($function)+)
    };
    ([$gate:ident, $failure:ident $(: $($sdk:ident)+)?] bytes $name:ident($($params:tt)*) = $($function:tt)+) => {
        import!(@params [$($params)*] [] [] $name [u64] true, $failure $gate async $($function)+)
    };

    (@clears last_error) => { true };
    (@clears in_result) => { true };
    (@clears stops) => { true };
    (@clears errno) => { false };
    (@clears never) => { false };

    (@acts waits) => { true };
    (@acts ticket) => { true };
    (@acts own_state) => { false };
    (@acts no_effect) => { false };

    (@waits waits) => { true };
    (@waits ticket) => { false };
    (@waits own_state) => { false };
    (@waits no_effect) => { false };

    // Moves one parameter at a time to two lists: the WebAssembly parameters, and the Rust function's arguments.
    (@params [$arg:ident: Slice $(, $($more:tt)*)?] [$($wasm:tt)*] [$($rust:tt)*] $($rest:tt)*) => {
        import!(
            @params [$($($more)*)?]
            [$($wasm)* ptr: u32, len: u32,]
            [$($rust)* $crate::runtime::memory::Slice { ptr, len },]
            $($rest)*
        )
    };
    (@params [$arg:ident: $ty:ident $(, $($more:tt)*)?] [$($wasm:tt)*] [$($rust:tt)*] $($rest:tt)*) => {
        import!(@params [$($($more)*)?] [$($wasm)* $arg: $ty,] [$($rust)* $arg,] $($rest)*)
    };
    (@params [] [$($arg:ident: $ty:ident,)*] $rust:tt $name:ident [$($result:ident)?] $bytes:tt, $($function:tt)+) => {
        $crate::runtime::import::Import {
            signature: $crate::runtime::import::Signature {
                name: stringify!($name),
                params: &[$(<$ty as $crate::runtime::import::WasmValue>::TYPE),*],
                results: &[$(<$result as $crate::runtime::import::WasmValue>::TYPE)?],
                returns_bytes: $bytes,
                since: orama_proto::topology::Release::OLDEST,
            },
            link: import!(@link $name [$($arg: $ty,)*] $rust $bytes $($function)+),
        }
    };

    (@link $name:ident [$($wasm:tt)*] [$($rust:tt)*] $bytes:tt $failure:ident $gate:ident sync $function:expr) => {
        |linker, module, _| {
            const _: () = assert!(
                !import!(@waits $gate),
                concat!(stringify!($name), " waits at the output gate, so it must be async"),
            );
            let call = |mut caller: wasmtime::Caller<'_, $crate::runtime::guest::Guest>, $($wasm)*| {
                if import!(@clears $failure) {
                    caller.data_mut().last_error = None;
                }
                $function(&mut caller, $($rust)*)
            };
            linker.func_wrap(module, stringify!($name), call).map(drop)
        }
    };
    (@link $name:ident [$($arg:ident: $ty:ident,)*] [$($rust:tt)*] $bytes:tt $failure:ident $gate:ident async $function:ident $(($service:ident))?) => {
        |linker, module, _service| {
            const IS_GATED: bool = import!(@waits $gate);
            $(let $service = Clone::clone(_service);)?
            linker
                .func_wrap_async(
                    module,
                    stringify!($name),
                    move |mut caller: wasmtime::Caller<'_, $crate::runtime::guest::Guest>, ($($arg,)*): ($($ty,)*)| {
                        if import!(@clears $failure) {
                            caller.data_mut().last_error = None;
                        }
                        if import!(@acts $gate) && let Err(stop) = caller.data_mut().check_event_guard() {
                            return Box::new(async { Err(stop) });
                        }
                        if $bytes && $crate::runtime::import::cannot_return_bytes(&mut caller, stringify!($name)) {
                            return Box::new(async { Ok(Default::default()) });
                        }
                        $(let $service = Clone::clone(&$service);)?
                        if IS_GATED && caller.data().gate.is_some() {
                            return $crate::runtime::gate::behind(caller, stringify!($name), move |caller| {
                                $function(caller, $($service,)? $($rust)*)
                            });
                        }
                        Box::new($function(caller, $($service,)? $($rust)*))
                    },
                )
                .map(drop)
        }
    };
}
pub(crate) use import;

/// Whether the guest's allocator is running, and has called a function that returns bytes. The function must do
/// nothing then: its result would be lost, and its effect might be repeated.
pub(crate) fn cannot_return_bytes(caller: &mut wasmtime::Caller<'_, Guest>, name: &str) -> bool {
    let guest = caller.data_mut();
    let is_busy = matches!(guest.allocator, super::guest::Allocator::Busy);
    if is_busy {
        let text = format!(
            "{name} did nothing: it was called while the module's allocator ran, and needs it itself"
        );
        guest.log.warn(&text);
        guest.set_last_error(HostError::invalid(text));
    }
    is_busy
}

type LinkFamily =
    Box<dyn Fn(&mut Linker<Guest>, &str) -> Result<(), wasmtime::Error> + Send + Sync>;

/// Families of functions that guests may import, each with its service.
#[derive(Default)]
pub struct ImportTable {
    signatures: Vec<&'static Signature>,
    families: Vec<LinkFamily>,
    for_top_level: Vec<&'static [Import]>,
    /// Replacements of WASI functions that need a service.
    in_wasi: Vec<LinkFamily>,
}

impl ImportTable {
    /// Adds a family. All its functions and all calls share `service`.
    pub(crate) fn with<S: Send + Sync + 'static>(
        self,
        family: &'static [Import<S>],
        service: S,
    ) -> Self {
        self.with_optional(family, Some(service))
    }

    /// Adds a family whose functions return 0 if the service is absent, as in benchmarks and unit tests.
    pub(crate) fn with_optional<S: Send + Sync + 'static>(
        mut self,
        family: &'static [Import<S>],
        service: Option<S>,
    ) -> Self {
        let signatures = family.iter().map(|import| &import.signature);
        self.signatures.extend(signatures);
        self.families.push(Box::new(move |linker, module| {
            family.iter().try_for_each(|import| match &service {
                Some(service) => (import.link)(linker, module, service),
                None => import.signature.link_placeholder(linker, module),
            })
        }));
        self
    }

    /// Replaces functions of WASI, if their service is present.
    pub(crate) fn with_wasi<S: Send + Sync + 'static>(
        mut self,
        family: &'static [Import<S>],
        service: Option<S>,
    ) -> Self {
        self.in_wasi
            .extend(service.map(|service| replacement(family, service)));
        self
    }

    /// Replaces the service of a family that was added before.
    #[cfg(test)]
    pub(crate) fn with_fake<S: Send + Sync + 'static>(
        mut self,
        family: &'static [Import<S>],
        fake: S,
    ) -> Self {
        self.families.push(replacement(family, fake));
        self
    }

    /// Adds a family that a script's top level may call too. It must not reveal anything of a function or a node,
    /// because the resulting state is shared between namespaces.
    pub(crate) fn with_for_top_level(mut self, family: &'static [Import]) -> Self {
        self.for_top_level.push(family);
        self.with(family, ())
    }

    fn link(&self, linker: &mut Linker<Guest>, module: &str) -> Result<(), wasmtime::Error> {
        self.families
            .iter()
            .try_for_each(|family| family(linker, module))
    }
}

fn replacement<S: Send + Sync + 'static>(family: &'static [Import<S>], service: S) -> LinkFamily {
    Box::new(move |linker, module| {
        for import in family {
            (import.link)(linker.allow_shadowing(true), module, &service)?;
        }
        linker.allow_shadowing(false);
        Ok(())
    })
}

/// Everything that can be imported from this runtime.
pub(crate) struct Imports {
    host: ImportTable,
    wasi: ImportTable,
}

impl Imports {
    pub(crate) fn new(host: ImportTable) -> Self {
        let wasi = wasi::FAMILIES
            .iter()
            .fold(ImportTable::default(), |table, family| {
                table.with(family, ())
            });
        Self { host, wasi }
    }

    /// The functions of a module name; `None` when it is not known.
    pub(crate) fn functions(&self, module: &str) -> Option<&[&'static Signature]> {
        if module == WASI {
            Some(&self.wasi.signatures)
        } else {
            HOST.contains(&module).then_some(&self.host.signatures)
        }
    }

    /// Whether an import names a host function that this release does not have.
    pub(crate) fn is_unknown_host_function(&self, module: &str, name: &str) -> bool {
        HOST.contains(&module) && self.host.signatures.iter().all(|known| known.name != name)
    }

    /// The imports that a script's top level may call.
    pub(crate) fn for_top_level(&self) -> Self {
        let families = self.host.for_top_level.iter();
        Self::new(families.fold(ImportTable::default(), |table, family| {
            table.with(family, ())
        }))
    }

    /// The oldest supported release that has all host functions of a module.
    pub(crate) fn release_needed(&self, module: &wasmtime::Module) -> Release {
        let releases = module.imports().filter_map(|import| {
            let mut functions = self.functions(import.module())?.iter();
            Some(functions.find(|known| known.name == import.name())?.since)
        });
        releases.max().unwrap_or(Release::OLDEST)
    }

    /// Links all functions.
    pub(crate) fn link(&self, linker: &mut Linker<Guest>) -> Result<(), wasmtime::Error> {
        self.wasi.link(linker, WASI)?;
        for family in &self.host.in_wasi {
            family(linker, WASI)?;
        }
        HOST.iter()
            .try_for_each(|module| self.host.link(linker, module))
    }
}
