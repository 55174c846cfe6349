//! Installs the binary from a git URL and from the packages of `scripts/package`, then starts a node, deploys a
//! function and invokes it. Everything is installed into temporary directories.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use orama_tests::documented::run;
use orama_tests::{orama_binary, target_dir};
use serde_json::Value;

fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().unwrap().to_owned()
}

#[track_caller]
fn run_ok(command: &mut Command) -> String {
    let Output {
        status,
        stdout,
        stderr,
    } = command.output().unwrap();
    let output = String::from_utf8_lossy(&stdout).into_owned();
    let errors = String::from_utf8_lossy(&stderr);
    assert!(status.success(), "{command:?}: {output}{errors}");
    output
}

/// Waits for a starting node, then deploys and invokes a function.
const SMOKE_TEST: &str = "\
    orama cluster status --wait\n\
    orama namespace create shop --save\n\
    orama function init hello\n\
    orama function deploy hello --namespace shop\n\
    orama function invoke hello --namespace shop --data '{\"name\": \"World\"}'\n";

async fn smoke_test(program: &Path, script: &str) {
    if let Some(output) = run("an installed program", program, script).await {
        assert!(output.contains("Hello, World!"), "{output}");
    }
}

/// Removes what cargo compiled from a git checkout. It assumes that a checkout never changes, so it would reuse these
/// files for the next commit with the same version.
fn remove_checkout_artifacts(messages: &[u8]) {
    for line in String::from_utf8_lossy(messages).lines() {
        let message: Value = serde_json::from_str(line).unwrap();
        let manifest = message["manifest_path"].as_str().unwrap_or_default();
        if manifest.contains("/git/checkouts/") {
            for file in message["filenames"].as_array().into_iter().flatten() {
                // Cargo has already moved the binary.
                let _ = fs::remove_file(file.as_str().unwrap());
            }
        }
    }
}

#[tokio::test]
async fn from_a_git_url_the_binary_installs_and_runs() {
    let dir = tempfile::tempdir().unwrap();
    let mut cargo = Command::new(env!("CARGO"));
    // The test runner sets these. Build scripts watch them, so this build and the next would both compile ring again.
    for (name, _) in std::env::vars() {
        if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(name);
        }
    }
    // Install the committed code, as a user would. This reuses the compiled dependencies, and does not replace the
    // binary under test.
    let output = cargo
        .args(["install", "--locked", "--debug", "--no-track", "--git"])
        .arg(format!("file://{}", root().display()))
        .arg("orama-node")
        .arg("--config=profile.dev.incremental=false")
        .arg("--message-format=json-render-diagnostics")
        .arg("--root")
        .arg(dir.path())
        .arg("--target-dir")
        .arg(dir.path().join("target"))
        .env("CARGO_BUILD_BUILD_DIR", target_dir())
        .current_dir(dir.path())
        .output()
        .unwrap();
    remove_checkout_artifacts(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    let script = format!(
        "orama dev >dev.log 2>&1 &\nuntil grep -q 'Orama is running' dev.log; do sleep 0.1; done\n{SMOKE_TEST}"
    );
    smoke_test(&dir.path().join("bin/orama"), &script).await;
}

/// `./check` installs the packages that it needs. Without root, it prints the command to run instead.
#[test]
fn missing_packages_are_reported_without_root() {
    let script = fs::File::open(root().join("scripts/install-packages.sh")).unwrap();
    let mut command = Command::new("bash");
    if rustix::process::geteuid().is_root() {
        command = Command::new("setpriv");
        command.args(["--reuid=65534", "--regid=65534", "--clear-groups", "bash"]);
    }
    let output = command
        .args(["-s", "--", "no-such-package"])
        .stdin(script)
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success(), "{printed}");
    assert!(printed.contains("no-such-package"), "{printed}");
    assert!(printed.contains("error: "), "{printed}");
}

