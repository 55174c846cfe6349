//! Commands for signing keys and what they signed: `orama key rotate-signing`, `orama key signing-status`,
//! `orama auth revoke-tokens` and `orama storage revoke-urls`.

use clap::Args;
use orama_proto::api::signing::{
    RotateSigningRequest, SigningKeyInfo, SigningKeyList, SigningRotation,
};
use orama_proto::credentials::Signed;

use super::App;
use super::admin::{admin_client, print_confirmation};
use super::error::{CliError, Result};
use super::output::short_time;
use super::prompt;
use super::storage::whole_seconds;
use super::table::Table;

#[derive(Debug, Args)]
pub struct RotateArgs {
    /// The key to rotate: tokens or urls [default: both]
    #[arg(value_parser = kind)]
    kind: Option<Signed>,
    /// How long the replaced key still verifies, such as 24h or 365d; earlier keys keep their time [default: 30d]
    #[arg(long, value_name = "TIME", value_parser = whole_seconds)]
    retire_after: Option<u64>,
    /// Retire all earlier keys at once, after a leak: what they signed is rejected, and its WebSockets close
    #[arg(long, conflicts_with = "retire_after")]
    retire_now: bool,
    /// Publish a new token key in the JWKS this long before it signs, such as 15m; --retire-after counts from then
    #[arg(long, value_name = "TIME", value_parser = whole_seconds, conflicts_with = "retire_now")]
    sign_after: Option<u64>,
}

fn kind(text: &str) -> Result<Signed, &'static str> {
    match text {
        "tokens" => Ok(Signed::Tokens),
        "urls" => Ok(Signed::Urls),
        _ => Err("expected tokens or urls"),
    }
}

pub(super) async fn rotate(app: &mut App, args: RotateArgs) -> Result<()> {
    let (_, client) = admin_client(app)?;
    let request = RotateSigningRequest {
        kind: args.kind,
        retire_after: args.retire_now.then_some(0).or(args.retire_after),
        sign_after: args.sign_after,
    };
    let path = ["admin", "signing-keys", "rotate"];
    let response = client.post(&path, &request).await?;
    app.out
        .response(&response, |out, rotation: SigningRotation| {
            out.line(rotation.message)?;
            out.table(&table(&rotation.keys), "No signing keys.")
        })
}

pub(super) async fn status(app: &mut App) -> Result<()> {
    let (_, client) = admin_client(app)?;
    let response = client.get(&["admin", "signing-keys"], &[]).await?;
    app.out.response(&response, |out, list: SigningKeyList| {
        out.table(&table(&list.keys), "No signing keys.")
    })
}

fn table(keys: &[SigningKeyInfo]) -> Table {
    let mut table = Table::new(&["KIND", "ID", "CREATED", "STATE"]);
    let active = keys
        .iter()
        .find(|key| key.kind == Signed::Tokens && !key.is_pending());
    for key in keys {
        let is_pending = key.is_pending() && active.is_some();
        let begins = key
            .created_at
            .map_or_else(|| "with the cluster".to_owned(), short_time);
        let created = if is_pending {
            "-".to_owned()
        } else {
            begins.clone()
        };
        let state = match key.retires_at.map(short_time) {
            None if is_pending => format!("signs from {begins}"),
            None => "active".to_owned(),
            Some(at) if active == Some(key) => format!("active, and verifies until {at}"),
            Some(at) => format!("verifies until {at}"),
        };
        table.row([key.kind.to_string(), key.id.clone(), created, state]);
    }
    table
}

pub(super) async fn revoke_tokens(app: &mut App, force: bool) -> Result<()> {
    revoke(app, force, "revoke-tokens", "tokens and wallet sessions").await
}

pub(super) async fn revoke_urls(app: &mut App, force: bool) -> Result<()> {
    revoke(app, force, "revoke-urls", "signed URLs").await
}

async fn revoke(app: &mut App, force: bool, route: &str, what: &str) -> Result<()> {
    let target = app.target()?;
    let client = match app.client() {
        Err(CliError::NoCredential(_)) if target.require_admin().is_ok() => {
            let namespace = target.namespace().unwrap_or("NAME");
            return Err(CliError::NoCredential(format!(
                "this command needs an API key of the namespace, not an operator's token; create one with \
                 `orama key create --namespace {namespace}`"
            )));
        }
        result => result?,
    };
    let location = target.location();
    let question = format!("Revoke all {what} of {location}? This cannot be undone.");
    prompt::confirm(app, force, &question).await?;
    let response = client
        .post(&["auth", route], &serde_json::json!({}))
        .await?;
    print_confirmation(app, &response, format!("All {what} revoked."))
}

#[cfg(test)]
mod tests {
    use crate::harness::run_mocked;

    #[tokio::test]
    async fn an_operator_is_told_to_create_a_key_of_the_namespace() {
        for [group, command] in [["auth", "revoke-tokens"], ["storage", "revoke-urls"]] {
            // The unused response keeps the gateway listening.
            let outcome = run_mocked(&[group, command, "-n", "shop"], vec![(200, "{}")]).await;
            let message = outcome.result.unwrap_err().to_string();
            assert!(
                message.contains("`orama key create --namespace shop`"),
                "{message}"
            );
        }
    }
}
