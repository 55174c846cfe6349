//! The inputs and rebuild rules of `orama function build`, with real compilers. A script that calls Go stands in for
//! TinyGo.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use orama_tests::{Node, Orama, guests};

/// A project that `orama function init` made.
async fn project(orama: &Orama, name: &str, language: &str) -> PathBuf {
    let words = ["function", "init", name, "--language", language];
    orama.ok(&words).await;
    orama.home().join(name)
}

fn replace(file: &Path, from: &str, to: &str) {
    let text = fs::read_to_string(file).unwrap();
    assert!(text.contains(from), "{}: {text}", file.display());
    fs::write(file, text.replace(from, to)).unwrap();
}

/// Sets an old modification time, as a restore from a backup would.
fn make_old(file: &Path) {
    let file = fs::File::options().write(true).open(file).unwrap();
    file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
}

/// Builds, and returns whether the module was recompiled.
async fn build_recompiles(orama: &Orama, dir: &Path) -> bool {
    let output = orama.ok_in(dir, &["function", "build"]).await;
    assert_ne!(
        output.contains("Built "),
        output.contains("up to date"),
        "{output}"
    );
    output.contains("Built ")
}

fn module_contains(dir: &Path, text: &str) -> bool {
    let module = fs::read(dir.join("function.wasm")).unwrap();
    module
        .windows(text.len())
        .any(|part| part == text.as_bytes())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes over a minute; `./check --full` runs it"]
async fn functions_can_share_a_cargo_target_directory() {
    let orama = Orama::new().with_rust();
    let shared = orama.home().join("shared");
    let orama = orama.env("CARGO_TARGET_DIR", shared.to_str().unwrap());
    let a = project(&orama, "aa", "rust").await;
    let b = project(&orama, "bb", "rust").await;
    replace(&b.join("src/main.rs"), "Hello", "Goodbye");
    replace(
        &b.join("fn/src/lib.rs"),
        "the input is no JSON",
        "bb expects JSON",
    );
    for dir in [&a, &b] {
        assert!(build_recompiles(&orama, dir).await);
    }
    assert!(module_contains(&a, "Hello") && module_contains(&a, "the input is no JSON"));
    assert!(module_contains(&b, "Goodbye") && module_contains(&b, "bb expects JSON"));
    for dir in [&a, &b] {
        assert!(
            !build_recompiles(&orama, dir).await,
            "the second build must be up to date"
        );
    }
    // The target directory can also be set in function.yaml.
    for dir in [&a, &b] {
        let yaml = fs::read_to_string(dir.join("function.yaml")).unwrap();
        let flags = "build: {flags: --target-dir ../other}\n";
        fs::write(dir.join("function.yaml"), yaml + flags).unwrap();
        assert!(build_recompiles(&orama, dir).await);
    }
    assert!(module_contains(&a, "Hello") && module_contains(&b, "Goodbye"));

    // A changed file triggers a build even if its modification time is older than the last build.
    replace(&a.join("src/main.rs"), "Hello", "Welcome");
    make_old(&a.join("src/main.rs"));
    assert!(build_recompiles(&orama, &a).await);
    assert!(module_contains(&a, "Welcome"));
}

#[tokio::test(flavor = "multi_thread")]
async fn workspace_members_build_and_compiler_errors_are_shown() {
    let orama = Orama::new().with_rust();
    let root = "[workspace]\nmembers = [\"hall\", \"door\"]\nresolver = \"2\"\n\n[profile.small]\ninherits = \"release\"\n";
    fs::write(orama.home().join("Cargo.toml"), root).unwrap();
    let hall = project(&orama, "hall", "rust").await;
    let door = project(&orama, "door", "rust").await;
    for (name, dir) in [("hall", &hall), ("door", &door)] {
        let workspace_section = "\n[workspace]\nexclude = [\"fn\"]\n";
        replace(&dir.join("Cargo.toml"), workspace_section, "\n");
        let yaml = format!("name: {name}\nbuild: {{language: rust, flags: --profile=small}}\n");
        fs::write(dir.join("function.yaml"), yaml).unwrap();
    }
    assert!(build_recompiles(&orama, &hall).await && build_recompiles(&orama, &door).await);
    replace(&hall.join("src/main.rs"), "Ok(object!", "Ok(7 + object!");
    let failed = orama
        .run_in(&hall, &["function", "build", "--json"])
        .await
        .expect_code(6);
    assert!(failed.stderr.contains("src/main.rs"), "{failed:?}");
    let output: serde_json::Value = serde_json::from_str(&failed.stdout).unwrap();
    assert_eq!(output["exit_code"], 6);
}

/// Creates a fake `tinygo` that calls Go. Returns the file in which it logs each build.
fn stand_in_for_tinygo(bin: &Path) -> PathBuf {
    let program = bin.join("tinygo");
    let build_log = bin.join("compiled");
    let text = format!(
        r#"#!/bin/sh
export GOOS=wasip1 GOARCH=wasm CGO_ENABLED=0
[ "$1" = version ] && exec echo "tinygo version 0.40.0"
[ "$1" = build ] && echo build >> {}
# With this flag, the standard library is in the cache already.
[ "$1" = build ] && shift && set -- build -trimpath "$@"
# Go has none of these flags.
for word in "$@"; do
    shift
    case $word in -target | wasi | -opt=2 | -no-debug) ;; *) set -- "$@" "$word" ;; esac
done
exec go "$@"
"#,
        build_log.display()
    );
    fs::create_dir_all(bin).unwrap();
    fs::write(&program, text).unwrap();
    fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).unwrap();
    build_log
}

