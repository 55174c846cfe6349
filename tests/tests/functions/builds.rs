//! What `orama function build` makes a module from, and when it compiles, with real compilers.
//! A script that hands everything to Go stands in for TinyGo.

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

/// Gives a file the time of a copy or a backup that kept it.
fn make_old(file: &Path) {
    let file = fs::File::options().write(true).open(file).unwrap();
    file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
}

/// Builds; answers whether that was needed.
async fn built(orama: &Orama, dir: &Path) -> bool {
    let said = orama.ok_in(dir, &["function", "build"]).await;
    assert_ne!(
        said.contains("Built "),
        said.contains("up to date"),
        "{said}"
    );
    said.contains("Built ")
}

fn has(dir: &Path, text: &str) -> bool {
    let module = fs::read(dir.join("function.wasm")).unwrap();
    module
        .windows(text.len())
        .any(|part| part == text.as_bytes())
}

#[tokio::test(flavor = "multi_thread")]
async fn functions_that_share_a_target_directory_stay_apart() {
    let orama = Orama::new().with_rust();
    let shared = orama.home().join("shared");
    let orama = orama.env("CARGO_TARGET_DIR", shared.to_str().unwrap());
    let (a, b) = (
        project(&orama, "aa", "rust").await,
        project(&orama, "bb", "rust").await,
    );
    replace(&b.join("src/main.rs"), "Hello", "Goodbye");
    replace(
        &b.join("fn/src/lib.rs"),
        "the input is no JSON",
        "bb expects JSON",
    );
    for dir in [&a, &b] {
        assert!(built(&orama, dir).await);
    }
    assert!(has(&a, "Hello") && has(&a, "the input is no JSON"));
    assert!(has(&b, "Goodbye") && has(&b, "bb expects JSON"));
    for dir in [&a, &b] {
        assert!(
            !built(&orama, dir).await,
            "the second build has the first one's work"
        );
    }
    // The directory may also be in the settings of the function.
    for dir in [&a, &b] {
        let yaml = fs::read_to_string(dir.join("function.yaml")).unwrap();
        let flags = "build: {flags: --target-dir ../other}\n";
        fs::write(dir.join("function.yaml"), yaml + flags).unwrap();
        assert!(built(&orama, dir).await);
    }
    assert!(has(&a, "Hello") && has(&b, "Goodbye"));

    // A backup that is put back has the time of the backup, which is older than the build.
    replace(&a.join("src/main.rs"), "Hello", "Welcome");
    make_old(&a.join("src/main.rs"));
    assert!(built(&orama, &a).await);
    assert!(has(&a, "Welcome"));
}

#[tokio::test(flavor = "multi_thread")]
async fn functions_of_one_workspace_build_and_compilers_are_heard() {
    let orama = Orama::new().with_rust();
    let root = "[workspace]\nmembers = [\"hall\", \"door\"]\nresolver = \"2\"\n\n[profile.small]\ninherits = \"release\"\n";
    fs::write(orama.home().join("Cargo.toml"), root).unwrap();
    let (hall, door) = (
        project(&orama, "hall", "rust").await,
        project(&orama, "door", "rust").await,
    );
    for (name, dir) in [("hall", &hall), ("door", &door)] {
        let own = "\n[workspace]\nexclude = [\"fn\"]\n";
        replace(&dir.join("Cargo.toml"), own, "\n");
        let yaml = format!("name: {name}\nbuild: {{language: rust, flags: --profile=small}}\n");
        fs::write(dir.join("function.yaml"), yaml).unwrap();
    }
    assert!(built(&orama, &hall).await && built(&orama, &door).await);
    replace(&hall.join("src/main.rs"), "Ok(object!", "Ok(7 + object!");
    let failed = orama.run_in(&hall, &["function", "build", "--json"]).await;
    let failed = failed.expect_code(6);
    assert!(failed.stderr.contains("src/main.rs"), "{failed:?}");
    let said: serde_json::Value = serde_json::from_str(&failed.stdout).unwrap();
    assert_eq!(said["exit_code"], 6);
}

/// Makes a `tinygo` that compiles by Go, and notes that in the file it answers.
fn stand_in_for_tinygo(bin: &Path) -> PathBuf {
    let (program, compiled) = (bin.join("tinygo"), bin.join("compiled"));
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
        compiled.display()
    );
    fs::create_dir_all(bin).unwrap();
    fs::write(&program, text).unwrap();
    fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).unwrap();
    compiled
}

