//! `orama secrets import`: sets the secrets of a dotenv file, such as Wrangler's `.dev.vars`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use encoding_rs::Encoding;
use orama_proto::SecretName;
use orama_proto::api::SecretList;
use orama_proto::limits::{MIB, SECRET_VALUE_MAX_BYTES};
use serde_json::json;
use zeroize::Zeroizing;

use crate::App;
use crate::error::{CliError, Result};
use crate::function::wrangler::Config;
use crate::output::Output;
use crate::prompt::file_bytes;
use crate::text::{DecodeError, into_text, with_encoding_hint};

const DEV_VARS: &str = ".dev.vars";
const FILE_MAX_BYTES: usize = MIB;
/// In a `.env` file, names with these prefixes usually hold an operator's credentials.
const TOOL_PREFIXES: [&str; 2] = ["ORAMA_", "CLOUDFLARE_"];

pub async fn run(
    app: &mut App,
    file: Option<PathBuf>,
    overwrite: bool,
    encoding: &'static Encoding,
) -> Result<()> {
    let target = app.target()?;
    let is_development = target.is_development();
    let environment = target.environment;
    let config = match Config::find_original(Path::new("."), environment.as_deref()) {
        // A named file does not depend on the configuration.
        Err(_) if file.is_some() => None,
        config => config?,
    };
    let settings = config.as_ref().map(|config| &config.settings);
    let is_variable = |name: &str| settings.is_some_and(|it| it.vars.contains_key(name));
    let is_hyperdrive =
        |name: &str| settings.is_some_and(|it| it.hyperdrive.iter().any(|it| it.binding == name));
    let is_chosen_by_wrangler = file.is_none();
    let files = match file {
        Some(file) => vec![file],
        None => {
            let files = wranglers_files(Path::new(""), environment.as_deref(), config.is_some());
            if is_development {
                files
            } else {
                without_development_files(files)?
            }
        }
    };
    let from_dot_env = is_chosen_by_wrangler && files.iter().all(|it| is_dot_env(it));
    let required = settings
        .map(|it| &it.secrets.required)
        .filter(|names| is_chosen_by_wrangler && !names.is_empty());
    let secrets = read(&files, encoding, with_encoding_hint, &mut app.out)?;
    let client = app.client()?;
    let existing: SecretList = client.get(&["functions", "secrets"], &[]).await?.parse()?;
    let mut imported = Vec::new();
    let mut skipped = Vec::new();
    for (name, value) in &secrets {
        let reason = if value.is_empty() {
            "its value is empty"
        } else if required.is_some_and(|names| !names.contains(name))
            && !is_variable(name)
            && !is_hyperdrive(name)
        {
            "it is in neither secrets.required nor vars"
        } else if from_dot_env
            && required.is_none()
            && TOOL_PREFIXES.iter().any(|it| name.starts_with(it))
        {
            "it configures a tool; name the file to import it"
        } else if from_dot_env && value.contains('$') {
            "Wrangler would expand the $ in its value; name the file to import it as written"
        } else if !overwrite && existing.secrets.contains(name) {
            "it is set already (--overwrite replaces it)"
        } else {
            super::set(&client, name, value).await?;
            imported.push(name);
            continue;
        };
        app.out.warn(format_args!("skipped {name}: {reason}"));
        skipped.push(name);
    }
    let overridden = Vec::from_iter(imported.iter().filter(|name| is_variable(name)));
    let files = Vec::from_iter(files.iter().map(|file| file.display().to_string()));
    let mut text = format!(
        "Imported {} secret(s) from {}.",
        imported.len(),
        files.join(", ")
    );
    for name in &imported {
        text += &format!("\n  {name}");
        if is_variable(name) {
            text += " (overrides the variable in `vars`)";
        }
    }
    let json =
        json!({"files": files, "imported": imported, "skipped": skipped, "overridden": overridden});
    app.out.value_or_line(&json, text)
}

