//! Checks `secrets.required`. A Worker without one of these secrets might compare tokens with `undefined`.

use orama_proto::api::SecretList;

use super::super::project::Project;
use crate::App;
use crate::client::Client;
use crate::error::{CliError, Result};

const KEY: &str = "secrets.required";
const AI_URL: &str = "WORKERS_AI_URL";

/// Warns of an AI binding without a server.
pub async fn warn_of_missing_ai_url(app: &mut App, client: &Client, project: &Project) {
    let Some(config) = project
        .wrangler
        .as_ref()
        .filter(|it| it.settings.ai.is_some())
    else {
        return;
    };
    if config.settings.vars.contains_key(AI_URL)
        || project.manifest.spec.env_vars.contains_key(AI_URL)
    {
        return;
    }
    // The API key may not list secrets.
    if let Ok(response) = client.get(&["functions", "secrets"], &[]).await
        && let Ok(existing) = response.parse::<SecretList>()
        && !existing.secrets.iter().any(|name| name == AI_URL)
    {
        let problem = format!(
            "its calls fail until the variable or secret {AI_URL} is set: see docs/guides/workers-ai.md"
        );
        app.out.warn(config.invalid("ai", problem));
    }
}

/// Fails if a required secret is not set. `orama dev` only warns, because setting a secret starts no new deploy.
pub async fn check(app: &mut App, client: &Client, project: &Project, is_dev: bool) -> Result<()> {
    let Some(config) = &project.wrangler else {
        return Ok(());
    };
    let required = config.settings.secrets.required.iter();
    let mut missing: Vec<&str> = required.map(String::as_str).collect();
    // The `env` of function.yaml takes precedence over secrets.
    missing.retain(|name| !project.manifest.spec.env_vars.contains_key(*name));
    if missing.is_empty() {
        return Ok(());
    }
    let existing: SecretList = match client.get(&["functions", "secrets"], &[]).await {
        Err(CliError::Api(failure)) if failure.status == 403 => {
            let problem = "it is not checked, because this API key may not list secrets";
            app.out.warn(config.invalid(KEY, problem));
            return Ok(());
        }
        response => response?.parse()?,
    };
    missing.retain(|name| !existing.secrets.iter().any(|secret| secret == *name));
    if missing.is_empty() {
        return Ok(());
    }
    let orama = app.orama();
    let names = missing.join(", ");
    let problem = format!(
        "these secrets are not set: {names}; run `{orama} secrets set NAME VALUE` or `{orama} secrets import`"
    );
    let error = config.invalid(KEY, problem);
    if !is_dev {
        return Err(error);
    }
    app.out.warn(error);
    Ok(())
}
