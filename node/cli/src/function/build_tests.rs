//! Tests of builds with scripts in place of compilers.

use super::*;
use orama_proto::manifest::Manifest;
use std::os::unix::fs::PermissionsExt;

fn project(dir: &Path, yaml: &str) -> Project {
    Project {
        dir: dir.to_owned(),
        manifest: Manifest::parse(&format!("name: f\n{yaml}")).unwrap(),
        wrangler: None,
    }
}

fn built(project: &Project, tool: &Tool) -> Result<BuildOutput, CliError> {
    let mut quiet = Output::to(false, std::io::sink(), std::io::sink());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(build(project, tool, &project.dir.join("home"), &mut quiet))
}

/// Creates a compiler that runs `script` with its `-o` argument in `$out`.
fn compiler(dir: &Path, script: &str) -> PathBuf {
    let path = dir.join("compiler");
    let text = format!(
        "#!/bin/sh\n[ \"$1\" = env ] && {{ echo go1.27; exit 0; }}\nout=$3\nargs=\"$*\"\n{script}\n"
    );
    fs::write(&path, text).unwrap();
    fs::set_permissions(&path, PermissionsExt::from_mode(0o755)).unwrap();
    path
}

fn wasm_files(dir: &Path) -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(dir)
        .unwrap()
        .map(|e| e.unwrap().file_name().into_string().unwrap())
        .filter(|n| n.contains("wasm"))
        .collect();
    names.sort();
    names
}

const WRITE: &str = r"printf '\0asm\001\0\0\0' > $out";

#[test]
fn built_module_has_the_start_time_of_the_build() {
    let dir = tempfile::tempdir().unwrap();
    let tools = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("function.go"), "").unwrap();
    fs::write(dir.path().join(WASM), "old").unwrap();
    // A source saved while the compiler runs.
    let script = format!("{WRITE}\nsleep 0.05; touch function.go");
    let tool = Tool::Go(compiler(tools.path(), &script));
    let project = project(dir.path(), "");
    let built = built(&project, &tool).unwrap();
    assert_eq!((built.bytes, built.tool), (8 + MARK.len(), "go"));
    assert_eq!(wasm_files(dir.path()), [WASM]);
    assert!(matches!(
        project.freshness().unwrap(),
        super::super::project::Freshness::Older(_)
    ));
}

#[test]
fn failed_build_leaves_no_partial_file() {
    let tools = tempfile::tempdir().unwrap();
    for script in [
        format!("{WRITE}\nexit 3"),
        "echo no wasm > $out".to_owned(),
        "true".to_owned(),
    ] {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("function.go"), "").unwrap();
        fs::write(dir.path().join(WASM), "old").unwrap();
        let tool = Tool::TinyGo(compiler(tools.path(), &script));
        assert!(built(&project(dir.path(), ""), &tool).is_err());
        assert_eq!(wasm_files(dir.path()), [WASM], "{script}");
        assert_eq!(fs::read(dir.path().join(WASM)).unwrap(), b"old");
    }
}

#[test]
fn go_builds_the_directory_and_downloads_only_with_go_sum() {
    let outer = tempfile::tempdir().unwrap();
    let dir = outer.path().join("functions/f");
    fs::create_dir_all(&dir).unwrap();
    let tools = tempfile::tempdir().unwrap();
    for file in ["b.go", "a.go", "a_test.go"] {
        fs::write(dir.join(file), "").unwrap();
    }
    let script = format!("{WRITE}\necho \"$args|$GO111MODULE|$GOPROXY\" > said");
    let compiler = compiler(tools.path(), &script);
    let project = project(&dir, "build: {flags: -tags=a  -v}");
    let output = |tool: Tool| {
        built(&project, &tool).unwrap();
        let output = fs::read_to_string(dir.join("said")).unwrap();
        assert!(output.contains(" -tags=a -v|"), "{output}");
        assert!(!output.contains(".go"), "no file is named: {output}");
        output.split_once('|').unwrap().1.to_owned()
    };
    let go = || Tool::Go(compiler.clone());
    assert_eq!(output(go()), "off|off\n");
    assert_eq!(output(Tool::TinyGo(compiler.clone())), "off|off\n");
    // A package of a larger module.
    fs::write(outer.path().join("go.mod"), "").unwrap();
    assert_eq!(output(go()), "|off\n");
    fs::write(outer.path().join("go.sum"), "").unwrap();
    assert!(!output(go()).ends_with("|off\n"));
    fs::write(dir.join("go.mod"), "").unwrap();
    assert_eq!(output(go()), "|off\n");
}