/// Keeps the files that are named for the environment. The others hold a developer's keys.
fn without_development_files(mut files: Vec<PathBuf>) -> Result<Vec<PathBuf>> {
    files.retain(|file| {
        ![DEV_VARS, ".env", ".env.local"]
            .map(Path::new)
            .contains(&file.as_path())
    });
    if files.is_empty() {
        return Err(CliError::Failed(format!(
            "there is no {DEV_VARS}.ENVIRONMENT for this environment, and {DEV_VARS} and .env are only for development; \
             name the file to import"
        )));
    }
    Ok(files)
}

/// The files that `wrangler dev` would load. Only a Worker falls back to `.env` files, since in other projects those
/// usually hold the settings of tools.
pub(super) fn wranglers_files(
    dir: &Path,
    environment: Option<&str>,
    is_worker: bool,
) -> Vec<PathBuf> {
    let named = std::env::var("CLOUDFLARE_ENV").ok();
    let environment = named.as_deref().filter(|it| !it.is_empty()).or(environment);
    let existing = |name: &str| Some(dir.join(name)).filter(|file| file.is_file());
    let own = environment.and_then(|name| existing(&format!("{DEV_VARS}.{name}")));
    let mut files = Vec::from_iter(own.or_else(|| existing(DEV_VARS)));
    if files.is_empty() && is_worker {
        let own = environment.map(|name| format!(".env.{name}"));
        for name in std::iter::once(".env").chain(own.as_deref()) {
            files.extend(existing(name));
            files.extend(existing(&format!("{name}.local")));
        }
        // The environment `local` names `.env.local` a second time.
        files.dedup();
    }
    if files.is_empty() {
        // Reading it reports that it is missing.
        files.push(dir.join(DEV_VARS));
    }
    files
}

fn is_dot_env(file: &Path) -> bool {
    file.to_string_lossy().starts_with(".env")
}

/// The secrets of the files, of which later ones take precedence.
pub(super) fn read(
    files: &[PathBuf],
    encoding: &'static Encoding,
    describe: fn(&DecodeError) -> String,
    out: &mut Output,
) -> Result<BTreeMap<String, Zeroizing<String>>> {
    let mut secrets = BTreeMap::new();
    for file in files {
        let text = into_text(file_bytes(file, FILE_MAX_BYTES)?, encoding)
            .map(Zeroizing::new)
            .map_err(|error| CliError::in_file(file, describe(&error)))?;
        let warn = |name: &str| {
            out.warn(format_args!(
                "{}: the value of {name} ends at a #; put it in quotes if the rest belongs to it",
                file.display()
            ))
        };
        let parsed = parse(&text, warn).map_err(|line| {
            CliError::Failed(format!(
                "{}:{line}: expected NAME=VALUE, with a valid name, closed quotes and at most {SECRET_VALUE_MAX_BYTES} bytes; \
                 nothing was imported",
                file.display()
            ))
        })?;
        secrets.extend(
            parsed
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value)),
        );
    }
    Ok(secrets)
}

/// Parses the dialect of npm's dotenv, which Wrangler uses. Rust's dotenv crates would expand a `$` in a secret. The
/// error is only a line number, because the line may hold a secret. `on_cut` gets the names whose value
/// touches a comment.
fn parse(
    text: &str,
    mut on_cut: impl FnMut(&str),
) -> Result<BTreeMap<&str, Zeroizing<String>>, usize> {
    let mut secrets = BTreeMap::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        if !rest.starts_with('#') {
            let line = || text[..text.len() - rest.len()].split('\n').count();
            let (name, value, after) = assignment(rest).ok_or_else(line)?;
            let assigned = &rest[..rest.len() - after.len()];
            if after.starts_with('#') && !assigned.ends_with([' ', '\t']) {
                on_cut(name);
            }
            secrets.insert(name, value);
            rest = after;
        }
        rest = rest
            .trim_start_matches(|c| c != '\n' && c != '\r')
            .trim_start();
    }
    Ok(secrets)
}