const GO_WITH_DEPENDENCIES: &str = r#"package main

import (
	_ "embed"

	"example.com/words"
	"orama/fn"
)

//go:embed word.txt
var word string

func main() {
	fn.Handle(func(string) (string, error) { return word + words.Word, nil })
}
"#;

#[tokio::test(flavor = "multi_thread")]
async fn go_is_rebuilt_only_when_an_input_changes() {
    let orama = Orama::new();
    let bin = orama.home().join("bin");
    let build_log = stand_in_for_tinygo(&bin);
    let go = guests::go_toolchain();
    let path = [
        bin.as_path(),
        go.parent().unwrap(),
        Path::new("/usr/bin:/bin"),
    ]
    .map(|dir: &Path| dir.to_str().unwrap())
    .join(":");
    let orama = orama.env("PATH", path);
    let dir = project(&orama, "grows", "go").await;
    let main = dir.join("function.go");
    fs::write(&main, GO_WITH_DEPENDENCIES).unwrap();
    replace(
        &dir.join("go.mod"),
        "require orama/fn v0.0.0",
        "require orama/fn v0.0.0\n\nrequire example.com/words v0.0.0\n\nreplace example.com/words => ../words",
    );
    let dependency = orama.home().join("words");
    fs::create_dir(&dependency).unwrap();
    fs::write(
        dependency.join("go.mod"),
        "module example.com/words\n\ngo 1.21\n",
    )
    .unwrap();
    fs::write(
        dependency.join("words.go"),
        "package words\n\nconst Word = \"first\"\n",
    )
    .unwrap();
    fs::write(dir.join("word.txt"), "embedded").unwrap();

    assert!(build_recompiles(&orama, &dir).await);
    assert!(!build_recompiles(&orama, &dir).await);
    // A changed modification time alone triggers no build.
    make_old(&main);
    assert!(!build_recompiles(&orama, &dir).await);
    let yaml = dir.join("function.yaml");
    replace(&yaml, "memory: 64", "memory: 32");
    assert!(!build_recompiles(&orama, &dir).await);

    let changes: [(&Path, &str, &str); 4] = [
        (&dependency.join("words.go"), "first", "second"),
        (&dir.join("word.txt"), "embedded", "changed"),
        (&yaml, "memory: 32", "build: {flags: -tags=paid}"),
        (&yaml, "build:", "ws_persistent: true\nbuild:"),
    ];
    for (file, from, to) in changes {
        replace(file, from, to);
        make_old(file);
        assert!(build_recompiles(&orama, &dir).await, "{from} became {to}");
        assert!(!build_recompiles(&orama, &dir).await);
    }
    assert!(module_contains(&dir, "second") && module_contains(&dir, "changed"));
    // Changed compiler variables trigger a build, and so does a replaced module.
    let orama = orama.env("GOFLAGS", "-tags=other");
    assert!(build_recompiles(&orama, &dir).await);
    fs::write(dir.join("function.wasm"), guests::constant("1")).unwrap();
    assert!(build_recompiles(&orama, &dir).await);
    let build_log = fs::read_to_string(build_log).unwrap();
    assert_eq!(build_log.lines().count(), 7, "{build_log}");
}

