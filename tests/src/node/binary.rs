//! Locates the binaries under test.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::LazyLock;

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

/// Has cargo bring a binary up to date, so that no test starts a stale one.
fn build(kind: &str) -> PathBuf {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/build-test-binary");
    let output = Command::new(script)
        .arg(kind)
        .env("CARGO_TARGET_DIR", target_dir())
        .stderr(Stdio::inherit())
        .output()
        .expect("running scripts/build-test-binary");
    assert!(output.status.success(), "the {kind} binary does not build");
    String::from_utf8_lossy(&output.stdout).trim_end().into()
}

/// The binary that `./quickstart` builds. It is too slow for tests of load and timing.
pub fn quickstart_binary() -> PathBuf {
    static BINARY: LazyLock<PathBuf> = LazyLock::new(|| build("quickstart"));
    BINARY.clone()
}

/// The binary under test: `ORAMA_BIN`, or the dev build with our crates optimised. Benchmarks use the release build
/// beside them.
pub fn orama_binary() -> PathBuf {
    static OPTIMISED: LazyLock<PathBuf> = LazyLock::new(|| build("optimised"));
    if let Some(path) = std::env::var_os("ORAMA_BIN") {
        return path.into();
    }
    if cfg!(debug_assertions) {
        // nextest's setup script has built it once for all tests.
        let built = std::env::var_os("TEST_ORAMA_OPTIMISED");
        return built.map_or_else(|| OPTIMISED.clone(), PathBuf::from);
    }
    let exe = std::env::current_exe().expect("the path of this program");
    exe.ancestors()
        .skip(1)
        .take(2)
        .map(|dir| dir.join("orama"))
        .find(|path| path.is_file())
        .unwrap_or_else(|| {
            panic!(
                "no orama beside {}; build it with `cargo build --release -p orama-node`",
                exe.display()
            )
        })
}

/// The release before this one, and the only other that forms a cluster with it.
pub const LAST_RELEASE: &str = "0.3.23";
/// A release that forms a cluster with [`LAST_RELEASE`], but not with this one.
pub const TOO_OLD_RELEASE: &str = "0.3.15";

/// The binary of an older release, which `scripts/build-older-release` has built.
pub fn older_release(version: &str) -> PathBuf {
    let path = target_dir().join("older").join(version).join("bin/orama");
    assert!(
        path.is_file(),
        "run `scripts/build-older-release {version}` first"
    );
    path
}
