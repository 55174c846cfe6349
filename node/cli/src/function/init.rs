//! `orama function init`: scaffolds a project that builds offline and without changes.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use clap::ValueEnum;
use serde_json::json;

use super::super::App;
use super::super::error::{CliError, Result};
use super::sdk_copy::{VERSION_FILE, write_sdk};
use super::{cargo_workspace, go_module, parse_name, vitest};
use crate::new_file::write_with_parents;

/// The language of a new project.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Language {
    /// Go, compiled with TinyGo or Go
    Go,
    /// Rust, compiled with cargo for wasm32-wasip1
    Rust,
    /// JavaScript; no toolchain required
    #[value(alias = "javascript")]
    Js,
    /// TypeScript; no toolchain required
    #[value(alias = "typescript")]
    Ts,
}

/// The template of a new project.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Purpose {
    /// A hello-world function
    #[default]
    Greeting,
    /// User accounts with passwords, sessions, and sign-in with Google and GitHub (Go or TypeScript)
    Accounts,
}

/// A file's path in the project, and its text.
pub(super) type File = (&'static str, &'static str);

/// The files of a new project in one language.
struct Template {
    project: &'static [File],
    /// The SDK, of which each project has a copy.
    sdk: &'static [File],
    /// The files that the command lists, with their descriptions.
    descriptions: &'static [(&'static str, &'static str)],
}

/// Includes the files of an SDK in `sdk/`, which go into `fn/`.
macro_rules! sdk_files {
    ($from:literal: $($file:literal)*) => {
        &[VERSION_FILE, $((concat!("fn/", $file), include_str!(concat!("../../../../sdk/", $from, "/", $file)))),*]
    };
}

const YAML: File = ("function.yaml", include_str!("scaffold/function.yaml"));
const SDK: (&str, &str) = ("fn/", "the SDK");

pub(super) const GO_MODULE: File = ("go.mod", include_str!("scaffold/go/go.mod.txt"));
pub(super) const GO_TESTS: File = (
    "function_test.go",
    include_str!("scaffold/go/function_test.go.txt"),
);
pub(super) const RUST_TESTS: File = ("src/tests.rs", include_str!("scaffold/rust/tests.rs.txt"));
const RUST_MAIN: File = ("src/main.rs", include_str!("scaffold/rust/main.rs.txt"));
const WASM_IGNORED: File = (".gitignore", "*.wasm\n");

/// The `accounts` template in one language: a base template, the extension of the sources, the suffix that their names
/// have in this repository, and further files.
macro_rules! accounts {
    ($base:ident, $extension:literal, $suffix:literal, $($other:expr),*) => {
        accounts!(@ $base, $extension, $suffix, [$($other),*],
            "function": "the routes",
            "users": "creating and finding users",
            "passwords": "sign-up, login and password reset",
            "addresses": "confirming and changing an email address",
            "sessions": "access tokens and refresh tokens",
            "mail": "the emails",
            "oauth": "sign-in with Google and GitHub",
            "identities": "linking their users to accounts",
            "security": "validation, token hashing and rate limits")
    };
    (@ $base:ident, $extension:literal, $suffix:literal, [$($other:expr),*], $($file:literal: $about:literal),*) => {
        Template {
            project: &[
                $((
                    concat!($file, ".", $extension),
                    include_str!(concat!("scaffold/accounts/", $extension, "/", $file, ".", $extension, $suffix)),
                ),)*
                ("migrations/001_accounts.sql", include_str!("scaffold/accounts/001_accounts.sql")),
                $($other),*
            ],
            descriptions: &[
                $((concat!($file, ".", $extension), $about),)*
                ("migrations/", "the database schema"),
                (YAML.0, "settings, including the mail service"),
            ],
            ..$base
        }
    };
}

const GO_ACCOUNTS_YAML: File = (
    YAML.0,
    concat!(
        "build:\n  language: go   # mail.go uses net/http, which needs the standard compiler\n",
        include_str!("scaffold/accounts/function.yaml")
    ),
);
const SCRIPT_ACCOUNTS_YAML: File = (
    YAML.0,
    concat!(
        include_str!("scaffold/js/reuse.yaml"),
        include_str!("scaffold/accounts/function.yaml")
    ),
);
const GO_ACCOUNTS: Template = accounts!(
    GO,
    "go",
    ".txt",
    GO_ACCOUNTS_YAML,
    GO_TESTS,
    GO_MODULE,
    WASM_IGNORED
);
const TYPESCRIPT_ACCOUNTS: Template = accounts!(
    TYPESCRIPT,
    "ts",
    "",
    SCRIPT_ACCOUNTS_YAML,
    TSCONFIG,
    SCRIPT_IGNORED
);

