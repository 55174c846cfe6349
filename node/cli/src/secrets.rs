//! `orama function secrets …`. Values are read, sent and zeroized, and never printed.

pub mod dev_vars;
mod dotenv;
pub mod import;

use std::path::PathBuf;

use orama_proto::SecretName;
use orama_proto::api::{SecretList, SetSecretRequest};
use orama_proto::limits::SECRET_VALUE_MAX_BYTES;
use reqwest::Method;
use zeroize::{Zeroize, Zeroizing};

use super::App;
use super::admin::print_confirmation;
use super::args::SecretsCommand;
use super::client::{Client, Response};
use super::error::{CliError, Result};
use super::logs::warn_of_silent_nodes;
use super::output::last_used;
use super::prompt;
use super::table::Table;

pub async fn run(app: &mut App, command: SecretsCommand) -> Result<()> {
    match command {
        SecretsCommand::Set {
            name,
            value,
            from_file,
        } => {
            if name.contains('=') {
                // The usual error for an invalid name would print the secret value.
                return Err(CliError::Usage(
                    "name and value are separate arguments: `orama function secrets set NAME VALUE`".into(),
                ));
            }
            let name = parse_name(&name)?;
            let value = read_value(value, from_file)?;
            let response = set(&app.client()?, name.as_str(), &value).await?;
            let text = format!("Secret \"{name}\" set successfully.");
            app.out.body_or_line(&response, text)
        }
        SecretsCommand::Import {
            file,
            overwrite,
            skip_existing,
            encoding,
        } => {
            let on_existing = if overwrite {
                import::Existing::Overwrite
            } else if skip_existing {
                import::Existing::Skip
            } else {
                import::Existing::Fail
            };
            import::run(app, file, on_existing, encoding.get()).await
        }
        SecretsCommand::List { used } => {
            let client = app.client()?;
            let query: &[_] = if used { &[("used", "1")] } else { &[] };
            let response = client.get(&["functions", "secrets"], query).await?;
            app.out.response(&response, |out, list: SecretList| {
                if used {
                    warn_of_silent_nodes(out, &list.silent);
                    let mut table = Table::new(&["NAME", "LAST USED"]);
                    for name in list.secrets {
                        let at = list.last_used.get(&name).copied();
                        table.row([name, last_used(at)]);
                    }
                    return out.table(&table, "No secrets found.");
                }
                if list.secrets.is_empty() {
                    return out.line("No secrets found.");
                }
                out.line(format!("Secrets ({}):", list.secrets.len()))?;
                for name in list.secrets {
                    out.line(format!("  {name}"))?;
                }
                Ok(())
            })
        }
        SecretsCommand::Delete { name, force } => {
            let name = parse_name(&name)?;
            let client = app.client()?;
            let question = format!("Delete secret {name:?}?");
            prompt::confirm(app, force, &question).await?;
            let path = ["functions", "secrets", name.as_str()];
            let response = client.delete(&path).await?;
            print_confirmation(app, &response, "Secret deleted".into())
        }
    }
}

async fn set(client: &Client, name: &str, value: &str) -> Result<Response> {
    let mut body = SetSecretRequest {
        name: name.to_owned(),
        value: value.to_owned(),
    };
    let path = ["functions", "secrets"];
    let response = client.json(Method::PUT, &path, &body).await;
    body.value.zeroize();
    response
}

fn parse_name(name: &str) -> Result<SecretName> {
    SecretName::parse(name).map_err(|e| CliError::Usage(e.to_string()))
}

fn read_value(value: Option<String>, from_file: Option<PathBuf>) -> Result<Zeroizing<String>> {
    let text = match (value, from_file) {
        (Some(_), Some(_)) => {
            return Err(CliError::Usage(
                "give the value or --from-file, not both".into(),
            ));
        }
        (None, None) => {
            return Err(CliError::Usage(
                "no value: give it as an argument, with --from-file FILE, or - to read stdin"
                    .into(),
            ));
        }
        (Some(text), None) if text == "-" => {
            let mut text = decoded(prompt::stdin_bytes(SECRET_VALUE_MAX_BYTES)?)?;
            // Remove the newline that `echo value |` adds.
            for line_end in ['\n', '\r'] {
                if text.ends_with(line_end) {
                    text.pop();
                }
            }
            text
        }
        (Some(text), None) => Zeroizing::new(text),
        (None, Some(path)) => decoded(prompt::file_bytes(&path, SECRET_VALUE_MAX_BYTES)?)?,
    };
    if text.is_empty() {
        return Err(CliError::Usage("the value is empty".into()));
    }
    Ok(text)
}

fn decoded(bytes: Vec<u8>) -> Result<Zeroizing<String>> {
    match crate::text::decode(&Zeroizing::new(bytes)) {
        Ok(text) => Ok(Zeroizing::new(text.into_owned())),
        Err(error) => Err(CliError::Failed(format!(
            "the value is not text: {error}; encode binary values, for example with base64"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_must_come_from_exactly_one_source() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("key.pem");
        std::fs::write(&file, "-----BEGIN\n").unwrap();
        let value = |v: Option<&str>, f: Option<&PathBuf>| {
            read_value(v.map(str::to_owned), f.cloned()).map(|z| z.to_string())
        };
        assert_eq!(value(Some("x"), None).unwrap(), "x");
        assert_eq!(value(None, Some(&file)).unwrap(), "-----BEGIN\n");
        assert!(matches!(
            value(Some("x"), Some(&file)),
            Err(CliError::Usage(_))
        ));
        assert!(matches!(value(None, None), Err(CliError::Usage(_))));
        assert!(value(Some(""), None).is_err());
        std::fs::write(&file, b"\xff\xfex\0").unwrap();
        assert_eq!(value(None, Some(&file)).unwrap(), "x");
        std::fs::write(&file, [0xff]).unwrap();
        let e = value(None, Some(&file)).unwrap_err().to_string();
        assert!(e.contains("UTF-8"), "{e}");
        std::fs::write(&file, vec![b'a'; SECRET_VALUE_MAX_BYTES + 1]).unwrap();
        let e = value(None, Some(&file)).unwrap_err().to_string();
        assert!(e.contains("65536"), "{e}");
    }
}
