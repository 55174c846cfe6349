//! `orama secrets import`: sets the secrets of a dotenv file, such as Wrangler's `.dev.vars`.

use std::collections::BTreeMap;
use std::path::Path;

use orama_proto::SecretName;
use orama_proto::api::SecretList;
use orama_proto::limits::SECRET_VALUE_MAX_BYTES;
use serde_json::json;
use zeroize::Zeroizing;

use crate::App;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::function::project::read_text;

pub async fn run(app: &mut App, file: &Path, overwrite: bool) -> Result<()> {
    let text = Zeroizing::new(read_text(file)?);
    let secrets = parse(&text).map_err(|line| {
        CliError::Failed(format!(
            "{}:{line}: expected NAME=VALUE, with closed quotes and at most {SECRET_VALUE_MAX_BYTES} bytes; \
             nothing was imported",
            file.display()
        ))
    })?;
    let client = app.client()?;
    let existing: SecretList = client.get(&["functions", "secrets"], &[]).await?.parse()?;
    let (mut imported, mut skipped) = (Vec::new(), Vec::new());
    for (name, value) in secrets {
        let reason = if value.is_empty() {
            "its value is empty"
        } else if !overwrite && existing.secrets.iter().any(|it| it == name) {
            "it is set already (--overwrite replaces it)"
        } else {
            super::set(&client, name, &value).await?;
            imported.push(name);
            continue;
        };
        app.out.warn(format_args!("skipped {name}: {reason}"));
        skipped.push(name);
    }
    let line = format!("Imported {} secret(s).", imported.len());
    app.out
        .value_or_line(&json!({"imported": imported, "skipped": skipped}), line)
}

/// Warns if the file exists and has secrets that are not set.
pub async fn suggest_import(app: &mut App, client: &Client, file: &Path) -> Result<()> {
    let Ok(text) = read_text(file).map(Zeroizing::new) else {
        return Ok(());
    };
    let existing: SecretList = client.get(&["functions", "secrets"], &[]).await?.parse()?;
    let missing = parse(&text).map(|mut secrets| {
        secrets.retain(|name, value| {
            !value.is_empty() && !existing.secrets.iter().any(|it| it == *name)
        });
        Vec::from_iter(secrets.into_keys()).join(", ")
    });
    let missing = missing.unwrap_or_else(|_| "its secrets".to_owned());
    if !missing.is_empty() {
        let (orama, file) = (app.orama(), file.display());
        app.out.warn(format_args!(
            "{file} is not loaded automatically: `{orama} secrets import {file}` sets {missing}"
        ));
    }
    Ok(())
}

/// Parses the dialect of npm's dotenv, which Wrangler uses. Rust's dotenv crates would expand a `$` in a secret. The
/// error is only a line number, because the line may hold a secret.
fn parse(text: &str) -> Result<BTreeMap<&str, Zeroizing<String>>, usize> {
    let (mut secrets, mut rest) = (BTreeMap::new(), text.trim_start());
    while !rest.is_empty() {
        if !rest.starts_with('#') {
            let line = || text[..text.len() - rest.len()].split('\n').count();
            let (name, value, after) = assignment(rest).ok_or_else(line)?;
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
    let (name, text) = (name.trim(), text.trim_start_matches([' ', '\t']));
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
        _ => (before_comment(text), text),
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