const GO: Template = Template {
    project: &[
        ("function.go", include_str!("scaffold/go/function.go.txt")),
        YAML,
        GO_TESTS,
        GO_MODULE,
        WASM_IGNORED,
    ],
    sdk: sdk_files!("go/fn":
        "cache.go" "connection.go" "context.go" "cursor.go" "database.go" "durable.go" "env_go.go" "env_tinygo.go"
        "errors.go" "fn.go" "fnslog/fnslog.go" "fnsql/fnsql.go" "fnsql/parameters.go" "fnsql/scan.go"
        "fnsql/transaction.go" "fntest/fntest.go" "fntest/http.go" "go.mod" "goroutines_go.go" "goroutines_tinygo.go"
        "host_node.go" "host_other.go" "host_wasm.go" "http.go" "httpclient/default_transport_wasm.go"
        "httpclient/host_other.go" "httpclient/host_wasm.go" "httpclient/httpclient.go" "httpclient/response.go"
        "httpclient/upload.go" "internal/input/input.go" "internal/input/stream_other.go"
        "internal/input/stream_wasip1.go" "internal/kinds/kinds.go" "internal/native/native.go"
        "internal/native/process.go" "internal/scheduler/scheduler.go" "internal/scheduler/yield_other.go"
        "internal/scheduler/yield_wasm.go" "internal/turn/turn.go" "internal/warmup/snapshot_other.go"
        "internal/warmup/snapshot_wasm.go" "internal/warmup/warmup.go" "invoke.go" "json.go" "memory.go" "memory_go.go"
        "memory_tinygo.go" "messages.go" "objects_class.go" "objects_http.go" "objects_loop.go" "objects_messages.go"
        "objects_sockets.go" "objects_storage.go" "objects_stub.go" "payload.go" "people.go" "prepare.go" "push.go"
        "request.go" "rows.go" "sockets.go" "sockets_wasm.go" "stdout_other.go" "stdout_wasm.go" "storage.go"
        "storage_wasm.go" "tables.go" "values.go" "web/cron.go" "web/host_other.go" "web/host_wasm.go" "web/response.go"
        "web/server.go" "web/web.go" "workflow.go"),
    descriptions: &[
        ("function.go", "the handler"),
        (GO_TESTS.0, "its tests: go test"),
        (YAML.0, "its settings"),
        ("go.mod", "the Go module, with no other dependencies"),
        SDK,
    ],
};

const RUST: Template = Template {
    project: &[
        RUST_MAIN,
        RUST_TESTS,
        YAML,
        ("Cargo.toml", include_str!("scaffold/rust/Cargo.toml.txt")),
        (".gitignore", "*.wasm\n/target/\n"),
    ],
    sdk: sdk_files!("rust/orama-fn":
        "Cargo.toml" "src/auth.rs" "src/base64.rs" "src/cache.rs" "src/context.rs" "src/db.rs" "src/db/interactive.rs"
        "src/descriptor.rs"
        "src/durable.rs" "src/environment.rs" "src/error.rs" "src/frames.rs"
        "src/host.rs" "src/http.rs" "src/imports.rs" "src/json.rs" "src/json/parser.rs" "src/lib.rs"
        "src/messages.rs" "src/node.rs" "src/objects/class.rs" "src/objects/event_loop.rs" "src/objects/http.rs"
        "src/objects/messages.rs" "src/objects/mod.rs" "src/objects/sockets.rs" "src/objects/storage.rs"
        "src/objects/stub.rs" "src/objects/tests.rs" "src/objects/values.rs" "src/request.rs" "src/sockets.rs"
        "src/storage.rs" "src/streaming.rs" "src/tcp.rs" "src/testing.rs" "src/testing/fakes.rs" "src/tests.rs"
        "src/typed.rs" "src/typed/encoding.rs" "src/typed/rows.rs" "src/typed/tests.rs" "src/workflow.rs"),
    descriptions: &[
        ("src/main.rs", "the handler"),
        (RUST_TESTS.0, "its tests: cargo test"),
        (YAML.0, "its settings"),
        ("Cargo.toml", "the Rust package, with no other dependencies"),
        SDK,
    ],
};

const RUST_IN_WORKSPACE: Template = Template {
    project: &[
        RUST_MAIN,
        RUST_TESTS,
        YAML,
        ("Cargo.toml", include_str!("scaffold/rust/member.toml.txt")),
        WASM_IGNORED,
    ],
    sdk: &[],
    ..RUST
};

