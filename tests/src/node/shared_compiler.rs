//! Lets test nodes share machine code, so that each module is compiled once for each build of the binary.
//!
//! Only the compiler's child process is replaced. A node still validates, stores and counts a module as usual.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::symlink;
use std::path::Path;

use super::target_dir;

/// Names the program that a debug build starts as its compiler. Empty for the node's own binary.
pub const COMPILER_VARIABLE: &str = "TEST_ORAMA_COMPILER";

/// The value of [`COMPILER_VARIABLE`] for nodes of this binary.
pub fn shared_compiler(binary: &Path) -> String {
    // Benchmarks use this harness too, and measure real compilations.
    if !cfg!(debug_assertions) {
        return String::new();
    }
    let binary = binary.canonicalize().expect("the binary under test");
    let built = binary.metadata().and_then(|file| file.modified());
    let stamp = format!("{:?}", built.expect("the binary's modification time"));
    let mut hasher = DefaultHasher::new();
    binary.hash(&mut hasher);
    let root = target_dir().join("machine-code");
    let dir = root.join(format!("{:016x}", hasher.finish()));
    fs::create_dir_all(&root).expect("the directory of machine code");
    let lock = File::create(root.join("lock")).expect("the lock of machine code");
    lock.lock().expect("locking the directory of machine code");
    if fs::read_to_string(dir.join("stamp")).ok().as_ref() != Some(&stamp) {
        // Discard the machine code of an earlier build. On the first run, the directory does not exist.
        let _ = fs::remove_dir_all(&dir);
        fs::create_dir_all(&dir).expect("the directory of machine code");
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/node/shared_compiler.sh");
        symlink(script, dir.join("compiler")).expect("a link to the script");
        symlink(binary, dir.join("orama")).expect("a link to the binary");
        fs::write(dir.join("stamp"), stamp).expect("the stamp of the build");
    }
    dir.join("compiler").display().to_string()
}
