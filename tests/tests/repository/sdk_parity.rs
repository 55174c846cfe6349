//! The Go, Rust and JavaScript SDKs offer the same functions under the same names.

use std::collections::BTreeSet;
use std::path::Path;

const GO: &str = "sdk/go/fn";
const RUST: &str = "sdk/rust/orama-fn/src";
/// The API of Durable Objects follows each language. `workers/durable_objects/languages.rs` checks that they agree.
const OBJECTS: &str = "objects";

/// Functions that only one SDK has under this name, with their equivalent in the other.
const EQUIVALENTS: &[(&str, &str)] = &[
    ("db", "a module in Rust"),
    ("sql", "a text with `args![…]` in Rust"),
    ("into", "Rust returns the rows"),
    ("code", "a field in Rust"),
    ("error", "`Display` in Rust"),
    ("unwrap", "`source` of errors in Rust"),
    ("is", "a method for Go's `errors.Is`"),
    ("tables", "the base of Go's database/sql driver"),
    ("in_transaction", "the base of Go's database/sql driver"),
    ("forget_abandoned", "the base of Go's database/sql driver"),
    ("next", "the base of Go's database/sql driver"),
    ("value", "the base of Go's database/sql driver"),
    ("assign", "the base of Go's database/sql driver"),
    ("parse_json", "`Json::parse` in Rust"),
    ("log", "a macro in Rust"),
    ("log_info", "`Log` in Go"),
    (
        "set_response_headers",
        "`set_response` takes a name several times",
    ),
    ("on_open", "`Socket::open` in Rust"),
    ("on_frame", "`Socket::handle` in Rust"),
    ("on_close", "`Socket::close` in Rust"),
    ("fetch_stream", "the package `httpclient` in Go"),
    ("fetch_upload", "the package `httpclient` in Go"),
    ("serve_reader", "`RunReader` serves many invocations in Go"),
    ("serve", "`Run` serves many invocations in Go"),
    ("serve_json", "`Handle` serves many invocations in Go"),
    ("try_cache_get", "`CacheGet` returns an error in Go"),
    ("invoke_bytes", "`invoke` in Rust"),
    ("invoke", "`InvokeBytes` in Go"),
    ("do", "`Step::run` in Rust"),
    ("subject", "a field of the result of `Caller` in Go"),
];

fn sources(dir: &str, ending: &str) -> Vec<(String, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut files = Vec::new();
    for entry in std::fs::read_dir(root.join(dir)).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        let is_compared = !name.ends_with("_test.go") && !name.starts_with(OBJECTS);
        if name.ends_with(ending) && is_compared {
            let text = std::fs::read_to_string(root.join(dir).join(&name)).unwrap();
            files.push((name, text));
        }
    }
    assert!(files.len() > 5, "{dir}");
    files
}

fn name(text: &str) -> String {
    let is_name = |c: &char| c.is_ascii_alphanumeric() || *c == '_';
    text.chars().take_while(is_name).collect()
}

/// Converts `RequestID` to `request_id`.
fn snake_case(name: &str) -> String {
    let mut converted = String::new();
    let mut previous = '_';
    for c in name.chars() {
        if c.is_ascii_uppercase() && previous.is_ascii_lowercase() {
            converted.push('_');
        }
        converted.push(c.to_ascii_lowercase());
        previous = c;
    }
    converted
}

/// The exported functions and methods of the Go SDK.
fn go_functions() -> BTreeSet<String> {
    let sources = sources(GO, ".go");
    let lines = sources.iter().flat_map(|(_, text)| text.lines());
    let functions = lines.filter_map(|line| {
        let declared = line.strip_prefix("func ")?;
        let declared = match declared.strip_prefix('(') {
            Some(method) => method.split_once(") ")?.1,
            None => declared,
        };
        declared
            .starts_with(char::is_uppercase)
            .then(|| name(declared))
    });
    functions.map(|name| snake_case(&name)).collect()
}

/// The Rust SDK's public functions and methods, and the subset that users can import.
fn rust_functions() -> (BTreeSet<String>, BTreeSet<String>) {
    let mut all = BTreeSet::new();
    let mut imported = BTreeSet::new();
    let sources = sources(RUST, ".rs");
    let (_, lib) = sources.iter().find(|(file, _)| file == "lib.rs").unwrap();
    for (file, text) in &sources {
        let glob = format!("\npub use {}::*;", file.trim_end_matches(".rs"));
        let is_exported = ["lib.rs", "db.rs"].contains(&file.as_str()) || lib.contains(&glob);
        for line in text.lines() {
            if let Some(declared) = line.trim_start().strip_prefix("pub fn ") {
                all.insert(name(declared));
                if line.starts_with("pub fn ") && is_exported {
                    imported.insert(name(declared));
                }
            }
        }
        if file == "lib.rs" {
            for list in text.split("\npub use ").skip(1) {
                let list = list.split(';').next().unwrap();
                let names = list
                    .split(['{', '}', ','])
                    .skip(1)
                    .map(|word| name(word.trim()));
                imported.extend(names.filter(|n| n.starts_with(char::is_lowercase)));
            }
        }
    }
    (all, imported)
}