/// The name and value at the start of the text, and the text after them.
fn assignment(text: &str) -> Option<(&str, Zeroizing<String>, &str)> {
    fn before_comment(text: &str) -> &str {
        text.split(['#', '\r', '\n'])
            .next()
            .unwrap_or_default()
            .trim()
    }
    let (name, text) = text.trim_start_matches("export ").split_once(['=', ':'])?;
    let name = name.trim();
    let text = text.trim_start_matches([' ', '\t']);
    let (value, rest) = match text.split_at_checked(1) {
        Some((quote @ ("\"" | "'" | "`"), text)) => {
            let mut ends = text.match_indices(quote).map(|(at, _)| at);
            let end = ends.find(|at| before_comment(&text[at + 1..]).is_empty())?;
            let value = &text[..end];
            // A quote that is not closed must not swallow the assignments after it.
            if value.contains('\n') && value.replace(&format!("\\{quote}"), "").contains(quote) {
                return None;
            }
            (value, &text[end..])
        }
        _ => (
            before_comment(text),
            text.trim_start_matches(|c| !matches!(c, '#' | '\r' | '\n')),
        ),
    };
    let mut value = Zeroizing::new(value.replace("\r\n", "\n"));
    if text.starts_with('"') {
        value = Zeroizing::new(value.replace("\\n", "\n").replace("\\r", "\r"));
    }
    let is_valid = SecretName::parse(name).is_ok() && value.len() <= SECRET_VALUE_MAX_BYTES;
    is_valid.then_some((name, value, rest))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse(text: &str) -> Result<BTreeMap<&str, Zeroizing<String>>, usize> {
        super::parse(text, |_| {})
    }

    #[test]
    fn a_value_that_a_comment_cuts_is_reported() {
        let mut cut = String::new();
        let text = "A=pa#ss\nB=x # why\nC='a#b'#c\nD=#fff\nE= # none\nF=1\n#G=2";
        super::parse(text, |name| cut += name).unwrap();
        assert_eq!(cut, "AD");
    }

    #[test]
    fn values_follow_the_rules_of_dotenv() {
        for (text, value) in [
            ("# A=0\nexport A = two words # why", "two words"),
            ("A=$HOME=x:y", "$HOME=x:y"),
            ("A=1\rA=é", "é"),
            ("A=\nB=1", ""),
            (r##"A="#a\nb" # "c""##, "#a\nb"),
            (r"A='a\nb'", r"a\nb"),
            (r#"A="{"a":1}""#, r#"{"a":1}"#),
            ("A=`a\r\nB=b`\r\n", "a\nB=b"),
        ] {
            assert_eq!(*parse(text).unwrap()["A"], value, "{text}");
        }
        let long = format!("B={}", "x".repeat(SECRET_VALUE_MAX_BYTES + 1));
        for line in ["word", "a b=1", "B=\"open", "B='open", long.as_str()] {
            assert_eq!(parse(&format!("A=1\n{line}\nC=\"3\"")).err(), Some(2));
        }
    }

    proptest! {
        #[test]
        fn quoted_values_are_read_back(
            secrets in prop::collection::btree_map("[A-Z_]{1,5}", "[a-cé\"#$= \n]{0,12}", 0..6),
            noise in "[Aé=:'\"#\\\\ \r\n]{0,20}",
        ) {
            let text = String::from_iter(secrets.iter().map(|(name, value)| format!("{name}='{value}' # x\n")));
            let parsed = parse(&text).unwrap().into_iter().map(|(name, value)| (name.to_owned(), value.to_string()));
            prop_assert_eq!(parsed.collect::<BTreeMap<_, _>>(), secrets);
            prop_assert!(parse(&noise).err().is_none_or(|line| line <= noise.split('\n').count()));
        }
    }
}
