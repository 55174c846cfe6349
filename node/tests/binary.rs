//! The binary starts, also as the compiler of modules.

use std::io::Write;
use std::process::{Command, Output, Stdio};

#[test]
fn version_flag_prints_the_version() {
    let output = Command::new(env!("CARGO_BIN_EXE_orama"))
        .arg("--version")
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{output:?}");
    assert!(printed.starts_with("orama "), "{printed}");
    assert!(printed.contains(env!("CARGO_PKG_VERSION")), "{printed}");
}

#[test]
fn compile_module_compiles_stdin() {
    let compile = |module: &[u8]| -> Output {
        let mut child = Command::new(env!("CARGO_BIN_EXE_orama"))
            .arg("compile-module")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        child.stdin.take().unwrap().write_all(module).unwrap();
        child.wait_with_output().unwrap()
    };
    let good = compile(b"\0asm\x01\0\0\0");
    assert!(good.status.success(), "{good:?}");
    assert!(good.stdout.starts_with(b"\x7fELF"));
    let bad = compile(b"\0asm\x01\0\0\0\xff");
    assert_eq!(bad.status.code(), Some(1));
    assert!(bad.stdout.is_empty() && !bad.stderr.is_empty());
}

#[test]
fn compiler_sets_resource_limits_before_reading_input() {
    let mut child = Command::new(env!("CARGO_BIN_EXE_orama"))
        .arg("compile-module")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let limits = format!("/proc/{}/limits", child.id());
    let limit = |name: &str| -> Option<u64> {
        let text = std::fs::read_to_string(&limits).unwrap();
        let line = text.lines().find(|line| line.starts_with(name)).unwrap();
        let hard = line.split_whitespace().rev().nth(1).unwrap();
        hard.parse().ok()
    };
    // The CPU limit is set after the memory limit. The core file limit may already be 0, so it proves nothing.
    while limit("Max cpu time") != Some(120) {
        std::thread::yield_now();
    }
    assert_eq!(limit("Max data size"), Some(2048 * 1024 * 1024));
    drop(child.stdin.take());
    // Empty input is not a valid module.
    assert_eq!(child.wait().unwrap().code(), Some(1));
}
