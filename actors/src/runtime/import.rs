//! The functions that a guest may import. Linking and validation both follow from this list.
//!
//! WASI belongs to the runtime. All other functions are in the [`ImportTable`] that the runtime is created
//! with, so it knows none of them.

use orama_proto::topology::Release;
use wasmtime::Linker;

use super::guest::Guest;
use super::wasi;

/// The only version of WASI that exists here.
pub(crate) const WASI: &str = "wasi_snapshot_preview1";
/// The module names under which host functions can be imported. Each has all of them.
const HOST: [&str; 3] = ["env", "host", "orama"];

/// A number type of WebAssembly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WasmType {
    I32,
    I64,
}

impl WasmType {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::I32 => "i32",
            Self::I64 => "i64",
        }
    }
}

/// Converts a Rust parameter for a guest.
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

/// A function that guests may import. `S` is what its family needs from the node.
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
/// | `import!(bytes name(…) = function)` | may wait, and returns a `u64`: pointer in the high half, length in the low one (`hostfn::bytes::give`) |
/// | `= function(node)` in the last two | gets the family's service as its second argument |
///
/// The SDK bindings are generated from these entries by `tests/tests/repository/host_functions.rs`. Declare a
/// pointer and its length as `NAME: u32, NAME_len: u32`, so that the generator recognises the pair.
macro_rules! import {
    ($name:ident($($arg:ident: $ty:ident),*) $(-> $result:ident)? = $function:expr) => {
        $crate::runtime::import::Import {
            signature: $crate::runtime::import::import!(@signature false, $name($($ty),*) $(-> $result)?),
            link: |linker, module, _| {
                linker
                    .func_wrap(
                        module,
                        stringify!($name),
                        |mut caller: wasmtime::Caller<'_, $crate::runtime::guest::Guest>, $($arg: $ty),*| {
                            $function(&mut caller, $($arg),*)
                        },
                    )
                    .map(drop)
            },
        }
    };
    (async $name:ident($($arg:ident: $ty:ident),*) $(-> $result:ident)? = $function:ident $(($node:ident))?) => {
        $crate::runtime::import::import!(@waits false, $name($($arg: $ty),*) $(-> $result)? = $function $(($node))?)
    };
    (bytes $name:ident($($arg:ident: $ty:ident),*) = $function:ident $(($node:ident))?) => {
        $crate::runtime::import::import!(@waits true, $name($($arg: $ty),*) -> u64 = $function $(($node))?)
    };
    (@waits $bytes:literal, $name:ident($($arg:ident: $ty:ident),*) $(-> $result:ident)? = $function:ident) => {
        $crate::runtime::import::Import {
            signature: $crate::runtime::import::import!(@signature $bytes, $name($($ty),*) $(-> $result)?),
            link: |linker, module, _| {
                linker
                    .func_wrap_async(
                        module,
                        stringify!($name),
                        |mut caller: wasmtime::Caller<'_, $crate::runtime::guest::Guest>, ($($arg,)*): ($($ty,)*)| {
                            if $bytes && $crate::runtime::import::cannot_return_bytes(&mut caller, stringify!($name)) {
                                return Box::new(async { Ok(Default::default()) });
                            }
                            Box::new($function(caller, $($arg),*))
                        },
                    )
                    .map(drop)
            },
        }
    };
    (@waits $bytes:literal, $name:ident($($arg:ident: $ty:ident),*) $(-> $result:ident)? = $function:ident($node:ident)) => {
        $crate::runtime::import::Import {
            signature: $crate::runtime::import::import!(@signature $bytes, $name($($ty),*) $(-> $result)?),
            link: |linker, module, $node| {
                let $node = Clone::clone($node);
                linker
                    .func_wrap_async(
                        module,
                        stringify!($name),
                        move |mut caller: wasmtime::Caller<'_, $crate::runtime::guest::Guest>, ($($arg,)*): ($($ty,)*)| {
                            if $bytes && $crate::runtime::import::cannot_return_bytes(&mut caller, stringify!($name)) {
                                return Box::new(async { Ok(Default::default()) });
                            }
                            Box::new($function(caller, Clone::clone(&$node), $($arg),*))
                        },
                    )
                    .map(drop)
            },
        }
    };
    (@signature $bytes:literal, $name:ident($($ty:ident),*) $(-> $result:ident)?) => {
        $crate::runtime::import::Signature {
            name: stringify!($name),
            params: &[$(<$ty as $crate::runtime::import::WasmValue>::TYPE),*],
            results: &[$(<$result as $crate::runtime::import::WasmValue>::TYPE)?],
            returns_bytes: $bytes,
            since: orama_proto::topology::Release::FIRST,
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
    }
    is_busy
}

type LinkFamily =
    Box<dyn Fn(&mut Linker<Guest>, &str) -> Result<(), wasmtime::Error> + Send + Sync>;

/// Families of functions that guests may import, each with what it needs from the node.
#[derive(Default)]
pub struct ImportTable {
    signatures: Vec<&'static Signature>,
    families: Vec<LinkFamily>,
    for_top_level: Vec<&'static [Import]>,
}

impl ImportTable {
    /// Adds a family. All its functions and all calls share `node`.
    pub(crate) fn with<S: Send + Sync + 'static>(
        mut self,
        family: &'static [Import<S>],
        node: S,
    ) -> Self {
        let signatures = family.iter().map(|import| &import.signature);
        self.signatures.extend(signatures);
        self.families.push(Box::new(move |linker, module| {
            family
                .iter()
                .try_for_each(|import| (import.link)(linker, module, &node))
        }));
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

/// Everything that can be imported from this runtime.
pub(crate) struct Imports {
    host: ImportTable,
    wasi: ImportTable,
}

impl Imports {
    pub(crate) fn new(host: ImportTable) -> Self {
        let wasi = wasi::FAMILIES;
        let wasi = wasi.iter().fold(ImportTable::default(), |table, family| {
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

    /// The imports that a script's top level may call.
    pub(crate) fn for_top_level(&self) -> Self {
        let families = self.host.for_top_level.iter();
        Self::new(families.fold(ImportTable::default(), |table, family| {
            table.with(family, ())
        }))
    }

    /// The first release that has all host functions of a module.
    pub(crate) fn release_needed(&self, module: &wasmtime::Module) -> Release {
        let releases = module.imports().filter_map(|import| {
            let mut functions = self.functions(import.module())?.iter();
            Some(functions.find(|known| known.name == import.name())?.since)
        });
        releases.max().unwrap_or(Release::FIRST)
    }

    /// Links all functions.
    pub(crate) fn link(&self, linker: &mut Linker<Guest>) -> Result<(), wasmtime::Error> {
        self.wasi.link(linker, WASI)?;
        HOST.iter()
            .try_for_each(|module| self.host.link(linker, module))
    }
}