const GROWS: &str = r#"package main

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
async fn go_is_compiled_when_something_that_goes_in_has_changed() {
    let orama = Orama::new();
    let bin = orama.home().join("bin");
    let compiled = stand_in_for_tinygo(&bin);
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
    fs::write(&main, GROWS).unwrap();
    replace(
        &dir.join("go.mod"),
        "require orama/fn v0.0.0",
        "require orama/fn v0.0.0\n\nrequire example.com/words v0.0.0\n\nreplace example.com/words => ../words",
    );
    let neighbour = orama.home().join("words");
    fs::create_dir(&neighbour).unwrap();
    fs::write(
        neighbour.join("go.mod"),
        "module example.com/words\n\ngo 1.21\n",
    )
    .unwrap();
    fs::write(
        neighbour.join("words.go"),
        "package words\n\nconst Word = \"first\"\n",
    )
    .unwrap();
    fs::write(dir.join("word.txt"), "embedded").unwrap();

    assert!(built(&orama, &dir).await);
    assert!(!built(&orama, &dir).await);
    // Another time is no other content.
    make_old(&main);
    assert!(!built(&orama, &dir).await);
    let yaml = dir.join("function.yaml");
    replace(&yaml, "memory: 64", "memory: 32");
    assert!(!built(&orama, &dir).await);

    let changes: [(&Path, &str, &str); 4] = [
        (&neighbour.join("words.go"), "first", "second"),
        (&dir.join("word.txt"), "embedded", "changed"),
        (&yaml, "memory: 32", "build: {flags: -tags=paid}"),
        (&yaml, "build:", "ws_persistent: true\nbuild:"),
    ];
    for (file, from, to) in changes {
        replace(file, from, to);
        make_old(file);
        assert!(built(&orama, &dir).await, "{from} became {to}");
        assert!(!built(&orama, &dir).await);
    }
    assert!(has(&dir, "second") && has(&dir, "changed"));
    // What the environment says, and a module that is not the one that was built.
    let orama = orama.env("GOFLAGS", "-tags=other");
    assert!(built(&orama, &dir).await);
    fs::write(dir.join("function.wasm"), guests::constant("1")).unwrap();
    assert!(built(&orama, &dir).await);
    let compiled = fs::read_to_string(compiled).unwrap();
    assert_eq!(compiled.lines().count(), 7, "{compiled}");
}

const SAYS_A_WORD: &str = r#"package main

import (
	"fmt"

	"function.local/in-go/words"
)

func main() { fmt.Print(words.Word) }
"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_module_made_by_hand_is_older_than_a_neighbour_that_changed() {
    let node = Node::start().await;
    let tenant = node.tenant("neighbours").await;
    let orama = Orama::of(&tenant).with_rust();
    // In Go a package of the same module, in Rust a crate beside the project.
    let dir = project(&orama, "in-go", "go").await;
    let package = dir.join("cmd");
    fs::create_dir(&package).unwrap();
    fs::rename(dir.join("function.yaml"), package.join("function.yaml")).unwrap();
    fs::rename(dir.join("function.go"), package.join("function.go")).unwrap();
    let code = "package words\n\nconst Word = \"built\"\n";
    fs::create_dir(dir.join("words")).unwrap();
    fs::write(dir.join("words/words.go"), code).unwrap();
    fs::write(package.join("function.go"), SAYS_A_WORD).unwrap();

    let rust = project(&orama, "in-rust", "rust").await;
    let crate_beside = orama.home().join("fn-of-all");
    fs::rename(rust.join("fn"), &crate_beside).unwrap();
    replace(&rust.join("Cargo.toml"), "\"fn\"", "\"../fn-of-all\"");
    fs::write(
        rust.join("src/main.rs"),
        "fn main() {\n    orama_fn::run(|_| Ok::<_, String>(b\"built\".to_vec()));\n}\n",
    )
    .unwrap();

    for (dir, name, changed) in [
        (&package, "in-go", dir.join("words/words.go")),
        (&rust, "in-rust", crate_beside.join("src/lib.rs")),
    ] {
        let deployed = async || {
            orama.ok_in(dir, &["function", "deploy"]).await;
            let reply = tenant.invoke(name, "").await.expect(200);
            reply.json()["output"].as_str().unwrap().to_owned()
        };
        fs::write(dir.join("function.wasm"), guests::constant("by hand")).unwrap();
        assert_eq!(deployed().await, "by hand");
        let text = fs::read_to_string(&changed).unwrap();
        fs::write(&changed, text + "\n").unwrap();
        assert_eq!(deployed().await, "built", "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn builds_of_one_project_take_turns() {
    let orama = Orama::new();
    let dir = project(&orama, "busy", "go").await;
    fs::write(dir.join("made"), guests::constant("1")).unwrap();
    // Fails when another one is at work.
    let command = "mkdir working && sleep 1 && cp made function.wasm && rmdir working";
    let yaml = format!("name: busy\nbuild: {{command: {command}}}\n");
    fs::write(dir.join("function.yaml"), yaml).unwrap();
    let build = || orama.run_in(&dir, &["function", "build"]);
    let (one, other) = tokio::join!(build(), build());
    assert_eq!((one.code, other.code), (0, 0), "{one:?} {other:?}");
    let waits = |said: &str| said.contains("Waiting for another build");
    assert_ne!(waits(&one.stderr), waits(&other.stderr));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_home_that_may_not_be_written_is_none() {
    let orama = Orama::new();
    let dir = project(&orama, "homeless", "go").await;
    // Without imports, because Go starts with an empty cache.
    let code = "package main\n\nfunc main() { println(\"Hello\") }\n";
    fs::write(dir.join("function.go"), code).unwrap();
    for expected in ["Built ", "up to date"] {
        // Nobody, root included, can make a directory there.
        let mut command = orama.command(&dir, &["function", "build"]);
        command
            .env("HOME", "/dev/null")
            .env("ORAMA_HOME", "/dev/null/.orama")
            .env("TMPDIR", orama.home())
            .env_remove("GOCACHE");
        let output = command.output().await.unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{said}");
        let said = String::from_utf8_lossy(&output.stdout);
        assert!(said.contains(expected), "{said}");
    }
    assert!(has(&dir, "Hello"));
}
