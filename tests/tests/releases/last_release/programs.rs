//! Builds the programs with the last release's CLI and SDKs, and deploys the same modules to both nodes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use orama_tests::{LAST_RELEASE, Tenant, guests, older_release};
use tempfile::TempDir;
use tokio::process::Command;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Program {
    Go,
    Rust,
    /// A script without Wrangler, in the default compatibility mode.
    JavaScript,
    /// A Wrangler project.
    Worker,
}

/// The functions of a namespace. All but the binder are the program with other settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Function {
    Probe,
    Streams,
    /// A site that sets its own responses and CORS headers.
    Site,
    Events,
    Persistent,
    /// A Worker with service bindings to the probe.
    Binder,
}

impl Function {
    /// In the order of their builds. The probe fills the shared project, and `Persistent` makes it a library in Rust.
    const ALL: [Self; 6] = [
        Self::Probe,
        Self::Streams,
        Self::Site,
        Self::Events,
        Self::Persistent,
        Self::Binder,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Probe => "probe",
            Self::Streams => "streams",
            Self::Site => "site",
            Self::Events => "events",
            Self::Persistent => "persistent",
            Self::Binder => "binder",
        }
    }

    fn manifest(self, program: Program) -> String {
        let name = self.name();
        let own = match self {
            // The schedule is run by hand. Its next tick is years away.
            Self::Probe => "triggers: [{topic: news}, {cron: '0 0 29 2 *'}]",
            Self::Streams => "stream: true\nstream_request: true\nreuse: true",
            Self::Site => "raw_http_response: true\nown_cors: true",
            Self::Events => "ws_events: true\nenv: {FUNCTION: events}",
            Self::Persistent => "ws_persistent: true",
            Self::Binder => "",
        };
        let of_program = match (program, self) {
            (Program::Worker, _) | (_, Self::Binder) => "wrangler: true",
            (Program::Go | Program::Rust, Self::Probe) => "durable_objects: [Room]",
            _ => "",
        };
        let is_site = self == Self::Site;
        format!("name: {name}\npublic: true\nsite: {is_site}\ntimeout: 200\n{own}\n{of_program}\n")
    }
}

pub(super) async fn deploy(program: Program, owners: [&Tenant; 2]) {
    let cli = LastCli::new();
    let language = match program {
        Program::Go => Some("go"),
        Program::Rust => Some("rust"),
        Program::JavaScript | Program::Worker => None,
    };
    if let Some(language) = language {
        let init = ["function", "init", "compiled", "--language", language];
        cli.run(cli.home.path(), None, &init).await;
    }
    for function in Function::ALL {
        let dir = write_project(cli.home.path(), program, function);
        cli.run(&dir, None, &["function", "build"]).await;
        for owner in owners {
            let deploy = ["function", "deploy", "--no-build"];
            cli.run(&dir, Some(owner), &deploy).await;
        }
    }
    let mut modules = Vec::new();
    for owner in owners {
        let allow = ["pubsub", "allow", "news", "--publish"];
        cli.run(cli.home.path(), Some(owner), &allow).await;
        let functions = owner.functions().await;
        modules.push(Vec::from_iter(functions.into_iter().map(|it| it.wasm_cid)));
    }
    assert_eq!(modules[0].len(), Function::ALL.len());
    assert_eq!(modules[0], modules[1], "the nodes have different modules");
}

/// Returns the project's directory. The functions in Go or Rust share one, for its build cache.
fn write_project(home: &Path, program: Program, function: Function) -> PathBuf {
    let dir = match (program, function) {
        (Program::JavaScript | Program::Worker, _) | (_, Function::Binder) => {
            home.join(function.name())
        }
        (Program::Go | Program::Rust, _) => home.join("compiled"),
    };
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("guests/last_release");
    let write = |file: &str, text: &str| fs::write(dir.join(file), text).unwrap();
    let copy = |source: &str, file: &str| {
        write(file, &fs::read_to_string(sources.join(source)).unwrap());
    };
    fs::create_dir_all(&dir).unwrap();
    write("function.yaml", &function.manifest(program));
    match (program, function) {
        (_, Function::Binder) => {
            copy("binder.js", "function.js");
            copy("binder.json", "wrangler.json");
        }
        (Program::Go, Function::Probe) => copy("probe.go", "function.go"),
        (Program::Rust, Function::Probe) => copy("probe.rs", "src/main.rs"),
        (Program::Rust, Function::Persistent) => {
            fs::rename(dir.join("src/main.rs"), dir.join("src/lib.rs")).unwrap();
            let package = fs::read_to_string(dir.join("Cargo.toml")).unwrap();
            write(
                "Cargo.toml",
                &format!("[lib]\ncrate-type = ['cdylib']\n{package}"),
            );
        }
        (Program::Go | Program::Rust, _) => {}
        (Program::Worker, Function::Probe) => {
            copy("probe.js", "probe.js");
            copy("worker.js", "function.js");
            copy("worker.json", "wrangler.json");
        }
        (Program::JavaScript | Program::Worker, _) => {
            copy("probe.js", "probe.js");
            let entry = match function {
                Function::Probe | Function::Site => "probe.js",
                _ => "sockets.js",
            };
            copy(entry, "function.js");
            if program == Program::Worker {
                write("wrangler.json", r#"{"name": "app", "main": "function.js"}"#);
            }
        }
    }
    dir
}

/// The last release's CLI, in a home of its own.
struct LastCli {
    home: TempDir,
}

impl LastCli {
    fn new() -> Self {
        Self {
            home: tempfile::tempdir().unwrap(),
        }
    }

    async fn run(&self, dir: &Path, owner: Option<&Tenant>, args: &[&str]) {
        let go = guests::go_toolchain();
        let inherited = std::env::var("PATH").unwrap_or_default();
        let path = format!("{}:{inherited}", go.parent().unwrap().display());
        let mut command = Command::new(older_release(LAST_RELEASE));
        command
            .args(args)
            .current_dir(dir)
            .env("PATH", path)
            .env("ORAMA_HOME", self.home.path().join(".orama"))
            .envs(guests::go_environment())
            .stdin(Stdio::null())
            .kill_on_drop(true);
        if let Some(owner) = owner {
            command
                .env("ORAMA_API_URL", owner.url())
                .env("ORAMA_TOKEN", &owner.credential);
        }
        let output = command.output().await.expect("running orama");
        assert!(
            output.status.success(),
            "orama {args:?} in {}: {}",
            dir.display(),
            String::from_utf8_lossy(&output.stderr)
        );
    }
}