const SCRIPT_YAML: File = (
    YAML.0,
    concat!(
        include_str!("scaffold/function.yaml"),
        include_str!("scaffold/js/reuse.yaml"),
        "# To import npm packages, run `npm install --save-dev esbuild unenv@2.0.0-rc.24` once.\n",
    ),
);
const DECLARATIONS: File = ("orama.d.ts", orama_js::DECLARATIONS);
const TSCONFIG: File = ("tsconfig.json", include_str!("scaffold/js/tsconfig.json"));
const SCRIPT_IGNORED: File = (
    ".gitignore",
    "*.wasm\n/function.bundle.js*\n/node_modules/\n",
);
const DECLARATIONS_DESCRIPTION: (&str, &str) = (DECLARATIONS.0, "type declarations of the SDK");

const JAVASCRIPT: Template = Template {
    project: &[
        ("function.js", include_str!("scaffold/js/function.js.txt")),
        (
            "function.test.js",
            include_str!("scaffold/js/function.test.js.txt"),
        ),
        vitest::CONFIG,
        vitest::PACKAGE,
        SCRIPT_YAML,
        TSCONFIG,
        SCRIPT_IGNORED,
    ],
    sdk: &[DECLARATIONS],
    descriptions: &[
        ("function.js", "the handler"),
        ("function.test.js", "its tests: npm install && npm test"),
        (YAML.0, "its settings"),
        DECLARATIONS_DESCRIPTION,
    ],
};

const TYPESCRIPT: Template = Template {
    project: &[
        ("function.ts", include_str!("scaffold/js/function.ts.txt")),
        (
            "function.test.ts",
            include_str!("scaffold/js/function.test.ts.txt"),
        ),
        vitest::CONFIG,
        vitest::PACKAGE,
        SCRIPT_YAML,
        TSCONFIG,
        SCRIPT_IGNORED,
    ],
    sdk: &[DECLARATIONS],
    descriptions: &[
        ("function.ts", "the handler"),
        ("function.test.ts", "its tests: npm install && npm test"),
        (YAML.0, "its settings"),
        DECLARATIONS_DESCRIPTION,
    ],
};

pub(super) const GO_SDK: &[File] = GO.sdk;
pub(super) const RUST_SDK: &[File] = RUST.sdk;

fn template(language: Language, purpose: Purpose) -> Result<Template> {
    match (language, purpose) {
        (Language::Go, Purpose::Greeting) => Ok(GO),
        (Language::Rust, Purpose::Greeting) => Ok(RUST),
        (Language::Js, Purpose::Greeting) => Ok(JAVASCRIPT),
        (Language::Ts, Purpose::Greeting) => Ok(TYPESCRIPT),
        (Language::Go, Purpose::Accounts) => Ok(GO_ACCOUNTS),
        (Language::Ts, Purpose::Accounts) => Ok(TYPESCRIPT_ACCOUNTS),
        (_, Purpose::Accounts) => Err(CliError::Usage(
            "the template `accounts` needs --language go or --language ts".into(),
        )),
    }
}

/// # Errors
/// When the name is not valid, the directory exists, or a file cannot be written.
pub fn run(
    app: &mut App,
    name: &str,
    language: Language,
    purpose: Purpose,
    shares_module: bool,
) -> Result<()> {
    let name = parse_name(name)?;
    let mut template = template(language, purpose)?;
    if shares_module && !Path::new(name.as_str()).exists() {
        add_shared_sdk(app, language)?;
    }
    if language == Language::Go
        && let Some(module) = go_module::enclosing().filter(|it| go_module::has_sdk(it))
    {
        app.out.progress(format_args!(
            "It uses the Go module and the SDK in {}.",
            module.display()
        ));
        go_module::warn_if_vendored(&module, &mut app.out);
        template.sdk = &[];
    }
    let workspace = cargo_workspace::enclosing()
        .filter(|it| language == Language::Rust && cargo_workspace::has_sdk(it));
    if workspace.is_some() {
        template = RUST_IN_WORKSPACE;
    }
    let files = scaffold(Path::new("."), name.as_str(), &template)?;
    if let Some(root) = workspace {
        cargo_workspace::add_member(&root, Path::new(name.as_str()))?;
        app.out.progress(format_args!(
            "It uses the workspace and the SDK in {}.",
            root.display()
        ));
    }
    if app.out.json() {
        return app.out.value(&json!({"directory": name, "files": files}));
    }
    app.out.line(format!("Created function project: {name}/"))?;
    let widths = template.descriptions.iter().map(|(file, _)| file.len());
    let width = widths.fold(14, usize::max);
    let is_written = |(file, _): &&File| files.iter().any(|it| it.starts_with(file));
    for (file, description) in template.descriptions.iter().filter(is_written) {
        app.out
            .line(format!("  {name}/{file:<width$} {description}"))?;
    }
    app.out.line("")?;
    app.out.line("Next steps:")?;
    let steps = match purpose {
        Purpose::Greeting => [
            format!("cd {name}"),
            "orama function build".to_owned(),
            "orama function deploy".to_owned(),
            format!("orama function invoke {name} --data '{{\"name\": \"World\"}}'"),
        ],
        Purpose::Accounts => [
            format!("cd {name}"),
            "# in function.yaml, set MAIL_URL, or MAIL_LOG for development".to_owned(),
            "orama db migrate".to_owned(),
            "orama function deploy".to_owned(),
        ],
    };
    for step in steps {
        app.out.line(format!("  {step}"))?;
    }
    Ok(())
}