#[test]
fn old_tinygo_error_names_the_required_version() {
    let dir = tempfile::tempdir().unwrap();
    let tools = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("function.go"), "").unwrap();
    let build = |version: &str| {
        let output = format!("tinygo version {version} linux/amd64 (using go version go1.23)");
        let script = format!("[ \"$1\" = version ] && {{ echo '{output}'; exit 0; }}\n{WRITE}");
        let tool = Tool::TinyGo(compiler(tools.path(), &script));
        built(&project(dir.path(), "ws_persistent: true"), &tool)
    };
    let error = build("0.33.0").map(|_| ()).unwrap_err().to_string();
    assert!(error.contains("needs TinyGo 0.34 or newer"), "{error}");
    build("0.34.0").unwrap();
}

#[test]
fn module_that_exports_handle_is_built_as_a_reactor() {
    let dir = tempfile::tempdir().unwrap();
    let tools = tempfile::tempdir().unwrap();
    let module = |name: &str, exports: &str| {
        let text = format!("(module (func $f) {exports})");
        fs::write(tools.path().join(name), wat::parse_str(text).unwrap()).unwrap();
    };
    module(
        "program",
        r#"(export "_start" (func $f)) (export "handle" (func $f))"#,
    );
    module(
        "reactor",
        r#"(export "_initialize" (func $f)) (export "handle" (func $f))"#,
    );
    module(
        "plain",
        r#"(export "_start" (func $f)) (export "malloc" (func $f))"#,
    );
    let module_of = |non_reactor: &str| {
        let from = tools.path().display();
        let script = format!(
            "case \"$args\" in *c-shared*) cp {from}/reactor $out ;; *) cp {from}/{non_reactor} $out ;; esac"
        );
        let tool = Tool::TinyGo(compiler(tools.path(), &script));
        built(&project(dir.path(), ""), &tool).unwrap();
        let module = fs::read(dir.path().join(WASM)).unwrap();
        wasmparser::validate(&module).unwrap();
        module.strip_suffix(MARK).unwrap().to_owned()
    };
    let artifact = |name: &str| fs::read(tools.path().join(name)).unwrap();
    assert_eq!(module_of("program"), artifact("reactor"));
    assert_eq!(module_of("plain"), artifact("plain"));
}

#[test]
fn build_command_must_produce_a_new_module() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join(WASM), "old").unwrap();
    let project = project(dir.path(), "");
    let tool = |line: &str| Tool::Command(line.to_owned());
    let artifact = tool(r"printf '\0asm\001\0\0\0' > function.wasm");
    built(&project, &artifact).unwrap();
    let e = built(&project, &tool("true")).err().unwrap();
    assert!(e.to_string().contains("produced no function.wasm"), "{e}");
    assert_eq!(wasm_files(dir.path()), Vec::<String>::new());
}

#[test]
fn unused_socket_handlers_cause_a_warning() {
    let warnings = |yaml: &str, code: &str| {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("function.go"), code).unwrap();
        let output = tempfile::NamedTempFile::new().unwrap();
        let mut out = Output::to(false, std::io::sink(), output.reopen().unwrap());
        warn_of_unused_socket_handlers(&project(dir.path(), yaml), &mut out);
        fs::read_to_string(output.path()).unwrap()
    };
    let code = "func init() {\n\tfn.OnFrame(answer)\n}\n";
    let output = warnings("", code);
    assert!(
        output.contains("function.go") && output.contains("ws_persistent: true"),
        "{output}"
    );
    assert_eq!(warnings("ws_persistent: true", code), "");
    assert_eq!(warnings("", "// as with fn.OnFrame(answer)"), "");
}

#[tokio::test]
async fn cancelled_build_stops_child_processes() {
    let dir = tempfile::tempdir().unwrap();
    let line = "sleep 600 & echo $! > started.part; mv started.part started; wait";
    let project = project(dir.path(), "");
    let tool = Tool::Command(line.into());
    let mut quiet = Output::to(false, std::io::sink(), std::io::sink());
    let home = dir.path().join("home");
    let started = async {
        loop {
            if let Ok(id) = fs::read_to_string(dir.path().join("started")) {
                return id.trim().to_owned();
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let id = tokio::select! {
        id = started => id,
        _ = build(&project, &tool, &home, &mut quiet) => panic!("the build ended before it was cancelled"),
    };
    // An orphaned process may remain a zombie until it is reaped.
    let is_running = || {
        let state = fs::read_to_string(format!("/proc/{id}/stat"));
        state.is_ok_and(|state| !state.contains(") Z"))
    };
    while is_running() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
