//! Locates the binaries under test.

use std::path::PathBuf;

/// The directory cargo builds into, found from this program's own path.
pub fn target_dir() -> PathBuf {
    let exe = std::env::current_exe().expect("the path of this program");
    // Cargo writes its tag only if it has created the directory. Tests run from `deps`, and benchmarks do not.
    let is_in_deps = exe.parent().is_some_and(|dir| dir.ends_with("deps"));
    exe.ancestors()
        .find(|dir| dir.join("CACHEDIR.TAG").is_file())
        .or_else(|| exe.ancestors().nth(2 + usize::from(is_in_deps)))
        .expect("a program in TARGET/PROFILE")
        .to_owned()
}

/// The binary under test: `ORAMA_BIN`, or the one built beside this program.
pub fn orama_binary() -> PathBuf {
    if let Some(path) = std::env::var_os("ORAMA_BIN") {
        return path.into();
    }
    let exe = std::env::current_exe().expect("the path of this program");
    exe.ancestors()
        .skip(1)
        .take(2)
        .map(|dir| dir.join("orama"))
        .find(|path| path.is_file())
        .unwrap_or_else(|| {
            panic!(
                "no orama beside {}; build it with `cargo build -p orama-node`",
                exe.display()
            )
        })
}

/// The binary of an older release, which `scripts/build-older-release` has built.
pub fn older_release(version: &str) -> PathBuf {
    let path = target_dir().join("older").join(version).join("bin/orama");
    assert!(
        path.is_file(),
        "run `scripts/build-older-release {version}` first"
    );
    path
}
