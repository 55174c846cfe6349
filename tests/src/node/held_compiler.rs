//! Blocks compilations until the test releases them. Unlike a module that is slow to compile, this does not depend on
//! the machine's speed.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;

use super::{COMPILER_VARIABLE, orama_binary};

/// A compiler for test nodes. It compiles normally until [`Self::hold`] is called.
pub struct HeldCompiler(TempDir);

impl Default for HeldCompiler {
    fn default() -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/node/held_compiler.sh");
        symlink(script, dir.path().join("compiler")).expect("a link to the script");
        symlink(orama_binary(), dir.path().join("orama")).expect("a link to the binary");
        fs::create_dir(dir.path().join("held")).expect("a directory");
        Self(dir)
    }
}

impl HeldCompiler {
    /// The environment variable that makes a node use it.
    pub fn variable(&self) -> (String, String) {
        let program = self.0.path().join("compiler");
        (COMPILER_VARIABLE.into(), program.display().to_string())
    }

    /// Blocks each later compilation until [`Compilation::release`] is called.
    pub fn hold(&self) {
        fs::write(self.0.path().join("holding"), "").expect("a file");
    }

    /// Waits until a compilation is held.
    pub async fn next(&self) -> Compilation {
        loop {
            let mut held = fs::read_dir(self.0.path().join("held")).expect("the directory");
            if let Some(entry) = held.next() {
                return Compilation(entry.expect("a directory entry").path());
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

/// A blocked compilation.
pub struct Compilation(PathBuf);

impl Compilation {
    /// Unblocks the compilation.
    pub fn release(self) {
        fs::remove_file(self.0).expect("the file of a held compilation");
    }
}
