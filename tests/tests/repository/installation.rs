//! The program as users install it: from a git URL, and from the packages that `scripts/package`
//! makes. Installed either way it starts a node in an empty directory, deploys a function to it
//! and calls it. Nothing is installed on this machine.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use orama_tests::documented::run;
use orama_tests::{orama_binary, target_dir};

fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().unwrap().to_owned()
}

#[track_caller]
fn must(command: &mut Command) -> String {
    let Output {
        status,
        stdout,
        stderr,
    } = command.output().unwrap();
    let said = String::from_utf8_lossy(&stdout).into_owned();
    let complaints = String::from_utf8_lossy(&stderr);
    assert!(status.success(), "{command:?}: {said}{complaints}");
    said
}

/// To a node that starts: a function is deployed and called.
const MAIN_JOB: &str = "\
    orama cluster status --wait\n\
    orama namespace create shop --save\n\
    orama function init hello\n\
    orama function deploy hello --namespace shop\n\
    orama function invoke hello --namespace shop --data '{\"name\": \"World\"}'\n";

async fn does_its_main_job(program: &Path, script: &str) {
    if let Some(said) = run("an installed program", program, script).await {
        assert!(said.contains("Hello, World!"), "{said}");
    }
}

#[tokio::test]
async fn from_a_git_url() {
    let dir = tempfile::tempdir().unwrap();
    // What is committed, as for everybody else. The libraries that the tests compiled are used
    // again; the program under test stays.
    must(
        Command::new(env!("CARGO"))
            .args(["install", "--locked", "--debug", "--no-track", "--git"])
            .arg(format!("file://{}", root().display()))
            .arg("orama-node")
            // This binary runs for seconds, which is not worth minutes of optimisation.
            .args(
                [
                    "proto", "sql", "mesh", "raft", "cluster", "web", "actors", "node",
                ]
                .map(|name| format!("--config=profile.dev.package.orama-{name}.opt-level=0")),
            )
            .arg("--config=profile.dev.incremental=false")
            .arg("--root")
            .arg(dir.path())
            .arg("--target-dir")
            .arg(dir.path().join("target"))
            .env("CARGO_BUILD_BUILD_DIR", target_dir())
            .current_dir(dir.path()),
    );
    let script = format!(
        "orama dev >dev.log 2>&1 &\nuntil grep -q 'Orama is running' dev.log; do sleep 0.1; done\n{MAIN_JOB}"
    );
    does_its_main_job(&dir.path().join("bin/orama"), &script).await;
}

/// `./check` installs what it needs; without root it names the command for somebody who may.
#[test]
fn missing_packages_are_named_to_those_who_are_not_root() {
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
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success(), "{said}");
    assert!(said.contains("no-such-package"), "{said}");
    assert!(said.contains("error: "), "{said}");
}

#[tokio::test]
async fn from_packages() {
    let dir = tempfile::tempdir().unwrap();
    let said = must(
        Command::new(root().join("scripts/package"))
            .arg(orama_binary())
            .arg(dir.path()),
    );
    let made = |ending: &str| said.lines().find(|line| line.ends_with(ending));
    from_an_archive(dir.path(), made(".tar.gz").unwrap());
    match made(".deb") {
        Some(package) => from_a_debian_package(dir.path(), package).await,
        None => println!("NOTICE: no dpkg-deb here: the Debian package is not covered"),
    }
}

fn from_an_archive(dir: &Path, archive: &str) {
    let unpack = ["--strip-components", "1", "-xzf", archive];
    must(Command::new("tar").args(unpack).current_dir(dir));
    let unit = fs::read_to_string(dir.join("lib/systemd/system/orama.service")).unwrap();
    assert!(unit.contains("ExecStart=/usr/local/bin/orama node run\n"));
    let version = must(Command::new(dir.join("bin/orama")).arg("--version"));
    assert!(version.starts_with("orama "), "{version}");
}

async fn from_a_debian_package(dir: &Path, package: &str) {
    // dpkg itself installs it, with its scripts, into a directory that has a database of its own.
    let system = dir.join("system");
    for made in ["info", "updates"] {
        fs::create_dir_all(system.join("var/lib/dpkg").join(made)).unwrap();
    }
    fs::write(system.join("var/lib/dpkg/status"), "").unwrap();
    let install = || {
        must(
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
    let kept = fs::read_to_string(&settings).unwrap();
    assert!(kept == secrets, "an upgrade keeps the secrets");

    // The service's own command with the service's own settings, as systemd would start it.
    let unit = fs::read_to_string(system.join("usr/lib/systemd/system/orama.service")).unwrap();
    assert!(unit.contains("\nUser=orama\n"), "{unit}");
    let documents = system.join("usr/share/doc/orama");
    for file in ["prometheus/rules.yaml", "grafana/cluster.json"] {
        assert!(documents.join("deploy").join(file).is_file(), "{file}");
    }
    let start = unit.lines().find_map(|l| l.strip_prefix("ExecStart="));
    let start = start.unwrap().strip_prefix("/usr/bin/").unwrap();
    let script = format!(
        "set -a; . {}; set +a\n\
         ORAMA_DATA_DIR=./data {start} >node.log 2>&1 &\n\
         {MAIN_JOB}\
         . {}; complete -p orama\n",
        settings.display(),
        system
            .join("usr/share/bash-completion/completions/orama")
            .display(),
    );
    does_its_main_job(&system.join("usr/bin/orama"), &script).await;
}