const PRINTS_WORD: &str = r#"package main

import (
	"fmt"

	"function.local/in-go/words"
)

func main() { fmt.Print(words.Word) }
"#;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn prebuilt_module_is_rebuilt_when_a_dependency_is_newer() {
    let node = Node::start().await;
    let tenant = node.tenant("neighbours").await;
    let orama = Orama::for_tenant(&tenant).with_rust();
    // The dependency is a package of the same module in Go, and a sibling crate in Rust.
    let dir = project(&orama, "in-go", "go").await;
    let package = dir.join("cmd");
    fs::create_dir(&package).unwrap();
    fs::rename(dir.join("function.yaml"), package.join("function.yaml")).unwrap();
    fs::rename(dir.join("function.go"), package.join("function.go")).unwrap();
    let code = "package words\n\nconst Word = \"built\"\n";
    fs::create_dir(dir.join("words")).unwrap();
    fs::write(dir.join("words/words.go"), code).unwrap();
    fs::write(package.join("function.go"), PRINTS_WORD).unwrap();

    let rust = project(&orama, "in-rust", "rust").await;
    let sibling_crate = orama.home().join("fn-of-all");
    fs::rename(rust.join("fn"), &sibling_crate).unwrap();
    replace(&rust.join("Cargo.toml"), "\"fn\"", "\"../fn-of-all\"");
    fs::write(
        rust.join("src/main.rs"),
        "fn main() {\n    orama_fn::run(|_| Ok::<_, String>(b\"built\".to_vec()));\n}\n",
    )
    .unwrap();

    for (dir, name, changed) in [
        (&package, "in-go", dir.join("words/words.go")),
        (&rust, "in-rust", sibling_crate.join("src/lib.rs")),
    ] {
        let deploy_and_invoke = async || {
            orama.ok_in(dir, &["function", "deploy"]).await;
            let reply = tenant.invoke(name, "").await.expect(200);
            reply.json()["output"].as_str().unwrap().to_owned()
        };
        fs::write(dir.join("function.wasm"), guests::constant("by hand")).unwrap();
        assert_eq!(deploy_and_invoke().await, "by hand");
        let text = fs::read_to_string(&changed).unwrap();
        fs::write(&changed, text + "\n").unwrap();
        assert_eq!(deploy_and_invoke().await, "built", "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_builds_of_one_project_are_serialized() {
    let orama = Orama::new();
    let dir = project(&orama, "busy", "go").await;
    fs::write(dir.join("made"), guests::constant("1")).unwrap();
    // This command fails if two builds overlap.
    let command = "mkdir working && sleep 1 && cp made function.wasm && rmdir working";
    let yaml = format!("name: busy\nbuild: {{command: {command}}}\n");
    fs::write(dir.join("function.yaml"), yaml).unwrap();
    let build = || orama.run_in(&dir, &["function", "build"]);
    let (one, other) = tokio::join!(build(), build());
    assert_eq!((one.code, other.code), (0, 0), "{one:?} {other:?}");
    let waits = |output: &str| output.contains("Waiting for another build");
    assert_ne!(waits(&one.stderr), waits(&other.stderr));
}

#[tokio::test(flavor = "multi_thread")]
async fn build_without_a_writable_home_shows_the_compilers_error() {
    let orama = Orama::new();
    let dir = project(&orama, "homeless", "go").await;
    // Not even root can create a directory below /dev/null.
    let mut command = orama.command(&dir, &["function", "build"]);
    command.env("HOME", "/dev/null").env_remove("GOCACHE");
    let output = command.output().await.unwrap();
    let printed = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(6), "{printed}");
    assert!(printed.contains("/dev/null/.cache"), "{printed}");
}
