//! Builds a JavaScript or TypeScript function into a module that holds the engine and the script's files. See
//! OVERVIEW.md.

mod imports;
mod module;
mod syntax;
mod vitest;

pub use imports::{Files, Script, ScriptError};
pub use module::{NoEngine, builtin_modules};
pub use syntax::Features;
pub use vitest::{VITEST_PLUGIN, vitest_files};

/// The declarations of the module `orama`, for editors.
pub const DECLARATIONS: &str = include_str!("../orama.d.ts");
