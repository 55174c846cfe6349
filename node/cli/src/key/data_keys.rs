//! `orama key rotate-data`, and the lines about data keys in `orama key master-status`.

use orama_proto::api::data_keys::DataKeyRotation;
use orama_proto::api::{MasterKeyStatus, NamespaceList};
use serde_json::json;

use crate::App;
use crate::admin::{admin_client, namespace_argument};
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::output::{Output, short_time};

/// Rotates the key of the namespace in `--namespace`, or of all. Each takes one request, so that none times out.
pub(super) async fn rotate(app: &mut App) -> Result<()> {
    let chosen = namespace_argument(app, None)?;
    let (_, client) = admin_client(app)?;
    let names = match &chosen {
        Some(namespace) => vec![namespace.to_string()],
        None => namespace_names(&client).await?,
    };
    let mut rotations = Vec::new();
    for name in &names {
        app.out
            .progress(format!("Rotating the data key of namespace {name:?}..."));
        let path = ["admin", "namespaces", name, "data-key", "rotate"];
        let rotation: DataKeyRotation = match client.post(&path, &json!({})).await {
            Ok(response) => response.parse()?,
            // It was deleted after it was listed.
            Err(error) if chosen.is_none() && is_not_found(&error) => continue,
            Err(error) => return Err(error.at(format!("namespace {name:?}"))),
        };
        for value in &rotation.damaged {
            app.out.warn(format!(
                "{value:?} of namespace {name:?} is damaged and cannot be decrypted; set it again"
            ));
        }
        rotations.push(rotation);
    }
    let values: u64 = rotations.iter().map(|rotation| rotation.values).sum();
    let summary = format!(
        "Rotated the data keys of {} namespace(s), and encrypted {values} value(s) again.",
        rotations.len()
    );
    app.out
        .value_or_line(&json!({ "rotations": rotations }), summary)
}

async fn namespace_names(client: &Client) -> Result<Vec<String>> {
    let list: NamespaceList = client.get(&["admin", "namespaces"], &[]).await?.parse()?;
    Ok(list.namespaces.into_iter().map(|info| info.name).collect())
}

fn is_not_found(error: &CliError) -> bool {
    matches!(error, CliError::Api(failure) if failure.status == 404)
}

pub(super) fn print_status(out: &mut Output, status: &MasterKeyStatus) -> Result<()> {
    if let Some(created_at) = status.oldest_data_key_at {
        out.line(format!(
            "Oldest data key: created {}",
            short_time(created_at)
        ))?;
    }
    for namespace in &status.unfinished_rotations {
        out.line(format!(
            "Unfinished data key rotation: run `orama key rotate-data --namespace {namespace}`"
        ))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::harness::run_mocked;

    const NOT_FOUND: &str = r#"{"ok":false,"error":{"code":"NOT_FOUND","message":"not found"}}"#;

    fn namespaces(names: &[&str]) -> String {
        let info = |name: &&str| {
            json!({
                "name": name,
                "created_at": "2026-01-31T09:00:00Z",
                "functions": 0,
                "secrets": 0,
                "api_keys": 1,
                "state": "active",
                "suspended": false,
            })
        };
        let list: Vec<_> = names.iter().map(info).collect();
        json!({ "namespaces": list, "count": names.len() }).to_string()
    }

    #[tokio::test]
    async fn rotation_skips_a_deleted_namespace_and_names_damaged_values() {
        let before = namespaces(&["gone", "shop"]);
        let responses = vec![
            (200, before.as_str()),
            (404, NOT_FOUND),
            (200, r#"{"namespace":"shop","values":3,"damaged":["OLD"]}"#),
        ];
        let outcome = run_mocked(&["key", "rotate-data"], responses).await;
        outcome.result.unwrap();
        assert_eq!(
            outcome.out,
            "Rotated the data keys of 1 namespace(s), and encrypted 3 value(s) again.\n"
        );
        let warning = "\"OLD\" of namespace \"shop\" is damaged";
        assert!(outcome.err.contains(warning), "{}", outcome.err);
    }

    #[tokio::test]
    async fn status_names_unfinished_rotations() {
        let status = json!({
            "active": "k1",
            "wrapped_by": { "k1": 2 },
            "rewrapped": 0,
            "oldest_data_key_at": "2026-01-31T09:00:00Z",
            "unfinished_rotations": ["shop"],
        })
        .to_string();
        let outcome = run_mocked(&["key", "master-status"], vec![(200, status.as_str())]).await;
        outcome.result.unwrap();
        for expected in [
            "Oldest data key: created 2026-01-31T09:00:00",
            "`orama key rotate-data --namespace shop`",
        ] {
            assert!(outcome.out.contains(expected), "{}", outcome.out);
        }
    }
}