#[test]
fn go_and_rust_sdks_have_the_same_functions() {
    let go = go_functions();
    let (rust, imported) = rust_functions();
    assert!(go.len() > 45 && imported.len() > 40, "{go:?} {imported:?}");
    let has_equivalent = |name: &String| EQUIVALENTS.iter().any(|(known, _)| known == name);
    let rust_lacks: Vec<_> = go
        .difference(&rust)
        .filter(|n| !has_equivalent(n))
        .collect();
    let go_lacks: Vec<_> = imported
        .difference(&go)
        .filter(|n| !has_equivalent(n))
        .collect();
    assert!(
        rust_lacks.is_empty() && go_lacks.is_empty(),
        "Rust lacks {rust_lacks:?}, Go lacks {go_lacks:?}: see EQUIVALENTS for other names"
    );
    let is_in_both = |name: &&str| rust.contains(*name) && go.contains(*name);
    let outdated: Vec<_> = EQUIVALENTS
        .iter()
        .map(|(n, _)| *n)
        .filter(is_in_both)
        .collect();
    assert!(outdated.is_empty(), "{outdated:?} are in both by now");
}

/// Go functions that JavaScript offers in another form, with that form.
const JS_EQUIVALENTS: &[(&[&str], &str)] = &[
    (
        &["handle", "handle_json", "run", "json", "parse_json"],
        "the default export",
    ),
    (&["run_reader"], "`request.body`"),
    (
        &["storage_put_reader", "read", "write"],
        "`storage.put` takes a stream",
    ),
    (
        &["on_open", "on_frame", "on_close", "serve_sockets"],
        "members of it",
    ),
    (&["log", "log_warn", "log_error"], "`console`"),
    (
        &["invoke_json", "invoke_bytes", "invoke_async_json"],
        "`invoke` and `invokeAsync` send JSON or bytes",
    ),
    (&["cache_increment"], "`cache.add` throws"),
    (&["verify_password"], "`checkPassword` throws"),
    (&["fetch", "header"], "`fetch`"),
    (&["incoming", "param", "cookie"], "the `Request`"),
    (
        &["set_response", "set_response_headers", "stream"],
        "the `Response`",
    ),
    (&["code", "error", "is", "unwrap"], "`OramaError`"),
    (
        &["tables", "next", "value", "assign"],
        "`raw()` of D1's statements",
    ),
    (&["in_transaction", "forget_abandoned"], "`db.transaction`"),
    (&["into"], "results have their rows"),
    (
        &["storage_read", "storage_delete_shared", "invoke_async_with"],
        "options",
    ),
    (
        &["workflow", "do", "retry", "timeout", "sleep", "sleep_until"],
        "the `workflow` handler and its `step`",
    ),
    (&["wait_for"], "a member of `step`"),
    (&["non_retryable"], "`NonRetryableError`"),
    (&["start_workflow", "signal_workflow"], "`workflows`"),
    (&["get_workflow", "cancel_workflow"], "`workflows`"),
    (&["send_text", "send_binary"], "the type of the data"),
    (&["socket_protocol"], "a member of `Socket`"),
];

/// The functions and methods in `orama.d.ts`. Methods get their object's name as a prefix; those of `db` and `caller`
/// also appear without it.
fn javascript_functions() -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let mut constant = String::new();
    for line in orama_js::DECLARATIONS.lines() {
        if let Some(declared) = line.strip_prefix("  export ") {
            constant = name(declared.split(' ').nth(1).unwrap());
            names.insert(snake_case(&constant));
        } else if let Some(member) = line.strip_prefix("    ").filter(|line| line.contains('(')) {
            let member = snake_case(&name(member));
            names.insert(format!("{constant}_{member}"));
            if ["db", "caller"].contains(&&*constant) {
                names.insert(member);
            }
        }
    }
    names
}

#[test]
fn javascript_sdk_covers_the_go_sdk() {
    let go = go_functions();
    let javascript = javascript_functions();
    let with_equivalent: BTreeSet<String> = JS_EQUIVALENTS
        .iter()
        .flat_map(|(names, _)| *names)
        .map(|name| (*name).to_owned())
        .collect();
    assert_eq!(&go - &javascript, with_equivalent, "see JS_EQUIVALENTS");
}