fn add_shared_sdk(app: &mut App, language: Language) -> Result<()> {
    let here = || ".".into();
    let is_in_function = Path::new(YAML.0).exists();
    match language {
        Language::Go if !is_in_function => go_module::add_sdk(
            &go_module::enclosing().unwrap_or_else(here),
            "app",
            &mut app.out,
        ),
        Language::Rust if !is_in_function => cargo_workspace::add_sdk(
            &cargo_workspace::enclosing().unwrap_or_else(here),
            &mut app.out,
        ),
        _ => Err(CliError::Usage(
            "--shared-module is for Go and Rust, in the directory above the functions".into(),
        )),
    }
}

/// Writes the files and returns their names.
fn scaffold(parent: &Path, name: &str, template: &Template) -> Result<Vec<&'static str>> {
    let dir = parent.join(name);
    // This also fails for an existing file or dangling link of that name.
    fs::create_dir(&dir).map_err(|e| match e.kind() {
        ErrorKind::AlreadyExists => CliError::Failed(format!("directory {name:?} already exists")),
        _ => CliError::file("cannot create", &dir)(e),
    })?;
    // Cargo rejects package names that begin with a digit.
    let package = if name.starts_with(|c: char| c.is_ascii_digit()) {
        format!("_{name}")
    } else {
        name.to_owned()
    };
    // A function without its own SDK belongs to the enclosing module.
    let project = template
        .project
        .iter()
        .filter(|file| **file != GO_MODULE || !template.sdk.is_empty());
    for (file, text) in project.clone() {
        let name = if *file == "Cargo.toml" {
            &package
        } else {
            name
        };
        write_with_parents(&dir.join(file), text.replace("{{name}}", name))?;
    }
    write_sdk(&dir, template.sdk, &format!("{package}-fn"))?;
    let files = project.chain(template.sdk);
    Ok(files.map(|(file, _)| *file).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use orama_proto::function::FunctionSpec;
    use orama_proto::manifest::Manifest;

    #[test]
    fn the_scaffold_is_complete_and_valid() {
        for (template, handler) in [
            (GO, "function.go"),
            (RUST, "src/main.rs"),
            (JAVASCRIPT, "function.js"),
            (TYPESCRIPT, "function.ts"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let files = scaffold(dir.path(), "my-function", &template).unwrap();
            let read =
                |file: &str| fs::read_to_string(dir.path().join("my-function").join(file)).unwrap();
            let manifest = Manifest::parse(&read("function.yaml")).unwrap();
            assert_eq!(manifest.name.as_str(), "my-function");
            let mut spec = FunctionSpec::default();
            if handler.ends_with(".js") || handler.ends_with(".ts") {
                let reusing = Manifest::parse("name: f\nreuse: true").unwrap();
                spec.options = reusing.spec.options;
            }
            assert_eq!(manifest.spec, spec);
            assert!(read(handler).contains("logs my-function"));
            for (file, _) in template.descriptions {
                assert!(files.iter().any(|written| written.starts_with(file)));
            }

            let e = scaffold(dir.path(), "my-function", &template).unwrap_err();
            assert_eq!(e.to_string(), "directory \"my-function\" already exists");
        }
    }

    /// The files below a directory of `sdk/`, without tests.
    fn files_of(package: &Path, subdir: &str) -> Vec<String> {
        let mut files = Vec::new();
        for entry in fs::read_dir(package.join(subdir)).unwrap() {
            let entry = entry.unwrap();
            let name = format!("{subdir}{}", entry.file_name().to_str().unwrap());
            if entry.file_type().unwrap().is_dir() {
                files.extend(files_of(package, &format!("{name}/")));
            } else if !name.ends_with("_test.go") {
                files.push(name);
            }
        }
        files.sort();
        files
    }

    #[test]
    fn templates_include_every_sdk_file() {
        let sdk = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../sdk");
        for (template, package) in [(GO, "go/fn"), (RUST, "rust/orama-fn")] {
            let included: Vec<&str> = template.sdk[1..]
                .iter()
                .map(|(file, _)| &file["fn/".len()..])
                .collect();
            assert_eq!(included, files_of(&sdk.join(package), ""));
        }
    }
}