/// Runs `scripts/prepare-build`, which must fail, with `bin` first on PATH. Returns its error.
fn preparation_error(gigabytes: &str, bin: &Path) -> String {
    let path = format!("{}:{}", bin.display(), std::env::var("PATH").unwrap());
    let mut command = Command::new(root().join("scripts/prepare-build"));
    command.env("CARGO_TARGET_DIR", bin.join("no/target/yet"));
    let output = command.arg(gigabytes).env("PATH", path).output().unwrap();
    assert!(!output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn a_small_disk_and_an_old_rust_are_named_before_the_build() {
    let bin = tempfile::tempdir().unwrap();
    let error = preparation_error("9000000", bin.path());
    assert!(error.contains("needs 9000000 GB of free disk"), "{error}");

    let rustc = bin.path().join("rustc");
    fs::write(&rustc, "#!/bin/sh\necho rustc 1.63.0").unwrap();
    fs::set_permissions(&rustc, PermissionsExt::from_mode(0o755)).unwrap();
    let error = preparation_error("1", bin.path());
    let needed = format!("Rust {} or newer", env!("CARGO_PKG_RUST_VERSION"));
    assert!(error.contains(&needed), "{error}");
    assert!(error.contains("rustc 1.63.0"), "{error}");
}

#[tokio::test]
async fn from_packages_the_binary_installs_and_runs() {
    let dir = tempfile::tempdir().unwrap();
    let output = run_ok(
        Command::new(root().join("scripts/package"))
            .arg(orama_binary())
            .arg(dir.path()),
    );
    let artifact = |ending: &str| output.lines().find(|line| line.ends_with(ending));
    from_an_archive(dir.path(), artifact(".tar.gz").unwrap());
    match artifact(".deb") {
        Some(package) => from_a_debian_package(dir.path(), package).await,
        None => orama_proto::report_skipped!("the Debian package needs dpkg-deb"),
    }
}

fn from_an_archive(dir: &Path, archive: &str) {
    let unpack = ["--strip-components", "1", "-xzf", archive];
    run_ok(Command::new("tar").args(unpack).current_dir(dir));
    let unit = fs::read_to_string(dir.join("lib/systemd/system/orama.service")).unwrap();
    assert!(unit.contains("ExecStart=/usr/local/bin/orama node run\n"));
    let version = run_ok(Command::new(dir.join("bin/orama")).arg("--version"));
    assert!(version.starts_with("orama "), "{version}");
}

async fn from_a_debian_package(dir: &Path, package: &str) {
    // Run dpkg and the package's scripts against a temporary root with its own package database.
    let system = dir.join("system");
    for subdir in ["info", "updates"] {
        fs::create_dir_all(system.join("var/lib/dpkg").join(subdir)).unwrap();
    }
    fs::write(system.join("var/lib/dpkg/status"), "").unwrap();
    let install = || {
        run_ok(
            Command::new("dpkg")
                .args(["--force-script-chrootless", "--force-not-root"])
                .args(["--force-depends", "--force-bad-path"])
                .arg(format!("--root={}", system.display()))
                .arg("--install")
                .arg(package),
        )
    };
    install();
    let settings = system.join("etc/orama/orama.env");
    let mode = fs::metadata(&settings).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600, "the secrets are for root only");
    let secrets = fs::read_to_string(&settings).unwrap();
    install();
    let after_upgrade = fs::read_to_string(&settings).unwrap();
    assert!(after_upgrade == secrets, "an upgrade keeps the secrets");

    // Start the node with the unit's command and settings, as systemd would.
    let unit = fs::read_to_string(system.join("usr/lib/systemd/system/orama.service")).unwrap();
    assert!(unit.contains("\nUser=orama\n"), "{unit}");
    let documents = system.join("usr/share/doc/orama");
    for file in ["prometheus/rules.yaml", "grafana/cluster.json"] {
        assert!(documents.join("deploy").join(file).is_file(), "{file}");
    }
    let start = unit
        .lines()
        .find_map(|l| l.strip_prefix("ExecStart="))
        .unwrap()
        .strip_prefix("/usr/bin/")
        .unwrap();
    let script = format!(
        "set -a; . {}; set +a\n\
         ORAMA_DATA_DIR=./data {start} >node.log 2>&1 &\n\
         {SMOKE_TEST}\
         . {}; complete -p orama\n",
        settings.display(),
        system
            .join("usr/share/bash-completion/completions/orama")
            .display(),
    );
    smoke_test(&system.join("usr/bin/orama"), &script).await;
}
