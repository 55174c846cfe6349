//! Lets a compiled function read `env` with its standard library, and warns of variables that will be empty.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use orama_proto::api::SecretList;
use orama_proto::function::WANTS_ENV_EXPORT;
use wasm_encoder::{Encode, ExportKind, Module, RawSection};
use wasmparser::{ExportSectionReader, Parser, Payload};

use super::BuildRecord;
use crate::App;
use crate::client::Client;
use crate::function::project::{Project, exports};
use crate::output::printable;

/// Exports the module's memory once more, under the name that asks for `env`. Returns `None` if that is not needed.
pub(super) fn add_export(wasm: &[u8]) -> Option<Vec<u8>> {
    if exports(wasm, WANTS_ENV_EXPORT) || !exports(wasm, "memory") {
        return None;
    }
    let mut module = Module::new();
    for payload in Parser::new(0).parse_all(wasm) {
        let payload = payload.ok()?;
        let Some((id, range)) = payload.as_section() else {
            continue;
        };
        match &payload {
            Payload::ExportSection(section) => module.section(&RawSection {
                id,
                data: &with_export(wasm, section)?,
            }),
            _ => module.section(&RawSection {
                id,
                data: &wasm[range],
            }),
        };
    }
    Some(module.finish())
}

fn with_export(wasm: &[u8], section: &ExportSectionReader<'_>) -> Option<Vec<u8>> {
    let (first, _) = section.clone().into_iter_with_offsets().next()?.ok()?;
    let mut data = Vec::new();
    (section.count() + 1).encode(&mut data);
    data.extend(wasm.get(first..section.range().end)?);
    WANTS_ENV_EXPORT.encode(&mut data);
    ExportKind::Memory.encode(&mut data);
    0_u32.encode(&mut data);
    Some(data)
}

/// A place where the sources read an environment variable.
struct Read<'a> {
    name: String,
    file: &'a Path,
}

/// Warns if the sources of the last build read a variable that will be empty.
pub async fn warn_of_empty_variables(app: &mut App, client: &Client, project: &Project) {
    let Some((build, _)) = BuildRecord::for_project(project, app.home.path()).last() else {
        return;
    };
    let mut reads = Vec::new();
    for file in build.inputs.files.keys() {
        if file
            .extension()
            .is_some_and(|extension| extension == "go" || extension == "rs")
        {
            // The compiler has just read it.
            let source = fs::read_to_string(file).unwrap_or_default();
            let names = variable_names(&source).into_iter().map(str::to_owned);
            reads.extend(names.map(|name| Read { name, file }));
        }
    }
    let env = &project.manifest.spec.env_vars;
    // The SDK's own variables begin with this prefix.
    reads.retain(|read| !read.name.starts_with("ORAMA_") && !env.contains_key(&read.name));
    if !reads.is_empty() {
        warn_of_secrets(app, client, &reads).await;
    }
}

async fn warn_of_secrets(app: &mut App, client: &Client, reads: &[Read<'_>]) {
    // The API key may not list secrets.
    let response = client.get(&["functions", "secrets"], &[]).await;
    let Ok(SecretList { secrets, .. }) = response.and_then(|response| response.parse()) else {
        return;
    };
    for Read { name, file } in reads.iter().filter(|read| secrets.contains(&read.name)) {
        let is_go = file.extension().is_some_and(|extension| extension == "go");
        let call = if is_go {
            "fn.Secret"
        } else {
            "orama_fn::secret"
        };
        let file = printable(&file.to_string_lossy());
        app.out.warn(format_args!(
            "{file} reads {name} from the environment, where it is empty, because it is a secret; use {call}"
        ));
    }
}

/// The names in calls such as `os.Getenv("A")`, `mustEnv("A")` and `env::var("A")`, and in tags such as `env:"A"`.
fn variable_names(source: &str) -> BTreeSet<&str> {
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let mut names = BTreeSet::new();
    for line in source
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"))
    {
        for (quote, _) in line.match_indices('"') {
            let (before, after) = line.split_at(quote);
            let Some(before) = before.trim_end().strip_suffix(['(', ':']) else {
                continue;
            };
            let reader = before
                .rsplit(|c| !is_name(c) && c != ':' && c != '!')
                .next()
                .unwrap_or_default();
            let reader = reader.to_ascii_lowercase();
            // `env!` reads at compile time.
            if reader.contains("env") && !reader.contains("secret") && !reader.ends_with('!') {
                names.extend(
                    after
                        .split(['"', ','])
                        .nth(1)
                        .filter(|name| !name.is_empty()),
                );
            }
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_export_is_added_once() {
        let plain =
            wat::parse_str(r#"(module (memory (export "memory") 1) (func (export "_start")))"#);
        let marked = add_export(&plain.unwrap()).unwrap();
        wasmparser::validate(&marked).unwrap();
        assert!(
            ["memory", "_start", WANTS_ENV_EXPORT]
                .iter()
                .all(|name| exports(&marked, name))
        );
        assert_eq!(add_export(&marked), None);
    }

    #[test]
    fn only_reads_of_the_environment_are_found() {
        let source = r#"
            var a, b = os.Getenv("A"), mustEnv( "B", "default")
            C string `json:"no" env:"C,required"`
            let d = std::env::var("D"); env!("NO");
            // os.Getenv("NO")
            fn.Secret("NO"); secretOrEnv("NO"); log("env", "NO"); os.Getenv(name); os.Getenv("")
        "#;
        assert_eq!(Vec::from_iter(variable_names(source)), ["A", "B", "C", "D"]);
    }

    proptest::proptest! {
        #[test]
        fn every_name_is_a_part_of_the_source(source in r#"(env|[(:",é\n ]|A)*"#) {
            for name in variable_names(&source) {
                let quoted = format!("\"{name}");
                proptest::prop_assert!(source.contains(&quoted));
            }
        }
    }
}
