//! Builds a JavaScript or TypeScript function into a module that holds the engine and the script's files. See
//! OVERVIEW.md.

mod engine_choice;
mod imports;
mod module;
mod syntax;

pub use imports::{Files, Script, ScriptError};
pub use module::{NoEngine, builtin_modules};

/// The declarations of the module `orama`, for editors.
pub const DECLARATIONS: &str = include_str!("../orama.d.ts");
